//! Splits a history into series. A series holds one metric of one cell (combination of a workload's
//! settings) on one machine, run after run.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::steal::Rise;
use crate::analysis::compare::{adapted, outages};
use crate::runtime::measure::machine::Facts;

use super::changes::{RUNS_MIN, Stretch};
use super::entry::{Entry, Figure};
use super::environment;

/// The percentiles that are tracked over time. Higher percentiles of a short run are mostly noise,
/// and appear only in exports.
const TRACKED_PERCENTILES: [&str; 2] = ["p50", "p99"];

/// One run's value in a series.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Point {
    /// When the run began.
    pub started_at: String,
    /// The measured commit.
    pub commit: String,
    /// The version of ackmark.
    pub version: String,
    /// The metric's value, in the series' unit.
    pub value: f64,
    /// The value's 95 % confidence interval.
    pub interval: Option<(f64, f64)>,
}

/// A lasting change of a metric's value, with the commits between which it happened.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Step {
    /// The index of the first run after the step.
    pub at: usize,
    /// The last commit before the step.
    pub last_before: String,
    /// The first commit after the step.
    pub first_after: String,
    /// The median value before the step.
    pub before: f64,
    /// The median value after the step.
    pub after: f64,
    /// The value after the step divided by the value before it.
    pub ratio: f64,
    /// The p-value of the step.
    pub probability: f64,
    /// Whether the step made the metric worse.
    pub is_worse: bool,
}

/// The values over time of one metric of one cell on one machine, with the changes found in
/// them, as `trend --json` prints them.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Series {
    /// The digest that identifies the machine.
    pub machine: String,
    /// The machine's display name.
    pub machine_name: String,
    /// The name of the cell (combination of a workload's settings) in which the metric was
    /// measured.
    pub cell: String,
    /// The digest of the cell's settings, which distinguishes cells of the same name.
    pub settings: String,
    /// The metric's name, such as `acknowledged p50`.
    pub figure: String,
    /// The unit of the values: `ns` or `records/s`.
    pub unit: String,
    /// Whether a higher value is better.
    pub bigger_is_better: bool,
    /// The points, oldest first.
    pub points: Vec<Point>,
    /// The steps, oldest first.
    pub steps: Vec<Step>,
    /// The changes of the method's revision, oldest first. Steps are searched
    /// for between them, not across them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub method_changes: Vec<MethodChange>,
    /// The range of runs in which each of the series' steps may lie.
    pub(super) step_ranges: Vec<StepRange>,
    pub(super) drifts: Vec<Drift>,
    pub(super) environment_changes: Vec<EnvironmentChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) setting_changes: Vec<SettingChange>,
    /// The indexes of the points that are reruns of older commits. No change is found in them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) reruns: Vec<usize>,
    /// The indexes of the points at which the regression gate failed this metric, or failed the run
    /// because it could not be compared.
    #[serde(skip)]
    pub(super) failures: Vec<usize>,
    #[serde(skip)]
    pub(super) stretches: Vec<Stretch>,
    /// The workload's settings in the latest run, without those that changed within the series.
    #[serde(skip)]
    pub(super) workload_settings: BTreeMap<String, String>,
    /// The machine's facts in the latest run.
    #[serde(skip)]
    pub(super) machine_facts: Facts,
}

/// The range of runs in which a step lies, with 95 % confidence.
#[derive(Clone, Debug, Serialize)]
pub(super) struct StepRange {
    /// The lower and the upper bound of [`Step::at`].
    pub(super) earliest: usize,
    pub(super) latest: usize,
    /// The number of runs at which the step may lie.
    #[serde(skip)]
    pub(super) candidates: usize,
    /// The index of the last run that is clearly before the step.
    #[serde(skip)]
    pub(super) preceding: usize,
    /// The last commit that is clearly before the step.
    pub(super) last_before: String,
    /// The first commit that is clearly after the step.
    pub(super) first_after: String,
    /// The CPU steal before and after a step for the worse, if its rise may explain the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) steal: Option<Rise>,
}

/// A gradual change, for which no commit is named.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Drift {
    /// The indexes of the drift's first and last run.
    pub(super) first: usize,
    pub(super) last: usize,
    pub(super) before: f64,
    pub(super) after: f64,
    pub(super) is_worse: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct EnvironmentChange {
    /// The index of the first run in the new environment.
    pub(super) at: usize,
    pub(super) what: String,
    /// The step that is attributed to the change of environment. This step is not listed among the
    /// series' steps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<Step>,
}

/// A change of the workload's settings within a series.
#[derive(Clone, Debug, Serialize)]
pub(super) struct SettingChange {
    /// The index of the first run with the new settings.
    pub(super) at: usize,
    pub(super) what: String,
    /// Whether steps are searched for across the change, as under `--allow workload`.
    #[serde(skip)]
    pub(super) is_allowed: bool,
}

/// A change of the revision of the method that measured a series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MethodChange {
    /// The index of the first run with the new method.
    pub at: usize,
    /// The old revision, as in `run revision 2`.
    pub before: String,
    /// The new revision.
    pub after: String,
}

impl Series {
    /// Returns whether no step or drift was found.
    pub(super) fn is_steady(&self) -> bool {
        self.steps.is_empty()
            && self.drifts.is_empty()
            && self.environment_changes.iter().all(|change| change.step.is_none())
    }

