//! Runs nodes on remote hosts over ssh.
//!
//! Each host has a folder for the run, with a copy of ackmark and the nodes' folders. Each node is
//! started and supervised over its own ssh connection (`child::keep`). One more connection to each
//! host lasts for the whole run and serves requests (`monitor`). `login` makes the connections, and
//! `reach` checks the network.

pub(super) mod login;
mod reach;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fmt, fs, thread};

use ipnet::IpNet;
use serde::de::DeserializeOwned;

use self::login::{Login, quoted};
use super::child::Launch;
use super::child::keep::NODES;
use super::embedded::Plan;
use super::layout;
use super::monitor::agent::HostRequest;
use super::monitor::remote::{Pending, Remote};
use super::node_files::events_file;
use crate::config::hosts::{Host, HostFile};
use crate::config::workload::Cluster as Settings;
use crate::harness::machine::host_facts::HostFacts;
use crate::kafka::types::BrokerId;
use crate::runtime::measure::threads;

/// The offset of the controllers' ports from the brokers'.
const CONTROLLER_PORT_OFFSET: u16 = 100;
/// How long a run waits for a lost connection to a host to be restored.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const OUTAGE_POLL: Duration = Duration::from_millis(200);

/// An operation on a remote host failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("host {host}: cannot {doing}: {why}")]
pub struct HostError {
    host: String,
    doing: String,
    why: String,
}

impl HostError {
    pub(super) fn new(host: &str, doing: &str, why: impl fmt::Display) -> HostError {
        HostError { host: host.to_owned(), doing: doing.to_owned(), why: why.to_string() }
    }
}

/// The remote hosts of a run, each with a copy of ackmark. Dropping the last clone removes the
/// run's folders from them.
#[derive(Clone, Debug)]
pub struct Hosts {
    shared: Arc<Shared>,
    /// The offset that is added to every port, so that concurrent clusters use different ports. The
    /// offset stays reserved as long as a clone holds it.
    port_offset: Arc<u16>,
}

#[derive(Debug)]
struct Shared {
    /// The name of the run's folder in each data directory.
    folder: String,
    machines: Vec<Machine>,
    ports: Mutex<Ports>,
}

#[derive(Debug, Default)]
struct Ports {
    reserved: Vec<Weak<u16>>,
    /// The addresses that passed the reachability check.
    reached: BTreeSet<SocketAddr>,
    /// The networks from which the nodes accept connections.
    allowed: BTreeSet<IpNet>,
}

/// One host of a run.
#[derive(Debug)]
pub(crate) struct Machine {
    login: Login,
    pub(crate) remote: Remote,
    pub(crate) facts: HostFacts,
    is_behind_nat: AtomicBool,
}

impl Machine {
    pub(crate) fn host(&self) -> &Host {
        &self.login.host
    }
}

impl Shared {
    fn ports(&self) -> MutexGuard<'_, Ports> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn clear(&self) -> Vec<String> {
        let closing: Vec<_> = self.machines.iter().map(|machine| machine.remote.close()).collect();
        closing.iter().filter_map(|removal| Some(removal.recv().ok()?.err()?.to_string())).collect()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Hosts {
    /// Creates the run's folder on each host, and copies `executable` into it.
    ///
    /// # Errors
    /// [`HostError`] for the first host that fails. The run's folders are then removed from the
    /// other hosts.
    pub fn prepare(file: &HostFile, executable: &Path, run_id: &str) -> Result<Hosts, HostError> {
        let folder = format!("ackmark-run-{run_id}");
        // Behind NAT, a broker reaches the controller on its own host through loopback.
        let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
        let own = file.hosts.iter().map(|host| host.address.to_canonical()).chain(loopback);
        let allowed = own.map(IpNet::from).chain(file.allow_from.iter().copied()).collect();
        let ports = Mutex::new(Ports { allowed, ..Ports::default() });
        let mut shared = Shared { folder, machines: Vec::new(), ports };
        let mut pending = Vec::new();
        for host in &file.hosts {
            let login = Login::new(host, file.ssh_config.as_deref(), &shared.folder);
            let remote = Remote::start(login.clone(), executable.to_owned())?;
            pending.push(remote.send(&HostRequest::Facts));
            let (facts, is_behind_nat) = Default::default();
            shared.machines.push(Machine { login, remote, facts, is_behind_nat });
        }
        for (machine, facts) in shared.machines.iter_mut().zip(pending) {
            machine.facts = facts.wait()?;
        }
        Ok(Hosts { shared: Arc::new(shared), port_offset: Arc::new(0) })
    }

    /// Removes the run's folders from all hosts. Returns a message for each host on which that
    /// failed.
    pub fn clear(&self) -> Vec<String> {
        self.shared.clear()
    }

    /// The hosts, in the order of the host file.
    pub(crate) fn machines(&self) -> &[Machine] {
        &self.shared.machines
    }

    /// The name of the run's folder in each data directory.
    pub(crate) fn folder(&self) -> &str {
        &self.shared.folder
    }

    /// Sends `request` to all hosts at once.
    pub(crate) fn send(&self, request: &HostRequest) -> Vec<Pending> {
        self.machines().iter().map(|machine| machine.remote.send(request)).collect()
    }

    /// Sends `request` to all hosts and returns their responses, with `None` for a host that
    /// failed. A lost connection is also reported by [`Hosts::warnings`].
    pub(crate) fn each<T: DeserializeOwned>(&self, request: &HostRequest) -> Vec<Option<T>> {
        self.send(request).into_iter().map(|pending| pending.wait().ok()).collect()
    }

    /// Sends `request` to all hosts like [`Hosts::each`], but returns only the first error. `doing`
    /// names the operation in that error, after "cannot".
    pub(crate) fn all(&self, doing: &str, request: &HostRequest) -> Result<(), HostError> {
        self.send(request).into_iter().try_for_each(|pending| pending.wait_for(doing))
    }

    /// A warning for each host whose connection was lost.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.machines().iter().filter_map(|machine| machine.remote.warning())
    }

