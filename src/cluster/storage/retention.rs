//! Raises a log's start offset and deletes the segments below it, for retention and DeleteRecords.

use super::background::tasks::Task;
use super::format::log_start::LogStart;
use super::journal::format::Change;
use super::segment::Segment;
use super::write::mode::SEGMENT_BYTES_MAX;
use super::{PartitionLog, StorageError};
use crate::kafka::types::Offset;
use crate::runtime::engine::Io;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// The facts about a segment that retention needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentSummary {
    /// The offset of the segment's first record.
    pub base_offset: Offset,
    /// The offset after the segment's last record.
    pub end_offset: Offset,
    /// The bytes used, not counting preallocated space.
    pub bytes: u64,
    /// The largest record timestamp, or the time of the last write if the records have none, in
    /// milliseconds since the Unix epoch.
    pub largest_timestamp_ms: i64,
}

impl PartitionLog {
    /// Returns a summary of each segment, oldest first.
    pub(crate) fn segment_summaries(&self) -> Vec<SegmentSummary> {
        let summary = |(at, segment): (usize, &Segment)| SegmentSummary {
            base_offset: segment.base_offset,
            end_offset: self.segments.end_offset(at, self.log_end_offset()),
            bytes: segment.end_position,
            largest_timestamp_ms: segment.largest_timestamp_ms,
        };
        self.segments.list.iter().enumerate().map(summary).collect()
    }

    /// Sets the size at which segments roll, the active one included.
    pub(crate) fn set_segment_bytes(&mut self, bytes: u64) {
        let spec = &mut self.segments.spec;
        let bytes = bytes.clamp(spec.block_bytes as u64, SEGMENT_BYTES_MAX);
        spec.capacity_bytes = bytes - bytes % spec.block_bytes as u64;
    }

    /// Sets whether the log is compacted, which decides how much is synced before old records are
    /// deleted.
    ///
    /// A compacted log has copied its live keys to its end, so all of it must be synced first. Any
    /// other log is synced only up to its new start, because a sync of the active segment delays
    /// appends.
    pub(crate) fn set_compacted(&mut self, is_compacted: bool) {
        self.is_compacted = is_compacted;
    }

    /// Raises the log start offset to `to`, but at most to the durable offset. A background task
    /// stores the new offset and removes the segments that lie wholly below it.
    ///
    /// # Errors
    /// [`StorageError::Failed`] if the log is offline.
    pub(crate) fn advance_log_start(
        &mut self,
        io: &mut dyn Io,
        to: Offset,
    ) -> Result<(), StorageError> {
        self.health.check()?;
        self.expire_below(to.min(self.durable_offset()));
        self.segments.close_unused(io);
        Ok(())
    }

    pub(super) fn expire_below(&mut self, to: Offset) {
        if to <= self.start_offset {
            return;
        }
        if to == self.log_end_offset() {
            self.roll();
        }
        self.start_offset = to;
        let segments = &mut self.segments;
        let count = segments.holding(to);
        let expired = segments.remove(..count);
        segments.has_expired |= count > 0;
        let first_segment = segments.list[0].base_offset;
        self.contents.forget_epochs_below(first_segment);
        if self.journaled.is_some() {
            expired.iter().for_each(|_| StorageCounters::global().mark(Counter::Deletions));
            return self.journal_change(Change::LogStart(to));
        }
        let mut unsealed = segments.unsealed();
        unsealed.retain(|&segment| self.is_compacted || segment == first_segment);
        let start = LogStart { offset: to, first_segment: Some(first_segment) };
        let capacity_bytes = segments.spec.capacity_bytes;
        segments.background.supersede_start();
        segments.background.push(Task::AdvanceStart { start, unsealed, expired, capacity_bytes });
        self.confirm_changes();
    }
}
