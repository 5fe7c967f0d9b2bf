//! Expands a workload into its cells (combinations of the matrix's values), groups them into blocks
//! that share a cluster, and orders the repeats.
//!
//! Repeats are interleaved (ABAB, not AABB): the whole matrix runs once before any cell runs again.
//! The order of the blocks is rotated between repeats, so that a drift of the machine does not
//! always affect the same durability mode.

pub use crate::config::keys::replication::matrix::{Cell, ClusterVariant};

use crate::kafka::types::{DurabilityMode, Engine, SystemKind};

use super::workload::{GroupExperiment, Preset, Workload};

/// Cells (combinations of the matrix's values) that run one after the other on one cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    /// The system under test: ackmark or Apache Kafka.
    pub system: SystemKind,
    /// The set of defaults with which the brokers are started.
    pub preset: Preset,
    /// The brokers' I/O engine.
    pub engine: Engine,
    /// The cluster's durability mode. For Kafka it is that of the first cell, because Kafka sets
    /// durability per topic.
    pub durability: DurabilityMode,
    /// The values of the matrix keys that the nodes are started with, such as `fetch_pipeline`,
    /// apart from the preset, the system, the engine and the durability mode.
    pub cluster: ClusterVariant,
    /// The cells, in the order in which they run.
    pub cells: Vec<Cell>,
}

/// One pass over the whole matrix.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    /// The index of the repeat, counted from 0.
    pub repeat: usize,
    /// The blocks (groups of cells that share one cluster), in the order in which they run.
    pub blocks: Vec<Block>,
}

impl Workload {
    /// Returns every cell of the matrix. The matrix's last key varies fastest, and the preset most
    /// slowly.
    pub fn cells(&self) -> Vec<Cell> {
        let plain = (0..self.matrix.cell_count()).map(|index| self.matrix.cell(index));
        let groups = match &self.group {
            Some(GroupExperiment { group, varied, .. }) => {
                varied.groups(*group).into_iter().map(Some).collect()
            }
            None => vec![None],
        };
        let with_groups =
            plain.flat_map(|cell| groups.iter().map(move |&group| Cell { group, ..cell }));
        let mut cells: Vec<Cell> =
            with_groups.enumerate().map(|(index, cell)| Cell { index, ..cell }).collect();
        cells.iter_mut().for_each(|cell| self.apply_preset(cell));
        cells
    }

    /// Returns one pass over the matrix for each repeat. Each pass has its blocks (cells that share
    /// one cluster) and their cells in the order in which they run.
    pub fn rounds(&self) -> Vec<Round> {
        let blocks = self.blocks();
        let round = |repeat: usize| {
            let mut blocks = blocks.clone();
            rotate(&mut blocks, repeat, self.load.repeats);
            for block in &mut blocks {
                rotate(&mut block.cells, repeat, self.load.repeats);
            }
            Round { repeat, blocks }
        };
        (0..self.load.repeats).map(round).collect()
    }

    pub(crate) fn blocks(&self) -> Vec<Block> {
        let cells = self.cells();
        let of_one_cluster = |a: &Cell, b: &Cell| match a.system {
            SystemKind::Kafka => {
                b.system == SystemKind::Kafka && a.cluster.zone_rtt == b.cluster.zone_rtt
            }
            SystemKind::Ackmark => {
                let started_with =
                    |c: &Cell| (c.system, c.preset, c.engine, c.durability, c.cluster);
                let needs_own_cluster = |c: &Cell| {
                    !self.faults.is_empty() && c.partitions >= OWN_CLUSTER_PARTITIONS_MIN
                };
                started_with(a) == started_with(b) && !needs_own_cluster(a) && !needs_own_cluster(b)
            }
        };
        let block = |cells: &[Cell]| Block {
            system: cells[0].system,
            preset: cells[0].preset,
            engine: cells[0].engine,
            durability: cells[0].durability,
            cluster: cells[0].cluster,
            cells: cells.to_vec(),
        };
        cells.chunk_by(of_one_cluster).map(block).collect()
    }
}

/// The number of partitions from which a cell with faults gets a cluster of its own. A fault also
/// changes the ISRs of earlier cells' topics, and with this many partitions that work would distort
/// a later cell's metrics.
const OWN_CLUSTER_PARTITIONS_MIN: u32 = 32;

