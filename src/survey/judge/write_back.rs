//! How many bytes of the load's own logs a drive stores in a second, from the sync after a load.
//!
//! A drive's counters include a file system's second copy and other writers, so they give only an upper
//! bound. The logs' own dirty bytes decide where they were seen.

use super::drive_use::{Sustained, series};
use crate::analysis::results::devices::{DeviceUse, WRITE_BACK_WRITES, WRITE_BACK_WRITTEN};
use crate::analysis::results::schema::Cell;
use crate::runtime::measure::write_back::FinalSync;

/// A write-back ends with small files and metadata, which leave the drive idle. This share of its bytes
/// is left out for them. The value is a convention.
const LAST_BYTES_SHARE: f64 = 0.02;
/// A shorter one shows no rate, and leaves no backlog.
const TOOK_S_MIN: f64 = 1.0;

/// What one drive did between the end of a page-cache load and the time when all was on disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteBack {
    pub(super) took_s: f64,
    pub(super) replica_bytes: f64,
    pub(super) sustained: Sustained,
    /// The least that it may have stored for each replica, where only its counters are known.
    pub(super) least_per_replica: f64,
    /// What the drive wrote in each second of the load beyond the logs. A sync can push another writer
    /// aside, but only for a while.
    pub(super) other_bytes_per_s: f64,
}

impl WriteBack {
    /// Lists the drives that needed a second or more, after a load that wrote `needed` bytes a second for
    /// each replica. `None` if nothing shows the rate of one of them.
    pub(super) fn all(cell: &Cell, needed: f64) -> Option<Vec<WriteBack>> {
        let is_counted = |device: &&DeviceUse| series(cell, device, WRITE_BACK_WRITTEN).is_some();
        let counted = || cell.devices.iter().filter(is_counted);
        let bounded =
            |device| Some(WriteBack::counted(cell, device)?.bounded(cell, device, needed));
        let Some(logs) = cell.write_back().filter(|logs| !logs.drives.is_empty()) else {
            // Earlier releases stored only the counters.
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
                all.extend(followed.map(|mut it| {
                    let stored =
                        it.sustained.copies * (needed * load_s(cell) - it.replica_bytes).max(0.0);
                    it.other_bytes_per_s = whole.map_or(0.0, |device| {
                        (device.written_bytes as f64 - stored) / device.measured_s
                    });
                    it
                }));
            }
        }
        Some(all)
    }

    fn followed(sync: &FinalSync, counted: Option<WriteBack>) -> Option<WriteBack> {
        let readings = &sync.dirty_bytes;
        let first = readings.first()?;
        // Followers that are behind go on appending, so a sync may end with dirty pages.
        let rest =
            if sync.has_ended { readings.iter().map(|(_, bytes)| *bytes).min()? } else { 0 };
        let is_last =
            |(_, bytes): &&(f64, u64)| (*bytes - rest) as f64 <= LAST_BYTES_SHARE * first.1 as f64;
        let &(took_s, left) = readings.iter().find(is_last).or(readings.last())?;
        let since =
            |(at_s, bytes): &(f64, u64)| bytes.saturating_sub(left) as f64 / (took_s - at_s);
        // A burst is spent first, which flatters the whole. Pages become clean in bunches, which flatters
        // the later half.
        let halfway = readings.iter().rfind(|(at_s, _)| *at_s <= took_s / 2.0)?;
        let own = since(first).min(since(halfway));
        let copies = sync.nodes.len().max(1) as f64;
        let unseen =
            Sustained { bytes_per_s: own, writes_per_s: 0.0, copies, log_bytes_per_s: None };
        let device = counted.map_or(unseen, |it| it.sustained);
        // Hosts that share a drive each sync their own logs, while its counters show all.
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
            done < (1.0 - LAST_BYTES_SHARE) * total
        };
        let whole = bytes.iter().take_while(is_before_end).count();
        // A burst is spent first, so only the later half counts.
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

    /// Allows for what the drive wrote beyond the load. Another writer's bytes come with time, and leave
    /// the load more than a second copy does, which comes with every byte.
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
