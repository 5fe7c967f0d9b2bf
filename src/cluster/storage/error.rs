//! The errors of partition logs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;

use crate::kafka::record::BatchError;
use crate::kafka::types::{DurabilityMode, LeaderEpoch, Offset, TopicId};

/// An error of a partition log. After a failed disk operation the log stays offline: see
/// [`StorageError::Failed`].
#[derive(Debug, Error)]
pub enum StorageError {
    /// A file system call failed.
    #[error("{}: cannot {action}", path.display())]
    Io {
        /// The operation that failed, as a verb phrase.
        action: &'static str,
        /// The file or directory of the operation.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// A direct durability mode was requested in a directory where O_DIRECT does not reach a
    /// device.
    #[error(
        "{}: durability mode {mode} needs O_DIRECT: {reason}; use fsync or page-cache, or a \
         directory on a block device",
        directory.display()
    )]
    DirectUnavailable {
        /// The log's directory.
        directory: PathBuf,
        /// The requested durability mode.
        mode: DurabilityMode,
        /// Why O_DIRECT cannot be used there.
        reason: String,
    },
    /// The directory holds another topic's log.
    #[error("{}: topic id is {found}, expected {expected}", path.display())]
    TopicId {
        /// The path of the metadata file that holds the topic id.
        path: PathBuf,
        /// The topic id in the file.
        found: TopicId,
        /// The topic id with which the log was opened.
        expected: TopicId,
    },
    /// A checkpoint or another small text file is malformed.
    #[error("{}: line {line}: {problem}", path.display())]
    Checkpoint {
        /// The path of the file.
        path: PathBuf,
        /// The number of the malformed line, counted from 1.
        line: usize,
        /// What is wrong and what is allowed.
        problem: String,
    },
    /// The log's configuration is inconsistent.
    #[error("{0}")]
    Config(String),
    /// An appended batch does not begin at the log end offset.
    #[error("append at offset {base_offset}, but the log ends at {log_end_offset}")]
    NotContiguous {
        /// The batch's base offset.
        base_offset: Offset,
        /// The log end offset, at which the batch should begin.
        log_end_offset: Offset,
    },
    /// An appended batch has a leader epoch below the log's latest.
    #[error("append with leader epoch {leader_epoch}, below the log's latest {latest}")]
    OlderEpoch {
        /// The batch's leader epoch.
        leader_epoch: LeaderEpoch,
        /// The latest leader epoch in the log.
        latest: LeaderEpoch,
    },
    /// An appended batch is larger than a segment.
    #[error("batch of {batch_bytes} bytes: a segment holds {segment_bytes}")]
    BatchTooLarge {
        /// The size of the batch, in bytes.
        batch_bytes: usize,
        /// The capacity of a segment, in bytes.
        segment_bytes: u64,
    },
    /// The appended bytes cannot be parsed as a record batch.
    #[error("append of bytes that are not a valid record batch")]
    BadBatch(#[source] BatchError),
    /// An appended batch does not match the offsets or the leader epoch that the caller stated, or
    /// has trailing bytes.
    #[error("append of offsets {base_offset} to {end_offset}, but the batch holds {records}")]
    BadSpan {
        /// The base offset that the caller stated.
        base_offset: Offset,
        /// The exclusive end offset that the caller stated.
        end_offset: Offset,
        /// The number of offsets that the batch spans.
        records: i64,
    },
    /// A read starts outside the log.
    #[error("offset {offset} is outside the log, {log_start_offset} to {log_end_offset}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log start offset.
        log_start_offset: Offset,
        /// The log end offset, which is exclusive.
        log_end_offset: Offset,
    },
    /// The bytes read from disk are not the batch that was written there.
    #[error("{}: no batch with offset {expected} at byte {position}: the segment is corrupt", path.display())]
    CorruptRead {
        /// The path of the segment.
        path: PathBuf,
        /// The byte position in the segment.
        position: u64,
        /// The base offset of the batch that should be at that position.
        expected: Offset,
    },
    /// A completion names an operation that this log does not have in flight.
    #[error("completion of operation {0}, which this log did not start")]
    UnknownOperation(u64),
    /// The log was asked to close with writes outstanding.
    #[error("{}: {undurable_bytes} bytes are not durable yet", directory.display())]
    Busy {
        /// The log's directory.
        directory: PathBuf,
        /// The number of appended bytes that are not durable yet.
        undurable_bytes: usize,
    },
    /// An earlier write or sync failed, or the log was closed. What is durable is no longer known,
    /// so the log rejects all appends and reads. Reopening it recovers what the disk holds.
    #[error("{}: the log is offline: {reason}", directory.display())]
    Failed {
        /// The log's directory.
        directory: PathBuf,
        /// The description of the first failure.
        reason: Arc<str>,
    },
}

impl StorageError {
    /// Returns a function for `map_err` that wraps an I/O error with the `action` that failed and
    /// its `path`.
    pub(super) fn io(
        action: &'static str,
        path: &Path,
    ) -> impl FnOnce(io::Error) -> StorageError + use<> {
        let path = path.to_path_buf();
        move |source| StorageError::Io { action, path, source }
    }

    /// Returns whether this error means that the disk is full, so that the call may succeed once
    /// space has been freed.
    pub(super) fn is_disk_full(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if super::disk::space::is_full(source))
    }
}

/// Formats `error` and its whole chain of causes on one line.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(source) = cause {
        text = format!("{text}: {source}");
        cause = source.source();
    }
    text
}
