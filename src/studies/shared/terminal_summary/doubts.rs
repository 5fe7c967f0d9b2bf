//! Says which limit of a survey made the values in its summary's table uncertain.

use crate::config::units::duration_from_str;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

/// A run counts as cut off if it lasted less than this fraction of its planned length.
const CUT_OFF_FRACTION: f64 = 0.9;

/// The reasons for the doubts about a table's values.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Doubts {
    /// Whether the run of a value did not go as planned.
    has_mark: bool,
    pub(super) has_write_cap: bool,
    has_budget: bool,
    /// Whether a value is uncertain for a limit that the survey did not record.
    has_unknown_limit: bool,
}

impl Doubts {
    /// Adds the doubt about `figure`, if there is one. `part` is the workload that measured it.
    pub(super) fn add(&mut self, survey: &Survey, part: Part, figure: Figure) {
        self.has_mark |= figure.marked;
        if figure.marked_if(false).is_uncertain() {
            match was_limited_by_write_cap(survey, part) {
                Some(true) => self.has_write_cap = true,
                Some(false) => self.has_budget = true,
                None => self.has_unknown_limit = true,
            }
        }
    }

    /// Returns the sentence that explains the uncertain values, if there are any.
    pub(super) fn note(self) -> Option<String> {
        let reason = match (self.has_budget, self.has_write_cap) {
            (true, true) => "--budget or --max-write limited its runs",
            (true, false) => "--budget limited its runs",
            (false, true) => "--max-write limited its runs",
            _ if self.has_unknown_limit => "it had too few or too short runs",
            _ if self.has_mark => "its run did not go as planned",
            _ => return None,
        };
        Some(format!("\"Roughly\" or a range marks an uncertain value; {reason}."))
    }
}

/// Returns whether `--max-write`, and not `--budget`, set how long or how often `part` ran. Returns
/// `None` if that is unknown.
fn was_limited_by_write_cap(survey: &Survey, part: Part) -> Option<bool> {
    if part.is_maximum() && was_cut_off(survey, part) {
        return Some(true);
    }
    Some(survey.record.limited_by_max_write.as_ref()?.contains(part.name()))
}

/// Returns whether a run of `part` at maximum throughput was faster than expected, and so had
/// written its part of the write cap before its planned end.
fn was_cut_off(survey: &Survey, part: Part) -> bool {
    let planned = survey
        .result(part)
        .and_then(|result| duration_from_str(result.workload.load.get("duration")?.as_str()?).ok());
    let mut runs = survey.cells(part).iter().flat_map(|cell| &cell.repeats);
    planned.is_some_and(|planned| {
        runs.any(|run| run.measured_s < CUT_OFF_FRACTION * planned.as_secs_f64())
    })
}
