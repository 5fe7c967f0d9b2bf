//! `ackmark workloads`, and the `--set` flag of every command that takes a workload.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::config::workload::Workload;
use crate::config::workload::input::{Input, InputError};
use crate::config::workload::overrides::Override;
use crate::config::workload::shipped::Shipped;

use super::exit::{Exit, Failure};

/// List the shipped workloads, or validate one workload and print it as TOML
#[derive(Debug, Args)]
pub struct WorkloadsArguments {
    /// A shipped workload, a workload file or omb:FILE.yaml
    #[arg(value_name = "WORKLOAD")]
    workload: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Debug, Args)]
pub(super) struct Overrides {
    /// Override a workload key, such as load.duration=30s or rate=1k/s,5k/s; an empty value removes
    /// it; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) set: Vec<Override>,
}

impl Overrides {
    /// The workload `name` with these overrides, and its TOML.
    pub(super) fn read(&self, name: &Path) -> Result<(Workload, String), Failure> {
        self.apply(Input::open(name))
    }

    /// As [`Overrides::read`], or the shipped workload `default` if none is named.
    pub(super) fn read_or(
        &self,
        name: Option<&Path>,
        default: &str,
    ) -> Result<(Workload, String), Failure> {
        self.apply(name.map_or_else(|| Input::shipped(default), Input::open))
    }

    fn apply(&self, input: Result<Input, InputError>) -> Result<(Workload, String), Failure> {
        input.and_then(|input| input.read(&self.set)).map_err(|error| Failure::usage(&error))
    }
}

/// `ackmark workloads`
pub fn run(arguments: &WorkloadsArguments) -> Result<Exit, Failure> {
    match &arguments.workload {
        Some(name) => {
            let (workload, text) = arguments.overrides.read(name)?;
            workload.notes.iter().for_each(|note| super::say(note));
            super::print(&text)?;
        }
        None if arguments.overrides.set.is_empty() => super::print(&list())?,
        None => return Err(Failure::unusable("--set needs a WORKLOAD".to_owned())),
    }
    Ok(Exit::Done)
}

fn list() -> String {
    let width = Shipped::all().map(|one| one.name.len()).max().unwrap_or(0);
    Shipped::all().map(|one| format!("{:width$}  {}\n", one.name, one.summary())).collect()
}
