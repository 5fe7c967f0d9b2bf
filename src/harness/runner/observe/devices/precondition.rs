//! `--precondition`: fills and overwrites the brokers' file systems once, before the first cell
//! of a command.

use std::collections::BTreeSet;
use std::io;
use std::thread;
use std::time::Duration;

use super::{Devices, Host};
use crate::config::workload::{Pacing, Workload};
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::machine::samplers::monitor::{BallastPlan, Request};
use crate::harness::runner::load::Run;
use crate::harness::runner::run::{RunError, Settings};

const POLL: Duration = Duration::from_millis(100);

/// The filler files with which the disks of all parts of a command are preconditioned. Dropping
/// this value frees those on this machine.
pub(crate) struct Ballast<'a> {
    parts: &'a [Settings],
    /// The hosts that hold the files, once these are written.
    hosts: Option<Vec<Host>>,
}

impl<'a> Ballast<'a> {
    pub(crate) fn for_parts(parts: &'a [Settings]) -> Ballast<'a> {
        Ballast { parts, hosts: None }
    }

    /// Preconditions the disks if the workload asks for that and no earlier part has done it, and
    /// records their state in the measurements of `run`.
    pub(crate) fn ensure(&mut self, run: &mut Run<'_>) -> Result<(), RunError> {
        let Some(limit_bytes) = run.settings.workload.cluster.precondition_bytes else {
            return Ok(());
        };
        if self.hosts.is_none() {
            let mut devices = self.devices(run)?;
            let reserved = self.parts.iter().map(|part| reserved_bytes(&part.workload)).max();
            write(run, &mut devices.hosts, reserved.unwrap_or(0), limit_bytes)?;
            // The files have no names, so they outlast the folders, which are removed here.
            self.hosts = Some(devices.hosts);
        }
        let hosts = run.measurements.devices.hosts.iter_mut().zip(self.hosts.iter().flatten());
        for (host, holder) in hosts {
            for filled in &holder.volumes {
                let facts = &filled.probe.facts.preconditioning;
                if facts.fill.is_recorded()
                    && let Some(own) = host.volumes.iter_mut().find(|own| own.path == filled.path)
                {
                    own.probe.facts.preconditioning = facts.clone();
                }
            }
        }
        Ok(())
    }

    /// Probes the directories that any part loads. Brokers get the data directories in order, so
    /// the part with the most brokers uses those of all others.
    fn devices(&self, run: &Run<'_>) -> Result<Devices, RunError> {
        let clusters = self.parts.iter().map(|part| &part.workload.cluster);
        let largest = clusters.max_by_key(|cluster| cluster.brokers).expect("there is a part");
        let (mut devices, _) = Devices::assigned(run.deployment, largest)?;
        devices.probe(false, false)?;
        Ok(devices)
    }
}

/// Writes a filler file to each loaded file system of `hosts`, and waits until that is done or the
/// run is stopped.
fn write(
    run: &Run<'_>,
    hosts: &mut [Host],
    reserved_bytes: u64,
    limit_bytes: u64,
) -> Result<(), ClusterError> {
    let failed = |directory: String, source| ClusterError::Ballast { directory, source };
    let mut plans = Vec::new();
    for (index, host) in hosts.iter_mut().enumerate() {
        let mut filesystems = BTreeSet::new();
        let loaded = host.volumes.iter_mut().filter(|volume| volume.brokers > 0);
        for volume in loaded.filter(|volume| filesystems.insert(volume.probe.filesystem)) {
            let plan = BallastPlan::new(&volume.probe, reserved_bytes, limit_bytes)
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

/// Returns the bytes that preconditioning must leave free: enough for the logs of two clusters. A
/// cell whose rate is a percentage of the still unknown saturation rate is assumed to run at maximum
/// throughput.
fn reserved_bytes(workload: &Workload) -> u64 {
    let mut most = workload.clone();
    for pacing in most.matrix.pacings.iter_mut().filter(|pacing| pacing.percent().is_some()) {
        *pacing = Pacing::Max;
    }
    most.planned_bytes().saturating_mul(2)
}
