//! The short topics of a report, which take one line for each cell or one for the whole run.

use std::collections::BTreeSet;

use super::{listing, merged, per_cell};
use crate::analysis::report::document::Block;
use crate::analysis::report::{faults, memory, numbers, stages};
use crate::analysis::results::clocks;
use crate::analysis::results::schema::{Cell, RunResult, Stage};

/// Stages that take less than this fraction of the p50 are summed up as `rest`.
const STAGE_FRACTION_MIN: f64 = 0.04;

/// The difference, in percent, between the sum of the stages' medians and the overall median above
/// which the report points it out. Medians need not add up.
const MEDIANS_OFF_PERCENT: f64 = 5.0;

/// The symbols, and their meanings, in the formulas of latency floors (lower bounds measured on the
/// hardware).
const FLOOR_SYMBOLS: [(&str, &str); 8] = [
    ("R", "loopback round trip"),
    ("R(n)", "loopback round trip to n peers in parallel"),
    ("W", "page-cache write"),
    ("D(n)", "durable write with n concurrent writers"),
    ("I", "upload interval"),
    ("P", "object PUT"),
    ("G", "object GET"),
    ("Z", "emulated round trip between zones"),
];

pub(super) fn preset(result: &RunResult) -> Block {
    let line = |cell: &Cell| {
        cell.observation("preset").map(|preset| format!("{} ({})", preset.asked, preset.detail))
    };
    listing("preset", merged(result, &line), "")
}

/// Lists what was observed of the connections, CPU pinning, object store use and round-trip times,
/// for each cell (combination of settings) that requested a non-default value for one of them.
pub(super) fn observed(result: &RunResult) -> Block {
    let line = |cell: &Cell| {
        let details: Vec<&str> = [
            ("connections", "1"),
            ("pin", "false"),
            ("replication", "direct"),
            ("zone_rtt", "0s"),
            ("controller_rtt", "0s"),
        ]
        .into_iter()
        .filter_map(|(factor, default)| {
            cell.observation(factor).filter(|seen| {
                seen.asked != default && seen.observed.is_some() && !seen.is_marked()
            })
        })
        .map(|observation| observation.detail.as_str())
        .collect();
        Some(details.join("; "))
    };
    listing("observed", merged(result, &line), "")
}

pub(super) fn steady_state(result: &RunResult) -> Block {
    let line = |cell: &Cell| cell.steady_state.as_ref().map(|state| state.summary());
    listing("burst or steady", merged(result, &line), "")
}

/// Lists the throughput of the cells that had no target rate.
pub(super) fn throughput(result: &RunResult) -> Block {
    let line = |cell: &Cell| {
        let text = format!(
            "{} records/s, {}/s of values, {}/s over all replicas",
            numbers::count(cell.rate.achieved_per_s),
            numbers::megabytes(cell.rate.achieved_value_bytes_per_s),
            numbers::megabytes(cell.rate.replicated_value_bytes_per_s),
        );
        (!cell.repeats.is_empty() && cell.rate.asked_per_s.is_none()).then_some(text)
    };
    listing("throughput", per_cell(result, &line), "")
}

pub(super) fn failovers(result: &RunResult) -> Block {
    let title = "failover times from the loss of a leader (median; max)";
    listing(title, per_cell(result, &faults::failover), "")
}

pub(super) fn stages(result: &RunResult) -> Block {
    let note = "The p50 of each stage, in the unit of the total; `rest` sums those below 4 %.";
    listing("where the ack p50 went", per_cell(result, &stage_line), note)
}

