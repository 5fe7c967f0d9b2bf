//! The rebalance experiment, which measures what rebalances cost a consumer group whose members
//! come and go.
//!
//! Its cells are those of [`replication`](super::replication) with a consumer group added. The
//! cluster, the load, the faults and the producer's metrics stay as they are.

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

/// The rebalance kind of experiment.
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
                about: "The internal topic that stores consumer groups and their offsets.",
                rows: OffsetsTopic::rows(),
            },
        ]
    }
}
