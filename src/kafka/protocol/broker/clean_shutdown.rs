//! Detects a clean shutdown from the marker files in the log directories, and checks that each log
//! is unchanged since.
//!
//! Source: spec/kip966.md 2.1 (B01-B04). The check of the log files is ackmark's addition.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::kafka::types::{BrokerEpoch, LeaderEpoch, Offset, StoredFile, TopicPartition};

/// A configured log directory as found at start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogDirectory {
    /// Whether the directory can be read and written.
    pub online: bool,
    /// The broker epoch in the directory's clean shutdown marker, or `None` if there is no readable
    /// marker.
    pub marker: Option<BrokerEpoch>,
}

/// Returns the broker epoch of the last clean shutdown. Returns `None` unless every directory is
/// online and has a marker, and all markers agree.
pub fn previous_broker_epoch(directories: &[LogDirectory]) -> Option<BrokerEpoch> {
    let first = directories.first()?.marker?;
    let agrees = |dir: &LogDirectory| dir.online && dir.marker == Some(first);
    directories.iter().all(agrees).then_some(first)
}

/// A log's state as recorded at a clean shutdown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VouchedLog {
    /// The name of the log's directory.
    pub directory: String,
    /// The partition that the log belongs to.
    pub id: TopicPartition,
    /// The log end offset at the shutdown.
    pub log_end_offset: Offset,
    /// The leader epoch of the log's last batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// All files of the log at the shutdown.
    pub files: Vec<StoredFile>,
}

/// A log as found at start, before it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLog {
    /// The name of the log's directory.
    pub directory: String,
    /// The partition that the log's `partition.metadata` file names.
    pub id: Option<TopicPartition>,
    /// All files in the log's directory.
    pub files: Vec<StoredFile>,
}

/// A log that has changed since the clean shutdown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The name of the log's directory.
    pub directory: String,
    /// The partition that the log belongs to, if known.
    pub id: Option<TopicPartition>,
    /// The log end offset at the shutdown, if the log existed then.
    pub log_end_offset: Option<Offset>,
    /// The first problem found.
    pub problem: Problem,
}

/// What is wrong with a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The log's directory is missing.
    NoDirectory,
    /// The log did not exist at the shutdown.
    NotVouched,
    /// The log's `partition.metadata` file names another topic, or cannot be read.
    OtherPartition,
    /// This file is missing.
    Missing(String),
    /// This file did not exist at the shutdown.
    Extra(String),
    /// A file's length has changed.
    Length {
        /// The file name.
        file: String,
        /// The file's length at the shutdown, in bytes.
        expected: u64,
        /// The file's length now, in bytes.
        found: u64,
    },
    /// A file's last bytes have changed.
    Tail {
        /// The file name.
        file: String,
        /// The CRC-32C of the file's last bytes at the shutdown.
        expected: u32,
        /// The CRC-32C of the file's last bytes now.
        found: u32,
    },
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.directory)?;
        match &self.problem {
            Problem::NoDirectory => write!(f, "its directory is missing")?,
            Problem::NotVouched => write!(f, "this log was not there at the last clean stop")?,
            Problem::OtherPartition => write!(f, "partition.metadata names another topic")?,
            Problem::Missing(file) => write!(f, "{file} is missing")?,
            Problem::Extra(file) => write!(f, "{file} was not there at the last clean stop")?,
            Problem::Length { file, expected, found } => {
                write!(f, "{file} has {found} bytes, {expected} expected")?;
            }
            Problem::Tail { file, expected, found } => {
                write!(f, "the end of {file} has CRC-32C {found:08x}, {expected:08x} expected")?;
            }
        }
        match self.log_end_offset {
            Some(end) => write!(f, "; its log end offset was {end}"),
            None => Ok(()),
        }
    }
}

/// Returns the logs that have changed since the clean shutdown: missing or new logs, and those
/// whose partition, set of files, file lengths or checksums of the files' last bytes differ.
pub fn damages(vouched: &[VouchedLog], found: &[FoundLog]) -> Vec<Damage> {
    let known: BTreeSet<&str> = vouched.iter().map(|log| log.directory.as_str()).collect();
    let there: BTreeMap<&str, &FoundLog> =
        found.iter().map(|log| (log.directory.as_str(), log)).collect();
    let changed = vouched.iter().filter_map(|known| {
        let log = there.get(known.directory.as_str());
        let problem = log.map_or(Some(Problem::NoDirectory), |log| problem_of(known, log))?;
        Some(Damage {
            directory: known.directory.clone(),
            id: Some(known.id),
            log_end_offset: Some(known.log_end_offset),
            problem,
        })
    });
    let is_extra = |log: &&FoundLog| !known.contains(log.directory.as_str());
    let extra = found.iter().filter(is_extra).map(|log| Damage {
        directory: log.directory.clone(),
        id: log.id,
        log_end_offset: None,
        problem: Problem::NotVouched,
    });
    changed.chain(extra).collect()
}

fn problem_of(known: &VouchedLog, log: &FoundLog) -> Option<Problem> {
    let in_files = known.files.iter().find_map(|expected| {
        let file = expected.name.clone();
        let Some(found) = log.files.iter().find(|found| found.name == file) else {
            return Some(Problem::Missing(file));
        };
        if found.bytes != expected.bytes {
            return Some(Problem::Length { file, expected: expected.bytes, found: found.bytes });
        }
        let (expected, found) = (expected.tail_crc, found.tail_crc);
        (found != expected).then_some(Problem::Tail { file, expected, found })
    });
    let is_new = |found: &&StoredFile| known.files.iter().all(|file| file.name != found.name);
    in_files
        .or_else(|| log.files.iter().find(is_new).map(|new| Problem::Extra(new.name.clone())))
        .or_else(|| (log.id != Some(known.id)).then_some(Problem::OtherPartition))
}

/// Returns the previous broker epoch and the damaged partitions that the broker reports when it
/// registers.
///
/// A damaged log whose partition is unknown could belong to any partition, so the whole shutdown
/// then counts as unclean: no epoch is returned.
pub fn clean_registration(
    epoch: Option<BrokerEpoch>,
    damages: &[Damage],
) -> (Option<BrokerEpoch>, Vec<TopicPartition>) {
    match damages.iter().map(|damage| damage.id).collect::<Option<Vec<_>>>() {
        Some(damaged) if epoch.is_some() => (epoch, damaged),
        Some(_) | None => (None, Vec::new()),
    }
}
