//! A figure from its rounds, and the range in which another survey's figure is expected.
//!
//! The figure is Tukey's biweight mean: far rounds count less or not at all, so that a stall moves it
//! as little as it would a median, while it is nearly as precise as a mean. The range is a 95 %
//! prediction interval. Rounds that resemble their neighbours count as fewer, so that it does not
//! shrink to nothing on a machine that drifts.

use serde::{Deserialize, Serialize};
use statrs::distribution::{ContinuousCDF, StudentsT};

use crate::types::median::median;

/// Fewer rounds give no range.
pub(super) const ROUNDS_MIN: usize = 3;
/// A figure whose range is wider than this factor is shown as its range alone.
pub(super) const SPAN_MAX: f64 = 3.0;
/// So many correlated rounds count as one, at most.
const CORRELATED_MAX: f64 = 4.0;
/// Fewer rounds do not tell a stall from the rule, so their range includes them all.
pub(super) const ROUNDS_ENOUGH: usize = 8;
/// A round this many median absolute deviations away has no weight: 4.7 standard deviations.
const REACH_MADS: f64 = 7.0;
const ITERATIONS: usize = 6;
/// Keeps the range finite where the rounds fall into two groups.
const SLOPE_MIN: f64 = 0.3;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Estimate {
    /// The typical value.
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

    /// `None` unless more than half of the rounds have a value: rounds lack one for a reason, so
    /// the rest would be a biased sample.
    fn signed(rounds: &[Option<f64>]) -> Option<Estimate> {
        let values: Vec<f64> =
            rounds.iter().flatten().copied().filter(|value| value.is_finite()).collect();
        let (median, range) = biweight(&values).filter(|_| 2 * values.len() > rounds.len())?;
        Some(Estimate { median, range, rounds: values.len() })
    }

    /// A `mean` that counts every stall, with a range from the spread of the `parts` of its run.
    pub(super) fn of_mean(mean: f64, parts: &[f64]) -> Estimate {
        let n = parts.len() as f64;
        let t = StudentsT::new(0.0, 1.0, n - 1.0).ok().filter(|_| parts.len() >= ROUNDS_MIN);
        let own = parts.iter().sum::<f64>() / n;
        let spread =
            (parts.iter().map(|it| (it / own - 1.0).powi(2)).sum::<f64>() / (n - 1.0)).sqrt();
        let factor = t.map(|it| (it.inverse_cdf(0.975) * spread * (2.0 / n).sqrt()).exp());
        let range = factor.filter(|it| it.is_finite()).map(|it| (mean / it, mean * it));
        Estimate { median: mean, range, rounds: parts.len() }
    }

    pub(super) fn map(self, change: impl Fn(f64) -> f64) -> Estimate {
        let range = self.range.map(|(low, high)| (change(low), change(high)));
        Estimate { median: change(self.median), range, ..self }
    }

    /// The ratio to an independent figure.
    pub(super) fn over(self, other: Estimate) -> Estimate {
        let median = self.median / other.median;
        let range = self.range.zip(other.range).map(|(own, theirs)| {
            let both = |a: f64, b: f64| (a / self.median).ln().hypot((b / other.median).ln()).exp();
            (median / both(own.0, theirs.1), median * both(own.1, theirs.0))
        });
        Estimate { median, range, rounds: self.rounds.min(other.rounds) }
    }

    /// With an independent error of ±`half_width`, a natural logarithm, in its range.
    pub(super) fn widened(self, half_width: f64) -> Estimate {
        let factor = |bound: f64| (bound / self.median).ln().hypot(half_width).exp();
        let widen = |(low, high)| (self.median / factor(low), self.median * factor(high));
        match half_width > 0.0 && self.median > 0.0 {
            true => Estimate { range: self.range.map(widen), ..self },
            false => self,
        }
    }

    pub(super) fn is_too_noisy(&self) -> bool {
        self.range.is_some_and(|(low, high)| high > SPAN_MAX * low)
    }
}

/// The biweight mean and its range. `values` are in the order of time.
fn biweight(values: &[f64]) -> Option<(f64, Option<(f64, f64)>)> {
    let n = values.len() as f64;
    let mut middle = median(values.iter().copied())?;
    if values.len() < ROUNDS_MIN {
        return Some((middle, None));
    }
    // The deviation of a few rounds is often small by chance.
    let deviation = n / (n - 2.0) * median(values.iter().map(|it| (it - middle).abs()))?;
    let reach = (REACH_MADS * deviation).max(f64::MIN_POSITIVE);
    // Each round's deviation, and the root of its weight.
    let around = |middle: f64| {
        values.iter().map(move |it| (it - middle, (1.0 - ((it - middle) / reach).powi(2)).max(0.0)))
    };
    let pulls = |middle: f64| around(middle).map(|(off, root)| off * root * root);
    for _ in 0..ITERATIONS {
        middle += pulls(middle).sum::<f64>() / around(middle).map(|it| it.1 * it.1).sum::<f64>();
    }
    let squares: f64 = pulls(middle).map(|it| it * it).sum();
    let neighbours: f64 = pulls(middle).zip(pulls(middle).skip(1)).map(|(a, b)| a * b).sum();
    // Less what independent rounds show by chance.
    let correlation = (neighbours / squares - 0.5 / n.sqrt()).max(0.0);
    let correlated = ((1.0 + correlation) / (1.0 - correlation)).min(CORRELATED_MAX);
    let slope = around(middle).map(|(_, root)| root * (5.0 * root - 4.0)).sum::<f64>() / n;
    let counted = around(middle).filter(|(_, root)| *root > 0.0).count().max(ROUNDS_MIN);
    let t = StudentsT::new(0.0, 1.0, counted as f64 - 1.0).ok()?.inverse_cdf(0.975);
    // Twice the variance: that of this survey and of the other.
    let half = t * (2.0 * correlated * squares / (n - 1.0) / n).sqrt() / slope.max(SLOPE_MIN);
    let included = values.iter().filter(|_| values.len() < ROUNDS_ENOUGH);
    let widen = |(low, high): (f64, f64), it: &f64| (low.min(*it), high.max(*it));
    Some((middle, Some(included.fold((middle - half, middle + half), widen))))
}

/// Combines two figures round by round, so that what affected both cancels.
pub(super) fn paired(
    one: &[Option<f64>],
    other: &[Option<f64>],
    combine: impl Fn(f64, f64) -> f64,
) -> Vec<Option<f64>> {
    one.iter().zip(other).map(|(one, other)| Some(combine((*one)?, (*other)?))).collect()
}
