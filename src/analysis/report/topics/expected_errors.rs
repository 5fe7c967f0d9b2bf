//! The errors that a workload's faults are meant to cause. A report sums them up in one line.

use std::collections::BTreeSet;

use crate::analysis::results::schema::{Cell, CellWarning, RunResult};

/// The errors of a partition that has too few replicas in its ISR.
const BELOW_MIN_ISR: [&str; 2] = ["NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"];
/// The errors of a partition whose leader is slow, absent or replaced.
const LEADER_LOST: [&str; 5] = [
    "NOT_LEADER_OR_FOLLOWER",
    "LEADER_NOT_AVAILABLE",
    "REQUEST_TIMED_OUT",
    "NO_ANSWER",
    "DISCONNECTED",
];

/// Returns whether a fault of this `kind`, as a workload names it, is meant to cause `error`.
fn causes(kind: &str, error: &str) -> bool {
    let is_unavailable = BELOW_MIN_ISR.contains(&error) || LEADER_LOST.contains(&error);
    match kind {
        "elr-level" => false,
        "min-isr" => BELOW_MIN_ISR.contains(&error),
        "disk-full" | "write-error" | "sync-error" | "page-cache-loss" => {
            is_unavailable || error == "KAFKA_STORAGE_ERROR"
        }
        _ => is_unavailable,
    }
}

/// Returns whether a fault that is meant to cause `error` was injected in every repeat that has the
/// error.
fn is_expected(result: &RunResult, cell: &Cell, error: &str) -> bool {
    let planned = result.workload.fault.iter().filter_map(|fault| fault.get("kind")?.as_str());
    let culprits: Vec<&str> = planned.filter(|kind| causes(kind, error)).collect();
    let mut failing = cell.repeats.iter().filter(|repeat| repeat.errors.contains_key(error));
    !culprits.is_empty()
        && failing
            .all(|repeat| repeat.events.iter().any(|event| culprits.contains(&event.kind.as_str())))
}

/// Returns whether the [`summary`] line replaces this `warning` of `cell`.
pub(super) fn covers(result: &RunResult, cell: &Cell, warning: &CellWarning) -> bool {
    let CellWarning::Failed { error, batches } = warning else { return false };
    cell.errors.get(error).is_some_and(|count| count.batches == *batches)
        && is_expected(result, cell, error)
}

/// Returns the line for the expected errors of all cells, if there were any.
pub(super) fn summary(result: &RunResult) -> Option<String> {
    let (mut batches, mut cells, mut names) = (0, BTreeSet::new(), BTreeSet::new());
    for (position, cell) in result.cells.iter().enumerate() {
        for (error, count) in &cell.errors {
            if is_expected(result, cell, error) {
                batches += count.batches;
                cells.insert(position);
                names.insert(error.as_str());
            }
        }
    }
    let noun = if batches == 1 { "batch" } else { "batches" };
    let place = match result.cells.len() {
        1 => String::new(),
        all => format!(" in {} of {all} cells", cells.len()),
    };
    let names = names.into_iter().collect::<Vec<_>>().join(", ");
    (batches > 0).then(|| format!("the faults made {batches} {noun} fail{place}: {names}"))
}