    /// Returns whether the series has enough runs, besides reruns, to be searched for changes.
    pub(super) fn is_long_enough(&self) -> bool {
        self.points.len() - self.reruns.len() >= RUNS_MIN
    }
}

/// The differences between runs across which a series continues.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Joining {
    /// Whether the runs of all machines and clusters form one series.
    pub(crate) any_environment: bool,
    /// Whether cells of one name form one series, in which steps are searched for across changes of
    /// their settings.
    pub(crate) any_settings: bool,
    /// Whether a series continues when its settings are replaced, so that one chart shows the runs
    /// before and after. Settings that keep alternating, as in a job matrix, stay apart.
    pub(crate) replaced_settings: bool,
}

impl Joining {
    /// Joins the runs that the regression gate compares under `allow`.
    pub(crate) fn allowing(allow: &[Kind]) -> Joining {
        Joining {
            any_environment: allow.contains(&Kind::Environment),
            any_settings: allow.contains(&Kind::Workload),
            replaced_settings: false,
        }
    }
}

/// Returns the tracked series of `runs` without searching for steps, each with the run that every
/// point came from.
pub(super) fn collect(runs: &[Entry], joining: Joining) -> Vec<(Series, Vec<&Entry>)> {
    let machines = machines(runs, joining);
    let alternating = alternating_cells(runs, &machines);
    let mut all: Vec<(Series, Vec<&Entry>)> = Vec::new();
    for (run, machine) in runs.iter().zip(machines) {
        for cell in &run.cells {
            let is_joined = joining.any_settings
                || joining.replaced_settings
                    && !alternating.contains(&(machine, cell.name.as_str()));
            let has_single_values = run.single_values.contains_key(&cell.name);
            let tracked = cell.figures.iter();
            for figure in tracked.filter(|figure| has_single_values || is_tracked(figure)) {
                let is_adapted = |sources: &[&Entry]| {
                    adapted::is_unaffected(&cell.name, &figure.name)
                        && sources.last().is_some_and(|last| run.adapts(last, &cell.name))
                };
                let has_settings = |(series, sources): &(Series, Vec<&Entry>)| {
                    let has_scope =
                        sources.last().is_some_and(|last| run.has_linger_scope_of(last));
                    is_joined
                        || series.settings == cell.settings && has_scope
                        || is_adapted(sources)
                };
                // A revision may change the settings of an unchanged job.
                let is_revised = |(_, sources): &(Series, Vec<&Entry>)| {
                    sources.last().is_some_and(|last| {
                        last.revision().differs_from(run.revision()) && run.is_upgrade_of(last)
                    })
                };
                let is_metric = |(series, _): &(Series, Vec<&Entry>)| {
                    series.machine == machine
                        && series.cell == cell.name
                        && series.figure == figure.name
                };
                let point = Point {
                    started_at: run.started_at.clone(),
                    commit: run.commit.clone(),
                    version: run.version.clone(),
                    value: figure.value,
                    interval: figure.interval,
                };
                let index = (all.iter().position(|known| is_metric(known) && has_settings(known)))
                    .or_else(|| all.iter().rposition(|known| is_metric(known) && is_revised(known)))
                    .unwrap_or(all.len());
                if index == all.len() {
                    let series = Series {
                        machine: machine.to_owned(),
                        cell: cell.name.clone(),
                        settings: cell.settings.clone(),
                        figure: figure.name.clone(),
                        unit: figure.unit.clone(),
                        bigger_is_better: figure.bigger_is_better,
                        ..Series::default()
                    };
                    all.push((series, Vec::new()));
                }
                let (series, sources) = &mut all[index];
                let latest = sources.iter().rfind(|earlier| !earlier.is_rerun());
                let before = latest.map(|latest| latest.revision());
                if let Some(before) =
                    before.filter(|before| before.differs_from(run.revision()) && !run.is_rerun())
                {
                    series.settings.clone_from(&cell.settings);
                    series.method_changes.push(MethodChange {
                        at: series.points.len(),
                        before: before.to_string(),
                        after: run.revision().to_string(),
                    });
                }
                series.machine_name = run.place();
                series.points.push(point);
                sources.push(run);
            }
        }
    }
    all
}

/// Returns the digest of the machine to whose series each run belongs.
fn machines(runs: &[Entry], joining: Joining) -> Vec<&str> {
    let hosts = environment::hosts(&runs.iter().collect::<Vec<_>>());
    let digests = runs.iter().map(|run| if joining.any_environment { &runs[0] } else { run });
    let digests = digests.map(|run| run.machine.as_str());
    digests.map(|digest| hosts.get(digest).copied().unwrap_or(digest)).collect()
}

/// Returns the machine and the name of each cell whose settings keep alternating.
fn alternating_cells<'a>(runs: &'a [Entry], machines: &[&'a str]) -> BTreeSet<(&'a str, &'a str)> {
    let mut settings: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for (run, machine) in runs.iter().zip(machines).filter(|(run, _)| !run.is_rerun()) {
        for cell in &run.cells {
            settings.entry((*machine, cell.name.as_str())).or_default().push(&cell.settings);
        }
    }
    settings.retain(|_, digests| environment::alternates(digests));
    settings.into_keys().collect()
}

fn is_tracked(figure: &Figure) -> bool {
    figure.bigger_is_better
        || outages::split_name(&figure.name).is_some()
        || figure
            .name
            .rsplit(' ')
            .next()
            .is_some_and(|percentile| TRACKED_PERCENTILES.contains(&percentile))
}
