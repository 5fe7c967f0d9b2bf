//! Decides from the times of small synced writes when a drive has stopped stalling.

use std::time::Duration;

/// A write has stalled if it took this long, and so many times as long as the median write. Both are
/// conventions.
const STALL_MIN: Duration = Duration::from_millis(20);
const STALL_FACTOR: u32 = 10;

#[derive(Default)]
pub(super) struct Writes {
    /// When each ended, counted from the start of the rest, and how long it took.
    timed: Vec<(Duration, Duration)>,
}

impl Writes {
    pub(super) fn add(&mut self, ended: Duration, took: Duration) {
        self.timed.push((ended, took));
    }

    /// The time from the last stall to the last write.
    pub(super) fn quiet_for(&self) -> Duration {
        // A lone write is its own median, however long it took.
        let [_, _, .., (now, _)] = self.timed[..] else { return Duration::ZERO };
        let mut times = Vec::from_iter(self.timed.iter().map(|(_, took)| *took));
        let (_, median, _) = times.select_nth_unstable((self.timed.len() - 1) / 2);
        let limit = STALL_MIN.max(*median * STALL_FACTOR);
        let last_stall = self.timed.iter().rfind(|(_, took)| *took > limit);
        last_stall.map_or(now, |(ended, _)| now - *ended)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quiet_ms(times_ms: &[u64]) -> u128 {
        let (mut writes, mut now) = (Writes::default(), Duration::ZERO);
        for took in times_ms.iter().copied().map(Duration::from_millis) {
            now += took;
            writes.add(now, took);
        }
        writes.quiet_for().as_millis()
    }

    #[test]
    fn a_stall_starts_the_wait_over_even_if_it_comes_first() {
        assert_eq!(quiet_ms(&[1, 1, 200, 1, 1]), 2);
        assert_eq!(quiet_ms(&[3_000]), 0);
        assert_eq!(quiet_ms(&[3_000, 1, 1]), 2);
    }

    #[test]
    fn a_drive_that_is_always_slow_or_only_jitters_is_quiet() {
        assert_eq!(quiet_ms(&[50, 90, 50]), 190);
        assert_eq!(quiet_ms(&[1, 15, 1]), 17);
    }
}
