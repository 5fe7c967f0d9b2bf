//! Derives cross-zone traffic figures for reports.

use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::traffic::{Flow, Purpose};

/// Cells whose brokers have zones.
pub fn cells(result: &RunResult) -> impl Iterator<Item = &Cell> {
    result.cells.iter().filter(|cell| has_zones(cell))
}

/// Whether it is known what crossed zones.
pub fn has_zones(cell: &Cell) -> bool {
    cell.traffic.iter().any(|flow| flow.from_zone.is_some() && flow.to_zone.is_some())
}

/// Bytes of `purpose` that left their zone.
pub fn crossed(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).filter(|flow| flow.crosses()).map(|flow| flow.bytes).sum()
}

/// All bytes of `purpose`.
pub fn all(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).map(|flow| flow.bytes).sum()
}

/// Messages of `purpose`.
pub fn messages(cell: &Cell, purpose: Purpose) -> u64 {
    of(cell, purpose).map(|flow| flow.messages).sum()
}

/// Replicated bytes that crossed zones over all that producers exchanged.
pub fn replication_ratio(cell: &Cell) -> Option<f64> {
    let produced = all(cell, Purpose::Produce);
    (produced > 0).then(|| crossed(cell, Purpose::Replication) as f64 / produced as f64)
}

fn of(cell: &Cell, purpose: Purpose) -> impl Iterator<Item = &Flow> {
    cell.traffic.iter().filter(move |flow| flow.purpose == purpose.name())
}
