//! Checks that a cell's syncs caused flushes on the underlying devices.

use super::recording::{Recording, Track};
use super::{Devices, Host, Volume};
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::machine::samplers::monitor::Request;
use crate::kafka::types::{Acks, DurabilityMode, LogLayout, Preparation};

impl Devices {
    /// Returns the reason to doubt that synced writes survive a power loss, if the trial syncs at
    /// the start of the run gave one for any data directory. The doubt applies to every cell whose
    /// durability mode syncs.
    pub(super) fn trial_doubt(&self) -> Option<String> {
        self.volumes()
            .find_map(|(host, volume)| Some(located(host, volume, volume.probe.doubt.clone()?)))
    }
}

impl Recording {
    /// Returns the reason to doubt that the writes of `cell` would survive a power loss, if there
    /// is one.
    ///
    /// `needed` is the fewest flushes that the cell's syncs required. `overwrites` is the brokers'
    /// count of writes over existing blocks, or `None` if it is unknown, as after a restart.
    pub(crate) fn power_loss_doubt(
        &self,
        workload: &Workload,
        cell: &Cell,
        needed: u64,
        overwrites: Option<u64>,
    ) -> Option<String> {
        if !cell.durability.is_synced() {
            return None;
        }
        let cluster = &workload.cluster;
        let synced: Vec<(&Track, &Volume)> =
            self.volumes().filter(|(_, volume)| volume.brokers > 0).collect();
        // Each device's flush count can be checked separately only if every broker must sync every
        // record. Otherwise only the total over all devices is checked.
        let is_of_each = cell.acks == Acks::All
            && cluster.replication_factor == cluster.brokers
            && workload.faults.is_empty();
        let is_uncounted =
            !is_of_each && synced.iter().any(|(_, volume)| volume.probe.drops_flushes);
        let sent = |(track, volume): &(&Track, &Volume)| {
            let device = volume.probe.device.as_deref()?;
            Some((track.host.qualified(device), track.writes_and_flushes(device)?))
        };
        let by_device: std::collections::BTreeMap<_, _> = synced.iter().filter_map(sent).collect();
        let sum = by_device.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        let forced_max = forced_writes_max(workload.storage_method(cell), overwrites);
        synced.iter().find_map(|one @ (track, volume)| {
            let counts = sent(one).map(|(_, own)| if is_of_each { own } else { sum });
            let request = Request::Doubt {
                folder: volume.folder,
                is_dsync: cell.durability == DurabilityMode::DirectDsync,
                needed: if is_uncounted { 0 } else { needed },
                writes: counts.map_or(0, |(writes, _)| writes.min(forced_max)),
                flushes: counts.map(|(_, flushes)| flushes),
            };
            let lost = |error| Some(format!("no flush can be counted: {error}"));
            let doubt = track.host.call(&request).unwrap_or_else(lost);
            Some(located(&track.host, volume, doubt.or_else(|| volume.probe.doubt.clone())?))
        })
    }
}

/// Returns how many of a device's writes may have been FUA writes. The kernel uses FUA only to
/// overwrite existing blocks, and any other synced write needs a flush.
fn forced_writes_max(method: (LogLayout, Preparation), overwrites: Option<u64>) -> u64 {
    overwrites.unwrap_or(match method {
        (LogLayout::Segments, Preparation::Fallocate | Preparation::Growing) => 0,
        _ => u64::MAX,
    })
}

/// Prefixes `doubt` with the directory's path, unless that is the only directory and is local.
fn located(host: &Host, volume: &Volume, doubt: String) -> String {
    match host.name.is_some() || host.volumes.len() > 1 {
        true => format!("{}: {doubt}", volume.path),
        false => doubt,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overwrites_can_stand_in_for_flushes() {
        let most = |preparation, seen| forced_writes_max((LogLayout::Segments, preparation), seen);
        assert_eq!(most(Preparation::Fallocate, None), 0);
        assert_eq!(most(Preparation::Recycle, Some(0)), 0, "before anything has expired");
        assert_eq!(most(Preparation::Recycle, Some(7)), 7);
    }
}
