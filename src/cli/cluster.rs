//! `ackmark cluster`: runs a local cluster in the foreground, for use with clients and admin
//! commands.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use clap::Args;

use crate::harness::deployment::kept::{LocalCluster, LocalClusterError, Node, Plan};

use super::exit::{Exit, Failure};
use super::signals;

/// The interval between checks whether a node has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Keep a cluster running on this machine until Ctrl-C
///
/// A new DIR gets an editable configuration file for each node. An existing cluster is restarted
/// with its data, and --brokers, --controllers and --port are ignored.
#[derive(Debug, Args)]
pub struct ClusterArguments {
    /// Directory for configuration files, logs and data
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Number of brokers of a new cluster
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    brokers: usize,
    /// Number of controllers of a new cluster: 1 or 3
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    controllers: usize,
    /// Port of broker 1; other brokers use the next ports, controllers start at PORT+100; 0 picks
    /// free ports
    #[arg(long, value_name = "PORT", default_value_t = 9092)]
    port: u16,
}

/// Runs `ackmark cluster`.
pub fn run(arguments: &ClusterArguments) -> Result<Exit, Failure> {
    let stop = signals::stop_flag()?;
    let plan = Plan {
        executable: super::run::executable()?,
        folder: arguments.folder.clone(),
        brokers: arguments.brokers,
        controllers: arguments.controllers,
        port: arguments.port,
    };
    let failed = |error| match error {
        LocalClusterError::Child(_) => Failure::failed(&error),
        _ => Failure::usage(&error),
    };
    let mut cluster = LocalCluster::start(&plan).map_err(failed)?;
    super::print(&list(cluster.nodes()))?;
    if crate::runtime::engine::uring::is_denied() {
        super::say("io_uring is denied here, so the brokers run on engine epoll");
    }
    cluster.await_served(&stop, &mut super::say).map_err(failed)?;
    if !stop.load(Ordering::Relaxed) {
        super::print(&ready_message(cluster.nodes()))?;
    }
    while !stop.load(Ordering::Relaxed) {
        for (node, error) in cluster.take_ended() {
            super::say(&format!("{error}\n{}", how_to_start(&node)));
        }
        thread::sleep(POLL_INTERVAL);
    }
    let complaints: Vec<String> = cluster.stop().iter().map(ToString::to_string).collect();
    if complaints.is_empty() {
        Ok(Exit::Done)
    } else {
        Err(Failure::invalid(complaints.join("\n")))
    }
}

fn list(nodes: &[Node]) -> String {
    let line = |node: &Node| {
        format!("{:<15}{:<17}pid {}\n", node.name(), node.address.to_string(), node.pid())
    };
    nodes.iter().map(line).collect()
}

/// Returns the `ready:` line with the bootstrap address, which is printed once the brokers serve
/// clients.
fn ready_message(nodes: &[Node]) -> String {
    let first = nodes.iter().find(|node| node.role == "broker");
    let invite =
        |first: &Node| format!("ready: --bootstrap {}; Ctrl-C stops all nodes\n", first.address);
    first.map(invite).unwrap_or_default()
}

fn how_to_start(node: &Node) -> String {
    format!("to start it again: ackmark {} --config {}", node.role, node.file.display())
}
