//! Sizes a survey to the machines that its brokers run on.

use super::feasible::is_beyond;
use super::machine::Machine;
use super::probes::{ALL_REPLICAS, Probes};
use super::request::{Options, SurveyError};
use crate::harness::machine::host_facts::HostFacts;
use crate::studies::shared::disk_probes::{Device, Drive};
use crate::studies::shared::disks;
use crate::studies::shared::judge::DRIVE_CONGESTED;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::{Host, Plan, Sizes};
use crate::studies::shared::workloads::BLOCK_BYTES;

/// Disk probes agree if their speeds are within this factor of the fastest. The disk is probed
/// until most probes agree. Fitted on a virtual disk.
const PROBE_AGREEMENT_FACTOR: f64 = 2.0;
/// The most probes at the start of a survey. A required load is declared too high for the disk only
/// after this many.
const FIRST_PROBES_MAX: usize = 5;
/// The tolerance that is added before the number of times that the file system writes each byte is
/// rounded down. The probes' byte count includes a few percent for metadata, which the disk may not
/// have written.
const COPIES_TOLERANCE: f64 = 0.2;

/// Probes the disks, and returns the description of the machine that a plan needs.
pub(crate) fn probe(
    options: &Options,
    probes: &mut Probes<'_>,
    mut devices: Vec<Device>,
) -> Result<(Host, Drive), SurveyError> {
    let free_bytes = probes.machine.free_bytes();
    let facts = probes.machine.facts();
    let one_of_each: Vec<_> = devices.iter().map(|device| device.replicas[0]).collect();
    let alone = probes.syncs(&one_of_each)?;
    devices.iter_mut().zip(&alone).for_each(|(device, per_s)| device.sync_ms = 1e3 / per_s);
    let together = if one_of_each == ALL_REPLICAS { alone } else { probes.syncs(&ALL_REPLICAS)? };
    let mut drive = Drive {
        environment: disks::environment_of(&facts),
        is_memory: facts.iter().any(|host| host.environment.filesystem.is_memory()),
        syncs_per_s: together.into_iter().reduce(f64::min),
        devices,
        ..Drive::default()
    };
    // Repeat the probes, so that one stall can neither size the plan nor fail the required load.
    let is_beyond =
        |drive: &Drive| options.need.as_ref().is_some_and(|need| is_beyond(need, drive));
    let agree = |drive: &Drive| {
        let least = drive.fastest_bytes_per_s() / PROBE_AGREEMENT_FACTOR;
        let agreeing = drive.probes.iter().filter(|probe| probe.bytes_per_s >= least).count();
        agreeing >= 2 && 2 * agreeing > drive.probes.len()
    };
    while drive.probes.len() < FIRST_PROBES_MAX && (!agree(&drive) || is_beyond(&drive)) {
        let probed_bytes = probes.written_bytes;
        let before = probes.machine.written_bytes();
        drive.add_probe(probed_bytes, &probes.unsynced(false)?);
        let stored = probes.machine.written_bytes().zip(before).map(|(now, then)| now - then);
        // Estimate how many times the file system writes each byte. Metadata and other writers only
        // add to the disk's counters, so keep the smallest whole multiple that any probe shows.
        let copies = stored.map(|bytes| {
            (bytes / (probes.written_bytes - probed_bytes) + COPIES_TOLERANCE).floor().max(1.0)
        });
        drive.data_copies = copies.into_iter().chain(drive.data_copies).reduce(f64::min);
        // The deep-queue probe is worthwhile if the load, with each record padded to a block, may
        // come near the probed speed.
        let is_short = |need: &Need| {
            let padded = need.bytes_per_s + need.records_per_s() as f64 * BLOCK_BYTES;
            padded.max(need.bytes_per_s / DRIVE_CONGESTED) > drive.ceiling_bytes_per_s()
        };
        let is_useful = probes.affords_deep()
            && (options.goal.is_some() || options.need.as_ref().is_some_and(is_short));
        if drive.probes.len() == 2 && (is_useful || is_beyond(&drive)) {
            drive.deep_bytes_per_s = probes.unsynced(true)?.into_iter().reduce(f64::min);
            // A single pause of the disk looks like an IOPS limit too, so probe again.
            if drive.is_capped_by_requests(f64::INFINITY) {
                let again = probes.unsynced(true)?.into_iter().reduce(f64::min);
                drive.deep_bytes_per_s =
                    again.into_iter().chain(drive.deep_bytes_per_s).reduce(f64::max);
            }
        }
    }
    Ok((describe(&facts, free_bytes, &drive), drive))
}

