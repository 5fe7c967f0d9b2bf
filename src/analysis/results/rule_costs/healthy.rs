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
use crate::analysis::statistics::pooled::Pooled;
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
        pooled(&slices).filter(|_| samples >= p99.samples_min)
    });
    let (with, without) = (with?, without?);
    let difference_ms = |weights: &[u64]| {
        let p99_ms = |side: &Pooled| side.quantile(p99.quantile, weights).unwrap_or(0) as f64 / 1e6;
        p99_ms(&with) - p99_ms(&without)
    };
    // A few short repeats decide a p99, and a plain bootstrap over them would give too narrow an
    // interval.
    let (low, high) = prediction_interval(pairs.len(), &difference_ms);
    let added_ms = difference_ms(&vec![1; pairs.len()]);
    let interval_ms = (low.min(added_ms), high.max(added_ms));
    Some(Added::new(Statistic::P99, Some(added_ms), Some(interval_ms), pairs.len()))
}

/// Pools the histograms of `slices`. Returns `None` if one of them is absent or damaged.
fn pooled(slices: &[&Latency]) -> Option<Pooled> {
    let buckets = |latency: &&Latency| {
        let stored = latency.histogram_v2_deflate_base64.as_ref()?;
        Some(LatencyHistogram::from_base64(stored).ok()?.buckets())
    };
    Some(Pooled::new(&slices.iter().map(buckets).collect::<Option<Vec<_>>>()?))
}
