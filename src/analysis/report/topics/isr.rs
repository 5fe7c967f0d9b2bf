//! Reports ISR changes and stalls of the high watermark.

use super::by_cell;
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::{entries, isr};
use crate::analysis::results::isr::Isr;
use crate::analysis::results::schema::{Cell, Latency, RunResult};

const TITLE: &str = "ISR changes and stalls of the high watermark";

const CHANGES: [&str; 6] = [
    "expansions",
    "shrinks",
    "controller\ncommit p50",
    "caught up to\nrejoined p50",
    "stall behind a\nfollower p50",
    "stall under\nmin ISR p50",
];
/// The names of the timed phases of an ISR change whose medians fill the last four columns of the
/// table of ISR changes.
const INTERVALS: [&str; 4] = ["alter_commit", "expand_wait", "lagging_member_stall", "gate_stall"];

/// Returns the table of ISR changes for the cells that the table of outages does not cover.
pub(super) fn changes(result: &RunResult) -> Block {
    let figures = |seen: &Isr| {
        let (expands, shrinks, _) = isr::changes(seen);
        let counts = [expands, shrinks].map(|count| Entry::from(count.to_string()));
        let times = INTERVALS
            .map(|name| shown(isr::interval(seen, name).map(|interval| &interval.latency), "p50"));
        counts.into_iter().chain(times).collect::<Vec<_>>()
    };
    let cells = isr::cells(result).filter(|(cell, _)| cell.outages().is_empty());
    let rows = cells.map(|(cell, seen)| (cell, figures(seen))).collect();
    Block::section(TITLE, vec![by_cell(result, &CHANGES, rows).into()])
}

fn shown(latency: Option<&Latency>, name: &str) -> Entry {
    latency.map(|latency| entries::statistic(latency, name, "").text).into()
}

/// Returns the detailed tables of one cell's ISR intervals and stalls, or `None` if it had no ISR
/// change or stall.
pub(crate) fn of_cell(result: &RunResult, cell: &Cell) -> Option<Block> {
    let (_, seen) = isr::cells(result).find(|(other, _)| other.index == cell.index)?;
    let at = |list: &str, index: usize| format!("{}/isr/{list}/{index}", entries::pointer(cell));
    let (expands, shrinks, flaps) = isr::changes(seen);
    let title = format!("{TITLE}: {expands} expansions, {shrinks} shrinks, {flaps} flaps");
    let names = ["samples", "p50", "p99", "max"];
    let mut times = Table::new(&[]).words(&["interval"]).numbers(&names).titled(title);
    for (index, interval) in seen.intervals.iter().enumerate() {
        let label = interval.meaning.as_str().into();
        let row = entries::statistics(label, &interval.latency, &names, "latency");
        times.push_at(at("intervals", index), row);
    }
    for (index, around) in seen.around_stalls.iter().enumerate() {
        for (side, when, latency) in
            [("met", "during", &around.met), ("outside", "outside", &around.outside)]
        {
            let label = format!("{} latency, {when} a stall", around.latency).into();
            let row = entries::statistics(label, latency, &names, side);
            times.push_at(at("around_stalls", index), row);
        }
    }
    let mut reasons = Table::new(&["reason"]).numbers(&["stalls", "records held", "record-s held"]);
    for (index, stalls) in seen.stalls.iter().enumerate() {
        let row = vec![
            stalls.reason.replace('_', " ").into(),
            entries::count(stalls.count, "count"),
            entries::count(stalls.records, "records"),
            entries::decimal(Some(stalls.held_record_s), "held_record_s"),
        ];
        reasons.push_at(at("stalls", index), row);
    }
    Some(Block::group(vec![times.into(), reasons.into()]))
}
