//! Loads the input of `gate` and `trend`: the result of one run, the latency results of a survey,
//! or the results of `isr-cost`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::analysis::compare::comparable::Kind;
use crate::analysis::history::run::Run;
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::rule_costs::Variant;
use crate::analysis::results::schema::RunResult;
use crate::survey::{self, isr_cost, stored};

use super::compare;
use super::exit::Failure;

/// The commit that is recorded outside a git checkout when `--commit` is not passed.
const UNKNOWN_COMMIT: &str = "unknown";

pub(super) struct Input {
    /// The results, each with its path. There is at least one.
    pub(super) results: Vec<(PathBuf, RunResult)>,
    /// Whether the input is a survey or an `isr-cost` run. The results of two such inputs are
    /// paired by workload name.
    pub(super) is_survey: bool,
    /// The name of the history file in which the results of a survey or an `isr-cost` run are
    /// recorded as one entry.
    history: &'static str,
    /// The capacity that a `--need max` search found, which is that search's only metric. `None`
    /// for other inputs.
    pub(super) capacity: Option<CapacityFigure>,
}

impl Input {
    pub(super) fn load(path: &Path) -> Result<Input, Failure> {
        if isr_cost::stored::is_isr_cost(path) {
            return Input::of_isr_cost(path);
        }
        let of_survey = survey::latency_results(path);
        let is_survey = of_survey.is_some();
        let paths = of_survey.unwrap_or_else(|| vec![path.to_owned()]);
        if paths.is_empty() {
            let survey = stored::Survey::load(path).map_err(|error| Failure::usage(&error))?;
            return Err(no_results(path, &survey));
        }
        let record = if is_survey { stored::Record::load(path).ok() } else { None };
        let capacity = record.and_then(|record| record.capacity_figure()).transpose();
        let capacity =
            capacity.map_err(|why| Failure::invalid(format!("{}: {why}", path.display())))?;
        let results =
            paths.into_iter().map(|path| compare::load(&path).map(|result| (path, result)));
        let results = results.collect::<Result<_, _>>()?;
        Ok(Input { results, is_survey, history: stored::NAME, capacity })
    }

    /// Loads the results of an `isr-cost` run, keeping only the cells that ran under KIP-966's
    /// rules. The other cells are controls with a rule switched off, so their changes do not affect
    /// users.
    fn of_isr_cost(path: &Path) -> Result<Input, Failure> {
        let record =
            isr_cost::stored::Record::load(path).map_err(|error| Failure::usage(&error))?;
        let mut results = Vec::new();
        for path in record.result_paths(path) {
            let mut result = compare::load(&path)?;
            result.cells.retain(|cell| Variant::of(&cell.factors) == Some(Variant::Kip966));
            results.push((path, result));
        }
        if results.is_empty() {
            return Err(Failure::unusable(format!("{}: names no results", path.display())));
        }
        Ok(Input { results, is_survey: true, history: isr_cost::stored::NAME, capacity: None })
    }

    /// Builds the input's history entry. `commit` defaults to the commit checked out in the current
    /// directory.
    pub(super) fn run(&self, commit: Option<&str>, allow: &[Kind]) -> Result<Run, Failure> {
        let commit = commit.map_or_else(commit_here, str::to_owned);
        let mut runs = Vec::new();
        for (path, result) in &self.results {
            let (path, build) = (path.display(), &result.tool.build);
            if build != "release" && !allow.contains(&Kind::DebugBuild) {
                return Err(Failure::unusable(format!(
                    "{path}: measured by a {build} build, whose measurements are not valid; use \
                     a release build, or pass --allow debug-build"
                )));
            }
            let run = Run::new(result, &commit);
            runs.push(run.map_err(|error| Failure::invalid(format!("{path}: {error}")))?);
        }
        let run = if self.is_survey { Run::joined(self.history, runs) } else { runs.pop() };
        let run = run.expect("an input has a result");
        Ok(match &self.capacity {
            Some(capacity) => run.with_capacity(capacity),
            None => run,
        })
    }
}

fn no_results(path: &Path, survey: &stored::Survey) -> Failure {
    let why = match survey.foregone_reason() {
        Some(reason) => format!("its verdict was reached without running the load: {reason}"),
        None => "it ended before a workload completed, or --only selected none".to_owned(),
    };
    Failure::unusable(format!("{}: the survey has no latency results, as {why}", path.display()))
}

/// Returns the commit checked out in the current directory, with the suffix `-dirty` if files were
/// modified.
fn commit_here() -> String {
    let output = Command::new("git")
        .args(["describe", "--always", "--abbrev=40", "--dirty", "--exclude=*"])
        .output();
    let text = output.ok().filter(|output| output.status.success()).map(|output| output.stdout);
    let text = text.and_then(|bytes| String::from_utf8(bytes).ok());
    let text = text.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
    text.unwrap_or_else(|| UNKNOWN_COMMIT.to_owned())
}
