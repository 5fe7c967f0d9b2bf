//! Finds the changes in each series of a history: sudden steps, gradual drifts, and changes of
//! environment or settings.

use crate::analysis::compare::adapted;
use crate::analysis::compare::steal::Rise;
use crate::analysis::statistics::median::median;

use super::changes::{self, Change, SEGMENT_MIN, Stretch};
use super::entry::Entry;
use super::gate::Outcome;
use super::series::{
    self, Drift, EnvironmentChange, Joining, Series, SettingChange, Step, StepRange,
};
use super::{blame, environment, settings};

/// Returns the tracked series of `runs` with their changes, in the order in which they first
/// appear. Each machine and each combination of settings has its own series, except for the
/// differences in `joining`.
pub(crate) fn of(runs: &[Entry], same_within: f64, joining: Joining) -> Vec<Series> {
    let analysed = |(mut trend, runs): (Series, Vec<&Entry>)| {
        let (reruns, counted): (Vec<usize>, Vec<usize>) =
            (0..runs.len()).partition(|&at| runs[at].is_rerun());
        trend.reruns = reruns;
        let has_failed = |run: &Entry| {
            run.has_failed(&trend.cell, &trend.figure)
                || run.awaits_acceptance() && run.outcome == Some(Outcome::NotCompared)
        };
        trend.failures = (0..runs.len()).filter(|&at| has_failed(runs[at])).collect();
        trend.mark_environment(&runs, &counted);
        let digests = trend.digests(&runs, &counted);
        trend.mark_settings(&runs, &counted, &digests, joining.any_settings);
        for part in trend.parts(&counted, &digests, joining.any_settings) {
            trend.analyse(&runs, &part, same_within);
        }
        trend
    };
    let mut trends: Vec<Series> =
        series::collect(runs, joining).into_iter().map(analysed).collect();
    blame::attribute_steps(&mut trends);
    trends
}

// In these methods, `runs` has the run of each point, `counted` has the indexes of the points that
// are not reruns, and `digests` is the result of `Series::digests`.
impl Series {
    fn mark_environment(&mut self, runs: &[&Entry], counted: &[usize]) {
        let counted_runs: Vec<&Entry> = counted.iter().map(|&at| runs[at]).collect();
        self.environment_changes = environment::changes(&counted_runs)
            .into_iter()
            .map(|(index, what)| EnvironmentChange { at: counted[index], what, step: None })
            .collect();
        self.machine_facts = runs.last().map(|run| run.machine_facts.clone()).unwrap_or_default();
    }

    fn mark_settings(
        &mut self,
        runs: &[&Entry],
        counted: &[usize],
        digests: &[&str],
        is_allowed: bool,
    ) {
        // Settings that keep alternating, as those of a matrix's jobs do, would mark every run.
        let is_marked = !environment::alternates(digests);
        for (pair, digests) in counted.windows(2).zip(digests.windows(2)) {
            let (earlier, later) = (runs[pair[0]], runs[pair[1]]);
            let is_revised =
                earlier.revision().differs_from(later.revision()) && later.is_upgrade_of(earlier);
            if is_marked && digests[0] != digests[1] && !is_revised {
                let what = settings_change(earlier, later);
                self.setting_changes.push(SettingChange { at: pair[1], what, is_allowed });
            }
        }
        let first = runs[counted.first().copied().unwrap_or(0)];
        let last = runs[counted.last().copied().unwrap_or(0)];
        self.workload_settings.clone_from(&last.workload_settings);
        self.workload_settings.retain(|key, value| {
            first.workload_settings.get(key).is_none_or(|earlier| earlier == value)
        });
    }

    /// Returns the digest of the cell's settings at each counted point. A point keeps the digest of
    /// the one before it across an adaptation of `isr-cost` that does not affect this metric.
    fn digests<'a>(&self, runs: &[&'a Entry], counted: &[usize]) -> Vec<&'a str> {
        let Series { cell, figure, .. } = self;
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
    /// with one revision of the method and, unless `any_settings`, for each set of settings.
    fn parts(&self, counted: &[usize], digests: &[&str], any_settings: bool) -> Vec<Vec<usize>> {
        let mut keys = Vec::new();
        let mut parts: Vec<Vec<usize>> = Vec::new();
        for (&at, &digest) in counted.iter().zip(digests) {
            let period = self.method_changes.partition_point(|change| change.at <= at);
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
    fn analyse(&mut self, runs: &[&Entry], part: &[usize], same_within: f64) {
        let values: Vec<f64> = part.iter().map(|&at| self.points[at].value).collect();
        let found = changes::find(&values, same_within);
        for (change, bounds) in found.steps {
            let step = self.step(part, change);
            let steal = self.steal_rise(runs, part, change.at).filter(|_| step.is_worse);
            let range = StepRange { steal, ..range(self, part, bounds) };
            self.step_ranges.push(range);
            self.steps.push(step);
        }
        for stretch in found.stretches {
            let (first, last) = (part[stretch.runs.start], part[stretch.runs.end - 1]);
            let (before, after) = stretch.ends;
            if stretch.is_drift {
                let is_worse = (after > before) != self.bigger_is_better;
                self.drifts.push(Drift { first, last, before, after, is_worse });
            }
            self.stretches.push(Stretch { runs: first..last + 1, ..stretch });
        }
    }

    /// Returns the rise of CPU steal at the position `index` of `part`, if it rose there.
    fn steal_rise(&self, runs: &[&Entry], part: &[usize], index: usize) -> Option<Rise> {
        let stolen = |at: &usize| runs[*at].steal_percent(&self.cell);
        let before = median(part[..index].iter().rev().take(SEGMENT_MIN).filter_map(stolen));
        let after = median(part[index..].iter().take(SEGMENT_MIN).filter_map(stolen));
        Rise::between(before, after)
    }

    fn step(&self, part: &[usize], change: Change) -> Step {
        let commit = |index: usize| self.points[part[index]].commit.clone();
        Step {
            at: part[change.at],
            last_before: commit(change.at - 1),
            first_after: commit(change.at),
            before: change.before,
            after: change.after,
            ratio: change.ratio(),
            probability: change.probability,
            is_worse: (change.ratio() > 1.0) != self.bigger_is_better,
        }
    }
}

fn settings_change(earlier: &Entry, later: &Entry) -> String {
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
