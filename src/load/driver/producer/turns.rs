//! A queue of one connection's partitions, ordered by when they have something to send.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use crate::kafka::types::MonotonicTime;

/// A partition's key in [`Turns`], which consists of its send time and its insertion number. Each
/// partition stores its own key.
pub(super) type Turn = (MonotonicTime, u64);

/// The queue of one connection's partitions, ordered by send time.
///
/// An entry is only ever moved to an earlier time. If a partition's send time is postponed, its
/// stale entry comes up once with nothing to send.
#[derive(Debug, Default)]
pub(super) struct Turns {
    order: BTreeSet<(Turn, usize)>,
    /// The number of insertions so far. Each entry gets the next number, so that equal times are
    /// served first in, first out.
    count: u64,
}

impl Turns {
    /// Schedules `partition` for `at`, unless it is already scheduled earlier.
    pub(super) fn set(&mut self, partition: usize, known: &mut Option<Turn>, at: MonotonicTime) {
        if known.is_some_and(|(known, _)| known <= at) {
            return;
        }
        self.count += 1;
        if let Some(turn) = known.replace((at, self.count)) {
            self.remove(partition, turn);
        }
        self.order.insert(((at, self.count), partition));
    }

    /// Returns the earliest scheduled time.
    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.order.first().map(|((at, _), _)| *at)
    }

    /// Returns the number of insertions so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Removes and returns the partition with the earliest send time, if that time is not after
    /// `now` and the partition's entry was among the first `count` insertions into the queue.
    pub(super) fn take(&mut self, now: MonotonicTime, count: u64) -> Option<usize> {
        let is_taken = |((at, number), _): &&(Turn, usize)| *at <= now && *number <= count;
        let &(turn, partition) = self.order.first().filter(is_taken)?;
        self.order.remove(&(turn, partition));
        Some(partition)
    }

    /// Returns the first entry after `previous` that is due by `until` and was among the first
    /// `count` insertions.
    pub(super) fn after(
        &self,
        previous: Option<(Turn, usize)>,
        until: MonotonicTime,
        count: u64,
    ) -> Option<(Turn, usize)> {
        let later = self.order.range((previous.map_or(Unbounded, Excluded), Unbounded)).copied();
        later.take_while(|((at, _), _)| *at <= until).find(|((_, number), _)| *number <= count)
    }

    pub(super) fn remove(&mut self, partition: usize, turn: Turn) {
        let was_queued = self.order.remove(&(turn, partition));
        debug_assert!(was_queued, "the turn that a partition stores is in its connection's queue");
    }

    pub(super) fn clear(&mut self) {
        self.order.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_longest_is_first_and_who_was_served_last() {
        let (mut turns, mut known) = (Turns::default(), [None; 3]);
        let at = MonotonicTime;
        for (partition, due) in [(0, 5), (1, 5), (2, 4), (2, 9), (1, 7)] {
            turns.set(partition, &mut known[partition], at(due));
        }
        assert_eq!((turns.next(), turns.take(at(3), u64::MAX)), (Some(at(4)), None));
        let mut served = Vec::new();
        while served.len() < 7 {
            let partition = turns.take(at(5), u64::MAX).expect("all are due");
            known[partition] = None;
            turns.set(partition, &mut known[partition], at(5));
            served.push(partition);
        }
        assert_eq!(served, [2, 0, 1, 2, 0, 1, 2]);
        turns.set(0, &mut known[0], at(1));
        assert_eq!(turns.take(at(1), u64::MAX), Some(0), "it has moved forward");
    }
}
