//! Collects the warnings of a run's report: those stored in the result, and those derived from its
//! cells and repeats.

use std::collections::{BTreeMap, BTreeSet};

use super::expected_errors;
use super::overview::UNTIL_STEADY;
use crate::analysis::report::document::{self, Block, WIDTH};
use crate::analysis::report::words::counted;
use crate::analysis::report::{numbers, traffic};
use crate::analysis::results::schema::{Cell, CellWarning, MachineFact, Repeat, RunResult, Status};
use crate::analysis::results::steady::BurstReason;
use crate::analysis::results::traffic::Purpose;

/// The CPU steal in a repeat, in percent, above which the report warns (spec/measurement.md M40).
const STEAL_PERCENT_NOTED: f64 = 1.0;

/// The maximum number of cells that a warning names. More cells are only counted.
const NAMED_MAX: usize = 3;

/// The number of lines into which the end of a run fits the warnings that describe the machine.
const MACHINE_LINES_MAX: usize = 2;

/// Returns all warnings about `result`, beginning with those stored for the whole run.
pub fn of(result: &RunResult) -> Vec<String> {
    result.warnings.iter().map(ToString::to_string).chain(derived(result)).collect()
}

/// Returns the warnings that end a run. Those that only describe the machine are merely named, so
/// that the warnings about this run stand out below them.
pub(crate) fn brief(result: &RunResult) -> Vec<Block> {
    let of_run = result.warnings.iter().filter(|warning| warning.machine_fact.is_none());
    let of_run = of_run.map(ToString::to_string).chain(derived(result)).chain(bursts(result));
    let facts = result.warnings.iter().filter_map(|warning| warning.machine_fact).collect();
    machine(&facts).into_iter().chain([Block::Warnings(of_run.collect())]).collect()
}

/// Names as many of the `facts` as fit into [`MACHINE_LINES_MAX`] lines, and counts the others.
fn machine(facts: &BTreeSet<MachineFact>) -> Option<Block> {
    let labels: Vec<&str> = facts.iter().map(|fact| fact.label()).collect();
    let naming = |count: usize| {
        let rest = match labels.len() - count {
            0 => String::new(),
            unnamed => format!(" and {unnamed} more"),
        };
        let named = labels[..count].join(", ");
        Block::List(vec![format!("machine (see the whole report): {named}{rest}")])
    };
    // The section's indentation takes two columns.
    let fits = |block: &Block| {
        document::text(std::slice::from_ref(block), WIDTH - 2).lines().count() <= MACHINE_LINES_MAX
    };
    (1..=labels.len()).rev().map(naming).find(fits)
}

/// Returns the warnings that follow from the cells and repeats of `result`.
fn derived(result: &RunResult) -> Vec<String> {
    let mut warnings: Vec<String> = Vec::new();
    warnings.extend(expected_errors::summary(result));
    warnings.extend(of_cells(result));
    warnings.extend(steal(result));
    warnings.extend(throttled(result));
    warnings.extend(pauses(result));
    warnings.extend(damaged_slices(result));
    warnings.extend(clock(result));
    warnings.extend(overflow(result));
    warnings.extend(repeats(result));
    warnings
}

/// Returns the warnings stored in the cells. A warning that several cells share is given once.
fn of_cells(result: &RunResult) -> Vec<String> {
    let mut by_text: BTreeMap<String, Vec<&Cell>> = BTreeMap::new();
    for cell in &result.cells {
        let is_unexpected =
            |warning: &&CellWarning| !expected_errors::covers(result, cell, warning);
        for warning in cell.warnings.iter().filter(is_unexpected) {
            by_text.entry(warning.to_string()).or_default().push(cell);
        }
    }
    let partial = result.cells.iter().filter(|cell| cell.status == Status::Partial);
    let mut partial_by_reason: BTreeMap<&str, Vec<&Cell>> = BTreeMap::new();
    for cell in partial {
        let reason = cell.status_reason.as_deref().unwrap_or("not all of it was measured");
        partial_by_reason.entry(reason).or_default().push(cell);
    }
    let warnings = by_text
        .into_iter()
        .map(|(text, cells)| format!("{}: {text}", whose(&cells, result.cells.len())));
    let partial = partial_by_reason
        .into_iter()
        .map(|(reason, cells)| format!("{}: partial, {reason}", whose(&cells, result.cells.len())));
    warnings.chain(partial).collect()
}

fn whose(cells: &[&Cell], all: usize) -> String {
    match cells.len() {
        count if count == all && all > 1 => "all cells".to_owned(),
        count if count > NAMED_MAX => format!("{count} of {all} cells"),
        _ => cells.iter().map(|cell| cell.name.as_str()).collect::<Vec<_>>().join(", "),
    }
}

/// Finds the repeats whose `contamination[key]`, a measure of interference such as CPU steal,
/// exceeds `above`. Returns the name of the worst, its value and their number, or `None` if there
/// are none.
fn worst(result: &RunResult, key: &str, above: f64) -> Option<(String, f64, usize)> {
    let value = |repeat: &Repeat| repeat.contamination.get(key).and_then(|value| value.as_f64());
    let all = result.cells.iter().flat_map(|cell| {
        cell.repeats.iter().filter_map(move |repeat| Some((cell, repeat.repeat, value(repeat)?)))
    });
    let over: Vec<_> = all.filter(|(_, _, value)| *value > above).collect();
    let (cell, repeat, value) = over.iter().max_by(|a, b| a.2.total_cmp(&b.2))?;
    Some((format!("{}, repeat {repeat}", cell.name), *value, over.len()))
}

