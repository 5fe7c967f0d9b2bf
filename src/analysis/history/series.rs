//! Splits a history into series. A series holds one metric of one cell (combination of a workload's
//! settings) on one machine, run after run.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::{adapted, outages};

use super::changes::RUNS_MIN;
use super::entry::{Entry, Figure};
use super::run::Run;
use super::{environment, trend};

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

/// The values over time of one metric of one cell on one machine.
#[derive(Clone, Debug, PartialEq, Serialize)]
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
    /// The changes of measurement method (such as the log layout), oldest first. Steps are searched
    /// for between them, not across them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub method_changes: Vec<MethodChange>,
}

/// A change in how a cell was measured, such as its log layout or segment preparation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MethodChange {
    /// The index of the first run with the new method.
    pub at: usize,
    /// The old method.
    pub before: String,
    /// The new method.
    pub after: String,
}

impl Series {
    /// Returns whether the series has enough runs to be searched for changes.
    pub fn is_long_enough(&self) -> bool {
        self.points.len() >= RUNS_MIN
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

/// Returns the tracked series of `entries` with their steps, in the order in which they first
/// appear. The search is deterministic and ignores the seed.
pub fn of(entries: &[Entry], same_within: f64, _seed: u64) -> Vec<Series> {
    let runs: Vec<_> = entries.iter().cloned().map(Run::from).collect();
    trend::of(&runs, same_within).into_iter().map(|trend| trend.series).collect()
}

/// Returns the tracked series of `runs` without searching for steps, each with the run that every
/// point came from.
pub(super) fn collect(runs: &[Run], joining: Joining) -> Vec<(Series, Vec<&Run>)> {
    let machines = machines(runs, joining);
    let alternating = alternating_cells(runs, &machines);
    let mut all: Vec<(Series, Vec<&Run>)> = Vec::new();
    // The method of each series' latest run that is not a rerun.
    let mut methods: Vec<String> = Vec::new();
    for (run, machine) in runs.iter().zip(machines) {
        let entry = &run.entry;
        for cell in &entry.cells {
            let method = cell.method_text();
            let is_joined = joining.any_settings
                || joining.replaced_settings
                    && !alternating.contains(&(machine, cell.name.as_str()));
            let has_single_values = run.single_values.contains_key(&cell.name);
            let tracked = cell.figures.iter();
            for figure in tracked.filter(|figure| has_single_values || is_tracked(figure)) {
                let is_adapted = |sources: &[&Run]| {
                    adapted::is_unaffected(&cell.name, &figure.name)
                        && sources.last().is_some_and(|last| run.adapts(last, &cell.name))
                };
                let is_it = |(series, sources): &(Series, Vec<&Run>)| {
                    series.machine == machine
                        && series.cell == cell.name
                        && series.figure == figure.name
                        && (is_joined || series.settings == cell.settings || is_adapted(sources))
                };
                let point = Point {
                    started_at: entry.started_at.clone(),
                    commit: entry.commit.clone(),
                    version: entry.version.clone(),
                    value: figure.value,
                    interval: figure.interval,
                };
                let index = all.iter().position(is_it).unwrap_or(all.len());
                if index == all.len() {
                    methods.push(method.clone());
                    let series = Series {
                        machine: machine.to_owned(),
                        machine_name: String::new(),
                        cell: cell.name.clone(),
                        settings: cell.settings.clone(),
                        figure: figure.name.clone(),
                        unit: figure.unit.clone(),
                        bigger_is_better: figure.bigger_is_better,
                        points: Vec::new(),
                        steps: Vec::new(),
                        method_changes: Vec::new(),
                    };
                    all.push((series, Vec::new()));
                }
                let (series, sources) = &mut all[index];
                if methods[index] != method && !run.is_rerun() {
                    let before = std::mem::replace(&mut methods[index], method.clone());
                    series.method_changes.push(MethodChange {
                        at: series.points.len(),
                        before,
                        after: method.clone(),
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
fn machines(runs: &[Run], joining: Joining) -> Vec<&str> {
    let hosts = environment::hosts(&runs.iter().collect::<Vec<_>>());
    let digests = runs.iter().map(|run| if joining.any_environment { &runs[0] } else { run });
    let digests = digests.map(|run| run.entry.machine.as_str());
    digests.map(|digest| hosts.get(digest).copied().unwrap_or(digest)).collect()
}

/// Returns the machine and the name of each cell whose settings keep alternating.
fn alternating_cells<'a>(runs: &'a [Run], machines: &[&'a str]) -> BTreeSet<(&'a str, &'a str)> {
    let mut settings: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for (run, machine) in runs.iter().zip(machines).filter(|(run, _)| !run.is_rerun()) {
        for cell in &run.entry.cells {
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
