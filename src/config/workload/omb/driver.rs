//! Reads the Kafka driver files of the OpenMessaging Benchmark (OMB), which hold the replication
//! factor and the properties of the producers, the consumers and the topics.

use super::yaml::Yaml;
use crate::config::difference::Difference;
use crate::config::read::ConfigError;
use crate::config::setup::keys::Role;
use crate::config::setup::producers::Producers;
use crate::config::setup::unmodelled::{self, Effect};
use crate::config::units::{self, Scalar};
use crate::config::workload::{Client, Codec, Load};

const COMMON: &str = "commonConfig";
const PRODUCER: &str = "producerConfig";
const CONSUMER: &str = "consumerConfig";
const TOPIC: &str = "topicConfig";
const KEYS: [&str; 7] =
    ["name", "driverClass", "replicationFactor", COMMON, PRODUCER, CONSUMER, TOPIC];
const ACKS: [(&str, &str); 4] = [("0", "0"), ("1", "1"), ("all", "all"), ("-1", "all")];
/// Kafka's default of `max.in.flight.requests.per.connection`, which is also the most that its
/// idempotent producer allows.
const IN_FLIGHT: u64 = 5;
const BROKERS_MAX: u64 = 64;
const BATCH_BYTES_MIN: u64 = 128;
const MIN_ISR: &str = "min.insync.replicas";
const REQUEST_TIMEOUT: &str = "request.timeout.ms";
const RETENTION: &str = "retention.bytes";
/// The name of the difference of a driver file that asks for TLS. Only a caller that connects with
/// TLS may withdraw it.
pub(crate) const SECURITY_PROTOCOL: &str = "security.protocol";
/// The values of `security.protocol` without encryption. A login alone cannot change the result,
/// because it precedes the load.
const UNENCRYPTED: [&str; 3] = ["", "PLAINTEXT", "SASL_PLAINTEXT"];

/// The topic properties that cannot change a run without faults, each with the only value for which
/// that holds, if it depends on the value.
const HARMLESS_TOPIC_KEYS: [(&str, Option<&str>); 7] = [
    ("cleanup.policy", Some("delete")),
    ("compression.type", Some("producer")),
    ("max.message.bytes", None),
    ("message.timestamp.type", None),
    (RETENTION, Some("-1")),
    ("retention.ms", None),
    ("unclean.leader.election.enable", None),
];
/// The consumer properties that change when or where records are fetched, with their defaults.
const FETCH_KEYS: [(&str, &str); 2] = [("client.rack", ""), ("fetch.min.bytes", "1")];
/// The consumer properties that limit how much is fetched at once, each with the smallest size in
/// bytes that does not hold ackmark's consumers back: their own two limits, and Kafka's default
/// socket buffer.
const FETCH_SIZES: [(&str, u64); 3] = [
    ("fetch.max.bytes", 32 << 20),
    ("max.partition.fetch.bytes", 1 << 20),
    ("receive.buffer.bytes", 64 << 10),
];

pub(super) struct Driver {
    pub(super) replication_factor: u64,
    /// The topic's min ISR, or `None` if the cluster's default applies.
    pub(super) min_isr: Option<u64>,
    pub(super) retention_bytes: Option<u64>,
    pub(super) durability: &'static str,
    pub(super) acks: &'static str,
    pub(super) linger_ms: u64,
    pub(super) batch_bytes: u64,
    pub(super) in_flight: u64,
    pub(super) idempotent: bool,
    pub(super) compression: Codec,
    /// The further keys of `[load]` that the file sets, with their values as TOML.
    pub(super) load_keys: Vec<(&'static str, String)>,
    /// The names of the keys that are left out and cannot change the result. Their values are not
    /// kept, because they may be passwords.
    pub(super) ignored: Vec<String>,
    pub(super) differences: Vec<Difference>,
}

impl Driver {
    /// The settings without a driver file: ackmark's default cluster, and the batching of Kafka's
    /// producer.
    pub(super) const DEFAULT: Driver = Driver {
        replication_factor: 3,
        min_isr: Some(2),
        retention_bytes: None,
        durability: "page-cache",
        acks: "all",
        linger_ms: 5,
        batch_bytes: 16_384,
        in_flight: IN_FLIGHT,
        idempotent: false,
        compression: Codec::None,
        load_keys: Vec::new(),
        ignored: Vec::new(),
        differences: Vec::new(),
    };

