//! What a drive sustains, from its own counters while it had more work than it could do.
//!
//! An idle volume saves up a burst, and a shallow queue leaves a parallel drive idle, so a short probe
//! can be wrong either way. The end of a backlog has neither fault.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::SATURATED;
use crate::analysis::results::devices::{DeviceUse, UTILISATION, WRITES, WRITTEN};
use crate::analysis::results::schema::Cell;
use crate::survey::drive::WRITE_BYTES;
use crate::survey::stored::Record;

/// A drive is at a limit if it is busy for this share of the time, at a rate whose mean deviation is
/// within the second share. Both are conventions.
const BUSY_SHARE: f64 = 0.9;
const FLAT_DEVIATION: f64 = 0.06;
/// Cited: cloud volumes count up to 256 KiB as one request. With a quarter of that or less, the number
/// of requests is the limit and not their bytes.
const SMALL_REQUEST_BYTES: f64 = 65_536.0;
/// Derived: a request that takes as long as two whole syncs of an idle drive has queued.
const QUEUED_SYNCS: f64 = 2.0;

/// The rates of one drive at its limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(in crate::survey) struct Sustained {
    pub(in crate::survey) bytes_per_s: f64,
    pub(in crate::survey) writes_per_s: f64,
    /// The replicas on that drive.
    pub(in crate::survey) copies: f64,
    /// The part of its bytes that were the logs' own; null unless a write-back showed that.
    #[serde(default)]
    pub(in crate::survey) log_bytes_per_s: Option<f64>,
}

impl Sustained {
    /// The limit at which a drive stood in the last quarter of the load, if one did. The bytes of a
    /// paced load are flat on any drive, so they show a limit only if it `is_behind`.
    ///
    /// A parallel drive is always busy long before it is full. So it must also have come near the speed
    /// of its probes or, as after a burst, have taken longer than in those for each write.
    pub(super) fn under_load(record: &Record, cell: &Cell, is_behind: bool) -> Option<Sustained> {
        let sync_ms = record.drive.sync_ms()?;
        let probed = record.lasting_disk_speed()? * record.drive.amplification();
        let write_ms = record.drive.write_ms();
        let each = cell.devices.iter().filter_map(|device| {
            let [bytes, writes, busy] = [WRITTEN, WRITES, UTILISATION].map(|metric| {
                let mut values = series(cell, device, metric).unwrap_or_default();
                values.split_off(values.len() * 3 / 4)
            });
            let found = Sustained::of(device, &bytes, &writes)?;
            // By Little's law.
            let request_ms = 1e3 * device.queue_depth? * device.measured_s / device.writes as f64;
            let size = found.bytes_per_s / found.writes_per_s / WRITE_BYTES as f64;
            let is_near_probes = found.per_replica() >= SATURATED * probed;
            let has_slowed = |size: f64| request_ms > QUEUED_SYNCS * sync_ms + size * write_ms;
            let is_capped = if found.is_of_requests() {
                is_flat(&writes) && (is_near_probes || has_slowed(size))
            } else {
                is_behind && is_flat(&bytes) && (is_near_probes || has_slowed(size.max(1.0)))
            };
            let is_saturated = mean(&busy) >= BUSY_SHARE && request_ms > QUEUED_SYNCS * sync_ms;
            (is_saturated && is_capped).then_some(found)
        });
        each.min_by(|a, b| a.per_replica().total_cmp(&b.per_replica()))
    }

    pub(super) fn of(device: &DeviceUse, bytes: &[f64], writes: &[f64]) -> Option<Sustained> {
        let copies = device.nodes.iter().filter(|node| node.starts_with("broker")).count() as f64;
        let found = Sustained {
            bytes_per_s: mean(bytes),
            writes_per_s: mean(writes),
            copies,
            log_bytes_per_s: None,
        };
        (copies > 0.0 && found.writes_per_s > 0.0).then_some(found)
    }

    /// The bytes per second for each replica, unless the limit was on requests.
    pub(in crate::survey) fn bandwidth(self) -> Option<f64> {
        (!self.is_of_requests()).then(|| self.per_replica())
    }

    /// The load that this bandwidth stores at the run's own write amplification, if that was counted.
    pub(super) fn value_bytes_per_s(self, cell: &Cell) -> Option<f64> {
        let amplification = cell.storage.as_ref()?.device_bytes_per_replicated_byte?.max(1.0);
        Some(cell.value_bytes_per_batch_byte()? * self.bandwidth()? / amplification)
    }

    pub(super) fn per_replica(self) -> f64 {
        self.own_bytes_per_s() / self.copies
    }

    pub(in crate::survey) fn own_bytes_per_s(self) -> f64 {
        self.log_bytes_per_s.unwrap_or(self.bytes_per_s)
    }

    pub(super) fn is_of_requests(self) -> bool {
        self.writes_per_s > 0.0 && self.bytes_per_s <= SMALL_REQUEST_BYTES * self.writes_per_s
    }
}

pub(super) fn series(cell: &Cell, device: &DeviceUse, metric: &str) -> Option<Vec<f64>> {
    let mut own = cell.timeline.iter().filter(|series| series.source == device.name);
    Some(own.find(|series| series.metric == metric)?.values.iter().flatten().copied().collect())
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len().max(1) as f64
}

fn is_flat(values: &[f64]) -> bool {
    let level = mean(values);
    let deviations = Vec::from_iter(values.iter().map(|value| (value - level).abs()));
    mean(&deviations) <= FLAT_DEVIATION * level
}
