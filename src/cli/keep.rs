//! `ackmark keep`: a node on another host, at the other end of an `ssh`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::config::units;
use crate::harness::deployment::child::keep::{Keeper, SILENCE_MAX};
use crate::harness::deployment::embedded::Placement;

use super::exit::{Exit, Failure};

/// Run a node whose file standard input begins with, and end it when that falls silent
#[derive(Debug, Args)]
pub struct KeepArguments {
    /// controller or broker
    role: String,
    /// Names the node's file and what it writes
    name: String,
    /// Holds all of the run on this host; removed if the last connection is lost
    #[arg(long, value_name = "DIR")]
    run: PathBuf,
    /// The node's own folder in it
    #[arg(long, value_name = "NAME")]
    folder: PathBuf,
    /// How long standard input may be silent
    #[arg(long, value_name = "TIME", value_parser = units::duration_from_str)]
    silence: Option<Duration>,
    /// Confine the node to its share of this host's cores
    #[arg(long, value_names = ["RANK", "BROKERS", "SHARDS"])]
    pin: Vec<u16>,
}

/// `ackmark keep`
pub fn run(arguments: &KeepArguments) -> Result<Exit, Failure> {
    let keeper = Keeper {
        executable: super::run::executable()?,
        role: arguments.role.clone(),
        name: arguments.name.clone(),
        run: arguments.run.clone(),
        folder: arguments.folder.clone(),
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
