//! Finds a factor (a setting that the workload varies) that has a different value in each of a
//! run's cells (combinations of settings), so that the conclusion can compare them by it.

use std::collections::BTreeSet;

use crate::analysis::report::numbers;
use crate::analysis::results::schema::{Cell, Factors};
use crate::config::keys;

/// Cells that each have a different value of one factor, in the order of the matrix. Other factors
/// may vary with it.
pub(super) struct Comparison<'a> {
    /// The value of `acks` that the cells share, such as `acks=all`. It is empty if the run has
    /// only this comparison.
    pub(super) condition: String,
    pub(super) sides: Vec<Side<'a>>,
}

pub(super) struct Side<'a> {
    /// The factor's value, such as `hwm.gate=legacy`.
    pub(super) label: String,
    pub(super) cell: &'a Cell,
}

/// Returns one comparison of all `cells` if some factor has a different value in each, even if
/// other factors vary too.
///
/// Otherwise returns one comparison for each value of `acks`, provided that some factor tells apart
/// the cells of every such value. Returns none in all other cases, including a single cell.
pub(super) fn comparisons(cells: &[Cell]) -> Vec<Comparison<'_>> {
    if let Some(sides) = sides(&cells.iter().collect::<Vec<_>>()) {
        return vec![Comparison { condition: String::new(), sides }];
    }
    let acks: BTreeSet<&str> = cells.iter().map(|cell| cell.factors.acks.as_str()).collect();
    let comparison = |acks: &str| {
        let own: Vec<&Cell> = cells.iter().filter(|cell| cell.factors.acks == acks).collect();
        Some(Comparison { condition: format!("acks={acks}"), sides: sides(&own)? })
    };
    acks.into_iter().map(comparison).collect::<Option<_>>().unwrap_or_default()
}

/// Labels `cells` by the first factor (varied setting) that has a different value in each of them,
/// or else by their rate.
///
/// One factor may determine others: a system has its engine, and a preset sets several keys. The
/// preset is therefore tried first, and the system before the engine.
fn sides<'a>(cells: &[&'a Cell]) -> Option<Vec<Side<'a>>> {
    let labelled = |label: &dyn Fn(&Factors) -> Option<String>| {
        let side = |&cell: &&'a Cell| Some(Side { label: label(&cell.factors)?, cell });
        let sides: Vec<Side<'a>> = cells.iter().map(side).collect::<Option<_>>()?;
        let distinct = sides.iter().map(|side| &side.label).collect::<BTreeSet<_>>().len();
        (distinct > 1 && distinct == sides.len()).then_some(sides)
    };
    let presets = keys::factors().filter(|factor| factor.key == "preset");
    let mut candidates = presets.chain(keys::factors());
    candidates.find_map(|factor| labelled(&|own| factor.words(own))).or_else(|| labelled(&rate))
}

/// Words the target rate of a cell with `factors`, or returns `None` if it has none.
pub(super) fn rate(factors: &Factors) -> Option<String> {
    match (factors.rate_percent, factors.rate_per_s) {
        (Some(percent), _) => Some(format!("{percent} % of the sustained rate")),
        (None, rate) => Some(format!("{} records/s", numbers::count(rate? as f64))),
    }
}
