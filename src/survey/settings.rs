//! The workload keys that `--set` may change in all workloads of a survey.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use crate::config::keys::tables;
use crate::config::units::{self, Scalar, duration_from_str};

/// The keys that `--set` may not change, because a survey's sizing or wording depends on them or
/// they have no effect in a survey.
const RESERVED: [&str; 24] = [
    "producers",
    "compression",
    "payload_file",
    "client_id",
    "client",
    "send_buffer_bytes",
    "request_bytes_max",
    "batch_records_max",
    "sticky_ms",
    "brokers",
    "replication_factor",
    "min_isr",
    "shards",
    "buckets",
    "mode",
    "threads",
    "warmup",
    "duration",
    "duration_max",
    "repeats",
    "saturation_probe",
    "backlog_bytes",
    "backlog_subscriptions",
    "backlog_pace",
];

/// The keys that have an effect only under `--system kafka`.
pub(crate) const OF_KAFKA: [&str; 3] = ["kafka_heap_bytes", "kafka_properties", "level_window"];

/// Every key of `[cluster]` and `[load]`, as a pair of the table's name and the key.
static KEYS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let own = tables().into_iter().filter(|table| ["cluster", "load"].contains(&table.name));
    own.flat_map(|table| table.rows.into_iter().map(move |row| (table.name, row.name))).collect()
});

fn settable() -> impl Iterator<Item = (&'static str, &'static str)> {
    KEYS.iter().copied().filter(|(_, key)| !RESERVED.contains(key))
}

pub(crate) fn is_of_load(key: &str) -> bool {
    KEYS.as_slice().contains(&("load", key))
}

/// Returns the duration that the user set for `key`. An invalid value gives `None` here, and the
/// workload parser reports it.
pub(crate) fn duration(settings: &BTreeMap<String, String>, key: &str) -> Option<Duration> {
    duration_from_str(settings.get(key)?).ok()
}

/// Returns the size in bytes that the user set for `key`, as [`duration`] does for a time.
pub(crate) fn size(settings: &BTreeMap<String, String>, key: &str) -> Option<u64> {
    units::size(&Scalar::Text(settings.get(key)?.clone())).ok()
}

/// Returns the key that `typed` names, with or without its table prefix. If `--set` may not change
/// that key, the error says what is allowed.
pub(crate) fn key(typed: &str) -> Result<&'static str, String> {
    let is_it = |(table, key): &(&str, &str)| typed == *key || typed == format!("{table}.{key}");
    settable().find(is_it).map(|(_, key)| key).ok_or_else(|| match typed.rsplit('.').next() {
        Some(
            key @ ("system" | "shards" | "producers" | "compression" | "payload_file" | "client_id"
            | "client"),
        ) => format!("use --{}", key.replace('_', "-")),
        Some("threads") => "use --driver-threads".to_owned(),
        _ => format!(
            "the key must be one of {}",
            settable().map(|entry| entry.1).collect::<Vec<_>>().join(", ")
        ),
    })
}
