//! The physical cores that a process may use, and the CPU affinity of threads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::harness::machine::text;
use crate::kafka::types::cpu_list;
use crate::runtime::engine::affinity;
use crate::runtime::measure::warning::{MachineFact, Severity, Warning};

/// A core whose `cpu_capacity` is below this percentage of the largest one is an efficiency core.
/// Cores of the same type differ by only a few percent.
const EFFICIENCY_CAPACITY_PERCENT: u64 = 75;
/// The exit latency, in microseconds, at or above which an idle state causes a warning. A wake-up
/// then takes about as long as a replicated write, and so affects the measured latency.
const DEEP_IDLE_US: u64 = 100;

/// One physical core.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Core {
    pub(crate) numa_node: usize,
    /// The core's hardware threads that this process may use, in ascending order. There is at least
    /// one.
    pub(crate) cpus: Vec<usize>,
    /// Whether this is an efficiency core of a hybrid CPU.
    pub(crate) is_slow: bool,
    /// Whether `isolcpus` excludes this core from the scheduler's load balancing.
    pub(crate) is_isolated: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdleState {
    name: String,
    exit_latency_us: u64,
}

/// The CPU topology, as needed to pin processes and to size a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Topology {
    /// The usable cores, ordered by NUMA node and CPU number.
    pub(crate) cores: Vec<Core>,
    /// All isolated CPUs of the machine.
    isolated: Vec<usize>,
    /// The idle states that are enabled on the first CPU.
    idle_states: Vec<IdleState>,
}

impl Topology {
    /// Reads the topology of the CPUs in the calling thread's affinity mask. The result has no
    /// cores if the mask cannot be read.
    pub(crate) fn capture() -> Topology {
        Topology::read(Path::new("/sys"), &affinity::allowed_cpus().unwrap_or_default())
    }

    /// Reads the topology of `cpus` from the sysfs tree at `sysfs`. A CPU that is not described
    /// there counts as a separate core on NUMA node 0.
    pub(super) fn read(sysfs: &Path, cpus: &[usize]) -> Topology {
        let all = sysfs.join("devices/system/cpu");
        let folder = |cpu: usize| all.join(format!("cpu{cpu}"));
        let list = |path: &str| cpu_list::parse(&text::read(sysfs.join(path)).unwrap_or_default());
        let (isolated, atoms) =
            (list("devices/system/cpu/isolated"), list("devices/cpu_atom/cpus"));
        let capacity = |cpu: usize| text::read_number(folder(cpu).join("cpu_capacity"));
        let largest = cpus.iter().filter_map(|&cpu| capacity(cpu)).max().unwrap_or(0);
        let mut cores: BTreeMap<(usize, usize), Core> = BTreeMap::new();
        for &cpu in cpus {
            let numa_node = numa_node(&folder(cpu));
            let core = cores.entry((numa_node, affinity::first_sibling(&all, cpu))).or_default();
            core.numa_node = numa_node;
            core.cpus.push(cpu);
            core.is_isolated |= isolated.contains(&cpu);
            core.is_slow = atoms.contains(&cpu)
                || capacity(cpu)
                    .is_some_and(|capacity| 100 * capacity < EFFICIENCY_CAPACITY_PERCENT * largest);
        }
        let idle_states = cpus.first().map(|&cpu| idle_states(&folder(cpu))).unwrap_or_default();
        Topology { cores: cores.into_values().collect(), isolated, idle_states }
    }

    /// Returns the hardware threads of the cores for which `wanted` is true.
    pub(crate) fn cpus(&self, wanted: fn(&Core) -> bool) -> Vec<usize> {
        self.cores.iter().filter(|core| wanted(core)).flat_map(|core| &core.cpus).copied().collect()
    }

    /// Returns the number of usable performance cores, or of all usable cores if every one is an
    /// efficiency core.
    pub(crate) fn fast_cores(&self) -> usize {
        match self.cores.iter().filter(|core| !core.is_slow).count() {
            0 => self.cores.len(),
            count => count,
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        let list =
            |cpus: &[usize]| if cpus.is_empty() { "none".into() } else { cpu_list::show(cpus) };
        json!({
            "cores": self.cores.len(),
            "efficiency_cpus": list(&self.cpus(|core| core.is_slow)),
            "isolated_cpus": list(&self.isolated),
            "idle_states": self.idle_states,
        })
    }

    /// Returns warnings about CPU settings that will affect the measurements. The text before each
    /// warning's colon serves as its brief form.
    pub(crate) fn warnings(&self, is_pinned: bool) -> Vec<Warning> {
        let typed = |text: String| {
            let gist = text.split(':').next().unwrap_or_default().to_owned();
            Warning::new(Severity::SlowCpus, text).with_brief(gist)
        };
        let mut warnings = Vec::new();
        let isolated = cpu_list::show(&self.isolated);
        let uses_isolated = self.cores.iter().any(|core| core.is_isolated);
        if uses_isolated && !is_pinned {
            warnings.push(typed(format!(
                "all threads may stay on one isolated CPU: the kernel does not balance CPUs \
                 {isolated}; set pin = true"
            )));
        } else if !uses_isolated && !self.isolated.is_empty() {
            let all = cpu_list::show(&[self.cpus(|_| true), self.isolated.clone()].concat());
            let text = format!(
                "isolated CPUs are not used: to include CPUs {isolated}, run pinned under \
                 `taskset -c {all}`"
            );
            warnings.push(typed(text).describing(MachineFact::UnusedIsolatedCpus));
        }
        let slow = cpu_list::show(&self.cpus(|core| core.is_slow));
        if !slow.is_empty() {
            let whose = match is_pinned {
                true => "the load generator, and brokers that do not fit on the others,",
                false => "without pin = true, any thread",
            };
            let text = format!("efficiency cores are in use: {whose} may run on CPUs {slow}");
            warnings.push(typed(text).describing(MachineFact::EfficiencyCores));
        }
        let deep = self.idle_states.iter().filter(|state| state.exit_latency_us >= DEEP_IDLE_US);
        if let Some(IdleState { name, exit_latency_us }) =
            deep.max_by_key(|state| state.exit_latency_us)
        {
            let text = format!(
                "idle states add latency at light load: a CPU takes up to {exit_latency_us} us to \
                 wake from {name}; see docs/guides/troubleshooting.md"
            );
            warnings.push(typed(text).describing(MachineFact::IdleStates));
        }
        warnings
    }
}

fn numa_node(cpu: &Path) -> usize {
    let entries = fs::read_dir(cpu).into_iter().flatten().flatten();
    let nodes =
        entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix("node")?.parse().ok());
    nodes.min().unwrap_or(0)
}

