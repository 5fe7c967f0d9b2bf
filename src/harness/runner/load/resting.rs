//! Cools down before each cell, so that earlier cells' writes and deletions no longer stall the
//! disk. Deletions that a cell causes during its own load remain part of its measurement.

use std::time::Duration;

use super::{BlockRun, Run};
use crate::analysis::results::measured::Measured;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::aftermath;
use crate::harness::runner::deploy::deployment::Deployment;

/// The longest wait for disk stalls to end (cool-down) in an ordinary run, as a multiple of one
/// cell's warm-up plus measured period. Unlike a `Session`, an ordinary run has no time budget, and
/// this limit keeps short runs short.
const COOL_DOWN_PER_LOAD: u32 = 2;

pub(crate) fn cool_down_max(workload: &Workload) -> Duration {
    (workload.load.warmup + workload.load.duration) * COOL_DOWN_PER_LOAD
}

/// The time that the remaining cells of one repeat of a `Session` may spend waiting for disk stalls
/// to end (cooling down).
#[derive(Default)]
pub(crate) struct CoolDownBudget {
    left: Duration,
    cells: u32,
}

impl CoolDownBudget {
    pub(crate) fn new(for_each: Duration, cells: u32) -> CoolDownBudget {
        CoolDownBudget { left: for_each * cells, cells }
    }

    /// Returns how long the next cell may cool down. `quiet` is the stall-free time that ends a
    /// cool-down. The result is the remaining budget minus `quiet` for each later cell, but at
    /// least `quiet` if the budget allows it.
    fn allowed(&self, quiet: Duration) -> Duration {
        let for_later = quiet * self.cells.saturating_sub(1);
        self.left.saturating_sub(for_later).max(quiet).min(self.left)
    }

    fn spend(&mut self, rested: Duration) {
        self.left = self.left.saturating_sub(rested);
        self.cells = self.cells.saturating_sub(1);
    }
}

impl Run<'_> {
    /// Writes back dirty data, and cools down if a large amount of files or memory was freed. A
    /// failed write-back is recorded by the host's monitor, and reported after the next cell.
    pub(crate) fn settle(&mut self) {
        let Deployment::Managed { launch, hosts, .. } = self.deployment else { return };
        let workload = &self.settings.workload;
        let directories = match hosts {
            Some(hosts) => {
                hosts.each::<()>(&HostRequest::WriteBack);
                Vec::new()
            }
            None => {
                self.measurements.devices.write_back();
                launch.data_dirs(workload)
            }
        };
        let quiet = aftermath::quiet_time(hosts.is_some());
        let allowed = self
            .slices
            .as_ref()
            .map_or(cool_down_max(workload), |slices| slices.rests.allowed(quiet));
        let rested = aftermath::rest(&directories, allowed, self.stop);
        if let Some(slices) = &mut self.slices {
            slices.rests.spend(rested.min(allowed));
        }
    }
}

impl BlockRun<'_, '_> {
    /// Counts the bytes that the load wrote as freed if retention may have deleted segments, so
    /// that the harness waits for the resulting disk stalls to end. On remote hosts the bytes
    /// always count as freed, because those hosts drop the logs from their page caches.
    pub(super) fn note_freed(&self, cell: &Cell, measured: &Measured) {
        let cluster = &self.run.settings.workload.cluster;
        let of_each_log = measured.counts.sent_batch_bytes / u64::from(cell.partitions.max(1));
        let is_expired = cluster
            .retention_bytes
            .is_some_and(|retained| of_each_log > retained.max(cluster.segment_bytes));
        if is_expired || self.run.deployment.hosts().is_some() {
            aftermath::note(measured.counts.sent_batch_bytes * cluster.replication_factor as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_first_rest_leaves_a_quiet_time_for_every_later_cell() {
        let mut rests = CoolDownBudget::new(Duration::from_secs(4), 3);
        let longest = [(); 3].map(|()| {
            let allowed = rests.allowed(Duration::from_secs(2));
            rests.spend(allowed);
            allowed.as_secs()
        });
        assert_eq!(longest, [8, 2, 2]);
    }
}
