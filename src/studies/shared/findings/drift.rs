//! Measures how far the host's speed drifts during a survey.
//!
//! Averaging a metric's slices (short repeats) does not remove drift, and the next survey will meet
//! a different speed. Drift therefore widens the ranges of absolute values. In ratios it cancels
//! out.

use statrs::statistics::Statistics;

use super::rounds;
use crate::analysis::results::schema::Cell;
use crate::analysis::statistics::median::median;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

/// The number of consecutive periods into which the short repeats (slices) of one measurement are
/// divided, to measure the drift of the host's speed.
const PERIODS: usize = 5;
/// The fewest slices (short repeats) per period. With fewer, the periods' medians differ mostly by
/// noise and not by drift.
const SLICES_PER_PERIOD_MIN: usize = 3;

/// Returns the half-width that drift adds to an uncertainty range: two standard deviations, on the
/// scale of natural logarithms.
///
/// Each combination of load, durability mode and `acks` gives its own standard deviation. The lower
/// quartile of those is used, because the larger ones contain more noise of their own.
pub(crate) fn of(survey: &Survey) -> f64 {
    let cells = [Part::Light, Part::Half].into_iter().flat_map(|part| survey.cells(part));
    let mut spreads: Vec<_> = cells.filter_map(spread).collect();
    spreads.sort_by(f64::total_cmp);
    spreads.get(spreads.len() / 4).map_or(0.0, |spread| 2.0 * spread)
}

/// Returns the standard deviation, between the periods, of the logarithm of a cell's p50.
fn spread(cell: &Cell) -> Option<f64> {
    let p50 =
        rounds(
            Some(cell),
            |_, repeat| Some(*repeat.acknowledged.percentiles_ns.get("p50")? as f64),
        );
    let logs: Vec<_> = p50.into_iter().flatten().map(f64::ln).collect();
    let start = |period: usize| period * logs.len() / PERIODS;
    let level = |period: usize| median(logs[start(period)..start(period + 1)].iter().copied());
    (logs.len() >= PERIODS * SLICES_PER_PERIOD_MIN)
        .then(|| (0..PERIODS).filter_map(level).std_dev())
        .filter(|value| value.is_finite())
}
