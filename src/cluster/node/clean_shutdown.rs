//! The clean shutdown marker: a JSON file in each log directory that records the broker epoch and
//! the state of every log. [`crate::kafka::protocol::broker`] interprets the markers and compares them
//! with the files.
//!
//! Source: spec/kip966.md 2.12, CleanShutdownFile (version 0; version 1 adds `logs`).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::data_directory::LEGACY_ID_FILE;
use super::json_version;
use crate::cluster::storage::{self, StorageError};
use crate::kafka::protocol::broker::{
    Damage, FoundLog, LogDirectory, VouchedLog, clean_registration, damages, previous_broker_epoch,
};
use crate::kafka::types::{
    BrokerEpoch, Format, LeaderEpoch, Offset, PartitionId, StoredFile, TopicId, TopicPartition,
};

pub(super) const FILE_NAME: &str = storage::CLEAN_STOP_FILE;
const VERSION: u32 = 1;
const FORMAT: Format = Format { name: "clean shutdown marker", newest: VERSION };

/// Why a data directory could not be examined.
#[derive(Debug, thiserror::Error)]
pub enum LastStopError {
    /// The directory or the marker could not be accessed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A log could not be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The state in which the previous broker process left a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastStop {
    /// The broker epoch of the previous process, if it shut down cleanly.
    pub previous_epoch: Option<BrokerEpoch>,
    /// The replicas whose files no longer match what the clean shutdown marker recorded.
    pub damaged: Vec<TopicPartition>,
    /// The differences found between the logs' files and the marker.
    pub damages: Vec<Damage>,
    /// The file and the reason, if a marker exists but is invalid.
    pub unusable_marker: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Marker {
    version: u32,
    broker_epoch: i64,
    logs: Vec<MarkedLog>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MarkedLog {
    directory: String,
    topic_id: String,
    partition: i32,
    log_end_offset: i64,
    last_leader_epoch: Option<i32>,
    files: Vec<MarkedFile>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MarkedFile {
    name: String,
    bytes: u64,
    tail_start: u64,
    tail_end: u64,
    tail_crc32c: u32,
}

/// Writes the marker and syncs it and its directory. Call it only after every log in `log_dir` has
/// closed without error. Logs without files are omitted.
///
/// # Errors
/// Any error of the file system; the directory then counts as not cleanly shut down.
pub fn write_marker(log_dir: &Path, epoch: BrokerEpoch, logs: &[VouchedLog]) -> io::Result<()> {
    let logs = logs.iter().filter(|log| !log.files.is_empty()).map(MarkedLog::new).collect();
    let marker = Marker { version: VERSION, broker_epoch: epoch.0, logs };
    let mut file = File::create(log_dir.join(FILE_NAME))?;
    file.write_all(&serde_json::to_vec(&marker)?)?;
    file.sync_all()?;
    File::open(log_dir)?.sync_all()
}

/// Returns an error if the marker at `path` has a format version that this release does not know.
pub(super) fn check_version(path: &Path) -> io::Result<()> {
    let version = fs::read(path).ok().and_then(|bytes| json_version(&bytes));
    Ok(version.map_or(Ok(()), |version| FORMAT.check(version))?)
}

/// Reads the marker and deletes it, as a broker does before it loads its logs.
#[cfg(test)]
pub fn take_marker(log_dir: &Path) -> Result<LastStop, LastStopError> {
    let last_stop = read_marker(log_dir)?;
    remove_marker(log_dir)?;
    Ok(last_stop)
}

/// Checks every log against the marker, and marks those that do not match as untrusted. The marker
/// stays, so a process that never opens a log leaves it for the next one. It must be deleted before
/// the logs are loaded, so that a crash while loading does not look like a clean stop (KAFKA-10471).
pub(super) fn read_marker(log_dir: &Path) -> Result<LastStop, LastStopError> {
    let path = log_dir.join(FILE_NAME);
    check_version(&path)?;
    let directories = log_directories(log_dir)?;
    let marker = match fs::read(&path) {
        Ok(bytes) => Some(match legacy_epoch(log_dir, &bytes) {
            Some(epoch) => Ok((epoch, closed_logs(log_dir, &directories)?)),
            None => parse(&bytes),
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => Some(Err(error.to_string())),
    };
    let last_stop = match marker {
        Some(Ok((epoch, vouched))) => examine(log_dir, epoch, &vouched, &directories)?,
        unusable => {
            for name in &directories {
                storage::forget_close(&log_dir.join(name))?;
            }
            let why = unusable.and_then(Result::err);
            let unusable_marker = why.map(|why| format!("{}: {why}", path.display()));
            LastStop { unusable_marker, ..LastStop::default() }
        }
    };
    Ok(last_stop)
}

pub(super) fn remove_marker(log_dir: &Path) -> io::Result<()> {
    match fs::remove_file(log_dir.join(FILE_NAME)) {
        Ok(()) => File::open(log_dir)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

fn examine(
    log_dir: &Path,
    epoch: BrokerEpoch,
    vouched: &[VouchedLog],
    directories: &[String],
) -> Result<LastStop, LastStopError> {
    let files: BTreeMap<&str, &[StoredFile]> =
        vouched.iter().map(|log| (log.directory.as_str(), log.files.as_slice())).collect();
    let files_of = |name: &str| files.get(name).copied().unwrap_or_default();
    let mut found = Vec::new();
    for name in directories {
        let directory = log_dir.join(name);
        found.push(FoundLog {
            directory: name.clone(),
            id: partition_of(log_dir, name),
            files: storage::look_again(&directory, files_of(name))?,
        });
    }
    let damages = damages(vouched, &found);
    for damage in &damages {
        let name = &damage.directory;
        storage::distrust(&log_dir.join(name), files_of(name))?;
    }
    let epoch = previous_broker_epoch(&[LogDirectory { online: true, marker: Some(epoch) }]);
    let (previous_epoch, damaged) = clean_registration(epoch, &damages);
    Ok(LastStop { previous_epoch, damaged, damages, unusable_marker: None })
}

fn partition_of(log_dir: &Path, name: &str) -> Option<TopicPartition> {
    let partition = PartitionId(name.rsplit_once('-')?.1.parse().ok()?);
    Some(TopicPartition { topic: storage::topic_of(&log_dir.join(name))?, partition })
}

/// Returns the broker epoch in a version 0 marker, if `log_dir` has the `directory.id` file that
/// brokers of the early release 1722c1f wrote. Returns `None` otherwise.
fn legacy_epoch(log_dir: &Path, bytes: &[u8]) -> Option<BrokerEpoch> {
    if !log_dir.join(LEGACY_ID_FILE).exists() || json_version(bytes) != Some(0) {
        return None;
    }
    let marker: serde_json::Value = serde_json::from_slice(bytes).ok()?;
    marker["brokerEpoch"].as_i64().map(BrokerEpoch)
}

/// Rebuilds the list of cleanly closed logs, which a version 0 marker lacks, from each log's
/// `clean-shutdown` file. A log without that file is left out, and so counts as damaged.
fn closed_logs(log_dir: &Path, directories: &[String]) -> Result<Vec<VouchedLog>, StorageError> {
    let mut logs = Vec::new();
    for name in directories {
        let directory = log_dir.join(name);
        let closed = fs::read_to_string(directory.join("clean-shutdown")).unwrap_or_default();
        let end = closed.strip_prefix("0\n").and_then(|end| end.trim().parse().ok());
        if let Some((id, end)) = partition_of(log_dir, name).zip(end) {
            logs.push(VouchedLog {
                directory: name.clone(),
                id,
                log_end_offset: Offset(end),
                last_epoch: None,
                files: storage::look_again(&directory, &[])?,
            });
        }
    }
    Ok(logs)
}

/// Returns the sorted names of the subdirectories of `log_dir` that hold a log.
fn log_directories(log_dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(log_dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && storage::is_log(&entry.path()) {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Parses a version 1 marker. Unknown keys are ignored.
fn parse(bytes: &[u8]) -> Result<(BrokerEpoch, Vec<VouchedLog>), String> {
    let marker: Marker = serde_json::from_slice(bytes)
        .map_err(|error| format!("{error} (a marker of version {VERSION} is expected)"))?;
    let mut logs = Vec::with_capacity(marker.logs.len());
    for log in marker.logs {
        let (directory, topic_id) = (log.directory.clone(), log.topic_id.clone());
        logs.push(
            log.vouched()
                .ok_or_else(|| format!("topicId of {directory} is `{topic_id}`: must be a UUID"))?,
        );
    }
    Ok((BrokerEpoch(marker.broker_epoch), logs))
}

impl MarkedLog {
    fn new(log: &VouchedLog) -> MarkedLog {
        let file = |file: &StoredFile| MarkedFile {
            name: file.name.clone(),
            bytes: file.bytes,
            tail_start: file.tail.start,
            tail_end: file.tail.end,
            tail_crc32c: file.tail_crc,
        };
        MarkedLog {
            directory: log.directory.clone(),
            topic_id: Uuid::from_bytes(log.id.topic.0).to_string(),
            partition: log.id.partition.0,
            log_end_offset: log.log_end_offset.0,
            last_leader_epoch: log.last_epoch.map(|epoch| epoch.0),
            files: log.files.iter().map(file).collect(),
        }
    }

    fn vouched(self) -> Option<VouchedLog> {
        let file = |file: MarkedFile| StoredFile {
            name: file.name,
            bytes: file.bytes,
            tail: file.tail_start..file.tail_end,
            tail_crc: file.tail_crc32c,
        };
        let topic = TopicId(Uuid::parse_str(&self.topic_id).ok()?.into_bytes());
        Some(VouchedLog {
            directory: self.directory,
            id: TopicPartition { topic, partition: PartitionId(self.partition) },
            log_end_offset: Offset(self.log_end_offset),
            last_epoch: self.last_leader_epoch.map(LeaderEpoch),
            files: self.files.into_iter().map(file).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn previous_epoch(dir: &Path) -> Option<BrokerEpoch> {
        take_marker(dir).unwrap().previous_epoch
    }

    #[test]
    fn a_marker_is_read_once() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(take_marker(dir.path()).unwrap(), LastStop::default());
        write_marker(dir.path(), BrokerEpoch(57), &[]).unwrap();
        assert_eq!(previous_epoch(dir.path()), Some(BrokerEpoch(57)));
        assert_eq!(previous_epoch(dir.path()), None);
    }

    #[test]
    fn an_unreadable_marker_or_one_that_vouches_for_nothing_is_none_and_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let old = &b"{\"version\":0,\"brokerEpoch\":3}"[..];
        for bytes in [&b""[..], b"{", b"{\"version\":0}", b"{\"brokerEpoch\":\"x\"}", b"\xff", old]
        {
            fs::write(dir.path().join(FILE_NAME), bytes).unwrap();
            let last_stop = take_marker(dir.path()).unwrap();
            assert_eq!(last_stop.previous_epoch, None);
            let said = last_stop.unusable_marker.expect("it is named");
            assert!(said.contains(FILE_NAME), "{said}");
            assert!(!dir.path().join(FILE_NAME).exists());
        }
        let extended = b"{\"brokerEpoch\":3,\"new\":1,\"version\":1,\"logs\":[]}";
        fs::write(dir.path().join(FILE_NAME), extended).unwrap();
        assert_eq!(previous_epoch(dir.path()), Some(BrokerEpoch(3)));
    }

    #[test]
    fn a_log_that_nobody_vouches_for_is_damaged_and_one_without_a_name_damages_all() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("t-3");
        fs::create_dir(&log).unwrap();
        fs::write(log.join("clean-shutdown"), "0\n7\n").unwrap();
        fs::write(log.join("partition.metadata"), "version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n")
            .unwrap();
        write_marker(dir.path(), BrokerEpoch(57), &[]).unwrap();
        let last_stop = take_marker(dir.path()).unwrap();
        let id = TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(3) };
        assert_eq!(last_stop.previous_epoch, Some(BrokerEpoch(57)));
        assert_eq!(last_stop.damaged, [id]);
        assert!(!log.join("clean-shutdown").exists(), "it will be scanned");

        fs::remove_file(log.join("partition.metadata")).unwrap();
        fs::write(log.join("00000000000000000000.log"), "").unwrap();
        write_marker(dir.path(), BrokerEpoch(58), &[]).unwrap();
        let last_stop = take_marker(dir.path()).unwrap();
        assert_eq!((last_stop.previous_epoch, last_stop.damages.len()), (None, 1));
    }

    #[test]
    fn a_newer_marker_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE_NAME), r#"{"version":2}"#).unwrap();
        let message = take_marker(dir.path()).unwrap_err().to_string();
        assert!(message.starts_with("clean shutdown marker version 2 is not"), "{message}");
        assert!(dir.path().join(FILE_NAME).exists());
    }

    #[test]
    fn a_legacy_marker_covers_only_the_logs_that_were_closed() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for log in ["t-0", "t-1"].map(|name| dir.join(name)) {
            fs::create_dir(&log).unwrap();
            let metadata = "version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n";
            fs::write(log.join("partition.metadata"), metadata).unwrap();
        }
        fs::write(dir.join("t-0/clean-shutdown"), "0\n7\n").unwrap();
        fs::write(dir.join(LEGACY_ID_FILE), Uuid::max().to_string()).unwrap();
        fs::write(dir.join(FILE_NAME), r#"{"version":0,"brokerEpoch":3}"#).unwrap();
        let last_stop = take_marker(dir).unwrap();
        assert_eq!(last_stop.previous_epoch, Some(BrokerEpoch(3)));
        let unclosed = TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(1) };
        assert_eq!(last_stop.damaged, [unclosed]);
    }
}
