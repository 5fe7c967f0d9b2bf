//! Errors of the metadata log, all of which are fatal.

use std::io;
use std::path::PathBuf;

use crate::kafka::protocol::metadata::ApplyError;
use crate::kafka::record::BatchError;
use crate::kafka::types::Offset;
use crate::kafka::wire::MetadataRecordError;

/// Why the metadata log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    /// A file system operation failed.
    #[error("{}: {op}: {source}", path.display())]
    Io {
        /// The operation.
        op: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Another process has the log open.
    #[error("{}: in use by another controller: give each its own data directory", path.display())]
    InUse {
        /// The lock file.
        path: PathBuf,
    },
    /// A batch is corrupt, but a valid batch follows it or its checksum matches. It is not a torn
    /// write, so truncating could drop committed records.
    #[error("{}: batch at byte {position} is damaged, and not by an interrupted write: {source}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// What is wrong with it.
        source: BatchError,
    },
    /// A valid batch has an unexpected base offset.
    #[error("{}: batch at byte {position} begins at offset {found}, expected {expected}", path.display())]
    Gap {
        /// The file.
        path: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// Its base offset.
        found: Offset,
        /// End offset of the batch before it.
        expected: Offset,
    },
    /// A file of the log is missing, or the snapshot that it continues.
    #[error("{}: begins with entry {found}, expected {expected}: a file is missing", path.display())]
    Missing {
        /// The file after the gap.
        path: PathBuf,
        /// Index of its first entry.
        found: u64,
        /// Index after the last entry before it.
        expected: u64,
    },
    /// The log of a single voter is empty although it has voted, which it does only after its first
    /// entry is durable.
    #[error(
        "{}: the metadata log is empty, but its controller has led before: the file was emptied or \
         lost; restore it, or begin a new cluster in empty data directories",
        path.display()
    )]
    Emptied {
        /// The active segment.
        path: PathBuf,
    },
    /// A valid batch contains a record that cannot be decoded.
    #[error("{}: record at offset {offset}: {source}", path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// The record's offset.
        offset: Offset,
        /// What is wrong with it.
        source: MetadataRecordError,
    },
    /// A control record, a snapshot header or the vote cannot be decoded.
    #[error("{}: {what} cannot be decoded", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The part that is invalid.
        what: &'static str,
    },
    /// A record is inconsistent with the preceding metadata.
    #[error("{}: {source}", path.display())]
    Misfit {
        /// The file.
        path: PathBuf,
        /// Which record, and why.
        source: ApplyError,
    },
    /// Another voter sent an entry that does not continue this log.
    #[error(
        "entry {index} begins at offset {found} under epoch {epoch}, the log ends at {expected}"
    )]
    Entry {
        /// Its index.
        index: u64,
        /// Its base offset.
        found: Offset,
        /// The epoch of its batch.
        epoch: i32,
        /// End of the log.
        expected: Offset,
    },
}
