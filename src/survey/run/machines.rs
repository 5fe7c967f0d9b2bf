//! Sizes a survey to the machines that its brokers run on.

use std::path::Path;

use super::disks::Disks;
use super::feasible::is_beyond;
use super::{Options, SurveyError};
use crate::environment::host_facts::HostFacts;
use crate::survey::drive::{Drive, Sample};
use crate::survey::plan::{Host, Plan, Sizes};
use crate::survey::settings;

/// The speed is probed until most probes are within this factor of the fastest.
const AGREEMENT: f64 = 2.0;
/// A need is found to be beyond the drive only after so many.
const FIRST_PROBES_MAX: usize = 5;

/// Probes the machine that a plan is made for.
pub(super) fn probe(options: &Options, disks: &mut Disks) -> Result<(Host, Drive), SurveyError> {
    let (free_bytes, facts) = (disks.free_bytes(), disks.facts());
    let syncs_per_s = disks.probe_syncs()?;
    let mut drive = Drive {
        environment: facts[0].environment.clone(),
        is_memory: facts.iter().any(|it| it.environment["filesystem"]["storage_class"] == "memory"),
        syncs_per_s: Some(syncs_per_s),
        ..Drive::default()
    };
    // A stall during the probes must not size the plan, and still less fail a need.
    let is_beyond = |drive: &Drive| options.need.as_ref().is_some_and(|it| is_beyond(it, drive));
    let agree = |drive: &Drive| {
        let least = drive.fastest_bytes_per_s() / AGREEMENT;
        let agreeing = drive.probes.iter().filter(|it| it.bytes_per_s >= least).count();
        agreeing >= 2 && 2 * agreeing > drive.probes.len()
    };
    while drive.probes.len() < FIRST_PROBES_MAX && (!agree(&drive) || is_beyond(&drive)) {
        drive
            .probes
            .push(Sample { written_bytes: disks.written_bytes, bytes_per_s: disks.probe()? });
    }
    let replicas = Vec::from_iter(&facts);
    let host = Host {
        cores: pooled(&replicas, |it| it.cores.into()) as u32,
        cpus: pooled(&replicas, |it| it.cpus),
        memory_bytes: pooled(&replicas, |it| it.memory_bytes as f64) as u64,
        free_bytes,
        disk_bytes_per_s: drive.fastest_bytes_per_s(),
        syncs_per_s,
        round_trip: settings::duration(&options.settings, "zone_rtt").unwrap_or_default(),
    };
    Ok((host, drive))
}

/// What one machine would need for every broker to get as much as the one with the least has.
fn pooled(replicas: &[&HostFacts], of: fn(&HostFacts) -> f64) -> f64 {
    let pooled = |host: &&HostFacts| {
        let sharing = replicas.iter().filter(|it| it.kernel == host.kernel).count();
        of(host) * replicas.len() as f64 / sharing as f64
    };
    replicas.iter().map(pooled).fold(f64::INFINITY, f64::min)
}

/// `plan`, corrected for a driver that does not run on the brokers' machine.
pub(super) fn beside_driver(mut plan: Plan, sizes: Sizes, directory: &Path, disks: &Disks) -> Plan {
    let Some(hosts) = &disks.hosts else { return plan };
    // Each host pins its nodes without knowing of the others.
    plan.pin &= !hosts.overlap();
    if sizes.driver_threads.is_none() {
        let driver = HostFacts::capture(directory);
        // A producer thread takes two cores with its consumer.
        let room = driver.cpus.min(driver.cores.into()) / 2.0;
        plan.driver_threads = plan.driver_threads.min(room as u8).max(1);
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_share_of_a_broker_sets_the_size() {
        let cpus = |hosts: [(&str, f64); 3]| {
            let facts = hosts.map(|(kernel, cpus)| HostFacts {
                kernel: kernel.into(),
                cpus,
                ..HostFacts::default()
            });
            pooled(&facts.each_ref(), |it| it.cpus)
        };
        assert_eq!(cpus([("a", 8.0); 3]), 8.0);
        assert_eq!(cpus([("a", 8.0), ("b", 4.0), ("c", 64.0)]), 12.0);
        assert_eq!(cpus([("a", 8.0), ("b", 8.0), ("a", 8.0)]), 12.0);
    }
}
