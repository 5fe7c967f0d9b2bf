//! Example CPU topologies for tests. Each is read from a fake sysfs tree that numbers the CPUs as
//! Linux does.

use super::topology::Topology;
use crate::harness::machine::tests::sysfs_tree;
use crate::kafka::types::cpu_list;

/// Builds a fake sysfs tree and reads its topology. `core` returns the NUMA node and the SMT
/// siblings of each `allowed` CPU, and `more` lists additional files.
fn read(allowed: &str, core: impl Fn(usize) -> (usize, String), more: &str) -> Topology {
    let (cpus, mut listing) = (cpu_list::parse(allowed), String::new());
    for &cpu in &cpus {
        let (folder, (node, siblings)) = (format!("devices/system/cpu/cpu{cpu}"), core(cpu));
        listing += &format!("{folder}/node{node} -> ../../node/node{node}\n");
        listing += &format!("{folder}/topology/thread_siblings_list = {siblings}\n");
    }
    Topology::read(sysfs_tree(&(listing + more)).path(), &cpus)
}

fn single(cpu: usize) -> (usize, String) {
    (0, cpu.to_string())
}

/// A topology of `fast` performance cores with SMT, and then eight efficiency cores without.
pub(crate) fn laptop(fast: usize) -> Topology {
    let (first, last) = (2 * fast, 2 * fast + 7);
    let core = |cpu: usize| {
        if cpu < first { (0, format!("{}-{}", cpu & !1, cpu | 1)) } else { single(cpu) }
    };
    let mut more = format!("devices/cpu_atom/cpus = {first}-{last}\n");
    for (index, name, us, off) in [(0, "C1E", 2, 0), (1, "C6", 170, 0), (2, "C10", 230, 1)] {
        let state = format!("devices/system/cpu/cpu0/cpuidle/state{index}");
        more +=
            &format!("{state}/name = {name}\n{state}/latency = {us}\n{state}/disable = {off}\n");
    }
    read(&format!("0-{last}"), core, &more)
}

/// A two-socket topology with `cores` cores in total and SMT. The first hardware threads of all
/// cores are numbered before the second ones.
pub(crate) fn server(cores: usize) -> Topology {
    let core = |cpu: usize| {
        let first = cpu % cores;
        (2 * first / cores, format!("{first},{}", first + cores))
    };
    read(&format!("0-{}", 2 * cores - 1), core, "")
}

/// A single-socket topology with `cores` cores and no SMT.
pub(crate) fn graviton(cores: usize) -> Topology {
    read(&format!("0-{}", cores - 1), single, "")
}

/// A topology of four fast ARM cores and four slow ones.
pub(in crate::harness::machine) fn big_little() -> Topology {
    let line = |cpu| {
        format!("devices/system/cpu/cpu{cpu}/cpu_capacity = {}", if cpu < 4 { 1024 } else { 414 })
    };
    read("0-7", single, &(0..8).map(line).collect::<Vec<_>>().join("\n"))
}

/// The topology of a machine booted with `isolcpus=2-13`, as seen by a process that may run on the
/// CPUs `allowed`.
pub(crate) fn isolated(allowed: &str) -> Topology {
    read(allowed, single, "devices/system/cpu/isolated = 2-13")
}
