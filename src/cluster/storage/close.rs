//! The orderly end of a log's run.

use std::sync::{Mutex, PoisonError};
use std::thread;

use crate::kafka::types::{Preparation, StoredFile};
use crate::runtime::engine::Io;
use crate::runtime::measure::threads;

use super::disk::allocation::release_reservation;
use super::disk::{device, substitute};
use super::format::{checkpoint, producer_state};
use super::recovery::stored_files;
use super::{DiskFaults, PartitionLog, StorageError};

/// Holds the offset a log was closed at. Present only while nothing was written since: removed
/// before the first write of the next run.
pub(super) const CLEAN_SHUTDOWN_FILE: &str = "clean-shutdown";
/// Logs that [`close_all`] closes at once. Each takes a file more meanwhile, which a broker near
/// its limit on open files must still have.
const CLOSING_THREADS_MAX: usize = 16;
/// The largest `commit_pipeline_depth`.
const CLOSING_GROUPS_MAX: usize = 64;

impl PartitionLog {
    /// Lets the remaining commit groups overlap, so that a backlog does not delay the close by one
    /// sync after another.
    pub(crate) fn begin_close(&mut self) {
        self.writes.groups_max = self.writes.groups_max.max(CLOSING_GROUPS_MAX);
        self.writes.is_closing = true;
    }

    /// Makes what was appended durable for the next start, so that it needs no scan, and lets the
    /// files go. The log takes and gives nothing afterwards. Gives the files as they lie there.
    ///
    /// Errors: [`StorageError::Busy`] while something is not durable; any other leaves a log that
    /// the next start scans.
    pub fn close(&mut self, io: &mut dyn Io) -> Result<Vec<StoredFile>, StorageError> {
        self.check_closable()?;
        let closed = self.settle();
        self.segments.close(io);
        closed
    }

    fn check_closable(&mut self) -> Result<(), StorageError> {
        self.health.check()?;
        let undurable_bytes = self.undurable_bytes();
        if undurable_bytes > 0 || self.groups_in_flight() > 0 {
            let directory = self.directory().to_path_buf();
            return Err(StorageError::Busy { directory, undurable_bytes });
        }
        Ok(())
    }

    /// What of [`PartitionLog::close`] waits for the disk.
    fn settle(&mut self) -> Result<Vec<StoredFile>, StorageError> {
        if !self.has_files() {
            self.health.close();
            return Ok(Vec::new());
        }
        let stored = self.finish_background().and_then(|()| self.checkpoint(true));
        let settled = stored.and_then(|()| self.mark_clean());
        self.health.close();
        settled?;
        let ends = self.segments.list.iter().map(|it| (it.base_offset, it.end_position));
        stored_files::take_down(self.directory(), &ends.collect())
    }

    /// Syncs and indexes everything, and moves the recovery point to the log's end. Blocks; all
    /// batches must be written. `is_closing` says that the active segment gets no more appends.
    pub(super) fn checkpoint(&self, is_closing: bool) -> Result<(), StorageError> {
        let (segments, end) = (&self.segments, self.log_end_offset());
        let mut files = segments.background.queue.drain();
        for (at, segment) in segments.list.iter().enumerate() {
            let (path, end_offset) = (&segment.path, segments.end_offset(at, end));
            let is_active = at + 1 == segments.list.len();
            if end_offset <= files.recovery_point && !is_active {
                continue;
            }
            // A segment gets its file with its first write.
            let is_new = segment.end_position == 0 && !path.exists();
            let file = device::open_segment(path, is_new, false)?;
            if !is_active || (is_closing && segments.spec.preparation != Preparation::ZeroFill) {
                let trimmed = segments.spec.trim(&file, segment.end_position);
                trimmed.map_err(StorageError::io("trim the segment", path))?;
            } else if !is_closing {
                // No allowance of this process counts what a killed one has reserved.
                release_reservation(&file).map_err(StorageError::io("trim the segment", path))?;
            }
            let refusal = segments.faults().and_then(DiskFaults::sync_refusal);
            let synced = refusal.map_or_else(|| device::sync_data(&file), Err);
            synced.map_err(StorageError::io("sync the segment", path))?;
            drop(file);
            if is_closing || !is_active {
                segment.store_index(end_offset)?;
            }
        }
        checkpoint::store_epochs(self.directory(), &self.contents.epochs)?;
        producer_state::store(self.directory(), &self.contents.producers)?;
        files.sync_names()?;
        files.store_recovery_point(end)?;
        if is_closing {
            files.remove_spares()?;
        }
        Ok(())
    }

    /// Has the next start trust what lies here.
    fn mark_clean(&self) -> Result<(), StorageError> {
        let text = format!("0\n{}\n", self.log_end_offset());
        let directory = self.directory();
        checkpoint::replace(&directory.join(CLEAN_SHUTDOWN_FILE), text.as_bytes())?;
        device::sync_directory(directory)
    }
}

/// [`PartitionLog::close`] for each of `logs`, several at once: each waits for some syncs, one
/// after another, and file systems serve the syncs of several threads together. Gives what became
/// of each, in their order.
pub fn close_all<'a>(
    logs: impl Iterator<Item = &'a mut PartitionLog>,
    io: &mut dyn Io,
) -> Vec<Result<Vec<StoredFile>, StorageError>> {
    let check = |log: &'a mut PartitionLog| {
        let outcome = log.check_closable().map(|()| Vec::new());
        (log, outcome)
    };
    let mut closing: Vec<_> = logs.map(check).collect();
    // A simulated disk serves one thread only.
    let threads_max = if substitute::current().is_some() { 1 } else { CLOSING_THREADS_MAX };
    let thread_count = closing.len().min(threads_max);
    let left = Mutex::new(closing.iter_mut());
    let settle_some = || {
        loop {
            // The lock is held for this line alone.
            let next = left.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((log, outcome)) = next else { return };
            if outcome.is_ok() {
                *outcome = log.settle();
            }
        }
    };
    thread::scope(|scope| {
        // This thread works too, and alone where the system gives no other.
        let start = |_| threads::start_in(scope, "log-closer", settle_some).ok();
        let _others: Vec<_> = (1..thread_count).map_while(start).collect();
        settle_some();
    });
    let let_go = |(log, outcome): (&mut PartitionLog, _)| {
        log.segments.close(io);
        outcome
    };
    closing.into_iter().map(let_go).collect()
}