    /// Reads a driver file. Settings that it leaves out get Kafka's defaults.
    pub(super) fn read(file: &Yaml<'_>) -> Result<Driver, ConfigError> {
        let is_transactional = file.value("driverClass", None, |class| {
            let class = class.to_string().to_lowercase();
            let is_kafka = ["kafka", "redpanda"].iter().any(|name| class.contains(name));
            let is_transactional = is_kafka.then_some(class.contains("transaction"));
            is_transactional.ok_or_else(|| "must be a driver for Kafka".to_owned())
        })?;
        let mut driver = Driver {
            replication_factor: file.whole("replicationFactor", None, 1..=BROKERS_MAX)?,
            ignored: file.keys_except(&KEYS),
            ..Driver::DEFAULT
        };
        if is_transactional {
            driver.leave_out("driverClass", "the producers do not use transactions", "");
        }
        driver.read_topic(&file.properties(&[TOPIC])?)?;
        let producer = file.properties(&[COMMON, PRODUCER])?;
        driver.read_batching(&producer)?;
        driver.read_limits(&producer)?;
        driver.sort_unapplied(&producer);
        driver.ignored.extend(file.properties(&[CONSUMER])?.keys_except(&[]));
        let consumer = file.properties(&[COMMON, CONSUMER])?;
        driver.read_consumer(&consumer);
        driver.read_encryption([&producer, &consumer]);
        let differs = |key: &String| driver.differences.iter().any(|found| found.name() == key);
        driver.ignored.retain(|key| !differs(key));
        driver.ignored.sort();
        driver.ignored.dedup();
        Ok(driver)
    }

    fn read_topic(&mut self, topic: &Yaml<'_>) -> Result<(), ConfigError> {
        let min_isr = topic.optional(MIN_ISR, units::count(1..=BROKERS_MAX))?;
        self.min_isr = min_isr.map(|count| count.min(self.replication_factor));
        let mut applied = vec![MIN_ISR];
        if topic.text(RETENTION) != Some("-1") {
            self.retention_bytes = topic.optional(RETENTION, units::count(1 << 20..=1 << 50))?;
            applied.push(RETENTION);
        }
        if topic.optional("flush.messages", units::count(1..=u64::MAX))? == Some(1) {
            self.durability = "fsync";
            applied.extend(["flush.messages", "flush.ms"]);
        }
        for key in topic.keys_except(&applied) {
            let is_harmless = |&(known, value): &(&str, Option<&str>)| {
                known == key && (value.is_none() || value == topic.text(&key))
            };
            if HARMLESS_TOPIC_KEYS.iter().any(is_harmless) || !Difference::is_name(&key) {
                self.ignored.push(key);
            } else {
                let remedy = "remove it, and give it to `ackmark drive` with --topic-config";
                self.leave_out(&key, "the topic gets the cluster's default", remedy);
            }
        }
        Ok(())
    }

    fn read_batching(&mut self, producer: &Yaml<'_>) -> Result<(), ConfigError> {
        let whole = |key, default, allowed| producer.whole(key, Some(default), allowed);
        self.linger_ms = whole("linger.ms", self.linger_ms, 0..=3_600_000)?;
        self.batch_bytes =
            whole("batch.size", self.batch_bytes, 0..=super::BYTES_MAX)?.max(BATCH_BYTES_MIN);
        self.in_flight = whole("max.in.flight.requests.per.connection", IN_FLIGHT, 1..=65_536)?;
        self.acks = producer.value("acks", Some("all"), units::choice(&ACKS))?;
        self.compression =
            producer.value("compression.type", Some(Codec::None), units::choice(&Codec::ALL))?;
        let retries = whole("retries", super::INT_MAX, 0..=super::INT_MAX)?;
        let is_possible = self.acks == "all" && self.in_flight <= IN_FLIGHT && retries > 0;
        self.idempotent = producer.value("enable.idempotence", Some(is_possible), units::flag)?;
        Ok(())
    }

