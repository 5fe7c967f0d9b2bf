//! `ackmark trend`: adds results to a workload's history, and shows how its metrics changed over
//! time.

use std::cell::LazyCell;
use std::collections::btree_map::{self, BTreeMap};
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::analysis::history::entry::Entry;
use crate::analysis::history::export::Format;
use crate::analysis::history::file::HistoryFile;
use crate::analysis::history::series::Joining;
use crate::analysis::history::{file, mismatch, page, text, trend};
use crate::config::files::expand_home;

use super::commit::{self, Commit};
use super::compare::{self, Common};
use super::exit::{Exit, Failure};
use super::input::Input;

/// Add results to a history, and detect step changes and drift in their metrics
///
/// Each result is appended once to HISTORY/NAME.jsonl. Different hardware, clusters and settings
/// are analysed separately, unless --allow environment or --allow workload joins them. A new
/// kernel, firmware or mount option is marked on the same series.
#[derive(Debug, Args)]
#[command(mut_arg("seed", |seed| seed.help("Has no effect: trends are found without resampling")))]
pub struct TrendArguments {
    /// Results to add: run folders (results/NAME/TIME), result.json files, or the folders of a
    /// survey or an isr-cost run
    #[arg(value_name = "RESULT")]
    results: Vec<PathBuf>,
    /// Directory of the history files
    #[arg(long, value_name = "DIR", default_value = "results/history")]
    history: PathBuf,
    /// Workload whose history is shown; needed if the directory has several histories and no RESULT
    /// is given
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Commit to record with the results; by default the one checked out in the current directory,
    /// or else the one that the CI system names
    #[arg(long, value_name = "COMMIT")]
    commit: Option<String>,
    /// Write an HTML report with a chart of each metric to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Export the metrics to FILE for another tool; may be repeated. The formats github-smaller,
    /// github-bigger, bencher, bencher-v1 and prometheus export RESULT, or else the newest run; csv
    /// exports all runs
    #[arg(long, value_name = "FORMAT=FILE", value_parser = parse_export)]
    export: Vec<(Format, PathBuf)>,
    #[command(flatten)]
    common: Common,
}

fn parse_export(text: &str) -> Result<(Format, PathBuf), String> {
    let names = Format::ALL.map(Format::name).join(", ");
    let (name, file) = text
        .split_once('=')
        .filter(|(_, file)| !file.is_empty())
        .ok_or_else(|| format!("must be FORMAT=FILE with a format of {names}"))?;
    let format = Format::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name));
    Ok((format.ok_or_else(|| format!("{name}: must be one of {names}"))?, expand_home(file)))
}

/// Runs `ackmark trend`.
pub fn run(arguments: &TrendArguments) -> Result<Exit, Failure> {
    let added = add_results(arguments)?;
    let workload = workload(arguments, added.last().map(|entry| entry.workload.clone()))?;
    let path = file::path(&arguments.history, &workload).map_err(|error| Failure::usage(&error))?;
    let file::History { entries, complaints } =
        file::load(&path).map_err(|error| Failure::usage(&error))?;
    complaints.iter().for_each(|complaint| super::say(&format!("ackmark: {complaint}")));
    if entries.is_empty() {
        let message = format!("{}: has no runs; name a result to add one", path.display());
        return Err(Failure { exit: Exit::Usage, message });
    }
    // Export the run that this command added. It need not be the history's newest, since a job that
    // began later may have been recorded first.
    let own = entries.iter().rposition(|entry| added.iter().any(|new| new.run_id == entry.run_id));
    for (format, target) in &arguments.export {
        let has_all_runs = *format == Format::Csv;
        let last = own.filter(|_| !has_all_runs).unwrap_or(entries.len() - 1);
        write(target, &format.write(&entries[..=last]))?;
    }
    // People see a series continue when its settings are replaced. In the JSON, programs find one
    // series for each digest of settings.
    let Common { same_within, allow, json, .. } = &arguments.common;
    let analysed = |replaced_settings: bool| {
        trend::of(&entries, *same_within, Joining { replaced_settings, ..Joining::allowing(allow) })
    };
    let trends = LazyCell::new(|| analysed(true));
    if let Some(target) = &arguments.html {
        write(target, &page::render(&workload, &entries[entries.len() - 1], &trends))?;
    }
    match json {
        true => compare::print_json(&analysed(false))?,
        false => super::print(&text::render(&workload, &trends))?,
    }
    Ok(Exit::Done)
}

fn add_results(arguments: &TrendArguments) -> Result<Vec<Entry>, Failure> {
    let mut added = Vec::new();
    if arguments.results.is_empty() {
        return Ok(added);
    }
    let (folder, allow) = (&arguments.history, &arguments.common.allow);
    let mut commit = Commit::find(arguments.commit.as_deref());
    let mut histories = BTreeMap::new();
    for path in &arguments.results {
        let mut run = Input::load(path)?.run(&commit.name, allow)?;
        added.push(run.clone());
        let history = match histories.entry(run.workload.clone()) {
            btree_map::Entry::Occupied(opened) => opened.into_mut(),
            btree_map::Entry::Vacant(place) => {
                let history = HistoryFile::open(folder, place.key());
                place.insert(history.map_err(|error| Failure::usage(&error))?)
            }
        };
        let earlier =
            history.runs_before(&mut run, |earlier, run| commit::descendant(earlier, run, allow));
        run.needs_acceptance = mismatch::loses_baseline(&earlier, &run, allow);
        let note = run.rerun_note();
        if !history.append(run).map_err(|error| Failure::failed(&error))? {
            super::say(&format!("{}: is in the history already", path.display()));
            continue;
        }
        commit.report_fallback();
        note.iter().for_each(|note| super::say(&format!("{}: {note}", path.display())));
    }
    Ok(added)
}

fn workload(arguments: &TrendArguments, added: Option<String>) -> Result<String, Failure> {
    if let Some(name) = arguments.workload.clone().or(added) {
        return Ok(name);
    }
    let folder = &arguments.history;
    let mut known = file::workloads(folder).map_err(|error| Failure::usage(&error))?;
    let message = match known.len() {
        1 => return Ok(known.remove(0)),
        0 => format!("{}: has no history; name a result to start one", folder.display()),
        _ => format!("--workload is needed: {} has {}", folder.display(), known.join(", ")),
    };
    Err(Failure { exit: Exit::Usage, message })
}

fn write(file: &Path, text: &str) -> Result<(), Failure> {
    fs::write(file, text).map_err(|error| Failure {
        exit: Exit::Usage,
        message: format!("cannot write {}: {error}", file.display()),
    })
}
