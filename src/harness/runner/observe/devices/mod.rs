//! Maps a run's nodes to local or remote devices, and probes those devices.

mod flushes;
mod precondition;
pub(crate) mod recording;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde::de::DeserializeOwned;

use crate::analysis::results::observed::evidence::PlacementEvidence;
use crate::config::workload::Cluster;
use crate::harness::deployment::child::ChildError;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::deployment::layout::{self, Slot};
use crate::harness::deployment::monitor::Connection;
use crate::harness::machine::cpu::numa::{self, Seat};
use crate::harness::machine::cpu::topology::{Core, Topology};
use crate::harness::machine::other_work;
use crate::harness::machine::samplers::monitor::{Directory, Monitor, Request};
use crate::harness::runner::deploy::deployment::Deployment;
use crate::harness::runner::deploy::remote;
use crate::harness::runner::load::Run;
use crate::harness::runner::plan::duration::ExpectedDuration;
use crate::harness::runner::plan::subject::RunFolder;
use crate::harness::runner::run::RunError;
use crate::runtime::measure::environment::{DiskIdentity, OtherWork, RecordedEnvironment};
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{MachineFact, Severity, Warning};

pub(crate) use precondition::Ballast;

/// The data directories of a run and their devices, by host. There are none for an external
/// cluster. Dropping this value removes the folders that it created.
#[derive(Default)]
pub(crate) struct Devices {
    hosts: Vec<Host>,
    folders: Vec<RunFolder>,
    other_work: Vec<OtherWork>,
}

#[derive(Clone)]
struct Host {
    /// The host's address, or `None` for the local host.
    name: Option<String>,
    connection: Arc<Mutex<Connection>>,
    volumes: Vec<Volume>,
    cores: Vec<Core>,
}

/// A data directory that at least one node uses.
#[derive(Clone, Default)]
struct Volume {
    /// The directory's index in requests to its host's `Monitor`, which probes and samples the
    /// disks.
    folder: usize,
    path: String,
    nodes: Vec<String>,
    brokers: usize,
    probe: Directory,
}

impl Host {
    fn new(name: Option<String>, connection: Connection) -> Host {
        let connection = Arc::new(Mutex::new(connection));
        Host { name, connection, volumes: Vec::new(), cores: Vec::new() }
    }

    fn call<T: DeserializeOwned>(&self, request: &Request) -> io::Result<T> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner).call(*request)
    }

    /// Returns the name of a device or directory, prefixed with the host's address if the host is
    /// remote.
    fn qualified(&self, name: &str) -> String {
        self.name.as_ref().map_or(name.to_owned(), |host| format!("{host}:{name}"))
    }

    /// Assigns the nodes in `slots` to `directories`. Returns a warning for each directory that
    /// gets no node.
    fn assign(&mut self, directories: &[&Path], slots: &[&Slot]) -> Vec<String> {
        let mut unused = Vec::new();
        for (folder, directory) in directories.iter().enumerate() {
            let here = || slots.iter().filter(|slot| slot.directory(directories.len()) == folder);
            let path = self.qualified(&directory.to_string_lossy());
            let nodes: Vec<String> = here().map(|slot| slot.name.clone()).collect();
            if nodes.is_empty() {
                unused.push(format!(
                    "{path} is not used: there are more data directories than nodes"
                ));
                continue;
            }
            let brokers = here().filter(|slot| slot.is_broker).count();
            self.volumes.push(Volume { folder, path, nodes, brokers, ..Volume::default() });
        }
        unused
    }

    /// Describes each group of brokers that share a disk, as in `2 brokers on dm-0`.
    fn shared(&self) -> Vec<String> {
        let mut groups = Vec::new();
        let mut rest: Vec<&Volume> =
            self.volumes.iter().filter(|volume| volume.brokers > 0).collect();
        while let Some(&first) = rest.first() {
            let group = rest.extract_if(.., |other| other.probe.overlaps(&first.probe));
            groups.push((group.map(|volume| volume.brokers).sum::<usize>(), first));
        }
        let words = |(count, volume): (usize, &Volume)| {
            let device = volume.probe.device.as_ref().map(|name| self.qualified(name));
            format!("{count} brokers on {}", device.as_ref().unwrap_or(&volume.path))
        };
        groups.into_iter().filter(|(count, _)| *count > 1).map(words).collect()
    }
}

