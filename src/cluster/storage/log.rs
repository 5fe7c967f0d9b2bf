//! The state of one partition's log, and the append.

use std::path::Path;

use bytes::Bytes;

use crate::kafka::record;
use crate::kafka::types::{LeaderEpoch, Offset, ProducerId, TopicId};
use crate::runtime::measure::clock;

use super::StorageError;
use super::background::tasks::Confirmed;
use super::contents::Contents;
use super::format::lookalike::Placement;
use super::health::Health;
use super::journaled::Journaled;
use super::memory::tail_chunk::LogPosition;
use super::recovery::lone_epoch::LoneEpoch;
use super::segments::Segments;
use super::write::Writes;

/// What a log has done since it was opened. Counts only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Commit groups issued.
    pub groups: u64,
    /// Bytes of batches in them.
    pub payload_bytes: u64,
    /// Bytes that filled groups up to the block.
    pub padding_bytes: u64,
    /// Syncs and synced writes issued for commit groups and `flush.ms`.
    pub syncs: u64,
    /// Buffered writes that kept the shard longer than 1 ms: the kernel made the writer wait.
    pub writeback_stalls: u64,
    /// Segments whose file was not ready for their first write.
    pub preparation_stalls: u64,
    /// Segments begun, the first included.
    pub segments: u64,
    /// Bytes of segments prepared (written full of zeros, or reserved).
    pub prepared_bytes: u64,
}

/// The log of one partition: memory, segments, and what of it is durable.
///
/// One thread owns it. Hot path: `append`, `start_writes`, `written` and `read` do not allocate per
/// record, and make no system call but those of the write route chosen.
///
/// Invariants: `log_start_offset <= durable_offset <= log_end_offset`; the last segment is the one
/// appended to; what is not durable is in memory.
#[derive(Debug)]
pub struct PartitionLog {
    pub(super) health: Health,
    pub(super) contents: Contents,
    pub(super) segments: Segments,
    pub(super) writes: Writes,
    /// Set under the journal layout.
    pub(super) journaled: Option<Box<Journaled>>,
    pub(super) topic_id: TopicId,
    pub(super) start_offset: Offset,
    pub(super) has_files: bool,
    /// See [`PartitionLog::set_compacted`].
    pub(super) is_compacted: bool,
    /// The shard's storage removes its directory.
    pub(super) is_deleted: bool,
    /// Truncations and restarts so far: a disk read from before one is stale.
    pub(super) cuts: u64,
    pub(super) confirmed: Confirmed,
    pub(super) lone_epoch: Option<LoneEpoch>,
}

impl PartitionLog {
    /// Takes one batch, whole and valid, with `base_offset..end_offset` as its offsets. `stamp`
    /// (leader) writes base offset and leader epoch into the log's copy; without it (follower) the
    /// batch must carry them already.
    ///
    /// The batch can be read from now on; it is durable once [`PartitionLog::start_writes`] or
    /// [`PartitionLog::written`] says so.
    ///
    /// Errors: none of the first four changes the log.
    /// [`StorageError::NotContiguous`], [`StorageError::OlderEpoch`],
    /// [`StorageError::BadBatch`] or [`StorageError::BadSpan`] (a batch that is not what the caller
    /// says), [`StorageError::BatchTooLarge`]; those of [`PartitionLog::make_files`];
    /// [`StorageError::Failed`].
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

    /// As [`PartitionLog::append`]. A large batch that was received into the shard's memory stays there.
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

