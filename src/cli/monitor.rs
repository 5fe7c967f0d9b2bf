//! `ackmark monitor`: the devices of a remote host, at the other end of an `ssh`.

use std::path::PathBuf;

use clap::Args;

use super::exit::{Exit, Failure};

/// Probe and sample this host's devices for a run that is driven from another
#[derive(Debug, Args)]
pub struct MonitorArguments {
    /// The run's folder in each data directory
    #[arg(value_name = "DIR", required = true)]
    folders: Vec<PathBuf>,
}

/// `ackmark monitor`
pub fn run(arguments: &MonitorArguments) -> Result<Exit, Failure> {
    // They are removed if the driver is lost.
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
