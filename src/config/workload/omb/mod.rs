//! Translates a workload of the OpenMessaging Benchmark (OMB), and optionally its driver file for
//! Kafka, into an ackmark workload. Every difference in the load is reported in a note.

mod driver;
mod yaml;

use std::path::Path;

use self::driver::Driver;
use self::yaml::Yaml;
use super::Cluster;
use crate::config::files::expand_home;
use crate::config::keys::replication::matrix::RECORD_BYTES_MIN;
use crate::config::read::{ConfigError, text_of};
use crate::config::units::{self, Scalar};

/// The prefix that marks a workload argument as an OMB file.
pub(super) const PREFIX: &str = "omb:";

/// Every key that OMB knows.
const KEYS: [&str; 17] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "payloadFile",
    "subscriptionsPerTopic",
    "producersPerTopic",
    "consumerPerSubscription",
    "producerRate",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "testDurationMinutes",
    "warmupDurationMinutes",
];

const PARTITIONERS: [(&str, &str); 3] =
    [("NO_KEY", "sticky"), ("KEY_ROUND_ROBIN", "key-round-robin"), ("RANDOM_NANO", "key-random")];

/// The largest number in an OMB file, which uses Java's `int`.
const INT_MAX: u64 = i32::MAX as u64;
/// The most partitions that carry load. Any further ones become idle partitions.
const PARTITIONS_MAX: u64 = 10_000;
const IDLE_PARTITIONS_MAX: u64 = 1_000_000;
const CONNECTIONS_MAX: u64 = 1_024;
const SUBSCRIPTIONS_MAX: u64 = 1_024;
/// The largest record or batch, in bytes.
const BYTES_MAX: u64 = 32 << 20;
/// The bytes allowed for a batch's header and a record's key and framing.
const BATCH_OVERHEAD_BYTES: u64 = 256;
const MINUTES_MAX: u64 = 24 * 60;
/// The `producerRate` from which a load runs at maximum throughput. OMB's files write this rate for
/// "as fast as possible".
const UNPACED_RATE: u64 = 10_000_000;
/// The rate in bytes per second that is assumed for unpaced producers when the time for a backlog
/// is planned.
const UNPACED_BYTES_PER_S: u64 = 100_000_000;

/// Returns the OpenMessaging Benchmark workload in `file` as TOML text, with notes on how the
/// translated load differs from the original. `file` may end in a comma and a driver file's path.
pub(super) fn as_toml(file: &Path) -> Result<(String, Vec<String>), ConfigError> {
    let pair = file.to_str().and_then(|both| both.rsplit_once(',')).filter(|_| !file.exists());
    let (file, driver) = match pair {
        Some((workload, driver)) => {
            let driver = expand_home(driver);
            (Path::new(workload), Driver::read(&Yaml::read(&driver, &text_of(&driver)?)?)?)
        }
        None => (file, Driver::DEFAULT),
    };
    translated(file, &text_of(file)?, &driver)
}

/// Translates the OMB workload `text`. Returns the TOML text of the equivalent workload, with notes
/// on how its load differs from the original.
fn translated(
    file: &Path,
    text: &str,
    driver: &Driver,
) -> Result<(String, Vec<String>), ConfigError> {
    let yaml = &Yaml::read(file, text)?;
    let [cluster, load, matrix, notes] = Default::default();
    let mut out = Translation { yaml, cluster, load, matrix, notes };
    out.topics()?;
    let record_bytes = out.records()?;
    let bytes_per_s = out.rate(record_bytes, driver)?;
    let backlog_minutes = out.consumers(bytes_per_s)?;
    out.times(backlog_minutes)?;
    out.driver(driver, record_bytes);
    for key in yaml.keys_except(&KEYS) {
        out.note(&key, "is not a key of OMB's workloads, and is ignored");
    }
    let [cluster, load, matrix] = [out.cluster, out.load, out.matrix].map(|lines| lines.join("\n"));
    let name = name(yaml, file);
    let text = format!(
        "name = \"{name}\"\n\n[cluster]\n{cluster}\n\n[load]\n{load}\n\n[matrix]\n{matrix}\n"
    );
    Ok((text, out.notes))
}

