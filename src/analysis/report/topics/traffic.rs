//! The report's section on cross-zone bytes, object store requests and their cost.

use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::{cost, entries, numbers, traffic};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::traffic::Purpose;

use super::{by_cell, listing, per_cell};

const COLUMNS: [&str; 7] = [
    "all\nproduce",
    "crossed:\nproduce",
    "repli-\ncation",
    "consume",
    "con-\ntroller",
    "other",
    "replication/\nproduce",
];

/// The kinds of traffic whose cross-zone bytes get a column.
const CROSSING: [Purpose; 5] =
    [Purpose::Produce, Purpose::Replication, Purpose::Consume, Purpose::Controller, Purpose::Other];

/// Returns the section on cross-zone traffic, which is empty if the brokers have no zones.
pub(super) fn section(result: &RunResult) -> Block {
    let rows = traffic::cells(result).map(|cell| (cell, figures(cell))).collect();
    let note =
        "The ratio is the replication bytes that crossed zones, divided by all produce bytes.";
    let table = by_cell(result, &COLUMNS, rows).with_note(note);
    Block::section("bytes that crossed zones, warm-up included", vec![table.into()])
}

fn figures(cell: &Cell) -> Vec<Entry> {
    let shown = |bytes: u64| Entry::from(numbers::megabytes(bytes as f64));
    let mut figures = vec![shown(traffic::all(cell, Purpose::Produce))];
    figures.extend(CROSSING.map(|purpose| shown(traffic::crossed(cell, purpose))));
    figures.push(traffic::replication_ratio(cell).map(|ratio| format!("{ratio:.2}")).into());
    figures
}

/// Returns the table of one cell's bytes by purpose and pair of zones, or `None` if it has no
/// zones.
pub(crate) fn of_cell(cell: &Cell) -> Option<Block> {
    let zone = |zone: &Option<String>| Entry::from(zone.as_deref().unwrap_or("unknown"));
    let mut table = Table::new(&["for", "from", "to"]).numbers(&["bytes"]);
    for (index, flow) in cell.traffic.iter().enumerate() {
        let bytes = Entry::stored(numbers::megabytes(flow.bytes as f64), "bytes", flow.bytes);
        let row =
            vec![flow.purpose.clone().into(), zone(&flow.from_zone), zone(&flow.to_zone), bytes];
        table.push_at(format!("{}/traffic/{index}", entries::pointer(cell)), row);
    }
    traffic::has_zones(cell).then(|| table.titled("Bytes by zone, warm-up included").into())
}

fn uses_store(cell: &Cell) -> bool {
    traffic::messages(cell, Purpose::Put) > 0
}

pub(super) fn store(result: &RunResult) -> Block {
    let lines = per_cell(result, &|cell| {
        let counted = [Purpose::Put, Purpose::Get, Purpose::Damaged]
            .map(|purpose| (traffic::messages(cell, purpose), traffic::all(cell, purpose)));
        uses_store(cell).then(|| asked(counted))
    });
    listing("requests to the object store, warm-up included, without failed PUTs", lines, "")
}

/// Formats the number and the bytes of the object store's PUTs, its GETs and, if there were any,
/// the parts of objects (slices) that were found damaged.
fn asked(counted: [(u64, u64); 3]) -> String {
    let kinds = ["PUTs", "GETs", "damaged slices"];
    let said = kinds.into_iter().zip(counted).enumerate().filter_map(|(index, (kind, counted))| {
        let (messages, bytes) = counted;
        let is_told = index < 2 || messages > 0;
        is_told.then(|| format!("{messages} {kind} of {}", numbers::megabytes(bytes as f64)))
    });
    said.collect::<Vec<_>>().join(", ")
}

/// Returns the section on each cell's monthly replication cost, which is empty unless some cell
/// used an object store.
pub(super) fn costs(result: &RunResult) -> Block {
    let prices = cost::PriceList::known().filter(|_| result.cells.iter().any(uses_store));
    let lines =
        per_cell(result, &|cell| Some(cost::month(result, cell, prices.as_ref()?)?.words()));
    listing("cost of replication", lines, &prices.as_ref().map(cost::premise).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_is_said_where_there_is_any() {
        let whole = asked([(3, 2_000_000), (6, 4_000_000), (0, 0)]);
        assert!(whole.starts_with("3 PUTs of ") && !whole.contains("damaged"), "{whole}");
        let damaged = asked([(3, 2_000_000), (6, 4_000_000), (1, 0)]);
        assert!(damaged.starts_with(&whole) && damaged.contains(", 1 damaged slice"), "{damaged}");
    }
}
