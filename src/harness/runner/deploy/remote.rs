//! Probes the disks of remote hosts, and describes the hosts in a result.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::analysis::results::schema::RunResult;
use crate::config::hosts::HostFile;
use crate::config::workload::Cluster as Settings;
use crate::harness::deployment::hosts::{HostError, Hosts, Machine};
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::bare::writer::{BareLoad, ReplicaWrites};
use crate::harness::machine::cpu::topology::Topology;
use crate::harness::machine::host_facts::{HostFacts, Space, kernel_id};
use crate::harness::machine::probes::sequential::{Sequential, Written};
use crate::harness::machine::samplers::monitor::{Directory, Request};
use crate::harness::machine::{Environment, Warning};
use crate::harness::runner::run::RunError;
use crate::runtime::measure::environment::{OtherWork, RecordedEnvironment};
use crate::runtime::measure::{storage_facts, warning};

const LOAD_GENERATOR_MACHINE: &str = "the load generator's machine";

/// Remote hosts that several sessions (runs that advance one repeat at a time) share. `replicas` is
/// the number of brokers, each of which has one data directory on one host.
#[derive(Debug)]
pub(crate) struct SharedHosts {
    pub(crate) file: HostFile,
    pub(crate) hosts: Hosts,
    replicas: usize,
}

impl SharedHosts {
    /// Copies the executable to each host.
    pub(crate) fn open(
        file: &HostFile,
        executable: &Path,
        replicas: usize,
    ) -> Result<SharedHosts, RunError> {
        let hosts = Hosts::prepare(file, executable, &uuid::Uuid::new_v4().to_string())?;
        Ok(SharedHosts { file: file.clone(), hosts, replicas })
    }

    fn places(&self) -> impl Iterator<Item = (&Machine, usize)> {
        (0..self.replicas).map(|index| self.hosts.place(index))
    }

    /// The facts about each replica's host.
    pub(crate) fn facts(&self) -> Vec<&HostFacts> {
        self.places().map(|(machine, _)| &machine.facts).collect()
    }

    /// Whether two of the replicas' hosts, or one of them and the load generator's machine, share a
    /// kernel and so are really one machine.
    pub(crate) fn overlap(&self) -> bool {
        let hosts = self.hosts.machines().iter().take(self.replicas);
        let kernels: Vec<_> =
            hosts.map(|machine| machine.facts.kernel.as_str()).chain([kernel_id()]).collect();
        (0..kernels.len()).any(|at| kernels[..at].contains(&kernels[at]))
    }

    /// Returns the kernel id of each replica's host, with the facts about the replica's data
    /// directory.
    pub(crate) fn directories(&self) -> Result<Vec<(&str, Directory)>, RunError> {
        let probe = |folder| Request::Probe { folder, flushes: false, speed: false };
        let mut all = Vec::new();
        for (machine, folder) in self.places() {
            let directory = machine.remote.send(&HostRequest::Devices(probe(folder))).wait()?;
            all.push((machine.facts.kernel.as_str(), directory));
        }
        Ok(all)
    }

    /// Returns the reason why `O_DIRECT` is unavailable in some replica's data directory, or `None`
    /// if it works in all of them.
    pub(crate) fn no_direct(&self) -> Result<Option<String>, RunError> {
        for (machine, folder) in self.places() {
            let pending = machine.remote.send(&HostRequest::NoDirect { folder });
            if let Some(why) = pending.wait::<Option<String>>()? {
                return Ok(Some(format!("host {}: {why}", machine.host().ssh)));
            }
        }
        Ok(None)
    }

