//! A persistent cluster: controllers and brokers as child processes on loopback, with editable node
//! files. A cluster that already exists in the folder resumes.
//!
//! This cluster is not used for measurements. Experiments use [`super::embedded`].

use std::fs;
use std::io::{self, BufRead, Seek};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

use crate::config::ConfigError;
use crate::config::defaults::CONTROLLER_NODE_ID;
use crate::config::log_dirs;
use crate::config::node::{BrokerConfig, ControllerConfig};
use crate::config::node_file::NewNode;
use crate::kafka::types::{BrokerId, DurabilityMode};
use crate::load::client::cluster_view::unfenced;

use super::child::{
    Child, ChildError, Launch, START_TIMEOUT, release_port, reserve_addresses, stop_all,
};

/// The timeout of a metadata request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between metadata polls.
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time after which a cluster that is not yet serving is reported as slow to start. It is
/// longer than the default `session_timeout`, which a restart may have to wait out.
const SLOW_START: Duration = Duration::from_secs(15);
/// The prefixes of the logged warnings that explain why a node is not serving yet.
const DELAY_WARNING_PREFIXES: [&str; 2] = ["controllers: ", "metadata log: "];

/// The offset of the controllers' ports from the brokers'.
const CONTROLLER_PORT_OFFSET: u16 = 100;

/// The highest base port that leaves a port for every node.
const PORT_MAX: u16 = u16::MAX - 2 * CONTROLLER_PORT_OFFSET;

/// The parameters of a new cluster. An existing cluster keeps its own.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The path of the ackmark executable that the nodes run.
    pub executable: PathBuf,
    /// The folder for the nodes' configuration files, logs and data. It is created if it does not
    /// exist.
    pub folder: PathBuf,
    /// The number of brokers. Broker ids start at 1.
    pub brokers: usize,
    /// The number of controllers, which must be 1 or 3. Controller ids start at 100.
    pub controllers: usize,
    /// The port of broker 1. The other brokers get the following ports, and the controllers' ports
    /// start 100 higher. With 0, free ports are chosen.
    pub port: u16,
}

