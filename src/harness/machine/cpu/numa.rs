//! Warns of brokers that are pinned to another NUMA node than their disk. The placement does not
//! consider the disks.

use super::topology::Core;
use crate::runtime::measure::environment::DiskIdentity;
use crate::runtime::measure::warning::{Severity, Warning};

/// A broker with its CPUs and its disk.
pub(crate) struct Seat<'a> {
    pub(crate) broker: String,
    pub(crate) cpus: &'a [usize],
    /// The cores of the broker's machine.
    pub(crate) cores: &'a [Core],
    pub(crate) disk: &'a DiskIdentity,
}

impl Seat<'_> {
    /// Describes the broker if none of its CPUs is on a NUMA node of its disk.
    fn distance(&self) -> Option<String> {
        let is_own = |core: &&Core| core.cpus.iter().any(|cpu| self.cpus.contains(cpu));
        let own: Vec<usize> = self.cores.iter().filter(is_own).map(|core| core.numa_node).collect();
        let of_disk = &self.disk.numa_nodes;
        if own.iter().any(|node| of_disk.contains(node)) {
            return None;
        }
        Some(format!(
            "{} runs on node {} and {} is on node {}",
            self.broker,
            own.first()?,
            self.disk.device.as_ref()?,
            of_disk.first()?
        ))
    }
}

/// Returns a warning if any of the brokers in `seats` runs on another NUMA node than its disk.
pub(crate) fn warning(seats: &[Seat<'_>]) -> Option<Warning> {
    const BRIEF: &str = "some brokers are pinned to another NUMA node than their disk";
    let distant: Vec<String> = seats.iter().filter_map(Seat::distance).collect();
    let text = format!(
        "{BRIEF}, which can slow their writes: {}. To compare, start ackmark under `taskset` with \
         the CPUs of the disk's node",
        distant.join("; ")
    );
    (!distant.is_empty()).then(|| Warning::new(Severity::SlowCpus, text).with_brief(BRIEF))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::cpu::examples::server;

    #[test]
    fn a_broker_is_distant_only_if_it_has_no_cpu_on_a_node_of_its_disk() {
        // The CPUs 0 to 3 are on node 0, and the CPUs 4 to 7 on node 1.
        let cores = server(8).cores;
        let text = |cpus: &[usize], numa_nodes: &[usize]| {
            let device = Some("nvme0n1".to_owned());
            let disk = DiskIdentity { device, numa_nodes: numa_nodes.into(), ..Default::default() };
            let seat = Seat { broker: "broker-1".to_owned(), cpus, cores: &cores, disk: &disk };
            warning(&[seat]).map(|warning| warning.text)
        };
        let distant = text(&[6, 7], &[0]).unwrap();
        assert!(distant.contains("broker-1 runs on node 1 and nvme0n1 is on node 0"), "{distant}");
        assert_eq!(text(&[2, 3], &[0]), None);
        assert_eq!(text(&[3, 4], &[0]), None);
        assert_eq!(text(&[6, 7], &[0, 1]), None);
        assert_eq!(text(&[6, 7], &[]), None);
    }
}
