//! Says which disk each node gets: from the plan for a dry run, and from the stored environment for
//! a summary.

use std::path::PathBuf;

use crate::config::workload::Workload;
use crate::harness::deployment::layout;
use crate::harness::machine::cpu::numa::{self, Seat};
use crate::harness::machine::cpu::placement::Placement;
use crate::harness::machine::cpu::topology::Core;
use crate::harness::machine::host_facts::HostFacts;
use crate::runtime::measure::environment::{DataDirectory, DiskIdentity, RecordedEnvironment};
use crate::runtime::measure::warning::Warning;

/// The data directories on this machine, each with its disk.
pub(crate) struct LocalDisks<'a> {
    pub(crate) directories: &'a [PathBuf],
    pub(crate) disks: Vec<DiskIdentity>,
}

impl LocalDisks<'_> {
    pub(crate) fn of(directories: &[PathBuf]) -> LocalDisks<'_> {
        let disks = directories.iter().map(|directory| DiskIdentity::of(directory)).collect();
        LocalDisks { directories, disks }
    }

    /// Returns one sentence for each directory, with the nodes of `workload` that it gets and its
    /// disk.
    pub(crate) fn assignments(&self, workload: &Workload) -> Vec<String> {
        let slots = layout::slots(&workload.cluster, 1);
        let sentence = |(index, (directory, disk)): (usize, (&PathBuf, &DiskIdentity))| {
            let here = slots.iter().filter(|slot| slot.directory(self.disks.len()) == index);
            let nodes: Vec<&str> = here.map(|slot| slot.name.as_str()).collect();
            let nodes = if nodes.is_empty() { "no node".to_owned() } else { nodes.join(", ") };
            format!("{} holds the data of {nodes}: {}.", directory.display(), disk.describe())
        };
        self.directories.iter().zip(&self.disks).enumerate().map(sentence).collect()
    }

    /// Returns a warning if `workload` would pin a broker to another NUMA node than its disk.
    pub(crate) fn numa_warning(&self, workload: &Workload, cores: &[Core]) -> Option<Warning> {
        let cluster = Some(&workload.cluster).filter(|cluster| cluster.pin && !cores.is_empty())?;
        let shards = workload.cells().first()?.cluster.shards;
        let placement = Placement::plan(cores, cluster.brokers, shards, workload.load.threads);
        let brokers = layout::slots(cluster, 1).into_iter().filter(|slot| slot.is_broker);
        let seats = brokers.map(|slot| Seat {
            cpus: placement.broker(slot.rank),
            cores,
            disk: &self.disks[slot.directory(self.disks.len())],
            broker: slot.name,
        });
        numa::warning(&seats.collect::<Vec<_>>())
    }
}

/// Returns the first broker's environment with the disk of every broker added as a result has it.
/// A verdict that is known without a run has no result. `facts` has one entry for each broker.
pub(crate) fn environment_of(facts: &[HostFacts]) -> RecordedEnvironment {
    let mut environment = facts[0].environment.clone();
    let directory = |(id, host): (usize, &HostFacts)| {
        let mut directory = DataDirectory::default();
        directory.disk = host.environment.disk.get()?.clone().into();
        directory.nodes = vec![format!("broker-{id}")].into();
        Some(directory)
    };
    if let Some(directories) = (1..).zip(facts).map(directory).collect::<Option<Vec<_>>>() {
        environment.data_directories = directories.into();
    }
    environment
}

/// Describes each distinct disk in a stored `environment`. If there are several, each description
/// begins with the nodes that used the disk.
pub(crate) fn describe(environment: &RecordedEnvironment) -> Vec<String> {
    let mut disks: Vec<(String, Vec<&str>)> = Vec::new();
    for directory in environment.data_directories.items() {
        let Some(disk) = directory.disk.get() else { continue };
        let host = directory.host.text().map(|host| format!(" (on {host})"));
        let description = disk.describe() + &host.unwrap_or_default();
        let nodes = directory.nodes.items().iter().map(String::as_str);
        match disks.iter_mut().find(|(known, _)| *known == description) {
            Some((_, known)) => known.extend(nodes),
            None => disks.push((description, nodes.collect())),
        }
    }
    let has_several = disks.len() > 1;
    let line = |(description, nodes): (String, Vec<&str>)| match has_several {
        true => format!("{}: {description}", nodes.join(", ")),
        false => description,
    };
    disks.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::harness::machine::cpu::examples::server;

    fn disk(name: &str, numa_node: usize) -> DiskIdentity {
        DiskIdentity {
            device: Some(name.to_owned()),
            mount_point: Some(format!("/{name}")),
            numa_nodes: vec![numa_node],
            ..DiskIdentity::default()
        }
    }

    fn workload(is_pinned: bool) -> Workload {
        let text = format!("name = 'w'\n[cluster]\nshards = 2\npin = {is_pinned}\n");
        Workload::from_text(Path::new("w"), &text).unwrap()
    }

    #[test]
    fn a_plan_gives_each_node_its_disk_and_names_the_brokers_on_another_numa_node() {
        let directories = ["/a/data", "/b/data"].map(PathBuf::from);
        let local =
            LocalDisks { directories: &directories, disks: vec![disk("a", 0), disk("b", 1)] };
        assert_eq!(
            local.assignments(&workload(true)),
            [
                "/a/data holds the data of broker-1, broker-3, controller: a (unknown model) is \
                 mounted at /a.",
                "/b/data holds the data of broker-2: b (unknown model) is mounted at /b.",
            ]
        );
        let cores = server(16).cores;
        let text = local.numa_warning(&workload(true), &cores).unwrap().text;
        let named = ["broker-1", "broker-2", "broker-3"].map(|broker| text.contains(broker));
        assert_eq!(named, [true, false, false], "{text}");
        assert_eq!(local.numa_warning(&workload(false), &cores), None);
    }

    #[test]
    fn a_summary_names_the_nodes_only_if_they_had_different_disks() {
        let described = |names: [&str; 3]| {
            let facts = names.map(|name| HostFacts {
                environment: json!({ "disk": disk(name, 0) }).into(),
                ..HostFacts::default()
            });
            describe(&environment_of(&facts))
        };
        assert_eq!(described(["a"; 3]), ["a (unknown model) is mounted at /a"]);
        assert_eq!(
            described(["a", "b", "a"]),
            [
                "broker-1, broker-3: a (unknown model) is mounted at /a",
                "broker-2: b (unknown model) is mounted at /b",
            ]
        );
        assert!(
            describe(&json!({ "data_directories": [{ "nodes": ["broker-1"] }] }).into()).is_empty()
        );
    }
}
