//! Decides from the latencies of small synced writes when a disk has stopped stalling.

use std::time::Duration;

/// A write counts as a stall if it takes longer than both this time and `STALL_FACTOR` times the
/// median write. Both values are conventions.
const STALL_MIN: Duration = Duration::from_millis(20);
const STALL_FACTOR: u32 = 10;

#[derive(Default)]
pub(super) struct Writes {
    /// Each write's end time, measured from the start of the cool-down, and its latency.
    timed: Vec<(Duration, Duration)>,
}

impl Writes {
    pub(super) fn add(&mut self, ended: Duration, took: Duration) {
        self.timed.push((ended, took));
    }

    /// Returns the time from the end of the last stall, or from the start if there was none, to the
    /// end of the last write.
    pub(super) fn quiet_for(&self) -> Duration {
        // Require three writes, because a lone write is its own median and could never count as a
        // stall.
        let [_, _, .., (now, _)] = self.timed[..] else { return Duration::ZERO };
        let mut times: Vec<_> = self.timed.iter().map(|(_, took)| *took).collect();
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
