//! The tables of workload keys and factors. The parsers, the JSON Schema, the key reference, report
//! columns and cell names derive from them. No I/O.
//!
//! [`units`] and [`values`] define the allowed values, [`table`] declares a struct together with its
//! table, and [`factor`] formats what varies between cells. Each [`Kind`] of experiment is a
//! module: [`replication`], and [`rebalance`], which adds a consumer group. [`hosts`] describes the
//! machines to run on.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod defaults;
pub mod factor;
pub mod hosts;
pub mod rebalance;
#[cfg(any(test, feature = "internals"))]
pub mod reference;
pub mod replication;
pub(crate) mod secrets;
pub mod table;
pub mod units;
pub mod values;

use factor::Factor;
use rebalance::Rebalance;
use replication::Replication;
use replication::factors::Factors;
use table::Row;

/// A kind of experiment: its workload keys and the factors that distinguish its cells.
pub trait Kind {
    /// The type in which a result stores the settings (factors) that distinguish one cell of the
    /// workload's matrix.
    type Factors: 'static;
    /// The settings that distinguish the cells of a matrix (factors), in the order in which they
    /// appear in a cell's name.
    const FACTORS: &'static [Factor<Self::Factors>];

    /// Returns the workload tables that this kind of experiment adds.
    fn tables() -> Vec<TableRows>;
}

/// Returns the settings that distinguish cells (factors) for all kinds of experiment, in the order
/// in which they appear in a cell's name.
pub fn factors() -> impl Iterator<Item = &'static Factor<Factors>> {
    Replication::FACTORS.iter().chain(Rebalance::FACTORS)
}

/// Returns what tells the cells of a result apart: the [`factors`] and the part of the workload.
pub(crate) fn factors_and_part() -> impl Iterator<Item = &'static Factor<Factors>> {
    factors().chain([&replication::factors::PART])
}

/// Returns the tables of all kinds of experiment. Rows of a shared table are merged.
pub fn tables() -> Vec<TableRows> {
    let mut tables = Replication::tables();
    for table in Rebalance::tables() {
        match tables.iter_mut().find(|known| known.name == table.name) {
            Some(known) => known.rows.extend(table.rows),
            None => tables.push(table),
        }
    }
    tables
}

/// The documentation of one table of a workload.
pub struct TableRows {
    /// The table's name in a file.
    pub name: &'static str,
    /// A description of the table.
    pub about: &'static str,
    /// One row for each of the table's keys.
    pub rows: Vec<Row>,
}
