//! The text of `gate --history` for a run that differs from all runs in the history.

use crate::analysis::compare::gate::Limits;
use crate::analysis::compare::percent;
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::mismatch::{Change, Mismatch};
use crate::analysis::report::numbers;

/// The number of changes that are listed without `--details`.
const CHANGES_SHOWN_MAX: usize = 6;

/// Renders the changes since the closest run, and says how the run can be judged.
pub(super) fn text(
    mismatch: &Mismatch,
    limits: &Limits,
    detail: Detail,
    is_disturbed: bool,
) -> String {
    let count = mismatch.changes.len();
    let shown = if detail == Detail::EveryMetric { count } else { count.min(CHANGES_SHOWN_MAX) };
    let mut text = String::new();
    if count > 0 {
        text.push_str("Changes since that run, the worst first (not judged):\n");
    }
    text.extend(mismatch.changes[..shown].iter().map(|change| line(change, limits)));
    if shown < count {
        text.push_str(&format!("  {} more; --details lists them.\n", count - shown));
    }
    text.push_str(match (mismatch.expected, is_disturbed) {
        (true, _) if mismatch.has_new_revision => {
            "The first recorded run of a new revision starts a new baseline.\n"
        }
        (true, _) => "A new machine or an upgrade of ackmark explains the difference.\n",
        (false, true) => "The job fails, and this run starts no baseline.\n",
        (false, false) => {
            "The job fails until a run is compared or accepted. If the change is intended, start a \
             new baseline with --accept.\n"
        }
    });
    if mismatch.has_new_revision {
        return text;
    }
    let kinds: Vec<&str> = mismatch.allow.iter().map(|kind| kind.name()).collect();
    text + &match kinds[..] {
        [] => "No --allow can judge this run, because its cells have other names. To compare two \
               results, use `ackmark compare --allow workload`.\n"
            .to_owned(),
        _ => format!("To judge this run anyway, add --allow {}.\n", kinds.join(",")),
    }
}

fn line(change: &Change, limits: &Limits) -> String {
    let [base, new] =
        [change.base, change.new].map(|value| numbers::rate_or_latency(value, change.is_rate));
    let percent = percent::change(change.new / change.base, limits.max_regression);
    format!("  {}: {} {base} -> {new}, {percent} %\n", change.cell, change.figure)
}
