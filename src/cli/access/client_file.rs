//! Reads a client's configuration as its application has it: in properties, YAML or JSON, and under the
//! prefixes of Kafka Connect, Kafka Streams and Spring Boot.

use std::collections::BTreeMap;

use saphyr::{LoadableYamlNode as _, MarkedYaml, Scalar, YamlData};

use super::properties::{entries, is_of_connection, librdkafka_entries};
use super::setting::Setting;
use crate::config::secrets;
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;
use crate::config::workload::limits::check_yaml;

/// A key under a later prefix overrides the same under an earlier one.
const PREFIXES: [&str; 15] = [
    "",
    "spring.kafka.",
    "spring.kafka.properties.",
    "spring.kafka.streams.",
    "spring.kafka.streams.properties.",
    "spring.kafka.streams.properties.producer.",
    "spring.kafka.producer.",
    "spring.kafka.producer.properties.",
    "spring.cloud.stream.kafka.binder.configuration.",
    "spring.cloud.stream.kafka.binder.producer.properties.",
    "producer.",
    "spec.config.producer.",
    "producer.override.",
    "config.producer.override.",
    "spec.config.producer.override.",
];

/// A client's settings by their plain, lower-case names. Unknown keys keep their prefixes.
#[derive(Default)]
pub(in crate::cli) struct ClientFile {
    /// The client that the user named, or that its keys point to.
    pub(in crate::cli) client: Option<Client>,
    pub(in crate::cli) settings: BTreeMap<String, Setting>,
}

impl ClientFile {
    pub(super) fn parse(
        file: &str,
        text: &str,
        named: Option<Client>,
    ) -> Result<ClientFile, String> {
        if text.contains('\0') {
            return Err(format!(
                "{file}: must be text in UTF-8, Latin-1, or UTF-16 with a byte order mark"
            ));
        }
        let text = &text.replace("\r\n", "\n").replace('\r', "\n");
        let is_yaml = is_yaml(file, text);
        let mut all =
            if is_yaml { yaml_entries(file, text)? } else { librdkafka_entries(file, text) };
        let client = named.or_else(|| client_of(&all));
        // A JAAS line needs Java's rules, whatever else the file has.
        if !is_yaml && (client != Some(Client::Librdkafka) || text.contains("sasl.jaas.config")) {
            all = entries(file, text)?;
        }
        Ok(ClientFile::ranked(client, all))
    }

    /// Reads any file as Kafka's tools do: by Java's rules, and without prefixes for the connection.
    pub(super) fn parse_plainly(
        file: &str,
        text: &str,
        named: Option<Client>,
    ) -> Result<ClientFile, String> {
        let mut all = entries(file, text)?;
        all.retain(|(key, _)| !matches!(plain(key), (1.., name) if is_of_connection(&name)));
        Ok(ClientFile::ranked(named.or_else(|| client_of(&all)), all))
    }

    /// The values that decide where and how it connects.
    pub(super) fn connection(&self) -> BTreeMap<String, String> {
        let settings = self.settings.iter().filter(|(key, _)| is_of_connection(key));
        settings.map(|(key, setting)| (key.clone(), setting.value.clone())).collect()
    }

    fn ranked(client: Option<Client>, all: Vec<(String, Setting)>) -> ClientFile {
        let has_servers = all.iter().any(|(key, _)| key.eq_ignore_ascii_case("bootstrap.servers"));
        let mut ranked = BTreeMap::<String, (isize, Setting)>::new();
        for (key, mut setting) in all {
            // kcat takes a topic's keys under this prefix too.
            let of_topic = key
                .strip_prefix("topic.")
                .filter(|name| client == Some(Client::Librdkafka) && keys::find(name).is_some());
            let (mut rank, mut name) = plain(of_topic.unwrap_or(&key));
            match keys::find(&name) {
                Some(known) if known.role == Role::Connection => {
                    if rank > 0 && setting.value.contains("${") {
                        name = key;
                    } else if name == "metadata.broker.list" && !has_servers {
                        name = known.names[0].to_owned();
                    }
                    // The application's own login comes first, since its producers' may not create topics.
                    rank = if rank == 0 { isize::MAX } else { rank };
                }
                Some(known) => {
                    name = known.names[0].to_owned();
                    if rank > 0
                        && let Some(bytes) = spring_size(&setting.value)
                    {
                        setting.value = bytes.to_string();
                    }
                }
                None => {}
            }
            if ranked.get(&name).is_none_or(|(earlier, _)| *earlier <= rank) {
                ranked.insert(name, (rank, setting));
            }
        }
        let settings = ranked.into_iter().map(|(name, (_, setting))| (name, setting)).collect();
        ClientFile { client, settings }
    }
}

fn client_of(all: &[(String, Setting)]) -> Option<Client> {
    Client::of_keys(&Vec::from_iter(all.iter().map(|(key, _)| plain(key).1)))
}

/// Whether a client has this key, with or without a framework's prefix.
pub(super) fn is_known(key: &str) -> bool {
    keys::find(&plain(key).1).is_some()
}

/// The rank of the prefix of `key`, and the client's own name for it.
fn plain(key: &str) -> (isize, String) {
    let lower = key.to_ascii_lowercase();
    let name = if lower.starts_with("spring") { dotted(key) } else { lower.clone() };
    let found = (0..).zip(PREFIXES).find_map(|(rank, prefix)| {
        let rest = name.strip_prefix(prefix)?;
        let rest = if rest == "transaction.id.prefix" { "transactional.id" } else { rest };
        keys::find(rest).map(|_| (rank, rest.to_owned()))
    });
    found.unwrap_or((0, lower))
}

