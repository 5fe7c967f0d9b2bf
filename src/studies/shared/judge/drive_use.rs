//! Measures the throughput that a disk sustains, from its own counters while it had more work than
//! it could do.
//!
//! A short probe can be wrong in either direction: an idle cloud volume has saved up burst credit,
//! and a shallow queue underuses a disk that serves requests in parallel. The last part of an
//! overloaded run has neither problem.

use serde::{Deserialize, Serialize};

use super::SATURATED;
use crate::analysis::results::devices::{DeviceUse, UTILISATION, WRITES, WRITTEN};
use crate::analysis::results::schema::Cell;
use crate::studies::shared::disk_probes::WRITE_BYTES;
use crate::studies::shared::stored::Record;

/// A disk can be at its limit only if its `%util` reaches `BUSY_FRACTION` and its rate is flat, with a
/// mean deviation of at most `FLAT_DEVIATION` of the mean. Both are conventions.
const BUSY_FRACTION: f64 = 0.9;
const FLAT_DEVIATION: f64 = 0.06;
/// The mean write size, in bytes, up to which a saturated disk is taken to be limited by IOPS and
/// not by bandwidth. This is a quarter of the 256 KiB that cloud volumes count as one request.
const SMALL_REQUEST_BYTES: f64 = 65_536.0;
/// A request has queued in the disk if it took longer than this many syncs of the idle disk.
const QUEUED_SYNCS: f64 = 2.0;

/// The throughput and the IOPS of one disk at its limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Sustained {
    /// The bytes that the disk wrote per second.
    pub(crate) bytes_per_s: f64,
    /// The write requests that the disk completed per second.
    pub(crate) writes_per_s: f64,
    /// The number of replicas on this disk.
    pub(crate) copies: f64,
    /// The part of `bytes_per_s` that was the logs' own data. Null unless the write-back after the
    /// load showed that.
    #[serde(default)]
    pub(crate) log_bytes_per_s: Option<f64>,
}

impl Sustained {
    /// Returns the limit at which a disk ran in the last quarter of the load, if any disk did. A
    /// fixed-rate load writes at a flat rate on any disk, so flat bytes show a limit only if the
    /// load `is_behind`.
    ///
    /// A disk that serves requests in parallel reaches 100 % `%util` long before it is saturated.
    /// Such a disk must therefore also be near its probed speed or, as when burst credit runs out,
    /// take longer per write than in the probes.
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
            // The mean time per request follows from the queue depth by Little's law.
            let request_ms = 1e3 * device.queue_depth? * device.measured_s / device.writes as f64;
            let size = found.bytes_per_s / found.writes_per_s / WRITE_BYTES as f64;
            let is_near_probes = found.per_replica() >= SATURATED * probed;
            let has_slowed = |size: f64| request_ms > QUEUED_SYNCS * sync_ms + size * write_ms;
            let is_capped = if found.is_of_requests() {
                is_flat(&writes) && (is_near_probes || has_slowed(size))
            } else {
                is_behind && is_flat(&bytes) && (is_near_probes || has_slowed(size.max(1.0)))
            };
            let is_saturated = mean(&busy) >= BUSY_FRACTION && request_ms > QUEUED_SYNCS * sync_ms;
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

    /// Returns the bytes per second for each replica, or `None` if the disk was limited by IOPS.
    pub(crate) fn bandwidth(self) -> Option<f64> {
        (!self.is_of_requests()).then(|| self.per_replica())
    }

    /// Converts this bandwidth to the load that it can store, using the write amplification that
    /// was counted in `cell`.
    pub(super) fn value_bytes_per_s(self, cell: &Cell) -> Option<f64> {
        let amplification = cell.storage.as_ref()?.device_bytes_per_replicated_byte?.max(1.0);
        Some(cell.value_bytes_per_batch_byte()? * self.bandwidth()? / amplification)
    }

    pub(super) fn per_replica(self) -> f64 {
        self.own_bytes_per_s() / self.copies
    }

    pub(crate) fn own_bytes_per_s(self) -> f64 {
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
    let deviations: Vec<_> = values.iter().map(|value| (value - level).abs()).collect();
    mean(&deviations) <= FLAT_DEVIATION * level
}
