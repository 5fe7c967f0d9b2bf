//! Machines for tests, read from sysfs trees that are laid out as Linux numbers their CPUs.

use super::topology::Topology;
use crate::harness::machine::tests::sysfs_tree;
use crate::kafka::types::cpu_list;

/// `core` gives the NUMA node and the SMT siblings of each `allowed` CPU.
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

/// Two sockets with SMT. The second threads of all cores follow the first ones.
pub(crate) fn server(cores: usize) -> Topology {
    let core = |cpu: usize| {
        let first = cpu % cores;
        (2 * first / cores, format!("{first},{}", first + cores))
    };
    read(&format!("0-{}", 2 * cores - 1), core, "")
}

/// One socket without SMT.
pub(crate) fn graviton(cores: usize) -> Topology {
    read(&format!("0-{}", cores - 1), single, "")
}

/// Four fast ARM cores and four slow ones.
pub(in crate::harness::machine) fn big_little() -> Topology {
    let line = |cpu| {
        format!("devices/system/cpu/cpu{cpu}/cpu_capacity = {}", if cpu < 4 { 1024 } else { 414 })
    };
    read("0-7", single, &Vec::from_iter((0..8).map(line)).join("\n"))
}

/// Booted with `isolcpus=2-13`.
pub(crate) fn isolated(allowed: &str) -> Topology {
    read(allowed, single, "devices/system/cpu/isolated = 2-13")
}