/// Creates the run's folders in the additional data directories, probes all data directories, and
/// stores the devices and their warnings in the run's measurements.
pub(crate) fn attach(run: &mut Run<'_>) -> Result<(), RunError> {
    let Deployment::Managed { launch, hosts, .. } = run.deployment else { return Ok(()) };
    let workload = &run.settings.workload;
    let cluster = &workload.cluster;
    let (mut devices, mut warnings) = Devices::assigned(run.deployment, cluster)?;
    // If the run measures floors (lower bounds on latency), those cover only one local directory.
    // With several or remote data directories, therefore time a synced write in each.
    let speed = launch.floors && (hosts.is_some() || devices.volumes().count() > 1);
    let flushes = workload.matrix.durabilities.iter().any(|mode| mode.is_synced());
    devices.probe(flushes, speed)?;
    warnings.iter().for_each(|warning| run.progress.note(warning));
    if speed && hosts.is_none() {
        warnings.push(format!("the floors are those of {} only", launch.data_dir.display()));
    }
    let shared: Vec<String> = devices.hosts.iter().flat_map(Host::shared).collect();
    let sharing = (cluster.replication_factor > 1 && !shared.is_empty()).then(|| {
        Warning::background(format!("replicas share a device: {}", shared.join(", ")))
            .describing(MachineFact::SharedDevice)
    });
    run.measurements.warnings.extend(devices.directory_warnings());
    run.measurements.warnings.extend(warnings.into_iter().map(Warning::background).chain(sharing));
    run.measurements.power_loss_doubt = devices.trial_doubt();
    if let Some(doubt) = &run.measurements.power_loss_doubt {
        run.progress.note(&format!("syncs are not shown to survive power loss: {doubt}"));
    }
    run.measurements.devices = devices;
    Ok(())
}

/// Watches the disks before the run loads them, and warns of other work at once and in the result.
/// A `Session` does not call this, because its caller watches the disks once for all sessions.
pub(crate) fn look_for_other_work(run: &mut Run<'_>) {
    let Deployment::Managed { launch, hosts, .. } = run.deployment else { return };
    let workload = &run.settings.workload;
    let planned = ExpectedDuration::of([workload], false).time();
    let found = match hosts {
        Some(hosts) => remote::other_work(hosts, planned),
        None => other_work::find(&launch.data_dirs(workload), planned, run.stop),
    };
    for work in &found {
        run.progress.note(&work.announcement());
        run.measurements.warnings.push(work.warning(Severity::Distortion));
    }
    run.measurements.devices.other_work = found;
}

