//! `ackmark bench-controller`: compares the controller's latency with the raw disk and loopback
//! latency of this machine.

use std::path::PathBuf;

use clap::Args;

use crate::harness::components::controller;

use super::exit::{Exit, Failure};

/// Compare the time of AlterPartition and of controller start-up with the raw disk and loopback
/// times; the last line is `controller: PASS` or `controller: SHORT (…)`
#[derive(Debug, Args)]
pub struct BenchControllerArguments {
    /// Directory for temporary files, on the disk to measure
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: PathBuf,
    /// Number of rounds; each round measures both the controller and the raw times
    #[arg(long, value_name = "N", default_value_t = 25)]
    rounds: usize,
}

/// Runs `ackmark bench-controller`.
pub fn run(arguments: &BenchControllerArguments) -> Result<Exit, Failure> {
    let data = super::directories::prepare_data("--data", &arguments.data)?;
    super::signals::exit_without_scratch()?;
    let executable = std::env::current_exe()
        .map_err(|error| Failure::invalid(format!("cannot find this program: {error}")))?;
    let bench = controller::run(&executable, &data, arguments.rounds)
        .map_err(|error| Failure::usage(&error))?;
    super::print(&controller::render(&bench))?;
    super::sync_warnings::of_directory(&data);
    Ok(if bench.shortfalls().is_empty() { Exit::Done } else { Exit::Short })
}
