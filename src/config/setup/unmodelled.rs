//! Decides whether a producer setting that the load generator does not imitate can change a verdict.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::producers::Producers;
use crate::config::workload::{Client, Codec};

/// A timeout of at least this many milliseconds cannot change a verdict, because a load that waits
/// this long is abandoned and fails anyway.
const HARMLESS_TIMEOUT_MS: u64 = 30_000;
/// The default of the Java producer's `buffer.memory`.
const JAVA_BUFFER_BYTES: u64 = 32 << 20;
/// The partitioners that treat records without a key as the client's default partitioner does.
const STICKY_PARTITIONERS: [&str; 6] = [
    "org.apache.kafka.clients.producer.internals.DefaultPartitioner",
    "org.apache.kafka.clients.producer.UniformStickyPartitioner",
    "random",
    "consistent_random",
    "murmur2_random",
    "fnv1a_random",
];

/// What it means for a verdict that a setting is not imitated.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The setting is not worth a note.
    None,
    /// The setting cannot change the verdict, for this reason.
    Note(&'static str),
    /// The setting changes the verdict only if the run reaches this limit.
    Limit(ProducerLimit),
    /// The setting can change the verdict.
    Difference { instead: &'static str, remedy: &'static str },
}

/// A timeout or a queue limit of the user's producers. A producer reaches it once its queue has
/// filled up to `queued_records` and `queued_bytes`, and a record has then waited for `wait_ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ProducerLimit {
    /// The name of the producer setting.
    pub(crate) key: String,
    /// The setting's value, in the setting's own unit.
    pub(crate) value: u64,
    /// The milliseconds for which a record may wait once the queue is full.
    wait_ms: u64,
    /// The number of records that fill the queue; 0 if this setting does not count them.
    queued_records: u64,
    /// The bytes that fill the queue; 0 if this setting does not count them.
    queued_bytes: u64,
}

impl ProducerLimit {
    /// Returns whether a producer that sends `records_per_s` records of `record_bytes` reaches the
    /// limit if one of its records stays unacknowledged for `wait`.
    pub(crate) fn is_reached(&self, wait: Duration, records_per_s: f64, record_bytes: u32) -> bool {
        let records =
            self.queued_records as f64 + self.queued_bytes as f64 / f64::from(record_bytes);
        wait.as_secs_f64() >= records / records_per_s + self.wait_ms as f64 / 1e3
    }
}

/// Returns the effect of leaving out the setting `key`, whose `value` is not the default.
/// `has_partitioner` says whether the user chose a partitioner with `--set`.
pub(crate) fn effect(
    key: &str,
    value: &str,
    producers: &Producers,
    has_partitioner: bool,
) -> Effect {
    let limit = |of: &dyn Fn(u64) -> ProducerLimit| match value.parse() {
        // For librdkafka, 0 means no limit.
        Ok(0) if producers.client == Client::Librdkafka => Effect::None,
        Ok(value) => match of(value) {
            limit if limit.wait_ms >= HARMLESS_TIMEOUT_MS => Effect::None,
            limit => Effect::Limit(ProducerLimit { key: key.to_owned(), value, ..limit }),
        },
        Err(_) => Effect::Difference {
            instead: "it is not a whole number, so the run cannot be checked against it",
            remedy: "write its value in the file",
        },
    };
    let none = ProducerLimit::default;
    let codec = producers.compression;
    match key {
        _ if value.is_empty() => Effect::None,
        "max.block.ms" => {
            let queued_bytes = producers.buffer_bytes.unwrap_or(JAVA_BUFFER_BYTES);
            limit(&|wait_ms| ProducerLimit { wait_ms, queued_bytes, ..none() })
        }
        _ if key.ends_with(".timeout.ms") => limit(&|wait_ms| ProducerLimit { wait_ms, ..none() }),
        "queue.buffering.max.messages" => {
            limit(&|queued_records| ProducerLimit { queued_records, ..none() })
        }
        "queue.buffering.max.kbytes" => {
            limit(&|count| ProducerLimit { queued_bytes: count.saturating_mul(1 << 10), ..none() })
        }
        "interceptor.classes" | "interceptors" | "plugin.library.paths" => {
            Effect::Note("it runs in your application, and not on the brokers")
        }
        "buffer.memory.allocation.strategy"
        | "enable.gapless.guarantee"
        | "msg_order_cmp"
        | "queuing.strategy" => {
            Effect::Note("it does not change the requests of a load that holds")
        }
        _ if key.starts_with("compression.") => {
            let applies = codec != Codec::None
                && (key == "compression.level" || key.split('.').nth(1) == Some(codec.name()));
            if !applies {
                return Effect::Note("the producers do not use that compression");
            }
            Effect::Difference { instead: "the test compresses at the default level", remedy: "" }
        }
        _ if key.starts_with("partitioner") && has_partitioner => {
            Effect::Note("--set partitioner overrides it")
        }
        _ if ignores_keys(key, value) => Effect::Note("the test's records have no keys"),
        _ if key == "partitioner.ignore.keys" || STICKY_PARTITIONERS.contains(&value) => {
            Effect::Note("--partitioner decides whether the test's records have keys")
        }
        _ if key.starts_with("partitioner") => Effect::Difference {
            instead: "the test uses the client's default partitioner",
            remedy: "choose the nearest one, as in --set partitioner=key-random",
        },
        "transactional.id" => TRANSACTIONS,
        _ => Effect::Difference { instead: "the test uses the client's default", remedy: "" },
    }
}

