//! Closes logs cleanly, so that the next start need not scan them.

use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, thread};

use crate::kafka::types::{Preparation, StoredFile};
use crate::runtime::engine::Io;
use crate::runtime::measure::threads;

use super::disk::allocation::release_reservation;
use super::disk::{device, substitute};
use super::format::{checkpoint, producer_state};
use super::recovery::stored_files;
use super::{DiskFaults, PartitionLog, StorageError};

/// The name of a log's clean shutdown marker, which holds the log end offset at the close. The next
/// process removes it before its first write.
pub(super) const CLEAN_SHUTDOWN_FILE: &str = "clean-shutdown";
/// The name of the broker's clean shutdown marker in the data directory, which describes the files
/// of all logs.
pub(crate) const CLEAN_STOP_FILE: &str = ".kafka_cleanshutdown";
/// The most logs that [`close_all`] closes in parallel. Each needs one more file descriptor
/// meanwhile, which a broker near its open-file limit must still have.
const CLOSING_THREADS_MAX: usize = 16;
/// The most commit groups (appends that are written and made durable together) in flight while a
/// log closes. It is the largest allowed `commit_pipeline_depth`.
const CLOSING_GROUPS_MAX: usize = 64;

impl PartitionLog {
    /// Lets the log's remaining writes and syncs overlap, so that a backlog does not delay the
    /// close by one sync after another.
    pub(crate) fn begin_close(&mut self) {
        self.writes.groups_max = self.writes.groups_max.max(CLOSING_GROUPS_MAX);
        self.writes.is_closing = true;
    }

    /// Syncs the log, marks it as cleanly closed so that the next start needs no scan, and closes
    /// its files. Returns a description of each stored file. The log cannot be appended to or read
    /// afterwards.
    ///
    /// # Errors
    /// [`StorageError::Busy`] if some appends are not durable yet. After any other error, the next
    /// start scans the log.
    #[cfg(any(test, feature = "internals"))]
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

    /// Does the blocking part of closing the log: finishes background tasks, syncs the log,
    /// and writes its clean shutdown marker.
    pub(super) fn settle(&mut self) -> Result<Vec<StoredFile>, StorageError> {
        if !self.has_files() {
            self.health.close();
            return Ok(Vec::new());
        }
        if let Some(home) = self.journaled.as_ref().map(|log| Arc::clone(&log.home)) {
            let finished = self.finish_background();
            self.health.close();
            return finished.and_then(|()| home.close());
        }
        if let Some(Ok(unused)) = self.segments.order.take().and_then(|order| order.take()) {
            // A failure only wastes the file's reserved space until the next start removes it.
            let _ = fs::remove_file(unused.path);
        }
        let stored = self.finish_background().and_then(|()| self.checkpoint(true));
        let settled = stored.and_then(|()| self.mark_clean());
        self.health.close();
        settled?;
        let ends =
            self.segments.list.iter().map(|segment| (segment.base_offset, segment.end_position));
        stored_files::describe_files(self.directory(), &ends.collect())
    }

    /// Syncs the log's segments, stores their indexes, and moves the recovery point (below which
    /// the next start scans nothing) to the log's end. Blocks; all batches must be written. The
    /// active segment's index is stored only if `is_closing`.
    pub(super) fn checkpoint(&self, is_closing: bool) -> Result<(), StorageError> {
        assert_eq!(
            self.writes.tail.unissued_bytes(),
            0,
            "the recovery point passes only written batches"
        );
        let (segments, end) = (&self.segments, self.log_end_offset());
        let mut files = segments.background.queue.drain();
        for (at, segment) in segments.list.iter().enumerate() {
            let (path, end_offset) = (&segment.path, segments.end_offset(at, end));
            let is_active = at + 1 == segments.list.len();
            if end_offset <= files.recovery_point && !is_active {
                continue;
            }
            // A segment's file is created at its first write, so an empty segment may have none.
            let is_new = segment.end_position == 0 && !path.exists();
            let file = device::open_segment(path, is_new, false)?;
            if !is_active || (is_closing && segments.spec.preparation != Preparation::ZeroFill) {
                let trimmed = segments.spec.trim(&file, segment.end_position);
                trimmed.map_err(StorageError::io("trim the segment", path))?;
            } else if !is_closing {
                // Free the disk space that a killed process preallocated, since this process's
                // accounting does not include it.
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

    /// Writes the clean shutdown marker, so that the next start trusts the files without a scan.
    fn mark_clean(&self) -> Result<(), StorageError> {
        let text = format!("0\n{}\n", self.log_end_offset());
        let directory = self.directory();
        checkpoint::replace(&directory.join(CLEAN_SHUTDOWN_FILE), text.as_bytes())?;
        device::sync_directory(directory)
    }
}

/// Closes each of `logs`, and returns the results in the same order.
///
/// Several logs are closed in parallel, because each waits for a series of syncs, and file systems
/// combine the syncs of several threads.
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
            // The lock is released at the end of this statement, before the log is synced.
            let next = left.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((log, outcome)) = next else { return };
            if outcome.is_ok() {
                *outcome = log.settle();
            }
        }
    };
    thread::scope(|scope| {
        // This thread also closes logs, so the work gets done even if no thread can be started.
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
