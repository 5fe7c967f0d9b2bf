//! A history as series: one figure of one cell on one machine, run after run.

use serde::Serialize;

use crate::analysis::compare::{method, outages};

use super::changes::RUNS_MIN;
use super::entry::{Entry, Figure};
use super::run::Run;
use super::{environment, trend};

/// Figures that are followed over time. Deeper percentiles of a short run say more about its noise
/// than about its level; every export has them all.
const FOLLOWED: [&str; 2] = ["p50", "p99"];

/// One run's figure.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Point {
    /// When the run began.
    pub started_at: String,
    /// The measured commit.
    pub commit: String,
    /// The version of ackmark.
    pub version: String,
    /// The figure.
    pub value: f64,
    /// Its 95 % confidence interval.
    pub interval: Option<(f64, f64)>,
}

/// A change of level, with what changed.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Step {
    /// Index of the first run at the new level.
    pub at: usize,
    /// The last commit at the old level.
    pub last_before: String,
    /// The first commit at the new one.
    pub first_after: String,
    /// Median before.
    pub before: f64,
    /// Median after.
    pub after: f64,
    /// `after / before`.
    pub ratio: f64,
    /// The p-value of the step.
    pub probability: f64,
    /// Whether the new level is the worse one.
    pub is_worse: bool,
}

/// One figure of one cell on one machine.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Series {
    /// Tells machines apart.
    pub machine: String,
    /// The machine's display name.
    pub machine_name: String,
    /// The cell.
    pub cell: String,
    /// Tells cells of one name and different settings apart.
    pub settings: String,
    /// The figure's name, such as `acknowledged p50`.
    pub figure: String,
    /// `ns` or `records/s`.
    pub unit: String,
    /// Whether more is better.
    pub bigger_is_better: bool,
    /// The points, oldest first.
    pub points: Vec<Point>,
    /// The steps, oldest first.
    pub steps: Vec<Step>,
    /// The changes of method, oldest first. Steps are searched for between them, not across them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub method_changes: Vec<MethodChange>,
}

/// A change of log layout or segment preparation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MethodChange {
    /// Index of the first run with the new method.
    pub at: usize,
    /// The old method.
    pub before: String,
    /// The new one.
    pub after: String,
}

impl Series {
    /// Whether there are enough runs to look for changes.
    pub fn is_long_enough(&self) -> bool {
        self.points.len() >= RUNS_MIN
    }
}

/// The followed series of `entries`, in the order in which they first appear, with their steps. The
/// search is deterministic and ignores the seed.
pub fn of(entries: &[Entry], same_within: f64, _seed: u64) -> Vec<Series> {
    let runs = Vec::from_iter(entries.iter().cloned().map(Run::from));
    trend::of(&runs, same_within).into_iter().map(|trend| trend.series).collect()
}

/// The followed series without their steps, each with the run behind every point.
pub(super) fn collect(runs: &[Run]) -> Vec<(Series, Vec<&Run>)> {
    let hosts = environment::hosts(&Vec::from_iter(runs));
    let mut all: Vec<(Series, Vec<&Run>)> = Vec::new();
    // The latest of each series.
    let mut methods: Vec<&str> = Vec::new();
    for run in runs {
        let entry = &run.entry;
        let machine = hosts.get(entry.machine.as_str()).copied().unwrap_or(&entry.machine);
        for cell in &entry.cells {
            let method = cell.method.as_deref().unwrap_or(method::original(&cell.name));
            for figure in cell.figures.iter().filter(|figure| is_followed(figure)) {
                let is_it = |(series, _): &(Series, _)| {
                    series.machine == machine
                        && series.cell == cell.name
                        && series.settings == cell.settings
                        && series.figure == figure.name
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
                    methods.push(method);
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
                let before = std::mem::replace(&mut methods[index], method);
                if before != method {
                    series.method_changes.push(MethodChange {
                        at: series.points.len(),
                        before: before.to_owned(),
                        after: method.to_owned(),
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

fn is_followed(figure: &Figure) -> bool {
    figure.bigger_is_better
        || outages::split_name(&figure.name).is_some()
        || figure.name.rsplit(' ').next().is_some_and(|percentile| FOLLOWED.contains(&percentile))
}
