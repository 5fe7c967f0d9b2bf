//! Reports the worst latency stalls and their causes, as a table and as flags on the chart of
//! latency over time.

use std::cmp::Reverse;

use super::document::{Block, Entry, Picture, Table};
use super::html::timeline;
use super::numbers;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::stalls::{Cause, PauseCost, Shares, Stall};

/// The labels of the flags that mark a cell's worst stalls. They are letters, because faults are
/// marked with numbers.
const FLAGS: [&str; 5] = ["A", "B", "C", "D", "E"];
const RUN_ROWS: usize = 5;
/// The term for the records that were delayed by a stall. These are not the same as the records
/// that exceed a verdict's latency limit.
const LATE_RECORDS: &str = "late records";
/// The maximum length, in characters, of the list of causes and percentages that follows a label.
const SHARES_WIDTH: usize = 69;

/// Returns the stalls that a cell's chart marks, worst first, each with its flag.
pub(super) fn flagged(cell: &Cell) -> impl Iterator<Item = (&'static str, &Stall)> {
    worst(&[("", cell)], FLAGS.len()).into_iter().map(|row| (row.flag, row.stall))
}

struct Row<'a> {
    label: &'a str,
    cell: &'a Cell,
    flag: &'static str,
    stall: &'a Stall,
}

