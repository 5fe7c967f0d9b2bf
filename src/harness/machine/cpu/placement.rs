//! Assigns CPUs to the processes of a run under `pin = true`.
//!
//! With enough cores, each broker, the controllers and the load generator get separate cores. A
//! broker gets whole cores, within one NUMA node if they fit, and its helper threads run on its
//! shards' SMT siblings. The controllers and the load generator get one hardware thread of each of
//! their cores. With too few cores, hardware threads are assigned round-robin.

use std::io;

use super::topology::{Confinement, Core, allowed_cores};
use crate::kafka::types::cpu_list;
use crate::runtime::engine::affinity;

/// The CPUs assigned to each process. All lists are empty if nothing is pinned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) driver: Vec<usize>,
    /// The CPUs that all controllers share.
    pub(crate) controllers: Vec<usize>,
    brokers: Vec<Vec<usize>>,
}

impl Placement {
    /// Returns the number of cores with which no two processes share one: a core for each shard
    /// (event-loop thread) of each broker, one for the controllers and one for the load generator.
    pub(crate) fn cores_needed(brokers: usize, shards: usize) -> usize {
        brokers * shards + 2
    }

    /// Divides `cores`, which must be ordered by NUMA node, among the processes.
    ///
    /// Cores beyond one for each shard and one for the controllers go to the load generator first,
    /// up to two for each of its producer `threads` (the second is for a consumer thread). The
    /// brokers divide further cores equally, and the load generator also gets the remainder.
    pub(crate) fn plan(cores: &[Core], brokers: usize, shards: usize, threads: usize) -> Placement {
        if cores.len() < Placement::cores_needed(brokers, shards) {
            return Placement::shared(cores, brokers, shards, threads);
        }
        let preferences: [fn(&Core) -> bool; 2] =
            [|core| core.is_isolated && !core.is_slow, |core| !core.is_slow];
        let mut pools = preferences
            .into_iter()
            .map(|wanted| cores.iter().filter(|core| wanted(core)).cloned().collect::<Vec<_>>());
        let pool =
            pools.find(|pool| pool.len() >= brokers * shards).unwrap_or_else(|| cores.to_vec());
        // The load generator times every request, so reserve its cores before giving spare ones to
        // the brokers.
        let fast = cores.iter().filter(|core| !core.is_slow).count().max(pool.len());
        let most = (fast.saturating_sub(1 + 2 * threads).min(pool.len()) / brokers).max(shards);
        // Brokers take cores from the end: CPU 0 tends to serve interrupts and housekeeping.
        let within_nodes = |each: usize| {
            let nodes = pool.chunk_by(|one, other| one.numa_node == other.numa_node).rev();
            let groups: Vec<_> =
                nodes.flat_map(|node| node.rchunks_exact(each)).take(brokers).collect();
            (groups.len() == brokers).then_some(groups)
        };
        let groups = (shards..=most).rev().find_map(within_nodes);
        let groups = groups.unwrap_or_else(|| pool.rchunks_exact(most).take(brokers).collect());
        let mut rest = cores.to_vec();
        rest.retain(|core| !groups.iter().any(|group| group.contains(core)));
        let controller = rest.remove(rest.iter().position(|core| core.is_slow).unwrap_or(0));
        Placement {
            driver: first_threads(&rest),
            controllers: first_threads(&[controller]),
            brokers: groups.into_iter().map(all_threads).collect(),
        }
    }

    /// Returns each process's name with a description of its CPUs. A broker's description separates
    /// the CPUs of its shards from those of its helper threads.
    pub(crate) fn roles(&self, cores: &[Core], shards: usize) -> Vec<(String, String)> {
        let core_of = |cpu| cores.iter().position(|core| core.cpus.contains(&cpu)).unwrap_or(cpu);
        let mut roles = Vec::new();
        for (id, cpus) in (1..).zip(&self.brokers) {
            let (own, helpers) = affinity::split(cpus, core_of, id, shards);
            let (own, helpers) = (cpu_list::show(&own), cpu_list::show(&helpers));
            roles.push((format!("broker-{id}"), format!("shards {own}, helpers {helpers}")));
        }
        roles.push(("controller".to_owned(), cpu_list::show(&self.controllers)));
        roles.push(("driver".to_owned(), cpu_list::show(&self.driver)));
        roles
    }

