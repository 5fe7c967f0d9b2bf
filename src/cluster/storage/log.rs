//! Defines the partition log, and appends batches to it.

use std::path::Path;

use bytes::Bytes;

use crate::kafka::record;
use crate::kafka::types::{LeaderEpoch, Offset, ProducerId, TopicId};
use crate::runtime::measure::clock;
use crate::runtime::measure::storage::{Counter, StorageCounters};

use super::StorageError;
use super::background::tasks::Confirmed;
use super::contents::Contents;
use super::format::lookalike::Placement;
use super::health::Health;
use super::journal::format::Change;
use super::journaled::Journaled;
use super::memory::tail_chunk::LogPosition;
use super::recovery::lone_epoch::LoneEpoch;
use super::segments::Segments;
use super::write::Writes;

/// Counters of a log's activity since it was opened. They never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// The number of commit groups issued. A commit group is a set of appends that are written and
    /// made durable together.
    pub groups: u64,
    /// The bytes of record batches in those commit groups.
    pub payload_bytes: u64,
    /// The bytes of padding that filled the log's writes up to a block boundary.
    pub padding_bytes: u64,
    /// The number of syncs and synced writes issued for commit groups and for `flush.ms`.
    pub syncs: u64,
    /// The number of buffered writes that blocked the shard for more than 1 ms, because the kernel
    /// made the writer wait.
    pub writeback_stalls: u64,
    /// The number of segments whose file was not ready for their first write.
    pub preparation_stalls: u64,
    /// The number of segments begun, including the first.
    pub segments: u64,
    /// The total bytes of the segments that were prepared, by zero-filling or preallocation.
    pub prepared_bytes: u64,
}

/// The log of one partition: its segments, its recent batches in memory, and its durable offset.
///
/// One thread owns the log. The hot path (`append`, `start_writes`, `written` and `read`) does not
/// allocate per record, and makes no system calls except those of the chosen commit route.
///
/// Invariants: `log_start_offset <= durable_offset <= log_end_offset`; appends go to the last
/// segment; every batch that is not durable is in memory.
#[derive(Debug)]
pub struct PartitionLog {
    pub(super) health: Health,
    pub(super) contents: Contents,
    pub(super) segments: Segments,
    pub(super) writes: Writes,
    /// The log's state in the journal, which holds the batches of all partitions of an event loop;
    /// `None` under the segments layout.
    pub(super) journaled: Option<Box<Journaled>>,
    /// Whether the log only takes a broker's batches from a journal. See
    /// [`PartitionLog::open_copy`].
    pub(super) is_copy: bool,
    pub(super) topic_id: TopicId,
    pub(super) start_offset: Offset,
    pub(super) has_files: bool,
    /// Whether the log is compacted. See [`PartitionLog::set_compacted`].
    pub(super) is_compacted: bool,
    /// Whether the log's deletion has begun, in which case the shard's storage removes its
    /// directory.
    pub(super) is_deleted: bool,
    /// The number of truncations and restarts (emptying the log to begin at another offset) so far.
    /// A disk read that was planned before one of them is stale.
    pub(super) cuts: u64,
    pub(super) confirmed: Confirmed,
    pub(super) lone_epoch: Option<LoneEpoch>,
}

impl PartitionLog {
    /// Appends one complete, valid batch with the offsets `base_offset..end_offset`.
    ///
    /// With `stamp` (on a leader), the base offset and leader epoch are written into the log's
    /// copy. Without it (on a follower), the batch must already carry them. The batch can be read
    /// at once. It is durable once [`PartitionLog::start_writes`] or [`PartitionLog::written`]
    /// returns an offset past it.
    ///
    /// # Errors
    /// [`StorageError::NotContiguous`], [`StorageError::OlderEpoch`], [`StorageError::BadBatch`]
    /// and [`StorageError::BadSpan`] reject the batch and leave the log unchanged. The other errors
    /// are [`StorageError::BatchTooLarge`], [`StorageError::Failed`] and those of
    /// [`PartitionLog::make_files`].
    pub fn append(
        &mut self,
        batch: &[u8],
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        self.append_with(batch, None, base_offset, end_offset, leader_epoch, stamp)
    }

    /// Appends like [`PartitionLog::append`], but does not copy a large batch that was received
    /// into the event loop's memory pool.
    pub(crate) fn append_received(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        let shared = self.writes.tail.may_splice(batch).then_some(batch);
        self.append_with(batch, shared, base_offset, end_offset, leader_epoch, stamp)
    }

