//! The agent that runs on a remote host and performs the harness's operations and measurements
//! there, apart from running nodes.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{fs, iter};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::harness::deployment::child::keep::NODES;
use crate::harness::deployment::child::nat;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::machine::cpu::topology::{Affinities, process_cpus};
use crate::harness::machine::host_facts::{HostFacts, Space};
use crate::harness::machine::log_sync::LogSync;
use crate::harness::machine::owned_folder::remove_tree;
use crate::harness::machine::probes::sequential;
use crate::harness::machine::samplers::demand::Demand;
use crate::harness::machine::samplers::interference::{Observation, RunProcesses};
use crate::harness::machine::samplers::monitor::{Monitor, Request};
use crate::harness::machine::{cpu_time, direct_io, drop_cached, other_work, write_back};
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;

/// The timeout of a reachability check. It allows for two lost SYNs, which Linux retransmits after
/// 1 s and 3 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The length of the longest text form of an IP address.
const ADDRESS_BYTES_MAX: u64 = 45;
const ACCEPT_PAUSE: Duration = Duration::from_millis(2);

/// A request to a host's agent. A `folder` field is an index into the host's data directories. A
/// `prefix` field selects the node folders whose names begin with it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum HostRequest {
    Ping,
    Devices(Request),
    /// Responds with [`HostFacts`].
    Facts,
    /// Responds with the [`Space`] of the data directory's file system, if it can be read.
    Space {
        folder: usize,
    },
    /// Responds with the reason why the data directory does not support `O_DIRECT`, or with null if
    /// it does.
    NoDirect {
        folder: usize,
    },
    /// Responds with the result of [`other_work::find`] for the data directories.
    OtherWork {
        planned: Duration,
    },
    /// Listens at `address` and sends `greeting` on each connection, followed by the peer's IP
    /// address. Responds with true if `address` is on none of the host's interfaces, as behind
    /// NAT.
    Listen {
        address: SocketAddr,
        greeting: String,
    },
    CloseListeners,
    /// Connects to `address`, and responds with the result of [`connect`].
    Connect {
        address: SocketAddr,
        greeting: String,
    },
    /// Starts an [`Observation`] of the host: a full one if the run's processes are given, and
    /// otherwise one of totals only.
    Observe(Option<RunProcesses>),
    /// Ends the observation that `Observe` started, and responds with its result.
    Observed,
    /// Writes back the remaining dirty pages.
    WriteBack,
    /// Starts a [`LogSync`] of the brokers' folders.
    SyncLogs {
        prefix: String,
    },
    /// Responds with the progress of the log sync that `SyncLogs` started. If `is_last` is set, the
    /// remainder of the sync is abandoned.
    SyncedLogs {
        is_last: bool,
    },
    /// Responds with the [`Affinities`] of the running nodes.
    Affinities {
        prefix: String,
    },
    /// Responds with [`NodesUse`].
    Use {
        prefix: String,
    },
    /// Responds with the text of the file at `path`, relative to the nodes' folder, or with an
    /// empty string if it does not exist.
    Read {
        folder: usize,
        path: PathBuf,
    },
    DropCached {
        prefix: String,
    },
    Remove {
        prefix: String,
    },
    /// Runs [`sequential::Sequential::run`] in the given data directories, and responds with its
    /// result.
    Sequential {
        folders: Vec<usize>,
        probe: sequential::Sequential,
    },
    /// Runs [`BareLoad::run`] in the given data directories, and responds with its result.
    Bare {
        folders: Vec<usize>,
        load: BareLoad,
    },
}

/// The CPU time that a host's nodes have used so far, and their threads' demand for CPUs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodesUse {
    /// The time of the sample, on the host's monotonic clock.
    pub(crate) at: Duration,
    pub(crate) used: Vec<(String, Duration)>,
    pub(crate) threads: Vec<(String, Demand)>,
}

pub(super) struct Agent {
    /// The run's folder in each data directory.
    folders: Vec<PathBuf>,
    devices: Monitor,
    listeners: Periodic,
    log_sync: Option<LogSync>,
    observation: Option<Observation>,
}

impl Agent {
    pub(super) fn new(folders: Vec<PathBuf>) -> Agent {
        Agent {
            devices: Monitor::new(folders.clone()),
            folders,
            listeners: Periodic::default(),
            log_sync: None,
            observation: None,
        }
    }

