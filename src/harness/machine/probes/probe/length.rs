//! Decides how long one row of a probe's latency tables (one durability mode and write size) is
//! measured.

use std::time::Duration;

use super::super::samples::P99_SAMPLES_MIN;

/// By default, a row of a latency table is measured for at least this long, unless it has written
/// [`BYTES_MIN`] by then.
const DURATION_MIN: Duration = Duration::from_millis(400);
const BYTES_MIN: u64 = 64 << 20;
/// By default, a row ends after this time even if it has too few writes for a p99.
const DURATION_MAX: Duration = Duration::from_secs(10);

/// The default minimum duration of the first row of appends, which the first line of the output
/// quotes. That row runs longer than the others, so that its p99 includes periodic pauses and so
/// that a hard disk also gets a p99.
const HEADLINE_DURATION_MIN: Duration = Duration::from_secs(3);
const HEADLINE_DURATION_MAX: Duration = Duration::from_secs(30);

/// The limits on time and writes that end the measurement of one row of a latency table, or of one
/// round of that row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Length {
    duration_min: Duration,
    bytes_min: u64,
    writes_min: usize,
    pub(super) duration_max: Duration,
}

impl Length {
    /// Returns the limits for measuring a row of a latency table, except for the first row of
    /// appends. `chosen` is the user's duration, if there is one.
    pub(super) fn of_row(chosen: Option<Duration>) -> Length {
        chosen.map_or(Length::until_p99(DURATION_MIN, DURATION_MAX), Length::exactly)
    }

    /// Returns the limits for the first row of appends, which the first line of the output quotes.
    /// `chosen` is the user's duration, if there is one.
    pub(super) fn of_headline(chosen: Option<Duration>) -> Length {
        let default = Length::until_p99(HEADLINE_DURATION_MIN, HEADLINE_DURATION_MAX);
        chosen.map_or(default, Length::exactly)
    }

    fn until_p99(duration_min: Duration, duration_max: Duration) -> Length {
        Length { duration_min, bytes_min: BYTES_MIN, writes_min: P99_SAMPLES_MIN, duration_max }
    }

    fn exactly(duration: Duration) -> Length {
        Length {
            duration_min: duration,
            bytes_min: u64::MAX,
            writes_min: 0,
            duration_max: duration,
        }
    }

    /// Returns the limits for one of `rounds` rounds, among which the row's minimum number of
    /// writes and its maximum duration are divided.
    pub(super) fn per_round(self, rounds: u32) -> Length {
        Length {
            writes_min: self.writes_min.div_ceil(rounds as usize),
            duration_max: self.duration_max / rounds,
            ..self
        }
    }

    /// Returns whether to stop after `writes` writes of `write_bytes` each, which took `elapsed`.
    pub(super) fn is_reached(self, elapsed: Duration, writes: usize, write_bytes: usize) -> bool {
        let has_run_enough =
            elapsed >= self.duration_min || writes as u64 * write_bytes as u64 >= self.bytes_min;
        (has_run_enough && writes >= self.writes_min) || elapsed >= self.duration_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the writes of 4 KiB that `length` allows on a disk that takes `write_us` for each.
    fn writes(length: Length, write_us: u64) -> usize {
        let elapsed = |count: usize| Duration::from_micros(write_us * count as u64);
        (1..=usize::MAX).find(|&count| length.is_reached(elapsed(count), count, 4096)).unwrap()
    }

    #[test]
    fn a_row_runs_until_it_has_a_p99_or_reaches_its_time_limit() {
        let times_us = [1, 100, 500, 10_000, 10_020, 100_000];
        let counts = times_us.map(|write_us| writes(Length::of_row(None), write_us));
        assert_eq!(counts, [16_384, 4_000, 1_000, 1_000, 999, 100]);
        let counts = [500, 30_000, 60_000].map(|us| writes(Length::of_headline(None), us));
        assert_eq!(counts, [6_000, 1_000, 500]);
    }

    #[test]
    fn a_chosen_duration_is_kept_on_fast_and_slow_disks() {
        let length = Length::of_headline(Some(Duration::from_secs(2)));
        let counts = [1, 10, 100_000].map(|write_us| writes(length, write_us));
        assert_eq!(counts, [2_000_000, 200_000, 20]);
    }

    #[test]
    fn three_rounds_give_a_p99_together() {
        let round = Length::of_row(None).per_round(3);
        assert_eq!([5_000, 100_000].map(|write_us| writes(round, write_us)), [334, 34]);
    }
}