/// Returns whether the setting `key` = `value` makes a producer fill one partition's batch at a time,
/// whatever its records' keys.
pub(crate) fn ignores_keys(key: &str, value: &str) -> bool {
    (key == "partitioner.ignore.keys" && value.eq_ignore_ascii_case("true"))
        || (key.starts_with("partitioner")
            && (value == "random" || value.ends_with(".UniformStickyPartitioner")))
}

/// The effect of a setting that makes the producers write in transactions.
pub(crate) const TRANSACTIONS: Effect =
    Effect::Difference { instead: "the test's producers do not use transactions", remedy: "" };

#[cfg(test)]
mod tests {
    use super::*;

    fn of(setting: &str) -> Effect {
        let (key, value) = setting.split_once('=').unwrap();
        effect(key, value, &Producers { compression: Codec::Lz4, ..Producers::default() }, false)
    }

    #[test]
    fn only_a_setting_that_changes_the_requests_is_a_difference() {
        let differs = |setting| matches!(of(setting), Effect::Difference { .. });
        let changing = "transactional.id=a partitioner.class=a.ByTenant partitioner=murmur2 \
            compression.lz4.level=1 compression.level=3 request.timeout.ms=5s";
        assert_eq!(changing.split(' ').find(|setting| !differs(setting)), None);
        let harmless = "transactional.id= interceptor.classes=a.B partitioner=murmur2_random \
            compression.zstd.level=9 partitioner.ignore.keys=true request.timeout.ms=5000";
        assert_eq!(harmless.split(' ').find(|setting| differs(setting)), None);
        let chosen = effect("partitioner.class", "a.ByTenant", &Producers::default(), true);
        assert!(matches!(chosen, Effect::Note(_)));
    }

    #[test]
    fn a_limit_is_reached_once_the_queue_is_full_and_the_timeout_has_passed() {
        for (setting, reached_ms) in [
            ("delivery.timeout.ms=500", 500),
            ("queue.buffering.max.messages=2048", 2_000),
            ("queue.buffering.max.kbytes=512", 500),
            ("max.block.ms=250", 32_250),
        ] {
            let Effect::Limit(limit) = of(setting) else { panic!("{setting}") };
            let reached = [reached_ms - 1, reached_ms]
                .map(|ms| limit.is_reached(Duration::from_millis(ms), 1024.0, 1024));
            assert_eq!(reached, [false, true], "{setting}");
        }
        assert_eq!(of("request.timeout.ms=60000"), Effect::None);
    }

    #[test]
    fn only_a_partitioner_that_ignores_keys_makes_the_records_sticky() {
        assert!(
            ignores_keys("partitioner.ignore.keys", "true")
                && ignores_keys("partitioner", "random")
        );
        assert!(
            !ignores_keys("partitioner", "murmur2_random") && !ignores_keys("client.id", "random")
        );
        assert!(!ignores_keys("partitioner.ignore.keys", "false"));
    }
}
