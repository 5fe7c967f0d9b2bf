//! The workload keys that `--set` may change in all workloads of a survey.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use crate::config::keys::tables;
use crate::config::units::{self, Scalar, duration_from_str};
use crate::config::workload::unknown_key;

/// The keys that `--set` may not change, because a survey's sizing or wording depends on them or
/// they have no effect in a survey.
const RESERVED: [&str; 26] = [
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
    "write_bytes_max",
    "threads",
    "warmup",
    "duration",
    "duration_max",
    "repeats",
    "saturation_probe",
    "consumers",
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
/// that key, the error names the flag that does, or a key that may have been meant.
pub(crate) fn key(typed: &str) -> Result<&'static str, String> {
    let is_it = |(table, key): &(&str, &str)| typed == *key || typed == format!("{table}.{key}");
    settable().find(is_it).map(|(_, key)| key).ok_or_else(|| refusal(typed))
}

fn refusal(typed: &str) -> String {
    let key = typed.rsplit('.').next().unwrap_or(typed);
    let is_known = tables().iter().any(|table| table.rows.iter().any(|row| row.name == key));
    match key {
        "system" | "shards" | "producers" | "compression" | "payload_file" | "client_id"
        | "client" | "durability" | "partitions" | "record_bytes" | "acks" => {
            format!("use --{}", key.replace('_', "-"))
        }
        "threads" => "use --driver-threads".to_owned(),
        "rate" => "use --need".to_owned(),
        "warmup" | "duration" | "duration_max" | "repeats" => {
            "use --budget, from which the lengths of the runs follow".to_owned()
        }
        _ if settable().any(|(_, own)| own == key) => format!("write the key as {key}"),
        _ if is_known => format!("{key} cannot be set here, but `ackmark run` takes it"),
        _ => unknown_key("cluster", typed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_key_gets_one_sentence_with_what_to_use_instead() {
        assert_eq!(["linger", "load.linger"].map(key), [Ok("linger"), Ok("linger")]);
        for (typed, advice) in [
            ("matrix.partitions", "use --partitions"),
            ("rate", "use --need"),
            ("repeats", "use --budget"),
            ("cluster.linger", "write the key as linger"),
            ("hwm_gate", "`ackmark run` takes it"),
            ("backlog_bytes", "`ackmark run` takes it"),
            ("lingre", "did you mean load.linger?"),
            ("replica.lag.time.max.ms", "cluster.replica_lag_time_max"),
            ("colour", "`ackmark schema workload` lists the keys"),
        ] {
            let message = key(typed).unwrap_err();
            assert!(message.contains(advice) && message.len() < 100, "{typed}: {message}");
        }
    }
}
