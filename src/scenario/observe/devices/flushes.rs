//! Checks that a cell's syncs caused flushes on the underlying devices.

use super::recording::{Recording, Track};
use super::{Devices, Host, Volume};
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::environment::monitor::Request;
use crate::types::cold::ColdCollect;
use crate::types::{Acks, DurabilityMode, LogLayout};

impl Devices {
    /// Why the probe's syncs may not survive power loss. This applies to every synced cell.
    pub(super) fn trial_doubt(&self) -> Option<String> {
        let mut data = self.volumes().filter(|(_, volume)| !volume.is_journals());
        data.find_map(|(host, volume)| Some(located(host, volume, volume.probe.doubt.clone()?)))
    }
}

impl Recording {
    /// Why `cell` is not proven to survive power loss, given that it `needed` this many flushes.
    pub(crate) fn power_loss_doubt(
        &self,
        workload: &Workload,
        cell: &Cell,
        needed: u64,
    ) -> Option<String> {
        if !cell.durability.is_synced() {
            return None;
        }
        let cluster = &workload.cluster;
        let in_journals = cluster.journal_directory.is_some()
            && workload.storage_method(cell).0 == LogLayout::Journal;
        let synced: Vec<(&Track, &Volume)> = self
            .volumes()
            .filter(|(_, it)| if in_journals { it.is_journals() } else { it.brokers > 0 })
            .collect();
        // Unless every broker must sync every record, only the total over all devices can be
        // checked.
        let is_of_each = cell.acks == Acks::All
            && cluster.replication_factor == cluster.brokers
            && workload.faults.is_empty();
        let is_uncounted = !is_of_each && synced.iter().any(|(_, it)| it.probe.drops_flushes);
        let sent = |(track, volume): &(&Track, &Volume)| {
            let device = volume.probe.device.as_deref()?;
            Some((track.host.qualified(device), track.writes_and_flushes(device)?))
        };
        let by_device: std::collections::BTreeMap<_, _> =
            synced.iter().filter_map(sent).cold_collect();
        let sum = by_device.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        synced.iter().find_map(|one @ (track, volume)| {
            let counts = sent(one).map(|(_, own)| if is_of_each { own } else { sum });
            let request = Request::Doubt {
                folder: volume.folder,
                is_dsync: cell.durability == DurabilityMode::DirectDsync,
                needed: if is_uncounted { 0 } else { needed },
                writes: counts.map_or(0, |(writes, _)| writes),
                flushes: counts.map(|(_, flushes)| flushes),
            };
            let lost = |error| Some(format!("no flush can be counted: {error}"));
            let doubt = track.host.call(&request).unwrap_or_else(lost);
            Some(located(&track.host, volume, doubt.or_else(|| volume.probe.doubt.clone())?))
        })
    }
}

/// Names the directory if there is more than one that could be meant.
fn located(host: &Host, volume: &Volume, doubt: String) -> String {
    match host.name.is_some() || host.volumes.len() > 1 {
        true => format!("{}: {doubt}", volume.path),
        false => doubt,
    }
}
