//! `ackmark read-log`: a broker's log read back on its own host, for an audit elsewhere.

use std::path::PathBuf;

use clap::Args;

use crate::harness::runner::replica_log;

use super::exit::{Exit, Failure};

/// Read a log of a stopped or idle broker for an audit on another host
#[derive(Debug, Args)]
pub struct ReadLogArguments {
    /// The broker's data directory
    #[arg(value_name = "DIR")]
    data_dir: PathBuf,
}

/// `ackmark read-log`
pub fn run(arguments: &ReadLogArguments) -> Result<Exit, Failure> {
    replica_log::answer(&arguments.data_dir).map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}
