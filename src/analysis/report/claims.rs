//! Pairs the repeats of two cells, and formats their ratios.

use super::numbers;
use crate::analysis::results::schema::Cell;

/// The largest ratio between the ends of a confidence interval that is still printed. A wider
/// interval says less than the values of the individual repeats.
const WIDTH_MAX: f64 = 10.0;

/// Returns whether the confidence interval of a ratio is narrow enough to be worth printing.
pub(crate) fn is_informative((low, high): (f64, f64)) -> bool {
    high <= WIDTH_MAX * low
}

/// Formats ratios as a list, such as `1.02, 3.40`.
pub(crate) fn listed(ratios: &[f64]) -> String {
    ratios.iter().copied().map(numbers::significant).collect::<Vec<_>>().join(", ")
}

/// Formats a fraction as a percentage, such as `2.5 %`.
pub(crate) fn share(share: f64) -> String {
    format!("{} %", (1e3 * share).round() / 10.0)
}

/// Evaluates `figure` on each pair of repeats of `cell` and `twin`, the cell that it is compared
/// with. `figure` receives copies of the cells that hold only one repeat and its acknowledgement
/// latency.
pub(crate) fn paired(
    cell: &Cell,
    twin: &Cell,
    figure: impl Fn(&Cell, &Cell) -> Option<f64>,
) -> Vec<f64> {
    let singles = |cell: &Cell| {
        let mut empty = cell.clone();
        std::mem::take(&mut empty.repeats).into_iter().map(move |repeat| {
            let mut single = empty.clone();
            single.latency.acknowledged = repeat.acknowledged.clone();
            single.repeats = vec![repeat];
            single
        })
    };
    singles(cell).zip(singles(twin)).filter_map(|(own, base)| figure(&own, &base)).collect()
}
