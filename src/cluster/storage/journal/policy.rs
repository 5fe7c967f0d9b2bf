//! Decides which batches leave a journal so that its files can be reused. This module does no I/O.
//!
//! A file whose batches have all expired is free, and costs nothing. Batches are copied only if the
//! other files take more than 1.5 times the live bytes plus [`SLACK_FILES`]. A log's segment files
//! hold a prefix of it, so freeing a file means copying its logs up to that file.

use std::collections::BTreeMap;

use super::catalog::{Catalog, LogState};
use super::format::LogId;
use crate::kafka::types::Offset;

/// The number of files that a journal may keep in addition to 1.5 times its live bytes.
const SLACK_FILES: u64 = 3;
/// The most files' worth of batches that are copied between two requests for a new file. It is
/// above one, so that copying outruns the appends.
const COPIED_FILES_MAX: u64 = 2;
/// A log that is copied takes up to a file's size divided by this from later files along. Each copy
/// costs a sync, which a seldom written log would otherwise need for every file.
const EXTRA_DIVISOR: u64 = 256;
/// The bytes that a copy may need for a log's index, checkpoint files and partly filled blocks.
const LOG_OVERHEAD_BYTES: u64 = 32 << 10;

/// The use of a journal's full files, which are all but the one that takes appends.
#[derive(Debug)]
pub(super) struct Usage {
    file_bytes: u64,
    /// The live bytes of each full file that has any.
    live: BTreeMap<u64, u64>,
    /// The total size of the files in `live`.
    held_bytes: u64,
    /// The full files without a live batch, which the next checkpoint frees.
    pub(super) dead: Vec<u64>,
}

/// The batches to copy in one round.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The logs, each with the offset up to which it is copied.
    pub(super) logs: Vec<(LogId, Offset)>,
    bytes: u64,
}

impl Copies {
    /// Returns the free space that the round requires.
    pub(super) fn needed_bytes(&self, file_bytes: u64) -> u64 {
        copy_space(self.bytes, self.logs.len(), file_bytes)
    }
}

/// Returns the free space that a copy of `bytes` to the segments of `logs` logs requires. It leaves
/// as much again for appends and the next checkpoint, up to a data file's size `file_bytes`.
pub(super) fn copy_space(bytes: u64, logs: usize, file_bytes: u64) -> u64 {
    let taken = bytes + logs as u64 * LOG_OVERHEAD_BYTES;
    taken + taken.min(file_bytes)
}

impl Usage {
    pub(super) fn of(catalog: &Catalog, file_bytes: u64) -> Usage {
        let mut live = catalog.live_bytes();
        live.remove(&catalog.end.file);
        let (mut held_bytes, mut dead) = (0, Vec::new());
        for (number, file) in catalog.files.range(..catalog.end.file) {
            match live.contains_key(number) {
                true => held_bytes += file.data_bytes.max(file_bytes),
                false => dead.push(*number),
            }
        }
        Usage { file_bytes, live, held_bytes, dead }
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live.values().sum()
    }

    fn allowed_bytes(&self) -> u64 {
        self.live_bytes() * 3 / 2 + SLACK_FILES * self.file_bytes
    }

    pub(super) fn is_excessive(&self) -> bool {
        self.held_bytes > self.allowed_bytes()
    }

    /// Returns whether `dead_bytes` of files that await a checkpoint exceed the allowed space by
    /// more than one file.
    pub(super) fn is_excessive_with(&self, dead_bytes: u64) -> bool {
        self.held_bytes + dead_bytes > self.allowed_bytes() + self.file_bytes
    }

    /// Returns how many free files may be kept for reuse.
    pub(super) fn spares_max(&self) -> usize {
        1 + (self.allowed_bytes().saturating_sub(self.held_bytes) / self.file_bytes) as usize
    }

    /// Returns the next copies towards freeing a file that is at least a third dead: the one that
    /// needs the fewest bytes copied. Only the logs that `is_open` accepts can be copied. With
    /// `takes_extra`, they take a few batches from later files along.
    pub(super) fn copies(
        &self,
        catalog: &Catalog,
        is_open: impl Fn(LogId) -> bool,
        takes_extra: bool,
    ) -> Copies {
        let sparse = self.live.iter().filter(|(_, live)| **live * 3 <= self.file_bytes * 2);
        let mut costs: BTreeMap<u64, u64> = sparse.map(|(number, _)| (*number, 0)).collect();
        for (id, log) in &catalog.logs {
            let (is_copyable, mut bytes) = (is_open(*id) && log.is_copyable(), 0);
            for extent in &log.extents {
                bytes += log.live_bytes(extent);
                if !is_copyable {
                    costs.remove(&extent.file);
                } else if let Some(cost) = costs.get_mut(&extent.file) {
                    *cost += bytes;
                }
            }
        }
        let mut copies = Copies::default();
        let Some((&victim, _)) = costs.iter().min_by_key(|(_, cost)| **cost) else { return copies };
        let end_file = if takes_extra { catalog.end.file } else { victim + 1 };
        for (id, log) in &catalog.logs {
            if log.extents.binary_search_by_key(&victim, |extent| extent.file).is_ok() {
                let until = self.copy_end(log, victim, end_file, &mut copies.bytes);
                copies.logs.extend(until.map(|until| (*id, until)));
            }
        }
        copies
    }

    /// Returns the offset up to which this round copies `log` in order to free the file `victim`,
    /// and adds the bytes to `total`. Only the files below the number `end` are copied from.
    fn copy_end(&self, log: &LogState, victim: u64, end: u64, total: &mut u64) -> Option<Offset> {
        let (mut until, mut extra_bytes) = (None, 0);
        for extent in log.extents.iter().take_while(|extent| extent.file < end) {
            let bytes = log.live_bytes(extent);
            extra_bytes += if extent.file > victim { bytes } else { 0 };
            if *total >= COPIED_FILES_MAX * self.file_bytes
                || extra_bytes > self.file_bytes / EXTRA_DIVISOR
            {
                break;
            }
            (*total, until) = (*total + bytes, Some(extent.offsets.end));
        }
        until
    }
}
