//! A figure from its rounds: the median, and the range in which another survey's median is expected.
//!
//! The range is a 95 % prediction interval for that median, widened to include the rounds
//! themselves. The second part keeps it from shrinking to nothing on a machine that drifts.

use std::f64::consts::PI;

use serde::Serialize;
use statrs::distribution::{ContinuousCDF, StudentsT};

use crate::types::median::median;

/// Fewer rounds give no range.
pub(super) const ROUNDS_MIN: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Estimate {
    pub(super) median: f64,
    pub(super) range: Option<(f64, f64)>,
    pub(super) rounds: usize,
}

impl Estimate {
    /// Of a quantity that cannot be negative; its noise is taken as multiplicative.
    pub(super) fn of(rounds: &[Option<f64>]) -> Option<Estimate> {
        if rounds.iter().flatten().any(|value| *value <= 0.0) {
            return Some(Estimate::signed(rounds)?.map(|value| value.max(0.0)));
        }
        let logs: Vec<_> = rounds.iter().map(|value| value.map(f64::ln)).collect();
        Some(Estimate::signed(&logs)?.map(f64::exp))
    }

    /// Of a difference. `None` unless more than half of the rounds have a value: rounds lack one
    /// for a reason, so the rest would be a biased sample.
    pub(super) fn signed(rounds: &[Option<f64>]) -> Option<Estimate> {
        let mut values: Vec<f64> =
            rounds.iter().flatten().copied().filter(|value| value.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let median = median(values.iter().copied()).filter(|_| 2 * values.len() > rounds.len())?;
        Some(Estimate { median, range: range(&values, median), rounds: values.len() })
    }

    fn map(self, change: impl Fn(f64) -> f64) -> Estimate {
        let range = self.range.map(|(low, high)| (change(low), change(high)));
        Estimate { median: change(self.median), range, ..self }
    }
}

fn range(sorted: &[f64], middle: f64) -> Option<(f64, f64)> {
    if sorted.len() < ROUNDS_MIN {
        return None;
    }
    let n = sorted.len() as f64;
    let mean = sorted.iter().sum::<f64>() / n;
    let deviation = (sorted.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / (n - 1.0)).sqrt();
    // One stalled round must not widen the other side of the range. Three median absolute
    // deviations are two standard deviations of normal noise.
    let spread = deviation.min(3.0 * median(sorted.iter().map(|it| (it - middle).abs()))?);
    // Each of the two medians has a variance of pi / 2n times that of a round.
    let reach =
        StudentsT::new(0.0, 1.0, n - 1.0).ok()?.inverse_cdf(0.975) * spread * (PI / n).sqrt();
    let trimmed = sorted.len() / 10;
    let (lowest, highest) = (sorted[trimmed], sorted[sorted.len() - 1 - trimmed]);
    Some((lowest.min(middle - reach), highest.max(middle + reach)))
}

/// Combines two figures round by round, so that what affected both cancels.
pub(super) fn paired(
    one: &[Option<f64>],
    other: &[Option<f64>],
    combine: impl Fn(f64, f64) -> f64,
) -> Vec<Option<f64>> {
    one.iter().zip(other).map(|(one, other)| Some(combine((*one)?, (*other)?))).collect()
}
