//! Determines which records a partition has to send, and when a batch of them closes.
//!
//! This module implements the load mode and the batching rule (`batch.bytes`, `linger`), without
//! knowing about connections. A batch that closes while the in-flight window is full keeps growing
//! up to its size limit, and the wait counts as latency.
//!
//! A schedule is known in advance, so a batch's closing time is computed once, when the previous
//! batch is taken. That needs one timer per batch, whatever the rate. Records are generated only
//! when they are sent, so a backlog is just a position in the schedule and takes no memory.

use std::sync::Arc;
use std::time::Duration;

use crate::load::driver::partitioner::Slots;
use crate::load::driver::schedule::{Arrivals, Rate, Schedule, Share};

/// How load is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadMode {
    /// Records are due on a fixed schedule, and latency is measured from each record's intended
    /// send time.
    OpenLoop {
        /// The total rate over all partitions.
        rate: Rate,
        /// How the records are spread over time.
        arrivals: Arrivals,
    },
    /// A fixed number of single-record batches is in flight, and each response triggers the next. A
    /// slow response delays the load, so tails are understated (coordinated omission), and reports
    /// say so.
    ClosedLoop {
        /// The number of batches in flight, at least 1. It replaces the connections' in-flight
        /// limit.
        in_flight: usize,
    },
    /// Full batches are sent as fast as each connection's in-flight limit allows.
    MaxThroughput,
}

impl LoadMode {}

/// The limits of a batch, which closes when it reaches either of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batching {
    /// The most records in a batch; at least 1.
    pub records_max: u64,
    /// The longest time for which a batch stays open after its oldest record was due.
    pub linger: Duration,
}

/// One record to be put into a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The record's number among the records of all partitions. A partition's record `n` has the
    /// number `partition + n * partitions`.
    pub sequence: u64,
    /// The record's intended send time, in nanoseconds after the load began.
    pub intended_ns: u64,
}

/// The records that one partition has yet to send. All times are nanoseconds after the load began.
#[derive(Clone, Debug)]
pub struct PartitionLoad {
    share: Share,
    batching: Batching,
    /// Whether a batch closes only when a record arrives that does not fit, instead of at the last
    /// record that fits.
    closes_on_overflow: bool,
    end_ns: u64,
    taken: u64,
    source: Source,
    /// The positions in the schedule that the partitioner assigned to this partition, or `None` for
    /// round-robin.
    slots: Option<Arc<Slots>>,
}

#[expect(
    clippy::large_enum_variant,
    reason = "one per partition, and boxing would allocate at every look ahead"
)]
#[derive(Clone, Debug)]
enum Source {
    /// Records are due on a schedule. `closes_ns` is the closing time of the batch that begins at
    /// `next`, or `None` once the load has ended.
    Scheduled { next: Schedule, closes_ns: Option<u64> },
    /// Records are due whenever the in-flight window has room.
    Immediate,
}

impl PartitionLoad {
    /// Creates the load of the partition that `share` names. The load lasts for `end_ns`
    /// nanoseconds.
    #[cfg(any(test, feature = "internals"))]
    pub fn new(
        mode: LoadMode,
        batching: Batching,
        share: Share,
        seed: u64,
        end_ns: u64,
    ) -> PartitionLoad {
        PartitionLoad::with_slots(mode, batching, share, seed, end_ns, None)
    }

    /// Creates the load of the partition that `share` names, which lasts for `end_ns` nanoseconds.
    /// With `slots`, it sends the records that a partitioner assigned to the partition.
    pub(super) fn with_slots(
        mode: LoadMode,
        batching: Batching,
        share: Share,
        seed: u64,
        end_ns: u64,
        slots: Option<Arc<Slots>>,
    ) -> PartitionLoad {
        assert!(batching.records_max > 0, "a batch holds at least one record");
        let source = match mode {
            LoadMode::OpenLoop { rate, arrivals } => Source::Scheduled {
                next: Schedule::with_slots(rate, arrivals, share, seed, slots.clone()),
                closes_ns: None,
            },
            LoadMode::ClosedLoop { .. } | LoadMode::MaxThroughput => Source::Immediate,
        };
        let closes_on_overflow = false;
        let mut load =
            PartitionLoad { share, batching, closes_on_overflow, end_ns, taken: 0, source, slots };
        load.plan();
        load
    }

