//! A robust mean of rounds.
//!
//! The figure is Tukey's biweight mean: far rounds count less or not at all, so that a stall moves it
//! as little as it would a median, while it is nearly as precise as a mean. The range is a 95 %
//! prediction interval. Rounds that resemble their neighbours count as fewer, so that it does not
//! shrink to nothing on a machine that drifts.

use super::t_95;
use crate::analysis::statistics::median::median;

/// The fewest rounds that give a range. It is a plain choice.
pub(crate) const ROUNDS_MIN: usize = 3;
/// At most this many correlated rounds count as one independent round. It is a plain choice.
const CORRELATED_MAX: f64 = 4.0;
/// With fewer rounds an outlier cannot be recognised, so the range includes them all. It is a plain
/// choice.
const ROUNDS_ENOUGH: usize = 8;
/// A round this many median absolute deviations away has no weight. A plain choice, which equals
/// 4.7 standard deviations of normal noise.
const REACH_MADS: f64 = 7.0;
const ITERATIONS: usize = 6;
/// Keeps the range finite where the rounds fall into two groups. It is a plain choice.
const SLOPE_MIN: f64 = 0.3;

/// The biweight mean and its range. `values` are in the order of time.
pub(crate) fn biweight(values: &[f64]) -> Option<(f64, Option<(f64, f64)>)> {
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
    // Subtracts the correlation that independent rounds show by chance.
    let correlation = (neighbours / squares - 0.5 / n.sqrt()).max(0.0);
    let correlated = ((1.0 + correlation) / (1.0 - correlation)).min(CORRELATED_MAX);
    let slope = around(middle).map(|(_, root)| root * (5.0 * root - 4.0)).sum::<f64>() / n;
    let counted = around(middle).filter(|(_, root)| *root > 0.0).count().max(ROUNDS_MIN);
    let t = t_95(counted as f64 - 1.0)?;
    // Twice the variance: that of this survey and of the other.
    let half = t * (2.0 * correlated * squares / (n - 1.0) / n).sqrt() / slope.max(SLOPE_MIN);
    let included = values.iter().filter(|_| values.len() < ROUNDS_ENOUGH);
    let widen = |(low, high): (f64, f64), it: &f64| (low.min(*it), high.max(*it));
    Some((middle, Some(included.fold((middle - half, middle + half), widen))))
}
