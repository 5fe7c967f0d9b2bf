//! Computes confidence bounds of a sum of weighted events whose number is Poisson distributed.
//!
//! The bounds are the gamma interval of Fay and Feuer, which, unlike resampling, works with few
//! events or none. The parameter `scale` gives the bound for an observation that is `scale` times
//! as long.

use statrs::distribution::{ContinuousCDF, Gamma};

/// The probability that the true sum lies beyond one given bound, which is the conventional 5 %.
const ERROR: f64 = 0.05;

/// Returns the upper 95 % bound of the sum of `weights`, allowing for one more event of the weight
/// `largest`.
pub(crate) fn upper_bound(weights: &[f64], largest: f64, scale: f64) -> f64 {
    let largest = largest / scale.max(1.0);
    let variance = squares(weights) / scale + largest * largest;
    gamma_quantile(weights.iter().sum::<f64>() + largest, variance, 1.0 - ERROR)
}

pub(crate) fn lower_bound(weights: &[f64], scale: f64) -> f64 {
    gamma_quantile(weights.iter().sum(), squares(weights) / scale, ERROR)
}

fn squares(weights: &[f64]) -> f64 {
    weights.iter().map(|weight| weight * weight).sum()
}

fn gamma_quantile(mean: f64, variance: f64, probability: f64) -> f64 {
    // The gamma distribution's shape is the effective number of events, so it is kept at one or
    // more.
    let shape = (mean * mean / variance).clamp(1.0, 100.0);
    Gamma::new(shape, 1.0).map_or(0.0, |gamma| gamma.inverse_cdf(probability) * mean / shape)
}
