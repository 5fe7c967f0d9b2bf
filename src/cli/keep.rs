//! `ackmark keep`: supervises one node on a remote host. A run with `--hosts` starts this command
//! over ssh.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ipnet::IpNet;

use crate::config::units;
use crate::harness::deployment::child::keep::{Keeper, SILENCE_MAX};
use crate::harness::deployment::embedded::Placement;

use super::exit::{Exit, Failure};

/// Run a node whose configuration arrives on standard input, and stop it when the heartbeats on
/// standard input cease
#[derive(Debug, Args)]
pub struct KeepArguments {
    /// Role of the node: controller or broker
    role: String,
    /// Name of the node, used for its configuration file and its output
    name: String,
    /// The run's folder on this host, which is removed if the last connection to the host is lost
    #[arg(long, value_name = "DIR")]
    run: PathBuf,
    /// The node's own subfolder of the run's folder
    #[arg(long, value_name = "NAME")]
    folder: PathBuf,
    /// Time without input after which the connection counts as lost; 15s unless set
    #[arg(long, value_name = "TIME", value_parser = units::duration_from_str)]
    silence: Option<Duration>,
    /// Pin the node to its part of this host's cores, given the broker's index on the host, the
    /// number of brokers there, and the shards of each
    #[arg(long, value_names = ["RANK", "BROKERS", "SHARDS"])]
    pin: Vec<u16>,
    /// Make the node accept connections only from these networks
    #[arg(long, value_name = "IP/BITS")]
    allow_from: Vec<IpNet>,
}

/// Runs `ackmark keep`.
pub fn run(arguments: &KeepArguments) -> Result<Exit, Failure> {
    let keeper = Keeper {
        executable: super::run::executable()?,
        role: arguments.role.clone(),
        name: arguments.name.clone(),
        run: arguments.run.clone(),
        folder: arguments.folder.clone(),
        allow_from: arguments.allow_from.clone(),
        silence_max: arguments.silence.unwrap_or(SILENCE_MAX),
    };
    let confined = match arguments.pin[..] {
        [rank, brokers, shards] => {
            let broker = (arguments.role == "broker").then_some(rank.into());
            Placement::confine_remote(broker, brokers.into(), shards.into())
        }
        _ => Ok(None),
    };
    let _confined = confined.map_err(|error| Failure::failed(&error))?;
    let status = keeper.keep().map_err(|error| Failure::failed(&error))?;
    Ok(Exit::AsNode(status))
}
