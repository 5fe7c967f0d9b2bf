//! The replication experiment, which measures what durability costs a replicated record. Its keys
//! describe a cluster, a load, and a matrix of acks, durability modes and replication settings.

mod backlog;
pub mod buckets;
pub mod cluster;
pub mod election;
pub mod factors;
mod kafka;
pub(crate) mod later_factors;
pub(crate) mod later_load;
pub(crate) mod later_settings;
pub mod load;
pub mod matrix;
pub(crate) mod preset;
pub(crate) mod samples;
mod storage;
pub mod zones;

use super::table::{Row, Table};
use super::{Kind, TableRows};
use crate::config::keys::factor::Factor;
use cluster::Cluster;
use election::ElectionConfig;
use factors::Factors;
use later_load::LaterLoad;
use later_settings::{LaterMatrix, LaterSettings};
use load::{FlushTable, Load};
use matrix::Matrix;

/// The replication kind of experiment.
pub struct Replication;

impl Kind for Replication {
    type Factors = Factors;
    const FACTORS: &'static [Factor<Factors>] = &factors::FACTORS;

    fn tables() -> Vec<TableRows> {
        let mut varied = Matrix::rows();
        varied.extend(LaterMatrix::rows());
        let cluster: Vec<_> = Cluster::rows().into_iter().chain(LaterSettings::rows()).collect();
        for row in
            varied.iter_mut().filter(|row| cluster.iter().any(|other| other.name == row.name))
        {
            row.default_shown = format!("`{}.{}`", Cluster::NAME, row.name);
        }
        let load: Vec<_> = Load::rows().into_iter().chain(LaterLoad::rows()).collect();
        let table = |name, about, rows: Vec<Row>| TableRows { name, about, rows };
        vec![
            table(Cluster::NAME, "The cluster each cell runs on.", cluster),
            table(Load::NAME, "The load that the load generator puts on the cluster.", load),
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