    /// `shared` is the same batch, if the log may keep its memory.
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
        // The journal takes its batches from the tail in one piece.
        let may_splice = shared.is_some() && self.journaled.is_none();
        let (position, is_spliced) = self.place(batch, may_splice, leader_epoch)?;
        let spliced = shared.filter(|_| is_spliced);
        self.writes.tail.append(batch, spliced, base_offset, end_offset, |copy| {
            if stamp {
                record::stamp(copy, base_offset, leader_epoch);
            }
        });
        self.segments.active_mut().note(base_offset, position, &header, clock::wall_ms);
        self.contents.append(&header, end_offset, leader_epoch);
        match &mut self.journaled {
            Some(journaled) => journaled.appended(batch.len()),
            None => self.writes.appended(batch.len()),
        }
        Ok(())
    }

    /// First offset kept.
    pub fn log_start_offset(&self) -> Offset {
        self.start_offset
    }

    /// Offset the next record gets.
    pub fn log_end_offset(&self) -> Offset {
        self.contents.log_end_offset
    }

    /// Everything below is as safe as the durability mode makes it.
    pub fn durable_offset(&self) -> Offset {
        self.writes.durable_offset
    }

    /// What its batches add up to.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Another hour has passed for them.
    pub fn age_producers(&mut self) {
        self.contents.producers.age();
    }

    /// See [`record::Producers::bound_forgotten`].
    pub(crate) fn bound_forgotten_producers(&mut self, first_unissued: ProducerId) {
        self.contents.producers.bound_forgotten(first_unissued);
    }

    /// Bytes appended that are not durable yet.
    pub fn undurable_bytes(&self) -> usize {
        self.journaled.as_ref().map_or(self.writes.undurable_bytes(), |log| log.undurable_bytes)
    }

    /// Operations whose completion is still to come: commit groups, and the sync of `flush.ms`.
    pub fn in_flight(&self) -> usize {
        self.groups_in_flight() + usize::from(self.writes.is_flushing())
    }

    pub(super) fn groups_in_flight(&self) -> usize {
        // A held task waits for a journal group, if not for one of these.
        self.writes.in_flight().max(usize::from(self.segments.background.holds_tasks()))
    }

    /// What it did so far.
    pub fn stats(&self) -> LogStats {
        let Segments { begun_count, stall_count, spec, .. } = &self.segments;
        LogStats {
            preparation_stalls: *stall_count,
            segments: *begun_count,
            prepared_bytes: begun_count * spec.capacity_bytes,
            ..self.writes.stats
        }
    }

    /// Bytes of all segments up to their last batches, padding between commit groups included.
    pub fn stored_bytes(&self) -> u64 {
        self.segments.list.iter().map(|segment| segment.end_position).sum()
    }

    /// Where the log lives.
    pub fn directory(&self) -> &Path {
        &self.segments.directory
    }

    /// Panics if the log's own rules are broken; for tests and debug builds.
    pub fn check_invariants(&self) {
        let (Contents { log_end_offset, epochs, .. }, writes) = (&self.contents, &self.writes);
        assert!(self.log_start_offset() <= writes.durable_offset, "start past durable");
        assert!(writes.durable_offset <= *log_end_offset, "durable past the end");
        let segments = &self.segments.list;
        assert!(segments.is_sorted_by(|a, b| a.base_offset < b.base_offset), "segment order");
        assert!(epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "epoch order");
        assert!(writes.tail.start_offset() <= self.evictable_offset(), "evicted too early");
        writes.tail.check_invariants();
        if self.journaled.is_none() {
            writes.check_invariants();
        }
    }

    /// Batches below are durable and can be read from the files.
    pub(super) fn evictable_offset(&self) -> Offset {
        let durable = self.writes.durable_offset;
        self.journaled.as_ref().map_or(durable, |log| log.written_offset.min(durable))
    }

    /// Makes room for the next batch where its payload cannot be taken for a batch. Gives its
    /// position in the active segment, and whether the room is for splicing it.
    fn place(
        &mut self,
        batch: &[u8],
        may_splice: bool,
        leader_epoch: LeaderEpoch,
    ) -> Result<(u64, bool), StorageError> {
        let base_offset = self.log_end_offset();
        // Twice at most: a new segment has no earlier offset.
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
            if self.segments.spec.recycles() || !placement.has_lookalike(batch, previous) {
                return Ok((position, is_spliced));
            }
            self.roll();
        }
    }

    /// Rolls the segment or begins a chunk so that `batch_bytes` fit.
    fn make_room(&mut self, batch_bytes: usize) -> Result<(), StorageError> {
        let (spec, segment_bytes) = (self.segments.spec, self.segments.spec.capacity_bytes);
        let fits = |position: u64| spec.fits(position, batch_bytes);
        let tail = &self.writes.tail;
        let position = match tail.has_room(batch_bytes) {
            true => tail.append_position(),
            false => tail.next_chunk_position(),
        };
        if !fits(position) {
            // A broker's topic may have segments smaller than its batches: each gets its own.
            if !fits(0) && self.segments.background.is_standalone() && self.journaled.is_none() {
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
        self.segments.roll(&self.contents);
        self.write_behind();
        self.segments.send_seals(self.writes.durable_offset);
        self.writes.tail.start_chunk(LogPosition { segment: end, position: 0, offset: end }, 0);
    }
}

/// First offset of the segment that still grows.
pub fn active_segment_start(log: &PartitionLog) -> Offset {
    log.segments.active().base_offset
}

/// Bytes of memory that a log's recent batches take.
pub fn memory_bytes(log: &PartitionLog) -> usize {
    log.writes.tail.held_bytes()
}

/// Gives memory back: the oldest batches there, if they are durable, are read from disk from now on. Gives
/// whether there were any.
pub fn forget_oldest(log: &mut PartitionLog) -> bool {
    if log.writes.tail.is_held_by_unissued() && !log.is_deleted {
        log.write_behind();
    }
    log.writes.tail.forget_oldest(log.evictable_offset())
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        if !self.is_deleted {
            self.segments.abandon();
        }
    }
}
