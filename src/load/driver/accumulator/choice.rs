//! Draws the sticky partitioner's next partition, and favours partitions with short queues so as to
//! avoid slow brokers (KIP-794).
//!
//! A partition's weight is one more than the number of batches by which its queue is shorter than
//! the longest. Rejection sampling avoids summing the weights: a partition is drawn uniformly, and
//! accepted with a probability proportional to its weight.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::kafka::types::BrokerId;

#[derive(Debug)]
pub(super) struct Choice {
    /// The partitions that have a leader, or all if none has.
    available: Vec<usize>,
    /// The number of unsent batches of each partition, or `None` if it has not had a batch yet.
    lengths: Vec<Option<usize>>,
    /// The number of partitions that have not had a batch yet. As in the Java client, draws are
    /// uniform until there are none.
    unused: usize,
    /// The number of partitions whose queue has each length, indexed by length up to the longest.
    counts: Vec<usize>,
    shortest: usize,
}

impl Choice {
    pub(super) fn new(partitions: usize) -> Choice {
        Choice {
            available: (0..partitions).collect(),
            lengths: vec![None; partitions],
            unused: partitions,
            counts: vec![partitions],
            shortest: 0,
        }
    }

    pub(super) fn set_leaders(&mut self, leaders: &[Option<BrokerId>]) {
        assert_eq!(leaders.len(), self.lengths.len(), "a view has an entry for every partition");
        let has_none = leaders.iter().all(Option::is_none);
        self.available.clear();
        self.available
            .extend((0..leaders.len()).filter(|index| has_none || leaders[*index].is_some()));
    }

    pub(super) fn set_length(&mut self, partition: usize, length: usize) {
        let before = self.lengths[partition].replace(length);
        self.unused -= usize::from(before.is_none());
        self.counts.resize(self.counts.len().max(length + 1), 0);
        self.counts[before.unwrap_or(0)] -= 1;
        self.counts[length] += 1;
        while self.counts.last() == Some(&0) {
            self.counts.pop();
        }
        self.shortest = self.shortest.min(length);
        while self.counts[self.shortest] == 0 {
            self.shortest += 1;
        }
    }

    pub(super) fn draw_evenly(&self, random: &mut ChaCha8Rng) -> usize {
        self.available[random.random_range(0..self.available.len())]
    }

    pub(super) fn draw(&self, random: &mut ChaCha8Rng) -> usize {
        loop {
            let partition = self.draw_evenly(random);
            let longest_accepted = random.random_range(self.shortest..self.counts.len());
            if self.unused > 0 || self.lengths[partition] <= Some(longest_accepted) {
                return partition;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn shorter_queues_are_drawn_more_often_and_leaderless_ones_never() {
        let mut choice = Choice::new(4);
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for (partition, length) in [(1, 90), (0, 50), (2, 51), (3, 52), (1, 53)] {
            choice.set_length(partition, length);
        }
        choice.set_leaders(&[Some(BrokerId(1)), Some(BrokerId(2)), Some(BrokerId(1)), None]);
        let mut counts = [0; 4];
        (0..8_000).for_each(|_| counts[choice.draw(&mut random)] += 1);
        assert_eq!(counts.map(|count| (count + 125) / 250), [16, 4, 12, 0]);
    }
}