/// Describes the machine for planning. `facts` has one entry for each replica's host.
pub(crate) fn describe(facts: &[HostFacts], free_bytes: u64, drive: &Drive) -> Host {
    let replicas: Vec<_> = facts.iter().collect();
    Host {
        cores: pooled(&replicas, |host| host.topology.cores.len() as f64) as u32,
        fast_cores: pooled(&replicas, |host| host.topology.fast_cores() as f64) as u32,
        has_isolated: facts
            .iter()
            .flat_map(|host| &host.topology.cores)
            .any(|core| core.is_isolated),
        cpus: pooled(&replicas, |host| host.cpus),
        memory_bytes: pooled(&replicas, |host| host.memory_bytes as f64) as u64,
        free_bytes,
        disk_bytes_per_s: drive.ceiling_bytes_per_s(),
    }
}

/// Returns how much of a resource, such as CPUs or memory, one machine that ran all brokers would
/// need in order to give each as much as the worst-off broker has now. `of` reads that resource
/// from a host.
fn pooled(replicas: &[&HostFacts], of: fn(&HostFacts) -> f64) -> f64 {
    let pooled = |host: &&HostFacts| {
        let sharing = replicas.iter().filter(|other| other.kernel == host.kernel).count();
        of(host) * replicas.len() as f64 / sharing as f64
    };
    replicas.iter().map(pooled).fold(f64::INFINITY, f64::min)
}

/// Adjusts `plan` for a load generator that does not run on the brokers' machine.
pub(crate) fn beside_driver(mut plan: Plan, sizes: Sizes, machine: &dyn Machine) -> Plan {
    let Some(hosts) = machine.hosts() else { return plan };
    // Hosts that share a machine would each pin their nodes without knowing of the others, so do
    // not pin there.
    plan.pin &= !hosts.overlap();
    if sizes.driver_threads.is_none() {
        let driver = HostFacts::size();
        // A producer thread takes two cores with its consumer.
        let room = driver.cpus.min(driver.topology.cores.len() as f64) / 2.0;
        plan.driver_threads = plan.driver_threads.min(room as u8).max(1);
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::cpu::examples::{graviton, isolated, laptop, server};
    use crate::studies::shared::disk_probes::Sample;

    #[test]
    fn each_kind_of_machine_gets_its_shards_and_driver_threads() {
        let probes = vec![Sample { written_bytes: 0.0, bytes_per_s: 1e9 }];
        let drive = Drive { probes, ..Drive::default() };
        for (name, topology, cpus, expected) in [
            ("2 P + 8 E", laptop(2), 12.0, (1, 1, false)),
            ("4 P + 8 E", laptop(4), 16.0, (1, 1, true)),
            ("8 P + 8 E", laptop(8), 24.0, (2, 2, true)),
            ("two sockets", server(64), 128.0, (14, 9, true)),
            ("a quota", server(64), 4.0, (1, 1, false)),
            ("Graviton", graviton(16), 16.0, (3, 2, true)),
            ("beside isolated CPUs", isolated("0-1"), 2.0, (1, 1, false)),
            ("on isolated CPUs", isolated("2-7"), 6.0, (1, 1, true)),
        ] {
            let facts = HostFacts { topology, cpus, memory_bytes: 1 << 37, ..HostFacts::default() };
            let host = describe(&[facts], 1 << 40, &drive);
            let plan = Plan::new(&host, Sizes::default());
            assert_eq!((plan.shards, plan.driver_threads, plan.pin), expected, "{name}");
        }
    }

    #[test]
    fn the_smallest_share_of_a_broker_sets_the_size() {
        let cpus = |hosts: [(&str, f64); 3]| {
            let facts = hosts.map(|(kernel, cpus)| HostFacts {
                kernel: kernel.into(),
                cpus,
                ..HostFacts::default()
            });
            pooled(&facts.each_ref(), |host| host.cpus)
        };
        assert_eq!(cpus([("a", 8.0); 3]), 8.0);
        assert_eq!(cpus([("a", 8.0), ("b", 4.0), ("c", 64.0)]), 12.0);
        assert_eq!(cpus([("a", 8.0), ("b", 8.0), ("a", 8.0)]), 12.0);
    }
}
