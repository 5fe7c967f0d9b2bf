//! Sizes the brokers' memory pools for recent batches, so that a survey fits a host or a container
//! with little memory.
//!
//! The constants are fitted to the anonymous memory of each process during a survey on two CPUs. To
//! check them, run a default survey in a control group with the least memory that it accepts.

use super::plan::REPLICAS;
use super::segments::{MIB, rounded_down};
use super::stored::Record;
use super::workloads::Part;
use crate::config::workload::Workload;
use crate::kafka::types::SystemKind;

/// The memory that a survey needs once: for the load generator and its results, the requests in
/// flight, and the program's code. The value is fitted.
const SHARED_BYTES: u64 = 160 * MIB;
/// The memory that the results grow by for each minute of budget beyond `COVERED_MINUTES`.
/// Extrapolated from a survey of three minutes, whose results [`SHARED_BYTES`] already covers.
const RESULT_BYTES_PER_MINUTE: f64 = 20.0 * MIB as f64;
const COVERED_MINUTES: f64 = 3.0;
/// The default budget, in minutes. Its last minute goes to runs at maximum throughput, whose
/// results are few, so [`SHARED_BYTES`] covers it too.
const DEFAULT_MINUTES: f64 = 4.0;
/// The budget, in minutes, beyond which the results stop growing, because the short repeats
/// (slices) then get longer instead of more numerous.
const GROWING_MINUTES_MAX: f64 = 20.0;
/// The memory of a controller, or of one shard (a broker's event-loop thread) without its pool of
/// recent batches. The value is fitted.
const EVENT_LOOP_BYTES: u64 = 12 * MIB;
/// The memory of each log, which always keeps one chunk of its most recent data.
const LOG_BYTES: u64 = 64 << 10;
/// The smallest memory pool for recent batches that a shard (a broker's event-loop thread) gets.
/// This size holds one whole fetch for each of the shard's three logs.
const POOL_BYTES_MIN: u64 = 4 * MIB;
/// The most memory for recent batches that a broker touches as it starts, over all its shards.
const BROKER_POOLS_BYTES_MAX: u64 = 2048 * MIB;

/// The clusters that run at once while a workload is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clusters {
    count: u64,
    shards: u64,
    partitions: u64,
}

impl Clusters {
    pub(crate) fn of(part: Part, modes: usize, shards: u64, partitions: &[u32]) -> Clusters {
        let count = match part {
            Part::Preset => 2,
            // The cluster for the outage test starts while those for the short latency repeats are
            // still running.
            Part::Distant | Part::DistantGate => modes + 1,
            _ if part.method(0.0).keeps_clusters => modes,
            _ => 1,
        };
        Clusters { count: count as u64, shards, partitions: partitions.iter().sum::<u32>().into() }
    }

    fn pools(self) -> u64 {
        (self.count * u64::from(REPLICAS) * self.shards).max(1)
    }

    fn bytes(self, pool_bytes: u64) -> u64 {
        let logs = u64::from(REPLICAS) * self.partitions;
        SHARED_BYTES
            + self.count * (EVENT_LOOP_BYTES + logs * LOG_BYTES)
            + self.pools() * (EVENT_LOOP_BYTES + pool_bytes)
    }

    /// Returns the largest `memory_bytes_max` that leaves half of the spare memory to the page
    /// cache and to the backlog of a stall.
    pub(crate) fn pool_bytes_max(self, memory_bytes: u64) -> u64 {
        let spare = memory_bytes.saturating_sub(self.bytes(0));
        rounded_down(spare / 2 / self.pools()).max(POOL_BYTES_MIN)
    }
}

/// Returns the additional memory that the load generator needs for the results of a long survey. A
/// verdict keeps few results, and needs none.
pub(crate) fn result_bytes(record: &Record) -> u64 {
    let minutes = (record.budget_s / 60.0).clamp(COVERED_MINUTES, GROWING_MINUTES_MAX);
    let bytes = (minutes - COVERED_MINUTES) * RESULT_BYTES_PER_MINUTE;
    if record.need.is_some() || minutes <= DEFAULT_MINUTES { 0 } else { bytes as u64 }
}

/// Returns the least memory in which the `workload` of `part` can run on disks, given that it has
/// `modes` durability modes.
pub(crate) fn needed_bytes(part: Part, modes: usize, workload: &Workload) -> u64 {
    let Workload { cluster, matrix, .. } = workload;
    let shards = matrix.shards[0] as u64;
    let pool_bytes = match matrix.systems.contains(&SystemKind::Kafka) {
        true => cluster.kafka_heap_bytes / shards,
        false => (cluster.memory_bytes_max as u64).min(BROKER_POOLS_BYTES_MAX / shards),
    };
    Clusters::of(part, modes, shards, &matrix.partitions).bytes(pool_bytes)
}
