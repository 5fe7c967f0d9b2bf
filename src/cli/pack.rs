//! `ackmark pack`: compresses stored results, so that they are small enough for version control.

use std::path::PathBuf;

use clap::Args;

use crate::analysis::results::packed;

use super::exit::{Exit, Failure};

/// Compress stored results in place for version control: result.json becomes result.json.gz
///
/// Every command reads both forms. Any .hgrm files in a result's folder are removed, and `ackmark
/// report --hgrm DIR` recreates them.
#[derive(Debug, Args)]
pub struct PackArguments {
    /// Result folders (results/NAME/TIME) or result.json files
    #[arg(value_name = "RESULT", required = true)]
    results: Vec<PathBuf>,
}

/// Runs `ackmark pack`.
pub fn run(arguments: &PackArguments) -> Result<Exit, Failure> {
    for path in &arguments.results {
        match packed::pack(path).map_err(|error| Failure::usage(&error))? {
            Some(packed) => super::say(&format!(
                "packed in {}: {} bytes, down from {}",
                packed.file.display(),
                packed.bytes_after,
                packed.bytes_before,
            )),
            None => super::say(&format!("{}: is packed already", path.display())),
        }
    }
    Ok(Exit::Done)
}
