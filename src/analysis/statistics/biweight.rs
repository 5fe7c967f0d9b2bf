//! Computes a robust mean of a benchmark's rounds, with a range in which a repetition is expected.
//!
//! The estimate is Tukey's biweight mean: distant rounds count less or not at all, so that a stall
//! moves it as little as it would a median, while it is nearly as precise as a mean. The range is a
//! 95 % prediction interval. Autocorrelated rounds count as fewer, so that the range does not
//! shrink to nothing on a machine whose speed drifts.

use super::t_95;
use crate::analysis::statistics::median::median;

/// The minimum number of rounds for which a prediction interval is computed.
pub(crate) const ROUNDS_MIN: usize = 3;
/// The maximum number of correlated rounds that count as one independent round, which limits how
/// far autocorrelation widens the prediction interval.
const CORRELATED_MAX: f64 = 4.0;
/// The number of rounds below which an outlier cannot be recognised, so that the prediction
/// interval is widened to include every round.
const ROUNDS_ENOUGH: usize = 8;
/// The distance from the mean, in median absolute deviations, at which a round's weight falls to
/// zero. It equals 4.7 standard deviations of normal noise.
const ZERO_WEIGHT_MADS: f64 = 7.0;
const ITERATIONS: usize = 6;
/// The lower limit of the mean slope of the biweight's influence function, by which the prediction
/// interval's half-width is divided. It keeps the interval finite when the rounds fall into two
/// groups.
const SLOPE_MIN: f64 = 0.3;

/// Returns the biweight mean of `values` and, if there are enough of them, its 95 % prediction
/// interval. `values` must be in order of time.
pub(crate) fn biweight(values: &[f64]) -> Option<(f64, Option<(f64, f64)>)> {
    let n = values.len() as f64;
    let mut middle = median(values.iter().copied())?;
    if values.len() < ROUNDS_MIN {
        return Some((middle, None));
    }
    // The median absolute deviation of a few rounds is often small by chance, so it is inflated.
    let deviation = n / (n - 2.0) * median(values.iter().map(|value| (value - middle).abs()))?;
    let reach = (ZERO_WEIGHT_MADS * deviation).max(f64::MIN_POSITIVE);
    // Yields each round's deviation from `middle`, and the square root of its weight.
    let around = |middle: f64| {
        values
            .iter()
            .map(move |value| (value - middle, (1.0 - ((value - middle) / reach).powi(2)).max(0.0)))
    };
    let pulls = |middle: f64| around(middle).map(|(off, root)| off * root * root);
    for _ in 0..ITERATIONS {
        middle +=
            pulls(middle).sum::<f64>() / around(middle).map(|round| round.1 * round.1).sum::<f64>();
    }
    let squares: f64 = pulls(middle).map(|pull| pull * pull).sum();
    let neighbours: f64 = pulls(middle).zip(pulls(middle).skip(1)).map(|(a, b)| a * b).sum();
    // The lag-one autocorrelation of the rounds, less an allowance for what independent rounds show
    // by chance.
    let correlation = (neighbours / squares - 0.5 / n.sqrt()).max(0.0);
    let correlated = ((1.0 + correlation) / (1.0 - correlation)).min(CORRELATED_MAX);
    let slope = around(middle).map(|(_, root)| root * (5.0 * root - 4.0)).sum::<f64>() / n;
    let counted = around(middle).filter(|(_, root)| *root > 0.0).count().max(ROUNDS_MIN);
    let t = t_95(counted as f64 - 1.0)?;
    // The variance counts twice, because both this measurement and its repetition vary.
    let half = t * (2.0 * correlated * squares / (n - 1.0) / n).sqrt() / slope.max(SLOPE_MIN);
    let included = values.iter().filter(|_| values.len() < ROUNDS_ENOUGH);
    let widen = |(low, high): (f64, f64), value: &f64| (low.min(*value), high.max(*value));
    Some((middle, Some(included.fold((middle - half, middle + half), widen))))
}