    fn shared(cores: &[Core], brokers: usize, shards: usize, threads: usize) -> Placement {
        let mut cpus = first_threads(cores);
        cpus.extend(cores.iter().flat_map(|core| &core.cpus[1..]));
        let mut next = cpus.iter().copied().cycle();
        let mut take = |count: usize| next.by_ref().take(count).collect::<Vec<_>>();
        let brokers = (0..brokers).map(|_| take(shards)).collect();
        Placement { brokers, driver: take(threads.min(cpus.len())), controllers: take(1) }
    }

    /// Pins the calling thread on a remote host, where no load generator runs. The thread gets the
    /// CPUs of the broker with the index `broker`, or CPUs for the controllers if that is `None`.
    pub(crate) fn confine_remote(
        broker: Option<usize>,
        brokers: usize,
        shards: usize,
    ) -> io::Result<Option<Confinement>> {
        let plan = Placement::plan(&allowed_cores()?, brokers.max(1), shards.max(1), 1);
        // The controllers get the CPUs that the plan reserves for the load generator, which does
        // not run on this host.
        Confinement::to(broker.map_or(&plan.driver[..], |index| plan.broker(index)))
    }

    /// The CPUs of the broker at the zero-based `index`.
    pub(crate) fn broker(&self, index: usize) -> &[usize] {
        self.brokers.get(index).map_or(&[], Vec::as_slice)
    }
}

fn first_threads(cores: &[Core]) -> Vec<usize> {
    cores.iter().map(|core| core.cpus[0]).collect()
}

fn all_threads(cores: &[Core]) -> Vec<usize> {
    let mut cpus: Vec<_> = cores.iter().flat_map(|core| &core.cpus).copied().collect();
    cpus.sort_unstable();
    cpus
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::harness::machine::cpu::examples::{big_little, graviton, isolated, laptop, server};

    #[test]
    fn each_kind_of_machine_is_divided_by_its_cores() {
        // The expected CPUs are those of the first broker, the controller and the load generator.
        for (topology, shards, threads, expected) in [
            (laptop(4), 1, 1, ["shards 6, helpers 7", "8", "0,9-15"]),
            (big_little(), 1, 1, ["shards 3, helpers 3", "4", "0,5-7"]),
            (server(20), 4, 2, ["shards 15-17,19, helpers 18,35-39", "0", "1-4"]),
            (server(64), 14, 9, ["shards 49-61,63, helpers 62,113-127", "0", "1-16,32-33"]),
            (graviton(16), 3, 2, ["shards 13-15, helpers 13-15", "0", "1-6"]),
            (graviton(20), 4, 2, ["shards 15-17,19, helpers 15-19", "0", "1-4"]),
            (isolated("0-15"), 2, 1, ["shards 12-13, helpers 10-11", "0", "1,14-15"]),
        ] {
            let cores = &topology.cores;
            let roles = Placement::plan(cores, 3, shards, threads).roles(cores, shards);
            assert_eq!([0, 3, 4].map(|index| roles[index].1.as_str()), expected);
        }
    }

    /// Returns the cores of a machine with `nodes` NUMA nodes of `each` cores. Core `n` has the
    /// CPUs `2n` and `2n + 1`.
    fn machine(nodes: usize, each: usize) -> Vec<Core> {
        let core =
            |n| Core { numa_node: n / each, cpus: vec![2 * n, 2 * n + 1], ..Core::default() };
        (0..nodes * each).map(core).collect()
    }

    #[test]
    fn with_enough_cores_no_core_is_shared() {
        for (nodes, each, brokers, shards) in
            [(1, 5, 3, 1), (1, 8, 3, 2), (2, 8, 3, 2), (4, 3, 2, 4), (2, 32, 5, 4), (1, 3, 1, 1)]
        {
            let plan = Placement::plan(&machine(nodes, each), brokers, shards, 1);
            assert!(!plan.driver.is_empty() && !plan.controllers.is_empty(), "{plan:?}");
            assert!((0..brokers).all(|index| plan.broker(index).len() >= 2 * shards), "{plan:?}");
            let mut all = plan.brokers.concat();
            all.retain(|cpu| cpu % 2 == 0);
            all.extend([plan.driver, plan.controllers].concat());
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
        assert_eq!(plan.brokers, ["22-27", "16-21", "8-13"].map(cpu_list::parse));
    }

    #[test]
    fn too_few_cores_are_shared_evenly_siblings_last() {
        let plan = Placement::plan(&machine(1, 2), 3, 1, 1);
        assert_eq!(plan.brokers, [[0], [2], [1]]);
        assert_eq!((plan.driver, plan.controllers), (vec![3], vec![0]));
    }
}
