//! Queues the fetched batches of one partition until the member processes them.

use std::collections::VecDeque;

use crate::kafka::record;
use crate::kafka::types::{MonotonicTime, Offset};
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::driver::payload;
use crate::load::driver::tracker::Tracker;
use crate::runtime::measure::clocks::Clocks;
use crate::runtime::measure::group::observed::Batch;

/// A partition that a member reads.
pub(super) struct Reader {
    /// The generation in which the partition was assigned to the member.
    pub(super) generation: i32,
    /// The earliest time at which the member releases the partition, if it is being revoked. The
    /// queued batches must be processed first.
    pub(super) drained_at: Option<MonotonicTime>,
    tracker: Tracker,
    taken: VecDeque<Batch>,
}

impl Reader {
    /// Creates a reader that starts at `offset`, for a partition that was assigned in `generation`.
    pub(super) fn new(offset: Offset, generation: i32) -> Reader {
        let mut tracker = Tracker::new();
        tracker.skip_to(offset);
        Reader { generation, drained_at: None, tracker, taken: VecDeque::new() }
    }

    /// Returns whether the partition is still being fetched, which ends when it is revoked.
    pub(super) fn is_reading(&self) -> bool {
        self.drained_at.is_none()
    }

    /// Returns the offset at which the next fetch begins.
    pub(super) fn next_offset(&self) -> Offset {
        self.tracker.next_offset()
    }

    /// Continues at the log start offset after an out-of-range error.
    pub(super) fn resume_at(&mut self, log_start: Offset) {
        self.tracker.resume_at(log_start);
    }

    /// Queues the response's batches that continue from the current position.
    pub(super) fn take(&mut self, partition: u32, fetched: &FetchPartitionResponse) {
        if let Some(trace) = &fetched.trace {
            self.tracker.trace(trace.clock, &trace.steps, &Clocks::default());
        }
        for chunk in &fetched.records {
            for batch in record::batches(chunk) {
                let Ok((header, range)) = batch else { return };
                // A batch that begins after the current position answers a fetch from an earlier
                // assignment of the partition, so ignore the response.
                if header.base_offset > self.next_offset() {
                    return;
                }
                let from = self.next_offset().max(header.base_offset);
                let first = record::records(&chunk[range]).ok();
                let first = first.and_then(|mut records| records.next()?.ok());
                let first = first.and_then(|first| payload::parse_header(first.value?).ok());
                let sequence = first.map_or(0, |first| first.sequence);
                let Some(received) = self.tracker.received(sequence, header.end_offset()) else {
                    continue;
                };
                self.taken.push_back(Batch {
                    partition,
                    from: from.0,
                    to: header.end_offset().0,
                    generation: self.generation,
                    due_ns: first.map_or(0, |first| first.intended.0),
                    visible_ns: received.committed.map(|at| at.0),
                });
            }
        }
    }

    /// Removes the oldest queued batch.
    pub(super) fn next(&mut self) -> Option<Batch> {
        self.taken.pop_front()
    }

    pub(super) fn has_next(&self) -> bool {
        !self.taken.is_empty()
    }
}
