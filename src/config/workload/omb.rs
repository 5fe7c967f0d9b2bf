//! Workloads of the OpenMessaging Benchmark (OMB), a flat YAML file each: written out as a workload of
//! this program that makes the same load, and read as one.
//!
//! A key that would make another load is refused; one whose load is the same without it, or close to
//! it, is named in a note. What its driver files say is a cluster's and a producer's business: these
//! have this program's defaults and Kafka's.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

use saphyr::{LoadableYamlNode as _, MarkedYaml, Marker, Scalar as Yaml, YamlData};

use super::Workload;
use crate::config::read::{ConfigError, text_of};
use crate::config::units::{RATE_MAX, Scalar};
use crate::experiment::replication::matrix::RECORD_BYTES_MIN;

/// What stands before the name of such a file.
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

const PARTITIONS_MAX: u64 = 10_000;
const CONNECTIONS_MAX: u64 = 1_024;
/// A batch of one such record fits into Kafka's `max.message.bytes`.
const MESSAGE_BYTES_MAX: u64 = 1_048_000;
const MINUTES_MAX: u64 = 24 * 60;

/// Producers as Kafka's are by default, which OMB's driver for Kafka starts.
const PRODUCERS: &str = "linger = \"5ms\"\nin_flight_max = 5\n";

/// The workload that `file` means.
///
/// # Errors
/// [`ConfigError`]: it cannot be read, is no flat YAML mapping, or asks for what is not done here.
pub(super) fn from_file(file: &Path) -> Result<Workload, ConfigError> {
    let (workload, notes) = translated(file, &text_of(file)?)?;
    Ok(Workload { notes, ..Workload::from_text(file, &workload)? })
}

/// The same as a workload file, and what of it has no meaning here.
///
/// # Errors
/// As [`from_file`], but for reading.
fn translated(file: &Path, text: &str) -> Result<(String, Vec<String>), ConfigError> {
    let found = Found::read(file, text)?;
    let topics = found.whole("topics", None, 1..=PARTITIONS_MAX)?;
    let partitions = topics * found.whole("partitionsPerTopic", None, 1..=PARTITIONS_MAX)?;
    if partitions > PARTITIONS_MAX {
        let problem = format!(
            "must be at most {}: {topics} topics are one here, of up to {PARTITIONS_MAX} partitions",
            PARTITIONS_MAX / topics
        );
        return Err(found.refused("partitionsPerTopic", problem));
    }
    let connections = topics * found.whole("producersPerTopic", Some(1), 1..=CONNECTIONS_MAX)?;
    if connections > CONNECTIONS_MAX {
        let problem = format!(
            "must be at most {}: each producer of {topics} topics has a connection to every \
             broker, which may be {CONNECTIONS_MAX}",
            CONNECTIONS_MAX / topics
        );
        return Err(found.refused("producersPerTopic", problem));
    }
    let record_bytes = found.whole("messageSize", None, RECORD_BYTES_MIN..=MESSAGE_BYTES_MAX)?;
    let rate = match found.whole("producerRate", Some(0), 0..=RATE_MAX)? {
        0 => "100%".to_owned(),
        rate => format!("{rate}/s"),
    };
    let minutes = found.whole("testDurationMinutes", None, 1..=MINUTES_MAX)?;
    let warmup = found.whole("warmupDurationMinutes", Some(1), 0..=minutes)?;
    found.whole("subscriptionsPerTopic", Some(1), 0..=1)?;
    found.whole("consumerBacklogSizeGB", Some(0), 0..=0)?;
    let compressibility = match found.get("useRandomizedPayloads") {
        Some(Scalar::Boolean(true)) => 1.0 - found.share("randomBytesRatio")?,
        Some(Scalar::Boolean(false)) | None => 0.0,
        Some(_) => return Err(found.refused("useRandomizedPayloads", "must be true or false")),
    };
    let text = format!(
        "name = \"{}\"\n\n[load]\nwarmup = \"{warmup}m\"\nduration = \"{minutes}m\"\nrepeats = 1\n\
         connections = {connections}\ncompressibility = {compressibility:?}\n{PRODUCERS}\n[matrix]\n\
         partitions = [{partitions}]\nrecord_bytes = [{record_bytes}]\nrate = [\"{rate}\"]\n",
        found.name(file)
    );
    Ok((text, found.notes(topics)))
}

/// The file's values by key, each with its place.
struct Found<'a> {
    file: &'a Path,
    values: BTreeMap<String, (Scalar, Marker)>,
}