    /// Appends `batch`. If `shared` is set, it is a reference-counted view of the same bytes, which
    /// the log may keep instead of copying them.
    pub(super) fn append_with(
        &mut self,
        batch: &[u8],
        shared: Option<&Bytes>,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        self.health.check()?;
        let header = self.contents.check(batch, base_offset, end_offset, leader_epoch, stamp)?;
        self.make_files()?;
        // A journaled log never splices (keeps a batch in its receive buffer instead of copying
        // it), because the journal needs each batch in one piece.
        let may_splice = shared.is_some() && self.journaled.is_none();
        let (position, is_spliced) = self.place(batch, may_splice, leader_epoch)?;
        debug_assert!(position >= self.segments.active().end_position, "batches never overlap");
        let spliced = shared.filter(|_| is_spliced);
        self.writes.tail.append(batch, spliced, base_offset, end_offset, |copy| {
            if stamp {
                record::stamp(copy, base_offset, leader_epoch);
            }
        });
        self.contents.append(&header, end_offset, leader_epoch);
        let active = self.segments.active_mut();
        if let Some(journaled) = &mut self.journaled {
            active.extend(position, &header, clock::wall_ms);
            journaled.undurable_bytes += batch.len();
        } else {
            active.note(base_offset, position, &header, clock::wall_ms);
            self.writes.appended(batch.len());
        }
        Ok(())
    }

    /// Returns the log start offset: the first offset that can be read.
    pub fn log_start_offset(&self) -> Offset {
        self.start_offset
    }

    /// Returns the log end offset: the offset that the next record gets.
    pub fn log_end_offset(&self) -> Offset {
        self.contents.log_end_offset
    }

    /// Returns the offset below which all records are as safe as the durability mode makes them.
    pub fn durable_offset(&self) -> Offset {
        self.writes.durable_offset
    }

    /// Returns the log's end offset, leader epochs and producer state.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Ages the state of idempotent producers by one hour.
    pub fn age_producers(&mut self) {
        self.contents.producers.age();
        self.journal_change(Change::AgeProducers);
    }

    /// Tells the producer state that no id from `first_unissued` on has been issued, so that none
    /// of those producers can have been forgotten. See [`record::Producers::bound_forgotten`].
    pub(crate) fn bound_forgotten_producers(&mut self, first_unissued: ProducerId) {
        self.contents.producers.bound_forgotten(first_unissued);
        self.journal_change(Change::BoundProducers(first_unissued));
    }

    /// Returns the number of appended bytes that are not durable yet.
    pub fn undurable_bytes(&self) -> usize {
        self.journaled.as_ref().map_or(self.writes.undurable_bytes(), |log| log.undurable_bytes)
    }

    /// Returns the number of operations in flight: commit groups (appends that are written and made
    /// durable together), and the sync for `flush.ms`.
    pub fn in_flight(&self) -> usize {
        self.groups_in_flight() + usize::from(self.writes.is_flushing())
    }

    pub(super) fn groups_in_flight(&self) -> usize {
        // Count at least one while a background task is held back, because it waits for a write of
        // the log, and while a change waits for a write of the journal.
        let awaits_journal =
            !self.is_deleted && self.journaled.as_ref().is_some_and(|log| log.has_pending_change());
        let is_waiting = awaits_journal || self.segments.background.holds_tasks();
        self.writes.in_flight().max(usize::from(is_waiting))
    }

    /// Returns the log's counters since it was opened.
    #[cfg(test)]
    pub fn stats(&self) -> LogStats {
        let Segments { begun_count, stall_count, spec, .. } = &self.segments;
        LogStats {
            preparation_stalls: *stall_count,
            segments: *begun_count,
            prepared_bytes: begun_count * spec.capacity_bytes,
            ..self.writes.stats
        }
    }

    /// Returns the total size of all segments up to their last batches, in bytes, including the
    /// padding between commit groups.
    pub fn stored_bytes(&self) -> u64 {
        self.segments.list.iter().map(|segment| segment.end_position).sum()
    }

    /// Returns the log's directory.
    pub fn directory(&self) -> &Path {
        &self.segments.directory
    }

