//! The flag that accepts differences between what was asked for and what runs.

use clap::Args;

#[derive(Debug, Args)]
pub(super) struct WaiveFlag {
    /// Accept these differences between what was asked for and what runs, separated by commas. A
    /// refusal gives their names, and the result's first line repeats them
    #[arg(long = "waive", value_name = "NAMES", value_delimiter = ',')]
    pub(super) names: Vec<String>,
}
