//! One metric's values over a history's runs (a series), with the changes found in them: sudden
//! steps, gradual drifts and changes of environment.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::analysis::compare::steal::Rise;
use crate::analysis::statistics::median::median;
use crate::runtime::measure::machine::Facts;

use super::changes::{self, Change, SEGMENT_MIN, Stretch};
use super::environment;
use super::run::Run;
use super::series::{self, Series, Step};

/// A series with the changes found in it, as `trend --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Trend {
    #[serde(flatten)]
    pub(super) series: Series,
    /// The range of runs in which each of the series' steps may lie.
    pub(super) step_ranges: Vec<StepRange>,
    pub(super) drifts: Vec<Drift>,
    pub(super) environment_changes: Vec<EnvironmentChange>,
    #[serde(skip)]
    pub(super) stretches: Vec<Stretch>,
    /// The workload's settings in the latest run, without those that changed within the series.
    #[serde(skip)]
    pub(super) settings: BTreeMap<String, String>,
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
    /// The step that coincides with the change of environment. This step is not listed among the
    /// series' steps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<Step>,
}

impl From<Series> for Trend {
    fn from(series: Series) -> Trend {
        Trend {
            step_ranges: series
                .steps
                .iter()
                .map(|step| range(&series, (step.at, step.at)))
                .collect(),
            series,
            drifts: Vec::new(),
            environment_changes: Vec::new(),
            stretches: Vec::new(),
            settings: BTreeMap::new(),
            machine_facts: Facts::new(),
        }
    }
}

/// Returns the tracked series of `runs` with their changes, in the order in which they first
/// appear.
pub(crate) fn of(runs: &[Run], same_within: f64) -> Vec<Trend> {
    let analysed = |(series, runs): (Series, Vec<&Run>)| {
        let mut trend = Trend::from(series);
        let marks = environment::changes(&runs).into_iter();
        trend.environment_changes =
            marks.map(|(at, what)| EnvironmentChange { at, what, step: None }).collect();
        trend.analyse(same_within);
        trend.mark_steal(&runs);
        if let Some((first, last)) = runs.first().zip(runs.last()) {
            trend.machine_facts.clone_from(&last.machine_facts);
            trend.settings.clone_from(&last.workload_settings);
            trend.settings.retain(|key, value| {
                first.workload_settings.get(key).is_none_or(|earlier| earlier == value)
            });
        }
        trend
    };
    series::collect(runs).into_iter().map(analysed).collect()
}

impl Trend {
    /// Returns whether no step or drift was found.
    pub(super) fn is_steady(&self) -> bool {
        self.series.steps.is_empty()
            && self.drifts.is_empty()
            && self.environment_changes.iter().all(|change| change.step.is_none())
    }

    /// Finds the series' steps and drifts. Runs that were measured by different methods (such as
    /// another log layout) are searched separately.
    fn analyse(&mut self, same_within: f64) {
        let values: Vec<_> = self.series.points.iter().map(|point| point.value).collect();
        let methods = self.series.method_changes.iter().map(|change| change.at);
        let ends: Vec<_> = [0].into_iter().chain(methods).chain([values.len()]).collect();
        for pair in ends.windows(2) {
            let from = pair[0];
            let found = changes::analyse(&values[from..pair[1]], same_within);
            for (change, (earliest, latest)) in found.steps {
                let change = Change { at: from + change.at, ..change };
                self.add_step(change, (from + earliest, from + latest));
            }
            for stretch in found.stretches {
                let runs = from + stretch.runs.start..from + stretch.runs.end;
                let (before, after) = stretch.ends;
                if stretch.is_drift {
                    let is_worse = (after > before) != self.series.bigger_is_better;
                    let (first, last) = (runs.start, runs.end - 1);
                    self.drifts.push(Drift { first, last, before, after, is_worse });
                }
                self.stretches.push(Stretch { runs, ..stretch });
            }
        }
    }

    /// Marks each step for the worse at which CPU steal rose. `runs` has the run of each point.
    fn mark_steal(&mut self, runs: &[&Run]) {
        let stolen = |run: &&Run| run.steal_percent(&self.series.cell);
        for (step, range) in self.series.steps.iter().zip(&mut self.step_ranges) {
            let before = median(runs[..step.at].iter().rev().take(SEGMENT_MIN).filter_map(stolen));
            let after = median(runs[step.at..].iter().take(SEGMENT_MIN).filter_map(stolen));
            range.steal = Rise::between(before, after).filter(|_| step.is_worse);
        }
    }

    fn add_step(&mut self, change: Change, (earliest, latest): (usize, usize)) {
        let series = &self.series;
        let step = |at: usize| Step {
            at,
            last_before: series.points[at - 1].commit.clone(),
            first_after: series.points[at].commit.clone(),
            before: change.before,
            after: change.after,
            ratio: change.ratio(),
            probability: change.probability,
            is_worse: (change.ratio() > 1.0) != series.bigger_is_better,
        };
        let marks = self.environment_changes.iter_mut();
        let near =
            marks.filter(|mark| mark.step.is_none() && (earliest..=latest).contains(&mark.at));
        if let Some(mark) = near.min_by_key(|mark| mark.at.abs_diff(change.at)) {
            mark.step = Some(step(mark.at));
            return;
        }
        let step = step(change.at);
        self.step_ranges.push(range(series, (earliest, latest)));
        self.series.steps.push(step);
    }
}

fn range(series: &Series, (earliest, latest): (usize, usize)) -> StepRange {
    let commit =
        |at: usize| series.points.get(at).map(|point| point.commit.clone()).unwrap_or_default();
    let (last_before, first_after) = (commit(earliest.saturating_sub(1)), commit(latest));
    StepRange { earliest, latest, last_before, first_after, steal: None }
}
