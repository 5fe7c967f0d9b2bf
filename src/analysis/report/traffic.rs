//! Derives the cross-zone traffic of a cell for reports.

use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::traffic::{Flow, Purpose};

/// Returns the cells whose brokers have zones.
pub fn cells(result: &RunResult) -> impl Iterator<Item = &Cell> {
    result.cells.iter().filter(|cell| has_zones(cell))
}

/// Returns whether the cell's traffic records source and destination zones.
pub fn has_zones(cell: &Cell) -> bool {
    cell.traffic.iter().any(|flow| flow.from_zone.is_some() && flow.to_zone.is_some())
}

/// Returns the bytes of `purpose` that crossed a zone boundary.
pub fn crossed(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).filter(|flow| flow.crosses()).map(|flow| flow.bytes).sum()
}

/// Returns all bytes of `purpose`.
pub fn all(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).map(|flow| flow.bytes).sum()
}

/// Returns the number of messages of `purpose`.
pub fn messages(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).map(|flow| flow.messages).sum()
}

/// Returns the replication bytes that crossed zones, divided by the bytes of all produce traffic,
/// or `None` if nothing was produced.
pub fn replication_ratio(cell: &Cell) -> Option<f64> {
    let produced = all(cell, Purpose::Produce);
    (produced > 0).then(|| crossed(cell, Purpose::Replication) as f64 / produced as f64)
}

fn of(cell: &Cell, purpose: Purpose) -> impl Iterator<Item = &Flow> {
    cell.traffic.iter().filter(move |flow| flow.purpose == purpose.name())
}
