//! States the p50 and the p99 of the acknowledgement latency.

use super::factor::{self, Comparison};
use super::metrics::{self, Metric};
use super::{complete_cells, doubts, is_complete, ratio_between, shown, stated};
use crate::analysis::report::document::{Block, Table};
use crate::analysis::report::words::listed;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::config::keys::units::show_size;

/// The largest number of rows in the table. A longer one would push the rest of the conclusion out
/// of view, so sentences give the lowest and the highest values instead.
pub(super) const ROWS_MAX: usize = 8;
/// The largest number of values of a factor whose ratios are listed in a sentence.
const RATIO_SIDES_MAX: usize = 3;

/// One row of the table: cells that differ only in `acks`.
struct Row<'a> {
    label: String,
    cells: Vec<&'a Cell>,
}

/// Returns the acknowledgement latency of the complete cells. It is empty if no record was
/// acknowledged, as under `acks=0`.
pub(super) fn of(result: &RunResult) -> Block {
    let mut cells = complete_cells(result);
    // The latencies of a part that is a burst only show how many requests it keeps in flight.
    let is_shown = |cell: &Cell| cell.factors.part.is_none() || !result.is_burst(cell);
    cells.retain(|cell| cell.latency.acknowledged.count > 0 && is_shown(cell));
    let percentiles = metrics::acknowledgement();
    let mut blocks = match (&cells[..], rows(&cells)) {
        ([], _) => return Block::paragraph(""),
        ([only], _) => vec![sentence(only, &percentiles)],
        (_, rows) if rows.len() > ROWS_MAX => vec![stated(result, &percentiles)],
        (_, rows) => {
            let mut blocks = vec![table(&cells, &rows, &percentiles).into()];
            let comparisons = factor::comparisons(&result.cells);
            blocks.extend(comparisons.iter().filter_map(|each| ratios(each, &percentiles[0])));
            blocks
        }
    };
    blocks.push(Block::note(match cells.iter().filter(|cell| cell.has_faults()).count() {
        0 => "",
        count if count == cells.len() => {
            "These latencies include the periods of the injected faults."
        }
        _ => "The latencies of the cells with injected faults include the periods of those faults.",
    }));
    Block::group(blocks)
}

fn sentence(cell: &Cell, percentiles: &[Metric; 2]) -> Block {
    let [p50, p99] = percentiles.each_ref().map(|metric| {
        let value = metric.of_cell(cell).map(|value| shown(metric, value, cell));
        value.unwrap_or_else(|| "unknown (too few samples)".to_owned())
    });
    Block::Paragraph(format!(
        "The ack p50 is {p50} and the ack p99 is {p99}, for {} {}, with {}.",
        records(cell),
        load(cell),
        cell.name
    ))
}

fn rows<'a>(cells: &[&'a Cell]) -> Vec<Row<'a>> {
    let has_one_load = shared(cells, load).is_some();
    let mut rows: Vec<Row<'a>> = Vec::new();
    for &cell in cells {
        let label = match has_one_load {
            true => settings(cell),
            false => format!("{} {}", settings(cell), load(cell)),
        };
        match rows.iter_mut().find(|row| row.label == label && row.of(&cell.factors.acks).is_none())
        {
            Some(row) => row.cells.push(cell),
            None => rows.push(Row { label, cells: vec![cell] }),
        }
    }
    rows
}

impl Row<'_> {
    fn of(&self, acks: &str) -> Option<&Cell> {
        self.cells.iter().copied().find(|cell| cell.factors.acks == acks)
    }
}

/// Builds the table, which has a group of columns for each value of `acks`.
fn table(cells: &[&Cell], rows: &[Row<'_>], percentiles: &[Metric; 2]) -> Table {
    let p99 = &percentiles[1];
    let has_pauses = cells.iter().any(|cell| (p99.unpaused)(cell).is_some());
    let columns = &["p50", "p99", "p99 without pauses"][..2 + usize::from(has_pauses)];
    let mut all_acks: Vec<&str> = cells.iter().map(|cell| cell.factors.acks.as_str()).collect();
    all_acks.sort_unstable();
    all_acks.dedup();
    let mut table = Table::new(&["settings"]);
    for acks in &all_acks {
        table = table.group(&format!("acks={acks}"), columns);
    }
    for row in rows {
        let mut entries = vec![Some(row.label.clone())];
        for cell in all_acks.iter().map(|acks| row.of(acks)) {
            entries.extend(percentiles.iter().map(|metric| Some(entry(metric, cell?))));
            if has_pauses {
                entries.push(cell.and_then(p99.unpaused).map(p99.show));
            }
        }
        table.push(entries);
    }
    let mut title = "The time until a write is acknowledged (ack)".to_owned();
    title.extend(shared(cells, records).map(|records| format!(" for {records}")));
    title.extend(shared(cells, load).map(|load| format!(" {load}")));
    let note = "The whole machine paused at times, which raised the p99.";
    table.titled(title + ":").with_note(if has_pauses { note } else { "" })
}

fn entry(metric: &Metric, cell: &Cell) -> String {
    match metric.of_cell(cell) {
        Some(value) => (metric.show)(value) + &doubts(&[cell]),
        None => "too few samples".to_owned(),
    }
}

/// Compares `p50` between the first value of a factor that has one and the factor's other values.
/// Returns `None` if the factor has too many values, or if no ratio is fair.
fn ratios(comparison: &Comparison<'_>, p50: &Metric) -> Option<Block> {
    let mut sides = comparison
        .sides
        .iter()
        .filter(|side| is_complete(side.cell) && p50.of_cell(side.cell).is_some());
    let first = sides.next()?;
    let phrases: Vec<String> = sides
        .filter_map(|side| {
            let (ratio, doubt) = ratio_between(p50, first.cell, side.cell)?;
            let marks = doubts(&[first.cell, side.cell]);
            Some(format!("{ratio}{marks} as high with {}{doubt}", side.label))
        })
        .collect();
    if phrases.is_empty() || comparison.sides.len() > RATIO_SIDES_MAX {
        return None;
    }
    let subject = match comparison.condition.as_str() {
        "" => "the p50".to_owned(),
        condition => format!("the p50 of {condition}"),
    };
    Some(Block::Paragraph(format!(
        "Compared with {}, {subject} is {}.",
        first.label,
        listed(&phrases)
    )))
}

/// Returns the `description` that all `cells` have, or `None` if they differ in it.
fn shared(cells: &[&Cell], description: fn(&Cell) -> String) -> Option<String> {
    let first = description(cells.first()?);
    cells.iter().all(|cell| description(cell) == first).then_some(first)
}

/// Returns the name of `cell` without its `acks`, and without the rate that may end it.
fn settings(cell: &Cell) -> String {
    let rate = cell.factors.rate_per_s.map(|rate| format!("{rate}/s"));
    let is_setting = |word: &&str| !word.starts_with("acks=") && Some(*word) != rate.as_deref();
    cell.name.split(' ').filter(is_setting).collect::<Vec<_>>().join(" ")
}

fn records(cell: &Cell) -> String {
    format!("records of {}", show_size(cell.factors.record_bytes as u64))
}

fn load(cell: &Cell) -> String {
    match factor::rate(&cell.factors) {
        Some(rate) => format!("at {rate}"),
        None if cell.factors.load_mode == "closed" => "in a closed loop".to_owned(),
        None => "at maximum throughput".to_owned(),
    }
}
