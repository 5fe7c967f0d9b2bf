//! Derives the producers' settings for Spring Cloud Stream's Kafka binder, which creates one
//! producer for each output binding.

use std::collections::BTreeSet;

use super::application::{
    Application, Entries, Layers, PRODUCERS_MAX, Producer, find, is_same_key,
};

pub(super) const STREAM: &str = "spring.cloud.stream";
const KAFKA: &str = "spring.cloud.stream.kafka";
const BINDER: &str = "spring.cloud.stream.kafka.binder";

/// The binder's own producer defaults, which replace those of Kafka's client.
const DEFAULTS: [(&str, &str); 2] = [("acks", "1"), ("linger.ms", "0")];
/// A binding's own fields, each with the Kafka key that it sets. The same Kafka key in any
/// `configuration` or `properties` map overrides the field.
const FIELDS: [(&str, &str); 3] = [
    ("batch-timeout", "linger.ms"),
    ("buffer-size", "batch.size"),
    ("compression-type", "compression.type"),
];
/// The parts of `spring.cloud.stream` that configure producers by rules that ackmark does not
/// implement, each with the reason for refusing the file.
const UNREAD: [(&str, &str); 3] = [
    ("binders", "binders with settings of their own are not read"),
    ("kafka.binder.transaction", "a transactional binder is not read"),
    ("kafka.streams", "the binder for Kafka Streams is not read"),
];

/// Replaces the binder's `brokers` entry with a `bootstrap.servers` entry that overrides Spring
/// Boot's, unless it is empty or the binder's default. A broker without a port gets the binder's
/// default port.
pub(super) fn rename_brokers(all: &mut Entries) {
    let key = format!("{BINDER}.brokers");
    let Some(mut brokers) = find(all, &key).cloned() else { return };
    let port = find(all, &format!("{BINDER}.default-broker-port"))
        .map_or("9092", |setting| &setting.value);
    let servers = brokers.value.split_terminator(',').map(str::trim).map(|server| {
        match server.contains(':') {
            true => server.to_owned(),
            false => format!("{server}:{port:.5}"),
        }
    });
    brokers.value = servers.into_iter().collect::<Vec<_>>().join(",");
    all.retain(|(other, _)| !is_same_key(other, &key));
    // The binder treats its default, `localhost:9092`, as unset, so that value gets the lowest
    // precedence.
    if brokers.value == "localhost:9092" {
        all.insert(0, ("spring.kafka.bootstrap-servers".to_owned(), brokers));
    } else if !brokers.value.is_empty() {
        all.push((format!("{BINDER}.producer-properties.bootstrap.servers"), brokers));
    }
}

/// Returns the producer of each Kafka output binding, or none if the application does not send
/// through this binder. `template` holds the producer settings from `spring.kafka`.
pub(super) fn producers(
    file: &str,
    layers: &mut Layers<'_>,
    template: &Producer,
    application: &mut Application,
) -> Vec<Producer> {
    let has = |prefix: &str| !layers.under(&format!("{STREAM}.{prefix}")).is_empty();
    if !has("") || (has("rabbit") && !has("kafka")) {
        return Vec::new();
    }
    for (part, why) in UNREAD {
        let keys = layers.under(&format!("{STREAM}.{part}"));
        if let Some((_, setting)) = keys.iter().find(|(key, _)| !key.ends_with(".type")) {
            application.refuse(&setting.origin, why);
        }
    }
    let (inputs, mut outputs) = bindings(layers);
    if outputs.len() > PRODUCERS_MAX {
        application.refuse(file, &format!("must have at most {PRODUCERS_MAX} output bindings"));
        return Vec::new();
    }
    if outputs.is_empty() {
        let for_outputs = [
            "kafka.binder.producer-properties",
            "kafka.binder.required-acks",
            "kafka.default.producer",
        ];
        let only_reads = !inputs.is_empty() && !for_outputs.into_iter().any(has);
        if only_reads && !layers.under("spring.kafka.producer").is_empty() {
            return Vec::new();
        }
        // Assume one unnamed output, since `StreamBridge` creates bindings that no file names.
        outputs.insert("");
    }
    outputs.retain(|binding| is_on_kafka(layers, binding));
    outputs.into_iter().map(|binding| of_binding(layers, template, binding)).collect()
}

/// Returns whether `binding` uses a Kafka binder, as opposed to that of another messaging system.
fn is_on_kafka(layers: &Layers<'_>, binding: &str) -> bool {
    let value = |key: &str| {
        layers.under(&format!("{STREAM}.{key}")).pop().map(|(_, setting)| setting.value.as_str())
    };
    match value(&format!("bindings.{binding}.binder")).or(value("default-binder")) {
        Some(name) => value(&format!("binders.{name}.type")).unwrap_or(name).contains("kafka"),
        None => {
            let mut types = layers.under(&format!("{STREAM}.binders"));
            types.retain(|(key, _)| key.ends_with(".type"));
            types.is_empty() || types.iter().any(|(_, setting)| setting.value.contains("kafka"))
        }
    }
}

/// Returns the names of the input bindings and those of the output bindings.
fn bindings<'a>(layers: &Layers<'a>) -> (BTreeSet<&'a str>, BTreeSet<&'a str>) {
    let (mut inputs, mut all) = (BTreeSet::new(), BTreeSet::new());
    for (key, _) in
        [STREAM, KAFKA].iter().flat_map(|root| layers.under(&format!("{root}.bindings")))
    {
        let Some((name, field)) = key.split_once('.') else { continue };
        all.insert(name);
        let has_input_field = field == "group" || field.starts_with("consumer.");
        if name.contains("-in-") || name == "input" || (has_input_field && !name.contains("-out-"))
        {
            inputs.insert(name);
        }
    }
    let outputs = &all - &inputs;
    (inputs, outputs)
}

fn of_binding(layers: &mut Layers<'_>, template: &Producer, binding: &str) -> Producer {
    let own = [format!("{KAFKA}.default.producer"), format!("{KAFKA}.bindings.{binding}.producer")];
    let mut producer = Producer::with_defaults("Spring Cloud Stream", &DEFAULTS);
    layers.add_fields(&mut producer, BINDER, &[("required-acks", "acks")]);
    for prefix in &own {
        layers.add_fields(&mut producer, prefix, &FIELDS);
    }
    producer.settings.extend(template.settings.clone());
    layers.add_map(&mut producer, &format!("{BINDER}.configuration"));
    layers.add_map(&mut producer, &format!("{BINDER}.producer-properties"));
    for prefix in &own {
        layers.add_map(&mut producer, &format!("{prefix}.configuration"));
    }
    producer
}
