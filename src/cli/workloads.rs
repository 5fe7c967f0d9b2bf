//! `ackmark workloads`, and the `--set` flag of every command that takes a workload.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use clap::Args;

use crate::config::secrets;
use crate::config::workload::Workload;
use crate::config::workload::input::{Input, InputError};
use crate::config::workload::overrides::Override;
use crate::config::workload::shipped::Shipped;

use super::exit::{Exit, Failure};

/// The opening of the list on a terminal, for a newcomer who does not need a workload yet.
const MAIN_COMMANDS: &str = "`ackmark survey`, `ackmark isr-cost` and `ackmark gate --against` \
     need no workload.\nFor other questions, give one of these to `ackmark run`.\n";

/// The workloads that most users need, which are listed first.
const MOST_USED: [&str; 5] = ["default", "throughput", "isr-gate", "failover", "ci"];

/// The groups in which the other workloads are listed: each title with the name prefixes of its
/// members. A workload belongs to the first group that matches.
const GROUPS: [(&str, &[&str]); 10] = [
    ("Durability and storage", &["durability", "floor", "storage/", "backlog"]),
    ("Replication and the ISR", &["isr-", "hwm-", "fetch-", "heartbeat-", "premature-"]),
    ("Regression testing", &["ci-", "gate"]),
    (
        "Failures and recovery",
        &["failover", "last-replica", "quick-return", "unclean-", "rebuild", "rolling-"],
    ),
    ("Distance between zones", &["zone-"]),
    ("Scale", &["scale", "partitions", "engines", "driver-"]),
    ("Consumer groups", &["group-", "rebalance"]),
    ("Remote WAL", &["remote-wal", "s3"]),
    ("Beside Apache Kafka", &["vs-kafka/"]),
    ("Producers and consumers", &["idempotence", "keys", "sticky", "subscriptions"]),
];

/// List the shipped workloads, or validate one workload and print it as TOML
#[derive(Debug, Args)]
pub struct WorkloadsArguments {
    /// A shipped workload, a workload file or omb:FILE.yaml (OpenMessaging Benchmark); without one,
    /// the shipped workloads are listed
    #[arg(value_name = "WORKLOAD")]
    workload: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Debug, Args)]
pub(super) struct Overrides {
    /// Override a workload key, such as load.duration=30s or rate=1k/s,5k/s; an empty value removes
    /// the key; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) set: Vec<Override>,
}

impl Overrides {
    /// Loads the workload `name`, applies the overrides, and returns the workload with its TOML
    /// text.
    pub(super) fn read(&self, name: &Path) -> Result<(Workload, String), Failure> {
        self.apply(Input::open(name))
    }

    /// Works like [`Overrides::read`], but loads the shipped workload `default` if `name` is
    /// `None`.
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

/// Runs `ackmark workloads`.
pub fn run(arguments: &WorkloadsArguments) -> Result<Exit, Failure> {
    match &arguments.workload {
        Some(name) => match Shipped::set_named(name) {
            Some(members) => print_set(name, &members, &arguments.overrides)?,
            None => super::print(&validated(name, &arguments.overrides)?)?,
        },
        None if arguments.overrides.set.is_empty() => {
            super::print(&list(io::stdout().is_terminal()))?
        }
        None => return Err(Failure::unusable("--set needs a WORKLOAD".to_owned())),
    }
    Ok(Exit::Done)
}

/// Returns the TOML of the workload `name` without its secrets, and prints the notes from loading it
/// on standard error.
fn validated(name: &Path, overrides: &Overrides) -> Result<String, Failure> {
    let (workload, text) = overrides.read(name)?;
    if !workload.parts.is_empty() {
        let parts = Input::open(name).and_then(|input| input.parts(&overrides.set));
        parts.map_err(|error| Failure::usage(&error))?;
    }
    workload.notes.iter().for_each(|note| super::say(&note.to_string()));
    if let Some(open) = workload.differences.rule().unwaived() {
        super::say(&format!("The printed workload differs from its source: {}.", open.causes()));
    }
    Ok(secrets::masked_workload(&text))
}

/// Prints the TOML of each workload in the set `name`, below a comment line with the workload's own
/// name.
fn print_set(name: &Path, members: &[Shipped], overrides: &Overrides) -> Result<(), Failure> {
    let mut texts = Vec::new();
    for member in members {
        let text = validated(Path::new(member.name), overrides)?;
        texts.push(format!("# ==> {} <==\n{text}", member.name));
    }
    super::print(&texts.join("\n"))?;
    super::say(&format!(
        "{} stands for these {} workloads. A file holds only one: print it by its own name to save it.",
        name.display(),
        members.len()
    ));
    Ok(())
}

/// Returns the list of shipped workloads. Without `has_titles`, every line begins with a workload's
/// name, as scripts expect.
fn list(has_titles: bool) -> String {
    let width = Shipped::all().map(|one| one.name.len()).max().unwrap_or(0);
    let mut groups =
        vec![("Start here", MOST_USED.into_iter().filter_map(Shipped::find).collect::<Vec<_>>())];
    let mut others: Vec<_> = Shipped::all().filter(|one| !MOST_USED.contains(&one.name)).collect();
    for (title, starts) in GROUPS {
        let belongs = |one: &mut Shipped| starts.iter().any(|start| one.name.starts_with(start));
        groups.push((title, others.extract_if(.., belongs).collect()));
    }
    let indent = if has_titles { "  " } else { "" };
    let mut lines: Vec<String> = has_titles.then(|| MAIN_COMMANDS.to_owned()).into_iter().collect();
    for (title, members) in groups {
        lines.extend(has_titles.then(|| format!("\n{title}:\n")));
        lines.extend(
            members.iter().map(|one| format!("{indent}{:width$}  {}\n", one.name, one.summary())),
        );
    }
    // The list is taller than a terminal, so repeat its first group, which will have scrolled away.
    lines.extend(has_titles.then(|| format!("\nStart with one of: {}.\n", MOST_USED.join(", "))));
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_begins_with_five_and_has_every_workload_in_one_group() {
        let (plain, titled) = (list(false), list(true));
        let names: Vec<_> = plain.lines().filter_map(|line| line.split(' ').next()).collect();
        for one in Shipped::all() {
            assert!(names.contains(&one.name), "{} is in no group", one.name);
        }
        assert_eq!((&names[..5], names.len()), (&MOST_USED[..], Shipped::all().count()));
        let opening = format!("{MAIN_COMMANDS}\nStart here:\n  default ");
        assert!(titled.starts_with(&opening), "{titled}");
        assert!(
            GROUPS.iter().all(|(title, _)| titled.contains(&format!("{title}:\n  "))),
            "{titled}"
        );
    }
}
