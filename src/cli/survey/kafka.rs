//! The flags of `ackmark survey` that put its verdict on Apache Kafka.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use crate::cli::exit::Failure;
use crate::cli::{access, fetch_kafka, say};
use crate::survey::run::Options;
use crate::survey::settings::OF_KAFKA;
use crate::survey::system::System;

/// The brokers of Kafka 4 need this version.
const JAVA_MIN: u32 = 17;
const PROPERTIES_KEY: &str = "kafka_properties";
/// The properties that have a workload key, so that the control gets them too, with their unit.
const SHARED: [(&str, &str, &str); 8] = [
    ("log.segment.bytes", "segment_bytes", "B"),
    ("message.max.bytes", "message_bytes_max", "B"),
    ("replica.fetch.max.bytes", "replica_fetch_bytes_max", "B"),
    ("replica.fetch.wait.max.ms", "replica_fetch_wait_max", "ms"),
    ("replica.fetch.backoff.ms", "replica_fetch_backoff", "ms"),
    ("replica.lag.time.max.ms", "replica_lag_time_max", "ms"),
    ("broker.heartbeat.interval.ms", "heartbeat_interval", "ms"),
    ("broker.session.timeout.ms", "session_timeout", "ms"),
];
/// Only these families are taken from a file. The others hold a deployment's addresses, plug-ins and
/// secrets, which a local cluster must not use and a result must not store.
const TUNING: [&str; 9] = [
    "background.",
    "compression.",
    "fetch.",
    "log.",
    "max.",
    "num.",
    "queued.",
    "replica.",
    "socket.",
];
/// The members of those families that the run sets itself, or that its topic cannot have.
const NOT_TUNING: [&str; 7] = [
    "log.dir",
    "log.retention.",
    "log.segment.delete.",
    "log.initial.",
    "log.cleaner.",
    "log.cleanup.",
    "replica.selector.",
];

#[derive(Debug, Args)]
#[command(next_help_heading = "Verdict on Apache Kafka")]
pub(super) struct KafkaFlags {
    /// Whose brokers decide the verdict. With kafka, ackmark's are the control
    #[arg(long, default_value = "ackmark", ignore_case = true, requires = "need")]
    pub(super) system: System,
    /// Directory of Apache Kafka's jars; `ackmark fetch-kafka` downloads them
    #[arg(long, value_name = "DIR", default_value = "target/kafka", requires = "system")]
    kafka: PathBuf,
    /// Your brokers' server.properties. Its tuning is applied, and the rest is listed as not used
    #[arg(long, visible_alias = "broker-properties", value_name = "FILE")]
    kafka_properties: Option<PathBuf>,
}

impl KafkaFlags {
    /// Adds Kafka's jars and properties to `options`.
    pub(super) fn apply(&self, options: &mut Options) -> Result<(), Failure> {
        let settings = &mut options.settings;
        if self.system != System::Kafka {
            let key = OF_KAFKA.into_iter().find(|key| settings.contains_key(*key));
            return match key.or(self.kafka_properties.as_ref().map(|_| "--kafka-properties")) {
                Some(name) => Err(Failure::unusable(format!("{name}: needs --system kafka"))),
                None => Ok(()),
            };
        }
        if options.hosts.is_some() {
            return Err(Failure::unusable(
                "--system kafka: not supported with --hosts; start Kafka there, and use `ackmark drive --need`".to_owned(),
            ));
        }
        let mut tuning = Vec::new();
        if let Some(file) = &self.kafka_properties {
            let all =
                access::read_properties("--kafka-properties", file).map_err(Failure::unusable)?;
            let others: Vec<_>;
            (tuning, others) = all.into_iter().partition(is_tuning);
            // A stray line of a secret parses as a key without a dot, and must not be printed.
            let names = others.iter().map(|(key, _)| {
                if key.contains('.') || key == "listeners" { key } else { "(other)" }
            });
            if !others.is_empty() {
                say(&format!("{}: not used: {}", file.display(), Vec::from_iter(names).join(", ")));
            }
        }
        add_properties(settings, tuning);
        options.kafka = Some(fetch_kafka::jars(&self.kafka)?);
        require_java()
    }
}

fn is_tuning((key, value): &(String, String)) -> bool {
    let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    SHARED.iter().any(|(property, ..)| property == key)
        || (is_among(&TUNING)
            && !is_among(&NOT_TUNING)
            && !value.is_empty()
            && !value.contains(','))
}

/// Adds the properties of a file to `settings`, whose own values override them.
fn add_properties(settings: &mut BTreeMap<String, String>, of_file: Vec<(String, String)>) {
    let mut properties = BTreeMap::from_iter(of_file);
    for pair in settings.remove(PROPERTIES_KEY).unwrap_or_default().split_terminator(',') {
        // The workload's parser reports a name without a value.
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        properties.insert(name.trim().to_owned(), value.trim().to_owned());
    }
    for (property, key, unit) in SHARED {
        if let Some(value) = properties.remove(property) {
            settings.entry(key.to_owned()).or_insert(value + unit);
        }
    }
    let pairs = Vec::from_iter(properties.iter().map(|(name, value)| format!("{name}={value}")));
    settings.extend((!pairs.is_empty()).then(|| (PROPERTIES_KEY.to_owned(), pairs.join(","))));
}

fn require_java() -> Result<(), Failure> {
    let problem = match Command::new("java").arg("-version").output() {
        Err(error) => format!("cannot run java: {error}"),
        Ok(output) => match major_version(&String::from_utf8_lossy(&output.stderr)) {
            Some(version) if version < JAVA_MIN => format!("java is version {version}"),
            _ if !output.status.success() => format!("`java -version` failed ({})", output.status),
            _ => return Ok(()),
        },
    };
    Err(Failure::unusable(format!(
        "--system kafka: {problem}; Kafka needs Java {JAVA_MIN} or newer: \
         `apt install default-jre-headless` or `dnf install java-21-openjdk-headless`"
    )))
}

/// Reads `openjdk version "17.0.15"`, and `"1.8.0_452"` as 8.
fn major_version(banner: &str) -> Option<u32> {
    let (_, version) = banner.split_once("version \"")?;
    version.strip_prefix("1.").unwrap_or(version).split(['.', '-', '"']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tuning_of_a_deployment_is_applied_and_flags_override_it() {
        let pair = |text: &str| {
            text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).unwrap()
        };
        let file = "log.dirs=/data listeners=SSL://:9093 ssl.key.password=secret num.io.threads=4 \
            num.replica.fetchers=2 log.segment.bytes=536870912 log.retention.check.interval.ms=5";
        let mut settings = BTreeMap::from([pair("kafka_properties=num.io.threads=16")]);
        add_properties(&mut settings, file.split(' ').map(pair).filter(is_tuning).collect());
        let expected = [
            "kafka_properties=num.io.threads=16,num.replica.fetchers=2",
            "segment_bytes=536870912B",
        ];
        assert_eq!(settings, BTreeMap::from(expected.map(pair)));
    }

    #[test]
    fn both_forms_of_a_java_version_are_read() {
        let versions = ["17.0.15", "1.8.0_452", "25-ea", "21"]
            .map(|text| major_version(&format!("openjdk version \"{text}\"")));
        assert_eq!(versions, [17, 8, 25, 21].map(Some));
    }
}
