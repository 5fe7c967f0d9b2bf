//! Fits the brokers' memory for recent batches to a host or a container that has little.
//!
//! The constants are fitted to the anonymous memory of each process during a survey on two CPUs.
//! To check them, run a default survey in a control group with the least memory that it accepts.

use super::plan::REPLICAS;
use super::segments::{MIB, rounded_down};
use super::stored::Record;
use super::workloads::Part;
use crate::config::workload::Workload;
use crate::kafka::types::SystemKind;

/// Fitted: the driver with its results, the requests in flight and the program's code.
const SHARED_BYTES: u64 = 160 * MIB;
/// Fitted to a survey of three minutes, which [`SHARED_BYTES`] covers, and extrapolated: what the
/// slices of each further minute add to the results.
const RESULT_BYTES_PER_MINUTE: f64 = 20.0 * MIB as f64;
const COVERED_MINUTES: f64 = 3.0;
/// Derived: beyond this budget slices get longer instead of more.
const GROWING_MINUTES_MAX: f64 = 20.0;
/// Fitted: a controller, or a broker's shard without its pool.
const EVENT_LOOP_BYTES: u64 = 12 * MIB;
/// Derived: every log keeps one chunk of its tail.
const LOG_BYTES: u64 = 64 << 10;
/// Derived: a pool of this size holds a whole fetch for each of a shard's three logs.
const POOL_BYTES_MIN: u64 = 4 * MIB;
/// Derived: a broker touches no more than this as it starts.
const BROKER_POOLS_BYTES_MAX: u64 = 2048 * MIB;

/// The clusters that run at once while a workload is measured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clusters {
    count: u64,
    shards: u64,
    partitions: u64,
}

impl Clusters {
    pub(super) fn of(part: Part, modes: usize, shards: u64, partitions: &[u32]) -> Clusters {
        let count = match part {
            Part::Preset => 2,
            // The cluster of the outage starts beside those of the latencies.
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

    /// The largest `memory_bytes_max` that leaves half of the spare memory to the page cache and to
    /// the backlog of a stall.
    pub(super) fn pool_bytes_max(self, memory_bytes: u64) -> u64 {
        let spare = memory_bytes.saturating_sub(self.bytes(0));
        rounded_down(spare / 2 / self.pools()).max(POOL_BYTES_MIN)
    }
}

/// What the driver needs in addition for the results of a long survey. A verdict keeps few.
pub(super) fn result_bytes(record: &Record) -> u64 {
    let minutes = (record.budget_s / 60.0).clamp(COVERED_MINUTES, GROWING_MINUTES_MAX);
    let bytes = (minutes - COVERED_MINUTES) * RESULT_BYTES_PER_MINUTE;
    if record.need.is_some() { 0 } else { bytes as u64 }
}

/// The memory without which the `workload` of `part` cannot run on disks with so many `modes`.
pub(super) fn needed_bytes(part: Part, modes: usize, workload: &Workload) -> u64 {
    let Workload { cluster, matrix, .. } = workload;
    let shards = matrix.shards[0] as u64;
    let pool_bytes = match matrix.systems.contains(&SystemKind::Kafka) {
        true => cluster.kafka_heap_bytes / shards,
        false => (cluster.memory_bytes_max as u64).min(BROKER_POOLS_BYTES_MAX / shards),
    };
    Clusters::of(part, modes, shards, &matrix.partitions).bytes(pool_bytes)
}
