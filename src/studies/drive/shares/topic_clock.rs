//! Compares the start times of shares by the growth of their common topic. These rules do no I/O.
//!
//! A topic's end offsets never fall, so their sum is a clock that any user with the Describe
//! permission can read. If one reading shows more records than another, it was answered after the
//! other was sent.

use serde::{Deserialize, Serialize};

/// The topic is read every `FINE_INTERVAL_MS` for the first `FINE_READINGS_MS` of a load, which
/// resolves a small difference in start times. After that, the interval doubles each time.
const FINE_INTERVAL_MS: i64 = 100;
const FINE_READINGS_MS: i64 = 1_000;

/// One reading of the topic's end offsets. Its times count from `--start-at` on the share's own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct EndReading {
    /// When the request was sent, in milliseconds.
    pub(crate) sent_ms: i64,
    /// When the response arrived, in milliseconds.
    pub(crate) answered_ms: i64,
    /// The sum of all partitions' high watermarks.
    pub(crate) records: i64,
}

/// The finding that share `late` began at least `ms` milliseconds after share `early`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Skew {
    pub(super) ms: i64,
    pub(super) early: u32,
    pub(super) late: u32,
}

/// Returns when to read the topic again after a reading at `last_ms`.
pub(crate) fn next_reading_ms(last_ms: i64) -> i64 {
    match last_ms {
        ..FINE_READINGS_MS => (last_ms / FINE_INTERVAL_MS + 1) * FINE_INTERVAL_MS,
        _ => 2 * last_ms,
    }
}

/// Returns the largest difference in start times that the readings prove. `shares` has each share's
/// number and readings.
pub(super) fn least_skew(shares: &[(u32, &[EndReading])]) -> Option<Skew> {
    let mut all: Vec<(u32, EndReading)> = Vec::new();
    for (share, readings) in shares {
        all.extend(readings.iter().map(|reading| (*share, *reading)));
    }
    all.sort_by_key(|(_, reading)| reading.records);
    // The readings are visited in order of their record counts. Among those with a smaller count
    // than the current one, `latest` is the one that was sent the longest after its own process
    // started.
    let mut latest: Option<(i64, u32)> = None;
    let mut largest = None;
    for equal in all.chunk_by(|(_, one), (_, other)| one.records == other.records) {
        let skews = equal.iter().filter_map(|(late, reading)| {
            let (sent_ms, early) = latest?;
            Some(Skew { ms: sent_ms.saturating_sub(reading.answered_ms), early, late: *late })
        });
        largest = largest.max(skews.max());
        latest = latest.max(equal.iter().map(|(share, reading)| (reading.sent_ms, *share)).max());
    }
    largest.filter(|skew| skew.ms > 0 && skew.early != skew.late)
}

/// Returns an upper bound, in milliseconds, on the difference between the shares' start times, or
/// `None` if the readings prove none.
pub(super) fn skew_ms_max(shares: &[(u32, &[EndReading])]) -> Option<i64> {
    let firsts: Vec<&EndReading> =
        shares.iter().map(|(_, readings)| readings.first()).collect::<Option<_>>()?;
    let records = firsts.iter().map(|first| first.records).max()?;
    // A reading with more records than every share's first reading was answered after all shares
    // had begun.
    shares.iter().try_fold(0, |longest_ms: i64, (_, readings)| {
        let later = readings.iter().find(|reading| reading.records > records)?;
        Some(longest_ms.max(later.answered_ms))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH_MS: i64 = 12_000;

    /// Simulates the readings of shares that begin at `starts_ms` and each add a record every
    /// `gap_ms`.
    fn readings(starts_ms: &[i64], gap_ms: i64, round_trip_ms: i64) -> Vec<Vec<EndReading>> {
        let records_at = |now_ms: i64| -> i64 {
            starts_ms.iter().map(|start_ms| (now_ms - start_ms).clamp(0, LENGTH_MS) / gap_ms).sum()
        };
        let of_share = |start_ms: &i64| {
            let times = std::iter::successors(Some(0), |ms| Some(next_reading_ms(*ms)));
            let reading = |sent_ms| EndReading {
                sent_ms,
                answered_ms: sent_ms + round_trip_ms,
                records: records_at(start_ms + sent_ms + round_trip_ms / 2),
            };
            times.take_while(|ms| *ms < LENGTH_MS).map(reading).collect()
        };
        starts_ms.iter().map(of_share).collect()
    }

    fn bounds(all: &[Vec<EndReading>]) -> (Option<Skew>, Option<i64>) {
        let shares: Vec<(u32, &[EndReading])> = (0..).zip(all.iter().map(Vec::as_slice)).collect();
        (least_skew(&shares), skew_ms_max(&shares))
    }

    #[test]
    fn the_true_skew_lies_between_the_bounds_for_any_rate_and_distance() {
        for skew_ms in [0, 90, 480, 500, 650, 3_000, 11_000, 60_000] {
            for (gap_ms, round_trip_ms) in [(1, 1), (7, 40), (200, 2), (5_000, 300)] {
                let (least, most) =
                    bounds(&readings(&[40, 40 + skew_ms, 40], gap_ms, round_trip_ms));
                assert!(least.is_none_or(|skew| skew.ms <= skew_ms && skew.late == 1), "{least:?}");
                assert!(most.is_none_or(|ms| ms >= skew_ms), "{skew_ms}: {most:?}");
            }
        }
    }

    #[test]
    fn a_busy_topic_shows_a_small_skew_and_a_quiet_one_still_shows_shares_that_never_met() {
        let least_ms = |skew_ms, gap_ms| bounds(&readings(&[0, skew_ms], gap_ms, 2)).0.unwrap().ms;
        assert_eq!(least_ms(650, 5), 598);
        assert_eq!(least_ms(18_000, 5_000), 7_998);
        assert_eq!(bounds(&readings(&[0, 0], 5, 2)), (None, Some(102)));
    }

    #[test]
    fn a_share_without_readings_leaves_the_skew_unknown() {
        let mut all = readings(&[0, 0], 5, 2);
        all[1].clear();
        assert_eq!(bounds(&all), (None, None));
    }
}
