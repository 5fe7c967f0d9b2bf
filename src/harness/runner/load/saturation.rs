//! Searches for the highest rate that a configuration sustains (its saturation rate), for cells
//! whose rate is a percentage of that.
//!
//! - Run at maximum throughput. The achieved rate is the ceiling.
//! - Run an open loop at the ceiling. If that rate is sustained, the search ends.
//! - Otherwise step down from the last achieved rate until one is sustained. Overload forms large
//!   batches, so the achieved rate is close to an upper bound.
//! - Bisect geometrically between the highest sustained and the lowest failed rate, until their
//!   ratio is within [`FINAL_RATIO`].
//!
//! A rate is sustained if, at the end of the probe, the cluster lagged behind the schedule by at
//! most [`LAG_MAX`] and at most [`LAG_FRACTION_MAX`] of the probe's duration. No record may have
//! failed, or be left unsent or unanswered. The high watermarks must meet the same limits, so that
//! under `acks=1` the followers have to keep up too.
//!
//! A probe with only a handful of records proves nothing. If the search falls to such a rate, it
//! fails and the cells that depend on it do not run.

use std::time::Duration;

use crate::analysis::results::sweeps::{Probe, Saturation};
use crate::config::workload::{Arrival, Pacing};
use crate::load::driver::outcome::{CellOutcome, Counts};
use crate::runtime::measure::evidence::LoadEvidence;

/// The most fixed-rate trial loads (probes) in one search for the saturation rate.
const PROBES_MAX: usize = 9;
/// The search ends when the failed rate is within this factor of the sustained one.
const FINAL_RATIO: f64 = 1.05;
/// The factor for the first step down from an overloaded rate. Later steps are larger.
const STEP_DOWN: f64 = 0.88;
/// The most that a trial load may lag behind its schedule if its rate is to count as sustained.
/// This must exceed the duration of a sync.
const LAG_MAX: Duration = Duration::from_millis(50);
/// The most that a trial load may lag behind its schedule if its rate is to count as sustained, as
/// a fraction of the load's duration.
const LAG_FRACTION_MAX: f64 = 0.05;

#[derive(Debug, Default)]
struct Search {
    /// The lowest rate that is probed, in records per second. Below it, a probe has too few records
    /// to judge.
    least_per_s: u64,
    probes: Vec<Probe>,
}

impl Search {
    /// Returns the next rate to probe in records per second, `Some(None)` for a probe at maximum
    /// throughput, or `None` when the search has ended.
    fn next(&self) -> Option<Option<u64>> {
        let Some(ceiling) = self.ceiling() else { return Some(None) };
        let tried = self.open().count();
        let (sustained, failed): (Vec<&Probe>, Vec<&Probe>) =
            self.open().partition(|probe| probe.sustained);
        let low = sustained.iter().filter_map(|probe| probe.asked_per_s).max();
        let bound = |probe: &&Probe| {
            probe.asked_per_s.map_or(f64::MAX, |asked| probe.achieved_per_s.min(asked as f64))
        };
        let high = failed.iter().map(bound).fold(f64::MAX, f64::min);
        let rate = match low {
            _ if ceiling < self.least_per_s.max(1) || tried == PROBES_MAX => return None,
            None if tried == 0 => ceiling as f64,
            None => high * STEP_DOWN.powi(i32::try_from(failed.len()).unwrap_or(i32::MAX)),
            Some(low) if failed.is_empty() || high <= low as f64 * FINAL_RATIO => return None,
            Some(low) => (low as f64 * high).sqrt(),
        };
        let rate = significant(rate);
        if rate < self.least_per_s.max(1) {
            return None;
        }
        // Stop if this rate has already been probed.
        (!self.open().any(|probe| probe.asked_per_s == Some(rate))).then_some(Some(rate))
    }

    fn ceiling(&self) -> Option<u64> {
        let probe = self.probes.iter().find(|probe| probe.asked_per_s.is_none())?;
        Some(significant(probe.achieved_per_s))
    }

    fn open(&self) -> impl Iterator<Item = &Probe> {
        self.probes.iter().filter(|probe| probe.asked_per_s.is_some())
    }