fn idle_states(cpu: &Path) -> Vec<IdleState> {
    let folders = (0..u8::MAX).map(|index| cpu.join(format!("cpuidle/state{index}")));
    folders
        .take_while(|state| state.exists())
        .filter(|state| text::read_flag(state.join("disable")) != Some(true))
        .filter_map(|state| {
            let exit_latency_us = text::read_number(state.join("latency"))?;
            Some(IdleState { name: text::read(state.join("name"))?, exit_latency_us })
        })
        .collect()
}

/// The cores within the calling thread's affinity, which the kernel limits to its cpuset.
pub(crate) fn allowed_cores() -> io::Result<Vec<Core>> {
    Ok(cores_of(&affinity::allowed_cpus()?))
}

/// The CPUs of this process before any [`Confinement`]; empty if they cannot be read.
pub(crate) fn own_cpus() -> &'static [usize] {
    static CPUS: OnceLock<Vec<usize>> = OnceLock::new();
    CPUS.get_or_init(|| affinity::cpus_of(std::process::id().cast_signed()).unwrap_or_default())
}

/// The cores that `cpus` belong to.
fn cores_of(cpus: &[usize]) -> Vec<Core> {
    Topology::read(Path::new("/sys"), cpus).cores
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

/// The CPU affinities of a run's processes on this host.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Affinities {
    /// The CPUs of each process. All controllers share one entry.
    pub(crate) cpus: BTreeMap<String, Vec<usize>>,
    /// The number of physical cores on which at least one of the processes may run.
    pub(crate) cores: usize,
    /// Whether any two of the processes may run on the same core.
    pub(crate) shares_cores: bool,
    /// Whether any of the processes has the calling thread's full affinity mask, and so is not
    /// pinned.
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
                .is_ok_and(|all| cpus.values().any(|allowed| *allowed == all)),
            cores,
            cpus,
        }
    }
}

/// Keeps the calling thread pinned to a set of CPUs, and restores its previous affinity on drop.
/// Threads and processes that are started meanwhile stay pinned.
#[derive(Debug)]
pub(crate) struct Confinement {
    previous: Vec<usize>,
}

impl Confinement {
    /// Pins the calling thread to `cpus`. Does nothing and returns `None` if `cpus` is empty.
    pub(crate) fn to(cpus: &[usize]) -> io::Result<Option<Confinement>> {
        if cpus.is_empty() {
            return Ok(None);
        }
        // Cache the process's original CPU set before the affinity is narrowed.
        own_cpus();
        let previous = affinity::allowed_cpus()?;
        affinity::confine_to(cpus)?;
        Ok(Some(Confinement { previous }))
    }
}

impl Drop for Confinement {
    fn drop(&mut self) {
        // Restoring fails only if none of the previous CPUs is available any more.
        let _ = affinity::confine_to(&self.previous);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::cpu::examples::{big_little, isolated, laptop, server};

    #[test]
    fn what_will_show_in_a_figure_is_recorded_and_warned_of() {
        for (topology, is_pinned, expected) in [
            (server(8), false, &[][..]),
            (laptop(4), false, &["any thread may run on CPUs 8-15", "170 us to wake from C6"]),
            (big_little(), true, &["on the others, may run on CPUs 4-7"]),
            (isolated("0-1"), false, &["`taskset -c 0-13`"]),
            (isolated("2-13"), false, &["does not balance CPUs 2-13"]),
            (isolated("2-13"), true, &[]),
        ] {
            let warnings = topology.warnings(is_pinned);
            assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
            assert!(
                warnings.iter().zip(expected).all(|(warning, part)| warning.text.contains(part)),
                "{warnings:?}"
            );
        }
        let facts = laptop(4).to_json();
        assert_eq!((&facts["cores"], &facts["efficiency_cpus"]), (&json!(12), &json!("8-15")));
        assert_eq!(facts["idle_states"][1], json!({"name": "C6", "exit_latency_us": 170}));
    }

    #[test]
    fn cpus_of_a_cpuset_are_grouped_by_core_and_node() {
        let sysfs = tempfile::tempdir().unwrap();
        for (cpu, siblings, node) in [(1, "1,5", 1), (2, "2-3", 0), (3, "2-3", 0), (4, "0,4", 0)] {
            let folder = sysfs.path().join(format!("devices/system/cpu/cpu{cpu}"));
            fs::create_dir_all(folder.join("topology")).unwrap();
            fs::create_dir(folder.join(format!("node{node}"))).unwrap();
            fs::write(folder.join("topology/thread_siblings_list"), siblings).unwrap();
        }
        let cores = Topology::read(sysfs.path(), &[1, 2, 3, 4, 9]).cores;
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
