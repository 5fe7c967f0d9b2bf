//! Runs controllers and brokers as child processes, on loopback in their own folder or on
//! [`super::hosts`].
//!
//! `node_files` generates their configuration.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crate::config::ConfigError;
use crate::config::defaults;
use crate::config::node::ControllerConfig;
use crate::config::workload::Site;
use crate::harness::faults::loop_disk::{self, LoopDisk, LoopDiskError};
use crate::harness::faults::relay::{End, Relay};
use crate::harness::machine::ProcessUse;
use crate::harness::machine::cpu::topology::{Confinement, allowed_cores};
use crate::kafka::types::{BrokerId, DurabilityMode, SystemKind};
use crate::load::client::cluster_view::{Description, describe};

use super::child::{ChildError, Launch, START_TIMEOUT, reserve_addresses, stop_all};
use super::kafka::{self, Jars};
use super::member::Member;
use super::node_files::{
    BROKER_ADDRESS, CONTROLLER_ADDRESS, broker_config, controller_config, events_file,
};

mod addresses;
mod distance;
mod plan;

pub(crate) use crate::harness::machine::cpu::placement::Placement;
use distance::Distance;
pub use plan::Plan;

/// How long Kafka's nodes may take to start listening. Four JVMs need about ten seconds on idle
/// CPUs, and the limit leaves a wide margin for busy ones.
const KAFKA_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of a metadata request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval between metadata polls.
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An error in starting a cluster, or the failure of one of its nodes.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A folder or file of the cluster could not be made.
    #[error("cannot create {}", path.display())]
    Files {
        /// The affected path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The filler files that precondition a disk could not be written.
    #[error("cannot create ballast in {directory}")]
    Ballast {
        /// The directory that was to hold the files, with its host if that is another one.
        directory: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// No free port was found for a node.
    #[error("cannot find a free port: {0}")]
    Port(#[source] io::Error),
    /// A node's configuration could not be serialised.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A node failed.
    #[error(transparent)]
    Child(#[from] ChildError),
    /// A loop disk, which can simulate power loss, could not be set up.
    #[error(transparent)]
    LoopDisk(#[from] LoopDiskError),
    /// The TCP relay, through which the harness cuts and delays connections, could not be set up.
    #[error("the harness's TCP relay")]
    Relay(#[source] io::Error),
    /// Kafka's jars were not found.
    #[error("{} holds no Apache Kafka: `ackmark fetch-kafka` or `make kafka` fetches it", folder.display())]
    NoKafka {
        /// The folder that was searched for the jars.
        folder: PathBuf,
    },
    /// Java, or one of Kafka's tools, failed.
    #[error("cannot run java, which Apache Kafka needs (17 or newer)")]
    Java(#[source] io::Error),
    /// Not all brokers were unfenced when the wait for them timed out.
    #[error("{seen} of {brokers} brokers are in the cluster after {} s", waited.as_secs())]
    Incomplete {
        /// The number of unfenced brokers.
        seen: usize,
        /// The expected number of brokers.
        brokers: usize,
        /// How long the harness waited.
        waited: Duration,
    },
}

/// A running cluster. Dropping it kills all nodes; the folder stays.
#[derive(Debug)]
pub struct Cluster {
    system: SystemKind,
    folder: PathBuf,
    /// The brokers' data directories, absolute or relative to `folder`.
    data_dirs: Box<[PathBuf]>,
    controllers: Vec<Member>,
    brokers: Vec<Member>,
    relay: Option<Relay>,
    distance: Option<Box<Distance>>,
    placement: Box<Placement>,
    /// The brokers' loop disks. This field follows the nodes, so that their processes have closed
    /// their files when the disks are dropped.
    disks: Vec<(BrokerId, LoopDisk)>,
}

impl Cluster {
    /// Returns the cluster's folder, which holds the nodes' configuration files and logs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Starts the controllers, then all brokers at once, and waits until each listens.
    ///
    /// If nodes are pinned to CPUs, cores are left free for `threads` producer threads.
    ///
    /// # Errors
    /// [`ClusterError`], which quotes a failed node's error output. No process is left running
    /// after an error.
    pub fn start(plan: &Plan<'_>, threads: usize) -> Result<Cluster, ClusterError> {
        let folder = &plan.folder;
        let data_dirs = plan.create_folders()?;
        let mut placement = Placement::default();
        if plan.settings.pin && plan.hosts.is_none() {
            let cores = allowed_cores().map_err(cannot_pin)?;
            placement =
                Placement::plan(&cores, plan.settings.brokers, plan.variant.shards, threads);
        }
        let mut cluster = Cluster {
            system: plan.kafka.map_or(SystemKind::Ackmark, |_| SystemKind::Kafka),
            folder: folder.clone(),
            data_dirs,
            controllers: Vec::new(),
            brokers: Vec::new(),
            relay: None,
            distance: Distance::of(plan),
            placement: Box::new(placement),
            disks: Vec::new(),
        };
        if let Some(jars) = plan.kafka {
            cluster.start_kafka(plan, jars)?;
            return Ok(cluster);
        }
        if plan.loop_disk_bytes.is_some() {
            loop_disk::enter_mount_namespace()?;
        }
        if plan.relayed {
            cluster.start_relay()?;
        }
        let seats = cluster.place_distant_brokers(plan)?;
        cluster.start_controllers(plan)?;
        let seats =
            seats.map_or_else(|| plan.broker_listen_addresses(), Ok).map_err(ClusterError::Port)?;
        for (id, listen) in (1..).map(BrokerId).zip(seats) {
            if let Some(size_bytes) = plan.loop_disk_bytes {
                let image = cluster.data_dir(id).with_extension("image");
                let disk = LoopDisk::create(&image, &cluster.data_dir(id), size_bytes)?;
                cluster.disks.push((id, disk));
            }
            let doors = cluster.doors(id, listen).map_err(ClusterError::Relay)?;
            let file = broker_config(plan, id, &doors).to_toml()?;
            let cpus = cluster.placement.broker(cluster.brokers.len());
            let delays = cluster.link_delays(Site::Broker(id), &doors.controllers);
            let name = format!("broker-{id}");
            let broker = start(plan, (id, listen), &name, "broker", &file, cpus, delays)?;
            cluster.brokers.push(broker);
        }
        cluster.look()?;
        for broker in &mut cluster.brokers {
            broker.listen(START_TIMEOUT)?;
        }
        cluster.look()?;
        if plan.hosts.is_some() {
            // Wait for all brokers to join, because the remote hosts' clock offsets are measured
            // through them before the first record is sent.
            cluster.await_complete(START_TIMEOUT)?;
        }
        Ok(cluster)
    }

    /// Starts Kafka's nodes concurrently, since each needs seconds of CPU time before it listens,
    /// and waits until all brokers are unfenced.
    fn start_kafka(&mut self, plan: &Plan<'_>, jars: &Jars) -> Result<(), ClusterError> {
        let controller = reserve_addresses(CONTROLLER_ADDRESS, 1).map_err(ClusterError::Port)?[0];
        let seats =
            reserve_addresses(BROKER_ADDRESS, plan.settings.brokers).map_err(ClusterError::Port)?;
        self.place_kafka(&seats)?;
        let controller_id = BrokerId(defaults::CONTROLLER_NODE_ID);
        let controller_relay_address =
            self.shared_relay_address(controller_id).map_err(ClusterError::Relay)?;
        let (folder, settings) = (&plan.folder, plan.settings);
        let nodes = kafka::Nodes { jars, folder, settings, controller, controller_relay_address };
        nodes.write_shared()?;
        for (id, listen) in (1..).map(BrokerId).zip(seats) {
            let door = self.shared_relay_address(id).map_err(ClusterError::Relay)?;
            let cpus = self.placement.broker(self.brokers.len());
            self.brokers.push(Member::start(id, nodes.broker(id, listen, door)?, cpus)?);
        }
        let cpus = &self.placement.controllers;
        self.controllers.push(Member::start(controller_id, nodes.controller()?, cpus)?);
        self.controllers[0].listen(KAFKA_TIMEOUT)?;
        // Point the relay at the controller now, because brokers that connect through the relay
        // cannot register until then.
        self.look()?;
        for broker in &mut self.brokers {
            broker.listen(KAFKA_TIMEOUT)?;
        }
        self.await_complete(KAFKA_TIMEOUT)
    }

    /// Pins the calling thread to the load generator's CPUs until the returned value is dropped.
    /// Does nothing unless the workload has `pin = true`.
    pub(crate) fn confine_load_generator(&self) -> Result<Option<Confinement>, ClusterError> {
        Confinement::to(&self.placement.driver).map_err(cannot_pin)
    }

    /// Whether the nodes are ackmark's or Kafka's.
    pub fn system(&self) -> SystemKind {
        self.system
    }

    /// Returns the topic setting `flush.messages=1` if the nodes are Kafka's and `durability`
    /// syncs. ackmark's brokers need no topic setting, since they get their durability mode at
    /// startup.
    pub fn durability_settings(&self, durability: DurabilityMode) -> Option<(String, String)> {
        let is_told = self.system == SystemKind::Kafka && durability.is_synced();
        is_told.then(|| (kafka::FLUSH_KEY.to_owned(), "1".to_owned()))
    }

    /// Whether topics accept the setting `key`.
    pub fn knows(&self, key: &str) -> bool {
        self.system == SystemKind::Ackmark
            || kafka::TOPIC_KEYS.contains(&key)
            || key == kafka::RETENTION_KEY
    }

    /// Starts all controllers and waits until they listen. The first controller initialises the set
    /// of voters and starts an election at once, so it is started last, when the others can vote.
    fn start_controllers(&mut self, plan: &Plan<'_>) -> Result<(), ClusterError> {
        let count = plan.settings.controllers;
        let ids = (defaults::CONTROLLER_NODE_ID..).map(BrokerId);
        let seats: Vec<_> =
            ids.zip(plan.controller_listen_addresses().map_err(ClusterError::Port)?).collect();
        for (place, &(id, listen)) in seats.iter().enumerate().rev() {
            let (name, voters) = match count {
                1 => ("controller".to_owned(), Vec::new()),
                _ => {
                    let voters = self.voters_for(id, &seats).map_err(ClusterError::Relay)?;
                    (format!("controller-{id}"), voters)
                }
            };
            let addresses: Vec<_> = voters.iter().map(|(_, address)| *address).collect();
            let delays = self.link_delays(Site::Controller(place), &addresses);
            let config = ControllerConfig {
                node_id: id,
                listen,
                data_dir: plan.data_dir(&name),
                voters,
                metrics_listen: plan.metrics_of(plan.settings.brokers + 1 + place, listen),
                ..controller_config(plan)
            };
            let file = config.to_toml()?;
            let mut controller = start(
                plan,
                (id, listen),
                &name,
                "controller",
                &file,
                &self.placement.controllers,
                delays,
            )?;
            controller.listen(START_TIMEOUT)?;
            self.controllers.insert(0, controller);
            self.look()?;
        }
        Ok(())
    }

    /// Returns the TCP relay that can cut and delay links, if connections run through one.
    pub fn relay(&self) -> Option<&Relay> {
        self.relay.as_ref()
    }

    /// Returns the address at which clients reach the first running broker, or an address with port
    /// 0 if no broker is running.
    pub fn bootstrap(&self) -> SocketAddr {
        let nobody = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let up = self.brokers.iter().find(|broker| broker.address().is_some());
        // With Kafka, only the nodes use the relay, and clients connect directly.
        let relayed = up.zip(self.relay.as_ref()).filter(|_| self.system == SystemKind::Ackmark);
        let door = relayed.and_then(|(broker, relay)| relay.address(End::Node(broker.id)));
        door.or(up.and_then(Member::address)).unwrap_or(nobody)
    }

    /// Returns all brokers, ordered by id.
    pub fn brokers(&self) -> &[Member] {
        &self.brokers
    }

    /// The broker with this id.
    pub fn broker(&self, id: BrokerId) -> Option<&Member> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The directory that holds a broker's partitions.
    pub fn data_dir(&self, broker: BrokerId) -> PathBuf {
        let name = PathBuf::from(format!("broker-{broker}"));
        self.folder
            .join(self.data_dirs.iter().find(|data_dir| data_dir.ends_with(&name)).unwrap_or(&name))
    }

    /// Returns the broker's loop disk, if it was given one so that the loss of its page cache can
    /// be simulated.
    pub fn disk_mut(&mut self, broker: BrokerId) -> Option<&mut LoopDisk> {
        self.disks.iter_mut().find(|(id, _)| *id == broker).map(|(_, disk)| disk)
    }

    /// Returns all controllers, ordered by id.
    pub fn controllers(&self) -> &[Member] {
        &self.controllers
    }

    /// The node with this id.
    pub fn member_mut(&mut self, id: BrokerId) -> Option<&mut Member> {
        self.controllers.iter_mut().chain(&mut self.brokers).find(|member| member.id == id)
    }

    /// The brokers' ISR event logs. Kafka's brokers write none.
    pub fn events_files(plan: &Plan<'_>) -> Vec<PathBuf> {
        if plan.kafka.is_some() {
            return Vec::new();
        }
        let ids = (1..=plan.settings.brokers).map(|id| BrokerId(id as i32));
        ids.map(|id| plan.folder.join(events_file(id))).collect()
    }

    /// Returns the name and the process id of every node that has a process on this host.
    pub fn processes(&self) -> impl Iterator<Item = (&str, u32)> {
        let members = self.controllers.iter().chain(&self.brokers);
        members.filter_map(|member| Some((member.name(), member.pid()?)))
    }

    /// Returns each running node's name and its resource usage since it started.
    pub fn usage(&self) -> Vec<(String, ProcessUse)> {
        let running = self.controllers.iter().chain(&self.brokers);
        running.filter_map(|member| Some((member.name().to_owned(), member.usage()?))).collect()
    }

    /// Checks that no node has exited unexpectedly.
    ///
    /// # Errors
    /// [`ChildError::Ended`] for the first node that has, with its error output.
    pub fn check_running(&mut self) -> Result<(), ChildError> {
        let mut members = self.controllers.iter_mut().chain(&mut self.brokers);
        members.try_for_each(Member::check_running)
    }

    /// Polls restarted nodes for their addresses, and points the relay at them.
    ///
    /// # Errors
    /// [`ClusterError::Relay`].
    pub fn look(&mut self) -> Result<(), ClusterError> {
        for member in self.controllers.iter_mut().chain(&mut self.brokers) {
            member.look();
            if let Some(relay) = &mut self.relay {
                let target = member.listens_at();
                relay.lead(End::Node(member.id), target).map_err(ClusterError::Relay)?;
            }
        }
        Ok(())
    }

    /// Waits until every running node listens, and one broker's metadata shows all brokers as
    /// unfenced.
    ///
    /// # Errors
    /// [`ChildError`] if a node exits, or [`ClusterError::Incomplete`] if the wait exceeds
    /// `patience`.
    pub fn await_complete(&mut self, patience: Duration) -> Result<(), ClusterError> {
        let deadline = Instant::now() + patience;
        loop {
            self.look()?;
            self.check_running()?;
            // A broker that restarts before its session expires still appears unfenced, so also
            // count the brokers that listen.
            let listening = self.brokers.iter().filter_map(Member::address).count();
            let seen = self.ask(None).map_or(0, |seen| seen.brokers.len()).min(listening);
            let is_starting = |member: &Member| member.is_up() && member.address().is_none();
            if seen == self.brokers.len() && !self.controllers.iter().any(is_starting) {
                return Ok(());
            }
            if Instant::now() > deadline {
                let brokers = self.brokers.len();
                return Err(ClusterError::Incomplete { seen, brokers, waited: patience });
            }
            thread::sleep(METADATA_POLL_INTERVAL);
        }
    }

    /// Asks every broker for the metadata of `topic`, and returns it if all brokers respond and
    /// agree.
    pub fn ask_all(&self, topic: &str) -> Option<Description> {
        let ask = |broker: &Member| describe(broker.address()?, Some(topic), REQUEST_TIMEOUT);
        let mut answers = self.brokers.iter().map(ask);
        let first = answers.next()??;
        answers.all(|answer| answer.as_ref() == Some(&first)).then_some(first)
    }

    /// Returns the metadata of the cluster and of `topic`, as given by the first broker that
    /// responds.
    pub fn ask(&self, topic: Option<&str>) -> Option<Description> {
        let mut addresses = self.brokers.iter().filter_map(Member::address);
        addresses.find_map(|address| describe(address, topic, REQUEST_TIMEOUT))
    }

    /// Kills the brokers, which avoids the sync of a clean shutdown. All brokers are paused first,
    /// so that none can start another sync while the harness waits for an earlier one to exit.
    pub(crate) fn kill_brokers(&mut self) {
        for broker in &mut self.brokers {
            broker.pause();
        }
        for broker in &mut self.brokers {
            broker.kill();
        }
    }

    /// Stops all nodes, brokers first. Returns an error for each unclean exit.
    pub fn stop(self) -> Vec<ChildError> {
        let mut complaints = stop_all(self.brokers.into_iter().filter_map(Member::into_child));
        complaints.extend(stop_all(self.controllers.into_iter().filter_map(Member::into_child)));
        complaints
    }
}

fn cannot_pin(source: io::Error) -> ClusterError {
    ChildError::Start { name: "a cluster with pin = true".to_owned(), source }.into()
}

/// Starts one node, locally or on its remote host. `seat` is the address on which it will listen,
/// and `file` is the text of its configuration.
fn start(
    plan: &Plan<'_>,
    (id, seat): (BrokerId, SocketAddr),
    name: &str,
    role: &'static str,
    file: &str,
    cpus: &[usize],
    link_delays: Vec<OsString>,
) -> Result<Member, ClusterError> {
    let config = plan.folder.join(format!("{name}.toml"));
    let mut launch = match plan.hosts {
        Some(hosts) => hosts.launch(seat, (plan, role, name), file, config.with_extension("log")),
        None => {
            fs::write(&config, file)
                .map_err(|source| ClusterError::Files { path: config.clone(), source })?;
            Launch::node(plan.executable, role, name, &config)
        }
    };
    launch.arguments.extend(link_delays);
    let takes_orders = plan.fault_control && role == "broker";
    Ok(Member::start(id, Launch { takes_orders, ..launch }, cpus)?)
}