fn steal(result: &RunResult) -> Option<String> {
    let (place, percent, count) = worst(result, "steal_percent", STEAL_PERCENT_NOTED)?;
    Some(format!(
        "CPU time was stolen by the hypervisor, more than {STEAL_PERCENT_NOTED:.0} % in {}; worst \
         {percent:.1} % ({place}); see docs/guides/troubleshooting.md",
        repeats_of(count)
    ))
}

fn throttled(result: &RunResult) -> Option<String> {
    let (place, throttled_us, count) = worst(result, "cgroup_throttled_us", 0.0)?;
    Some(format!(
        "a cgroup CPU quota throttled the processes in {}; worst {:.0} ms ({place}); see \
         docs/guides/troubleshooting.md",
        repeats_of(count),
        throttled_us / 1e3
    ))
}

/// Returns a warning if the whole machine paused during a cell, and names the worst cell.
fn pauses(result: &RunResult) -> Option<String> {
    let costs = result.cells.iter().filter_map(|cell| Some((cell, cell.pause_cost()?)));
    let (cell, cost) = costs.max_by(|a, b| a.1.time_share.total_cmp(&b.1.time_share))?;
    let raised = cost.p99_ns.filter(|[all_ns, unpaused_ns]| unpaused_ns < all_ns);
    let effect = match raised.map(|both| both.map(numbers::latency)) {
        Some([all, unpaused]) if all != unpaused => {
            format!("which raised the ack p99 from {unpaused} to {all}")
        }
        _ => "which may have raised the highest latencies".to_owned(),
    };
    Some(format!(
        "the whole machine paused for up to {:.1} % of the time ({}), {effect}",
        100.0 * cost.time_share,
        cell.name
    ))
}

/// Returns a warning about the cells that measured only a burst. It stands in for the section
/// "burst or steady" where that is left out. A load that was to reach a steady state, and did not,
/// has a stored warning.
fn bursts(result: &RunResult) -> Option<String> {
    let is_burst =
        |cell: &&Cell| cell.steady_state.as_ref().is_some_and(|state| !state.reasons.is_empty());
    let cells: Vec<&Cell> = result.cells.iter().filter(is_burst).collect();
    let is_stored = result.workload.load.get("duration").is_some_and(|value| value == UNTIL_STEADY);
    let mut reasons =
        cells.iter().flat_map(|cell| &cell.steady_state).flat_map(|state| &state.reasons);
    let cause = match reasons.all(|reason| matches!(reason, BurstReason::ShorterThan(_))) {
        true => "the measurements were too short to check for a steady state",
        false => "no steady state was confirmed",
    };
    (!cells.is_empty() && !is_stored).then(|| {
        format!(
            "{}: {cause}, so the latency may rise in a longer run",
            whose(&cells, result.cells.len())
        )
    })
}

/// Returns a warning if followers rejected data that they read from the object store.
fn damaged_slices(result: &RunResult) -> Option<String> {
    let of_cell = |cell: &Cell| traffic::messages(cell, Purpose::Damaged);
    let cells: Vec<&Cell> = result.cells.iter().filter(|cell| of_cell(cell) > 0).collect();
    let total: u64 = cells.iter().map(|cell| of_cell(cell)).sum();
    (total > 0).then(|| {
        format!(
            "{}: followers rejected {} from the object store",
            whose(&cells, result.cells.len()),
            counted(total as usize, "damaged slice")
        )
    })
}

fn repeats_of(count: usize) -> String {
    format!("{count} repeat{}", if count == 1 { "" } else { "s" })
}

/// Returns a warning about samples that were left out because the clock ran backwards.
fn clock(result: &RunResult) -> Option<String> {
    let of_cell = |cell: &Cell| {
        let latency = &cell.latency;
        latency.acknowledged.clock_anomaly_count
            + latency.committed.clock_anomaly_count
            + latency.consumed.clock_anomaly_count
            + cell.reconciliation.anomaly_count
    };
    let cells: Vec<&Cell> = result.cells.iter().filter(|cell| of_cell(cell) > 0).collect();
    let total: u64 = cells.iter().map(|cell| of_cell(cell)).sum();
    (total > 0).then(|| {
        format!(
            "{}: the clock jumped back or timestamps were out of order {total} times; those \
             samples are left out",
            whose(&cells, result.cells.len())
        )
    })
}

fn overflow(result: &RunResult) -> Option<String> {
    let over = |cell: &&Cell| cell.latency.acknowledged.overflow_count > 0;
    let cells: Vec<&Cell> = result.cells.iter().filter(over).collect();
    (!cells.is_empty()).then(|| {
        format!(
            "{}: latencies above an hour are beyond the histogram's range; they count in the \
             percentiles, the mean and the maximum",
            whose(&cells, result.cells.len())
        )
    })
}

/// Returns a warning if no cell has more than one repeat, so that the run-to-run noise is unknown.
fn repeats(result: &RunResult) -> Option<String> {
    let most = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
    (most == 1)
        .then(|| "one repeat per cell: run-to-run noise is unknown; raise load.repeats".to_owned())
}
