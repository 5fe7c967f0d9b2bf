//! Tracks the batches that one partition's consumer has yet to receive, and their commit times.
//!
//! Matches sent batches with fetched ones and with the leader's high watermark trace. It does no
//! parsing and no I/O.
//!
//! Hot path: no allocation once the queues have grown to the largest backlog.

use std::collections::VecDeque;

use crate::kafka::types::{Acks, ClockId, HighWatermarkStep, MonotonicTime, Offset};
use crate::load::driver::labels::Labels;
use crate::runtime::measure::clock;
use crate::runtime::measure::clocks::Clocks;
use crate::runtime::measure::dues::Dues;

/// The most batches by which a consumer may be behind. Beyond that the oldest are forgotten, and
/// count as never consumed.
///
/// A full queue takes 40 MiB per partition, plus the intended send times of the records in batches
/// whose records were due at different times.
const SENT_MAX: usize = 1 << 20;

/// A batch that was sent, and that the consumer has not yet received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sent {
    first_sequence: u64,
    /// The intended send times of the batch's records.
    pub dues: Dues,
    /// The time at which the batch was first sent.
    pub at: MonotonicTime,
}

/// The consumer's state for one partition.
///
/// Invariant: the high watermarks in `steps` increase, and all are above the end of the last batch
/// received.
#[derive(Debug)]
pub struct Tracker {
    next_offset: Offset,
    acknowledged_end: Offset,
    sent: VecDeque<Sent>,
    /// The highest sequence number with which a received batch began.
    last_received: Option<u64>,
    pub(super) labels: Labels,
    steps: VecDeque<HighWatermarkStep>,
    clock: ClockId,
    /// Whether a leader has reported the times at which its high watermark advanced, on this host's
    /// clock or on one whose offset is known.
    is_traced: bool,
    /// Whether retention has just deleted records that the consumer had not read, so that older
    /// batches will never arrive. The flag is cleared when the next batch is received.
    is_overtaken: bool,
}

/// What is known about a batch at the moment when the consumer receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The matching sent batch. It is `None` for a duplicate, for a batch of another load, and for
    /// one that was forgotten because the consumer fell too far behind.
    pub sent: Option<Sent>,
    /// When the high watermark passed the batch, if the leader reported it.
    pub committed: Option<MonotonicTime>,
}

impl Tracker {
    /// Creates the state of a consumer at the start of an empty partition.
    pub fn new() -> Tracker {
        Tracker {
            next_offset: Offset::ZERO,
            acknowledged_end: Offset::ZERO,
            sent: VecDeque::new(),
            last_received: None,
            labels: Labels::default(),
            steps: VecDeque::new(),
            clock: clock::clock_id(),
            is_traced: false,
            is_overtaken: false,
        }
    }

