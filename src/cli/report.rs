//! `ackmark report`: shows stored results as tables on the terminal, or as one HTML file.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::analysis::compare::{replication, systems, within};
use crate::analysis::report::bars::{self, Bar};
use crate::analysis::report::html::{self, Source};
use crate::analysis::report::{rebalance, scale, terminal};
use crate::analysis::results::folder::WriteError;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::{omb, percentiles};
use crate::runtime::measure::atomic_file;
use crate::studies::drive::shares::whole::{self, StoredShare};
use crate::studies::shared::need::Outcome;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::{page, questions, terminal_summary};

use super::exit::{Exit, Failure};
use super::stored::{Stored, whole_survey};

/// Show results as tables or as a self-contained HTML report
#[derive(Debug, Args)]
pub struct ReportArguments {
    /// Result folders (results/NAME/TIME) or result.json files. Given the survey folders of all
    /// shares of one load (drive --share), the report has the verdict on the total load: exit
    /// status 1 if it fails, 5 if it is inconclusive
    #[arg(value_name = "RESULT", required = true)]
    results: Vec<PathBuf>,

    /// After a survey's findings, print the tables of each workload that it ran
    #[arg(long, conflicts_with_all = ["html", "hgrm", "omb", "bars"])]
    details: bool,

    /// Write a self-contained HTML report to this file instead of printing tables; - means standard
    /// output
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Export each latency distribution of one result as DIR/cell-NNN-KIND.hgrm, in HdrHistogram's
    /// percentile format and in microseconds
    #[arg(long, value_name = "DIR", conflicts_with = "html")]
    hgrm: Option<PathBuf>,

    /// Export one result in the OpenMessaging Benchmark's format, as DIR/cell-NNN-omb.json
    #[arg(long, value_name = "DIR", conflicts_with_all = ["html", "hgrm"])]
    omb: Option<PathBuf>,

    /// Check the results against the ackmark project's own performance targets instead of printing
    /// tables
    #[arg(long, conflicts_with_all = ["html", "hgrm", "omb"])]
    bars: bool,
}

/// Runs `ackmark report`.
pub fn run(arguments: &ReportArguments) -> Result<Exit, Failure> {
    let paths = &arguments.results;
    let loaded: Vec<_> = paths.iter().map(|path| Stored::load(path)).collect();
    let flag = flag_for_workloads(arguments);
    if flag.is_none() && loaded.iter().any(|stored| matches!(stored, Ok(Stored::Share(_)))) {
        return report_shares(&load_shares(paths, loaded)?, arguments);
    }
    let is_alone = flag.is_none() && paths.len() == 1;
    let mut results = Vec::new();
    for (path, stored) in paths.iter().zip(loaded) {
        match stored? {
            Stored::Run(result) => results.push(*result),
            Stored::Survey(record) if is_alone => {
                return report_survey(&whole_survey(*record, path)?, arguments);
            }
            Stored::IsrCost(record) if is_alone => {
                return super::isr_cost::report(*record, path, arguments.html.as_deref());
            }
            other => return Err(refusal(path, &other, flag)),
        }
    }
    report_runs(&results, arguments)
}

/// Returns the flag among `arguments` that applies only to the results of workloads, if any.
fn flag_for_workloads(arguments: &ReportArguments) -> Option<&'static str> {
    let flags = [
        ("--hgrm", arguments.hgrm.is_some()),
        ("--omb", arguments.omb.is_some()),
        ("--bars", arguments.bars),
    ];
    flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
}

/// Explains why the result at `path` cannot be reported with `flag` or, without one, together with
/// other results.
fn refusal(path: &Path, stored: &Stored, flag: Option<&str>) -> Failure {
    let reason = match flag {
        Some(flag) => format!("but {flag} takes the result of a workload (results/NAME/TIME)"),
        None => "which must be reported alone; `ackmark compare` shows two side by side".to_owned(),
    };
    Failure::unusable(format!("{} is {}, {reason}", path.display(), stored.kind()))
}

/// Prints or exports the `results` of workloads, or writes their HTML report.
fn report_runs(results: &[RunResult], arguments: &ReportArguments) -> Result<Exit, Failure> {
    if let Some(folder) = &arguments.hgrm {
        return write_cells("--hgrm", "distributions", folder, results, percentiles::write);
    }
    if let Some(folder) = &arguments.omb {
        return write_cells("--omb", "cells", folder, results, omb::write);
    }
    if arguments.bars {
        super::print(&bars::table(&results.iter().flat_map(bars_of).collect::<Vec<_>>()))?;
        return Ok(Exit::Done);
    }
    let Some(file) = &arguments.html else {
        let events =
            Some(terminal::events(results)).filter(|table| results.len() > 1 && !table.is_empty());
        let tables: Vec<_> = events.into_iter().chain(results.iter().map(on_terminal)).collect();
        super::print(&tables.join("\n"))?;
        return Ok(Exit::Done);
    };
    deliver(file, &page_of(&arguments.results, results))
}

/// Returns the HTML report of `results`, each labelled with its path from `paths`.
pub(super) fn page_of(paths: &[PathBuf], results: &[RunResult]) -> String {
    let names: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    let sources: Vec<Source<'_>> =
        names.iter().zip(results).map(|(name, result)| Source { name, result }).collect();
    html::render(&sources)
}

/// Prints a survey's summary and findings, or writes its HTML report.
fn report_survey(survey: &Survey, arguments: &ReportArguments) -> Result<Exit, Failure> {
    let summary = questions::answer(survey);
    if let Some(file) = &arguments.html {
        return deliver(file, &page::render(survey, &summary));
    }
    let mut parts = vec![
        terminal_summary::render(survey, &summary),
        terminal_summary::details(survey, &summary),
    ];
    parts.extend(workload_reports(survey, arguments.details));
    super::print(&parts.join("\n")).map(|()| Exit::Done)
}

