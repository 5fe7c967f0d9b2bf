//! The flags with which `ackmark survey` gives its verdict on Apache Kafka instead of ackmark's own
//! brokers.

use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use super::broker_file::BrokerFile;
use super::broker_keys::BrokerKeys;
use crate::cli::exit::Failure;
use crate::cli::{fetch_kafka, say};
use crate::config::client_files;
use crate::studies::shared::request::Options;
use crate::studies::shared::settings::OF_KAFKA;
use crate::studies::shared::system::System;

/// The oldest major version of Java on which Kafka 4 brokers run.
const JAVA_MIN: u32 = 17;

#[derive(Debug, Args)]
#[command(next_help_heading = "Verdict on Apache Kafka")]
pub(super) struct KafkaFlags {
    /// Brokers to give the verdict on. With kafka, the same load also runs on ackmark's brokers as
    /// a control
    #[arg(long, default_value = "ackmark", ignore_case = true, requires = "need")]
    pub(super) system: System,
    /// Directory of Apache Kafka's jars; `ackmark fetch-kafka` downloads them
    #[arg(long, value_name = "DIR", default_value = "target/kafka", requires = "system")]
    kafka: PathBuf,
    /// Your brokers' server.properties. Its tuning keys are applied, and the others are listed as
    /// not used
    #[arg(long, visible_alias = "broker-properties", value_name = "FILE")]
    kafka_properties: Option<PathBuf>,
}

impl KafkaFlags {
    /// Adds Kafka's jars and broker properties to `options`. `has_modes` says whether the user
    /// passed `--durability`; if not, the flush properties choose the mode.
    pub(super) fn apply(&self, options: &mut Options, has_modes: bool) -> Result<(), Failure> {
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
        let read = |path: &PathBuf| client_files::read_properties("--kafka-properties", path);
        let of_file =
            self.kafka_properties.as_ref().map(read).transpose().map_err(Failure::unusable)?;
        let jars = options.kafka.insert(fetch_kafka::jars(&self.kafka)?);
        require_java()?;
        let mut file = BrokerFile::default();
        if let Some((path, all)) = self.kafka_properties.as_ref().zip(of_file) {
            file = BrokerFile::read(&path.display().to_string(), all, &BrokerKeys::of(jars))
                .map_err(Failure::unusable)?;
        }
        jars.unstored = file.take_unstored(settings);
        if let Some(need) = &mut options.need {
            file.apply(settings, need, has_modes).iter().for_each(|note| say(note));
        }
        Ok(())
    }
}

pub(in crate::cli) fn require_java() -> Result<(), Failure> {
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

/// Returns Java's major version from the output of `java -version`: 17 for `openjdk version
/// "17.0.15"`, and 8 for `"1.8.0_452"`.
fn major_version(banner: &str) -> Option<u32> {
    let (_, version) = banner.split_once("version \"")?;
    version.strip_prefix("1.").unwrap_or(version).split(['.', '-', '"']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_java_version_are_read() {
        let versions = ["17.0.15", "1.8.0_452", "25-ea", "21"]
            .map(|text| major_version(&format!("openjdk version \"{text}\"")));
        assert_eq!(versions, [17, 8, 25, 21].map(Some));
    }
}