/// The TOML lines of each table, and the notes, that have been translated so far.
struct Translation<'a> {
    yaml: &'a Yaml<'a>,
    cluster: Vec<String>,
    load: Vec<String>,
    matrix: Vec<String>,
    notes: Vec<String>,
}

impl Translation<'_> {
    fn note(&mut self, key: &str, what: &str) {
        let known = self.yaml.get(key).filter(|_| KEYS.contains(&key));
        let written = known.map_or(String::new(), |value| format!(" = {}", yaml::shown(value)));
        self.notes.push(format!("OpenMessaging Benchmark: {key}{written}: {what}"));
    }

    fn topics(&mut self) -> Result<(), ConfigError> {
        let most = PARTITIONS_MAX + IDLE_PARTITIONS_MAX;
        let topics = self.yaml.whole("topics", None, 1..=most)?;
        let partitions = topics * self.yaml.whole("partitionsPerTopic", None, 1..=most / topics)?;
        if partitions > PARTITIONS_MAX {
            let idle = partitions - PARTITIONS_MAX;
            let what =
                format!("{PARTITIONS_MAX} partitions carry the load, the other {idle} are idle");
            self.note("topics", &what);
            self.cluster.push(format!("idle_partitions = {idle}"));
        } else if topics > 1 {
            self.note("topics", "one topic has the partitions of all");
        }
        self.matrix.push(format!("partitions = [{}]", partitions.min(PARTITIONS_MAX)));
        let producers = topics * self.yaml.whole("producersPerTopic", Some(1), 1..=INT_MAX)?;
        if producers > CONNECTIONS_MAX {
            let what =
                format!("{producers} producers share {CONNECTIONS_MAX} connections per broker");
            self.note("producersPerTopic", &what);
        }
        self.load.push(format!("connections = {}", producers.min(CONNECTIONS_MAX)));
        Ok(())
    }

    /// Translates the keys for records, and returns the size of a value in bytes.
    fn records(&mut self) -> Result<u64, ConfigError> {
        let yaml = self.yaml;
        let asked = yaml.whole("messageSize", None, 0..=BYTES_MAX)?;
        let record_bytes = asked.max(RECORD_BYTES_MIN);
        if asked < record_bytes {
            self.note(
                "messageSize",
                &format!("values have {record_bytes} bytes, to hold their header"),
            );
        }
        self.matrix.push(format!("record_bytes = [{record_bytes}]"));
        if yaml.value("useRandomizedPayloads", Some(false), units::flag)? {
            let random = yaml.value("randomBytesRatio", Some(0.0), units::ratio)?;
            self.load.push(format!("compressibility = {:?}", 1.0 - random));
        } else if yaml.get("payloadFile").is_some() {
            self.note("payloadFile", "is not read: values are random bytes of the same size");
        }
        let partitioner =
            yaml.value("keyDistributor", Some("sticky"), units::choice(&PARTITIONERS))?;
        self.load.push(format!("partitioner = \"{partitioner}\""));
        Ok(record_bytes)
    }

    /// Translates `producerRate`, and returns the producers' expected bytes per second, from which
    /// the time to build a backlog is estimated.
    fn rate(&mut self, record_bytes: u64, driver: &Driver) -> Result<u64, ConfigError> {
        match self.yaml.whole("producerRate", Some(0), 0..=INT_MAX)? {
            rate @ 1..UNPACED_RATE => {
                self.matrix.push(format!("rate = [\"{rate}/s\"]"));
                return Ok(rate * record_bytes);
            }
            // A rate of 0 becomes the highest sustained rate, unless `acks` is 0: the search for
            // that rate needs acknowledgements.
            0 if driver.acks != "0" => self.matrix.push("rate = [\"100%\"]".to_owned()),
            _ => {
                self.note("producerRate", "producers send as fast as they can");
                self.load.push("mode = \"max\"".to_owned());
            }
        }
        Ok(UNPACED_BYTES_PER_S)
    }

    /// Translates the keys for consumers, and returns the minutes allowed for building and draining
    /// a backlog.
    fn consumers(&mut self, bytes_per_s: u64) -> Result<u64, ConfigError> {
        const BACKLOG: &str = "consumerBacklogSizeGB";
        let yaml = self.yaml;
        let subscriptions = yaml.whole("subscriptionsPerTopic", Some(1), 0..=SUBSCRIPTIONS_MAX)?;
        let consumers = yaml.whole("consumerPerSubscription", Some(1), 0..=INT_MAX)?;
        let subscriptions = subscriptions * consumers.min(1);
        if consumers > 1 {
            self.note("consumerPerSubscription", "one consumer reads all partitions");
        }
        let backlog_bytes = yaml.whole(BACKLOG, Some(0), 0..=1 << 20)? << 30;
        if backlog_bytes == 0 {
            self.load.push(format!("subscriptions = {subscriptions}"));
            return Ok(0);
        }
        // OMB sums the backlogs of all subscriptions.
        let each = backlog_bytes.checked_div(subscriptions);
        let each = each.ok_or_else(|| yaml.refused(BACKLOG, "must be 0 without a consumer"))?;
        let minutes = 2 * each.div_ceil(60 * bytes_per_s);
        if minutes > MINUTES_MAX {
            return Err(yaml.refused(BACKLOG, "must be produced within 12 hours at producerRate"));
        }
        self.load.push(format!("backlog_bytes = {each}\nbacklog_subscriptions = {subscriptions}"));
        let what = format!(
            "adds {minutes} minutes to build and drain it; end-to-end latency is that of an \
             additional subscription without a backlog"
        );
        self.note(BACKLOG, &what);
        if yaml.value("backlogDrainRatio", Some(1.0), units::ratio)? < 1.0 {
            self.note("backlogDrainRatio", "the whole backlog is drained");
        }
        Ok(minutes)
    }

    fn times(&mut self, backlog_minutes: u64) -> Result<(), ConfigError> {
        let test = self.yaml.whole("testDurationMinutes", None, 0..=INT_MAX)?;
        let mut minutes = test + backlog_minutes;
        // With a test duration of 0, OMB runs without end.
        if test == 0 || minutes > MINUTES_MAX {
            self.note("testDurationMinutes", "the run ends after 24 hours");
            minutes = MINUTES_MAX;
        }
        let warmup = self.yaml.whole("warmupDurationMinutes", Some(1), 0..=INT_MAX)?;
        if warmup > minutes {
            self.note("warmupDurationMinutes", "the warm-up is only as long as the test");
        }
        let warmup = warmup.min(minutes);
        self.load.push(format!("warmup = \"{warmup}m\"\nduration = \"{minutes}m\"\nrepeats = 1"));
        Ok(())
    }

    fn driver(&mut self, driver: &Driver, record_bytes: u64) {
        let Driver { replication_factor, min_isr, durability, acks, .. } = *driver;
        let Driver { linger_ms, batch_bytes, in_flight, idempotent, .. } = *driver;
        let brokers = replication_factor.max(Cluster::brokers().default as u64);
        self.cluster.push(format!(
            "brokers = {brokers}\nreplication_factor = {replication_factor}\nmin_isr = {min_isr}"
        ));
        let largest = batch_bytes.max(record_bytes + BATCH_OVERHEAD_BYTES);
        if largest > Cluster::message_bytes_max().default as u64 {
            self.cluster.push(format!("message_bytes_max = {largest}"));
        }
        self.load.push(format!(
            "linger = \"{linger_ms}ms\"\nbatch_bytes = {batch_bytes}\nin_flight_max = {in_flight}\n\
             idempotent = {idempotent}"
        ));
        self.matrix.push(format!("acks = [\"{acks}\"]\ndurability = [\"{durability}\"]"));
        if !driver.ignored.is_empty() {
            self.note("ignored in the driver file", &driver.ignored.join(", "));
        }
    }
}

