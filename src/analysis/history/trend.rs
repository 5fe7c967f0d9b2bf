//! One metric's values over a history's runs (a series), with the changes found in them: sudden
//! steps, gradual drifts, and changes of environment or settings.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::analysis::compare::adapted;
use crate::analysis::compare::steal::Rise;
use crate::analysis::statistics::median::median;
use crate::runtime::measure::machine::Facts;

use super::changes::{self, Change, RUNS_MIN, SEGMENT_MIN, Stretch};
use super::run::Run;
use super::series::{self, Joining, Series, Step};
use super::{blame, environment, settings};

/// A series with the changes found in it, as `trend --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Trend {
    #[serde(flatten)]
    pub(super) series: Series,
    /// The range of runs in which each of the series' steps may lie.
    pub(super) step_ranges: Vec<StepRange>,
    pub(super) drifts: Vec<Drift>,
    pub(super) environment_changes: Vec<EnvironmentChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) setting_changes: Vec<SettingChange>,
    /// The indexes of the points that are reruns of older commits. No change is found in them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) reruns: Vec<usize>,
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

impl From<Series> for Trend {
    fn from(series: Series) -> Trend {
        let all: Vec<usize> = (0..series.points.len()).collect();
        let exact = |step: &Step| range(&series, &all, (step.at, step.at));
        Trend {
            step_ranges: series.steps.iter().map(exact).collect(),
            series,
            drifts: Vec::new(),
            environment_changes: Vec::new(),
            setting_changes: Vec::new(),
            reruns: Vec::new(),
            stretches: Vec::new(),
            settings: BTreeMap::new(),
            machine_facts: Facts::new(),
        }
    }
}

/// Returns the tracked series of `runs` with their changes, in the order in which they first
/// appear. Each machine and each combination of settings has its own series.
pub(crate) fn of(runs: &[Run], same_within: f64) -> Vec<Trend> {
    joined(runs, same_within, Joining::default())
}

/// Returns the series as [`of`] does, but continues them across the differences in `joining`.
pub(crate) fn joined(runs: &[Run], same_within: f64, joining: Joining) -> Vec<Trend> {
    let analysed = |(series, runs): (Series, Vec<&Run>)| {
        let mut trend = Trend::from(series);
        let (reruns, counted): (Vec<usize>, Vec<usize>) =
            (0..runs.len()).partition(|&at| runs[at].is_rerun());
        trend.reruns = reruns;
        trend.mark_environment(&runs, &counted);
        let digests = trend.digests(&runs, &counted);
        trend.mark_settings(&runs, &counted, &digests, joining.any_settings);
        for part in trend.parts(&counted, &digests, joining.any_settings) {
            trend.analyse(&runs, &part, same_within);
        }
        trend
    };
    let mut trends: Vec<Trend> = series::collect(runs, joining).into_iter().map(analysed).collect();
    blame::attribute_steps(&mut trends);
    trends
}

// In these methods, `runs` has the run of each point, `counted` has the indexes of the points that
// are not reruns, and `digests` is the result of `Trend::digests`.
impl Trend {
    /// Returns whether no step or drift was found.
    pub(super) fn is_steady(&self) -> bool {
        self.series.steps.is_empty()
            && self.drifts.is_empty()
            && self.environment_changes.iter().all(|change| change.step.is_none())
    }

    /// Returns whether the series has enough runs, besides reruns, to be searched for changes.
    pub(super) fn is_long_enough(&self) -> bool {
        self.series.points.len() - self.reruns.len() >= RUNS_MIN
    }

    fn mark_environment(&mut self, runs: &[&Run], counted: &[usize]) {
        let counted_runs: Vec<&Run> = counted.iter().map(|&at| runs[at]).collect();
        self.environment_changes = environment::changes(&counted_runs)
            .into_iter()
            .map(|(index, what)| EnvironmentChange { at: counted[index], what, step: None })
            .collect();
        self.machine_facts = runs.last().map(|run| run.machine_facts.clone()).unwrap_or_default();
    }

    fn mark_settings(
        &mut self,
        runs: &[&Run],
        counted: &[usize],
        digests: &[&str],
        is_allowed: bool,
    ) {
        // Settings that keep alternating, as those of a matrix's jobs do, would mark every run.
        let is_marked = !environment::alternates(digests);
        for (pair, digests) in counted.windows(2).zip(digests.windows(2)) {
            if is_marked && digests[0] != digests[1] {
                let what = settings_change(runs[pair[0]], runs[pair[1]]);
                self.setting_changes.push(SettingChange { at: pair[1], what, is_allowed });
            }
        }
        let first = runs[counted.first().copied().unwrap_or(0)];
        let last = runs[counted.last().copied().unwrap_or(0)];
        self.settings.clone_from(&last.workload_settings);
        self.settings.retain(|key, value| {
            first.workload_settings.get(key).is_none_or(|earlier| earlier == value)
        });
    }