    /// Makes batches close as those of Kafka's producer do: a batch counts as full only when the
    /// next record does not fit.
    pub(super) fn closing_on_overflow(mut self) -> PartitionLoad {
        self.closes_on_overflow = true;
        self.plan();
        self
    }

    /// Returns whether any record is due and not yet taken at `now_ns`, even if its batch is still
    /// open.
    pub(super) fn has_due(&self, now_ns: u64) -> bool {
        match &self.source {
            Source::Scheduled { next, closes_ns } => {
                closes_ns.is_some() && next.next_ns() <= now_ns
            }
            Source::Immediate => now_ns < self.end_ns,
        }
    }

    /// Returns the time at which the next batch closes, or `None` once all batches have been taken.
    #[inline]
    pub fn closes_ns(&self, now_ns: u64) -> Option<u64> {
        match &self.source {
            Source::Scheduled { closes_ns, .. } => *closes_ns,
            Source::Immediate => (now_ns < self.end_ns).then_some(now_ns),
        }
    }

    /// Calls `put` with each record of the batch that has closed, oldest first, and moves on to the
    /// next batch. Does nothing if no batch has closed by `now_ns`.
    #[cfg(test)]
    pub fn take_batch(&mut self, now_ns: u64, mut put: impl FnMut(Due)) {
        if self.closes_ns(now_ns).is_some_and(|closes_ns| closes_ns <= now_ns) {
            self.take_keyed_batch(now_ns, |due, _| put(due));
        }
    }

    /// Takes the next batch, even if that is still open, and passes each record with its key to
    /// `put`.
    pub(super) fn take_keyed_batch(
        &mut self,
        now_ns: u64,
        mut put: impl FnMut(Due, Option<&[u8]>),
    ) {
        if !self.has_due(now_ns) {
            return;
        }
        for _ in 0..self.batching.records_max {
            let intended_ns = match &mut self.source {
                Source::Immediate => now_ns,
                Source::Scheduled { next, .. } => {
                    let intended_ns = next.next_ns();
                    if intended_ns > now_ns || intended_ns >= self.end_ns {
                        break;
                    }
                    next.advance();
                    intended_ns
                }
            };
            let sequence = u64::from(self.share.partition) + self.taken * u64::from(self.share.of);
            let key = self.slots.as_ref().and_then(|slots| slots.key(self.taken));
            self.taken += 1;
            put(Due { sequence, intended_ns }, key);
        }
        self.plan();
    }

    /// Moves the end of the load to `end_ns`. A load that was created with an end of 0 stays empty.
    pub(super) fn extend_to(&mut self, end_ns: u64) {
        if self.end_ns > 0 {
            self.end_ns = end_ns;
            self.plan();
        }
    }

    /// Returns the number of records that were due at or after `from_ns` and were never taken. This
    /// consumes the schedule.
    pub fn drain_untaken(&mut self, from_ns: u64) -> u64 {
        let Source::Scheduled { next, closes_ns } = &mut self.source else { return 0 };
        let mut untaken = 0;
        while next.next_ns() < self.end_ns {
            untaken += u64::from(next.next_ns() >= from_ns);
            next.advance();
        }
        *closes_ns = None;
        untaken
    }

