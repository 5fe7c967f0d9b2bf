//! `ackmark read-log`: reads a broker's log on the broker's host, so that a run on another host can
//! check it for data loss.

use std::path::PathBuf;

use clap::Args;

use crate::harness::runner::replica_log;

use super::exit::{Exit, Failure};

/// Read a log of a stopped or idle broker, for the data-loss check of a run on another host
#[derive(Debug, Args)]
pub struct ReadLogArguments {
    /// The broker's data directory
    #[arg(value_name = "DIR")]
    data_dir: PathBuf,
}

/// Runs `ackmark read-log`.
pub fn run(arguments: &ReadLogArguments) -> Result<Exit, Failure> {
    replica_log::answer(&arguments.data_dir).map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}
