//! The topics of a run's report, which the terminal and the HTML report share.

mod audit;
pub(super) mod conclusion;
mod devices;
mod expected_errors;
pub(super) mod isr;
mod notes;
pub(super) mod overview;
mod readers;
mod rebalance;
mod storage;
mod sweeps;
#[cfg(test)]
mod tests;
pub(super) mod traffic;
pub(super) mod warnings;

use super::document::{Block, Entry, Table};
use super::{growth, numbers, stalls};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::config::keys;
use crate::config::keys::factor::{self, Factor};
use crate::config::keys::replication::factors::Factors;

/// Returns the topics that follow the [`overview`]. Those that do not apply to `result` are empty.
pub(super) fn details(result: &RunResult) -> Vec<Block> {
    vec![
        notes::preset(result),
        notes::observed(result),
        notes::steady_state(result),
        sweeps::section(result),
        growth::section(result),
        notes::throughput(result),
        rebalance::section(result),
        readers::section(result),
        notes::failovers(result),
        audit::section(result),
        isr::changes(result),
        traffic::section(result),
        traffic::store(result),
        traffic::costs(result),
        notes::stages(result),
        stalls::section(result),
        storage::activity(result),
        storage::write_path(result),
        storage::written(result),
        devices::directories(result),
        devices::section(result),
        notes::links(result),
        notes::floors(result),
        notes::guarantees(result),
        notes::processes(result),
    ]
}

/// Returns those of the [`details`] that `ackmark run` prints: the tables of a sweep and of the
/// events that occurred, and the audit. A plain run has none of them.
pub(super) fn findings(result: &RunResult) -> Vec<Block> {
    vec![
        sweeps::section(result),
        rebalance::section(result),
        readers::section(result),
        notes::failovers(result),
        audit::section(result),
        isr::changes(result),
    ]
}

/// Returns a section of labelled paragraphs followed by `note`. It is empty if there are no
/// `items`.
fn listing(title: &str, items: Vec<(String, String)>, note: &str) -> Block {
    let note = Block::note(if items.is_empty() { "" } else { note });
    Block::section(title, vec![Block::Labelled(items), note])
}

/// Returns the name and the `text` of each cell for which `text` is not empty.
fn per_cell(result: &RunResult, text: &dyn Fn(&Cell) -> Option<String>) -> Vec<(String, String)> {
    let texts = result.cells.iter().filter_map(|cell| Some((cell.name.clone(), text(cell)?)));
    texts.filter(|(_, text)| !text.is_empty()).collect()
}

/// Returns the texts as [`per_cell`] does, but gives a text that all cells share only once.
fn merged(result: &RunResult, text: &dyn Fn(&Cell) -> Option<String>) -> Vec<(String, String)> {
    let texts = per_cell(result, text);
    let is_shared =
        texts.len() == result.cells.len() && texts.iter().all(|named| named.1 == texts[0].1);
    if is_shared && texts.len() > 1 {
        vec![("all cells".into(), texts[0].1.clone())]
    } else {
        texts
    }
}

/// Builds a table of `rows`, each labelled with the factors that distinguish its cell.
fn by_cell(result: &RunResult, columns: &[&str], rows: Vec<(&Cell, Vec<Entry>)>) -> Table {
    let varying = Varying::of(&result.cells);
    let differ = |two: &[Cell]| two[0].factors.durability != two[1].factors.durability;
    let leading = 1 + usize::from(result.cells.windows(2).any(differ));
    let rates_differ = |two: &[Cell]| two[0].rate.asked_per_s != two[1].rate.asked_per_s;
    let asked = result.cells.windows(2).any(rates_differ).then_some("asked\n/s");
    let labels = varying.table(&["acks", "durability"][..leading]);
    let mut table = labels.numbers(asked.as_slice()).numbers(columns);
    for (cell, figures) in rows {
        let names =
            [&cell.factors.acks, &cell.factors.durability].map(|name| Entry::from(name.clone()));
        let rate = asked.map(|_| Entry::from(cell.rate.asked_per_s.map(numbers::count)));
        table.push([&names[..leading], &varying.values(cell), rate.as_slice(), &figures].concat());
    }
    table
}

/// The factors (settings that a workload can vary) whose values differ within a run, and which
/// therefore get a column of their own in its tables.
struct Varying(Vec<&'static Factor<Factors>>);

impl Varying {
    fn of(cells: &[Cell]) -> Varying {
        let varies = |factor: &&Factor<Factors>| {
            cells
                .windows(2)
                .any(|two| (factor.value)(&two[0].factors) != (factor.value)(&two[1].factors))
        };
        Varying(factor::columns(keys::factors_and_part()).into_iter().filter(varies).collect())
    }

    /// Starts a table whose rows are labelled by the columns `leading`, followed by a column for
    /// each setting that varies in the run.
    fn table(&self, leading: &[&str]) -> Table {
        let mut labels = leading.to_vec();
        labels.extend(self.0.iter().filter_map(|factor| factor.heading));
        Table::new(&labels)
    }

    fn values(&self, cell: &Cell) -> Vec<Entry> {
        self.0.iter().map(|factor| (factor.value)(&cell.factors).into()).collect()
    }
}
