//! Detects steps and drifts in one metric's series of values (spec/measurement.md M23).
//!
//! The logarithm of the series is split into constant and linear segments. A jump between two
//! segments is a step, and a linear segment is a drift.

use std::ops::Range;

use statrs::function::erf::erfc;

use super::noise;
use super::segments::{Fit, Segment};

/// The minimum number of runs in a segment. A shorter excursion is treated as outliers.
pub const SEGMENT_MIN: usize = 4;

/// The minimum number of runs in which a change is searched for.
pub const RUNS_MIN: usize = 10;

/// The largest [`Change::probability`] of a step that is reported, which is the conventional 1 %.
pub const SIGNIFICANCE: f64 = 0.01;

/// The smallest total change of a drift that is reported, in standard errors. The value was tuned
/// on `tests/benchmark.rs`.
const DRIFT_DEVIATIONS: f64 = 3.8;

/// A step: a lasting change of a metric's value from one run to the next.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Change {
    /// The index of the first run after the step.
    pub at: usize,
    /// The median of the runs since the previous step or, if they drift, the fitted value at their
    /// end.
    pub before: f64,
    /// The median of the runs until the next step or, if they drift, the fitted value at their
    /// start.
    pub after: f64,
    /// The approximate probability of finding such a step anywhere in a series that has none.
    pub probability: f64,
}

impl Change {
    /// Returns `after` divided by `before`.
    pub fn ratio(&self) -> f64 {
        self.after / self.before
    }
}

/// Consecutive runs that lie on one constant or linear segment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Stretch {
    pub(crate) runs: Range<usize>,
    /// The fitted value at the first and at the last run.
    pub(crate) ends: (f64, f64),
    pub(crate) is_drift: bool,
}

/// The steps and stretches that were found in a series.
#[derive(Debug, Default)]
pub(crate) struct Analysis {
    /// The steps, each with the earliest and the latest plausible [`Change::at`].
    pub(crate) steps: Vec<(Change, (usize, usize))>,
    pub(crate) stretches: Vec<Stretch>,
}

/// Returns the steps in `values`, in order, leaving out those smaller than the fraction
/// `same_within`.
///
/// The result also has the uncertainty of each step's position, and the drifts. A series of fewer
/// than [`RUNS_MIN`] values has neither steps nor drifts.
pub(crate) fn find(values: &[f64], same_within: f64) -> Analysis {
    if values.len() < RUNS_MIN {
        return Analysis::default();
    }
    let logs: Vec<_> = values.iter().map(|value| value.max(f64::MIN_POSITIVE).ln()).collect();
    let (values, fit) = match noise::in_one_mode(&logs) {
        Some(logs) => (logs.iter().map(|log| log.exp()).collect(), Fit::of(&logs)),
        None => (values.to_vec(), Fit::of(&logs)),
    };
    let matters = |from: f64, to: f64| (to / from).ln().abs() >= same_within.ln_1p();
    let level = |segment: &Segment, run: f64| match segment.slope {
        Some(_) => segment.at(run).exp(),
        None => median(&values[segment.runs.clone()]),
    };
    let step = |pair: &[Segment]| {
        let (old, new) = (&pair[0], &pair[1]);
        let at = new.runs.start;
        let between = at as f64 - 0.5;
        let error = (fit.end_variance(old) + fit.end_variance(new)).sqrt();
        let deviations = (new.at(between) - old.at(between)).abs() / error;
        // Bonferroni's correction for the choice of the position.
        let probability = (erfc(deviations / 2_f64.sqrt()) * values.len() as f64).min(1.0);
        let (before, after) = (level(old, between), level(new, between));
        (!new.is_joined && probability < SIGNIFICANCE && matters(before, after))
            .then(|| (Change { at, before, after, probability }, fit.position(old, new)))
    };
    let stretch = |segment: &Segment| {
        let runs = segment.runs.clone();
        let ends = (level(segment, runs.start as f64), level(segment, (runs.end - 1) as f64));
        // A slope counts as a drift only if its total rise clearly exceeds the noise. The rise has
        // three times the variance of the line's end point. A slope that continues the previous
        // segment without a jump is exempt from this test.
        let error = (3.0 * fit.end_variance(segment)).sqrt();
        let is_clear = segment.is_joined || (ends.1 / ends.0).ln().abs() > DRIFT_DEVIATIONS * error;
        Stretch {
            runs,
            ends,
            is_drift: segment.slope.is_some() && is_clear && matters(ends.0, ends.1),
        }
    };
    Analysis {
        steps: fit.segments.windows(2).filter_map(step).collect(),
        stretches: fit.segments.iter().map(stretch).collect(),
    }
}

/// Returns the median of `values`, or NaN if there are none.
pub fn median(values: &[f64]) -> f64 {
    crate::analysis::statistics::median::median(values.iter().copied()).unwrap_or(f64::NAN)
}