fn worst<'a>(cells: &[(&'a str, &'a Cell)], count: usize) -> Vec<Row<'a>> {
    let sort = |rows: &mut [Row<'a>]| rows.sort_by_key(|row| Reverse(row.stall.worst_ns));
    let mut rows = Vec::new();
    for &(label, cell) in cells {
        let first = rows.len();
        rows.extend(cell.stalls().map(|stall| Row { label, cell, flag: "", stall }));
        sort(&mut rows[first..]);
        rows[first..].iter_mut().zip(FLAGS).for_each(|(row, flag)| row.flag = flag);
    }
    sort(&mut rows);
    rows.truncate(count);
    rows
}

/// Returns the section with the causes of a run's late records and its worst stalls. It is empty if
/// there were none.
pub(super) fn section(result: &RunResult) -> Block {
    let cells: Vec<_> = result.cells.iter().map(|cell| (cell.name.as_str(), cell)).collect();
    let has_other_work = result.environment.other_work.is_recorded();
    Block::section("Stalls", blocks(&cells, RUN_ROWS, has_other_work))
}

/// Returns lines about the late records and machine pauses of each labelled cell, followed by a
/// table of the `rows` worst stalls of all cells. `has_other_work` says whether a disk was busy
/// before the load, in which case a faster one is not advised.
pub(crate) fn blocks(cells: &[(&str, &Cell)], rows: usize, has_other_work: bool) -> Vec<Block> {
    let mut lines = Vec::new();
    for &(label, cell) in cells {
        let pauses = cell.pause_cost().map(|cost| format!("machine {}", pauses_text(cost)));
        let texts = shares_text(LATE_RECORDS, &Shares::of(&[cell])).into_iter().chain(pauses);
        lines.extend([label, ""].map(str::to_owned).into_iter().zip(texts));
    }
    let lines = (!lines.is_empty()).then_some(Block::Labelled(lines));
    lines.into_iter().chain(table(cells, rows, has_other_work).map(Block::from)).collect()
}

/// Lists the percentage of `records` due to each cause, as far as fits in one line, and the
/// remainder as "other". `records` is the label that begins the line. Returns `None` if no cause
/// reaches 1 %.
pub(crate) fn shares_text(records: &str, shares: &Shares) -> Option<String> {
    let (mut parts, mut sum, mut line) = (Vec::new(), 0.0_f64, None);
    for (cause, share) in shares.0.iter().filter(|(_, share)| *share >= 0.01) {
        // Rounding the running sums, instead of each part, makes the parts add up to 100 %.
        let before = sum.round();
        sum += 100.0 * share;
        parts.push(format!("{} % {}", sum.round() - before, cause.label()));
        let mut longer = format!("{records}: {}", parts.join(", "));
        if sum.round() < 100.0 {
            longer += &format!(", {} % other", 100.0 - sum.round());
        }
        if line.is_none() || longer.len() <= SHARES_WIDTH {
            line = Some(longer);
        }
    }
    line
}

fn pauses_text(cost: PauseCost) -> String {
    let short = |value: f64| match value {
        ..1.0 => format!("{value:.2}"),
        1.0..10.0 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    };
    let p99 = cost.p99_ns.map(|both| {
        let [all, rest] = both.map(|ns| short(ns as f64 / 1e6));
        // The p99 without pauses is estimated from a sample, so it can come out higher than the
        // overall p99.
        let rest = if both[1] < both[0] { rest } else { "also".to_owned() };
        format!("; p99 {all} ms, {rest} without pauses")
    });
    format!("paused {} % of the time{}", short(100.0 * cost.time_share), p99.unwrap_or_default())
}

/// Returns a table of the `rows` worst stalls of the labelled cells, with advice for each cause, or
/// `None` if there are no stalls.
fn table(cells: &[(&str, &Cell)], rows: usize, has_other_work: bool) -> Option<Table> {
    let rows = Some(worst(cells, rows)).filter(|rows| !rows.is_empty())?;
    let mut table = Table::new(&["stall"])
        .numbers(&["at", "lasted", "worst", "records", "broker"])
        .words(&["stage", "cause"]);
    let mut advice = Vec::new();
    for Row { label, cell, flag, stall } in &rows {
        let mut name = format!("{flag} {label}").trim().to_owned();
        if cell.repeats.len() > 1 {
            name += &format!(", repeat {}", stall.repeat);
        }
        let cause = stall.cause();
        let hint = stall.kernel_wait.as_ref().map(|wait| format!("blocked in {wait}"));
        table.push([
            name.into(),
            format!("{:.2} s", stall.at_us as f64 / 1e6).into(),
            numbers::latency(stall.duration_ns).into(),
            numbers::latency(stall.worst_ns).into(),
            numbers::count(stall.records as f64).into(),
            stall.broker.map(|id| id.to_string()).into(),
            stall.stage.as_ref().map(|stage| stage.replace('_', " ")).into(),
            Entry { hint: hint.unwrap_or_default(), ..cause.label().into() },
        ]);
        let what = match cause {
            _ if is_planned(cell, stall) => "the workload paused it",
            Cause::IsrChange if is_injected(cell, stall) => "an injected fault caused it",
            Cause::Device | Cause::SegmentWait if has_other_work => {
                "repeat without the other work on the disk"
            }
            _ => cause.advice(),
        };
        let line = format!("{}: {what}", cause.label());
        if cause != Cause::Unknown && !advice.contains(&line) {
            advice.push(line);
        }
    }
    let count = cells.iter().map(|(_, cell)| cell.stall_count()).fold(0, u64::saturating_add);
    let title = format!("The worst {} of {count} periods of late records", rows.len());
    Some(table.titled(title).with_note(advice.join("\n")))
}

fn is_injected(cell: &Cell, stall: &Stall) -> bool {
    cell.repeats.iter().any(|repeat| repeat.repeat == stall.repeat && stall.is_injected(repeat))
}

/// Returns whether `stall` was caused by a `pause` fault that the workload injected into the
/// broker.
fn is_planned(cell: &Cell, stall: &Stall) -> bool {
    let Some(repeat) = cell.repeats.iter().find(|repeat| repeat.repeat == stall.repeat) else {
        return false;
    };
    let end_us = stall.at_us.saturating_add(stall.duration_ns / 1_000);
    let broker = stall.broker.map(|id| format!("broker-{id} ")).unwrap_or_default();
    stall.cause() == Cause::BrokerStopped
        && repeat.events.iter().any(|event| {
            event.kind == "pause"
                && event.what.starts_with(&broker)
                && event.at_us <= end_us
                && stall.at_us <= event.until_us.unwrap_or(u64::MAX)
        })
}

/// Returns the chart of latency per second, with the flags of [`table`], or `None` for a run of
/// under two seconds. The charts of all `compared` cells have the same latency axis.
pub(crate) fn chart(cell: &Cell, compared: &[&Cell], limit_ns: Option<u64>) -> Option<Picture> {
    let view = timeline::view_beside(cell, 1, compared, limit_ns)?;
    Some(Picture { title: "Latency over time".to_owned(), chart: view.chart, legend: view.legend })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::report::terminal::render;
    use crate::analysis::results::folder;
    use crate::analysis::results::schema::Event;
    use crate::analysis::results::steady::SteadyWindow;

    #[test]
    fn nobody_is_told_to_find_the_workloads_own_pause() {
        let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let (kind, what) = ("pause".to_owned(), "broker-12 (leader) paused".to_owned());
        let pause = Event { at_us: 1_000, kind, what, until_us: Some(2_000), back_us: None };
        result.cells[0].repeats[0].events.push(pause);
        for (at_us, broker, words) in [
            (900, None, "the workload paused it"),
            (900, Some(12), "the workload paused it"),
            (900, Some(1), "find what sends"),
            (2_100, Some(12), "find what sends"),
        ] {
            let cause = Cause::BrokerStopped.name().to_owned();
            let stall = Stall {
                at_us,
                duration_ns: 500_000,
                records: 1,
                broker,
                cause,
                ..Stall::default()
            };
            result.cells[0].steady_state.get_or_insert_default().windows =
                vec![SteadyWindow { stalls: vec![stall], ..SteadyWindow::default() }];
            let report = render(&result);
            assert!(report.contains(words), "{report}");
        }
    }
}
