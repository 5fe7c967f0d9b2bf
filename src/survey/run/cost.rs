//! The time and the bytes that one repeat of a workload takes: guessed before, counted afterwards.

use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::results::measured::Measured;
use crate::survey::plan::REPLICAS;
use crate::survey::schedule::Cost;
use crate::types::DurabilityMode;

/// Creating a topic, draining and collecting evidence; and starting a cluster.
const CELL_OVERHEAD_S: f64 = 0.1;
const CLUSTER_OVERHEAD_S: f64 = 0.15;
/// What a write that reaches the device is padded by, or rewrites.
const BLOCK_BYTES: f64 = 4096.0;
/// With a linger of 1 ms.
const BATCHES_PER_S: f64 = 1_000.0;

fn load_s(workload: &Workload) -> f64 {
    (workload.load.warmup + workload.load.duration).as_secs_f64()
}

fn padding(mode: DurabilityMode) -> f64 {
    if mode == DurabilityMode::PageCache { 0.0 } else { BLOCK_BYTES }
}

/// Of one cell. No load exceeds `peak_bytes_per_s`.
pub(super) fn of_cell(workload: &Workload, cell: &Cell, peak_bytes_per_s: f64) -> Cost {
    let per_s = cell.pacing.rate_per_s().map_or(peak_bytes_per_s, |rate| {
        let batches = (rate as f64).min(BATCHES_PER_S * f64::from(cell.partitions));
        let bytes = rate as f64 * cell.record_bytes as f64 + batches * padding(cell.durability);
        bytes.min(2.0 * peak_bytes_per_s)
    });
    let seconds = load_s(workload);
    Cost { seconds: seconds + CELL_OVERHEAD_S, bytes: f64::from(REPLICAS) * per_s * seconds }
}

pub(super) fn guess(workload: &Workload, keeps_clusters: bool, peak_bytes_per_s: f64) -> Cost {
    let cells = workload.cells();
    let starts = if keeps_clusters { 0 } else { workload.matrix.durabilities.len() };
    let start = Cost { seconds: starts as f64 * CLUSTER_OVERHEAD_S, bytes: 0.0 };
    cells.iter().map(|cell| of_cell(workload, cell, peak_bytes_per_s)).fold(start, Cost::plus)
}

/// By all replicas, warm-up included.
pub(super) fn written_bytes(workload: &Workload, mode: DurabilityMode, it: &Measured) -> f64 {
    let counts = &it.counts;
    let bytes = counts.sent_batch_bytes as f64 + counts.sent_batches as f64 * padding(mode);
    // A run that is not steady discards windows, which are not in its counts.
    let all_s = match workload.load.until_steady {
        true => workload.load.duration_max.as_secs_f64(),
        false => load_s(workload),
    };
    f64::from(REPLICAS) * bytes * all_s / it.measured_s.max(1e-3)
}
