//! Whose turn it is on one connection: of the partitions that have something to send the one that
//! was served longest ago, found without looking at the others.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use crate::types::MonotonicTime;

/// A partition's place in [`Turns`], which it keeps itself.
pub(super) type Turn = (MonotonicTime, u64);

/// When each partition has something to send. One that has moved back stays until its time has come, and
/// is looked at in vain.
#[derive(Debug, Default)]
pub(super) struct Turns {
    order: BTreeSet<(Turn, usize)>,
    /// Of those with one time, who came first is first.
    count: u64,
}

impl Turns {
    /// `partition` has something to send by `at`.
    pub(super) fn set(&mut self, partition: usize, known: &mut Option<Turn>, at: MonotonicTime) {
        if known.is_some_and(|(known, _)| known <= at) {
            return;
        }
        self.count += 1;
        if let Some(turn) = known.replace((at, self.count)) {
            self.order.remove(&(turn, partition));
        }
        self.order.insert(((at, self.count), partition));
    }

    /// When [`Turns::take`] has one.
    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.order.first().map(|((at, _), _)| *at)
    }

    /// Places given so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// The first partition whose time has come by `now`, if its place is among the first `count` given; it
    /// has none any more.
    pub(super) fn take(&mut self, now: MonotonicTime, count: u64) -> Option<usize> {
        let is_taken = |((at, number), _): &&(Turn, usize)| *at <= now && *number <= count;
        let &(turn, partition) = self.order.first().filter(is_taken)?;
        self.order.remove(&(turn, partition));
        Some(partition)
    }

    /// The first entry after `previous` whose time is at most `until` and whose place is among the
    /// first `count` given. It keeps its place.
    pub(super) fn after(
        &self,
        previous: Option<(Turn, usize)>,
        until: MonotonicTime,
        count: u64,
    ) -> Option<(Turn, usize)> {
        let later = self.order.range((previous.map_or(Unbounded, Excluded), Unbounded)).copied();
        later.take_while(|((at, _), _)| *at <= until).find(|((_, number), _)| *number <= count)
    }

    /// Removes the place of `partition`.
    pub(super) fn remove(&mut self, partition: usize, turn: Turn) {
        self.order.remove(&(turn, partition));
    }

    /// Nobody has a place any more.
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