    fn found(self) -> Saturation {
        let sustained = self.open().filter(|probe| probe.sustained);
        let rate_per_s = sustained.filter_map(|probe| probe.asked_per_s).max();
        Saturation { rate_per_s, probes: self.probes }
    }
}

/// The reason that a result gives for skipping a cell whose saturation rate was not found.
pub(crate) const NOT_FOUND: &str =
    "its rate is a percentage of the saturation rate, and no rate was sustained";

/// Describes a probe for the progress display.
pub(crate) fn describe(name: &str, pacing: Pacing) -> String {
    match pacing.rate_per_s() {
        Some(rate) => format!("searching for the saturation rate of {name}: {rate} records/s"),
        None => format!("searching for the saturation rate of {name}: at maximum throughput"),
    }
}

/// Rounds `rate` down to three significant digits.
fn significant(rate: f64) -> u64 {
    let whole = rate.max(0.0) as u64;
    let scale = 10_u64.pow(whole.max(1).ilog10().saturating_sub(2));
    whole / scale * scale
}

/// Searches for the saturation rate. `probe` runs one load of length `duration` with the given
/// pacing, and returns `None` if the run was stopped, in which case this function returns `None`
/// too.
pub(crate) fn search<E>(
    (arrival, duration): (Arrival, Duration),
    mut probe: impl FnMut(Pacing) -> Result<Option<(CellOutcome, LoadEvidence)>, E>,
) -> Result<Option<Saturation>, E> {
    let mut search = Search { least_per_s: least_per_s(duration), ..Search::default() };
    while let Some(asked_per_s) = search.next() {
        let pacing = match asked_per_s {
            Some(rate_per_s) => Pacing::Open { rate_per_s, arrival },
            None => Pacing::Max,
        };
        let Some((outcome, load)) = probe(pacing)? else { return Ok(None) };
        if outcome.interrupted {
            return Ok(None);
        }
        let achieved_per_s = outcome.achieved_records_per_s.round();
        let rates = (outcome.achieved_records_per_s, load.consumer.committed_per_s);
        let sustained = is_sustained(asked_per_s, duration, &outcome.counts, rates);
        search.probes.push(Probe { asked_per_s, achieved_per_s, sustained });
    }
    Ok(Some(search.found()))
}

/// Returns the lowest rate that the search tries, in records per second. At this rate, the fraction
/// `LAG_FRACTION_MAX` of a trial load of `duration` is exactly one record.
fn least_per_s(duration: Duration) -> u64 {
    let records = 1.0 / LAG_FRACTION_MAX;
    (records / duration.as_secs_f64().max(f64::MIN_POSITIVE)).ceil() as u64
}

fn is_sustained(
    asked_per_s: Option<u64>,
    duration: Duration,
    counts: &Counts,
    (acknowledged_per_s, committed_per_s): (f64, Option<f64>),
) -> bool {
    let left = counts.records_unsent + counts.records_unanswered + counts.records_failed;
    let achieved_per_s = acknowledged_per_s.min(committed_per_s.unwrap_or(f64::MAX));
    left == 0 && asked_per_s.is_some_and(|asked| keeps_up(asked, achieved_per_s, duration))
}

fn keeps_up(asked_per_s: u64, achieved_per_s: f64, duration: Duration) -> bool {
    let most = LAG_MAX.min(duration.mul_f64(LAG_FRACTION_MAX));
    behind(asked_per_s, achieved_per_s, duration) <= most
}

