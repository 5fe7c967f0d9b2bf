//! How far the host's speed wanders over a survey. The slices of one figure cannot average that out,
//! and the next survey meets another speed; so it widens every absolute range. In ratios it cancels.

use statrs::statistics::Statistics;

use super::rounds;
use crate::analysis::results::schema::Cell;
use crate::analysis::statistics::median::median;
use crate::survey::stored::Survey;
use crate::survey::workloads::Part;

/// A survey is cut into so many periods.
const PERIODS: usize = 5;
/// With fewer slices in a period, its median is mostly their own noise.
const SLICES_PER_PERIOD_MIN: usize = 3;

/// The half-width that drift adds to a range, as a natural logarithm: two standard deviations. It is
/// taken from the lower quartile of the cells, because the others' spread has more of their own noise.
pub(in crate::survey) fn of(survey: &Survey) -> f64 {
    let cells = [Part::Light, Part::Half].into_iter().flat_map(|part| survey.cells(part));
    let mut spreads = Vec::from_iter(cells.filter_map(spread));
    spreads.sort_by(f64::total_cmp);
    spreads.get(spreads.len() / 4).map_or(0.0, |spread| 2.0 * spread)
}

/// The standard deviation of the logarithm of a cell's p50 between the periods.
fn spread(cell: &Cell) -> Option<f64> {
    let p50 =
        rounds(
            Some(cell),
            |_, repeat| Some(*repeat.acknowledged.percentiles_ns.get("p50")? as f64),
        );
    let logs = Vec::from_iter(p50.into_iter().flatten().map(f64::ln));
    let start = |period: usize| period * logs.len() / PERIODS;
    let level = |period: usize| median(logs[start(period)..start(period + 1)].iter().copied());
    (logs.len() >= PERIODS * SLICES_PER_PERIOD_MIN)
        .then(|| (0..PERIODS).filter_map(level).std_dev())
        .filter(|value| value.is_finite())
}
