//! Detects whether CPU steal (time taken by the hypervisor) was higher in one measurement than in
//! another.
//!
//! Only the difference counts, because some hosts always have steal, and a load can provoke it.

use std::fmt;

use serde::Serialize;

use crate::analysis::results::schema::Cell;

use super::blocks::complete_repeats;

/// The rise in CPU steal, in percentage points, above which it can explain a slowdown. A repeat is
/// graded as doubtful above the same percentage (spec/measurement.md M40).
const RISE_PERCENT_MIN: f64 = 5.0;

/// Returns the mean CPU steal of the complete repeats in percent, rounded to one decimal, or `None`
/// if the host does not report it.
pub(crate) fn percent(cell: &Cell) -> Option<f64> {
    let known =
        complete_repeats(cell).filter_map(|repeat| repeat.contamination["steal_percent"].as_f64());
    let (sum, count) = known.fold((0.0, 0.0), |(sum, count), it| (sum + it, count + 1.0));
    (count > 0.0).then(|| f64::round(10.0 * sum / count) / 10.0)
}

/// A rise in CPU steal, from a faster measurement to a slower one, that is large enough to explain
/// the slowdown.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Rise {
    pub(crate) from_percent: f64,
    pub(crate) to_percent: f64,
}

impl Rise {
    pub(crate) fn between(faster: Option<f64>, slower: Option<f64>) -> Option<Rise> {
        let (from_percent, to_percent) = (faster?, slower?);
        (to_percent - from_percent > RISE_PERCENT_MIN).then_some(Rise { from_percent, to_percent })
    }
}

impl fmt::Display for Rise {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rise { from_percent, to_percent } = self;
        write!(
            formatter,
            "the hypervisor stole {to_percent:.0} % of the CPU time, up from {from_percent:.0} %"
        )
    }
}
