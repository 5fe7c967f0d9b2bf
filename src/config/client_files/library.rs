//! Determines the client library that a plain file was written for, from the settings that only
//! one library accepts with their key and their value.

use super::{Setting, plain};
use crate::config::workload::Client;

/// The prefix with which librdkafka accepts the keys of [`TOPIC_KEYS`].
const TOPIC_PREFIX: &str = "topic.";
/// The canonical names of librdkafka's topic-level producer keys.
const TOPIC_KEYS: [&str; 7] = [
    "acks",
    "compression.level",
    "compression.type",
    "message.timeout.ms",
    "partitioner",
    "queuing.strategy",
    "request.timeout.ms",
];
/// Keys that are in one producer's table only, but tell nothing: Java's consumer has the first too,
/// and ackmark resolves the placeholders of the second in any file.
const NEUTRAL_KEYS: [&str; 2] = ["allow.auto.create.topics", "config.providers"];
const DEBUG_CONTEXTS: &str = "admin all assignor broker cgrp conf consumer eos feature fetch generic \
    interceptor metadata mock msg plugin protocol queue security telemetry topic";
const PARTITIONERS: &str =
    "consistent consistent_random fnv1a fnv1a_random murmur2 murmur2_random random";

/// The first setting of a file that only Java accepts, and the first that only librdkafka accepts.
pub(super) struct Evidence<'a> {
    java: Option<&'a Setting>,
    librdkafka: Option<&'a Setting>,
}

impl<'a> Evidence<'a> {
    pub(super) fn of(entries: &'a [(String, Setting)]) -> Evidence<'a> {
        let first = |client| {
            let mut all = entries.iter();
            let found = all.find(|(key, setting)| only_client(key, &setting.value) == Some(client));
            found.map(|(_, setting)| setting)
        };
        Evidence { java: first(Client::Java), librdkafka: first(Client::Librdkafka) }
    }

    /// Returns the library if the file has evidence of exactly one.
    pub(super) fn client(&self) -> Option<Client> {
        match (self.java, self.librdkafka) {
            (Some(_), None) => Some(Client::Java),
            (None, Some(_)) => Some(Client::Librdkafka),
            _ => None,
        }
    }

    /// Returns the refusal of a file that has evidence of both libraries.
    pub(super) fn conflict(&self) -> Option<String> {
        Some(format!(
            "{} is a setting of the Java client, but {} is one of librdkafka; name your \
             producers' library with --client java or --client librdkafka",
            self.java?.origin, self.librdkafka?.origin
        ))
    }
}

/// Returns the canonical name of `key` if it is a topic-level key of librdkafka with its prefix.
pub(super) fn topic_key(key: &str) -> Option<&'static str> {
    let name = Client::Librdkafka.key(key.strip_prefix(TOPIC_PREFIX)?)?.names[0];
    TOPIC_KEYS.contains(&name).then_some(name)
}

/// Returns whether `value` is valid for librdkafka's key `debug`.
pub(super) fn is_debug_list(value: &str) -> bool {
    value.split(',').all(|word| DEBUG_CONTEXTS.split(' ').any(|context| context == word.trim()))
}

/// Returns the library that accepts this setting, if the other one does not.
fn only_client(key: &str, value: &str) -> Option<Client> {
    // Both libraries spell their keys in lower case, so `LOG_LEVEL` belongs to the application.
    if value.is_empty() || key.contains(char::is_uppercase) || NEUTRAL_KEYS.contains(&key) {
        return None;
    }
    if let Some(name) = topic_key(key) {
        return accepts(Client::Librdkafka, name, value).then_some(Client::Librdkafka);
    }
    let name = plain(key).1;
    match Client::ALL.map(|(_, client)| accepts(client, &name, value).then_some(client)) {
        [Some(client), None] | [None, Some(client)] => Some(client),
        _ => None,
    }
}

/// Returns whether `client` has the key `name`, and `value` is of that key's type.
fn accepts(client: Client, name: &str, value: &str) -> bool {
    let Some(key) = client.key(name) else { return false };
    let whole = value.parse::<i64>().ok();
    match (client, key.names[0]) {
        // Only code can set these keys, whose values are pointers.
        (_, "default_topic_conf" | "interceptors" | "msg_order_cmp" | "opaque") => false,
        (_, name) if name.ends_with("_cb") || name.starts_with("ssl_") => false,
        (_, "debug") => is_debug_list(value),
        (_, "log_level") => matches!(whole, Some(0..=7)),
        (_, "partitioner") => PARTITIONERS.split(' ').any(|known| known == value),
        (_, "key.serializer" | "value.serializer") => is_java_class(value),
        _ if value.contains("${") => true,
        (_, "acks") => whole.is_some() || value.eq_ignore_ascii_case("all"),
        (Client::Librdkafka, "linger.ms") => value.parse::<f64>().is_ok(),
        (Client::Librdkafka, "batch.size") => whole > Some(0),
        _ if key.default.parse::<i64>().is_ok() => whole.is_some(),
        _ if key.default.parse::<bool>().is_ok() => {
            value.to_ascii_lowercase().parse::<bool>().is_ok()
                || (client == Client::Librdkafka && ["0", "1", "f", "t"].contains(&value))
        }
        _ => true,
    }
}

/// Returns whether `value` names a class with its package. librdkafka's wrapper for Python has the
/// keys of Java's serializers too.
fn is_java_class(value: &str) -> bool {
    value.rsplit_once('.').is_some_and(|(package, class)| {
        class.starts_with(char::is_uppercase) && !package.starts_with("confluent_kafka")
    })
}
