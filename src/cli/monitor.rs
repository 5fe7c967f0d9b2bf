//! `ackmark monitor`: measures the disks of a remote host. A run with `--hosts` starts this command
//! over ssh.

use std::path::PathBuf;

use clap::Args;

use super::exit::{Exit, Failure};

/// Probe and sample this host's disks for a run that is controlled from another host
#[derive(Debug, Args)]
pub struct MonitorArguments {
    /// The run's folder in each data directory
    #[arg(value_name = "DIR", required = true)]
    folders: Vec<PathBuf>,
}

/// Runs `ackmark monitor`.
pub fn run(arguments: &MonitorArguments) -> Result<Exit, Failure> {
    // Accept only a run's own folders, because they are deleted if the connection to the run is
    // lost.
    let is_foreign = |folder: &&PathBuf| {
        !folder.file_name().unwrap_or_default().to_string_lossy().starts_with("ackmark-run-")
    };
    if let Some(folder) = arguments.folders.iter().find(is_foreign) {
        let problem = format!("{}: must be a run's folder, ackmark-run-ID", folder.display());
        return Err(Failure::usage(&std::io::Error::other(problem)));
    }
    crate::harness::deployment::monitor::serve(&arguments.folders)
        .map_err(|error| Failure::failed(&error))?;
    Ok(Exit::Done)
}
