//! Estimates the time, the bytes, the disk space and the memory that a workload takes, and counts
//! the bytes afterwards. Every study plans with these estimates.

mod footprint;
mod room;

pub(crate) use self::footprint::{Footprint, batch_bytes, writes_per_byte};
pub(crate) use self::room::{
    Shortage, check_memory, check_space, free_bytes_for, log_room_bytes, memory_bytes,
    occupied_bytes, pool_bytes,
};
use crate::analysis::results::measured::Measured;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::runner::session::Method;
use crate::studies::shared::budget::RUN_OVERHEAD_S;
use crate::studies::shared::plan::REPLICAS;

/// The seconds that each cell (one combination of a workload's matrix values) needs to create its
/// topic, drain it and collect its results, and the seconds to start a cluster. Both are fitted on
/// a virtual disk.
const CELL_OVERHEAD_S: f64 = 0.1;
const CLUSTER_OVERHEAD_S: f64 = 0.15;
/// The multiple of its time up to which a measurement may run on before it is cut short. The value is
/// a convention.
pub(crate) const OVERRUN_MAX: f64 = 1.1;

/// An amount of time and of bytes written, such as the cost of one repeat or of all repeats so far.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cost {
    pub(crate) seconds: f64,
    pub(crate) bytes: f64,
}

impl Cost {
    pub(crate) fn plus(self, other: Cost) -> Cost {
        Cost { seconds: self.seconds + other.seconds, bytes: self.bytes + other.bytes }
    }

    pub(crate) fn less(self, other: Cost) -> Cost {
        self.plus(other.times(-1.0))
    }

    pub(crate) fn times(self, factor: f64) -> Cost {
        Cost { seconds: factor * self.seconds, bytes: factor * self.bytes }
    }

    pub(crate) fn fits(self, room: Cost) -> bool {
        self.seconds <= room.seconds && self.bytes <= room.bytes
    }
}

pub(crate) fn load_s(workload: &Workload) -> f64 {
    (workload.load.warmup + workload.load.duration).as_secs_f64()
}

/// Estimates the time and the bytes of the load of `cell`, one combination of the workload's matrix
/// values. `peak_bytes_per_s` is the maximum throughput, which caps the estimate.
pub(crate) fn of_cell(workload: &Workload, cell: &Cell, peak_bytes_per_s: f64) -> Cost {
    let footprint = Footprint::of(workload, cell);
    let at_peak = footprint.bytes(peak_bytes_per_s, 0.0);
    let per_s = cell.pacing.rate_per_s().map_or(at_peak, |rate| {
        let linger_s = workload.load.linger.as_secs_f64();
        let bytes =
            footprint.bytes_per_s(rate as f64, cell.record_bytes as f64, cell.partitions, linger_s);
        bytes.min(2.0 * at_peak)
    });
    let seconds = load_s(workload);
    Cost { seconds: seconds + CELL_OVERHEAD_S, bytes: f64::from(REPLICAS) * per_s * seconds }
}

pub(crate) fn guess(workload: &Workload, method: Method, peak_bytes_per_s: f64) -> Cost {
    let cells = workload.cells();
    let seconds = match method {
        Method { keeps_clusters: true, .. } => 0.0,
        Method { cutoff: Some(_), .. } => cells.len() as f64 * RUN_OVERHEAD_S,
        _ => workload.matrix.durabilities.len() as f64 * CLUSTER_OVERHEAD_S,
    };
    let start =
        Cost { seconds, bytes: if method.keeps_clusters { 0.0 } else { fixed_bytes(workload) } };
    cells.iter().map(|cell| of_cell(workload, cell, peak_bytes_per_s)).fold(start, Cost::plus)
}

/// Returns the bytes per second that `load`, which writes to the disks without brokers, writes for
/// all replicas together.
pub(crate) fn bare_bytes_per_s(load: &BareLoad) -> f64 {
    let each = Footprint::plain(load.mode).bytes_per_s(
        load.records_per_s.into(),
        load.record_bytes as f64,
        load.shards,
        load.linger.as_secs_f64(),
    );
    f64::from(REPLICAS) * each
}

/// Returns the bytes that all replicas write for the cells of `workload` before any load, such as
/// zero-filled files.
pub(crate) fn fixed_bytes(workload: &Workload) -> f64 {
    let each = workload.cells().into_iter().map(|cell| Footprint::of(workload, &cell).fixed_bytes);
    f64::from(REPLICAS) * each.sum::<f64>()
}

/// Returns the bytes that all replicas wrote in one repeat, including its warm-up.
pub(crate) fn written_bytes(workload: &Workload, cell: &Cell, repeat: &Measured) -> f64 {
    let counts = &repeat.counts;
    let bytes = Footprint::of(workload, cell)
        .bytes(counts.sent_batch_bytes as f64, counts.sent_batches as f64);
    // A run that waits for steady state discards earlier windows, which its counts omit, so assume
    // its maximum length.
    let all_s = match workload.load.until_steady {
        true => workload.load.duration_max.as_secs_f64(),
        false => workload.load.warmup.as_secs_f64() + repeat.measured_s,
    };
    f64::from(REPLICAS) * bytes * all_s / repeat.measured_s.max(1e-3)
}