    fn read_limits(&mut self, producer: &Yaml<'_>) -> Result<(), ConfigError> {
        let send_buffer = |value: &Scalar| match value {
            // Java's -1 and a workload's 0 both leave the size to the kernel.
            Scalar::Text(text) if text == "-1" => Ok(0),
            _ => units::count(0..=super::INT_MAX)(value),
        };
        let buffer = producer.optional("buffer.memory", units::count(1 << 10..=1 << 40))?;
        let request = producer.optional("max.request.size", units::count(1..=super::INT_MAX))?;
        let sizes = [
            ("buffer_bytes", buffer),
            ("request_bytes_max", request),
            ("send_buffer_bytes", producer.optional("send.buffer.bytes", send_buffer)?),
        ];
        let sizes = sizes.into_iter().filter_map(|(key, bytes)| Some((key, bytes?.to_string())));
        self.load_keys.extend(sizes);
        // A run in which a request reaches the default timeout is invalid, so a longer timeout
        // cannot change a valid result.
        match producer.optional(REQUEST_TIMEOUT, units::count(1..=super::INT_MAX))? {
            Some(ms) if u128::from(ms) < Load::request_timeout().default.as_millis() => {
                self.load_keys.push(("request_timeout", format!("\"{ms}ms\"")));
            }
            Some(_) => self.ignored.push(REQUEST_TIMEOUT.to_owned()),
            None => {}
        }
        Ok(())
    }

    /// Sorts the producer's properties that were not applied into those that can change the result
    /// and those that cannot.
    fn sort_unapplied(&mut self, producer: &Yaml<'_>) {
        let producers = Producers { compression: self.compression, ..Producers::default() };
        for name in producer.keys_except(&[REQUEST_TIMEOUT]) {
            let value = producer.text(&name).unwrap_or_default();
            let effect = match Client::Java.key(&name) {
                Some(key) if key.role == Role::Applied => continue,
                Some(key)
                    if matches!(key.role, Role::Unmodelled | Role::Timeout)
                        && !value.eq_ignore_ascii_case(key.default) =>
                {
                    match name.as_str() {
                        "client.id" => Effect::None,
                        "partitioner.ignore.keys" => Effect::Difference {
                            instead: "a record's key chooses its partition",
                            remedy: "",
                        },
                        _ => unmodelled::effect(&name, value, &producers, false),
                    }
                }
                _ => Effect::None,
            };
            match effect {
                Effect::Difference { instead, .. } => self.leave_out(&name, instead, ""),
                Effect::Limit(_) => {
                    self.leave_out(&name, "no record fails for waiting that long", "");
                }
                Effect::None | Effect::Note(_) => self.ignored.push(name),
            }
        }
    }

    fn read_consumer(&mut self, consumer: &Yaml<'_>) {
        for (key, default) in FETCH_KEYS {
            if consumer.text(key).is_some_and(|value| value != default) {
                self.leave_out(key, "the consumers fetch each record at once from its leader", "");
            }
        }
        for (key, bytes_min) in FETCH_SIZES {
            // A socket buffer of -1 leaves the size to the kernel.
            let is_enough = |value: &str| {
                value == "-1" || value.parse::<u64>().is_ok_and(|bytes| bytes >= bytes_min)
            };
            if !consumer.text(key).is_none_or(is_enough) {
                let remedy = format!("set it to at least {bytes_min}");
                self.leave_out(key, "the consumers may fetch more at once", &remedy);
            }
        }
    }

    fn read_encryption(&mut self, clients: [&Yaml<'_>; 2]) {
        let mut protocols = clients.into_iter().filter_map(|client| client.text(SECURITY_PROTOCOL));
        if protocols.any(|value| !UNENCRYPTED.iter().any(|plain| value.eq_ignore_ascii_case(plain)))
        {
            let remedy = "use `ackmark drive` with --tls, or with a --command-config that has TLS";
            self.leave_out(SECURITY_PROTOCOL, "the connections are not encrypted", remedy);
        }
    }

    fn leave_out(&mut self, key: &str, instead: &str, remedy: &str) {
        let cause = format!("the driver file's {key} is not applied: {instead}");
        self.differences.push(Difference::new(key, cause, remedy));
    }
}
