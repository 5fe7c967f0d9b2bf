//! `ackmark gate --history`: checks a result against the baseline of its workload's history.

use std::path::Path;

use clap::Args;

use crate::analysis::compare::comparable::{Kind, SLOWDOWN_KEY};
use crate::analysis::history::file::HistoryFile;
use crate::analysis::history::gate::{self, Options, Outcome};

use super::super::commit::{self, Commit};
use super::super::exit::{Exit, Failure};
use super::super::input::Input;
use super::super::{compare, print, say};
use super::GateArguments;

/// The flags that apply only with --history
#[derive(Debug, Args)]
#[group(id = "recording", conflicts_with_all = ["baseline", "against"])]
#[command(next_help_heading = "With --history")]
pub struct Arguments {
    /// Add the result to the history, as `trend` does; a regression does not become the baseline
    #[arg(long)]
    record: bool,
    /// Accept a change of the metrics, the workload or the cluster: record the result as the new
    /// baseline of what changed, and pass
    #[arg(long)]
    accept: bool,
    /// Exit with status 5 if the history has no comparable run, even on the first run, on a new
    /// machine or after an upgrade; --record still records the result
    #[arg(long)]
    require_baseline: bool,
    /// Number of results that this CI job checks, each with its own `gate` command; they then share
    /// the job's rate of false alarms
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u16).range(1..))]
    gates_in_job: u16,
    /// Commit to record with the result; by default the one checked out in the current directory,
    /// or else the one that the CI system names
    #[arg(long, value_name = "COMMIT")]
    commit: Option<String>,
}

pub(super) fn run(arguments: &GateArguments, folder: &Path, new: &Path) -> Result<Exit, Failure> {
    let Arguments { record, accept, require_baseline, gates_in_job, commit } = &arguments.recording;
    let (records, common) = (*record || *accept, &arguments.common);
    if !records && !folder.is_dir() {
        let folder = folder.display();
        let message = format!("--history {folder}: no such directory; --record creates it");
        return Err(Failure::unusable(message));
    }
    let mut input = Input::load(new)?;
    let has_cells = input.has_cells();
    for (_, result) in &mut input.results {
        if has_cells {
            super::check_sound("NEW", result)?;
        }
        if !records && common.allow.contains(&Kind::Slowdown) {
            for part in result.parts.values_mut().chain([&mut result.workload]) {
                part.load.remove(SLOWDOWN_KEY);
            }
        }
    }
    let mut commit = Commit::find(commit.as_deref());
    let mut run = input.run(&commit.name, &common.allow)?;
    run.accepted = *accept;
    let mut history =
        HistoryFile::open(folder, &run.workload).map_err(|error| Failure::usage(&error))?;
    let earlier = history
        .runs_before(&mut run, |earlier, run| commit::descendant(earlier, run, &common.allow));
    history.complaints.iter().for_each(|complaint| say(&format!("ackmark: {complaint}")));
    let options = Options {
        limits: super::limits(arguments),
        percentiles: &arguments.percentiles,
        allow: &common.allow,
        gates: usize::from(*gates_in_job),
    };
    let judgement = gate::judge(&earlier, &run, &options);
    // Print the regression gate's warnings on standard error only with `--json`, since the text
    // output already includes them.
    if common.json {
        for what in &run.disturbances {
            say(&format!("ackmark: warning: the run was disturbed: {what}"));
        }
        if let Some(warning) = judgement.warning() {
            say(&format!("ackmark: warning: no run in the history is comparable: {warning}"));
        }
    }
    if records
        && history.append(judgement.noted_in(run)).map_err(|error| Failure::failed(&error))?
    {
        commit.report_fallback();
    }
    match common.json {
        true => compare::print_json(&judgement)?,
        false => print(&judgement.text(super::detail(arguments)))?,
    }
    let needs_baseline = *require_baseline || judgement.has_lost_baseline();
    Ok(match judgement.decision {
        Outcome::Judged(decision) => super::exit(arguments, decision),
        Outcome::NotCompared if needs_baseline => Exit::Inconclusive,
        Outcome::NotCompared | Outcome::Accepted => Exit::Done,
    })
}
