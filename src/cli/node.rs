//! `ackmark controller` and `ackmark broker`: run one node, started either by a user or by `ackmark
//! run`.

use std::path::PathBuf;

use clap::Args;
use ipnet::IpNet;

use crate::cluster::node;
use crate::config::node::{BrokerConfig, ControllerConfig};
use crate::kafka::types::StorePlace;
use crate::runtime::engine::peers;

use super::directories::check_setting;
use super::exit::{Exit, Failure};
use super::link_delay::LinkDelays;

/// Run a controller until SIGTERM; prints {"listening":"ip:port"} once it accepts connections
#[derive(Debug, Args)]
pub struct NodeArguments {
    /// The controller's configuration file, in TOML
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Shut down cleanly when standard input closes
    #[arg(long)]
    stop_with_stdin: bool,
    #[command(flatten)]
    link_delays: LinkDelays,
    #[command(flatten)]
    peers: AllowedPeers,
}

/// Run a broker until SIGTERM; prints {"listening":"ip:port"} once it accepts connections
#[derive(Debug, Args)]
pub struct BrokerArguments {
    /// The broker's configuration file, in TOML
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Shut down cleanly when standard input closes
    #[arg(long)]
    stop_with_stdin: bool,
    #[command(flatten)]
    link_delays: LinkDelays,
    #[command(flatten)]
    peers: AllowedPeers,
}

// The hidden flag with which a run with `--hosts` names its machines to a node.
#[derive(Debug, Args)]
struct AllowedPeers {
    /// Accept connections only from these networks
    #[arg(long, hide = true, value_name = "IP/BITS")]
    allow_from: Vec<IpNet>,
}

impl AllowedPeers {
    fn install(&self) {
        if !self.allow_from.is_empty() {
            peers::allow_only(self.allow_from.clone());
        }
    }
}

/// Runs `ackmark controller`.
pub fn run_controller(arguments: &NodeArguments) -> Result<Exit, Failure> {
    let config =
        ControllerConfig::from_file(&arguments.config).map_err(|error| Failure::usage(&error))?;
    check_setting(&format!("{}: data_dir", arguments.config.display()), Some(&config.data_dir))?;
    arguments.peers.install();
    let _links = arguments.link_delays.install();
    node::controller::run(config, arguments.stop_with_stdin)
        .map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}

/// Runs `ackmark broker`.
pub fn run_broker(arguments: &BrokerArguments) -> Result<Exit, Failure> {
    let config =
        BrokerConfig::from_file(&arguments.config).map_err(|error| Failure::usage(&error))?;
    let file = arguments.config.display();
    check_setting(&format!("{file}: data_dir"), Some(&config.data_dir))?;
    check_setting(
        &format!("{file}: log.journal_directory"),
        config.storage.journal_directory.as_ref(),
    )?;
    if let Some(StorePlace::Folder(folder)) = &config.buckets {
        check_setting(&format!("{file}: remote_wal.buckets"), Some(folder))?;
    }
    arguments.peers.install();
    let _links = arguments.link_delays.install();
    node::broker::run(config, arguments.stop_with_stdin)
        .map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}
