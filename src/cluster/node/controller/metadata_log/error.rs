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
        /// The operation that failed.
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
        /// The segment or snapshot file that holds the batch.
        path: PathBuf,
        /// The byte position of the batch in the file.
        position: u64,
        /// What is wrong with the batch.
        source: BatchError,
    },
    /// A valid batch has an unexpected base offset.
    #[error("{}: batch at byte {position} begins at offset {found}, expected {expected}", path.display())]
    Gap {
        /// The segment file that holds the batch.
        path: PathBuf,
        /// The byte position of the batch in the file.
        position: u64,
        /// The batch's base offset.
        found: Offset,
        /// The end offset of the preceding batch.
        expected: Offset,
    },
    /// A segment file is missing, or the snapshot that precedes the first segment is.
    #[error("{}: begins with entry {found}, expected {expected}: a file is missing", path.display())]
    Missing {
        /// The file after the gap.
        path: PathBuf,
        /// The index of the file's first entry.
        found: u64,
        /// The index that should follow the preceding segment or snapshot.
        expected: u64,
    },
    /// The log of a lone voter is empty although the voter has stored a vote. A lone voter votes
    /// only after its first entry is durable, so the log must have been lost.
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
        /// The file or directory from which the record was read.
        path: PathBuf,
        /// The record's offset.
        offset: Offset,
        /// Why the record cannot be decoded.
        source: MetadataRecordError,
    },
    /// A control record, a snapshot header or the vote cannot be decoded.
    #[error("{}: {what} cannot be decoded", path.display())]
    Foreign {
        /// The file or entry that cannot be decoded.
        path: PathBuf,
        /// The part that is invalid.
        what: &'static str,
    },
    /// A record is inconsistent with the preceding metadata.
    #[error("{}: {source}", path.display())]
    Misfit {
        /// The file or directory from which the record was read.
        path: PathBuf,
        /// The record that could not be applied, and the reason.
        source: ApplyError,
    },
    /// Another voter sent an entry that does not continue this log.
    #[error(
        "entry {index} begins at offset {found} under epoch {epoch}, the log ends at {expected}"
    )]
    Entry {
        /// The entry's index.
        index: u64,
        /// The entry's base offset.
        found: Offset,
        /// The leader epoch of the entry's batch.
        epoch: i32,
        /// The end offset of this voter's log.
        expected: Offset,
    },
}