/// Spring Boot takes `batch-size`, `batchSize`, `BATCH_SIZE` and `[batch.size]` alike.
pub(in crate::cli) fn dotted(key: &str) -> String {
    let mut spaced = String::new();
    for letter in key.chars() {
        if letter.is_ascii_uppercase() && spaced.ends_with(|last: char| last.is_ascii_lowercase()) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_ascii_alphanumeric() { letter } else { ' ' });
    }
    Vec::from_iter(spaced.split_whitespace()).join(".").to_ascii_lowercase()
}

/// Spring's units are powers of 1,024.
fn spring_size(value: &str) -> Option<u64> {
    [("KB", 10), ("MB", 20), ("GB", 30), ("B", 0)].into_iter().find_map(|(unit, bits)| {
        value.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(1 << bits)
    })
}

fn is_yaml(file: &str, text: &str) -> bool {
    let lines = Vec::from_iter(
        text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#')),
    );
    let Some(first) = lines.first() else { return false };
    let is_property =
        |line: &str| line.find(['=', ':']).is_some_and(|at| line[at..].starts_with('='));
    let has_nesting =
        lines.windows(2).any(|pair| pair[0].trim_end().ends_with(':') && pair[1].starts_with(' '));
    let has_ending =
        [".yml", ".yaml"].iter().any(|ending| file.to_ascii_lowercase().ends_with(ending));
    !is_property(first) && (has_ending || has_nesting || first.trim().starts_with('{'))
}

fn yaml_entries(file: &str, text: &str) -> Result<Vec<(String, Setting)>, String> {
    check_yaml(text).map_err(|(place, problem)| format!("{file}:{}: {problem}", place.line()))?;
    let documents = MarkedYaml::load_from_str(text)
        .map_err(|error| format!("{file}:{}: not YAML: {}", error.marker().line(), error.info()))?;
    let mut all = Vec::new();
    for (index, document) in documents.iter().enumerate() {
        // Further documents are Spring's profiles, and nothing here says which is active.
        let root = if index == 0 { String::new() } else { format!("document-{}", index + 1) };
        flatten(file, root, document, &mut all);
    }
    Ok(all)
}

fn flatten(file: &str, key: String, node: &MarkedYaml<'_>, all: &mut Vec<(String, Setting)>) {
    let value = match &node.data {
        YamlData::Mapping(entries) => {
            for (name, inner) in entries {
                let name = scalar(name).unwrap_or_default();
                flatten(
                    file,
                    if key.is_empty() { name } else { format!("{key}.{name}") },
                    inner,
                    all,
                );
            }
            return;
        }
        YamlData::Sequence(items) => {
            for (index, item) in items.iter().enumerate().filter(|(_, item)| scalar(item).is_none())
            {
                flatten(file, format!("{key}[{index}]"), item, all);
            }
            Some(Vec::from_iter(items.iter().filter_map(scalar)).join(","))
        }
        _ => scalar(node),
    };
    let place = format!("{file}:{}", node.span.start.line());
    let shown = Some(&*key).filter(|key| secrets::is_name(key));
    all.extend(value.map(|value| (key.clone(), Setting::new(&place, shown, value))));
}

fn scalar(node: &MarkedYaml<'_>) -> Option<String> {
    match &node.data {
        YamlData::Value(Scalar::Integer(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::FloatingPoint(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::Boolean(value)) => Some(value.to_string()),
        YamlData::Value(Scalar::String(value)) => Some(value.trim().to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> (Option<Client>, String) {
        let ClientFile { client, settings } = ClientFile::parse("f", text, None).unwrap();
        let pairs = settings.iter().map(|(key, setting)| format!("{key}={}", setting.value));
        (client, Vec::from_iter(pairs).join(" "))
    }

    #[test]
    fn each_framework_gives_the_same_settings() {
        for text in [
            "LINGER.MS : 9\rBatch.Size 65536",
            "producer.override.linger.ms=9\nproducer.linger.ms=1\nproducer.batch.size=65536\nbatch.size=1",
            "spring.kafka.producer.properties[linger.ms]=9\nspring.kafka.properties.linger.ms=1\nspring.kafka.producer.batchSize=64KB",
            "spring:\r  kafka:\r    producer:\r      batch-size: 65536 # bytes\r      properties:\r        linger:\r          ms: '9'",
            r#"{"config": {"producer.override.linger.ms": 9, "producer.override.batch.size": "65536"}}"#,
        ] {
            assert_eq!(read(text), (None, "batch.size=65536 linger.ms=9".to_owned()), "{text}");
        }
    }

    #[test]
    fn librdkafka_takes_the_later_of_two_names_and_no_escapes() {
        let text = "linger.ms=5\nsasl.password=a\\u\\n\\\nqueue.buffering.max.ms=7\nmetadata.broker.list=b:1";
        let expected = "bootstrap.servers=b:1 linger.ms=7 sasl.password=a\\u\\n\\";
        assert_eq!(read(text), (Some(Client::Librdkafka), expected.to_owned()));
        assert_eq!(
            read("ssl.truststore.password=a\\\\b"),
            (Some(Client::Java), "ssl.truststore.password=a\\b".to_owned())
        );
    }
}
