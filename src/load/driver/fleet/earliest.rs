//! Finds the earliest of a fixed number of times, with a tournament tree that never allocates after
//! its creation.

use crate::kafka::types::MonotonicTime;

const NEVER: MonotonicTime = MonotonicTime(u64::MAX);

/// A tournament tree of times, each with the index of its entry. Node `n` holds the earlier of
/// nodes `2n` and `2n + 1`, and the second half of the vector holds the entries themselves.
pub(super) struct Earliest(Vec<(MonotonicTime, usize)>);

impl Earliest {
    /// Creates a tree of `count` entries that have no time yet. `count` must be at least 1.
    pub(super) fn new(count: usize) -> Earliest {
        assert!(count > 0, "the tree needs a root");
        Earliest(vec![(NEVER, 0); 2 * count])
    }

    pub(super) fn set(&mut self, index: usize, at: Option<MonotonicTime>) {
        let (mut node, mut entry) = (self.0.len() / 2 + index, (at.unwrap_or(NEVER), index));
        while node > 0 && std::mem::replace(&mut self.0[node], entry) != entry {
            entry = entry.min(self.0[node ^ 1]);
            node /= 2;
        }
    }

    /// Sets entry `index` to `at`, unless the entry is already earlier.
    pub(super) fn hasten(&mut self, index: usize, at: MonotonicTime) {
        self.set(index, Some(at.min(self.0[self.0.len() / 2 + index].0)));
    }

    /// Returns the earliest time and the index of its entry, or `None` if no entry has a time.
    pub(super) fn first(&self) -> Option<(MonotonicTime, usize)> {
        (self.0[1].0 != NEVER).then_some(self.0[1])
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_agrees_with_a_scan() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for count in 1..12 {
            let (mut tree, mut times) = (Earliest::new(count), vec![None; count]);
            for _ in 0..200 {
                let index = random.random_range(0..count);
                times[index] = random.random_range(0..12_u64).checked_sub(4).map(MonotonicTime);
                tree.set(index, times[index]);
                let entries = times.iter().zip(0..).filter_map(|(at, index)| Some(((*at)?, index)));
                assert_eq!(tree.first(), entries.min());
            }
        }
    }
}