impl<'a> Found<'a> {
    fn read(file: &'a Path, text: &str) -> Result<Found<'a>, ConfigError> {
        let wrong = |place: Marker, problem: String| ConfigError::Text {
            file: file.display().to_string(),
            line: place.line(),
            column: place.col() + 1,
            problem,
        };
        super::limits::check_yaml(text).map_err(|(place, problem)| wrong(place, problem))?;
        let documents = MarkedYaml::load_from_str(text)
            .map_err(|error| wrong(*error.marker(), format!("not YAML: {}", error.info())))?;
        let [MarkedYaml { data: YamlData::Mapping(entries), .. }] = &documents[..] else {
            let problem = "must be a workload of the OpenMessaging Benchmark, keys with values";
            return Err(wrong(Marker::new(0, 1, 0), problem.to_owned()));
        };
        let mut values = BTreeMap::new();
        for (key, value) in entries {
            let name = match &key.data {
                YamlData::Value(Yaml::String(name)) if KEYS.contains(&&**name) => name.to_string(),
                _ => {
                    let problem = format!("no such key; allowed here: {}", KEYS.join(", "));
                    return Err(wrong(key.span.start, problem));
                }
            };
            let value = match &value.data {
                YamlData::Value(Yaml::Integer(value)) => Scalar::Integer(*value),
                YamlData::Value(Yaml::FloatingPoint(value)) => Scalar::Float(value.0),
                YamlData::Value(Yaml::Boolean(value)) => Scalar::Boolean(*value),
                YamlData::Value(Yaml::String(value)) => Scalar::Text(value.to_string()),
                // As if it were not there.
                YamlData::Value(Yaml::Null) => continue,
                _ => return Err(wrong(key.span.start, format!("{name}: must be a single value"))),
            };
            values.insert(name, (value, key.span.start));
        }
        Ok(Found { file, values })
    }

    fn get(&self, key: &str) -> Option<&Scalar> {
        self.values.get(key).map(|(value, _)| value)
    }

    /// A whole number; needed if it has no default.
    fn whole(
        &self,
        key: &str,
        default: Option<u64>,
        allowed: RangeInclusive<u64>,
    ) -> Result<u64, ConfigError> {
        let value = match (self.get(key), default) {
            (Some(Scalar::Integer(value)), _) => u64::try_from(*value).ok(),
            (Some(Scalar::Text(text)), _) => text.trim().parse::<u64>().ok(),
            (None, Some(default)) => return Ok(default),
            _ => None,
        };
        value.filter(|value| allowed.contains(value)).ok_or_else(|| {
            let (least, most) = (allowed.start(), allowed.end());
            self.refused(
                key,
                match (least, most) {
                    (0, 0) => "must be 0: nothing is kept back from consumers here".to_owned(),
                    (0, 1) => "must be 0 or 1: every record is read once here".to_owned(),
                    _ => format!("must be a whole number from {least} to {most}"),
                },
            )
        })
    }

    /// A share of one; 0 if it is not there, as in OMB.
    fn share(&self, key: &str) -> Result<f64, ConfigError> {
        let value = match self.get(key) {
            Some(Scalar::Integer(value)) => *value as f64,
            Some(Scalar::Float(value)) => *value,
            None => 0.0,
            Some(_) => f64::NAN,
        };
        let is_share = (0.0..=1.0).contains(&value);
        is_share.then_some(value).ok_or_else(|| self.refused(key, "must be 0 to 1"))
    }

    fn refused(&self, key: &str, problem: impl Into<String>) -> ConfigError {
        let (file, key, problem) =
            (self.file.display().to_string(), key.to_owned(), problem.into());
        match self.values.get(&key) {
            Some((value, place)) => ConfigError::Value {
                file,
                line: place.line(),
                column: place.col() + 1,
                key,
                value: value.to_string(),
                problem,
            },
            None => ConfigError::Absent { file, line: 1, column: 1, key, problem },
        }
    }

    /// OMB's names are sentences, those of result folders are not.
    fn name(&self, file: &Path) -> String {
        let stem = || file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = match self.get("name") {
            Some(Scalar::Text(name)) => name.clone(),
            _ => stem(),
        };
        let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || "-_.".contains(c)));
        let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
        let name = name.trim_start_matches('.');
        if name.is_empty() { "omb".to_owned() } else { name.to_owned() }
    }

    /// What is not as the file has it, though the load is nearly the same.
    fn notes(&self, topics: u64) -> Vec<String> {
        let mut notes = Vec::new();
        let mut note = |key: &str, what: &str| {
            let written = self.get(key).map_or(String::new(), |value| format!(" = {value}"));
            notes.push(format!("OpenMessaging Benchmark: {key}{written}: {what}"));
        };
        if topics > 1 {
            note("topics", "one topic has the partitions of all");
        }
        if self.get("subscriptionsPerTopic") == Some(&Scalar::Integer(0)) {
            note("subscriptionsPerTopic", "a consumer reads all the same");
        }
        if !matches!(self.get("consumerPerSubscription"), None | Some(Scalar::Integer(1))) {
            note("consumerPerSubscription", "one consumer reads all partitions");
        }
        let keyless = Scalar::Text("NO_KEY".to_owned());
        if self.get("keyDistributor").is_some_and(|keys| *keys != keyless) {
            note("keyDistributor", "records have no keys, and go to partitions in turn");
        }
        if self.get("payloadFile").is_some() {
            note("payloadFile", "is not read: values are random bytes of the same size");
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;

    use super::*;

    /// Each `.yaml` beside its meaning or the reason why it has none; `UPDATE_EXPECT=1` rewrites them.
    #[test]
    fn workloads_mean_what_is_recorded() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/workloads/omb");
        let files = std::fs::read_dir(folder).expect("a folder").map(|it| it.expect("a file"));
        let files = files.map(|it| it.path()).filter(|it| it.extension() == Some("yaml".as_ref()));
        let files: Vec<_> = files.collect();
        assert!(files.len() > 5);
        for file in files {
            let name = Path::new(file.file_name().expect("a name"));
            let text = text_of(&file).expect("readable");
            let golden = match translated(name, &text) {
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
    fn whole_numbers_may_be_quoted() {
        let text = "topics: 1\npartitionsPerTopic: 3\nmessageSize: 100\ntestDurationMinutes: 1\n";
        let read = |text: &str| translated(Path::new("w"), text).expect("a good workload");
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
