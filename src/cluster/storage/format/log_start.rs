//! Reads and writes the file `log-start-offset`, which says where a log begins after retention,
//! DeleteRecords or a restart.
//!
//! The file has three lines: the version, the log start offset, and the base offset of the first
//! segment that belongs to the log. The last is `none` while a restart removes all segments. The
//! file is durable before any segment is removed, and recovery finishes the removal.
//!
//! A log that has never been synced may instead have a fourth line, `unsynced`, and numbers of a
//! fixed width. That file is one sector which is overwritten without a sync, so after a power loss
//! it may name a first segment that is gone. Recovery then drops all later segments too.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::checkpoint::{self, Lines};
use super::producer_state;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::segment::{list_segments, remove_segment, segment_path};
use crate::kafka::types::Offset;

pub(in crate::cluster::storage) const FILE: &str = "log-start-offset";
const NO_SEGMENT: &str = "none";
const UNSYNCED: &str = "unsynced";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct LogStart {
    /// The log start offset, which may lie inside a segment or a batch.
    pub(in crate::cluster::storage) offset: Offset,
    pub(in crate::cluster::storage) first_segment: Option<Offset>,
}

impl LogStart {
    pub(in crate::cluster::storage) fn text(self) -> String {
        self.lines(0)
    }

    fn lines(self, width: usize) -> String {
        let number = |offset: Offset| format!("{:0width$}", offset.0);
        let segment = self.first_segment.map_or(NO_SEGMENT.to_owned(), number);
        format!("0\n{}\n{segment}\n", number(self.offset))
    }

    fn unsynced_text(self) -> String {
        format!("{}{UNSYNCED}\n", self.lines(20))
    }
}

/// Durably replaces the file `log-start-offset`.
pub(in crate::cluster::storage) fn store(
    directory: &Path,
    start: LogStart,
) -> Result<(), StorageError> {
    checkpoint::replace(&directory.join(FILE), start.text().as_bytes())?;
    device::sync_directory(directory)
}

/// Creates the file `log-start-offset` in the form that [`overwrite_unsynced`] needs. It is durable
/// once the directory is synced.
pub(in crate::cluster::storage) fn create_unsynced(
    directory: &Path,
    start: LogStart,
) -> Result<(), StorageError> {
    checkpoint::replace(&directory.join(FILE), start.unsynced_text().as_bytes())
}

/// Overwrites the file `log-start-offset` in place without a sync. The new start survives a crash
/// of the process, but not necessarily a power loss.
pub(in crate::cluster::storage) fn overwrite_unsynced(
    directory: &Path,
    start: LogStart,
) -> Result<(), StorageError> {
    let (path, text) = (directory.join(FILE), start.unsynced_text());
    let written = OpenOptions::new().write(true).open(&path).and_then(|file| {
        file.write_all_at(text.as_bytes(), 0)?;
        device::start_writeback(&file, 0, text.len());
        Ok(())
    });
    written.map_err(StorageError::io("write the checkpoint", &path))
}

/// Returns the stored log start and whether it is marked as unsynced, or `None` if there is no
/// file.
pub(in crate::cluster::storage) fn load(
    directory: &Path,
) -> Result<Option<(LogStart, bool)>, StorageError> {
    let path = directory.join(FILE);
    let Some(text) = checkpoint::read(&path)? else { return Ok(None) };
    let mut lines = Lines::new(&path, &text);
    lines.literal("0")?;
    let offset = Offset(lines.next_with("an offset", checkpoint::number)?);
    let expected = "`none` or an offset not above the log start offset";
    let first_segment = lines.next_with(expected, |line| match line {
        NO_SEGMENT => Some(None),
        _ => checkpoint::number(line).map(Offset).filter(|base| *base <= offset).map(Some),
    })?;
    Ok(Some((LogStart { offset, first_segment }, text.lines().nth(3) == Some(UNSYNCED))))
}

/// Removes all segments, so that the log starts at `at`. After a crash, recovery finds either the
/// old log or the empty one.
pub(in crate::cluster::storage) fn restart(
    directory: &Path,
    at: Offset,
) -> Result<(), StorageError> {
    store(directory, LogStart { offset: at, first_segment: None })?;
    for base_offset in list_segments(directory)? {
        remove_segment(&segment_path(directory, base_offset))?;
    }
    checkpoint::remove_recovery_point(directory)?;
    checkpoint::store_epochs(directory, &[])?;
    producer_state::remove(directory)?;
    device::sync_directory(directory)?;
    store(directory, LogStart { offset: at, first_segment: Some(at) })
}