impl Devices {
    /// Assigns the nodes of `cluster` to the data directories, and creates the run's folder in each
    /// of those. Also returns a warning for each data directory that gets no node.
    fn assigned(
        deployment: Deployment<'_>,
        cluster: &Cluster,
    ) -> Result<(Devices, Vec<String>), RunError> {
        let (mut devices, mut warnings) = (Devices::default(), Vec::new());
        let Deployment::Managed { launch, folder, hosts } = deployment else {
            return Ok((devices, warnings));
        };
        if let Some(hosts) = hosts {
            let slots = layout::slots(cluster, hosts.machines().len());
            for (index, machine) in hosts.machines().iter().enumerate() {
                let (remote, connection) =
                    (machine.host(), Connection::Remote(machine.remote.clone()));
                let mut host = Host::new(Some(remote.address.to_string()), connection);
                host.cores.clone_from(&machine.facts.topology.cores);
                let slots: Vec<&Slot> = slots.iter().filter(|slot| slot.host == index).collect();
                warnings.extend(host.assign(&remote.directories(), &slots));
                devices.hosts.push(host);
            }
            return Ok((devices, warnings));
        }
        let mut directories = vec![launch.data_dir.as_path()];
        directories.extend(cluster.more_data_dirs.iter().map(PathBuf::as_path));
        let mut folders = vec![folder.to_owned()];
        for directory in &directories[1..] {
            folders.push(devices.make_folder(directory, folder)?);
        }
        let mut host = Host::new(None, Connection::Local(Monitor::new(folders)));
        host.cores = Topology::capture().cores;
        let slots = layout::slots(cluster, 1);
        warnings.extend(host.assign(&directories, &slots.iter().collect::<Vec<_>>()));
        devices.hosts.push(host);
        Ok((devices, warnings))
    }

    /// Returns a warning if `placement` has a broker on another NUMA node than its disk.
    pub(crate) fn numa_warning(&self, placement: &PlacementEvidence) -> Option<Warning> {
        let disks: Vec<(&Host, &Volume, DiskIdentity)> = self
            .volumes()
            .filter_map(|(host, volume)| {
                Some((host, volume, volume.probe.facts.disk.get()?.clone()))
            })
            .collect();
        let mut seats = Vec::new();
        for (host, volume, disk) in &disks {
            for node in volume.nodes.iter().filter(|node| node.starts_with("broker")) {
                let broker =
                    host.name.as_ref().map_or(node.clone(), |host| format!("{node}@{host}"));
                if let Some(cpus) = placement.cpus.get(&broker) {
                    seats.push(Seat { broker, cpus, cores: &host.cores, disk });
                }
            }
        }
        numa::warning(&seats)
    }

    fn volumes(&self) -> impl Iterator<Item = (&Host, &Volume)> {
        self.hosts.iter().flat_map(|host| host.volumes.iter().map(move |volume| (host, volume)))
    }

    /// Returns the warnings about the directories that hold logs. Each distinct warning appears once,
    /// and names all the devices or directories that it concerns.
    fn directory_warnings(&self) -> Vec<Warning> {
        let mut write_through = BTreeSet::new();
        let mut paths_of: BTreeMap<Warning, Vec<&str>> = BTreeMap::new();
        let used = self.volumes().filter(|(_, volume)| volume.brokers > 0);
        for (host, volume) in used {
            let facts = &volume.probe.facts;
            let names = facts.write_through_devices.items();
            write_through.extend(names.iter().map(|name| host.qualified(name)));
            for warning in storage_facts::directory_warnings(&facts.filesystem) {
                paths_of.entry(warning).or_default().push(&volume.path);
            }
        }
        let names: Vec<&str> = write_through.iter().map(String::as_str).collect();
        let of_devices = (!names.is_empty()).then(|| storage_facts::write_through(&names));
        let has_several = self.volumes().count() > 1;
        let located = paths_of.into_iter().map(|(warning, paths)| {
            if has_several { warning.on(&paths.join(", ")) } else { warning }
        });
        of_devices.into_iter().chain(located).collect()
    }

    /// Returns, for each directory to which the brokers append, whether its file system is
    /// copy-on-write.
    pub(crate) fn copy_on_write(&self) -> Vec<bool> {
        let written = self.volumes().filter(|(_, volume)| volume.brokers > 0);
        written.map(|(_, volume)| volume.probe.copies_on_write).collect()
    }

