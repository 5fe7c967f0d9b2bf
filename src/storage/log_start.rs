//! `log-start-offset`: where a log begins, once that is not simply its first segment.
//!
//! Three lines: the version, the log start offset, and the base offset of the first segment that
//! belongs to the log. The last is `none` while a restart removes all segments. The file is durable
//! before any segment is removed, and recovery finishes the removal.

use std::path::Path;

use super::checkpoint::{self, Lines};
use super::segment::{list_segments, remove_segment, segment_path};
use super::{StorageError, device, producer_state};
use crate::types::Offset;

pub(super) const FILE: &str = "log-start-offset";
const NO_SEGMENT: &str = "none";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogStart {
    /// May lie inside a segment or a batch.
    pub(super) offset: Offset,
    pub(super) first_segment: Option<Offset>,
}

/// Replaces the file durably.
pub(super) fn store(directory: &Path, start: LogStart) -> Result<(), StorageError> {
    let segment = start.first_segment.map_or(NO_SEGMENT.to_owned(), |base| base.to_string());
    let text = format!("0\n{}\n{segment}\n", start.offset);
    checkpoint::replace(&directory.join(FILE), text.as_bytes())?;
    device::sync_directory(directory)
}

pub(super) fn load(directory: &Path) -> Result<Option<LogStart>, StorageError> {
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
    Ok(Some(LogStart { offset, first_segment }))
}

/// Empties the log, which then starts at `at`. Atomic under a crash.
pub(super) fn restart(directory: &Path, at: Offset) -> Result<(), StorageError> {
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
