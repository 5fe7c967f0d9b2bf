//! Compares a client's latency with and without a rule (the min-ISR gate or the wait for the
//! controller) while all replicas are in sync.
//!
//! Each repeat briefly measures every variant of the rules, and each such measurement is a *slice*.
//! The slices of one repeat form a pair, so that a drift of the machine cancels.

use super::{Added, Client, Statistic};
use crate::analysis::results::outages::Side;
use crate::analysis::results::schema::{Cell, Latency, Repeat, Status};
use crate::analysis::statistics::bootstrap::prediction_interval;
use crate::analysis::statistics::median::{median, median_interval};
use crate::kafka::types::cold::ColdSort;
use crate::runtime::measure::histogram::{LatencyHistogram, Percentile};

/// Returns whether a pause of the machine touched this repeat of `cell`.
pub(crate) fn is_paused(cell: &Cell, repeat: &Repeat) -> bool {
    let mut windows = cell.steady_state.iter().flat_map(|state| &state.windows);
    windows.any(|window| window.repeat == repeat.repeat && window.longest_pause_ns.is_some())
}

/// Returns the latencies of `client` in pairs, one from each of the two `cells` (with and without a
/// replication rule). There is a pair for each repeat that completed in both without a pause of the
/// machine.
fn pairs(client: Client, cells: [&Cell; 2]) -> Vec<[&Latency; 2]> {
    let pair = |first: &Repeat| {
        let [with, without] = cells.map(|cell| {
            let repeat = cell.repeats.iter().find(|repeat| repeat.repeat == first.repeat)?;
            let latency = match client.side() {
                Side::Writes => &repeat.acknowledged,
                Side::Reads => &repeat.consumed,
            };
            (repeat.status == Status::Complete && !is_paused(cell, repeat)).then_some(latency)
        });
        Some([with?, without?])
    };
    cells[0].repeats.iter().filter_map(pair).collect()
}

/// Returns what a replication rule (the min-ISR gate or the wait for the controller) adds to the
/// p50 of `client`: the median difference between paired repeats. `cells` are the measurements with
/// and without the rule.
pub(crate) fn added_to_p50(client: Client, cells: [&Cell; 2]) -> Added {
    let difference_ms = |[with, without]: [&Latency; 2]| {
        let p50_ms = |latency: &Latency| Some(*latency.percentiles_ns.get("p50")? as f64 / 1e6);
        Some(p50_ms(with)? - p50_ms(without)?)
    };
    let differences: Vec<f64> =
        pairs(client, cells).into_iter().filter_map(difference_ms).collect();
    let middle = median(differences.iter().copied());
    Added::new(Statistic::P50, middle, median_interval(&differences), differences.len())
}

/// Returns what a replication rule (the min-ISR gate or the wait for the controller) adds to the
/// p99 of `client`, or `None` if there are too few samples. `cells` are the measurements with and
/// without the rule, and the repeats that are usable in both are pooled.
pub(crate) fn added_to_p99(client: Client, cells: [&Cell; 2]) -> Option<Added> {
    let (pairs, p99) = (pairs(client, cells), Percentile::named("p99")?);
    let [with, without] = [0, 1].map(|side| {
        let slices: Vec<&Latency> = pairs.iter().map(|pair| pair[side]).collect();
        let samples: u64 = slices.iter().map(|latency| latency.events()).sum();
        Pool::of(&slices).filter(|_| samples >= p99.samples_min)
    });
    let (with, without) = (with?, without?);
    let difference_ms = |weights: &[u64]| {
        with.quantile_ms(p99.quantile, weights) - without.quantile_ms(p99.quantile, weights)
    };
    // A few short repeats decide a p99, and a plain bootstrap over them would give too narrow an
    // interval.
    let (low, high) = prediction_interval(pairs.len(), &difference_ms);
    let added_ms = difference_ms(&vec![1; pairs.len()]);
    let interval_ms = (low.min(added_ms), high.max(added_ms));
    Some(Added::new(Statistic::P99, Some(added_ms), Some(interval_ms), pairs.len()))
}

/// The pooled samples of several slices (short repeats), from which a quantile can be computed with
/// a different weight for each slice.
struct Pool {
    /// The histogram buckets of all slices, slowest first. Each has its latency in ns, its count
    /// and the index of its slice.
    buckets: Vec<(u64, u64, usize)>,
    /// The number of samples in each slice.
    counts: Vec<u64>,
}

impl Pool {
    fn of(slices: &[&Latency]) -> Option<Pool> {
        let mut buckets = Vec::new();
        for (slice, latency) in slices.iter().enumerate() {
            let stored = latency.histogram_v2_deflate_base64.as_ref()?;
            let own = LatencyHistogram::from_base64(stored).ok()?.buckets();
            buckets.extend(own.into_iter().map(|(ns, count)| (ns, count, slice)));
        }
        buckets.cold_sort_by_key(|(ns, ..)| u64::MAX - ns);
        Some(Pool { buckets, counts: slices.iter().map(|latency| latency.count).collect() })
    }

    fn quantile_ms(&self, quantile: f64, weights: &[u64]) -> f64 {
        let total: u64 =
            self.counts.iter().zip(weights).map(|(count, weight)| count * weight).sum();
        let mut seen = 0;
        let bucket = self.buckets.iter().find(|(_, count, slice)| {
            seen += count * weights[*slice];
            seen as f64 > (1.0 - quantile) * total as f64
        });
        bucket.map_or(0.0, |(ns, ..)| *ns as f64 / 1e6)
    }
}