/// Returns the tables of each workload of `survey` if `has_details` is set, and otherwise a line
/// that suggests `--details`.
fn workload_reports(survey: &Survey, has_details: bool) -> Vec<String> {
    if has_details || survey.results.is_empty() {
        return survey.results.iter().map(on_terminal).collect();
    }
    vec!["Add --details for the percentiles, stages and errors of each workload.\n".to_owned()]
}

/// Reports the verdict on a load that several `drive --share` processes sent together. If the
/// result of only one process was found, its own measurements follow the verdict.
fn report_shares(shares: &[StoredShare], arguments: &ReportArguments) -> Result<Exit, Failure> {
    let whole = whole::join(shares)
        .map_err(|error| Failure::unusable(format!("a share has a damaged histogram: {error}")))?;
    let summary = questions::answer(&whole);
    if let Some(file) = &arguments.html {
        deliver(file, &page::render(&whole, &summary))?;
    } else {
        let mut parts = vec![terminal_summary::render(&whole, &summary)];
        if let [StoredShare { survey, .. }] = shares {
            parts.push("The measurements below are those of this share alone.\n".to_owned());
            parts.push(terminal_summary::details(survey, &questions::answer(survey)));
            parts.extend(workload_reports(survey, arguments.details));
        } else if !whole.results.is_empty() {
            parts.push(terminal_summary::details(&whole, &summary));
            parts.extend(workload_reports(&whole, arguments.details));
        }
        super::print(&parts.join("\n"))?;
    }
    Ok(match summary.verdict.map(|verdict| verdict.outcome).unwrap_or_default() {
        Outcome::Holds => Exit::Done,
        Outcome::Fails => Exit::Short,
        Outcome::Inconclusive => Exit::Inconclusive,
    })
}

/// Returns the results of `drive --share` processes, given what was `loaded` from each of `paths`.
/// An absent or empty folder, which a killed process leaves, is reported and skipped.
fn load_shares(
    paths: &[PathBuf],
    loaded: Vec<Result<Stored, Failure>>,
) -> Result<Vec<StoredShare>, Failure> {
    let mut shares = Vec::new();
    for (path, stored) in paths.iter().zip(loaded) {
        if !path.exists() || path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
            super::say(&format!("{}: no share is stored there", path.display()));
            continue;
        }
        let survey = match stored? {
            Stored::Share(record) => whole_survey(*record, path)?,
            other => {
                return Err(Failure::unusable(format!(
                    "{} is {}, but must be a run with --share, like the others",
                    path.display(),
                    other.kind()
                )));
            }
        };
        let share = StoredShare::new(survey)
            .map_err(|problem| Failure::unusable(format!("{}: {problem}", path.display())))?;
        shares.push(share);
    }
    Ok(shares)
}

pub(super) fn deliver(file: &Path, page: &str) -> Result<Exit, Failure> {
    if file.as_os_str() == "-" {
        super::print(page)?;
    } else {
        write(file, page.as_bytes())?;
        super::say(&format!("report in {}", file.display()));
    }
    Ok(Exit::Done)
}

/// Exports one result into `folder` with `write`. Several results are refused, because each file is
/// named by the index of its cell (combination of settings), so their files would overwrite each
/// other.
fn write_cells(
    flag: &str,
    what: &str,
    folder: &Path,
    results: &[RunResult],
    write: fn(&Path, &RunResult) -> Result<usize, WriteError>,
) -> Result<Exit, Failure> {
    let [result] = results else {
        return Err(Failure::unusable(format!("{flag} takes one result, not {}", results.len())));
    };
    let count = write(folder, result).map_err(|error| Failure::usage(&error))?;
    super::say(&format!("{count} {what} in {}", folder.display()));
    Ok(Exit::Done)
}

/// The seed of the bootstrap resampling for comparisons between the cells of one run.
const SEED: u64 = 1;

/// Returns each performance target that applies to `result`, labelled with the workload's name.
fn bars_of(result: &RunResult) -> Vec<Bar> {
    let bars = rebalance::bars(&result.cells).into_iter().chain(replication::bars(result, SEED));
    let bars = bars.chain(scale::bars(result)).chain(systems::bars(result, SEED));
    let named = |bar: Bar| Bar { of: format!("{}: {}", result.workload.name, bar.of), ..bar };
    bars.map(named).collect()
}

/// Returns the whole terminal report of `result`.
pub fn on_terminal(result: &RunResult) -> String {
    with_comparisons(terminal::render(result), result)
}

/// Returns the short terminal report that ends a run.
pub(super) fn brief(result: &RunResult) -> String {
    with_comparisons(terminal::brief(result), result)
}

/// Appends to `text`, where they apply to `result`, the comparison of ackmark with Kafka and the
/// bounds on the latency that the min-ISR gate adds while every ISR is full.
fn with_comparisons(mut text: String, result: &RunResult) -> String {
    for part in [systems::text(result, SEED), within::text(result, SEED)] {
        if !part.is_empty() {
            text = format!("{text}\n{part}");
        }
    }
    text
}

/// Writes the HTML report `page` to `file`. The name must end in `.html` or `.htm`, so that a
/// mistyped command cannot overwrite a result.
fn write(file: &Path, page: &[u8]) -> Result<(), Failure> {
    let extension = file.extension().map(|extension| extension.to_string_lossy().to_lowercase());
    if !matches!(extension.as_deref(), Some("html" | "htm")) {
        let message = format!("--html {}: must end in .html or .htm, or be -", file.display());
        return Err(Failure::unusable(message));
    }
    atomic_file::replace(file, page)
        .map_err(|error| Failure::unusable(format!("cannot write {}: {error}", file.display())))
}