    /// Panics if one of the log's invariants is violated. Tests and debug builds call this.
    #[cfg(test)]
    pub fn check_invariants(&self) {
        let (Contents { log_end_offset, epochs, .. }, writes) = (&self.contents, &self.writes);
        assert!(self.log_start_offset() <= writes.durable_offset, "start past durable");
        assert!(writes.durable_offset <= *log_end_offset, "durable past the end");
        let segments = &self.segments.list;
        assert!(segments.is_sorted_by(|a, b| a.base_offset < b.base_offset), "segment order");
        assert!(epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "epoch order");
        assert!(writes.tail.start_offset() <= writes.durable_offset, "evicted too early");
        writes.tail.check_invariants();
        if self.journaled.is_none() {
            writes.check_invariants();
        }
    }

    /// Makes room for `batch` at a position where recovery could not mistake a part of its payload
    /// for a batch. Returns that byte position in the active segment, and whether the batch is to
    /// be spliced (kept in its receive buffer instead of copied).
    fn place(
        &mut self,
        batch: &[u8],
        may_splice: bool,
        leader_epoch: LeaderEpoch,
    ) -> Result<(u64, bool), StorageError> {
        let base_offset = self.log_end_offset();
        // The loop runs at most twice. It rolls if part of the payload could pass for a batch of
        // this segment, and a new segment has no earlier offset that such a part could claim.
        loop {
            let fits = |position| self.segments.spec.fits(position, batch.len());
            let is_spliced = may_splice && self.writes.tail.make_room_to_splice(batch, fits);
            if !is_spliced {
                self.make_room(batch.len())?;
            }
            let (tail, segment) = (&self.writes.tail, self.segments.active().base_offset);
            let position = tail.append_position();
            let placement = Placement { segment, position, base_offset, leader_epoch };
            let previous = || tail.end_of_batch(base_offset.plus(-1));
            let is_safe = self.segments.spec.recycles() || self.journaled.is_some();
            if is_safe || !placement.has_lookalike(batch, previous) {
                return Ok((position, is_spliced));
            }
            self.roll();
        }
    }

    /// Rolls the segment, or begins a new chunk of the log's memory, so that `batch_bytes` fit.
    fn make_room(&mut self, batch_bytes: usize) -> Result<(), StorageError> {
        let (spec, segment_bytes) = (self.segments.spec, self.segments.spec.capacity_bytes);
        let fits = |position: u64| spec.fits(position, batch_bytes);
        let tail = &self.writes.tail;
        let position = match tail.has_room(batch_bytes) {
            true => tail.append_position(),
            false => tail.next_chunk_position(),
        };
        if !fits(position) {
            // A broker's topic may have segments smaller than its batches, and each such batch then
            // gets its own segment. Only a log outside a broker rejects a batch that exceeds a
            // segment.
            if !fits(0) && self.segments.background.is_standalone() && !self.is_copy {
                return Err(StorageError::BatchTooLarge { batch_bytes, segment_bytes });
            }
            self.roll();
        }
        let tail = &mut self.writes.tail;
        if !tail.has_room(batch_bytes) {
            let place = LogPosition {
                segment: self.segments.active().base_offset,
                position: tail.next_chunk_position(),
                offset: self.contents.log_end_offset,
            };
            tail.start_chunk(place, batch_bytes);
        }
        Ok(())
    }

    /// Begins a new segment, unless the active one is empty.
    #[cold]
    pub(crate) fn roll(&mut self) {
        let end = self.contents.log_end_offset;
        if self.segments.active().base_offset == end {
            return;
        }
        StorageCounters::global().mark(Counter::Rolls);
        if self.journaled.is_some() {
            self.segments.begin(end);
        } else {
            self.segments.roll(&self.contents);
            self.segments.send_seals(self.writes.durable_offset);
        }
        self.writes.tail.start_chunk(LogPosition { segment: end, position: 0, offset: end }, 0);
    }
}

/// Returns the base offset of the log's active segment.
pub fn active_segment_start(log: &PartitionLog) -> Offset {
    log.segments.active().base_offset
}

/// Returns the bytes of memory that the log's recent batches occupy.
pub fn memory_bytes(log: &PartitionLog) -> usize {
    log.writes.tail.held_bytes()
}

/// Evicts the log's oldest durable batches from memory, so that they are read from disk from now
/// on. Returns whether any were evicted.
pub fn forget_oldest(log: &mut PartitionLog) -> bool {
    log.writes.tail.forget_oldest(log.writes.durable_offset)
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        if !self.is_deleted {
            self.segments.abandon();
        }
    }
}
