//! Says which limit of a survey made the values in its summary's table uncertain.

use crate::config::units::duration_from_str;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

/// A run counts as cut off if it lasted less than this fraction of its planned length.
const CUT_OFF_FRACTION: f64 = 0.9;

/// What set how long or how often a workload ran.
#[derive(Clone, Copy, Debug)]
enum Limit {
    Budget,
    WriteCap,
    FreeSpace,
}

/// The reasons for the doubts about a table's values.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Doubts {
    /// Whether the run of a value did not go as planned.
    has_mark: bool,
    pub(super) has_write_cap: bool,
    has_budget: bool,
    has_free_space_limit: bool,
    /// Whether a value is uncertain for a limit that the survey did not record.
    has_unknown_limit: bool,
}

impl Doubts {
    /// Adds the doubt about `figure`, if there is one. `part` is the workload that measured it.
    pub(super) fn add(&mut self, survey: &Survey, part: Part, figure: Figure) {
        self.has_mark |= figure.marked;
        if figure.marked_if(false).is_uncertain() {
            match limit(survey, part) {
                Some(Limit::Budget) => self.has_budget = true,
                Some(Limit::WriteCap) => self.has_write_cap = true,
                Some(Limit::FreeSpace) => self.has_free_space_limit = true,
                None => self.has_unknown_limit = true,
            }
        }
    }

    /// Returns the sentence that explains the uncertain values, if there are any.
    pub(super) fn note(self) -> Option<String> {
        let limits = [
            self.has_budget.then_some("--budget"),
            self.has_write_cap.then_some("--max-write"),
            self.has_free_space_limit.then_some("the free space"),
        ];
        let limits: Vec<&str> = limits.into_iter().flatten().collect();
        let reason = if !limits.is_empty() {
            format!("{} limited its runs", limits.join(" or "))
        } else if self.has_unknown_limit {
            "it had too few or too short runs".to_owned()
        } else if self.has_mark {
            "its run did not go as planned".to_owned()
        } else {
            return None;
        };
        Some(format!("\"Roughly\" or a range marks an uncertain value; {reason}."))
    }
}

/// Returns what limited the runs of `part`, or `None` if that is unknown.
fn limit(survey: &Survey, part: Part) -> Option<Limit> {
    if part.is_maximum() && was_cut_off(survey, part) {
        let is_by_space = survey.record.bounded_by_free_space.contains(part.name());
        return Some(if is_by_space { Limit::FreeSpace } else { Limit::WriteCap });
    }
    let is_capped = survey.record.limited_by_max_write.as_ref()?.contains(part.name());
    Some(if is_capped { Limit::WriteCap } else { Limit::Budget })
}

/// Returns whether a run of `part` at maximum throughput had written its part of the write cap or of
/// the free space before its planned end.
fn was_cut_off(survey: &Survey, part: Part) -> bool {
    let planned = survey
        .result(part)
        .and_then(|result| duration_from_str(result.workload.load.get("duration")?.as_str()?).ok());
    let mut runs = survey.cells(part).iter().flat_map(|cell| &cell.repeats);
    planned.is_some_and(|planned| {
        runs.any(|run| run.measured_s < CUT_OFF_FRACTION * planned.as_secs_f64())
    })
}
