//! What a drive sustains, from its own counters while it had more work than it could do.
//!
//! An idle volume saves up a burst, and a shallow queue leaves a parallel drive idle, so a short probe
//! can be wrong either way. The end of a backlog has neither fault.

use serde::{Deserialize, Serialize};

use crate::analysis::results::devices::{
    DeviceUse, UTILISATION, WRITE_BACK_WRITES, WRITE_BACK_WRITTEN, WRITES, WRITTEN,
};
use crate::analysis::results::schema::Cell;

/// A write-back ends with small files and metadata, which leave the drive idle. This share of its bytes
/// is left out for them. The value is a convention.
const LAST_BYTES_SHARE: f64 = 0.02;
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
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::survey) struct Sustained {
    pub(in crate::survey) bytes_per_s: f64,
    pub(in crate::survey) writes_per_s: f64,
    /// The replicas on that drive.
    pub(in crate::survey) copies: f64,
}

/// What one drive did between the end of a page-cache load and the time when all was on disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteBack {
    /// It counts whole seconds.
    pub(super) took_s: f64,
    pub(super) replica_bytes: f64,
    pub(super) sustained: Sustained,
}

impl Sustained {
    /// The limit at which a drive stood in the last quarter of the load, if one did. The bytes of a
    /// paced load are flat on any drive, so they show a limit only if it `is_behind`.
    pub(super) fn under_load(cell: &Cell, sync_ms: f64, is_behind: bool) -> Option<Sustained> {
        let each = cell.devices.iter().filter_map(|device| {
            let [bytes, writes, busy] = [WRITTEN, WRITES, UTILISATION].map(|metric| {
                let mut values = series(cell, device, metric).unwrap_or_default();
                values.split_off(values.len() * 3 / 4)
            });
            let found = Sustained::of(device, &bytes, &writes)?;
            // By Little's law.
            let request_ms = 1e3 * device.queue_depth? * device.measured_s / device.writes as f64;
            let is_capped = if found.is_of_requests() {
                is_flat(&writes)
            } else {
                is_behind && is_flat(&bytes)
            };
            let is_saturated = mean(&busy) >= BUSY_SHARE && request_ms > QUEUED_SYNCS * sync_ms;
            (is_saturated && is_capped).then_some(found)
        });
        each.min_by(|a, b| a.per_replica().total_cmp(&b.per_replica()))
    }

    fn of(device: &DeviceUse, bytes: &[f64], writes: &[f64]) -> Option<Sustained> {
        let copies = device.nodes.iter().filter(|node| node.starts_with("broker")).count() as f64;
        let found = Sustained { bytes_per_s: mean(bytes), writes_per_s: mean(writes), copies };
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
        self.bytes_per_s / self.copies
    }

    pub(super) fn is_of_requests(self) -> bool {
        self.bytes_per_s <= SMALL_REQUEST_BYTES * self.writes_per_s
    }
}

impl WriteBack {
    /// Lists the drives that needed a second or more. `None` if the write-back was not counted.
    pub(super) fn all(cell: &Cell) -> Option<Vec<WriteBack>> {
        cell.devices.first()?;
        let mut all = Vec::new();
        for device in &cell.devices {
            let bytes = series(cell, device, WRITE_BACK_WRITTEN)?;
            let writes = series(cell, device, WRITE_BACK_WRITES)?;
            let total: f64 = bytes.iter().sum();
            let mut done = 0.0;
            let is_before_end = |second: &&f64| {
                done += **second;
                done < (1.0 - LAST_BYTES_SHARE) * total
            };
            let whole = bytes.iter().take_while(is_before_end).count();
            // A burst is spent first, so only the later half counts.
            let later = whole / 2..whole;
            let sustained = Sustained::of(device, &bytes[later.clone()], writes.get(later)?);
            all.extend(sustained.map(|sustained| WriteBack {
                took_s: whole as f64,
                replica_bytes: total / sustained.copies,
                sustained,
            }));
        }
        Some(all)
    }
}

fn series(cell: &Cell, device: &DeviceUse, metric: &str) -> Option<Vec<f64>> {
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
