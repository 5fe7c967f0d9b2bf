//! Splits a measured period into sub-intervals (rounds), and applies SNIA's steady-state criterion
//! to them.

use std::time::Duration;

use crate::analysis::results::steady::SteadyRound;
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES};

/// The largest range (maximum minus minimum) of the rounds' values in a steady state, as a fraction
/// of their mean. `DRIFT_MAX` likewise limits the total rise or fall of their least-squares line.
const RANGE_MAX: f64 = 0.2;
const DRIFT_MAX: f64 = 0.1;

/// The load generator's cumulative counts at the end of a round.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) elapsed: Duration,
    pub(super) records: u64,
    pub(super) batches: u64,
    /// The cumulative latency histogram, as pairs of nanoseconds and count: see
    /// [`LatencyHistogram::buckets`].
    pub(super) buckets: Vec<(u64, u64)>,
}

impl Totals {
    pub(super) fn new(elapsed: Duration, records: u64, latency: &LatencyHistogram) -> Totals {
        Totals { elapsed, records, batches: latency.event_count(), buckets: latency.buckets() }
    }

    pub(super) fn since(&self, earlier: &Totals) -> SteadyRound {
        let mut old = earlier.buckets.iter().peekable();
        let mut count = 0;
        let add = |&(value_ns, now): &(u64, u64)| {
            count += now.saturating_sub(
                old.next_if(|bucket| bucket.0 == value_ns).map_or(0, |bucket| bucket.1),
            );
            (value_ns, count)
        };
        let cumulative: Vec<(u64, u64)> = self.buckets.iter().map(add).collect();
        let batches = self.batches.saturating_sub(earlier.batches);
        let [p50_ns, p99_ns] = [&PERCENTILES[0], &PERCENTILES[3]].map(|percentile| {
            let rank = percentile.quantile * count as f64;
            let bucket = cumulative.iter().find(|(_, below)| *below as f64 >= rank)?;
            (batches >= percentile.samples_min).then_some(bucket.0)
        });
        let seconds = self.elapsed.saturating_sub(earlier.elapsed).as_secs_f64().max(1e-9);
        let records_per_s = self.records.saturating_sub(earlier.records) as f64 / seconds;
        SteadyRound { records_per_s, p50_ns, p99_ns }
    }
}

/// Returns the reason why `rounds` are not stable, or `None` if they are. Latency is tested only
/// with `tracks_latency`, and the p99 only if every round has enough batches for one.
pub(super) fn unevenness(rounds: &[SteadyRound], tracks_latency: bool) -> Option<String> {
    let rate =
        uneven("the rate", &rounds.iter().map(|round| round.records_per_s).collect::<Vec<_>>());
    if rate.is_some() || !tracks_latency {
        return rate;
    }
    let all = |of: fn(&SteadyRound) -> Option<u64>| {
        rounds.iter().map(|round| Some(of(round)? as f64)).collect::<Option<Vec<f64>>>()
    };
    let Some(medians) = all(|round| round.p50_ns) else {
        return Some("a round has too few batches for a p50".to_owned());
    };
    uneven("p50", &medians).or_else(|| uneven("p99", &all(|round| round.p99_ns)?))
}

pub(super) fn uneven(name: &str, values: &[f64]) -> Option<String> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    if mean <= 0.0 {
        return Some(format!("{name} is zero"));
    }
    let extreme = |pick: fn(f64, f64) -> f64| values.iter().copied().fold(mean, pick);
    let range = (extreme(f64::max) - extreme(f64::min)) / mean;
    if range > RANGE_MAX {
        return Some(format!("{name} varies by {:.0} %", 100.0 * range));
    }
    let width = values.len() as f64 - 1.0;
    let offsets = || (0..values.len()).map(|index| index as f64 - width / 2.0);
    let slope = offsets().zip(values).map(|(x, y)| x * y).sum::<f64>()
        / offsets().map(|x| x * x).sum::<f64>();
    let drift = slope * width / mean;
    (drift.abs() > DRIFT_MAX).then(|| format!("{name} drifts by {:+.0} %", 100.0 * drift))
}
