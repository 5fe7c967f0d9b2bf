//! Derives the producer settings of Kafka Connect's source tasks from a worker's or a connector's
//! properties, a connector's JSON, or Strimzi's resources.

use std::collections::BTreeSet;

use super::ClientFile;
use super::application::{Application, Entries, Layers, PRODUCERS_MAX, Producer, SEE_LOG, find};

const FRAMEWORK: &str = "Kafka Connect";
/// Keys that identify a worker's configuration, because a connector never has them.
const WORKER_ONLY_KEYS: [&str; 5] = [
    "config.storage.topic",
    "offset.storage.file.filename",
    "offset.storage.topic",
    "plugin.path",
    "status.storage.topic",
];

/// The prefixes under which a file has the keys of workers and of connectors.
#[derive(Default)]
struct Roots {
    workers: BTreeSet<String>,
    connectors: BTreeSet<String>,
}

impl Roots {
    fn of(all: &Entries) -> Roots {
        let mut roots = Roots::default();
        let has_class = find(all, "connector.class").is_some();
        for (key, setting) in all {
            let before = |sign: &str| {
                let (root, _) = key.split_once(sign)?;
                (root.is_empty() || root.ends_with("config.")).then(|| root.to_owned())
            };
            roots.workers.extend(WORKER_ONLY_KEYS.into_iter().find_map(before));
            roots.connectors.extend(before("connector.class").or(before("producer.override.")));
            if let Some(resource) = key.strip_suffix("kind") {
                let root =
                    |kind: &str| (setting.value == kind).then(|| format!("{resource}spec.config."));
                roots.workers.extend(root("KafkaConnect"));
                roots.connectors.extend(root("KafkaConnector"));
            }
            if !has_class && (key == "key.converter" || key.starts_with("producer.override.")) {
                roots.workers.insert(String::new());
            }
        }
        roots
    }
}

/// Returns the producers' settings if the entries `all` configure Kafka Connect, and otherwise
/// `None`.
pub(super) fn read(file: &str, all: &Entries) -> Option<ClientFile> {
    let Roots { workers, connectors } = Roots::of(all);
    if workers.is_empty() && connectors.is_empty() {
        return None;
    }
    let (mut layers, mut application) = (Layers::new(all), Application::default());
    if workers.len().max(1) * connectors.len().max(1) > PRODUCERS_MAX {
        application.refuse(file, &format!("must have at most {PRODUCERS_MAX} connectors"));
        return Some(layers.finish(file, &[], application));
    }
    let mut of_workers: Vec<_> = workers
        .iter()
        .map(|root| {
            let support = find(all, &format!("{root}exactly.once.source.support"));
            let mut producer = of_task(
                support.is_some_and(|setting| setting.value.eq_ignore_ascii_case("enabled")),
            );
            layers.add_map(&mut producer, &format!("{root}producer"));
            producer
        })
        .collect();
    if workers.is_empty() {
        of_workers.push(of_task(false));
        application.notes.push(format!(
            "{file}: a connector also gets the producer.* keys of its worker; if that has any, {SEE_LOG}"
        ));
    }
    let mut of_sources = Vec::new();
    for root in connectors.iter().filter(|root| !is_sink(all, root)) {
        for mut producer in of_workers.clone() {
            layers.add_map(&mut producer, &format!("{root}producer.override"));
            of_sources.push(producer);
        }
    }
    if workers.is_empty() && of_sources.is_empty() {
        application.refuse(file, "a sink connector produces no load");
    }
    let producers = if of_sources.is_empty() { of_workers } else { of_sources };
    Some(layers.finish(file, &producers, application))
}

fn of_task(is_exactly_once: bool) -> Producer {
    let idempotence = ("enable.idempotence", if is_exactly_once { "true" } else { "false" });
    Producer::with_defaults(
        FRAMEWORK,
        &[("max.in.flight.requests.per.connection", "1"), idempotence],
    )
}

/// Returns whether the connector under `root` is a sink, which produces no load. A sink with
/// `producer.override` settings, for its dead letter queue, is treated as a source.
fn is_sink(all: &Entries, root: &str) -> bool {
    let of_strimzi = format!("{}class", root.trim_end_matches("config."));
    let class = find(all, &format!("{root}connector.class")).or(find(all, &of_strimzi));
    class.is_some_and(|class| class.value.contains("Sink"))
        && Layers::new(all).under(&format!("{root}producer.override")).is_empty()
}