    /// Stops the agent's listeners and background work, and returns its disk monitor, which stays
    /// alive.
    pub(super) fn into_devices(self) -> Monitor {
        self.devices
    }

    pub(super) fn handle(&mut self, request: HostRequest) -> Result<Value, String> {
        self.respond(request).map_err(|error| error.to_string())
    }

    fn respond(&mut self, request: HostRequest) -> io::Result<Value> {
        Ok(match request {
            HostRequest::Ping => Value::Null,
            HostRequest::Devices(request) => {
                self.devices.handle(&request).map_err(io::Error::other)?
            }
            HostRequest::Facts => json!(HostFacts::capture(self.directory(0)?)),
            HostRequest::Space { folder } => json!(Space::of(self.directory(folder)?)),
            HostRequest::NoDirect { folder } => {
                json!(direct_io(self.directory(folder)?).err().map(|error| error.to_string()))
            }
            HostRequest::OtherWork { planned } => {
                json!(other_work::find(&self.folders, planned, &AtomicBool::new(false)))
            }
            HostRequest::Listen { address, greeting } => self.listen(address, greeting)?.into(),
            HostRequest::CloseListeners => {
                self.listeners = Periodic::default();
                Value::Null
            }
            HostRequest::Connect { address, greeting } => json!(connect(address, &greeting)),
            HostRequest::Observe(run) => {
                self.observation = Some(match run {
                    Some(run) => Observation::full(&self.folders, Some(run), false)?,
                    None => Observation::totals(),
                });
                Value::Null
            }
            HostRequest::Observed => json!(self.observation.take().map(Observation::finish)),
            HostRequest::WriteBack => {
                self.folders.iter().try_for_each(|folder| write_back(folder))?;
                Value::Null
            }
            HostRequest::SyncLogs { prefix } => {
                let mut folders = self.entries(&format!("{prefix}broker-"));
                folders.retain(|folder| folder.is_dir());
                self.log_sync = Some(LogSync::start(folders)?);
                Value::Null
            }
            HostRequest::SyncedLogs { is_last } => {
                let progress = self.log_sync.as_mut().map(LogSync::poll);
                self.log_sync.take_if(|_| is_last);
                json!(progress)
            }
            HostRequest::Affinities { prefix } => {
                let cpus = |(name, pid): (String, u32)| Some((name, process_cpus(pid)?));
                json!(Affinities::of(self.nodes(&prefix)?.into_iter().filter_map(cpus)))
            }
            HostRequest::Use { prefix } => json!(nodes_use(&self.nodes(&prefix)?)),
            HostRequest::Read { folder, path } => {
                match fs::read(self.nodes_folder(folder)?.join(path)) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => "".into(),
                    read => json!(String::from_utf8_lossy(&read?)),
                }
            }
            HostRequest::DropCached { prefix } => {
                self.folders.iter().try_for_each(|folder| write_back(folder))?;
                self.entries(&prefix).iter().try_for_each(|folder| drop_cached(folder))?;
                Value::Null
            }
            HostRequest::Remove { prefix } => {
                self.entries(&prefix).iter().try_for_each(remove_tree)?;
                Value::Null
            }
            HostRequest::Sequential { folders, probe } => {
                json!(probe.run(&self.scratch(&folders)?)?)
            }
            HostRequest::Bare { folders, load } => json!(load.run(&self.scratch(&folders)?)?),
        })
    }

    fn folder(&self, index: usize) -> io::Result<&Path> {
        self.folders.get(index).map(PathBuf::as_path).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Returns the data directory with this `index`, which is the parent of the run's folder.
    fn directory(&self, index: usize) -> io::Result<&Path> {
        self.folder(index)?.parent().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn nodes_folder(&self, index: usize) -> io::Result<PathBuf> {
        Ok(self.folder(index)?.join(NODES))
    }

    /// Creates and returns a scratch folder for probes, beside the nodes' folders, in each of the
    /// data directories `folders`.
    fn scratch(&self, folders: &[usize]) -> io::Result<Vec<PathBuf>> {
        let made = |index: &usize| {
            let folder = self.nodes_folder(*index)?.join(SCRATCH);
            fs::create_dir_all(&folder).map(|()| folder)
        };
        folders.iter().map(made).collect()
    }

    /// Returns the sorted paths of the node folders whose names begin with `prefix`. No path is
    /// repeated, even if a data directory is listed twice.
    fn entries(&self, prefix: &str) -> Vec<PathBuf> {
        let all = self
            .folders
            .iter()
            .filter_map(|folder| fs::read_dir(folder.join(NODES)).ok())
            .flatten();
        let chosen =
            all.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        let mut paths: Vec<_> = chosen.map(|entry| entry.path()).collect();
        paths.sort();
        paths.dedup();
        paths
    }

    /// Returns the name and the process id of each running node whose folder begins with `prefix`.
    /// Nodes are recognised by their command line, `ackmark ROLE --config FOLDER/NAME.toml`.
    fn nodes(&self, prefix: &str) -> io::Result<Vec<(String, u32)>> {
        let folders = self.entries(prefix);
        let node = |entry: fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let command = fs::read_to_string(entry.path().join("cmdline")).ok()?;
            let file = Path::new(
                command.split('\0').skip_while(|argument| *argument != "--config").nth(1)?,
            );
            folders.iter().find(|folder| file.starts_with(folder))?;
            Some((file.file_stem()?.to_str()?.to_owned(), pid))
        };
        Ok(fs::read_dir("/proc")?.flatten().filter_map(node).collect())
    }

    fn listen(&mut self, address: SocketAddr, greeting: String) -> io::Result<bool> {
        let bound = nat::bindable(address);
        let listener = TcpListener::bind(bound)?;
        listener.set_nonblocking(true)?;
        self.listeners.add("reachability", ACCEPT_PAUSE, move |_| {
            for (mut stream, peer) in iter::from_fn(|| listener.accept().ok()) {
                // Ignore a failed write, which the connecting side reports as a missing greeting.
                let _ =
                    stream.write_all(format!("{greeting}{}", peer.ip().to_canonical()).as_bytes());
            }
        })?;
        Ok(bound != address)
    }
}

