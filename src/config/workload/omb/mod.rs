//! Translates a workload of the OpenMessaging Benchmark (OMB), and optionally its driver file for
//! Kafka, into an ackmark workload. What cannot be translated becomes a [`Difference`] if it can
//! change the result, and otherwise a note.

mod driver;
mod placeholders;
mod yaml;

use std::path::Path;

use self::driver::Driver;
pub(crate) use self::driver::SECURITY_PROTOCOL;
use self::yaml::Yaml;
use super::overrides::Override;
use super::producers::{QUEUES_MAX, read_samples};
use super::{Cluster, Codec, Note, PRODUCERS_MAX, Samples, Workload};
use crate::config::difference::Difference;
use crate::config::files::expand_home;
use crate::config::keys::replication::load::CONSUMERS_MAX;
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

/// The part of a translation that a workload's TOML text cannot express.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Remainder {
    notes: Vec<String>,
    differences: Vec<Difference>,
    inherits_min_isr: bool,
    /// The number of topics, if the translation has a group of partitions for each of several.
    grouped_topics: Option<u32>,
}

impl Remainder {
    /// Returns overrides of `load.partition_groups`, most groups first, of which the first that fits
    /// is to apply. They let the user set a number of partitions or producers that the topics do not
    /// divide.
    pub(super) fn fewer_groups(&self) -> impl Iterator<Item = Override> {
        let topics = self.grouped_topics.unwrap_or(0);
        let divisors = (1..topics).rev().filter(move |groups| topics.is_multiple_of(*groups));
        divisors.map(|groups| Override {
            key: "load.partition_groups".to_owned(),
            value: groups.to_string(),
        })
    }

    /// Completes `workload`, which was parsed from the translation with `overrides` applied.
    pub(super) fn add_to(self, workload: &mut Workload, overrides: &[Override]) {
        let sets_min_isr = |set: &Override| ["min_isr", "cluster.min_isr"].contains(&&*set.key);
        workload.cluster.inherits_min_isr =
            self.inherits_min_isr && !overrides.iter().any(sets_min_isr);
        workload.notes.extend(self.notes.into_iter().map(Note::Setting));
        let groups = workload.load.partition_groups;
        if let Some(topics) = self.grouped_topics.filter(|topics| *topics != groups) {
            workload.notes.push(Note::Setting(format!(
                "OpenMessaging Benchmark: topics = {topics}: with --set, the partitions and \
                 producers are divided as if topics were {groups}"
            )));
        }
        workload.differences.extend(self.differences);
    }
}

/// Returns the OpenMessaging Benchmark workload in `file` as TOML text, with what that text cannot
/// express. `file` may end in a comma and a driver file's path.
pub(super) fn as_toml(file: &Path) -> Result<(String, Remainder), ConfigError> {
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

/// Translates the OMB workload `text`. Returns the TOML text of the equivalent workload, with what
/// that text cannot express.
fn translated(
    file: &Path,
    text: &str,
    driver: &Driver,
) -> Result<(String, Remainder), ConfigError> {
    let yaml = &Yaml::read(file, text)?;
    let [cluster, load, matrix] = Default::default();
    let mut out = Translation { yaml, cluster, load, matrix, remainder: Remainder::default() };
    let topics = out.topics()?;
    let record_bytes = out.records()?;
    out.payloads(record_bytes, driver.compression)?;
    let bytes_per_s = out.rate(record_bytes, driver)?;
    let backlog_minutes = out.consumers(topics, bytes_per_s)?;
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
    Ok((text, out.remainder))
}

/// The topics of an OMB workload.
#[derive(Clone, Copy)]
struct Topics {
    count: u64,
    partitions_each: u64,
}

/// The TOML lines of each table, and the remainder, that have been translated so far.
struct Translation<'a> {
    yaml: &'a Yaml<'a>,
    cluster: Vec<String>,
    load: Vec<String>,
    matrix: Vec<String>,
    remainder: Remainder,
}

