//! The replication experiment, which measures what durability costs a replicated record. Its keys
//! describe a cluster, a load, and a matrix of acks, durability modes and replication settings.

mod backlog;
pub mod buckets;
pub mod cluster;
pub mod election;
pub mod factors;
pub(crate) mod fetching;
mod kafka;
pub mod load;
pub mod matrix;
pub(crate) mod preset;
pub(crate) mod producers;
pub(crate) mod samples;
mod storage;
pub mod zones;

use super::table::{Row, Table};
use super::{Kind, TableRows};
use crate::config::keys::factor::Factor;
use cluster::Cluster;
use election::ElectionConfig;
use factors::Factors;
use load::{FlushTable, Load};
use matrix::Matrix;

/// The replication kind of experiment.
pub struct Replication;

impl Kind for Replication {
    type Factors = Factors;
    const FACTORS: &'static [Factor<Factors>] = &factors::FACTORS;

    fn tables() -> Vec<TableRows> {
        let mut varied = Matrix::rows();
        // The matrix declares `preset` first, since it varies most slowly. The reference lists it last.
        varied.rotate_left(1);
        let cluster = Cluster::rows();
        for row in
            varied.iter_mut().filter(|row| cluster.iter().any(|other| other.name == row.name))
        {
            row.default_shown = format!("`{}.{}`", Cluster::NAME, row.name);
        }
        let table = |name, about, rows: Vec<Row>| TableRows { name, about, rows };
        vec![
            table(Cluster::NAME, "The cluster each cell runs on.", cluster),
            table(
                Load::NAME,
                "The load that the load generator puts on the cluster.",
                Load::rows(),
            ),
            table(
                Matrix::NAME,
                "The settings that are varied. Each combination of their values is one cell.",
                varied,
            ),
            table(
                FlushTable::NAME,
                "The sync thresholds of the durability mode page-cache-flush.",
                FlushTable::rows(),
            ),
            table(
                ElectionConfig::NAME,
                "The rules by which the controller elects leaders.",
                ElectionConfig::rows(),
            ),
        ]
    }
}
