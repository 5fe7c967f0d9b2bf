//! What a rebalance costs: the load of [`replication`](super::replication), read by a consumer
//! group whose members come and go.
//!
//! A cell of this kind is a cell of that one with a group beside it: cluster, load, faults and what
//! is said of the producer stay as they are.

pub mod event;
pub mod group;
pub(crate) mod upgrade;
pub mod varied;

use super::factor::Factor;
use super::replication::factors::Factors;
use super::table::Table;
use super::{Kind, TableRows};
use group::{Group, OffsetsTopic};
use varied::Varied;

/// This kind of experiment.
pub struct Rebalance;

impl Kind for Rebalance {
    type Factors = Factors;
    const FACTORS: &'static [Factor<Factors>] = varied::FACTORS;

    fn tables() -> Vec<TableRows> {
        let mut varied = Varied::rows();
        for row in &mut varied {
            row.default_shown = format!("`{}.{}`", Group::NAME, row.name);
        }
        let group = "A consumer group that reads the topic; with this table a workload is a \
                     rebalance experiment.";
        vec![
            TableRows { name: Varied::NAME, about: "", rows: varied },
            TableRows { name: Group::NAME, about: group, rows: Group::rows() },
            TableRows {
                name: OffsetsTopic::NAME,
                about: "The topic that holds groups and their offsets.",
                rows: OffsetsTopic::rows(),
            },
        ]
    }
}