    /// Computes the closing time of the batch that begins with the next record.
    fn plan(&mut self) {
        let Source::Scheduled { next, closes_ns } = &mut self.source else { return };
        let oldest_ns = next.next_ns();
        if oldest_ns >= self.end_ns {
            *closes_ns = None;
            return;
        }
        let linger_ns = u64::try_from(self.batching.linger.as_nanos()).unwrap_or(u64::MAX);
        let lingered_ns = oldest_ns.saturating_add(linger_ns);
        let closing_record = self.batching.records_max - u64::from(!self.closes_on_overflow);
        if linger_ns == 0 || closing_record == 0 {
            *closes_ns = Some(oldest_ns);
            return;
        }
        // With `closes_on_overflow`, a record scheduled after the end of the load still closes the
        // last batch, so that this batch does not linger longer than the others.
        let limit_ns =
            if self.closes_on_overflow { lingered_ns } else { lingered_ns.min(self.end_ns) };
        let full_ns = next.ahead_ns(closing_record, limit_ns);
        *closes_ns = Some(full_ns.unwrap_or(lingered_ns));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: Share = Share { partition: 0, of: 1 };
    const MS: u64 = 1_000_000;

    /// Returns an open-loop load of 1000 records per second, one each millisecond.
    fn open_loop() -> LoadMode {
        LoadMode::OpenLoop { rate: Rate::per_second(1_000.0).unwrap(), arrivals: Arrivals::Uniform }
    }

    fn load(records_max: u64, linger_ms: u64) -> PartitionLoad {
        let batching = Batching { records_max, linger: Duration::from_millis(linger_ms) };
        PartitionLoad::new(open_loop(), batching, WHOLE, 0, 100 * MS)
    }

    fn take(load: &mut PartitionLoad, now_ns: u64) -> Vec<u64> {
        let mut taken = Vec::new();
        load.take_batch(now_ns, |due| taken.push(due.intended_ns / MS));
        taken
    }

    #[test]
    fn without_linger_a_batch_closes_at_its_first_record() {
        let mut load = load(10, 0);
        assert_eq!(load.closes_ns(0), Some(0));
        assert_eq!(take(&mut load, 0), [0]);
        assert_eq!(load.closes_ns(0), Some(MS));
        assert_eq!(take(&mut load, MS / 2), Vec::<u64>::new(), "not due");
    }

    #[test]
    fn a_batch_closes_when_full_or_after_its_linger() {
        let mut by_size = load(3, 50);
        assert_eq!(by_size.closes_ns(0), Some(2 * MS), "the third record fills it");
        assert_eq!(take(&mut by_size, 2 * MS), [0, 1, 2]);
        let mut by_linger = load(10, 5);
        assert_eq!(by_linger.closes_ns(0), Some(5 * MS));
        assert_eq!(take(&mut by_linger, 5 * MS), [0, 1, 2, 3, 4, 5]);
        assert_eq!(by_linger.closes_ns(0), Some(11 * MS));
    }

    #[test]
    fn under_kafka_s_rule_the_record_that_does_not_fit_closes_a_batch() {
        let mut by_size = load(3, 50).closing_on_overflow();
        assert_eq!(by_size.closes_ns(0), Some(3 * MS));
        assert_eq!(take(&mut by_size, 3 * MS), [0, 1, 2]);
        assert!(by_size.has_due(3 * MS));
        assert_eq!(by_size.closes_ns(0), Some(6 * MS));
        assert_eq!(load(1, 50).closing_on_overflow().closes_ns(0), Some(MS));
        assert_eq!(load(1, 0).closing_on_overflow().closes_ns(0), Some(0));
    }

    #[test]
    fn a_late_batch_takes_in_what_fell_due_meanwhile_up_to_its_size() {
        let mut load = load(4, 0);
        assert_eq!(take(&mut load, 10 * MS), [0, 1, 2, 3]);
        assert_eq!(take(&mut load, 10 * MS), [4, 5, 6, 7]);
        assert_eq!(take(&mut load, 10 * MS), [8, 9, 10]);
        assert_eq!(load.closes_ns(0), Some(11 * MS));
    }

    #[test]
    fn nothing_is_due_from_the_end_on_and_what_was_not_taken_is_counted() {
        let mut load = load(60, 0);
        assert_eq!(take(&mut load, 1_000 * MS).len(), 60);
        assert_eq!(load.clone().drain_untaken(70 * MS), 30);
        assert_eq!(load.clone().drain_untaken(0), 40);
        assert_eq!(take(&mut load, 1_000 * MS).len(), 40);
        assert_eq!(load.closes_ns(2_000 * MS), None);
        assert_eq!(load.drain_untaken(0), 0);
    }

    #[test]
    fn sequences_are_dealt_like_the_schedule() {
        let batching = Batching { records_max: 3, linger: Duration::ZERO };
        let share = Share { partition: 1, of: 4 };
        let mut load = PartitionLoad::new(LoadMode::MaxThroughput, batching, share, 0, 100 * MS);
        let mut taken = Vec::new();
        load.take_batch(7 * MS, |due| taken.push((due.sequence, due.intended_ns)));
        assert_eq!(taken, [(1, 7 * MS), (5, 7 * MS), (9, 7 * MS)]);
        assert_eq!(load.closes_ns(99 * MS), Some(99 * MS));
        assert_eq!(load.closes_ns(100 * MS), None);
    }
}
