//! The table on the terminal: one row a cell, readable in ten seconds at 120 columns. Below it where
//! the time went, what each mode promises, and what limits the figures.

mod isr;
mod notes;
mod rebalance;
mod sweeps;
mod traffic;

use std::collections::BTreeSet;

use comfy_table::{Cell as TableCell, Row};

use crate::experiment;
use crate::experiment::factor::{self, Factor};
use crate::experiment::replication::factors::Factors;
use crate::results::schema::{Cell, Latency, RunResult, Status};

use super::table::laid_out;
use super::{growth, numbers};

/// Widest line, in columns.
pub(super) const WIDTH: usize = 120;

/// Shown where a value does not exist.
const NONE: &str = "-";

/// The whole report, lines ended with `\n`.
pub fn render(result: &RunResult) -> String {
    let mut text = notes::heading(result);
    text.push('\n');
    text.push_str(&table(result));
    for section in [
        notes::marks(result),
        notes::sample_legend(result),
        notes::observed(result),
        notes::steady_state(result),
        sweeps::section(result),
        growth::text(result),
        notes::throughput(result),
        rebalance::section(result),
        super::readers::text(result),
        notes::failovers(result),
        notes::kept(result),
        isr::section(result),
        traffic::section(result),
        traffic::store(result),
        traffic::costs(result),
        notes::stages(result),
        super::document::text(&[super::stalls::section(result)], WIDTH),
        super::storage::text(result),
        notes::directories(result),
        super::devices::text(result),
        notes::links(result),
        notes::floors(result),
        notes::guarantees(result),
        notes::processes(result),
        notes::warnings(result),
    ] {
        if !section.is_empty() {
            text.push('\n');
            text.push_str(&section);
        }
    }
    text
}

fn table(result: &RunResult) -> String {
    let varying = varying_factors(&result.cells);
    let rows = result.cells.iter().map(|cell| row(cell, &varying));
    laid_out(header(&varying), rows, |column| column >= 2 + varying.len())
}

/// `rows` of figures below `columns`, each behind what tells its cell apart.
fn by_cell(result: &RunResult, columns: &[&str], rows: Vec<(&Cell, Vec<String>)>) -> String {
    let varying = varying_factors(&result.cells);
    let differ = |two: &[Cell]| two[0].factors.durability != two[1].factors.durability;
    let leading = 1 + usize::from(result.cells.windows(2).any(differ));
    let row = |(cell, figures): (&Cell, Vec<String>)| {
        let factors = varying.iter().map(|factor| (factor.value)(&cell.factors));
        let names = [cell.factors.acks.clone(), cell.factors.durability.clone()];
        Row::from(names.into_iter().take(leading).chain(factors).chain(figures).collect::<Vec<_>>())
    };
    let names = ["acks", "durability"].into_iter().take(leading);
    let names = names.chain(varying.iter().filter_map(|factor| factor.heading));
    let header = names.chain(columns.iter().copied()).collect::<Vec<_>>();
    laid_out(header, rows.into_iter().map(row), |column| column >= leading + varying.len())
}

/// The factors with a column of their own, of those that differ between cells.
fn varying_factors(cells: &[Cell]) -> Vec<&'static Factor<Factors>> {
    let varies = |factor: &&Factor<Factors>| {
        cells.iter().map(|cell| (factor.value)(&cell.factors)).collect::<BTreeSet<_>>().len() > 1
    };
    factor::columns(experiment::factors()).into_iter().filter(varies).collect()
}

fn header(varying: &[&Factor<Factors>]) -> Row {
    let measured = [
        "ack\np50",
        "ack\np99",
        "ack\np99.9",
        "ack\nmax",
        "commit\np50",
        "commit\np99",
        "records/s\ngot/asked",
        "x page-\ncache",
        "x\nfloor",
    ];
    let names = varying.iter().filter_map(|factor| factor.heading);
    Row::from(["acks", "durability"].into_iter().chain(names).chain(measured).collect::<Vec<_>>())
}

fn row(cell: &Cell, varying: &[&Factor<Factors>]) -> Row {
    let (acknowledged, committed) = (&cell.latency.acknowledged, &cell.latency.committed);
    let ratio = |ratio: Option<f64>| ratio.map_or(NONE.to_owned(), |ratio| format!("{ratio:.2}"));
    let partial = if cell.status == Status::Partial { " *" } else { "" };
    let doubted = if cell.power_loss_doubt.is_some() { " !" } else { "" };
    let marked = if cell.marks().is_empty() { "" } else { " ?" };
    let durability = format!("{}{doubted}{marked}{partial}", cell.factors.durability);
    let mut cells = vec![cell.factors.acks.clone(), durability];
    cells.extend(varying.iter().map(|factor| (factor.value)(&cell.factors)));
    cells.extend([
        percentile(acknowledged, "p50"),
        percentile(acknowledged, "p99"),
        percentile(acknowledged, "p99.9"),
        acknowledged.max_ns.map_or(NONE.to_owned(), numbers::latency),
        percentile(committed, "p50"),
        percentile(committed, "p99"),
        rate(cell),
        ratio(cell.acknowledged_p50_to_page_cache),
        ratio(cell.floor.as_ref().and_then(|floor| floor.ratio)),
    ]);
    Row::from(cells.into_iter().map(TableCell::new).collect::<Vec<_>>())
}

/// The value, or `n/a (10k)` where it would need ten thousand samples.
fn percentile(latency: &Latency, name: &str) -> String {
    match (latency.percentiles_ns.get(name), latency.events_needed(name)) {
        (Some(value_ns), _) => numbers::latency(*value_ns),
        (None, Some(_)) if latency.count == 0 => NONE.to_owned(),
        (None, Some(needed)) => format!("n/a ({})", notes::short_count(needed)),
        (None, None) => NONE.to_owned(),
    }
}

fn rate(cell: &Cell) -> String {
    if cell.repeats.is_empty() {
        return NONE.to_owned();
    }
    let achieved = numbers::count(cell.rate.achieved_per_s);
    match cell.rate.asked_per_s {
        Some(asked) => format!("{achieved}/{}", numbers::count(asked)),
        None => achieved,
    }
}

#[cfg(test)]
mod tests;
