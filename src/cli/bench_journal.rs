//! `ackmark bench-journal`: measures ackmark's journal, which `make bench-journal` compares with
//! raft-engine.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::harness::components::journal;

/// Print how many synced 1 KiB appends per second the journal completes, spread over 1,000 logs
#[derive(Debug, Args)]
pub(super) struct BenchJournalArguments {
    /// Directory for the journal, which is created for the run and removed afterwards
    directory: PathBuf,
    /// Number of appends in flight
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u64).range(1..=65_536))]
    concurrency: u64,
    /// Measured time in seconds, after two seconds of warm-up
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

pub(super) fn run(arguments: &BenchJournalArguments) -> Result<Exit, Failure> {
    let BenchJournalArguments { directory, concurrency, seconds } = arguments;
    let rate = journal::run(directory, *concurrency, Duration::from_secs(*seconds))
        .map_err(|error| Failure::invalid(format!("{}: {error}", directory.display())))?;
    super::print(&format!("{rate:.0}\n"))?;
    Ok(Exit::Done)
}
