//! Loads the input of `gate` and `trend`: the result of one run, the latency results of a survey,
//! or the results of `isr-cost`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::analysis::compare::comparable::Kind;
use crate::analysis::history::entry::Entry;
use crate::analysis::report::words::escape_controls;
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::revision::Revision;
use crate::analysis::results::rule_costs::Variant;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::single_values::SingleValues;
use crate::runtime::measure::environment::OtherWork;
use crate::studies::isr_cost;
use crate::studies::shared::questions::cautions;
use crate::studies::shared::stored;

use super::exit::Failure;
use super::stored::{Stored, load_run, whole_survey};

/// The start of the names of the workloads in which `isr-cost` measures its long outage. Their
/// lengths differ from run to run, so their own metrics are neither recorded nor judged.
const LONG_OUTAGE_WORKLOADS: &str = "isr-cost-long-outage";

pub(super) struct Input {
    /// The kind of the stored result, as messages name it.
    pub(super) kind: &'static str,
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
    /// The values of each incident of an `isr-cost` run.
    pub(super) incidents: Vec<SingleValues>,
    /// The workload keys that the user set for an `isr-cost` run.
    pub(super) user_settings: BTreeMap<String, String>,
}

impl Input {
    /// Loads the input at `path`, and warns if its syncs may not have reached the disk.
    pub(super) fn load(path: &Path) -> Result<Input, Failure> {
        let loaded = Stored::load(path)?;
        let kind = loaded.kind();
        let (results, is_survey, capacity) = match loaded {
            Stored::IsrCost(record) => return Input::of_isr_cost(&record, path, kind),
            Stored::Run(result) => (vec![(path.to_owned(), *result)], false, None),
            Stored::Survey(record) | Stored::Share(record) => {
                let paths = record.latency_results(path);
                if paths.is_empty() {
                    return Err(no_results(path, &whole_survey(*record, path)?));
                }
                let capacity = record.capacity_figure().transpose();
                let capacity = capacity
                    .map_err(|why| Failure::invalid(format!("{}: {why}", path.display())))?;
                let results =
                    paths.into_iter().map(|path| load_run(&path).map(|result| (path, result)));
                (results.collect::<Result<Vec<_>, _>>()?, true, capacity)
            }
        };
        super::sync_warnings::of_results(path, results.iter().map(|(_, result)| result));
        Ok(Input {
            kind,
            results,
            is_survey,
            history: stored::NAME,
            capacity,
            incidents: Vec::new(),
            user_settings: BTreeMap::new(),
        })
    }

    /// Loads the results of an `isr-cost` run, keeping only the cells that ran under KIP-966's
    /// rules. The other cells are controls with a rule switched off, so their changes do not affect
    /// users.
    fn of_isr_cost(
        record: &isr_cost::stored::Record,
        path: &Path,
        kind: &'static str,
    ) -> Result<Input, Failure> {
        let incidents = record.incident_values();
        let (mut results, mut of_long_outage) = (Vec::new(), None);
        for path in record.result_paths(path) {
            let mut result = load_run(&path)?;
            if is_long_outage(&result) {
                of_long_outage.get_or_insert((path, result));
                continue;
            }
            // The injected delay, and not the machine, decides the values of a slower controller.
            if result.workload.name.starts_with(isr_cost::plan::SLOWER_WORKLOADS) {
                continue;
            }
            result.cells.retain(|cell| Variant::of(&cell.factors) == Some(Variant::Kip966));
            results.push((path, result));
        }
        let all = results.iter().chain(&of_long_outage).map(|(_, result)| result);
        super::sync_warnings::of_results(path, all);
        // A long outage that was measured alone needs a result for the machine's facts.
        if results.is_empty() && !incidents.is_empty() {
            results.extend(of_long_outage);
        }
        if results.is_empty() {
            return Err(Failure::unusable(format!("{}: names no results", path.display())));
        }
        Ok(Input {
            kind,
            results,
            is_survey: true,
            history: isr_cost::stored::NAME,
            capacity: None,
            incidents,
            user_settings: record.user_settings().clone(),
        })
    }

    pub(super) fn revision(&self) -> Revision {
        self.results[0].1.revision
    }

    pub(super) fn is_isr_cost(&self) -> bool {
        self.history == isr_cost::stored::NAME
    }

    /// Returns whether the cells of `results` are judged and recorded. They are not if `isr-cost`
    /// measured only its long outage.
    pub(super) fn has_cells(&self) -> bool {
        !(self.is_isr_cost() && self.results.iter().all(|(_, result)| is_long_outage(result)))
    }

    /// Describes what else used the disks or the CPUs on which the brokers ran. The brokers of an
    /// external cluster are themselves other processes, so nothing is known about such a cluster.
    pub(super) fn disturbances(&self) -> Vec<String> {
        let results = self.results.iter().map(|(_, result)| result);
        let results = results.filter(|result| !result.environment.measured_cluster().is_external());
        let work = results.clone().flat_map(|result| result.environment.other_work.items());
        let mut found: Vec<String> = work.map(OtherWork::describe).collect();
        // Each result of a survey repeats the work that was found before the first.
        found.sort_unstable();
        found.dedup();
        found.extend(cautions::disturbed(results.flat_map(|result| &result.cells), ""));
        found.iter_mut().for_each(escape_controls);
        found
    }

    /// Builds the history entry of the input, which was measured at `commit`.
    pub(super) fn run(&self, commit: &str, allow: &[Kind]) -> Result<Entry, Failure> {
        let mut runs = Vec::new();
        for (path, result) in &self.results {
            let (path, build) = (path.display(), &result.tool.build);
            if build != "release" && !allow.contains(&Kind::DebugBuild) {
                return Err(Failure::unusable(format!(
                    "{path}: measured by a {build} build, whose measurements are not valid; use \
                     a release build, or pass --allow debug-build"
                )));
            }
            let run = Entry::new(result, commit);
            runs.push(run.map_err(|error| Failure::invalid(format!("{path}: {error}")))?);
        }
        let run = if self.is_survey { Entry::joined(self.history, runs) } else { runs.pop() };
        let mut run = run.expect("an input has a result");
        if !self.has_cells() {
            run.remove_cells();
        }
        if self.is_isr_cost() {
            run.add_user_settings(&self.user_settings);
        }
        for values in &self.incidents {
            run.add_single_values(values);
        }
        if let Some(capacity) = &self.capacity {
            run = run.with_capacity(capacity);
        }
        run.disturbances = self.disturbances();
        run.escape_texts();
        Ok(run)
    }
}

fn is_long_outage(result: &RunResult) -> bool {
    result.workload.name.starts_with(LONG_OUTAGE_WORKLOADS)
}

fn no_results(path: &Path, survey: &stored::Survey) -> Failure {
    let why = match survey.foregone_reason() {
        Some(reason) => format!("its verdict was reached without running the load: {reason}"),
        None => "it ended before a workload completed, or --only selected none".to_owned(),
    };
    Failure::unusable(format!("{}: the survey has no latency results, as {why}", path.display()))
}
