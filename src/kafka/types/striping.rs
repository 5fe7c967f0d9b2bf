//! Divides a topic's partitions among a broker's shards (its event-loop threads), the load
//! generator's threads, or several load generators.

/// One of `count` equal shares of a set of numbered items: those whose number modulo `count` is
/// `index`. The default stripe has all items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stripe {
    pub(crate) index: usize,
    pub(crate) count: usize,
}

impl Default for Stripe {
    fn default() -> Stripe {
        Stripe { index: 0, count: 1 }
    }
}

impl Stripe {
    pub(crate) fn contains(self, item: usize) -> bool {
        item % self.count == self.index
    }

    /// Returns how many of `total` items belong to this stripe. The counts of all stripes add up to
    /// `total`.
    #[inline]
    pub(crate) fn part_of(self, total: usize) -> usize {
        total / self.count + usize::from(self.index < total % self.count)
    }
}

/// Returns which of `threads` threads serves `partition`, given that leaders are placed round-robin
/// on `brokers` brokers.
///
/// Partitions are assigned to threads round-robin too. If the two counts had a common factor, each
/// thread would then see only some of the brokers, so the rotation skips a thread whenever the
/// pairs of thread and broker would begin to repeat.
pub(crate) fn thread_of(partition: usize, threads: usize, brokers: usize) -> usize {
    let common = greatest_common_divisor(threads, brokers);
    let period = threads * brokers / common;
    (partition + partition / period % common) % threads
}

fn greatest_common_divisor(one: usize, other: usize) -> usize {
    if other == 0 { one } else { greatest_common_divisor(other, one % other) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stripes_have_each_item_once() {
        for (count, total) in [(1, 5), (3, 3), (3, 7), (4, 2)] {
            for stripe in (0..count).map(|index| Stripe { index, count }) {
                let contained = (0..total).filter(|item| stripe.contains(*item));
                assert_eq!(contained.count(), stripe.part_of(total), "{stripe:?}");
            }
        }
    }

    /// A broker follows the partitions that its neighbours lead, so spreading each leader's
    /// partitions also spreads the follower replicas.
    #[test]
    fn all_partitions_and_those_of_each_leader_are_spread_evenly_for_any_counts() {
        let is_even =
            |counts: &[u32]| counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1;
        for brokers in 1..=12 {
            for threads in 1..=32 {
                let (mut all, mut led) = (vec![0; threads], vec![vec![0; threads]; brokers]);
                for partition in 0..2 * brokers * threads {
                    let thread = thread_of(partition, threads, brokers);
                    let led = &mut led[partition % brokers];
                    all[thread] += 1;
                    led[thread] += 1;
                    assert!(is_even(&all) && is_even(led), "{brokers} brokers: {all:?} {led:?}");
                }
            }
        }
    }
}
