//! Decides whether a step is attributed to a change of the environment, such as a new kernel, or to
//! the commits around it.

use super::series::{Series, Step, StepRange};

/// The fraction of a step's logarithm that another machine must show for the commits to be named as
/// its cause. The commits then explain more of the step than the environment does.
const SHARED_FRACTION_MIN: f64 = 0.5;

/// A step that coincides with no change of environment, and therefore points to the commits.
struct Witness {
    series: usize,
    ratio: f64,
    /// The start times of the runs that are clearly before and clearly after the step.
    period: (String, String),
}

/// Moves each step that coincides with a change of environment from its series' steps to that
/// change, unless another machine shows the step at the same time without any such change.
pub(super) fn attribute_steps(trends: &mut [Series]) {
    let mut witnesses = Vec::new();
    for (series, trend) in trends.iter().enumerate() {
        for (step, range) in trend.steps.iter().zip(&trend.step_ranges) {
            if nearest_change(trend, step, range).is_none() {
                witnesses.push(Witness { series, ratio: step.ratio, period: period(trend, range) });
            }
        }
    }
    for series in 0..trends.len() {
        let steps = std::mem::take(&mut trends[series].steps);
        let ranges = std::mem::take(&mut trends[series].step_ranges);
        for (step, range) in steps.into_iter().zip(ranges) {
            let is_witnessed =
                witnesses.iter().any(|witness| witness.shows(trends, series, &step, &range));
            let trend = &mut trends[series];
            match nearest_change(trend, &step, &range).filter(|_| !is_witnessed) {
                Some(change) => attribute(trend, change, step),
                None => {
                    trend.steps.push(step);
                    trend.step_ranges.push(range);
                }
            }
        }
    }
}

impl Witness {
    /// Returns whether this is `step`, a step of `trends[series]`, as seen on another machine.
    fn shows(&self, trends: &[Series], series: usize, step: &Step, range: &StepRange) -> bool {
        let (own, other) = (&trends[self.series], &trends[series]);
        if own.machine == other.machine || own.cell != other.cell || own.figure != other.figure {
            return false;
        }
        let (from, to) = period(&trends[series], range);
        let overlaps = from < self.period.1 && self.period.0 < to;
        overlaps && self.ratio.ln() / step.ratio.ln() >= SHARED_FRACTION_MIN
    }
}

/// Returns the index of the change of environment within `range` that is nearest to `step` and has
/// no step yet.
fn nearest_change(trend: &Series, step: &Step, range: &StepRange) -> Option<usize> {
    let changes = trend.environment_changes.iter().enumerate();
    let near = changes.filter(|(_, change)| {
        change.step.is_none() && (range.earliest..=range.latest).contains(&change.at)
    });
    near.min_by_key(|(_, change)| change.at.abs_diff(step.at)).map(|(index, _)| index)
}

/// Gives `step` to the change of environment with the index `change`, and moves it to that run.
fn attribute(trend: &mut Series, change: usize, step: Step) {
    let at = trend.environment_changes[change].at;
    let before = (0..at).rfind(|index| !trend.reruns.contains(index)).unwrap_or(0);
    let [last_before, first_after] = [before, at].map(|index| trend.points[index].commit.clone());
    trend.environment_changes[change].step = Some(Step { at, last_before, first_after, ..step });
}

fn period(trend: &Series, range: &StepRange) -> (String, String) {
    let start = |at: usize| trend.points[at].started_at.clone();
    (start(range.preceding), start(range.latest))
}
