//! Frees the space of expired segments a little at a time.
//!
//! On a file system mounted with `discard`, freeing a whole segment at once can keep the device
//! busy for tens of milliseconds. So the file gets a temporary name, which recovery removes, and is
//! truncated in steps. The steps free more than the process writes, so disk use falls meanwhile.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{Sender, unbounded};

use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::{reserve, space};
use crate::cluster::storage::format::checkpoint::TEMPORARY_SUFFIX;
use crate::cluster::storage::segment::{index_path, remove_if_there, remove_segment};
use crate::runtime::measure::storage::{Counter, StorageCounters};
use crate::runtime::measure::threads;

/// The granularity in bytes with which an expired segment's file is shrunk: it is truncated to
/// multiples of this.
const STEP_BYTES: u64 = 256 << 10;
/// The mean pause between two truncations of an expired segment's file. Each pause is random,
/// because replicas that share a device delete at the same time, and with equal pauses their
/// discards would queue behind each other at every step.
const PAUSE: Duration = Duration::from_millis(8);
/// After this many consecutive pauses in which the process wrote no records, the remainder of an
/// expired segment's file is freed at once.
const IDLE_PAUSES: u32 = 32;

/// A handle to the thread that frees segments gradually. The default handle has no thread, and
/// frees them at once.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster::storage) struct Reclaimer(Option<Sender<PathBuf>>);

impl Reclaimer {
    pub(in crate::cluster::storage) fn start() -> io::Result<Reclaimer> {
        let (sender, paths) = unbounded::<PathBuf>();
        threads::start("log-reclaimer", move || {
            for first in &paths {
                let mut budget = Budget::new(written_bytes());
                for path in [first].into_iter().chain(paths.try_iter()) {
                    // Errors are ignored: the file may have been deleted with its log, and
                    // otherwise closing it frees the remainder.
                    let _ = free(&path, &mut budget);
                }
            }
        })?;
        Ok(Reclaimer(Some(sender)))
    }

    /// Removes the segment at `path` from its log. Its space is freed gradually, or at once if the
    /// disk is full.
    pub(in crate::cluster::storage) fn remove(&self, path: &Path) -> Result<(), StorageError> {
        let Some(paths) = self.0.as_ref().filter(|_| !reserve::is_short()) else {
            return remove_segment(path);
        };
        remove_if_there(&index_path(path))?;
        let deleted = path.with_extension(format!("deleted{TEMPORARY_SUFFIX}"));
        match fs::rename(path, &deleted) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) if space::is_full(&error) => return remove_segment(path),
            renamed => renamed.map_err(StorageError::io("remove the file", path))?,
        }
        // The send cannot fail, because the thread outlives every sender.
        let _ = paths.send(deleted);
        Ok(())
    }
}

/// Returns the total bytes that the process has written to segments and journals.
fn written_bytes() -> u64 {
    let counters = StorageCounters::global();
    let written = [Counter::PayloadBytes, Counter::PaddingBytes, Counter::JournalBytes];
    written.into_iter().map(|counter| counters.get(counter)).sum()
}

/// The number of bytes of expired segments that may be freed before the freeing thread pauses
/// again.
struct Budget {
    bytes: u64,
    written_bytes: u64,
    idle_pauses: u32,
}

impl Budget {
    fn new(written_bytes: u64) -> Budget {
        Budget { bytes: 0, written_bytes, idle_pauses: 0 }
    }

    /// Adds to the bytes that may be freed after a pause: an eighth more than was written
    /// meanwhile. The result is at least `STEP_BYTES`.
    fn refill(&mut self, written_bytes: u64) {
        let written = written_bytes - std::mem::replace(&mut self.written_bytes, written_bytes);
        self.idle_pauses = if written == 0 { self.idle_pauses + 1 } else { 0 };
        self.bytes = (self.bytes + written + written / 8).max(STEP_BYTES);
    }

    /// Spends the budget on a file of `length` bytes, and returns the length to which it may shrink
    /// now.
    fn spend(&mut self, length: u64) -> u64 {
        if self.idle_pauses >= IDLE_PAUSES {
            return 0;
        }
        let rest = length.saturating_sub(self.bytes).next_multiple_of(STEP_BYTES).min(length);
        self.bytes -= length - rest;
        rest
    }
}

fn free(path: &Path, budget: &mut Budget) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path);
    fs::remove_file(path)?;
    shrink(&file?, budget, || {
        thread::sleep(PAUSE.mul_f64(rand::random_range(0.5..1.5)));
        written_bytes()
    })
}

/// Truncates the unlinked `file` in steps, leaving the last step to its close. A file with another
/// hard link, such as a backup's, is left alone. `pause` waits between steps, and returns the bytes
/// written so far.
fn shrink(file: &File, budget: &mut Budget, mut pause: impl FnMut() -> u64) -> io::Result<()> {
    let metadata = file.metadata()?;
    let mut length = metadata.len();
    while metadata.nlink() == 0 && length > 0 {
        if budget.bytes < length {
            budget.refill(pause());
        }
        length = budget.spend(length);
        if length > 0 {
            file.set_len(length)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shrinks a file of `steps` times `STEP_BYTES`, and returns its length in that unit at each
    /// pause. The process is taken to write `bytes_per_pause` during each pause.
    fn lengths(file: &File, steps: u64, bytes_per_pause: u64) -> Vec<u64> {
        file.set_len(steps * STEP_BYTES).unwrap();
        let mut seen = Vec::new();
        let pause = || {
            seen.push(file.metadata().unwrap().len() / STEP_BYTES);
            seen.len() as u64 * bytes_per_pause
        };
        shrink(file, &mut Budget::new(0), pause).unwrap();
        seen
    }

    #[test]
    fn only_a_file_without_a_name_shrinks_and_by_one_step_at_a_time() {
        let named = tempfile::NamedTempFile::new().unwrap();
        assert!(lengths(named.as_file(), 4, 1).is_empty());
        assert_eq!(named.as_file().metadata().unwrap().len(), 4 * STEP_BYTES);
        assert_eq!(lengths(&named.into_file(), 4, 1), [4, 3, 2, 1]);
    }

    #[test]
    fn space_is_freed_faster_than_it_is_written_and_at_once_when_idle() {
        let file = tempfile::tempfile().unwrap();
        assert_eq!(lengths(&file, 20, 4 * STEP_BYTES), [20, 16, 11, 7, 2]);
        assert_eq!(lengths(&file, 1000, 0).len(), IDLE_PAUSES as usize);
    }
}