    /// Reserves ports for another cluster, and returns a handle to these hosts that uses those
    /// ports. First waits for hosts whose connection was recently lost, and afterwards checks that
    /// the nodes can reach each other.
    pub(crate) fn reserve(
        &self,
        settings: &Settings,
        stop: &AtomicBool,
    ) -> Result<Hosts, HostError> {
        for Machine { remote, .. } in self.machines() {
            while let Err(error) = remote.send(&HostRequest::Ping).wait::<()>() {
                let is_recent = !remote.lost_for().is_zero() && remote.lost_for() < OUTAGE_MAX;
                if !is_recent || stop.load(Ordering::Relaxed) {
                    return Err(error);
                }
                thread::sleep(OUTAGE_POLL);
            }
        }
        let mut ports = self.shared.ports();
        ports.reserved.retain(|offset| offset.strong_count() > 0);
        let taken: Vec<_> =
            ports.reserved.iter().filter_map(|offset| Some(*offset.upgrade()?)).collect();
        let mut offsets =
            (0..CONTROLLER_PORT_OFFSET).step_by(settings.brokers.max(settings.controllers));
        let port_offset =
            Arc::new(offsets.find(|offset| !taken.contains(offset)).ok_or_else(|| {
                HostError::new(
                    &self.machines()[0].host().ssh,
                    "start a cluster",
                    "no ports are left",
                )
            })?);
        ports.reserved.push(Arc::downgrade(&port_offset));
        drop(ports);
        let reserved = Hosts { shared: Arc::clone(&self.shared), port_offset };
        reserved.check_reachable(settings)?;
        Ok(reserved)
    }

    /// Returns the host of the broker with the zero-based `index`, and the index of the broker's
    /// data directory on that host.
    pub(crate) fn place(&self, index: usize) -> (&Machine, usize) {
        let machines = self.machines();
        let machine = &machines[index % machines.len()];
        (machine, index / machines.len() % machine.login.folders.len())
    }

    fn place_of(&self, id: BrokerId) -> (&Machine, usize) {
        self.place(usize::try_from(id.0 - 1).unwrap_or(0))
    }

    /// Returns the listen addresses of `count` brokers.
    pub(super) fn broker_listen_addresses(&self, count: usize) -> Vec<SocketAddr> {
        self.seats(count, 0)
    }

    /// Returns the listen addresses of `count` controllers.
    pub(super) fn controller_listen_addresses(&self, count: usize) -> Vec<SocketAddr> {
        self.seats(count, CONTROLLER_PORT_OFFSET)
    }

    fn seats(&self, count: usize, after: u16) -> Vec<SocketAddr> {
        let hosts = self.machines().iter().map(Machine::host).cycle().take(count);
        let ports = after + *self.port_offset..;
        hosts.zip(ports).map(|(host, n)| SocketAddr::new(host.address, host.port + n)).collect()
    }

