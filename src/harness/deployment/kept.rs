//! A persistent cluster: controllers and brokers as child processes on loopback, with editable node
//! files. A cluster that already exists in the folder resumes.
//!
//! It measures nothing; experiments use [`super::embedded`].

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

use super::child::{Child, ChildError, Launch, START_TIMEOUT, reserve_addresses, stop_all};

/// The timeout of a metadata request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between metadata polls.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// A start that takes longer is reported. Derived: it exceeds the default `session_timeout`.
const SLOW_START: Duration = Duration::from_secs(15);
/// How the warnings begin that explain why a node does not serve.
const HOLDUPS: [&str; 2] = ["controllers: ", "metadata log: "];

/// The offset of the controllers' ports from the brokers'.
const CONTROLLER_PORTS_AFTER: u16 = 100;

/// The highest base port that leaves a port for every node.
const PORT_MAX: u16 = u16::MAX - 2 * CONTROLLER_PORTS_AFTER;

/// The parameters of a new cluster. An existing cluster keeps its own.
#[derive(Clone, Debug)]
pub struct Plan {
    /// This program.
    pub executable: PathBuf,
    /// Holds node files, logs and data; made if it is not there.
    pub folder: PathBuf,
    /// How many brokers, ids from 1.
    pub brokers: usize,
    /// How many controllers: 1 or 3, ids from 100.
    pub controllers: usize,
    /// Port of broker 1, the others' follow, controllers' 100 later; 0 picks free ones.
    pub port: u16,
}

/// Why there is no cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalClusterError {
    /// The number of controllers is neither 1 nor 3.
    #[error("controllers = {0}: must be 1 or 3")]
    Controllers(usize),
    /// There are no brokers, or too many for the port range.
    #[error("brokers = {0}: must be 1 to {CONTROLLER_PORTS_AFTER}")]
    Brokers(usize),
    /// The last controller's port would be beyond the last port.
    #[error("port = {0}: must be 0 or at most {PORT_MAX}")]
    Port(u16),
    /// No free port.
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
    /// A node file that is there cannot be used.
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
    /// The bytes of its log that earlier processes wrote, or that have been read.
    log_position: u64,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its configuration.
    pub file: PathBuf,
    /// The command that starts it by hand: `controller` or `broker`.
    pub role: &'static str,
}

impl Node {
    /// The node's name, such as `broker-1`.
    pub fn name(&self) -> &str {
        self.child.name()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.pid()
    }

    /// Reports the [`HOLDUPS`] that it has logged since the last call.
    fn relay_holdups(&mut self, report: &mut dyn FnMut(&str)) -> io::Result<()> {
        let mut log = io::BufReader::new(fs::File::open(log_of(&self.file))?);
        log.seek(io::SeekFrom::Start(self.log_position))?;
        let mut line = String::new();
        while log.read_line(&mut line)? > 0 && line.ends_with('\n') {
            self.log_position += line.len() as u64;
            if let Some((_, warning)) = line.trim_end().split_once(" WARN ")
                && HOLDUPS.iter().any(|start| warning.starts_with(start))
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
    /// Controllers, then brokers.
    nodes: Vec<Node>,
}

impl LocalCluster {
    /// Starts all nodes and waits until each listens.
    ///
    /// The kernel kills the nodes when the calling *thread* ends.
    ///
    /// # Errors
    /// [`LocalClusterError`], with the failed node's own words; then no process is left.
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

    /// Waits until every broker is unfenced, as each of them has applied it: leaders are elected in
    /// the same records, so that from then on clients are served. After a stop that was not orderly
    /// this takes until the controller has given up the brokers' last processes (`session_timeout`,
    /// 9 s): until then they might still be running. Returns at once when `stop` is set.
    ///
    /// # Errors
    /// [`ChildError::Ended`]: a node ended instead.
    pub fn await_served(&mut self, stop: &AtomicBool) -> Result<(), LocalClusterError> {
        self.await_served_reporting(stop, &mut |_| {})
    }

    /// As [`LocalCluster::await_served`], and reports what holds the nodes up.
    pub(crate) fn await_served_reporting(
        &mut self,
        stop: &AtomicBool,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), LocalClusterError> {
        let mut slow_at = Some(Instant::now() + SLOW_START);
        while !stop.load(Ordering::Relaxed) {
            for node in &mut self.nodes {
                node.child.check_running()?;
                // An unreadable log must not end the cluster; a slow start is reported anyway.
                let _ = node.relay_holdups(report);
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
                    Vec::from_iter(logs).join(", ")
                ));
            }
            thread::sleep(ASK_AGAIN);
        }
        Ok(())
    }

    /// Nodes that were started and have not ended: controllers, then brokers.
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

    /// Stops all nodes, brokers first. Returns a warning for each unclean exit.
    pub fn stop(self) -> Vec<String> {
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

/// The folder's node files of one role, by name.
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

/// Names and texts of the files of a new cluster.
fn new_files(plan: &Plan) -> Result<Vec<(String, String)>, LocalClusterError> {
    if !matches!(plan.controllers, 1 | 3) {
        return Err(LocalClusterError::Controllers(plan.controllers));
    }
    if !(1..=usize::from(CONTROLLER_PORTS_AFTER)).contains(&plan.brokers) {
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

/// A random id, unless the folder holds data whose node files are being written anew.
fn cluster_id(folder: &Path) -> String {
    let properties = folder.join(format!("controller-{CONTROLLER_NODE_ID}/meta.properties"));
    let properties = fs::read_to_string(properties).unwrap_or_default();
    let stored = properties.lines().find_map(|line| line.strip_prefix("cluster.id="));
    stored.map_or_else(|| URL_SAFE_NO_PAD.encode(Uuid::new_v4().as_bytes()), str::to_owned)
}

/// Brokers' and controllers' addresses.
fn addresses(plan: &Plan) -> io::Result<(Vec<SocketAddr>, Vec<SocketAddr>)> {
    let local = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let all: Vec<SocketAddr> = if plan.port == 0 {
        reserve_addresses(Ipv4Addr::LOCALHOST, plan.brokers + plan.controllers)?
    } else {
        let brokers = (plan.port..).take(plan.brokers);
        let controllers = (plan.port + CONTROLLER_PORTS_AFTER..).take(plan.controllers);
        // Before any file is written, so that the command can be repeated with another port.
        let free = |address| match TcpListener::bind(address) {
            Ok(_) => Ok(address),
            Err(error) => {
                Err(io::Error::new(error.kind(), format!("listen on {address}: {error}")))
            }
        };
        brokers.chain(controllers).map(local).map(free).collect::<io::Result<_>>()?
    };
    let (brokers, controllers) = all.split_at(plan.brokers);
    Ok((brokers.to_vec(), controllers.to_vec()))
}
