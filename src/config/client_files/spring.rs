//! Derives the settings of a Spring Boot application's producers: those of `KafkaTemplate`, of
//! Kafka Streams and of Spring Cloud Stream's bindings.

use std::path::Path;

use super::application::{
    Application, Entries, Layers, Producer, SEE_LOG, below, find, is_same_key,
};
use super::placeholders::{Environment, Placeholders};
use super::{ClientFile, binder, dotted, is_known, mentions, profiles};
use crate::config::workload::Client;

/// The fields of `spring.kafka.producer` that affect the load, each with the Kafka key that it
/// sets. Spring Boot ignores a field that it does not define, such as `linger-ms`.
const FIELDS: [(&str, &str); 7] = [
    ("acks", "acks"),
    ("batch-size", "batch.size"),
    ("buffer-memory", "buffer.memory"),
    CLIENT_ID,
    ("compression-type", "compression.type"),
    ("retries", "retries"),
    ("transaction-id-prefix", "transactional.id"),
];
const CLIENT_ID: (&str, &str) = ("client-id", "client.id");
/// The prefixes of keys that Spring's serialisers read from a plain client's properties. Such keys
/// do not make a file a Spring Boot file.
const SERIALISER_PREFIXES: [&str; 4] =
    ["spring.deserializer", "spring.json", "spring.kafka.serialization", "spring.message"];
/// Keys that show that a file configures a Kafka client directly. Names such as `retries` or
/// `batch.size` are not listed, since other libraries use them too.
const KAFKA_ONLY_KEYS: [&str; 4] = ["acks", "bootstrap.servers", "key.serializer", "linger.ms"];

pub(super) fn is_spring_file(documents: &[Entries]) -> bool {
    documents.iter().flatten().any(|(key, _)| {
        dotted(key).starts_with("spring.")
            && SERIALISER_PREFIXES.iter().all(|prefix| below(key, prefix).is_none())
    })
}

fn is_about_kafka(key: &str) -> bool {
    below(key, "spring.kafka").or(below(key, binder::STREAM)).is_some()
}

/// Returns whether `key` configures Spring's Kafka clients, as a property or as an environment
/// variable.
pub(super) fn is_kafka_key(key: &str) -> bool {
    let rest = below(key, "spring.kafka").or(below(key, binder::STREAM));
    rest.is_some_and(|rest| !rest.is_empty())
        || ["SPRING_KAFKA_", "SPRING_CLOUD_STREAM_"].iter().any(|prefix| key.starts_with(prefix))
}

pub(super) fn read(
    environment: &Environment,
    file: &str,
    text: &str,
) -> Result<ClientFile, String> {
    let mut application = Application::default();
    let written = profiles::active_entries(environment, file, text, &mut application)?;
    check_imports(file, &written, &mut application);
    let has_providers = find(&written, "config.providers").is_some();
    let mut placeholders = Placeholders::new(environment, &written);
    let mut all = Entries::new();
    for (key, setting) in &written {
        if is_about_kafka(key) || (is_known(key) && !has_providers) {
            all.push((key.clone(), placeholders.filled(setting)));
        } else if below(key, "spring").is_none() {
            all.push((key.clone(), setting.clone()));
        }
    }
    all.retain(|(key, setting)| {
        is_about_kafka(key) || is_known(key) || !placeholders.taken.contains(&*setting.origin)
    });
    let mentioned = mentions::find(&all);
    let mut in_files =
        all.iter().filter(|(_, setting)| !setting.origin.starts_with(profiles::ENVIRONMENT));
    let has_spring_keys = in_files.any(|(key, _)| is_about_kafka(key));
    if !has_spring_keys && KAFKA_ONLY_KEYS.iter().any(|key| find(&all, key).is_some()) {
        // The application builds its producer itself, from Kafka's own keys.
        all.retain(|(key, _)| !is_about_kafka(key));
        let read = ClientFile::of_entries(file, Some(Client::Java), all);
        let unread = mentions::not_read(mentioned, &read.settings);
        return Ok(ClientFile { application: Some(application), unread, ..read });
    }
    binder::rename_brokers(&mut all);
    let mut layers = Layers::new(&all);
    let producers = producers(file, &mut layers, &mut application);
    let read = layers.finish(file, &producers, application);
    Ok(ClientFile { unread: mentions::not_read(mentioned, &read.settings), ..read })
}

fn producers(file: &str, layers: &mut Layers<'_>, application: &mut Application) -> Vec<Producer> {
    let mut common = Producer::default();
    layers.add_fields(&mut common, "spring.kafka", &[CLIENT_ID]);
    layers.add_map(&mut common, "spring.kafka.properties");

    let mut template = common.clone();
    layers.add_fields(&mut template, "spring.kafka.producer", &FIELDS);
    layers.add_map(&mut template, "spring.kafka.producer.properties");
    let has_template = !layers.under("spring.kafka.producer").is_empty();
    let has_streams = !layers.under("spring.kafka.streams").is_empty();

    let mut all = binder::producers(file, layers, &template, application);
    if all.is_empty() && (has_template || !has_streams) {
        all.push(template);
    }
    if has_streams {
        let mut streams = Producer::of_streams();
        streams.settings.extend(common.settings);
        layers.add_map(&mut streams, "spring.kafka.streams.properties");
        layers.add_map(&mut streams, "spring.kafka.properties.producer");
        layers.add_map(&mut streams, "spring.kafka.streams.properties.producer");
        all.push(streams);
    }
    all
}

/// Checks each `spring.config.import`. Imported files override this one and are not read, so an
/// import makes the producers' settings unknown unless it is optional and absent.
fn check_imports(file: &str, all: &Entries, application: &mut Application) {
    let is_absent = |location: &str| {
        let Some(path) = location.trim().strip_prefix("optional:") else { return false };
        let schemes = ["file:", "classpath:/", "classpath:", "configtree:"];
        let path = schemes.iter().find_map(|scheme| path.strip_prefix(scheme)).unwrap_or(path);
        let path = path.split('[').next().unwrap_or(path);
        !path.contains(':') && !Path::new(file).with_file_name(path).exists()
    };
    for (_, import) in all.iter().filter(|(key, _)| is_same_key(key, "spring.config.import")) {
        if import.value.split_terminator(',').all(is_absent) {
            let origin = &import.origin;
            application
                .source_notes
                .push(format!("{origin}: not found; if the application has it, {SEE_LOG}"));
        } else {
            application.source_notes.push(format!("{}: not read", import.origin));
            application.refuse(&import.origin, "what it imports may override any setting");
        }
    }
}