    /// Returns the ssh command that starts the node of `plan` that listens at `seat`. `file` is the
    /// text of the node's configuration, and `log` is the local file for its standard error.
    pub(super) fn launch(
        &self,
        seat: SocketAddr,
        (plan, role, name): (&Plan<'_>, &str, &str),
        file: &str,
        log: PathBuf,
    ) -> Launch {
        let machines = self.machines();
        let is_its = |machine: &&Machine| machine.host().address == seat.ip();
        let login = &machines.iter().find(is_its).unwrap_or(&machines[0]).login;
        let slot =
            layout::slots(plan.settings, machines.len()).into_iter().find(|slot| slot.name == name);
        let directory = slot.as_ref().map_or(0, |slot| slot.directory(login.folders.len()));
        let mut command = format!(
            "keep {role} {name} --run {} --folder={}",
            quoted(&login.folders[directory]),
            quoted(Path::new(&format!("{}{name}", prefix(&plan.folder)))),
        );
        if let Some(slot) = slot.filter(|_| plan.settings.pin) {
            command += &format!(" --pin {} {} {}", slot.rank, slot.brokers, plan.variant.shards);
        }
        for network in &self.shared.ports().allowed {
            command += &format!(" --allow-from={network}");
        }
        login.launch(name, &command, file, log)
    }

    /// Copies the ISR event logs of a stopped cluster's brokers into the local folder `cluster`.
    /// Returns a message for each failure.
    pub(crate) fn fetch_events(&self, cluster: &Path, brokers: usize) -> Vec<String> {
        let fetch = |id: BrokerId| -> Result<(), HostError> {
            let (machine, folder) = self.place_of(id);
            let path = Path::new(&format!("{}broker-{id}", prefix(cluster))).join(events_file(id));
            let doing = format!("read the ISR events of broker {id}");
            let events: String =
                machine.remote.send(&HostRequest::Read { folder, path }).wait_for(&doing)?;
            fs::write(cluster.join(events_file(id)), events)
                .map_err(|error| HostError::new(&machine.host().ssh, &doing, error))
        };
        let ids = (1..).map(BrokerId).take(brokers);
        ids.filter_map(|id| Some(fetch(id).err()?.to_string())).collect()
    }

    /// Removes the data of a stopped cluster.
    pub(crate) fn remove(&self, cluster: &Path) -> Result<(), HostError> {
        self.all("remove the nodes' data", &HostRequest::Remove { prefix: prefix(cluster) })
    }

    /// Removes the data of all nodes and probes, none of which may be running.
    pub(crate) fn remove_all(&self) -> Result<(), HostError> {
        self.all("delete the data", &HostRequest::Remove { prefix: String::new() })
    }

    /// Measures the round-trip times from each host to the brokers of `bootstrap`, by running
    /// `ackmark links` there.
    ///
    /// Returns each host's output with the id of the first broker on that host. A host behind NAT
    /// on which the command fails is omitted, since it may be unable to reach its own address.
    ///
    /// # Errors
    /// [`HostError`], with the command's error output.
    pub fn links(&self, bootstrap: SocketAddr) -> Result<Vec<(BrokerId, Vec<u8>)>, HostError> {
        let doing = "measure the round trips to the brokers";
        thread::scope(|scope| {
            let mut running = Vec::new();
            for Machine { login, .. } in self.machines() {
                let script = format!("{} links {bootstrap}", login.program());
                let measure = move || login.run(doing, &script, Stdio::null());
                let started = threads::start_in(scope, "links", measure);
                running
                    .push(started.map_err(|error| HostError::new(&login.host.ssh, doing, error))?);
            }
            let mut links = Vec::new();
            for ((id, machine), thread) in (1..).zip(self.machines()).zip(running) {
                match thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                    Err(_) if machine.is_behind_nat.load(Ordering::Relaxed) => {}
                    output => links.push((BrokerId(id), output?)),
                }
            }
            Ok(links)
        })
    }

    /// Runs `ackmark read-log` on the data directory of broker `id`, on that broker's host. Passes
    /// `question` as the command's standard input, and returns its output.
    ///
    /// # Errors
    /// [`HostError`], with the command's error output.
    pub fn read_log(
        &self,
        (cluster, id): (&Path, BrokerId),
        question: &[u8],
    ) -> Result<Vec<u8>, HostError> {
        let (Machine { login, .. }, folder) = self.place_of(id);
        let name = format!("broker-{id}");
        let node = login.folders[folder].join(NODES).join(format!("{}{name}", prefix(cluster)));
        let script = format!("{} read-log {}", login.program(), quoted(&node.join(name)));
        let doing = format!("read the log of broker {id}");
        let failed = |error: io::Error| HostError::new(&login.host.ssh, &doing, error);
        let (theirs, mut ours) = io::pipe().map_err(failed)?;
        // The input fits the pipe's buffer, so this write does not block.
        ours.write_all(question).map_err(failed)?;
        drop(ours);
        login.run(&doing, &script, theirs.into())
    }
}

/// Returns `RUN.CLUSTER.` for a cluster whose local folder is `…/RUN/CLUSTER`. This prefix of the
/// nodes' remote folders keeps apart the runs that share a host.
pub(crate) fn prefix(cluster: &Path) -> String {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    format!("{}.{}.", cluster.parent().map(name).unwrap_or_default(), name(cluster))
}
