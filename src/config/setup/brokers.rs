//! Maps the properties of Kafka's brokers to the settings of the control run: the same load on
//! ackmark's own brokers, which follow those properties as closely as they can.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::units::{self, Scalar};
use crate::config::workload::Cluster;
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;

pub(crate) const PROPERTIES_KEY: &str = "kafka_properties";
pub(crate) const SEGMENT_PROPERTY: &str = "log.segment.bytes";
/// The broker properties that have an equivalent in `[cluster]`. Each row has the property, that
/// key, and the property's unit.
pub(crate) const SHARED: [(&str, &str, &str); 8] = [
    (SEGMENT_PROPERTY, "segment_bytes", "B"),
    ("message.max.bytes", "message_bytes_max", "B"),
    ("replica.fetch.max.bytes", "replica_fetch_bytes_max", "B"),
    ("replica.fetch.wait.max.ms", "replica_fetch_wait_max", "ms"),
    ("replica.fetch.backoff.ms", "replica_fetch_backoff", "ms"),
    ("replica.lag.time.max.ms", "replica_lag_time_max", "ms"),
    ("broker.session.timeout.ms", "session_timeout", "ms"),
    ("broker.heartbeat.interval.ms", "heartbeat_interval", "ms"),
];
/// One day in milliseconds, which caps the timeouts that ackmark's brokers take over from Kafka's
/// properties. No run with `--need` lasts that long.
pub(crate) const DAY_MS: u64 = 86_400_000;

/// The brokers' flush thresholds. A log is synced after `messages` records or `interval_ms`
/// milliseconds, whichever comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Flushing {
    /// `log.flush.interval.messages`; null if it is not set.
    pub(crate) messages: Option<u64>,
    /// `log.flush.interval.ms`; null if it is not set.
    pub(crate) interval_ms: Option<u64>,
}

/// Returns the value of `property` in a list of `kafka_properties`.
pub(crate) fn property<'a>(list: &'a str, property: &str) -> Option<&'a str> {
    list.split(',').find_map(|pair| pair.strip_prefix(property)?.strip_prefix('='))
}

/// Clamps a workload's `keys` to the ranges that ackmark's brokers accept. The original value of
/// each clamped key is added to `kafka_properties`, so that Kafka's brokers still run with it.
pub(crate) fn fit_control(keys: &mut BTreeMap<&str, String>, record_bytes: u32) {
    let plain = Cluster::plain();
    for (property, key, unit) in SHARED {
        let bytes = |key: &str| units::size(&Scalar::Text(keys.get(key)?.clone())).ok();
        let ms =
            |key: &str| Some(units::duration_from_str(keys.get(key)?).ok()?.as_millis() as u64);
        let session_ms = ms("session_timeout").unwrap_or(plain.session_timeout.as_millis() as u64);
        let (wanted, least, most) = match key {
            "segment_bytes" => (bytes(key), 0, 1 << 30),
            "message_bytes_max" => (
                bytes(key).or(Some(plain.message_bytes_max as u64)),
                bytes("batch_bytes")
                    .unwrap_or(0)
                    .max(u64::from(record_bytes) + BATCH_OVERHEAD_BYTES)
                    .max(1 << 10),
                bytes("segment_bytes").unwrap_or(u64::MAX).min(64 << 20),
            ),
            "replica_fetch_bytes_max" => (bytes(key), 1 << 10, 1 << 30),
            "heartbeat_interval" => {
                let wanted = ms(key).unwrap_or(plain.heartbeat_interval.as_millis() as u64);
                (Some(wanted), 1, if wanted < session_ms { wanted } else { session_ms / 4 })
            }
            _ => (ms(key), 1, DAY_MS),
        };
        let Some(wanted) = wanted.filter(|wanted| !(least..=most).contains(wanted)) else {
            continue;
        };
        keys.insert(key, format!("{}{unit}", wanted.min(most).max(least)));
        // Do not pass the original heartbeat interval to Kafka: the session timeout is the
        // controller's setting, and would expire between heartbeats that far apart.
        if key != "heartbeat_interval" {
            let list = keys.entry(PROPERTIES_KEY).or_default();
            *list = format!("{property}={wanted},{list}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::workload::Workload;

    #[test]
    fn every_value_of_kafkas_makes_a_valid_workload_and_reaches_kafka() {
        for (name, key, unit) in SHARED {
            let least = match key {
                "segment_bytes" => 1 << 20,
                "session_timeout" => 100,
                _ => 0,
            };
            for value in [least, 10 << 20, i32::MAX] {
                let mut keys = BTreeMap::from([
                    ("segment_bytes", "4MiB".to_owned()),
                    ("batch_bytes", "16KiB".to_owned()),
                ]);
                keys.insert(key, format!("{value}{unit}"));
                fit_control(&mut keys, 1_024);
                let passed = keys.get(PROPERTIES_KEY).and_then(|list| property(list, name));
                let for_kafka = passed.or(keys[key].strip_suffix(unit)).unwrap();
                assert!(for_kafka == value.to_string() || key == "heartbeat_interval", "{keys:?}");
                keys.remove("batch_bytes");
                let lines: String =
                    keys.iter().map(|(key, value)| format!("{key} = '{value}'\n")).collect();
                Workload::from_text("w".as_ref(), &format!("name = 'w'\n[cluster]\n{lines}"))
                    .unwrap();
            }
        }
    }
}
