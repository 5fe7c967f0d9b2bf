//! The records of one partition on their way through a member: fetched, taken, processed.

use std::collections::VecDeque;

use crate::driver::payload;
use crate::driver::tracker::Tracker;
use crate::measure::clocks::Clocks;
use crate::measure::group::observed::Batch;
use crate::record;
use crate::types::{MonotonicTime, Offset};
use crate::wire::FetchPartitionResponse;

/// A partition that a member reads.
pub(super) struct Reader {
    /// The generation that gave it to the member.
    pub(super) generation: i32,
    /// When what a stop asks for is done, once nothing is left of what was taken.
    pub(super) drained_at: Option<MonotonicTime>,
    tracker: Tracker,
    taken: VecDeque<Batch>,
}

impl Reader {
    /// Reads from `offset` on, by the assignment of `generation`.
    pub(super) fn new(offset: Offset, generation: i32) -> Reader {
        let mut tracker = Tracker::new();
        tracker.skip_to(offset);
        Reader { generation, drained_at: None, tracker, taken: VecDeque::new() }
    }

    /// Whether it takes records.
    pub(super) fn is_reading(&self) -> bool {
        self.drained_at.is_none()
    }

    /// Where the next fetch begins.
    pub(super) fn next_offset(&self) -> Offset {
        self.tracker.next_offset()
    }

    /// Its position is out of range: it goes on at the log's start.
    pub(super) fn resume_at(&mut self, log_start: Offset) {
        self.tracker.resume_at(log_start);
    }

    /// Takes the batches of an answer that come next.
    pub(super) fn take(&mut self, partition: u32, fetched: &FetchPartitionResponse) {
        if let Some(trace) = &fetched.trace {
            self.tracker.trace(trace.clock, &trace.steps, &Clocks::default());
        }
        for chunk in &fetched.records {
            for batch in record::batches(chunk) {
                let Ok((header, range)) = batch else { return };
                // An answer to a fetch from before the partition was here last.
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

    /// The oldest batch that is taken and not processed.
    pub(super) fn next(&mut self) -> Option<Batch> {
        self.taken.pop_front()
    }

    /// Whether [`Reader::next`] has one.
    pub(super) fn has_next(&self) -> bool {
        !self.taken.is_empty()
    }
}
