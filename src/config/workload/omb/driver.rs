//! Reads the Kafka driver files of the OpenMessaging Benchmark (OMB), which hold the replication
//! factor and the producers' and the topic's properties.

use super::yaml::Yaml;
use crate::config::read::ConfigError;
use crate::config::units::{self, Scalar};

/// The keys that hold blocks of Java properties. A later block overrides an earlier one.
const BLOCKS: [&str; 4] = ["consumerConfig", "commonConfig", "producerConfig", "topicConfig"];
const OTHER_KEYS: [&str; 3] = ["name", "driverClass", "replicationFactor"];
const ACKS: [(&str, &str); 4] = [("0", "0"), ("1", "1"), ("all", "all"), ("-1", "all")];
/// Kafka's default of `max.in.flight.requests.per.connection`, which is also the most that its
/// idempotent producer allows.
const IN_FLIGHT: u64 = 5;
const BROKERS_MAX: u64 = 64;
const BATCH_BYTES_MIN: u64 = 128;

pub(super) struct Driver {
    pub(super) replication_factor: u64,
    pub(super) min_isr: u64,
    pub(super) durability: &'static str,
    pub(super) acks: &'static str,
    pub(super) linger_ms: u64,
    pub(super) batch_bytes: u64,
    pub(super) in_flight: u64,
    pub(super) idempotent: bool,
    /// The names of the keys that have no effect. Their values are left out, because they may be
    /// passwords.
    pub(super) ignored: Vec<String>,
}

impl Driver {
    /// The settings without a driver file: ackmark's default cluster, and the batching of Kafka's
    /// producer.
    pub(super) const DEFAULT: Driver = Driver {
        replication_factor: 3,
        min_isr: 2,
        durability: "page-cache",
        acks: "all",
        linger_ms: 5,
        batch_bytes: 16_384,
        in_flight: IN_FLIGHT,
        idempotent: false,
        ignored: Vec::new(),
    };

    /// Reads a driver file. Settings that it leaves out get Kafka's defaults.
    pub(super) fn read(file: &Yaml<'_>) -> Result<Driver, ConfigError> {
        file.value("driverClass", None, |class| {
            let class = class.to_string().to_lowercase();
            let is_kafka = ["kafka", "redpanda"].iter().any(|name| class.contains(name));
            is_kafka.then_some(()).ok_or_else(|| "must be a driver for Kafka".to_owned())
        })?;
        let replication_factor = file.whole("replicationFactor", None, 1..=BROKERS_MAX)?;
        let properties = file.properties(&BLOCKS)?;
        let mut used = vec!["acks", "enable.idempotence"];
        let mut whole = |key, default, allowed| {
            used.push(key);
            properties.whole(key, Some(default), allowed)
        };
        let min_isr = whole("min.insync.replicas", 1, 1..=BROKERS_MAX)?.min(replication_factor);
        let linger_ms = whole("linger.ms", Driver::DEFAULT.linger_ms, 0..=3_600_000)?;
        let batch_bytes = whole("batch.size", Driver::DEFAULT.batch_bytes, 0..=super::BYTES_MAX)?;
        let in_flight = whole("max.in.flight.requests.per.connection", IN_FLIGHT, 1..=65_536)?;
        let acks = properties.value("acks", Some("all"), units::choice(&ACKS))?;
        let is_possible = acks == "all" && in_flight <= IN_FLIGHT;
        let is_synced = properties.get("flush.messages") == Some(&Scalar::Text("1".to_owned()));
        if is_synced {
            used.extend(["flush.messages", "flush.ms"]);
        }
        let mut ignored = file.keys_except(&[&BLOCKS[..], &OTHER_KEYS[..]].concat());
        ignored.extend(properties.keys_except(&used));
        Ok(Driver {
            replication_factor,
            min_isr,
            durability: if is_synced { "fsync" } else { "page-cache" },
            acks,
            linger_ms,
            batch_bytes: batch_bytes.max(BATCH_BYTES_MIN),
            in_flight,
            idempotent: properties.value("enable.idempotence", Some(is_possible), units::flag)?,
            ignored,
        })
    }
}
