//! `--precondition`: fills and overwrites the brokers' file systems before the first cell.

use std::collections::BTreeSet;
use std::io;
use std::thread;
use std::time::Duration;

use super::Host;
use crate::config::workload::{Pacing, Workload};
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::machine::samplers::monitor::{BallastPlan, Request};
use crate::harness::runner::load::Run;

const POLL: Duration = Duration::from_millis(100);

/// Preconditions the disks if the workload asks for that, and waits until it is done or the run is
/// stopped. The filler files (the ballast) stay until the run ends.
pub(crate) fn precondition(run: &mut Run<'_>) -> Result<(), ClusterError> {
    let workload = &run.settings.workload;
    let Some(limit_bytes) = workload.cluster.precondition_bytes else { return Ok(()) };
    let failed = |directory: String, source| ClusterError::Ballast { directory, source };
    let mut plans = Vec::new();
    for (index, host) in run.measurements.devices.hosts.iter_mut().enumerate() {
        let mut filesystems = BTreeSet::new();
        let loaded =
            host.volumes.iter_mut().filter(|volume| volume.brokers > 0 || volume.is_journals());
        for volume in loaded.filter(|volume| filesystems.insert(volume.probe.filesystem)) {
            let plan = BallastPlan::new(&volume.probe, reserved_bytes(workload), limit_bytes)
                .map_err(|problem| failed(volume.path.clone(), io::Error::other(problem)))?;
            let size = volume.probe.total_bytes as f64;
            let fill = 1.0 - (volume.probe.free_bytes - plan.ballast_bytes) as f64 / size;
            run.progress.event(&format!(
                "preconditioning {}: writing {:.2} GB, which wears the drive; it will be {:.0} % full",
                volume.path,
                plan.written_bytes as f64 / 1e9,
                100.0 * fill
            ));
            let recorded = &mut volume.probe.facts.preconditioning;
            recorded.ballast_bytes = plan.ballast_bytes.into();
            recorded.written_bytes = plan.written_bytes.into();
            recorded.fill = fill.into();
            plans.push((index, volume.folder, plan, volume.path.clone()));
        }
    }
    let hosts = &run.measurements.devices.hosts;
    let busy: BTreeSet<usize> = plans.iter().map(|(host, ..)| *host).collect();
    let total: u64 = plans.iter().map(|(_, _, plan, _)| plan.written_bytes).sum();
    for (host, folder, plan, directory) in plans {
        let started = hosts[host].call::<()>(&Request::Precondition { folder, plan });
        started.map_err(|source| failed(directory, source))?;
    }
    let remaining = |host: &Host| {
        host.call::<u64>(&Request::Remaining)
            .map_err(|error| failed(host.qualified("the data directories"), error))
    };
    let mut reported = 0;
    while reported < 100 && !run.is_stopped() {
        thread::sleep(POLL);
        let left = busy.iter().map(|host| remaining(&hosts[*host])).sum::<Result<u64, _>>()?;
        let percent = 100 - (100 * left).div_ceil(total.max(1));
        if percent > reported {
            run.progress.note(&format!("preconditioning: {percent} %"));
            reported = percent;
        }
    }
    Ok(())
}

/// Returns the bytes that preconditioning must leave free: enough for the logs of two clusters,
/// plus the journals. A cell whose rate is a percentage of the still unknown saturation rate is
/// assumed to run at maximum throughput.
fn reserved_bytes(workload: &Workload) -> u64 {
    let mut most = workload.clone();
    for pacing in most.matrix.pacings.iter_mut().filter(|pacing| pacing.percent().is_some()) {
        *pacing = Pacing::Max;
    }
    most.planned_bytes().saturating_mul(2).saturating_add(workload.planned_journal_bytes())
}
