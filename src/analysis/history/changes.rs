//! Steps and drifts in a series of figures (spec/measurement.md M23).
//!
//! The series is split into constant and linear segments of its logarithm. A jump between two
//! segments is a step, and a linear segment is a drift.

use std::ops::Range;

use statrs::function::erf::erfc;

use super::noise;
use super::segments::{Fit, Segment};

/// The fewest runs that form a level; fewer are outliers. It is a plain choice.
pub const SEGMENT_MIN: usize = 4;

/// The fewest runs in which to search for a change. It is a plain choice.
pub const RUNS_MIN: usize = 10;

/// Largest [`Change::probability`] of a step that is reported. A plain choice: the conventional
/// 1 %.
pub const SIGNIFICANCE: f64 = 0.01;

/// The least rise of a drift that is reported, in standard errors. Fitted on `tests/benchmark.rs`.
const DRIFT_DEVIATIONS: f64 = 3.8;

/// A change of level.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Change {
    /// The first run at the new level.
    pub at: usize,
    /// Median of the runs since the previous change, or the end of their drift.
    pub before: f64,
    /// Median of the runs until the next change, or the start of their drift.
    pub after: f64,
    /// Approximate probability of such a step anywhere in a series without one.
    pub probability: f64,
}

impl Change {
    /// `after / before`.
    pub fn ratio(&self) -> f64 {
        self.after / self.before
    }
}

/// Consecutive runs at one level or on one slope.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Stretch {
    pub(crate) runs: Range<usize>,
    /// The fitted value at the first and at the last run.
    pub(crate) ends: (f64, f64),
    pub(crate) is_drift: bool,
}

/// What [`analyse`] finds.
#[derive(Debug, Default)]
pub(crate) struct Analysis {
    /// Each with the earliest and latest plausible [`Change::at`].
    pub(crate) steps: Vec<(Change, (usize, usize))>,
    pub(crate) stretches: Vec<Stretch>,
}

/// The steps in `values`, in order; those smaller than the share `same_within` are left out. None in
/// fewer than [`RUNS_MIN`] values. The search is deterministic and ignores the seed.
pub fn find(values: &[f64], same_within: f64, _seed: u64) -> Vec<Change> {
    analyse(values, same_within).steps.into_iter().map(|(change, _)| change).collect()
}

/// As [`find`], with the uncertainty of each position, and drifts.
pub(crate) fn analyse(values: &[f64], same_within: f64) -> Analysis {
    if values.len() < RUNS_MIN {
        return Analysis::default();
    }
    let logs = Vec::from_iter(values.iter().map(|value| value.max(f64::MIN_POSITIVE).ln()));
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
        // A line's rise has three times the variance of its end. A ramp is also held by its levels.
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

/// The middle value, or the mean of the two middle ones; NaN without values.
pub fn median(values: &[f64]) -> f64 {
    crate::analysis::statistics::median::median(values.iter().copied()).unwrap_or(f64::NAN)
}