    /// Returns the offset from which to fetch next.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Records that the batch that begins with `first_sequence` was first sent at `at`.
    pub fn sent(&mut self, first_sequence: u64, dues: Dues, at: MonotonicTime) {
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }
        // Several producer threads may report their batches out of order, so the entry is inserted
        // by the sequence number of its first record.
        let later = self.sent.iter().rev().take_while(|sent| sent.first_sequence > first_sequence);
        let place = self.sent.len() - later.count();
        match place.checked_sub(1).map(|before| &mut self.sent[before]) {
            // If a batch was split for being too large, its first half begins with the same
            // sequence number, and the half's entry replaces that of the whole batch.
            Some(whole) if whole.first_sequence == first_sequence => whole.dues = dues,
            _ => self.sent.insert(place, Sent { first_sequence, dues, at }),
        }
    }

    /// Records that everything below the offset `end` is acknowledged, so the consumer must wait
    /// for it.
    pub fn acknowledged(&mut self, end: Offset) {
        self.acknowledged_end = self.acknowledged_end.max(end);
    }

    /// Returns the offset after the last record that was acknowledged or received.
    pub(super) fn end_offset(&self) -> Offset {
        self.next_offset.max(self.acknowledged_end)
    }

    /// Returns whether the consumer has received every acknowledged record.
    pub fn has_all_acknowledged(&self) -> bool {
        self.next_offset >= self.acknowledged_end
    }

    /// Returns whether the consumer has received every batch that was sent. Under `acks=0`, where
    /// nothing is acknowledged, this is what the load generator waits for after the load.
    pub fn has_all_sent(&self) -> bool {
        self.sent.is_empty()
    }

    /// Returns the intended send time of the oldest batch that the consumer still awaits. A batch
    /// that later ones have overtaken is lost or failed, and so is not awaited.
    pub(super) fn oldest_awaited(&self, acks: Acks) -> Option<MonotonicTime> {
        let next = self.sent.iter().find(|sent| Some(sent.first_sequence) > self.last_received)?;
        (acks == Acks::None || !self.has_all_acknowledged()).then(|| next.dues.oldest())
    }

    /// Returns whether a leader has reported the times at which its high watermark advanced.
    /// Otherwise the consumer's receipt is the only evidence of a commit.
    pub fn is_traced(&self) -> bool {
        self.is_traced
    }

    /// Adds the times at which the high watermark advanced (`steps`), as a fetch response reports
    /// them. Call this before the response's batches are handled. Steps that are already known are
    /// skipped, as are those on a clock that is neither this host's nor in `others`.
    pub fn trace(&mut self, clock: ClockId, steps: &[HighWatermarkStep], others: &Clocks) {
        let own = self.clock;
        let here = |at| if clock == own { Some(at) } else { others.here(clock, at) };
        self.is_traced |= here(MonotonicTime::ZERO).is_some();
        for step in steps {
            let Some(at) = here(step.at) else { return };
            let last = self.steps.back().map_or(self.next_offset, |last| last.high_watermark);
            if step.high_watermark > last {
                self.steps.push_back(HighWatermarkStep { at, ..*step });
            }
        }
    }

    /// Records the receipt of the batch that starts with `first_sequence` and ends at `end`.
    /// Returns `None` for a batch below the fetch offset, which a response may include.
    pub fn received(&mut self, first_sequence: u64, end: Offset) -> Option<Received> {
        if end <= self.next_offset {
            return None;
        }
        self.next_offset = end;
        self.last_received = self.last_received.max(Some(first_sequence));
        if std::mem::take(&mut self.is_overtaken) {
            self.sent.retain(|sent| sent.first_sequence >= first_sequence);
        }
        while self.steps.front().is_some_and(|step| step.high_watermark < end) {
            self.steps.pop_front();
        }
        let committed = self.steps.front().map(|step| step.at);
        while self.steps.front().is_some_and(|step| step.high_watermark <= end) {
            self.steps.pop_front();
        }
        Some(Received { sent: self.take_sent(first_sequence), committed })
    }

    /// Restarts from offset 0 after a truncation, as with `auto.offset.reset = earliest`. Earlier
    /// acknowledgements are no longer awaited.
    pub fn restart(&mut self) {
        self.next_offset = Offset::ZERO;
        self.acknowledged_end = Offset::ZERO;
        self.steps.clear();
    }

    /// Continues at the log start offset after an out-of-range error.
    pub(super) fn resume_at(&mut self, log_start: Offset) {
        self.is_overtaken = log_start > self.next_offset;
        if !self.is_overtaken {
            self.restart();
        }
        self.labels.expire(log_start);
        self.skip_to(log_start);
    }

    /// Advances the fetch offset to `end`, past records that this load did not write.
    pub fn skip_to(&mut self, end: Offset) {
        self.next_offset = self.next_offset.max(end);
    }

    /// Removes and returns the entry of the batch that begins with `first_sequence`. Earlier
    /// entries stay, because retried batches arrive out of order. The queue is sorted by sequence.
    fn take_sent(&mut self, first_sequence: u64) -> Option<Sent> {
        let index =
            self.sent.binary_search_by_key(&first_sequence, |sent| sent.first_sequence).ok()?;
        self.sent.remove(index)
    }
}

