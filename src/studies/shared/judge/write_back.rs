//! Measures how fast a disk stores the load's own logs, from the final sync after a `page-cache`
//! load.
//!
//! A disk's counters include other writers and any second copy that the file system makes, so they
//! give only an upper bound. The logs' own dirty bytes are used instead wherever they were
//! observed.

use super::drive_use::{Sustained, series};
use crate::analysis::results::devices::{DeviceUse, WRITE_BACK_WRITES, WRITE_BACK_WRITTEN};
use crate::analysis::results::schema::Cell;
use crate::runtime::measure::write_back::FinalSync;

/// The fraction of a write-back's bytes, at its end, that is left out of the rate. Those are small
/// files and metadata, which leave the disk mostly idle. The value is a convention.
const LAST_BYTES_FRACTION: f64 = 0.02;
/// The shortest write-back, in seconds, that is measured. A shorter one gives no reliable rate, and
/// means that there was no backlog.
const TOOK_S_MIN: f64 = 1.0;

/// What one disk did from the end of a `page-cache` load until all its data was on disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteBack {
    pub(super) took_s: f64,
    pub(super) replica_bytes: f64,
    pub(super) sustained: Sustained,
    /// A lower bound on the bytes per second that the disk stored for each replica. This is below
    /// `sustained` if only the disk's counters are known.
    pub(super) least_per_replica: f64,
    /// The bytes per second that the disk wrote during the load for anything but the logs. The
    /// final sync can displace such a writer, but only for a while.
    pub(super) other_bytes_per_s: f64,
}

impl WriteBack {
    /// Returns the write-back of each disk that needed at least a second, after a load that wrote
    /// `needed` bytes per second for each replica. Returns `None` if some disk's rate is unknown.
    pub(super) fn all(cell: &Cell, needed: f64) -> Option<Vec<WriteBack>> {
        let is_counted = |device: &&DeviceUse| series(cell, device, WRITE_BACK_WRITTEN).is_some();
        let counted = || cell.devices.iter().filter(is_counted);
        let bounded =
            |device| Some(WriteBack::counted(cell, device)?.bounded(cell, device, needed));
        let Some(logs) = cell.write_back().filter(|logs| !logs.drives.is_empty()) else {
            // Earlier releases stored only the disks' write counters, and no readings of the logs'
            // dirty bytes.
            let is_whole = !cell.devices.is_empty() && counted().count() == cell.devices.len();
            return is_whole.then(|| counted().filter_map(bounded).collect());
        };
        let mut all = Vec::new();
        for sync in logs.drives.iter().filter(|sync| sync.took_s >= TOOK_S_MIN) {
            let mut devices = counted()
                .filter(|device| sync.nodes.iter().any(|node| device.nodes.contains(node)))
                .peekable();
            if sync.dirty_bytes.is_empty() {
                devices.peek()?;
                all.extend(devices.filter_map(bounded));
            } else {
                let whole = devices
                    .find(|device| sync.nodes.iter().all(|node| device.nodes.contains(node)));
                let followed = WriteBack::followed(
                    sync,
                    whole.and_then(|device| WriteBack::counted(cell, device)),
                );
                all.extend(followed.map(|mut write_back| {
                    let stored = write_back.sustained.copies
                        * (needed * load_s(cell) - write_back.replica_bytes).max(0.0);
                    write_back.other_bytes_per_s = whole.map_or(0.0, |device| {
                        (device.written_bytes as f64 - stored) / device.measured_s
                    });
                    write_back
                }));
            }
        }
        Some(all)
    }

    fn followed(sync: &FinalSync, counted: Option<WriteBack>) -> Option<WriteBack> {
        let readings = &sync.dirty_bytes;
        let first = readings.first()?;
        // Followers that are behind keep appending, so a sync may end with dirty pages left.
        let rest =
            if sync.has_ended { readings.iter().map(|(_, bytes)| *bytes).min()? } else { 0 };
        let is_last = |(_, bytes): &&(f64, u64)| {
            (*bytes - rest) as f64 <= LAST_BYTES_FRACTION * first.1 as f64
        };
        let &(took_s, left) = readings.iter().find(is_last).or(readings.last())?;
        let since =
            |(at_s, bytes): &(f64, u64)| bytes.saturating_sub(left) as f64 / (took_s - at_s);
        // Take the lower of two rates. Burst credit inflates the rate of the whole sync, and pages
        // that become clean in bunches inflate that of its second half.
        let halfway = readings.iter().rfind(|(at_s, _)| *at_s <= took_s / 2.0)?;
        let own = since(first).min(since(halfway));
        let copies = sync.nodes.len().max(1) as f64;
        let unseen =
            Sustained { bytes_per_s: own, writes_per_s: 0.0, copies, log_bytes_per_s: None };
        let device = counted.map_or(unseen, |counted| counted.sustained);
        // Hosts that share a disk each sync only their own logs, whereas its counters cover all of
        // them.
        let own = (own * device.copies / copies).min(device.bytes_per_s);
        let sustained = Sustained { log_bytes_per_s: Some(own), ..device };
        (took_s >= TOOK_S_MIN).then(|| WriteBack {
            took_s,
            replica_bytes: first.1 as f64 / copies,
            sustained,
            least_per_replica: sustained.per_replica(),
            other_bytes_per_s: 0.0,
        })
    }

    fn counted(cell: &Cell, device: &DeviceUse) -> Option<WriteBack> {
        let bytes = series(cell, device, WRITE_BACK_WRITTEN)?;
        let writes = series(cell, device, WRITE_BACK_WRITES)?;
        let total: f64 = bytes.iter().sum();
        let mut done = 0.0;
        let is_before_end = |second: &&f64| {
            done += **second;
            done < (1.0 - LAST_BYTES_FRACTION) * total
        };
        let whole = bytes.iter().take_while(is_before_end).count();
        // Burst credit is spent first, so only the second half counts.
        let later = whole / 2..whole;
        let sustained = Sustained::of(device, &bytes[later.clone()], writes.get(later)?)?;
        Some(WriteBack {
            took_s: whole as f64,
            replica_bytes: total / sustained.copies,
            sustained,
            least_per_replica: sustained.per_replica(),
            other_bytes_per_s: 0.0,
        })
    }

    /// Estimates how much of the disk's counted write rate belongs to the load's logs, when the
    /// disk wrote more than the load did.
    ///
    /// The excess comes either from another writer, whose bytes grow with time, or from the file
    /// system writing the data twice, whose bytes grow with the load. The second explanation leaves
    /// the logs less, and gives the lower bound.
    fn bounded(mut self, cell: &Cell, device: &DeviceUse, needed: f64) -> WriteBack {
        let Sustained { bytes_per_s, copies, .. } = self.sustained;
        let own = copies * needed * load_s(cell);
        let all = (device.written_bytes as f64 + copies * self.replica_bytes).max(own);
        let beside_copies = bytes_per_s * own / all;
        let beside_writer = bytes_per_s - (all - own) / (device.measured_s + self.took_s);
        self.sustained.log_bytes_per_s = Some(beside_copies.max(beside_writer));
        WriteBack { least_per_replica: beside_copies / copies, ..self }
    }
}

fn load_s(cell: &Cell) -> f64 {
    cell.repeats.first().map_or(0.0, |repeat| repeat.measured_s) + cell.warmup_s().unwrap_or(0.0)
}
