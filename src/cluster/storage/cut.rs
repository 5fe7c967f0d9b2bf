//! Cuts a log: truncates it after a leader change, or restarts it empty at another offset.
//!
//! Readers see the cut at once. The files follow in the background, once the writes in flight have
//! completed, and no later batch reaches them before that. A journaled log writes an entry instead.
//! Until then [`PartitionLog::has_pending_cut`] is true, and the replica acknowledges nothing.

use super::background::Gate;
use super::background::tasks::{Task, Truncation};
use super::contents::Contents;
use super::journal::format::Change;
use super::memory::tail_chunk::LogPosition;
use super::segment::{Handle, Sealing, Segment, find_batch};
use super::{PartitionLog, StorageError};
use crate::kafka::types::Offset;
use crate::runtime::engine::Io;

impl PartitionLog {
    /// Drops the batches with offsets at or above `to`, and returns the new log end offset.
    ///
    /// If `to` is inside a batch, that whole batch is dropped and the new end is below `to`. A `to`
    /// below the log start offset causes a [`PartitionLog::restart`], and one at or above the log
    /// end offset does nothing.
    ///
    /// # Errors
    /// Any error takes the log offline.
    pub fn truncate(&mut self, io: &mut dyn Io, to: Offset) -> Result<Offset, StorageError> {
        self.truncate_to(to)?;
        self.segments.close_unused(io);
        Ok(self.log_end_offset())
    }

    /// Drops all batches, so that the log starts and ends at offset `at`.
    ///
    /// # Errors
    /// Any error takes the log offline.
    pub fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError> {
        self.restart_at(at)?;
        self.segments.close_unused(io);
        Ok(())
    }

    pub(super) fn truncate_to(&mut self, to: Offset) -> Result<(), StorageError> {
        self.health.check()?;
        if to >= self.log_end_offset() {
            return Ok(());
        }
        if to < self.log_start_offset() {
            return self.restart_at(to);
        }
        if self.journaled.is_some() {
            self.truncate_journaled(to);
            return Ok(());
        }
        let found = self.boundary(to).map_err(|error| self.health.fail(error))?;
        // If the byte position of `to` is not known yet, appends continue in a new segment.
        let place = found.unwrap_or(LogPosition { segment: to, position: 0, offset: to });
        self.cut_memory(place);

        let segments = &mut self.segments;
        let removed = segments.remove(segments.holding(place.offset) + 1..);
        let (allocated_bytes, active) =
            (segments.spec.allocation(place.position), segments.active_mut());
        let (base_offset, written_end) = (active.base_offset, active.issued_end);
        if found.is_some() {
            active.sealing = Sealing::No;
            active.end_position = place.position;
            active.issued_end = written_end.min(place.position);
            active.allocated_bytes = allocated_bytes;
            active.recycled_bytes = 0;
        } else {
            active.sealing = Sealing::Locating(to);
            active.end_position = active.index.ceiling(to).unwrap_or(active.end_position);
        }
        active.truncate_index(place.offset);
        segments.seals.retain(|seal| seal.end_offset <= base_offset);
        let kept = segments.seal_of_active(&self.contents);
        if found.is_none() {
            segments.begin(to);
        }
        let (is_position_known, issued_offset) =
            (found.is_some(), self.writes.tail.issued_offset());
        let cut = Truncation { kept, is_position_known, written_end, issued_offset, removed };
        self.change_files(Task::Truncate(Box::new(cut)))
    }

    /// Makes the log end at `place` for its readers and its next append.
    pub(super) fn cut_memory(&mut self, place: LogPosition) {
        self.cuts += 1;
        self.writes.cut(place, self.segments.spec.block_bytes);
        self.contents.truncate(place.offset);
        self.start_offset = self.start_offset.min(place.offset);
    }

    /// Returns where the batch that contains `to` begins, or `None` if finding it would block a
    /// shard on a disk read.
    fn boundary(&mut self, to: Offset) -> Result<Option<LogPosition>, StorageError> {
        if let Some(place) = self.writes.tail.boundary(to) {
            return Ok(Some(place));
        }
        let Segment { base_offset, path, index, .. } =
            &self.segments.list[self.segments.holding(to)];
        let (offset, position) = if to == *base_offset {
            (to, 0)
        } else if self.segments.background.is_standalone() {
            // Finish the background tasks first: if one trimmed the rolled segment's file while it
            // is searched for the batch, that would look like corruption.
            drop(self.segments.background.queue.drain());
            find_batch(path, index, to)?
        } else {
            return Ok(None);
        };
        Ok(Some(LogPosition { segment: *base_offset, position, offset }))
    }

    pub(super) fn restart_at(&mut self, at: Offset) -> Result<(), StorageError> {
        self.health.check()?;
        if self.journaled.is_some() || self.is_copy {
            // The log needs files, so that recovery finds the new start offset.
            self.make_files()?;
        }
        self.cuts += 1;
        self.contents = Contents::starting_at(at);
        self.start_offset = at;
        self.writes.restart(at);
        self.segments.remove(..);
        self.segments.seals.clear();
        if !self.has_files() {
            self.segments.list.push(Segment::new(&self.segments.directory, at, Handle::Closed));
            self.confirm_changes();
            return Ok(());
        }
        self.segments.begin(at);
        if self.journaled.is_some() {
            self.journal_change(Change::Restart(at));
            return Ok(());
        }
        self.change_files(Task::Restart(at))
    }

    fn change_files(&mut self, task: Task) -> Result<(), StorageError> {
        self.segments.background.push_barrier(Gate::Writes, task);
        self.confirm_changes();
        self.segments.background.wake();
        self.poll_background()
    }
}
