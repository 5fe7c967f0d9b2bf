//! Bytes that crossed zones, a row a cell; what was asked of the object store; what that costs.

use crate::report::{cost, numbers, traffic};
use crate::results::schema::{Cell, RunResult};
use crate::results::traffic::Purpose;

use super::{NONE, by_cell, notes};

const COLUMNS: [&str; 7] = [
    "all\nproduce",
    "crossed:\nproduce",
    "repli-\ncation",
    "consume",
    "con-\ntroller",
    "other",
    "replication/\nproduce",
];

/// Those that a column of their own is for.
const CROSSING: [Purpose; 5] =
    [Purpose::Produce, Purpose::Replication, Purpose::Consume, Purpose::Controller, Purpose::Other];

/// Nothing where brokers have no zones.
pub(super) fn section(result: &RunResult) -> String {
    let rows: Vec<_> = traffic::cells(result).map(|cell| (cell, figures(cell))).collect();
    if rows.is_empty() {
        return String::new();
    }
    let table = by_cell(result, &COLUMNS, rows);
    format!(
        "bytes that crossed zones, warm-up included; the ratio sets them against all that was produced\n\
         {table}"
    )
}

fn figures(cell: &Cell) -> Vec<String> {
    let shown = |bytes: u64| numbers::megabytes(bytes as f64);
    let ratio = traffic::replication_ratio(cell);
    [shown(traffic::all(cell, Purpose::Produce))]
        .into_iter()
        .chain(CROSSING.map(|purpose| shown(traffic::crossed(cell, purpose))))
        .chain([ratio.map_or(NONE.to_owned(), |ratio| format!("{ratio:.2}"))])
        .collect()
}

/// One line a cell whose followers read objects.
pub(super) fn store(result: &RunResult) -> String {
    let line = |cell: &Cell| {
        let counted = [Purpose::Put, Purpose::Get, Purpose::Damaged]
            .map(|purpose| (traffic::messages(cell, purpose), traffic::all(cell, purpose)));
        notes::hanging(&cell.name, &asked(counted))
    };
    let stored = result.cells.iter().filter(|cell| traffic::messages(cell, Purpose::Put) > 0);
    notes::titled(
        "asked of the object store, warm-up included, without failed PUTs",
        stored.map(line).collect(),
    )
}

/// PUTs, GETs and what was refused of these, each with its bytes.
fn asked(counted: [(u64, u64); 3]) -> String {
    let kinds = ["PUTs", "GETs", "damaged slices"];
    let said = kinds.into_iter().zip(counted).enumerate().filter_map(|(index, (kind, counted))| {
        let (messages, bytes) = counted;
        let is_told = index < 2 || messages > 0;
        is_told.then(|| format!("{messages} {kind} of {}", numbers::megabytes(bytes as f64)))
    });
    said.collect::<Vec<_>>().join(", ")
}

/// One line a cell whose followers read objects, or could: what its replication costs.
pub(super) fn costs(result: &RunResult) -> String {
    let Some(prices) = cost::PriceList::known() else { return String::new() };
    let line = |cell: &Cell| {
        Some(notes::hanging(&cell.name, &cost::month(result, cell, &prices)?.words()))
    };
    let has_store = result.cells.iter().any(|cell| traffic::messages(cell, Purpose::Put) > 0);
    let cells = result.cells.iter().filter(|_| has_store);
    notes::titled(&notes::filled(&cost::premise(&prices), 0), cells.filter_map(line).collect())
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