    /// Returns the fewest free bytes in any replica's data directory.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.places().filter_map(|place| Some(space(place)?.free_bytes)).min()
    }

    /// Runs `probe` in the directories of `replicas`, and returns their results in that order.
    pub(crate) fn sequential(
        &self,
        probe: Sequential,
        replicas: &[usize],
    ) -> Result<Vec<Written>, RunError> {
        Ok(self.at_once(replicas, |folders| HostRequest::Sequential { folders, probe })?)
    }

    pub(crate) fn bare(&self, load: BareLoad) -> Result<Vec<ReplicaWrites>, RunError> {
        let replicas: Vec<_> = (0..self.replicas).collect();
        Ok(self.at_once(&replicas, |folders| HostRequest::Bare { folders, load })?)
    }

    /// Sends one request to each host, all at once, and returns one result for each of `replicas`,
    /// which must be in ascending order. `request` builds a host's request from the indexes of its
    /// data directories.
    fn at_once<T: DeserializeOwned>(
        &self,
        replicas: &[usize],
        request: impl Fn(Vec<usize>) -> HostRequest,
    ) -> Result<Vec<T>, HostError> {
        let send = |machine: &Machine| {
            let is_own = |replica: &usize| std::ptr::eq(self.hosts.place(*replica).0, machine);
            let own: Vec<_> = replicas.iter().copied().filter(is_own).collect();
            let folders = own.iter().map(|replica| self.hosts.place(*replica).1).collect();
            (!own.is_empty()).then(|| (own, machine.remote.send(&request(folders))))
        };
        let mut responses = BTreeMap::new();
        for (own, pending) in self.hosts.machines().iter().filter_map(send).collect::<Vec<_>>() {
            let each: Vec<T> = pending.wait_for("write to its data directory")?;
            responses.extend(own.into_iter().zip(each));
        }
        Ok(responses.into_values().collect())
    }

    pub(crate) fn write_back(&self) -> Result<(), RunError> {
        Ok(self.hosts.all("sync its data directories", &HostRequest::WriteBack)?)
    }

    /// Evicts the probes' files from the page cache.
    pub(crate) fn drop_cached(&self) -> Result<(), RunError> {
        let prefix = crate::harness::deployment::monitor::agent::SCRATCH.to_owned();
        Ok(self.hosts.all("drop its cached files", &HostRequest::DropCached { prefix })?)
    }

    /// Deletes the files of all probes and nodes from the hosts. No probe or node may be running.
    pub(crate) fn delete(&self) -> Result<(), RunError> {
        Ok(self.hosts.remove_all()?)
    }
}

/// Watches the disks of all `hosts` at once for other work. A host that does not respond is left
/// out, since the run reports a lost connection anyway.
pub(crate) fn other_work(hosts: &Hosts, planned: Duration) -> Vec<OtherWork> {
    let responses = hosts.each::<Vec<OtherWork>>(&HostRequest::OtherWork { planned });
    let mut all = Vec::new();
    for (machine, found) in hosts.machines().iter().zip(responses) {
        all.extend(found.into_iter().flatten().map(|work| OtherWork {
            device: format!("{} on {}", work.device, machine.host().address),
            ..work
        }));
    }
    all
}

/// The space in a remote data directory, or `None` if the host does not report it.
pub(crate) fn space((machine, folder): (&Machine, usize)) -> Option<Space> {
    machine.remote.send(&HostRequest::Space { folder }).wait::<Option<Space>>().ok().flatten()
}

/// Replaces the environment and the warnings in `result`, which describe the load generator's
/// machine (`driver`), with those of the remote hosts.
///
/// The first broker's host becomes the top-level environment. The key `hosts` lists all hosts, and
/// the key `driver` keeps the load generator's facts.
pub(crate) fn describe(
    result: &mut RunResult,
    hosts: &Hosts,
    driver: &Environment,
    cluster: &Settings,
) {
    let mut kept = mem::take(&mut result.warnings);
    let count = hosts.machines().len();
    let nodes = |index: usize| {
        [cluster.brokers, cluster.controllers].map(|all| (index..all).step_by(count).count())
    };
    let used = hosts
        .machines()
        .iter()
        .enumerate()
        .map(|(at, machine)| (machine, nodes(at).iter().sum::<usize>()));
    let used: Vec<(&Machine, usize)> = used.filter(|(_, nodes)| *nodes > 0).collect();

    let mut environment = joined(&used[0].0.facts.environment, &result.environment);
    let described = |(machine, _): &(&Machine, usize)| {
        let mut facts = machine.facts.environment.clone();
        facts.address = machine.host().address.to_string().into();
        facts
    };
    environment.hosts = used.iter().map(described).collect::<Vec<_>>().into();
    result.environment = environment;

    let mut warnings = host_warnings(&used, cluster.pin);
    let own = Topology::capture();
    kept.retain(|warning| !own.warnings(cluster.pin).contains(warning));
    warnings
        .extend(own.warnings(false).into_iter().map(|warning| warning.on(LOAD_GENERATOR_MACHINE)));
    for fact in driver.warnings(1).into_iter().filter(|fact| *fact != Warning::DebugBuild) {
        kept.retain(|warning| *warning != fact.typed());
        if matches!(fact, Warning::CpuQuota { .. } | Warning::Governor { .. }) {
            warnings.push(fact.typed().on(LOAD_GENERATOR_MACHINE));
        }
    }
    let names =
        used.iter().map(|(machine, _)| machine.host().ssh.as_str()).collect::<Vec<_>>().join(", ");
    let nodes_ran_on = format!(
        "the nodes ran on {names}: floors were not measured, and a controller's decisions are timed \
         by its wall clock"
    );
    let of_setup = [nodes_ran_on].into_iter().chain(hosts.warnings());
    warnings.extend(of_setup.map(warning::Warning::background));
    result.add_warnings(kept.into_iter().chain(warnings));
}

