//! Divides a topic's partitions among threads: a broker's shards, or the driver's producers.

/// Which of `threads` serves `partition`, if leaders are placed round robin on `brokers`.
///
/// Threads take turns too. If both counts had a common factor, each thread would meet only some of
/// the brokers, so the turn skips a thread whenever the pairs would begin to repeat.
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

    /// A broker follows what its neighbours lead, so its followers are spread as well.
    #[test]
    fn all_partitions_and_those_of_each_leader_are_spread_evenly_for_any_counts() {
        let is_even = |it: &[u32]| it.iter().max().unwrap() - it.iter().min().unwrap() <= 1;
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