/// An error in starting or running a persistent cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalClusterError {
    /// The number of controllers is neither 1 nor 3.
    #[error("controllers = {0}: must be 1 or 3")]
    Controllers(usize),
    /// There are no brokers, or too many for the port range.
    #[error("brokers = {0}: must be 1 to {CONTROLLER_PORT_OFFSET}")]
    Brokers(usize),
    /// The base port is so high that the controllers' ports might exceed 65535.
    #[error("port = {0}: must be 0 or at most {PORT_MAX}")]
    Port(u16),
    /// No free port was found, or a requested port is in use.
    #[error("cannot find a free port")]
    Ports(#[source] io::Error),
    /// A folder or file of the cluster could not be made or read.
    #[error("cannot use {}", path.display())]
    Files {
        /// The affected path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// A node's configuration file is unreadable or invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A node failed.
    #[error(transparent)]
    Child(#[from] ChildError),
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    child: Child,
    /// The byte offset in the node's log file from which the next warnings are read. The lines
    /// before it were already read, or were written before this start of the node.
    log_position: u64,
    /// The address on which the node listens.
    pub address: SocketAddr,
    /// The path of the node's configuration file.
    pub file: PathBuf,
    /// The ackmark subcommand that starts the node: `controller` or `broker`.
    pub role: &'static str,
}

impl Node {
    /// The node's name, such as `broker-1`.
    pub fn name(&self) -> &str {
        self.child.name()
    }

    /// Returns the node's process id.
    pub fn pid(&self) -> u32 {
        self.child.pid()
    }

    /// Passes to `report` each warning with a prefix in [`DELAY_WARNING_PREFIXES`] that the node has logged since
    /// the last call.
    fn report_delay_warnings(&mut self, report: &mut dyn FnMut(&str)) -> io::Result<()> {
        let mut log = io::BufReader::new(fs::File::open(log_of(&self.file))?);
        log.seek(io::SeekFrom::Start(self.log_position))?;
        let mut line = String::new();
        while log.read_line(&mut line)? > 0 && line.ends_with('\n') {
            self.log_position += line.len() as u64;
            if let Some((_, warning)) = line.trim_end().split_once(" WARN ")
                && DELAY_WARNING_PREFIXES.iter().any(|start| warning.starts_with(start))
            {
                report(&format!("{}: {warning}", self.name()));
            }
            line.clear();
        }
        Ok(())
    }
}

/// A running cluster. Dropping it kills all nodes; the folder stays.
#[derive(Debug)]
pub struct LocalCluster {
    /// The running nodes, with the controllers before the brokers.
    nodes: Vec<Node>,
}

impl LocalCluster {
    /// Starts all nodes and waits until each listens.
    ///
    /// The kernel kills the nodes when the calling *thread* ends.
    ///
    /// # Errors
    /// [`LocalClusterError`], which quotes a failed node's error output. No process is left running
    /// after an error.
    pub fn start(plan: &Plan) -> Result<LocalCluster, LocalClusterError> {
        let files =
            |path: &Path, source| LocalClusterError::Files { path: path.to_owned(), source };
        log_dirs::create_all_outside(&plan.folder).map_err(|source| files(&plan.folder, source))?;
        if node_files(&plan.folder, "controller").map_err(|e| files(&plan.folder, e))?.is_empty() {
            for (name, text) in new_files(plan)? {
                let file = plan.folder.join(name);
                fs::write(&file, text).map_err(|source| files(&file, source))?;
            }
        }
        let mut cluster = LocalCluster { nodes: Vec::new() };
        for role in ["controller", "broker"] {
            let files = node_files(&plan.folder, role).map_err(|e| files(&plan.folder, e))?;
            let started: Vec<(Child, PathBuf, u64)> = files
                .into_iter()
                .map(|file| {
                    check(role, &file)?;
                    let log_position = fs::metadata(log_of(&file)).map_or(0, |log| log.len());
                    Ok((start(plan, role, &file)?, file, log_position))
                })
                .collect::<Result<_, LocalClusterError>>()?;
            for (mut child, file, log_position) in started {
                let address = child.listening(START_TIMEOUT)?;
                cluster.nodes.push(Node { child, log_position, address, file, role });
            }
        }
        Ok(cluster)
    }

    /// Waits until every broker's metadata shows all brokers as unfenced, or until `stop` is set.
    ///
    /// Clients are served from then on, because the metadata records that unfence the brokers also
    /// elect the leaders. After an unclean shutdown, the controller must first expire the sessions
    /// of the previous broker processes (`session_timeout`, 9 s by default). The reasons for a delay
    /// are passed to `report`.
    ///
    /// # Errors
    /// [`ChildError::Ended`] if a node exits during the wait.
    pub fn await_served(
        &mut self,
        stop: &AtomicBool,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), LocalClusterError> {
        let mut slow_at = Some(Instant::now() + SLOW_START);
        while !stop.load(Ordering::Relaxed) {
            for node in &mut self.nodes {
                node.child.check_running()?;
                // An unreadable log must not end the cluster; a slow start is reported anyway.
                let _ = node.report_delay_warnings(report);
            }
            let mut brokers = self.nodes.iter().filter(|node| node.role == "broker");
            let count = brokers.clone().count();
            let sees_all = |broker: &Node| {
                unfenced(broker.address, REQUEST_TIMEOUT).is_some_and(|seen| seen.len() >= count)
            };
            if brokers.all(sees_all) {
                return Ok(());
            }
            if slow_at.take_if(|at| *at <= Instant::now()).is_some() {
                let logs = self.nodes.iter().map(|node| log_of(&node.file).display().to_string());
                report(&format!(
                    "still waiting for all brokers to serve; Ctrl-C stops all nodes; see {}",
                    logs.into_iter().collect::<Vec<_>>().join(", ")
                ));
            }
            thread::sleep(METADATA_POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the nodes that have not exited, with the controllers before the brokers.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Removes and returns the nodes that have exited since the last call, each with its error.
    pub fn take_ended(&mut self) -> Vec<(Node, ChildError)> {
        let mut ended = Vec::new();
        let mut index = 0;
        while index < self.nodes.len() {
            match self.nodes[index].child.check_running() {
                Ok(()) => index += 1,
                Err(error) => ended.push((self.nodes.remove(index), error)),
            }
        }
        ended
    }

    /// Stops all nodes, brokers first. Returns an error for each unclean exit.
    pub fn stop(self) -> Vec<ChildError> {
        let (brokers, controllers): (Vec<Node>, Vec<Node>) =
            self.nodes.into_iter().partition(|node| node.role == "broker");
        let mut complaints = stop_all(brokers.into_iter().map(|node| node.child));
        complaints.extend(stop_all(controllers.into_iter().map(|node| node.child)));
        complaints
    }
}

fn log_of(node_file: &Path) -> PathBuf {
    node_file.with_extension("log")
}

/// Returns the configuration files in `folder` of the nodes with `role`, sorted by name.
fn node_files(folder: &Path, role: &str) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
        let is_file = path.extension().is_some_and(|extension| extension == "toml");
        if is_file && name.strip_prefix(role).is_some_and(|rest| rest.starts_with('-')) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Parses the file, so that errors are reported before any node starts.
fn check(role: &str, file: &Path) -> Result<(), ConfigError> {
    match role {
        "controller" => ControllerConfig::from_file(file).map(|_| ()),
        _ => BrokerConfig::from_file(file).map(|_| ()),
    }
}

fn start(plan: &Plan, role: &'static str, file: &Path) -> Result<Child, ChildError> {
    let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    Child::start(Launch::node(&plan.executable, role, &name, file))
}

/// Returns the file name and the contents of each node's configuration for a new cluster.
fn new_files(plan: &Plan) -> Result<Vec<(String, String)>, LocalClusterError> {
    if !matches!(plan.controllers, 1 | 3) {
        return Err(LocalClusterError::Controllers(plan.controllers));
    }
    if !(1..=usize::from(CONTROLLER_PORT_OFFSET)).contains(&plan.brokers) {
        return Err(LocalClusterError::Brokers(plan.brokers));
    }
    if plan.port > PORT_MAX {
        return Err(LocalClusterError::Port(plan.port));
    }
    let (brokers, controllers) = addresses(plan).map_err(LocalClusterError::Ports)?;
    let ids = (CONTROLLER_NODE_ID..).map(BrokerId);
    let voters: Vec<(BrokerId, SocketAddr)> = ids.zip(controllers).collect();
    let quorum = if voters.len() > 1 { &voters[..] } else { &[] };
    let known: Vec<SocketAddr> = voters.iter().map(|(_, address)| *address).collect();
    let cluster_id = cluster_id(&plan.folder);
    let mut files = Vec::new();
    for (id, listen) in &voters {
        let name = format!("controller-{id}");
        let text = new_node(*id, *listen, &name, &cluster_id).controller(quorum)?;
        files.push((format!("{name}.toml"), text));
    }
    for (id, listen) in (1..).map(BrokerId).zip(brokers) {
        let name = format!("broker-{id}");
        let node = new_node(id, listen, &name, &cluster_id);
        let text = node.broker(&known, plan.brokers, DurabilityMode::PageCache)?;
        files.push((format!("{name}.toml"), text));
    }
    Ok(files)
}

fn new_node<'a>(
    node_id: BrokerId,
    listen: SocketAddr,
    name: &'a str,
    cluster_id: &'a str,
) -> NewNode<'a> {
    NewNode { node_id, cluster_id, listen, data_dir: Path::new(name) }
}

/// Returns the cluster id that the first controller's data directory records, or a random one if
/// there is none. Existing data thus stays usable when the configuration files are generated again.
fn cluster_id(folder: &Path) -> String {
    let properties = folder.join(format!("controller-{CONTROLLER_NODE_ID}/meta.properties"));
    let properties = fs::read_to_string(properties).unwrap_or_default();
    let stored = properties.lines().find_map(|line| line.strip_prefix("cluster.id="));
    stored.map_or_else(|| URL_SAFE_NO_PAD.encode(Uuid::new_v4().as_bytes()), str::to_owned)
}

/// Returns the addresses of the brokers and those of the controllers.
fn addresses(plan: &Plan) -> io::Result<(Vec<SocketAddr>, Vec<SocketAddr>)> {
    let local = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let all: Vec<SocketAddr> = if plan.port == 0 {
        reserve_addresses(Ipv4Addr::LOCALHOST, plan.brokers + plan.controllers)?
    } else {
        let brokers = (plan.port..).take(plan.brokers);
        let controllers = (plan.port + CONTROLLER_PORT_OFFSET..).take(plan.controllers);
        // Check the ports before any file is written, so that the command can be repeated with
        // another port.
        let free = |address| match TcpListener::bind(address) {
            Ok(listener) => release_port(listener),
            Err(error) => {
                Err(io::Error::new(error.kind(), format!("listen on {address}: {error}")))
            }
        };
        brokers.chain(controllers).map(local).map(free).collect::<io::Result<_>>()?
    };
    let (brokers, controllers) = all.split_at(plan.brokers);
    Ok((brokers.to_vec(), controllers.to_vec()))
}
