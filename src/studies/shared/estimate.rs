//! Estimates a metric from its value in each round, with the range in which another survey's value
//! is expected.

use serde::{Deserialize, Serialize};

use crate::analysis::statistics::biweight::biweight;
use crate::analysis::statistics::in_quadrature;

/// An estimate is marked as too noisy if the top of its range (where another survey's value is
/// expected) exceeds the bottom by more than this factor. The value is a convention, and decides
/// `too_noisy` in `survey.json`.
const SPAN_MAX: f64 = 3.0;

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

    pub(crate) fn is_too_noisy(&self) -> bool {
        self.range.is_some_and(|(low, high)| high > SPAN_MAX * low)
    }
}
