//! The physical cores that a process may use, and the CPU affinity of threads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::engine::affinity;
use crate::environment::text;

/// One physical core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Core {
    pub(crate) numa_node: usize,
    /// Its allowed hardware threads, ascending; at least one.
    pub(crate) cpus: Vec<usize>,
}

/// The cores within the calling thread's affinity, which the kernel limits to its cpuset; ordered by
/// NUMA node and CPU number.
pub(crate) fn allowed_cores() -> io::Result<Vec<Core>> {
    Ok(cores_of(&affinity::allowed_cpus()?))
}

/// The cores that `cpus` belong to.
pub(crate) fn cores_of(cpus: &[usize]) -> Vec<Core> {
    cores_in(Path::new("/sys/devices/system/cpu"), cpus)
}

/// A CPU that sysfs does not describe is a core of its own on node 0.
fn cores_in(sysfs: &Path, cpus: &[usize]) -> Vec<Core> {
    let mut cores: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
    for &cpu in cpus {
        let entries = fs::read_dir(sysfs.join(format!("cpu{cpu}"))).into_iter().flatten().flatten();
        let node = entries
            .filter_map(|entry| entry.file_name().to_str()?.strip_prefix("node")?.parse().ok())
            .min();
        let core = affinity::first_sibling(sysfs, cpu);
        cores.entry((node.unwrap_or(0), core)).or_default().push(cpu);
    }
    cores.into_iter().map(|((numa_node, _), cpus)| Core { numa_node, cpus }).collect()
}

/// The CPUs on which any thread of process `pid` may run, without the kernel's io_uring workers.
pub(crate) fn process_cpus(pid: u32) -> Option<Vec<usize>> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
    let is_worker = |name: String| name.starts_with("iou-");
    let cpus: BTreeSet<usize> = tasks
        .filter(|task| !text::read(task.path().join("comm")).is_some_and(is_worker))
        .filter_map(|task| affinity::cpus_of(task.file_name().to_str()?.parse().ok()?).ok())
        .flatten()
        .collect();
    (!cpus.is_empty()).then(|| cpus.into_iter().collect())
}

/// The CPUs of a run's processes on this host.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Affinities {
    /// By process; all controllers are one entry.
    pub(crate) cpus: BTreeMap<String, Vec<usize>>,
    /// Physical cores that any of them may run on.
    pub(crate) cores: usize,
    /// Whether two of them may run on one core.
    pub(crate) shares_cores: bool,
    /// Whether one of them may run wherever the caller may.
    pub(crate) is_unconfined: bool,
}

impl Affinities {
    pub(crate) fn of(processes: impl IntoIterator<Item = (String, Vec<usize>)>) -> Affinities {
        let mut cpus: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (name, allowed) in processes {
            let name = if name.starts_with("controller") { "controller".to_owned() } else { name };
            let known = cpus.entry(name).or_default();
            known.extend(allowed);
            known.sort_unstable();
            known.dedup();
        }
        let cores = cores_of(&cpus.values().flatten().copied().collect::<Vec<_>>()).len();
        Affinities {
            shares_cores: cpus.values().map(|cpus| cores_of(cpus).len()).sum::<usize>() > cores,
            is_unconfined: affinity::allowed_cpus()
                .is_ok_and(|all| cpus.values().any(|it| *it == all)),
            cores,
            cpus,
        }
    }
}

/// Confines the calling thread until it is dropped. Threads and processes started meanwhile stay
/// confined.
#[derive(Debug)]
pub(crate) struct Confinement {
    previous: Vec<usize>,
}

impl Confinement {
    /// `None` if `cpus` is empty.
    pub(crate) fn to(cpus: &[usize]) -> io::Result<Option<Confinement>> {
        if cpus.is_empty() {
            return Ok(None);
        }
        let previous = affinity::allowed_cpus()?;
        affinity::confine_to(cpus)?;
        Ok(Some(Confinement { previous }))
    }
}

impl Drop for Confinement {
    fn drop(&mut self) {
        // Fails only if all of those CPUs were taken away meanwhile.
        let _ = affinity::confine_to(&self.previous);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpus_of_a_cpuset_are_grouped_by_core_and_node() {
        let sysfs = tempfile::tempdir().unwrap();
        for (cpu, siblings, node) in [(1, "1,5", 1), (2, "2-3", 0), (3, "2-3", 0), (4, "0,4", 0)] {
            let folder = sysfs.path().join(format!("cpu{cpu}"));
            fs::create_dir_all(folder.join("topology")).unwrap();
            fs::create_dir(folder.join(format!("node{node}"))).unwrap();
            fs::write(folder.join("topology/thread_siblings_list"), siblings).unwrap();
        }
        let cores = cores_in(sysfs.path(), &[1, 2, 3, 4, 9]);
        let cores: Vec<_> = cores.into_iter().map(|core| (core.numa_node, core.cpus)).collect();
        assert_eq!(cores, [(0, vec![4]), (0, vec![2, 3]), (0, vec![9]), (1, vec![1])]);
    }

    #[test]
    fn a_confinement_ends_when_dropped() {
        let all = affinity::allowed_cpus().unwrap();
        let confinement = Confinement::to(&all[..1]).unwrap();
        assert_eq!(affinity::allowed_cpus().unwrap(), all[..1]);
        drop(confinement);
        assert_eq!(affinity::allowed_cpus().unwrap(), all);
    }
}
