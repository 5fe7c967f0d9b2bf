//! `ackmark bench-floor`: compares the log writer's performance with that of fio.

use std::path::PathBuf;

use clap::Args;

use crate::harness::components::floor;

use super::exit::{Exit, Failure};

/// Compare the log writer with fio on the same write pattern; the last line is `floor: PASS` or
/// `floor: SHORT (…)`
#[derive(Debug, Args)]
pub struct BenchFloorArguments {
    /// Directory for temporary files, on the disk to measure
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: PathBuf,
    /// Number of paired runs of ackmark and fio for each case; use at least 5
    #[arg(long, value_name = "N", default_value_t = 5)]
    pairs: usize,
}

/// Runs `ackmark bench-floor`.
pub fn run(arguments: &BenchFloorArguments) -> Result<Exit, Failure> {
    let data = super::directories::prepare_data("--data", &arguments.data)?;
    super::signals::exit_without_scratch()?;
    let bench = super::signals::giving_way(&data, || floor::run(&data, arguments.pairs))?
        .map_err(|error| Failure::usage(&error))?;
    super::print(&floor::render(&bench))?;
    super::sync_warnings::of_directory(&data);
    Ok(if bench.shortfalls().is_empty() { Exit::Done } else { Exit::Short })
}