    /// Returns the digest of the cell's settings at each counted point. A point keeps the digest of
    /// the one before it across an adaptation of `isr-cost` that does not affect this metric.
    fn digests<'a>(&self, runs: &[&'a Run], counted: &[usize]) -> Vec<&'a str> {
        let Series { cell, figure, .. } = &self.series;
        let is_unaffected = adapted::is_unaffected(cell, figure);
        let mut digests: Vec<&str> = Vec::new();
        for (index, &at) in counted.iter().enumerate() {
            let own = runs[at].cell(cell).map_or("", |cell| &cell.settings);
            let adapted = index
                .checked_sub(1)
                .filter(|&before| is_unaffected && runs[at].adapts(runs[counted[before]], cell));
            digests.push(adapted.map_or(own, |before| digests[before]));
        }
        digests
    }

    /// Divides the counted points into the parts that are searched separately: one for each period
    /// with one method (such as a log layout) and, unless `any_settings`, for each set of settings.
    fn parts(&self, counted: &[usize], digests: &[&str], any_settings: bool) -> Vec<Vec<usize>> {
        let mut keys = Vec::new();
        let mut parts: Vec<Vec<usize>> = Vec::new();
        for (&at, &digest) in counted.iter().zip(digests) {
            let period = self.series.method_changes.partition_point(|change| change.at <= at);
            let key = (period, if any_settings { "" } else { digest });
            match keys.iter().position(|known| *known == key) {
                Some(index) => parts[index].push(at),
                None => {
                    keys.push(key);
                    parts.push(vec![at]);
                }
            }
        }
        parts
    }

    /// Finds the steps and drifts in the points whose indexes are in `part`.
    fn analyse(&mut self, runs: &[&Run], part: &[usize], same_within: f64) {
        let values: Vec<f64> = part.iter().map(|&at| self.series.points[at].value).collect();
        let found = changes::analyse(&values, same_within);
        for (change, bounds) in found.steps {
            let step = self.step(part, change);
            let steal = self.steal_rise(runs, part, change.at).filter(|_| step.is_worse);
            self.step_ranges.push(StepRange { steal, ..range(&self.series, part, bounds) });
            self.series.steps.push(step);
        }
        for stretch in found.stretches {
            let (first, last) = (part[stretch.runs.start], part[stretch.runs.end - 1]);
            let (before, after) = stretch.ends;
            if stretch.is_drift {
                let is_worse = (after > before) != self.series.bigger_is_better;
                self.drifts.push(Drift { first, last, before, after, is_worse });
            }
            self.stretches.push(Stretch { runs: first..last + 1, ..stretch });
        }
    }

    /// Returns the rise of CPU steal at the position `index` of `part`, if it rose there.
    fn steal_rise(&self, runs: &[&Run], part: &[usize], index: usize) -> Option<Rise> {
        let stolen = |at: &usize| runs[*at].steal_percent(&self.series.cell);
        let before = median(part[..index].iter().rev().take(SEGMENT_MIN).filter_map(stolen));
        let after = median(part[index..].iter().take(SEGMENT_MIN).filter_map(stolen));
        Rise::between(before, after)
    }

    fn step(&self, part: &[usize], change: Change) -> Step {
        let commit = |index: usize| self.series.points[part[index]].commit.clone();
        Step {
            at: part[change.at],
            last_before: commit(change.at - 1),
            first_after: commit(change.at),
            before: change.before,
            after: change.after,
            ratio: change.ratio(),
            probability: change.probability,
            is_worse: (change.ratio() > 1.0) != self.series.bigger_is_better,
        }
    }
}

fn settings_change(earlier: &Run, later: &Run) -> String {
    let changed: Vec<String> = settings::changed(earlier, later)
        .iter()
        .map(|(key, before, after)| format!("{key} {before} -> {after}"))
        .collect();
    if changed.is_empty() {
        return "the history does not record which".to_owned();
    }
    changed.join("; ")
}

/// Builds the range of a step that lies from `earliest` to `latest`, which are positions in `part`.
fn range(series: &Series, part: &[usize], (earliest, latest): (usize, usize)) -> StepRange {
    let point = |index: usize| part.get(index).copied().unwrap_or(index);
    let commit =
        |at: usize| series.points.get(at).map(|point| point.commit.clone()).unwrap_or_default();
    let preceding = point(earliest.saturating_sub(1));
    StepRange {
        earliest: point(earliest),
        latest: point(latest),
        candidates: latest - earliest + 1,
        preceding,
        last_before: commit(preceding),
        first_after: commit(point(latest)),
        steal: None,
    }
}
