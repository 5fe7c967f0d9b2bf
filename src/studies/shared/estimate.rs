//! Estimates a metric from its value in each round, with the range in which another survey's value
//! is expected.

use std::f64::consts::FRAC_1_SQRT_2;

use serde::{Deserialize, Serialize};

pub(crate) use crate::analysis::statistics::biweight::ROUNDS_MIN;
use crate::analysis::statistics::biweight::biweight;
use crate::analysis::statistics::{in_quadrature, repeat_factor};

/// An estimate is marked as too noisy if the top of its range (where another survey's value is
/// expected) exceeds the bottom by more than this factor. The value is a convention, and decides
/// `too_noisy` in `survey.json`.
pub(crate) const SPAN_MAX: f64 = 3.0;
/// If there are too few rounds to compute a range, two values count as different only beyond this
/// factor. The value is a convention.
const FACTOR_WITHOUT_RANGE: f64 = 2.0;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Estimate {
    /// The estimated value. Depending on the metric, this is a biweight (outlier-resistant) mean of
    /// the rounds, a mean or a quantile.
    #[serde(rename = "median")]
    pub(crate) value: f64,
    /// The lower and the upper bound of the value's uncertainty; null if there were too few rounds
    /// to estimate it.
    pub(crate) range: Option<(f64, f64)>,
    /// The number of rounds, or of parts of one run, behind the value.
    pub(crate) rounds: usize,
}

impl Estimate {
    /// Estimates a quantity that cannot be negative; its noise is taken as multiplicative.
    pub(crate) fn of(rounds: &[Option<f64>]) -> Option<Estimate> {
        if rounds.iter().flatten().any(|value| *value <= 0.0) {
            return Some(Estimate::signed(rounds)?.map(|value| value.max(0.0)));
        }
        let logs: Vec<_> = rounds.iter().map(|value| value.map(f64::ln)).collect();
        Some(Estimate::signed(&logs)?.map(f64::exp))
    }

    /// Estimates a quantity of either sign. Returns `None` unless more than half of the rounds have
    /// a value: values are not missing at random, so the remaining ones would be a biased sample.
    fn signed(rounds: &[Option<f64>]) -> Option<Estimate> {
        let values: Vec<f64> =
            rounds.iter().flatten().copied().filter(|value| value.is_finite()).collect();
        if 2 * values.len() <= rounds.len() {
            return None;
        }
        let (value, range) = biweight(&values)?;
        Some(Estimate { value, range, rounds: values.len() })
    }

    /// Builds an estimate from a run's `mean`, which includes every stall. The range comes from the
    /// spread of the run's `parts`.
    pub(crate) fn of_mean(mean: f64, parts: &[f64]) -> Estimate {
        let factor = if parts.len() >= ROUNDS_MIN { repeat_factor(parts) } else { None };
        let range = factor.map(|factor| (mean / factor, mean * factor));
        Estimate { value: mean, range, rounds: parts.len() }
    }

    pub(crate) fn map(self, change: impl Fn(f64) -> f64) -> Estimate {
        let range = self.range.map(|(low, high)| (change(low), change(high)));
        Estimate { value: change(self.value), range, ..self }
    }

    /// Returns the ratio of this estimate to `other`, treating their errors as independent.
    pub(crate) fn over(self, other: Estimate) -> Estimate {
        let value = self.value / other.value;
        let range = self.range.zip(other.range).map(|(own, theirs)| {
            let both =
                |a: f64, b: f64| in_quadrature((a / self.value).ln(), (b / other.value).ln()).exp();
            (value / both(own.0, theirs.1), value * both(own.1, theirs.0))
        });
        Estimate { value, range, rounds: self.rounds.min(other.rounds) }
    }

    /// Widens the range by an independent error of ±`half_width`, which is on the scale of natural
    /// logarithms.
    pub(crate) fn widened(self, half_width: f64) -> Estimate {
        let factor = |bound: f64| in_quadrature((bound / self.value).ln(), half_width).exp();
        let widen = |(low, high)| (self.value / factor(low), self.value * factor(high));
        match half_width > 0.0 && self.value > 0.0 {
            true => Estimate { range: self.range.map(widen), ..self },
            false => self,
        }
    }

    pub(crate) fn is_too_noisy(&self) -> bool {
        self.spans_more_than(SPAN_MAX)
    }

    /// Returns whether the top of the range exceeds its bottom by more than `factor`.
    pub(crate) fn spans_more_than(&self, factor: f64) -> bool {
        self.range.is_some_and(|(low, high)| high > factor * low)
    }

    /// Returns the bounds of the true value of this estimate, which is a ratio of two measurements
    /// of one survey.
    pub(crate) fn ratio_bounds(self) -> (f64, f64) {
        // A range predicts another survey, so it has twice this survey's variance. Narrow it to
        // this survey's own.
        let own = |bound: f64| self.value * (bound / self.value).powf(FRAC_1_SQRT_2);
        match self.range {
            Some((low, high)) => (own(low), own(high)),
            None => (self.value / FACTOR_WITHOUT_RANGE, self.value * FACTOR_WITHOUT_RANGE),
        }
    }
}

/// Combines two series round by round, so that a disturbance that affected both cancels out.
pub(crate) fn paired(
    one: &[Option<f64>],
    other: &[Option<f64>],
    combine: impl Fn(f64, f64) -> f64,
) -> Vec<Option<f64>> {
    one.iter().zip(other).map(|(one, other)| Some(combine((*one)?, (*other)?))).collect()
}