/// Returns a workload name that is valid as a folder name, made from OMB's free-text `name` or else
/// from the file's.
fn name(yaml: &Yaml<'_>, file: &Path) -> String {
    let text = match yaml.get("name") {
        Some(Scalar::Text(name)) => name.clone(),
        _ => file.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
    };
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || "-_.".contains(c)));
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    let name: String = name.trim_start_matches('.').chars().take(100).collect();
    if name.is_empty() { "omb".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;

    use super::*;
    use crate::config::workload::Workload;

    /// Compares the translation of each `.yaml` file, or its error, with the golden file beside it.
    /// `UPDATE_EXPECT=1` rewrites those.
    #[test]
    fn workloads_mean_what_is_recorded() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/workloads/omb");
        let files =
            std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("a file"));
        let files = files
            .map(|entry| entry.path())
            .filter(|path| path.extension() == Some("yaml".as_ref()));
        let files: Vec<_> = files.collect();
        assert!(files.len() > 5);
        for file in files {
            let name = Path::new(file.file_name().expect("a name"));
            let text = text_of(&file).expect("readable");
            let golden = match translated(name, &text, &Driver::DEFAULT) {
                Ok((workload, notes)) => {
                    let read = Workload::from_text(name, &workload);
                    assert!(read.is_ok(), "{name:?}: {read:?}");
                    notes.iter().map(|note| format!("# {note}\n")).collect::<String>() + &workload
                }
                Err(error) => format!("{error}\n"),
            };
            expect_file![file.with_extension("txt")].assert_eq(&golden);
        }
    }

    #[test]
    fn a_driver_file_sets_replication_and_batching() {
        let files =
            "omb:fixtures/workloads/omb/one-topic.yaml,fixtures/workloads/omb/drivers/synced.yaml";
        let Workload { cluster, load, matrix, notes, .. } =
            Workload::from_file(Path::new(files)).expect("good files");
        assert_eq!((cluster.brokers, cluster.replication_factor, cluster.min_isr), (5, 5, 3));
        assert_eq!(
            (load.linger.as_millis(), load.batch_bytes, load.idempotent),
            (2, 2 << 20, false)
        );
        assert_eq!(matrix.acks, [crate::kafka::types::Acks::Leader]);
        assert_eq!(matrix.durabilities, [crate::kafka::types::DurabilityMode::Fsync]);
        let ignored = "ignored in the driver file: compression.type, ssl.key.password";
        assert!(notes.iter().any(|note| note.to_string().ends_with(ignored)), "{notes:?}");
    }

    #[test]
    fn a_bad_driver_file_is_refused_with_its_key() {
        for (text, expected) in [
            ("driverClass: a.PulsarDriver", "d:1:1: driverClass = \"a.PulsarDriver\": must be"),
            ("driverClass: kafka\nreplicationFactor: 3\nproducerConfig: acks=2", "d:3:1: acks = "),
        ] {
            let yaml = Yaml::read(Path::new("d"), text).expect("YAML");
            let error = Driver::read(&yaml).err().expect("refused").to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn whole_numbers_may_be_quoted() {
        let text = "topics: 1\npartitionsPerTopic: 3\nmessageSize: 100\ntestDurationMinutes: 1\n";
        let read = |text: &str| {
            translated(Path::new("w"), text, &Driver::DEFAULT).expect("a good workload")
        };
        assert_eq!(read(&text.replace("100", "'100'")), read(text));
    }

    #[test]
    fn the_prefix_tells_whose_workload_it_is() {
        let file = "omb:fixtures/workloads/omb/ten-topics.yaml";
        let workload = Workload::from_file(Path::new(file)).expect("a good workload");
        assert_eq!(workload.matrix.partitions, [30]);
        assert!(!workload.notes.is_empty());
        assert!(Workload::from_file(Path::new(&file[PREFIX.len()..])).is_err(), "it is no TOML");
    }
}
