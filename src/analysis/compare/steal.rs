//! Whether the hypervisor took more CPU time from one measurement than from another.
//!
//! Only the difference counts, because some hosts always take a share, and a load can provoke it.

use std::fmt;

use serde::Serialize;

use crate::analysis::results::schema::Cell;

use super::blocks::complete_repeats;

/// A rise by more percentage points than this can explain a slower figure. It is the share beyond
/// which a repeat is graded as doubtful (spec/measurement.md M40).
const RISE_PERCENT_MIN: f64 = 5.0;

/// The mean stolen share of the complete repeats, to a tenth of a percent, if the host reports it.
pub(crate) fn percent(cell: &Cell) -> Option<f64> {
    let known = complete_repeats(cell).filter_map(|it| it.contamination["steal_percent"].as_f64());
    let (sum, count) = known.fold((0.0, 0.0), |(sum, count), it| (sum + it, count + 1.0));
    (count > 0.0).then(|| f64::round(10.0 * sum / count) / 10.0)
}

/// The stolen shares of a faster and a slower measurement, where they can explain the difference.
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
