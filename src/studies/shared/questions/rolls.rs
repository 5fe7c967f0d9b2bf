//! Formats the possible cost of segment rolls that a run did not measure at their true size.

use super::mode_label;
use crate::config::units::show_size;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::judge::LATE_FRACTION_MAX;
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

/// Describes the most costly rolls among those that ran with smaller segments, or that were not
/// measured and could move a p99.
pub(super) fn missing_from_tails(findings: &Findings) -> Option<String> {
    let rows = findings.latencies.iter().filter_map(|row| {
        let rolls = row.tail.rolls.as_ref()?;
        let late = rolls.unseen_late_share(row.tail.p99.or(row.tail.worst)?.value());
        let text =
            unmeasured(rolls).filter(|_| rolls.is_shrunken() || late > LATE_FRACTION_MAX / 2.0)?;
        Some((late, format!("Segment rolls ({}): {text}.", mode_label(row.mode.name()))))
    });
    rows.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, text)| text)
}
