//! Formats the possible cost of segment rolls that a run did not measure at their true size.

use crate::config::units::show_size;
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::summary::number;

/// Says why `rolls` were not measured, and gives an upper bound on their cost. Returns `None` if
/// they were measured.
pub(crate) fn unmeasured(rolls: &Rolls) -> Option<String> {
    let why = match rolls.is_shrunken() {
        true => format!("segments scaled down to {}", show_size(rolls.segment_bytes)),
        false if rolls.has_begun() => "only partly measured".to_owned(),
        false => "none occurred in the run".to_owned(),
    };
    let [hold_ms, period_s] = [1e3 * rolls.unmeasured_hold_s()?, rolls.period_s].map(number);
    Some(format!("{why}; may block writes for up to {hold_ms} ms every {period_s} s"))
}
