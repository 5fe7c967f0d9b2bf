//! States the longest wait in a run with faults, who had it, and the fault that caused it.

use std::ptr;

use super::{complete_cells, doubts, metrics, range, sentences};
use crate::analysis::report::document::Block;
use crate::analysis::report::numbers;
use crate::analysis::report::words::{counted, listed};
use crate::analysis::results::injected::Origin;
use crate::analysis::results::outages::{LATE_NS, Side};
use crate::analysis::results::schema::{Cell, Event, RunResult};
use crate::analysis::results::waits::Wait;

/// The fraction of the longest wait from which the cell's other clients count as having had it too.
const SHARED_FRACTION_MIN: f64 = 0.9;

/// Returns the paragraphs about the complete cells of `result` that had faults. They are empty if
/// there are none.
pub(super) fn of(result: &RunResult) -> Block {
    let cells = cells_with_faults(result);
    let Some((cell, wait)) = longest_among(&cells) else { return Block::paragraph("") };
    let others: Vec<&Cell> = cells.iter().copied().filter(|other| !ptr::eq(*other, cell)).collect();
    let scope = match others.len() {
        1 => "In the other cell with faults",
        _ => "In the other cells with faults",
    };
    let rest = sentences(&[metrics::longest_wait(scope)], |metric| range(metric, &others));
    let failed: f64 = cells.iter().map(|cell| cell.counts.failed_records as f64).sum();
    let failures = (failed > 0.0).then(|| {
        let count = numbers::count(failed);
        format!(
            "The producers gave up on {count} of the records after an error, instead of waiting."
        )
    });
    let paragraphs = [statement(cell, &cell.name, &wait), rest, failures.unwrap_or_default()];
    Block::group(paragraphs.map(Block::Paragraph).into())
}

/// Returns a paragraph about the longest wait in any of `results`, or an empty one without faults.
pub(super) fn of_set(results: &[RunResult]) -> Block {
    let waits = results
        .iter()
        .filter_map(|result| Some((result, longest_among(&cells_with_faults(result))?)));
    let longest = waits.max_by_key(|(_, (_, wait))| wait.length_ns);
    Block::Paragraph(longest.map_or_else(String::new, |(result, (cell, wait))| {
        statement(cell, &format!("{} in {}", cell.name, result.workload.name), &wait)
    }))
}

fn cells_with_faults(result: &RunResult) -> Vec<&Cell> {
    complete_cells(result).into_iter().filter(|cell| cell.has_faults()).collect()
}

/// Returns the longest wait of any client of `cell`.
pub(super) fn longest(cell: &Cell) -> Option<Wait<'_>> {
    let waits = [Side::Writes, Side::Reads].into_iter().filter_map(|side| cell.longest_wait(side));
    waits.max_by_key(|wait| wait.length_ns)
}

fn longest_among<'a>(cells: &[&'a Cell]) -> Option<(&'a Cell, Wait<'a>)> {
    let waits = cells.iter().filter_map(|&cell| Some((cell, longest(cell)?)));
    waits.max_by_key(|(_, wait)| wait.length_ns)
}

/// Words `wait`, which is the longest of `cell`, and its cause. `name` identifies the cell.
fn statement(cell: &Cell, name: &str, wait: &Wait<'_>) -> String {
    let (clients, other_clients, other_side) = match wait.side {
        Side::Writes => ("producers", "consumers", Side::Reads),
        Side::Reads => ("consumers", "producers", Side::Writes),
    };
    let who = match cell.longest_wait(other_side) {
        Some(other) if other.length_ns as f64 >= SHARED_FRACTION_MIN * wait.length_ns as f64 => {
            format!("the producers and the consumers with {name}")
        }
        Some(other) if wait.side == Side::Reads => {
            format!("the {clients} with {name}; for the {other_clients} it was {}", length(&other))
        }
        // If the producers waited longer, the consumers' latency lacks the records concerned.
        _ => format!("the {clients} with {name}"),
    };
    let (length, marks) = (length(wait), doubts(&[cell]));
    format!("The longest wait was {length}{marks}, for {who}. {}", cause(cell, wait))
}

fn length(wait: &Wait<'_>) -> String {
    let bound = if wait.is_unfinished { "at least " } else { "" };
    format!("{bound}{}", numbers::latency(wait.length_ns))
}

fn cause(cell: &Cell, wait: &Wait<'_>) -> String {
    let injected = |fault: &Event| {
        let repeat = (cell.repeats.len() > 1).then(|| format!(" of repeat {}", wait.repeat.repeat));
        let period = period(fault);
        format!("the fault injected {period}{}: {}", repeat.unwrap_or_default(), fault.what)
    };
    match wait.origin() {
        None => {
            let mut kinds: Vec<String> =
                wait.repeat.faults().map(|fault| format!("`{}`", fault.kind)).collect();
            kinds.sort_unstable();
            kinds.dedup();
            format!(
                "The result does not record when that wait began, so it cannot be traced to one of \
                 the injected faults ({}).",
                listed(&kinds)
            )
        }
        Some(Origin::Short) => {
            format!("No injected fault delayed a record by {} ms or more.", LATE_NS / 1_000_000)
        }
        _ if wait.is_of_a_pause() => {
            "It was caused by a pause of the whole machine, not by an injected fault.".to_owned()
        }
        Some(Origin::Outside) => "It began while no injected fault was in effect.".to_owned(),
        Some(Origin::Caused(fault)) => {
            format!("It was caused by {}.{}", injected(fault), other_faults(wait, fault))
        }
        Some(Origin::During(fault)) => {
            let calm = wait.calm_ns.map(|calm_ns| {
                format!(" Outside the faults, the longest wait was {}.", numbers::latency(calm_ns))
            });
            format!("It occurred during {}.{}", injected(fault), calm.unwrap_or_default())
        }
    }
}

fn period(fault: &Event) -> String {
    let seconds = |at_us: u64| format!("{:.2} s", at_us as f64 / 1e6);
    let until = fault.until_us.expect("a fault has an end");
    format!("from {} to {}", seconds(fault.at_us), seconds(until))
}

/// Names the first fault besides `named` that was in effect during `wait`, and counts the rest. The
/// text begins with a space, or is empty if there was no other fault.
fn other_faults(wait: &Wait<'_>, named: &Event) -> String {
    let during =
        wait.at_us.into_iter().flat_map(|at_us| wait.repeat.faults_during(at_us, wait.length_ns));
    let others: Vec<&Event> = during.filter(|fault| !ptr::eq(*fault, named)).collect();
    let Some(first) = others.first() else { return String::new() };
    let subject = match others.len() {
        1 => "another fault,".to_owned(),
        count => format!("{}, the first", counted(count, "other fault")),
    };
    format!(" The wait also overlapped {subject} {}: {}.", period(first), first.what)
}