/// The name of the folder for the probes' files, which is also the `prefix` that selects that
/// folder in a request.
pub(crate) const SCRATCH: &str = "scratch";

fn nodes_use(nodes: &[(String, u32)]) -> NodesUse {
    NodesUse {
        at: Duration::from_nanos(clock::now().0),
        used: nodes
            .iter()
            .filter_map(|(name, pid)| Some((name.clone(), cpu_time(*pid)?)))
            .collect(),
        threads: nodes.iter().map(|(name, pid)| (name.clone(), Demand::of(*pid))).collect(),
    }
}

/// Connects to `address` and expects to receive `greeting`. Returns the IP address from which the
/// listener saw the connection come, or the reason for a failure.
pub(crate) fn connect(address: SocketAddr, greeting: &str) -> Result<IpAddr, String> {
    let stream =
        TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).map_err(|error| error.to_string())?;
    let received = stream
        .set_read_timeout(Some(CONNECT_TIMEOUT))
        .and_then(|()| io::read_to_string(stream.take(greeting.len() as u64 + ADDRESS_BYTES_MAX)));
    let source = received.ok().and_then(|text| text.strip_prefix(greeting)?.parse().ok());
    source.ok_or_else(|| "another machine or program accepts connections there".to_owned())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::harness::deployment::child::reserve_addresses;

    #[test]
    fn only_the_expected_listener_counts_as_reached() {
        let address = reserve_addresses(Ipv4Addr::new(127, 0, 0, 102), 1).unwrap()[0];
        let mut agent = Agent::new(Vec::new());
        assert!(!agent.listen(address, "broker-1".to_owned()).unwrap());
        assert_eq!(connect(address, "broker-1"), Ok(Ipv4Addr::LOCALHOST.into()));
        assert!(connect(address, "broker-2").unwrap_err().starts_with("another machine"));
        agent.handle(HostRequest::CloseListeners).unwrap();
        assert!(connect(address, "broker-1").is_err());
    }

    #[test]
    fn a_prefix_selects_the_nodes_of_one_cluster() {
        let root = tempfile::tempdir().unwrap();
        let nodes = root.path().join(NODES);
        for name in ["block-1.broker-1", "block-1.controller", "block-10.broker-1"] {
            fs::create_dir_all(nodes.join(name)).unwrap();
        }
        let mut agent = Agent::new(vec![root.path().to_owned(); 2]);
        agent.handle(HostRequest::Remove { prefix: "block-1.".to_owned() }).unwrap();
        assert_eq!(agent.entries(""), [nodes.join("block-10.broker-1")]);
    }
}
