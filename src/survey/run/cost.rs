//! The time and the bytes that one repeat of a workload takes: guessed before, counted afterwards.

use crate::analysis::results::measured::Measured;
use crate::config::cells::Cell;
use crate::config::setup::brokers::SEGMENT_PROPERTY;
use crate::config::setup::producers::FRAMING_BYTES;
use crate::config::workload::Workload;
use crate::harness::runner::session::Method;
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::survey::budget::RUN_OVERHEAD_S;
use crate::survey::plan::REPLICAS;
use crate::survey::schedule::Cost;
use crate::survey::workloads::BLOCK_BYTES;

/// The time to create a topic, drain it and collect evidence, and the time to start a cluster. Both
/// are fitted on a virtual disk.
const CELL_OVERHEAD_S: f64 = 0.1;
const CLUSTER_OVERHEAD_S: f64 = 0.15;

pub(super) fn load_s(workload: &Workload) -> f64 {
    (workload.load.warmup + workload.load.duration).as_secs_f64()
}

fn padding(workload: &Workload, mode: DurabilityMode) -> f64 {
    let cluster = workload.cluster.with_preset(workload.cluster.presets()[0], mode);
    let recycles = cluster.segment_preparation == Some(Preparation::Recycle);
    if mode == DurabilityMode::PageCache && !recycles { 0.0 } else { BLOCK_BYTES }
}

/// Guesses the cost of one cell. No load exceeds `peak_bytes_per_s`.
pub(super) fn of_cell(workload: &Workload, cell: &Cell, peak_bytes_per_s: f64) -> Cost {
    let per_s = cell.pacing.rate_per_s().map_or(peak_bytes_per_s, |rate| {
        let batches =
            (rate as f64).min(f64::from(cell.partitions) / workload.load.linger.as_secs_f64());
        let bytes = rate as f64 * (cell.record_bytes as f64 + FRAMING_BYTES)
            + batches * padding(workload, cell.durability);
        bytes.min(2.0 * peak_bytes_per_s)
    });
    let seconds = load_s(workload);
    Cost { seconds: seconds + CELL_OVERHEAD_S, bytes: f64::from(REPLICAS) * per_s * seconds }
}

pub(super) fn guess(workload: &Workload, method: Method, peak_bytes_per_s: f64) -> Cost {
    let cells = workload.cells();
    let seconds = match method {
        Method { keeps_clusters: true, .. } => 0.0,
        Method { cutoff: Some(_), .. } => cells.len() as f64 * RUN_OVERHEAD_S,
        _ => workload.matrix.durabilities.len() as f64 * CLUSTER_OVERHEAD_S,
    };
    let start = Cost { seconds, bytes: 0.0 };
    cells.iter().map(|cell| of_cell(workload, cell, peak_bytes_per_s)).fold(start, Cost::plus)
}

/// How many records make all replicas write `bytes` when batches are full.
pub(super) fn records_within(bytes: f64, record_bytes: u32) -> f64 {
    bytes / bytes_of(1.0, record_bytes)
}

/// What all replicas write for so many `records` when batches are full.
pub(super) fn bytes_of(records: f64, record_bytes: u32) -> f64 {
    records * f64::from(REPLICAS) * (f64::from(record_bytes) + FRAMING_BYTES)
}

/// The most that the logs of one repeat keep on the disks.
pub(super) fn retained_bytes(workload: &Workload) -> f64 {
    let logs: u32 = workload.cells().iter().map(|cell| REPLICAS * cell.partitions).sum();
    let of_kafka =
        workload.cluster.kafka_properties.iter().find(|(name, _)| name == SEGMENT_PROPERTY);
    let segment_bytes = of_kafka
        .and_then(|(_, bytes)| bytes.parse().ok())
        .unwrap_or(workload.cluster.segment_bytes);
    let per_log = |limit| (limit + 2 * segment_bytes) as f64;
    f64::from(logs) * workload.cluster.retention_bytes.map_or(f64::INFINITY, per_log)
}

/// What all replicas wrote, warm-up included.
pub(super) fn written_bytes(workload: &Workload, mode: DurabilityMode, it: &Measured) -> f64 {
    let counts = &it.counts;
    let bytes =
        counts.sent_batch_bytes as f64 + counts.sent_batches as f64 * padding(workload, mode);
    // A run that is not steady discards windows, which are not in its counts.
    let all_s = match workload.load.until_steady {
        true => workload.load.duration_max.as_secs_f64(),
        false => workload.load.warmup.as_secs_f64() + it.measured_s,
    };
    f64::from(REPLICAS) * bytes * all_s / it.measured_s.max(1e-3)
}
