//! ISR changes and stalls of the high watermark.

use super::by_cell;
use crate::report::document::{Block, Entry, Table};
use crate::report::{entries, isr};
use crate::results::isr::Isr;
use crate::results::schema::{Cell, Latency, RunResult};

const TITLE: &str = "ISR changes and stalls of the high watermark";

const CHANGES: [&str; 9] = [
    "expand/\nshrink",
    "flaps",
    "xC\np50",
    "X\np50",
    "stall\np50",
    "stall\nmax",
    "x\nleast",
    "held\np50",
    "record-s\nheld",
];

const AROUND: [&str; 6] = [
    "ack met\np50",
    "ack met\np99",
    "ack outside\np50",
    "commit met\np50",
    "commit met\np99",
    "commit outside\np50",
];

const LEGEND: &str = "xC: the round trip of AlterPartition. X: from the fetch with which a follower \
    caught up until the expansion is committed. stall: from that fetch until the high watermark \
    moves, for expansions that reach min ISR. x least: stall p50 over the sum of xC p50 and a \
    fetch's round trip. held: stalls of the high watermark behind the gate. record-s: those and \
    other stalls, weighted by the records that they held up.";

pub(super) fn changes(result: &RunResult) -> Block {
    let figures = |cell: &Cell, seen: &Isr| {
        let of = |interval, name| shown(isr::interval(seen, interval).map(|it| &it.latency), name);
        let (expands, shrinks, flaps) = isr::changes(seen);
        let held_record_s = isr::stalls(seen).fold(0.0, |sum, it| sum + it.held_record_s);
        vec![
            format!("{expands}/{shrinks}").into(),
            flaps.to_string().into(),
            of("alter_commit", "p50"),
            of("expand_wait", "p50"),
            of("expand_stall", "p50"),
            of("expand_stall", "max"),
            isr::stall_ratio(result, cell).map(|ratio| format!("{ratio:.2}")).into(),
            of("gate_stall", "p50"),
            format!("{held_record_s:.1}").into(),
        ]
    };
    let rows = isr::cells(result).map(|(cell, seen)| (cell, figures(cell, seen))).collect();
    Block::section(TITLE, vec![by_cell(result, &CHANGES, rows).with_note(LEGEND).into()])
}

pub(super) fn around_stalls(result: &RunResult) -> Block {
    let figures = |seen: &Isr, latency: &str| {
        let (met, outside) = isr::around(seen, latency).map(|it| (&it.met, &it.outside)).unzip();
        [shown(met, "p50"), shown(met, "p99"), shown(outside, "p50")]
    };
    let rows = isr::cells(result).filter(|(_, seen)| !seen.around_stalls.is_empty());
    let rows = rows
        .map(|(cell, it)| (cell, [figures(it, "acknowledged"), figures(it, "committed")].concat()));
    let title = "records on their way during such a stall (met), and the others (outside)";
    Block::section(title, vec![by_cell(result, &AROUND, rows.collect()).into()])
}

fn shown(latency: Option<&Latency>, name: &str) -> Entry {
    latency.map(|latency| entries::statistic(latency, name, "").text).into()
}

/// The distributions and counts behind the rows of one cell.
pub(crate) fn of_cell(result: &RunResult, cell: &Cell) -> Option<Block> {
    let (_, seen) = isr::cells(result).find(|(other, _)| other.index == cell.index)?;
    let at = |list: &str, index: usize| format!("{}/isr/{list}/{index}", entries::pointer(cell));
    let (expands, shrinks, flaps) = isr::changes(seen);
    let title = format!("{TITLE}: {expands} expansions, {shrinks} shrinks, {flaps} flaps");
    let names = ["samples", "p50", "p99", "max"];
    let mut times = Table::new(&[]).words(&["interval"]).numbers(&names).titled(title);
    for (index, interval) in seen.intervals.iter().enumerate() {
        let symbol = interval.symbol.as_ref().map_or(String::new(), |symbol| format!("{symbol}: "));
        let label = (symbol + &interval.meaning).into();
        let row = entries::statistics(label, &interval.latency, &names, "latency");
        times.push_at(at("intervals", index), row);
    }
    for (index, around) in seen.around_stalls.iter().enumerate() {
        for (side, latency) in [("met", &around.met), ("outside", &around.outside)] {
            let label = format!("{} latency, {side} a stall", around.latency).into();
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