/// Returns the environment of the first `host`, with the facts about the data directories that the
/// run `recorded`. The other recorded facts are about the load generator, and go below `driver`.
fn joined(host: &RecordedEnvironment, recorded: &RecordedEnvironment) -> RecordedEnvironment {
    let (mut environment, mut own) = (host.clone(), recorded.clone());
    environment.data_directories = mem::take(&mut own.data_directories);
    environment.other_work = mem::take(&mut own.other_work);
    environment.kafka_version = mem::take(&mut own.kafka_version);
    // The run does not use the load generator's disk, so the facts about that disk are omitted.
    (own.filesystem, own.device, own.direct_io) = Default::default();
    (own.disk, own.pool_members, own.fingerprint) = Default::default();
    environment.driver = Box::new(own).into();
    environment
}

/// Returns the hosts' warnings, each once and naming the hosts that it applies to. `used` pairs
/// each host with its number of nodes.
fn host_warnings(used: &[(&Machine, usize)], is_pinned: bool) -> Vec<warning::Warning> {
    let mut hosts_of: BTreeMap<warning::Warning, Vec<&str>> = BTreeMap::new();
    for (machine, _) in used {
        let facts = &machine.facts;
        let sharing: Vec<_> =
            used.iter().filter(|(other, _)| other.facts.kernel == facts.kernel).collect();
        let has_driver = facts.kernel == kernel_id();
        let process_count =
            sharing.iter().map(|(_, nodes)| nodes).sum::<usize>() + usize::from(has_driver);
        let mut warnings = facts.warnings.clone();
        warnings.extend(storage_facts::warnings(&facts.environment));
        warnings.extend(facts.topology.warnings(is_pinned));
        if facts.cpus < process_count as f64 {
            let cpu_count = (facts.cpus as usize).max(1);
            warnings.push(Warning::Oversubscribed { cpu_count, process_count }.typed());
        }
        if sharing.len() > 1 || has_driver {
            let with = if has_driver { LOAD_GENERATOR_MACHINE } else { "each other" };
            let text = format!("hosts share their kernel, and so CPUs and drives, with {with}");
            let shared = warning::Warning::new(warning::Severity::Caveat, text);
            warnings.push(shared.describing(warning::MachineFact::SharedKernel));
        }
        for warning in warnings {
            hosts_of.entry(warning).or_default().push(&machine.host().ssh);
        }
    }
    hosts_of.into_iter().map(|(warning, hosts)| warning.on(&hosts.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn other_work_on_the_hosts_disks_is_not_filed_under_the_load_generator() {
        let recorded =
            json!({ "cpu": "local", "disk": {}, "data_directories": [], "other_work": [1] });
        let expected = json!({
            "cpu": "remote",
            "data_directories": [],
            "other_work": [1],
            "driver": { "cpu": "local" },
        });
        assert_eq!(
            joined(&json!({ "cpu": "remote" }).into(), &recorded.into()).to_json(),
            expected
        );
    }
}