impl Default for Tracker {
    fn default() -> Tracker {
        Tracker::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(high_watermark: i64, at: u64) -> HighWatermarkStep {
        HighWatermarkStep { high_watermark: Offset(high_watermark), at: MonotonicTime(at) }
    }

    fn committed(tracker: &mut Tracker, sequence: u64, end: i64) -> Option<u64> {
        tracker.received(sequence, Offset(end)).unwrap().committed.map(|at| at.0)
    }

    #[test]
    fn a_batch_is_committed_by_the_first_step_that_passes_it() {
        let mut tracker = Tracker::new();
        tracker.trace(
            clock::clock_id(),
            &[step(3, 10), step(6, 20), step(9, 30)],
            &Clocks::default(),
        );
        assert_eq!(committed(&mut tracker, 0, 2), Some(10));
        assert_eq!(committed(&mut tracker, 1, 3), Some(10));
        assert_eq!(committed(&mut tracker, 2, 4), Some(20));
        assert_eq!(committed(&mut tracker, 3, 9), Some(30));
        assert_eq!(committed(&mut tracker, 4, 10), None, "not told");
    }

    #[test]
    fn steps_told_twice_count_once_and_other_clocks_not_at_all() {
        let mut tracker = Tracker::new();
        tracker.trace(clock::clock_id(), &[step(3, 10), step(6, 20)], &Clocks::default());
        tracker.trace(
            clock::clock_id(),
            &[step(3, 11), step(6, 21), step(9, 30)],
            &Clocks::default(),
        );
        tracker.trace(ClockId(clock::clock_id().0 ^ 1), &[step(12, 40)], &Clocks::default());
        assert_eq!(committed(&mut tracker, 0, 6), Some(20));
        assert_eq!(committed(&mut tracker, 1, 9), Some(30));
        assert_eq!(committed(&mut tracker, 2, 12), None);
    }

    #[test]
    fn a_batch_counts_once_and_only_if_it_was_sent() {
        let mut tracker = Tracker::new();
        for (sequence, at) in [(0, 1), (3, 2), (6, 3)] {
            let dues = Dues::together(MonotonicTime(at - 1), 3);
            tracker.sent(sequence, dues, MonotonicTime(at));
        }
        let sent = |received: Option<Received>| received.map(|got| got.sent.map(|sent| sent.at));
        assert_eq!(sent(tracker.received(3, Offset(3))), Some(Some(MonotonicTime(2))));
        assert_eq!(sent(tracker.received(3, Offset(3))), None, "below the fetched offset");
        assert_eq!(sent(tracker.received(3, Offset(6))), Some(None), "a duplicate");
        assert_eq!(sent(tracker.received(0, Offset(9))), Some(Some(MonotonicTime(1))));
        assert!(!tracker.has_all_sent());
        assert_eq!(sent(tracker.received(6, Offset(12))), Some(Some(MonotonicTime(3))));
        assert!(tracker.has_all_sent());
    }

    #[test]
    fn a_consumer_that_retention_overtakes_waits_only_for_what_is_left() {
        let mut tracker = Tracker::new();
        for sequence in [0, 3, 6] {
            tracker.sent(sequence, Dues::together(MonotonicTime(1), 3), MonotonicTime(2));
        }
        tracker.acknowledged(Offset(9));
        tracker.resume_at(Offset(6));
        assert_eq!((tracker.next_offset(), tracker.has_all_acknowledged()), (Offset(6), false));
        tracker.received(6, Offset(9));
        assert!(tracker.has_all_acknowledged() && tracker.has_all_sent());
        tracker.resume_at(Offset(3));
        assert_eq!(tracker.next_offset(), Offset(3), "the log was truncated");
    }

    #[test]
    fn only_what_can_still_arrive_is_awaited() {
        let mut tracker = Tracker::new();
        for sequence in [0, 3, 6] {
            let at = MonotonicTime(sequence);
            tracker.sent(sequence, Dues::together(at, 3), at);
        }
        tracker.received(3, Offset(3));
        assert_eq!(tracker.oldest_awaited(Acks::Leader), None, "the last batch failed");
        tracker.acknowledged(Offset(6));
        assert_eq!(tracker.oldest_awaited(Acks::Leader), Some(MonotonicTime(6)));
    }

    #[test]
    fn the_consumer_is_done_at_the_acknowledged_end() {
        let mut tracker = Tracker::new();
        assert!(tracker.has_all_acknowledged());
        tracker.acknowledged(Offset(4));
        assert!(!tracker.has_all_acknowledged());
        tracker.received(0, Offset(4));
        assert!(tracker.has_all_acknowledged());
        tracker.skip_to(Offset(2));
        assert_eq!(tracker.next_offset(), Offset(4));
        tracker.restart();
        assert_eq!(tracker.next_offset(), Offset(0));
        assert!(tracker.has_all_acknowledged(), "what is lost is not waited for");
    }
}
