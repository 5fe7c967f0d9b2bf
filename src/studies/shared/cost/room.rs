//! Estimates the disk space and the memory that a workload needs.
//!
//! The constants for memory are fitted to the anonymous memory of each process on two CPUs. To check
//! them, run a default survey in a control group with the least memory that it accepts.

use crate::config::cells::Cell;
use crate::config::workload::{Cluster, Workload};
use crate::kafka::types::SystemKind;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::segments::{MIB, OVERDUE_SEGMENTS, SPARE_SEGMENTS, rounded_down};

/// The memory that a survey needs once: for the load generator and its results, the requests in
/// flight, and the program's code. The value is fitted.
const SHARED_BYTES: u64 = 160 * MIB;
/// The memory of a controller, or of one shard (a broker's event-loop thread) without its pool of
/// recent batches. The value is fitted.
const EVENT_LOOP_BYTES: u64 = 12 * MIB;
/// The memory of each log, which always keeps one chunk of its most recent data.
const LOG_BYTES: u64 = 64 << 10;
/// The smallest memory pool for recent batches that a shard (a broker's event-loop thread) gets.
/// This size holds one whole fetch for each of three logs.
const POOL_BYTES_MIN: u64 = 4 * MIB;
/// The most memory for recent batches that a broker touches as it starts, over all its shards.
const BROKER_POOLS_BYTES_MAX: u64 = 2048 * MIB;
/// The disk space that any survey needs, for the reserves of its clusters and the smallest
/// probes.
const FIXED_BYTES: u64 = 48 * MIB;
/// The factor that is added for the file system's own blocks, as in `ackmark run`.
const FILE_SYSTEM_MARGIN: f64 = 1.1;
/// The fraction of the free space that the runs of a verdict may fill. The value is a convention.
const VERDICT_SPACE_FRACTION: f64 = 0.8;

/// The disk space or memory that a workload lacks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Shortage {
    #[error("needs {} MB of free space, and has {} MB", needed.div_ceil(1_000_000), free / 1_000_000)]
    Space { needed: u64, free: u64 },
    #[error("needs {} MiB of memory, and has {} MiB", needed.div_ceil(MIB), limit / MIB)]
    Memory { needed: u64, limit: u64 },
}

impl Shortage {
    pub(crate) fn advice(&self) -> &'static str {
        match self {
            Shortage::Space { .. } => "name a directory on a larger volume",
            Shortage::Memory { .. } => {
                "raise the limit (memory.max, memory.high, or `docker run --memory`)"
            }
        }
    }
}

/// Returns the memory that one cluster and the load generator need without the shards' pools.
fn base_bytes(shards: u64, partitions: u32) -> u64 {
    let of_broker = shards * EVENT_LOOP_BYTES + u64::from(partitions) * LOG_BYTES;
    SHARED_BYTES + EVENT_LOOP_BYTES + u64::from(REPLICAS) * of_broker
}

/// Returns the `memory_bytes_max` of one cluster. It is the default, or less if that would not leave
/// half of the spare memory to the page cache and to the backlog of a stall.
pub(crate) fn pool_bytes(shards: u8, partitions: u32, memory_bytes: u64) -> u64 {
    let spare = memory_bytes.saturating_sub(base_bytes(shards.into(), partitions));
    let pools = u64::from(REPLICAS) * u64::from(shards);
    rounded_down(spare / 2 / pools)
        .clamp(POOL_BYTES_MIN, Cluster::memory_bytes_max().default as u64)
}

/// Returns the least memory in which one cluster of `workload` can run on disks.
pub(crate) fn memory_bytes(workload: &Workload) -> u64 {
    let Workload { cluster, matrix, .. } = workload;
    let shards = matrix.shards[0] as u64;
    let pool_bytes = match matrix.systems.contains(&SystemKind::Kafka) {
        true => cluster.kafka_heap_bytes / shards,
        false => (cluster.memory_bytes_max as u64).min(BROKER_POOLS_BYTES_MAX / shards),
    };
    base_bytes(shards, matrix.partitions.iter().sum()) + u64::from(REPLICAS) * shards * pool_bytes
}

pub(crate) fn check_memory(workload: &Workload, limit: u64) -> Result<(), Shortage> {
    let needed = memory_bytes(workload);
    if needed > limit { Err(Shortage::Memory { needed, limit }) } else { Ok(()) }
}

pub(crate) fn check_space(needed: u64, free: u64) -> Result<(), Shortage> {
    if needed > free { Err(Shortage::Space { needed, free }) } else { Ok(()) }
}

/// Returns the bytes that the logs of a verdict's run may take on a disk with `free_bytes`.
pub(crate) fn log_room_bytes(free_bytes: u64) -> u64 {
    let usable = VERDICT_SPACE_FRACTION * free_bytes.saturating_sub(FIXED_BYTES) as f64;
    (usable / FILE_SYSTEM_MARGIN) as u64
}

/// Returns the free space at which [`log_room_bytes`] is `room_bytes`.
pub(crate) fn free_bytes_for(room_bytes: f64) -> f64 {
    FILE_SYSTEM_MARGIN * room_bytes / VERDICT_SPACE_FRACTION + FIXED_BYTES as f64
}

/// Returns the free space that one repeat of `workload` needs on a disk that holds `copies`
/// replicas. Unless `deletes_clusters` is set, the logs of every cell stay until the last has run.
pub(crate) fn occupied_bytes(workload: &Workload, copies: usize, deletes_clusters: bool) -> u64 {
    let cluster = &workload.cluster;
    let of_cell = |cell: &Cell| {
        // Retention does not bound Kafka's logs, because Kafka deletes on a timer and does not slow
        // down for a full disk.
        let limit = cluster.retention_bytes.filter(|_| cell.system == SystemKind::Ackmark);
        let beyond = (SPARE_SEGMENTS + OVERDUE_SEGMENTS) * cluster.segment_bytes;
        let per_log = limit.unwrap_or(u64::MAX).saturating_add(beyond);
        let logs = u64::from(REPLICAS * cell.partitions);
        let retained = workload.with_expired_bytes(cell, per_log.saturating_mul(logs));
        retained.min(workload.planned_cell_bytes(cell)) as f64
    };
    let blocks = workload.blocks();
    let each = blocks.iter().map(|block| block.cells.iter().map(&of_cell).sum::<f64>());
    let logs = if deletes_clusters { each.fold(0.0, f64::max) } else { each.sum() };
    let journals = workload.planned_journal_bytes();
    let bytes = (logs + journals as f64) * copies as f64 / f64::from(REPLICAS);
    (FILE_SYSTEM_MARGIN * bytes + FIXED_BYTES as f64) as u64
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn pools_shrink_only_if_memory_is_short() {
        assert_eq!(pool_bytes(1, 24, 1 << 40), Cluster::memory_bytes_max().default as u64);
        assert_eq!(pool_bytes(1, 24, 512 * MIB), 32 * MIB);
    }

    #[test]
    fn modes_take_the_space_of_one_if_each_is_deleted_before_the_next() {
        let occupied = |modes: &str, deletes_clusters| {
            let text = format!("name = 'w'\n[matrix]\nrate = [20000]\ndurability = [{modes}]\n");
            occupied_bytes(
                &Workload::from_text(Path::new("w"), &text).unwrap(),
                3,
                deletes_clusters,
            )
        };
        let both = "'page-cache', 'fsync'";
        assert_eq!(occupied(both, true), occupied("'fsync'", false));
        assert!(occupied(both, false) > occupied(both, true));
    }
}