impl Translation<'_> {
    fn described(&self, key: &str, what: &str) -> String {
        let known = self.yaml.get(key).filter(|_| KEYS.contains(&key));
        let written = known.map_or(String::new(), |value| format!(" = {}", yaml::shown(value)));
        format!("OpenMessaging Benchmark: {key}{written}: {what}")
    }

    fn note(&mut self, key: &str, what: &str) {
        self.remainder.notes.push(self.described(key, what));
    }

    fn differ(&mut self, key: &str, what: &str, remedy: &str) {
        self.remainder.differences.push(Difference::new(key, self.described(key, what), remedy));
    }

    /// Translates the topics into groups of partitions of one topic. As in OMB, each producer is a
    /// client of its own, and writes only to the partitions of one topic.
    fn topics(&mut self) -> Result<Topics, ConfigError> {
        let most = PARTITIONS_MAX + IDLE_PARTITIONS_MAX;
        let topics = self.yaml.whole("topics", None, 1..=most)?;
        let partitions_each = self.yaml.whole("partitionsPerTopic", None, 1..=most / topics)?;
        let asked = topics * partitions_each;
        let partitions = asked.min(PARTITIONS_MAX);
        if asked > partitions {
            let idle = asked - partitions;
            let what =
                format!("only {partitions} partitions would carry the load, and {idle} idle");
            self.differ("partitionsPerTopic", &what, "");
            self.cluster.push(format!("idle_partitions = {idle}"));
        } else if topics > 1 {
            self.note("topics", "one topic has the partitions of all");
        }
        self.matrix.push(format!("partitions = [{partitions}]"));
        let asked_producers =
            topics * self.yaml.whole("producersPerTopic", Some(1), 1..=INT_MAX)?;
        let producers =
            asked_producers.min(PRODUCERS_MAX.into()).min(u64::from(QUEUES_MAX) / partitions);
        self.load.push(format!("producers = {producers}"));
        if producers < asked_producers {
            let what = format!(
                "only {producers} of the {asked_producers} producers would run, each on all \
                 partitions"
            );
            self.differ("producersPerTopic", &what, "");
        } else if topics > 1 && partitions == asked {
            self.load.push(format!("partition_groups = {topics}"));
            self.remainder.grouped_topics = u32::try_from(topics).ok();
        }
        Ok(Topics { count: topics, partitions_each })
    }

    /// Translates the keys for records, and returns the size of a value in bytes.
    fn records(&mut self) -> Result<u64, ConfigError> {
        let yaml = self.yaml;
        let asked = yaml.whole("messageSize", None, 0..=BYTES_MAX)?;
        let record_bytes = asked.max(RECORD_BYTES_MIN);
        if asked < record_bytes {
            let what = format!("values would have {record_bytes} bytes, to hold their header");
            self.differ("messageSize", &what, "");
        }
        self.matrix.push(format!("record_bytes = [{record_bytes}]"));
        let partitioner =
            yaml.value("keyDistributor", Some("sticky"), units::choice(&PARTITIONERS))?;
        self.load.push(format!("partitioner = \"{partitioner}\""));
        Ok(record_bytes)
    }

    /// Translates the keys for the contents of values. OMB sends the same few values again and
    /// again, which matters only if the producers compress them.
    fn payloads(&mut self, record_bytes: u64, compression: Codec) -> Result<(), ConfigError> {
        const FILE: &str = "payloadFile";
        let (yaml, compresses) = (self.yaml, compression != Codec::None);
        if yaml.value("useRandomizedPayloads", Some(false), units::flag)? {
            let random = yaml.value("randomBytesRatio", Some(0.0), units::ratio)?;
            self.load.push(format!("compressibility = {:?}", 1.0 - random));
            let pool = yaml.whole("randomizedPayloadPoolSize", Some(0), 0..=INT_MAX)?;
            // The values of a larger pool hardly ever meet in a batch, and need not repeat at all.
            let fits = (1..=Samples::BYTES_MAX as u64).contains(&(pool * record_bytes));
            if compresses && fits && record_bytes <= Samples::VALUE_BYTES_MAX as u64 {
                self.load.push(format!("payload_pool = {pool}"));
            }
        } else if !compresses && yaml.get(FILE).is_some() {
            self.note(FILE, "is not read: values are random bytes of the same size");
        } else if let Some(path) = yaml.optional(FILE, units::text)? {
            let problem = match read_samples(&path) {
                Ok(samples)
                    if samples.count() == 1 && samples.mean_bytes() as u64 == record_bytes =>
                {
                    self.load.push(format!("payload_file = {}", toml::Value::from(path)));
                    return Ok(());
                }
                Ok(_) => format!("must be one line of {record_bytes} bytes"),
                Err(problem) => problem,
            };
            let what = format!("{problem}, so values would be random bytes, which do not compress");
            self.differ(
                FILE,
                &what,
                "run ackmark in the directory that OMB runs in, or correct the file",
            );
        }
        Ok(())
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
    fn consumers(&mut self, topics: Topics, bytes_per_s: u64) -> Result<u64, ConfigError> {
        const BACKLOG: &str = "consumerBacklogSizeGB";
        let yaml = self.yaml;
        let subscriptions = yaml.whole("subscriptionsPerTopic", Some(1), 0..=SUBSCRIPTIONS_MAX)?;
        let consumers = yaml.whole("consumerPerSubscription", Some(1), 0..=INT_MAX)?;
        let subscriptions = subscriptions * consumers.min(1);
        // Each topic has consumers of its own, of which those without a partition fetch nothing.
        let fetching = topics.count * consumers.min(topics.partitions_each);
        if subscriptions > 0 && fetching > 1 {
            self.load.push(format!("consumers = {}", fetching.min(CONSUMERS_MAX)));
            if fetching > CONSUMERS_MAX {
                let what = format!("only {CONSUMERS_MAX} of the {fetching} consumers would run");
                self.differ("consumerPerSubscription", &what, "");
            }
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
        self.remainder.inherits_min_isr = min_isr.is_none();
        if min_isr.is_none() {
            let what = "is not set, so `drive` takes the cluster's default, and `run` takes 1";
            self.note("min.insync.replicas", what);
        }
        let min_isr = min_isr.unwrap_or(1);
        self.cluster
            .extend(driver.retention_bytes.map(|bytes| format!("retention_bytes = {bytes}")));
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
        if driver.compression != Codec::None {
            self.load.push(format!("compression = \"{}\"", driver.compression.name()));
        }
        self.load.extend(driver.load_keys.iter().map(|(key, value)| format!("{key} = {value}")));
        self.remainder.differences.extend_from_slice(&driver.differences);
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
    use crate::config::workload::input::Input;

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
                Ok((workload, Remainder { notes, differences, .. })) => {
                    let read = Workload::from_text(name, &workload);
                    assert!(read.is_ok(), "{name:?}: {read:?}");
                    let differences = differences.iter().map(|found| format!("DIFFERS: {found}"));
                    let comments = differences.chain(notes).map(|line| format!("# {line}\n"));
                    comments.collect::<String>() + &workload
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
        assert_eq!(load.compression, Codec::Lz4);
        let ignored = "ignored in the driver file: ssl.key.password";
        assert!(notes.iter().any(|note| note.to_string().ends_with(ignored)), "{notes:?}");
    }

    const WORKLOAD: &str =
        "topics: 2\npartitionsPerTopic: 3\nmessageSize: 100\ntestDurationMinutes: 1\n";

    /// Translates `WORKLOAD` with the further keys `more`, and a driver file with `blocks`.
    fn with_driver(
        more: &str,
        blocks: &str,
        overrides: &[Override],
    ) -> Result<Workload, ConfigError> {
        let text = format!("driverClass: kafka\nreplicationFactor: 3\n{blocks}");
        let driver = Driver::read(&Yaml::read(Path::new("d"), &text)?)?;
        let (text, remainder) = translated(Path::new("w"), &format!("{WORKLOAD}{more}"), &driver)?;
        let mut workload = Workload::from_text(Path::new("w"), &text)?;
        remainder.add_to(&mut workload, overrides);
        Ok(workload)
    }

    #[test]
    fn at_every_rate_each_producer_is_a_compressing_client_of_one_topic() {
        for rate in [0, 500, UNPACED_RATE] {
            let more = format!(
                "producerRate: {rate}\nproducersPerTopic: 10\nuseRandomizedPayloads: true\n\
                 randomBytesRatio: 0.25\nrandomizedPayloadPoolSize: 7"
            );
            let blocks =
                "commonConfig: buffer.memory=1048576\nproducerConfig: compression.type=zstd";
            let Workload { load, differences, .. } = with_driver(&more, blocks, &[]).unwrap();
            assert_eq!((load.producers, load.partition_groups, load.connections), (20, 2, 1));
            assert_eq!((load.compression, load.buffer_bytes), (Codec::Zstd, 1 << 20));
            let pool = load.samples.unwrap();
            assert_eq!((pool.count(), &pool.value(6)[25..]), (7, &[0; 75][..]));
            assert!(differences.is_empty());
        }
    }

    #[test]
    fn a_payload_file_is_sent_if_the_producers_compress_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |blocks| {
            with_driver(&format!("payloadFile: {}", file.path().display()), blocks, &[]).unwrap()
        };
        let compressed = "producerConfig: compression.type=lz4";
        assert!(read("").differences.is_empty() && !read(compressed).differences.is_empty());
        std::fs::write(&file, "ab".repeat(50)).unwrap();
        let Workload { load, differences, .. } = read(compressed);
        assert!(load.samples.is_some() && differences.is_empty());
    }

    #[test]
    fn only_the_topics_block_or_an_override_chooses_the_min_isr() {
        let inherits = |blocks, overrides: &[Override]| {
            with_driver("", blocks, overrides).unwrap().cluster.inherits_min_isr
        };
        assert!(inherits("", &[]) && inherits("commonConfig: min.insync.replicas=1", &[]));
        assert!(!inherits("topicConfig: min.insync.replicas=1", &[]));
        assert!(!inherits("", &["min_isr=1".parse().unwrap()]));
    }

    #[test]
    fn a_property_that_is_left_out_differs_only_if_it_can_change_the_result() {
        let differs = |blocks| !with_driver("", blocks, &[]).unwrap().differences.is_empty();
        let changing = [
            "producerConfig: transactional.id=a",
            "commonConfig: partitioner.class=a.ByTenant",
            "topicConfig: compression.type=gzip",
            "topicConfig: flush.messages=100",
            "consumerConfig: fetch.min.bytes=100000",
            "commonConfig: client.rack=a",
            "commonConfig: security.protocol=SASL_SSL",
            "consumerConfig: security.protocol=ssl",
            "producerConfig: delivery.timeout.ms=500",
            "producerConfig: max.block.ms=0",
            "consumerConfig: max.partition.fetch.bytes=4096",
            "commonConfig: fetch.max.bytes=4096",
            "consumerConfig: receive.buffer.bytes=4096",
        ];
        assert_eq!(changing.into_iter().find(|blocks| !differs(*blocks)), None);
        let harmless = [
            "commonConfig: |\n  bootstrap.servers=${hosts}\n  request.timeout.ms=1200000",
            "producerConfig: |\n  client.id=a\n  retries=0\n  send.buffer.bytes=-1",
            "topicConfig: |\n  retention.ms=600000\n  retention.bytes=-1\n  compression.type=producer",
            "consumerConfig: |\n  max.partition.fetch.bytes=10485760\n  fetch.min.bytes=1",
            "commonConfig: |\n  security.protocol=PLAINTEXT\n  delivery.timeout.ms=1200000",
            "commonConfig: |\n  security.protocol=SASL_PLAINTEXT\n  receive.buffer.bytes=-1",
            "consumerConfig: |\n  fetch.max.bytes=52428800\n  fetch.max.wait.ms=50",
        ];
        assert_eq!(harmless.into_iter().find(|blocks| differs(*blocks)), None);
    }

    #[test]
    fn connecting_with_tls_settles_only_the_security_protocol() {
        let is_admitted = |blocks| {
            let mut differences = with_driver("", blocks, &[]).unwrap().differences;
            differences.withdraw(SECURITY_PROTOCOL);
            differences.admit().is_ok()
        };
        assert!(is_admitted("commonConfig: security.protocol=SSL"));
        assert!(!is_admitted("commonConfig: |\n  security.protocol=SSL\n  client.rack=a"));
    }

    #[test]
    fn every_consumer_that_has_a_partition_fetches() {
        let consumers = |count: u32| {
            let workload =
                with_driver(&format!("consumerPerSubscription: {count}"), "", &[]).unwrap();
            assert!(workload.differences.is_empty());
            workload.load.consumers
        };
        assert_eq!([1, 2, 100].map(consumers), [2, 4, 6]);
    }

    #[test]
    fn a_placeholder_has_its_default_or_is_refused_by_its_name() {
        let more = "producersPerTopic: ${ackmarkUnset:-4}\nproducerRate: ${ackmarkUnset:-}";
        let load =
            with_driver(more, "producerConfig: linger.ms=${ackmarkUnset:-7}", &[]).unwrap().load;
        assert_eq!((load.producers, load.linger.as_millis()), (8, 7));
        let error = with_driver("producerRate: ${ackmarkUnset}", "", &[]).unwrap_err().to_string();
        assert!(error.contains("${ackmarkUnset} has no default"), "{error}");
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
    fn partitions_that_the_topics_do_not_divide_form_as_many_groups_as_they_can() {
        let groups = |sets: &str| {
            let overrides: Vec<Override> =
                sets.split(' ').map(|set| set.parse().unwrap()).collect();
            let input = Input::open(Path::new("omb:fixtures/workloads/omb/ten-topics.yaml"));
            input.unwrap().read(&overrides).map(|(workload, _)| workload.load.partition_groups).ok()
        };
        let sets = ["partitions=20", "partitions=15", "partitions=12,18", "partitions=7"];
        assert_eq!(sets.map(groups), [10, 5, 2, 1].map(Some));
        assert_eq!(groups("producers=4"), Some(2));
        assert_eq!(["partitions=7 partition_groups=2", "partitions=0"].map(groups), [None, None]);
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