fn stage_line(cell: &Cell) -> Option<String> {
    let sum_ns = cell.reconciliation.stage_p50_sum_ns?;
    let p50_ns = cell.reconciliation.acknowledged_p50_ns?;
    let p50 = |stage: &Stage| stage.latency.percentiles_ns.get("p50").copied().unwrap_or(0);
    let large = |stage: &&Stage| p50(stage) as f64 >= STAGE_FRACTION_MIN * sum_ns as f64;
    let on_path: Vec<&Stage> = cell.stages.iter().filter(|stage| stage.on_path).collect();
    let mut parts: Vec<String> = on_path
        .iter()
        .copied()
        .filter(large)
        .map(|stage| {
            let off = stage.uncertainty_ns.map(|off_ns| numbers::part_of(p50_ns, off_ns));
            let off = off.map_or(String::new(), |off| format!(" +/-{off}"));
            let part = numbers::part_of(p50_ns, p50(stage));
            format!("{} {part}{off}", stages::label(&stage.name))
        })
        .collect();
    let rest_ns: u64 = on_path.iter().copied().filter(|stage| !large(stage)).map(p50).sum();
    if rest_ns > 0 {
        parts.push(format!("rest {}", numbers::part_of(p50_ns, rest_ns)));
    }
    let share_percent = 100.0 * sum_ns as f64 / p50_ns.max(1) as f64;
    let verdict = match cell.reconciliation.agrees {
        Some(false) => " (DOES NOT ACCOUNT FOR IT)".to_owned(),
        _ if (share_percent - 100.0).abs() > MEDIANS_OFF_PERCENT => {
            format!(" (medians add to {share_percent:.0} %)")
        }
        _ => String::new(),
    };
    Some(format!("{}: {}{verdict}", numbers::latency(p50_ns), parts.join(", ")))
}

/// Lists the round-trip times between hosts, and the uncertainty of their clocks.
pub(super) fn links(result: &RunResult) -> Block {
    let links = clocks::merged(result.cells.iter().flat_map(|cell| &cell.links));
    let shown = links.iter().map(|link| {
        let [round_trip, off] = [link.round_trip_ns, link.uncertainty_ns].map(numbers::latency);
        match link.from_broker {
            None => format!(
                "load generator to broker {} {round_trip} (its clock +/-{off})",
                link.broker
            ),
            Some(from) => format!("broker {from} to {} {round_trip}", link.broker),
        }
    });
    enumeration("round trips", shown.collect())
}

/// Lists the lower bound behind each `x floor` ratio, and then explains the symbols in its
/// formulas.
pub(super) fn floors(result: &RunResult) -> Block {
    let mut lines = per_cell(result, &|cell| {
        cell.floor
            .as_ref()
            .map(|floor| format!("{} = {}", floor.formula, numbers::latency(floor.floor_ns)))
    });
    let floors = result.cells.iter().filter_map(|cell| cell.floor.as_ref());
    let used: Vec<_> = floors.flat_map(|floor| floor_symbols(&floor.formula)).collect();
    let legend = FLOOR_SYMBOLS.map(|(symbol, meaning)| (symbol.to_owned(), meaning.to_owned()));
    lines.extend(legend.into_iter().filter(|(symbol, _)| used.contains(symbol)));
    let note = "x floor: ack p50 (from the actual send) divided by this lower bound, measured in \
                this run at the same rate";
    listing("floors", lines, note)
}

/// The symbols in `formula`, spelled as in [`FLOOR_SYMBOLS`].
fn floor_symbols(formula: &str) -> impl Iterator<Item = String> {
    formula.match_indices(char::is_uppercase).map(move |(position, letter)| {
        let has_argument = formula[position + letter.len()..].starts_with('(');
        if has_argument { format!("{letter}(n)") } else { letter.to_owned() }
    })
}

/// Lists what an acknowledgement guarantees under each durability mode.
pub(super) fn guarantees(result: &RunResult) -> Block {
    let mut seen = BTreeSet::new();
    // If any cell of a durability mode was not shown to survive power loss, that cell's guarantee
    // is shown for the mode.
    let doubted = result.cells.iter().filter(|cell| cell.power_loss_doubt.is_some());
    let lines = doubted
        .chain(&result.cells)
        .filter(|cell| seen.insert(cell.factors.durability.as_str()))
        .map(|cell| (cell.factors.durability.clone(), cell.guarantee.clone()))
        .collect();
    listing("durability of an acknowledged record, on each replica that acknowledged it", lines, "")
}

/// Lists the peak memory of each process over all repeats.
pub(super) fn processes(result: &RunResult) -> Block {
    let peaks = memory::peaks(result).into_iter().map(|(name, peak)| format!("{name} {peak}"));
    enumeration("peak memory", peaks.collect())
}

fn enumeration(label: &str, items: Vec<String>) -> Block {
    let text = (!items.is_empty()).then(|| format!("{label}: {}", items.join(", ")));
    Block::Paragraph(text.unwrap_or_default())
}
