//! The further figures of a search for the highest load.

use super::verdict::{end_to_end, setting, unseen};
use super::{labelled, unmeasured_rolls};
use crate::analysis::report::document::Block;
use crate::survey::capacity::Capacity;
use crate::survey::capacity::bracket::Bracket;
use crate::survey::findings::verdict::Verdict;
use crate::survey::need::Outcome;
use crate::survey::questions::capacity::{reason, table};
use crate::survey::questions::drive;
use crate::survey::screen::lines::stacked;
use crate::survey::stored::Survey;

pub(super) fn findings(survey: &Survey, verdict: &Verdict, capacity: &Capacity) -> Vec<Block> {
    let Bracket { held, upper, failed, .. } = Bracket::of(&capacity.trials);
    let open = upper.filter(|trial| {
        trial.outcome == Outcome::Inconclusive && (trial.is_whole || trial.is_driver_bound)
    });
    let mut lines = vec![
        ("Symptom", failed.and_then(|trial| trial.cause.clone())),
        ("Once", stacked(capacity.events.iter().chain(&capacity.unconfirmed).map(reason))),
        ("Unclear", open.map(reason)),
        ("Drive", drive::speeds(&survey.record)),
    ];
    lines.extend(setting(survey));
    if let Some(run) = held.and(verdict.modes.first()).and_then(|mode| mode.run.as_ref()) {
        lines.extend([
            ("Consumer", Some(end_to_end(run) + " at the load that holds")),
            ("Rolls", run.evidence.rolls.as_ref().and_then(unmeasured_rolls)),
            ("Not seen", Some(unseen(&survey.record, run))),
        ]);
    }
    vec![table(capacity).into(), labelled(lines)]
}
