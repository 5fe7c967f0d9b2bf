//! Sizes a survey to the machines that its brokers run on.

use std::path::Path;

use super::SurveyError;
use super::disks::Disks;
use crate::environment::host_facts::HostFacts;
use crate::survey::plan::{Host, Plan, REPLICAS, Sizes};

/// The machine that a plan is made for. `directory` is a local one.
pub(super) fn host(directory: &Path, disks: &mut Disks) -> Result<Host, SurveyError> {
    let (free_bytes, disk_bytes_per_s) = (disks.free_bytes(), disks.probe()?);
    let local = HostFacts::capture(directory);
    let replicas = disks.hosts.as_ref().map_or(vec![&local; REPLICAS as usize], |it| it.facts());
    Ok(Host {
        cores: pooled(&replicas, |it| it.cores.into()) as u32,
        cpus: pooled(&replicas, |it| it.cpus),
        memory_bytes: pooled(&replicas, |it| it.memory_bytes as f64) as u64,
        free_bytes,
        disk_bytes_per_s,
    })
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