/// How far the acknowledgements lagged behind the schedule when the probe ended.
fn behind(asked_per_s: u64, achieved_per_s: f64, duration: Duration) -> Duration {
    let missing = 1.0 - achieved_per_s / asked_per_s.max(1) as f64;
    duration.mul_f64(missing.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the search against a simulated cluster that sustains rates up to `limit`, and achieves
    /// `ceiling` at maximum throughput.
    fn searched(ceiling: f64, limit: u64) -> Saturation {
        let mut search = Search::default();
        while let Some(asked_per_s) = search.next() {
            let probe = match asked_per_s {
                None => Probe { asked_per_s, achieved_per_s: ceiling, sustained: false },
                Some(rate) => Probe {
                    asked_per_s,
                    achieved_per_s: rate.min(limit) as f64,
                    sustained: rate <= limit,
                },
            };
            search.probes.push(probe);
            assert!(search.probes.len() <= PROBES_MAX + 1, "{:?}", search.probes);
        }
        search.found()
    }

    #[test]
    fn the_highest_sustained_rate_is_found_to_five_percent() {
        for limit in [70_u64, 100, 333, 640, 999] {
            let found = searched(1_000.0, limit);
            let rate = found.rate_per_s.expect("some rate is sustained");
            assert!(rate <= limit && rate * 105 >= limit * 100 - 500, "{rate} of {limit}");
            assert!(found.probes.len() <= 5, "{:?}", found.probes);
        }
    }

    /// An overloaded cluster achieves more than it can sustain, because large batches are cheap.
    #[test]
    fn what_overload_achieves_is_only_where_to_look() {
        for limit in [300_u64, 450, 600, 750] {
            let mut search = Search::default();
            while let Some(asked_per_s) = search.next() {
                let sustained = asked_per_s.is_some_and(|rate| rate <= limit);
                let achieved_per_s = asked_per_s.map_or(1_000.0, |rate| rate.min(800) as f64);
                search.probes.push(Probe { asked_per_s, achieved_per_s, sustained });
            }
            let found = search.found();
            let rate = found.rate_per_s.expect("some rate is sustained");
            assert!(rate <= limit && rate * 106 >= limit * 100, "{rate} of {limit}");
        }
    }

    #[test]
    fn a_sustained_ceiling_ends_the_search() {
        let found = searched(123_456.0, 200_000);
        assert_eq!((found.rate_per_s, found.probes.len()), (Some(123_000), 2));
    }

    #[test]
    fn no_sustained_rate_is_no_saturation() {
        let mut search = Search::default();
        while let Some(asked_per_s) = search.next() {
            search.probes.push(Probe { asked_per_s, achieved_per_s: 1_000.0, sustained: false });
        }
        assert_eq!(search.found().rate_per_s, None);
        let nothing = searched(0.0, 0);
        assert_eq!((nothing.rate_per_s, nothing.probes.len()), (None, 1));
    }

    #[test]
    fn what_a_probe_cannot_tell_is_not_gone_on_with() {
        let least_per_s = least_per_s(Duration::from_secs(2));
        assert_eq!(least_per_s, 10);
        for ceiling in [5.0, 1_000.0] {
            let mut search = Search { least_per_s, ..Search::default() };
            while let Some(asked_per_s) = search.next() {
                let sustained = asked_per_s.is_some_and(|rate| rate < least_per_s);
                let achieved_per_s = asked_per_s.map_or(ceiling, |_| 1.0);
                search.probes.push(Probe { asked_per_s, achieved_per_s, sustained });
            }
            let found = search.found();
            assert_eq!(found.rate_per_s, None, "{found:?}");
        }
    }

    #[test]
    fn a_tiny_ceiling_ends_too() {
        for ceiling in 1..40 {
            let found = searched(f64::from(ceiling), 3);
            assert!(found.rate_per_s.is_none_or(|rate| rate <= 3), "{found:?}");
        }
    }

    #[test]
    fn a_rate_is_not_sustained_while_followers_fall_behind() {
        let with = |committed| {
            is_sustained(Some(1_000), Duration::from_secs(2), &Counts::default(), (1e3, committed))
        };
        assert_eq!([Some(990.0), Some(900.0), None].map(with), [true, false, true]);
    }

    #[test]
    fn a_short_probe_tolerates_less() {
        let ms = Duration::from_millis;
        for (probe, worst) in [(ms(300), 0.95), (ms(1_000), 0.95), (ms(2_000), 0.975)] {
            assert!(keeps_up(10_000, 10_000.0 * worst + 1.0, probe), "{probe:?}");
            assert!(!keeps_up(10_000, 10_000.0 * worst - 1.0, probe), "{probe:?}");
        }
    }

    #[test]
    fn being_behind_is_the_schedule_s_time_for_what_is_missing() {
        let second = Duration::from_secs(1);
        assert_eq!(behind(1_000, 950.0, 2 * second), Duration::from_millis(100));
        assert_eq!(behind(1_000, 1_000.0, second), Duration::ZERO);
        assert_eq!(behind(1_000, 1_200.0, second), Duration::ZERO, "a warm-up's backlog");
        assert_eq!(behind(1_000, 0.0, second), second);
    }
}