/// The write rate that is assumed for a load without a fixed rate, in bytes per second over all
/// replicas. It is about what one fast local disk sustains through the page cache.
pub const UNPACED_BYTES_PER_S: u64 = 1_000_000_000;

/// Rotates `items` so that repeat number `repeat` starts `repeat / repeats` of the way through
/// them.
fn rotate<T>(items: &mut [T], repeat: usize, repeats: usize) {
    if items.is_empty() {
        return;
    }
    let step = (items.len() / repeats).max(1);
    items.rotate_left(repeat * step % items.len());
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const TWO_BY_TWO: &str = r#"
        name = "t"
        [load]
        repeats = 2
        [matrix]
        acks = [1, "all"]
        durability = ["page-cache", "fsync"]
    "#;

    fn workload() -> Workload {
        Workload::from_text(Path::new("t.toml"), TWO_BY_TWO).expect("a good workload")
    }

    #[test]
    fn under_faults_a_cell_with_many_partitions_has_its_own_cluster() {
        let fault = "fault = { kind = 'pause', target = 'broker-2', at = '300ms', for = '1s' }";
        for (partitions, fault, clusters) in [(100, fault, 2), (3, fault, 1), (100, "", 1)] {
            let text = format!(
                "name = 't'\nload = {{ duration = '3s', warmup = '1s' }}\n{fault}\n[matrix]\nacks = [1, 'all']\n\
                 durability = 'page-cache'\nrate = '200/s'\npartitions = [{partitions}]"
            );
            let workload = Workload::from_text(Path::new("t.toml"), &text).unwrap();
            assert_eq!(workload.blocks().len(), clusters, "{text}");
        }
    }

    #[test]
    fn cells_are_numbered_in_matrix_order() {
        let cells = workload().cells();
        let named: Vec<String> =
            cells.iter().map(|c| format!("{} {} {}", c.index, c.durability, c.acks)).collect();
        assert_eq!(named, ["0 page-cache 1", "1 page-cache all", "2 fsync 1", "3 fsync all"]);
    }

    #[test]
    fn each_combination_of_what_a_cluster_is_started_with_is_a_block() {
        let matrix = "commit_delay = [\"0s\", \"2ms\"]\nserve_followers = [\"before\", \"after\"]\n\
                      hwm_gate = [\"kip966\", \"legacy\"]\npartitions = [1, 2]\n";
        let text = format!("{TWO_BY_TWO}{matrix}");
        let workload = Workload::from_text(Path::new("t.toml"), &text).expect("a good workload");
        let blocks = workload.rounds().remove(0).blocks;
        assert_eq!(blocks.len(), 8);
        assert!(blocks.iter().all(|block| block.cells.len() == 8));
    }

    /// Kafka's four Java processes take seconds to start, and Kafka sets durability per topic.
    #[test]
    fn kafka_has_one_cluster_for_all_durability_modes() {
        let text = format!("{TWO_BY_TWO}system = [\"ackmark\", \"kafka\"]\n");
        let workload = Workload::from_text(Path::new("t.toml"), &text).expect("a good workload");
        let rounds = workload.rounds();
        let order = |round: &Round| -> Vec<(SystemKind, usize)> {
            round.blocks.iter().map(|block| (block.system, block.cells.len())).collect()
        };
        let (own, kafka) = ((SystemKind::Ackmark, 2), (SystemKind::Kafka, 4));
        assert_eq!(order(&rounds[0]), [own, own, kafka]);
        assert_eq!(order(&rounds[1]), [own, kafka, own]);
        let text = "name = 't'\n[matrix]\nsystem = ['kafka']\nzone_rtt = [0, '1ms']";
        let distant = Workload::from_text(Path::new("t.toml"), text).expect("a good workload");
        assert_eq!(order(&distant.rounds()[0]), [(SystemKind::Kafka, 1); 2]);
    }

    #[test]
    fn repeats_are_interleaved_and_start_elsewhere() {
        let order: Vec<Vec<usize>> = workload()
            .rounds()
            .iter()
            .map(|round| {
                round.blocks.iter().flat_map(|b| b.cells.iter().map(|c| c.index)).collect()
            })
            .collect();
        assert_eq!(order, [vec![0, 1, 2, 3], vec![3, 2, 1, 0]]);
    }
}
