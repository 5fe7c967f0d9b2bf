//! Which CPUs each process gets under `pin = true`.
//!
//! With enough cores, no two of brokers, controllers and driver share one. A process gets one
//! hardware thread of each of its cores, so SMT siblings stay idle, and a broker stays within one
//! NUMA node where it fits. With too few, hardware threads are dealt out evenly.

use std::io;

use crate::environment::cpu::topology::{Confinement, Core, allowed_cores};

/// CPU numbers by process; all empty if nothing is pinned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) driver: Vec<usize>,
    /// Shared by all controllers.
    pub(crate) controllers: Vec<usize>,
    brokers: Vec<Vec<usize>>,
}

impl Placement {
    /// One per shard, one for the controllers and one for the driver.
    pub(crate) fn cores_needed(brokers: usize, shards: usize) -> usize {
        brokers * shards + 2
    }

    /// `cores` are ordered by NUMA node. Cores that no shard needs go to the driver first, up to
    /// two for each of its producer `threads`: the second is for a consumer thread.
    pub(super) fn plan(cores: &[Core], brokers: usize, shards: usize, threads: usize) -> Placement {
        if cores.len() < Placement::cores_needed(brokers, shards) {
            return Placement::shared(cores, brokers, shards, threads);
        }
        // Brokers take cores from the end: CPU 0 tends to serve interrupts and housekeeping.
        let within_nodes = |each: usize| {
            let nodes = cores.chunk_by(|one, other| one.numa_node == other.numa_node).rev();
            let groups: Vec<_> =
                nodes.flat_map(|node| node.rchunks_exact(each)).take(brokers).collect();
            (groups.len() == brokers).then_some(groups)
        };
        let most = (cores.len().saturating_sub(1 + 2 * threads) / brokers).max(shards);
        let groups = (shards..=most).rev().find_map(within_nodes);
        let groups = groups.unwrap_or_else(|| cores.rchunks_exact(most).take(brokers).collect());
        let brokers: Vec<Vec<usize>> = groups.into_iter().map(first_threads).collect();
        let mut controllers = first_threads(cores);
        controllers.retain(|cpu| !brokers.iter().any(|broker| broker.contains(cpu)));
        Placement { driver: controllers.split_off(1), controllers, brokers }
    }

    fn shared(cores: &[Core], brokers: usize, shards: usize, threads: usize) -> Placement {
        let mut cpus = first_threads(cores);
        cpus.extend(cores.iter().flat_map(|core| &core.cpus[1..]));
        let mut next = cpus.iter().copied().cycle();
        let mut take = |count: usize| next.by_ref().take(count).collect::<Vec<_>>();
        let brokers = (0..brokers).map(|_| take(shards)).collect();
        Placement { brokers, driver: take(threads.min(cpus.len())), controllers: take(1) }
    }

    /// On a host without the driver, confines the caller to the CPUs of the `broker` at that index,
    /// or else to the controllers'.
    pub(crate) fn confine_remote(
        broker: Option<usize>,
        brokers: usize,
        shards: usize,
    ) -> io::Result<Option<Confinement>> {
        let plan = Placement::plan(&allowed_cores()?, brokers.max(1), shards.max(1), 1);
        // The driver's CPUs are the first that the brokers leave.
        Confinement::to(broker.map_or(&plan.driver[..], |index| plan.broker(index)))
    }

    /// Of the broker at `index`, from 0.
    pub(super) fn broker(&self, index: usize) -> &[usize] {
        self.brokers.get(index).map_or(&[], Vec::as_slice)
    }
}

fn first_threads(cores: &[Core]) -> Vec<usize> {
    cores.iter().map(|core| core.cpus[0]).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Core `n` has the CPUs `2n` and `2n + 1`.
    fn machine(nodes: usize, each: usize) -> Vec<Core> {
        let core = |n| Core { numa_node: n / each, cpus: vec![2 * n, 2 * n + 1] };
        (0..nodes * each).map(core).collect()
    }

    #[test]
    fn with_enough_cores_no_core_is_shared() {
        for (nodes, each, brokers, shards) in
            [(1, 5, 3, 1), (1, 8, 3, 2), (2, 8, 3, 2), (4, 3, 2, 4), (2, 32, 5, 4), (1, 3, 1, 1)]
        {
            let plan = Placement::plan(&machine(nodes, each), brokers, shards, 1);
            assert!(!plan.driver.is_empty() && !plan.controllers.is_empty(), "{plan:?}");
            assert!((0..brokers).all(|index| plan.broker(index).len() >= shards), "{plan:?}");
            let all = [plan.brokers.concat(), plan.driver, plan.controllers].concat();
            assert_eq!(all.iter().map(|cpu| cpu / 2).collect::<BTreeSet<_>>().len(), all.len());
        }
    }

    #[test]
    fn driver_threads_get_the_cores_that_shards_leave() {
        for (cores, threads, expected) in [(5, 4, 1), (6, 1, 2), (8, 4, 4), (18, 4, 8)] {
            let plan = Placement::plan(&machine(1, cores), 3, 1, threads);
            assert_eq!(plan.driver.len(), expected, "{plan:?}");
        }
    }

    #[test]
    fn a_broker_stays_within_a_numa_node() {
        let plan = Placement::plan(&machine(2, 7), 3, 1, 1);
        assert_eq!(plan.brokers, [[22, 24, 26], [16, 18, 20], [8, 10, 12]]);
    }

    #[test]
    fn too_few_cores_are_shared_evenly_siblings_last() {
        let plan = Placement::plan(&machine(1, 2), 3, 1, 1);
        assert_eq!(plan.brokers, [[0], [2], [1]]);
        assert_eq!((plan.driver, plan.controllers), (vec![3], vec![0]));
    }
}
