//! A figure from its rounds, and the range in which another survey's figure is expected.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) use crate::analysis::statistics::biweight::ROUNDS_MIN;
use crate::analysis::statistics::biweight::biweight;
use crate::analysis::statistics::{in_quadrature, repeat_factor};

/// A figure whose range is wider than this factor is marked as uncertain. It is a convention
/// that `too_noisy` in `survey.json` follows.
pub(super) const SPAN_MAX: f64 = 3.0;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(super) struct Estimate {
    /// A biweight mean of rounds, a mean or a quantile.
    #[serde(rename = "median")]
    pub(super) value: f64,
    pub(super) range: Option<(f64, f64)>,
    pub(super) rounds: usize,
}

impl Estimate {
    /// Estimates a quantity that cannot be negative; its noise is taken as multiplicative.
    pub(super) fn of(rounds: &[Option<f64>]) -> Option<Estimate> {
        if rounds.iter().flatten().any(|value| *value <= 0.0) {
            return Some(Estimate::signed(rounds)?.map(|value| value.max(0.0)));
        }
        let logs: Vec<_> = rounds.iter().map(|value| value.map(f64::ln)).collect();
        Some(Estimate::signed(&logs)?.map(f64::exp))
    }

    /// `None` unless more than half of the rounds have a value: rounds lack one for a reason, so
    /// the rest would be a biased sample.
    fn signed(rounds: &[Option<f64>]) -> Option<Estimate> {
        let values: Vec<f64> =
            rounds.iter().flatten().copied().filter(|value| value.is_finite()).collect();
        if 2 * values.len() <= rounds.len() {
            return None;
        }
        let (value, range) = biweight(&values)?;
        Some(Estimate { value, range, rounds: values.len() })
    }

    /// A `mean` that counts every stall, with a range from the spread of the `parts` of its run.
    pub(super) fn of_mean(mean: f64, parts: &[f64]) -> Estimate {
        let factor = if parts.len() >= ROUNDS_MIN { repeat_factor(parts) } else { None };
        let range = factor.map(|factor| (mean / factor, mean * factor));
        Estimate { value: mean, range, rounds: parts.len() }
    }

    pub(super) fn map(self, change: impl Fn(f64) -> f64) -> Estimate {
        let range = self.range.map(|(low, high)| (change(low), change(high)));
        Estimate { value: change(self.value), range, ..self }
    }

    /// The ratio to an independent figure.
    pub(super) fn over(self, other: Estimate) -> Estimate {
        let value = self.value / other.value;
        let range = self.range.zip(other.range).map(|(own, theirs)| {
            let both =
                |a: f64, b: f64| in_quadrature((a / self.value).ln(), (b / other.value).ln()).exp();
            (value / both(own.0, theirs.1), value * both(own.1, theirs.0))
        });
        Estimate { value, range, rounds: self.rounds.min(other.rounds) }
    }

    /// With an independent error of ±`half_width`, a natural logarithm, in its range.
    pub(super) fn widened(self, half_width: f64) -> Estimate {
        let factor = |bound: f64| in_quadrature((bound / self.value).ln(), half_width).exp();
        let widen = |(low, high)| (self.value / factor(low), self.value * factor(high));
        match half_width > 0.0 && self.value > 0.0 {
            true => Estimate { range: self.range.map(widen), ..self },
            false => self,
        }
    }

    pub(super) fn is_too_noisy(&self) -> bool {
        self.range.is_some_and(|(low, high)| high > SPAN_MAX * low)
    }
}

/// Combines two figures round by round, so that what affected both cancels.
pub(super) fn paired(
    one: &[Option<f64>],
    other: &[Option<f64>],
    combine: impl Fn(f64, f64) -> f64,
) -> Vec<Option<f64>> {
    one.iter().zip(other).map(|(one, other)| Some(combine((*one)?, (*other)?))).collect()
}