    /// Creates a folder in `directory` with the same name as the run's `first` folder.
    fn make_folder(&mut self, directory: &Path, first: &Path) -> Result<PathBuf, RunError> {
        let path = directory.join(first.file_name().unwrap_or_default());
        match RunFolder::at(path.clone()) {
            Ok(folder) => self.folders.push(folder),
            // The same directory is listed twice, so the folder exists already.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(source) => {
                return Err(RunError::DataDirectory { directory: directory.to_owned(), source });
            }
        }
        Ok(path)
    }

    fn probe(&mut self, flushes: bool, speed: bool) -> Result<(), ClusterError> {
        for host in &mut self.hosts {
            for volume in std::mem::take(&mut host.volumes) {
                let name = format!("the probe of {}", volume.path);
                let probe = host
                    .call(&Request::Probe { folder: volume.folder, flushes, speed })
                    .map_err(|source| ChildError::Start { name, source })?;
                host.volumes.push(Volume { probe, ..volume });
            }
        }
        Ok(())
    }

    /// Syncs all data directories. Errors are ignored: each host keeps a failed write for
    /// [`Devices::write_error`], and a lost host is noticed through its nodes.
    pub(crate) fn write_back(&self) {
        for host in &self.hosts {
            let _ = host.call::<()>(&Request::WriteBack);
        }
    }

    /// Syncs all data directories, and returns the first write error since the last call.
    pub(crate) fn write_error(&self) -> Option<String> {
        self.write_back();
        let of_host = |host: &Host| {
            Some(host.qualified(&host.call::<Option<String>>(&Request::WriteError).ok()??))
        };
        self.hosts.iter().map(of_host).fold(None, Option::or)
    }

    /// Returns `environment` with the facts of each data directory added under `data_directories`,
    /// and any other work on their disks under `other_work`.
    pub(crate) fn added_to(&self, mut environment: RecordedEnvironment) -> RecordedEnvironment {
        let described = |(host, volume): (&Host, &Volume)| {
            let mut facts = volume.probe.facts.clone();
            facts.path = volume.path.clone().into();
            facts.nodes = volume.nodes.clone().into();
            if let Some(name) = &host.name {
                facts.host = name.clone().into();
            }
            facts
        };
        environment.data_directories = self.volumes().map(described).collect::<Vec<_>>().into();
        environment.record_other_work(&self.other_work);
        environment
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a host with one broker in each of `volumes`, which are given as a device and its
    /// underlying disks.
    pub(super) fn host(volumes: &[(&str, &[&str])]) -> Host {
        let volume = |(minor, (device, drives)): (u32, &(&str, &[&str]))| Volume {
            brokers: 1,
            probe: Directory {
                filesystem: Some((259, minor)),
                device: Some((*device).to_owned()),
                drives: drives.iter().map(|name| (*name).to_owned()).collect(),
                ..Directory::default()
            },
            ..Volume::default()
        };
        Host {
            volumes: (0..).zip(volumes).map(volume).collect(),
            ..Host::new(None, Connection::Local(Monitor::new(Vec::new())))
        }
    }

    #[test]
    fn several_directories_share_each_warning() {
        let mut host = host(&[("a", &["a"]), ("b", &["b"]), ("c", &["c"])]);
        for (volume, name) in host.volumes.iter_mut().zip(["a", "b"]) {
            volume.path = format!("/{name}");
            volume.probe.facts = serde_json::json!({
                "write_through_devices": [name],
                "filesystem": {"mount_options": "rw,sync"},
            })
            .into();
        }
        let warnings = Devices { hosts: vec![host], ..Devices::default() }.directory_warnings();
        let [of_devices, of_mounts] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(of_devices.text.starts_with("a, b are set to `write through`"), "{warnings:?}");
        assert!(of_mounts.text.ends_with("even without fsync (on /a, /b)"), "{warnings:?}");
    }

    #[test]
    fn logical_volumes_of_one_drive_share_it() {
        assert!(host(&[("a", &["a"]), ("b", &["b"])]).shared().is_empty());
        let volumes = host(&[("dm-0", &["a"]), ("b", &["b"]), ("dm-1", &["c", "a"])]);
        assert_eq!(volumes.shared(), ["2 brokers on dm-0"]);
    }
}
