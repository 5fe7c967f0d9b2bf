//! Statistical estimates and their confidence intervals. The module does no I/O.
//!
//! - [`mean_interval`] is for one value per repeat.
//! - [`bootstrap`] is for a statistic that is computed from several repeats together, such as a
//!   p99.
//! - [`biweight`] is for many short rounds, of which a few may have stalled.
//! - [`poisson_sum`] is for a total that a few large events make up, such as late records.
//! - [`pooled`] gives the quantiles of several histograms together.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub(crate) mod biweight;
pub mod bootstrap;
pub(crate) mod median;
pub(crate) mod poisson_sum;
pub(crate) mod pooled;

use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

/// Returns the half-width of Student's 95 % interval in standard errors, for `freedom` degrees of
/// freedom. Returns `None` unless `freedom` is positive.
pub(crate) fn t_95(freedom: f64) -> Option<f64> {
    Some(StudentsT::new(0.0, 1.0, freedom).ok()?.inverse_cdf(0.975))
}

/// Returns the factor by which each of `count` 95 % intervals must be widened for all of them to
/// hold together with 95 % confidence. This is Bonferroni's correction under Student's distribution,
/// because each interval's width is itself estimated, from `samples` values. Returns `None` for
/// fewer than two.
pub(crate) fn joint_widening(count: usize, samples: usize) -> Option<f64> {
    let errors = StudentsT::new(0.0, 1.0, samples as f64 - 1.0).ok()?;
    let quantile = |intervals: f64| errors.inverse_cdf(1.0 - 0.025 / intervals);
    Some(quantile(count.max(1) as f64) / quantile(1.0))
}

/// Returns Student's 95 % interval of the geometric mean of `values`, or of the arithmetic mean if
/// a value is not positive. Returns `None` for fewer than two values.
pub(crate) fn mean_interval(values: &[f64]) -> Option<(f64, f64)> {
    if values.iter().any(|value| *value <= 0.0) {
        return arithmetic_interval(values);
    }
    let logs: Vec<_> = values.iter().map(|value| value.ln()).collect();
    arithmetic_interval(&logs).map(|(low, high)| (low.exp(), high.exp()))
}

/// Returns the difference that two single values with the same mean exceed by chance in 5 % of
/// cases. The variance is pooled from within each of the `groups`.
pub(crate) fn chance_difference(groups: &[&[f64]]) -> Option<f64> {
    let freedom: f64 = groups.iter().map(|group| group.len() as f64 - 1.0).sum();
    let squares = |group: &&[f64]| group.iter().population_variance() * group.len() as f64;
    Some(t_95(freedom)? * (2.0 * groups.iter().map(squares).sum::<f64>() / freedom).sqrt())
}

/// Combines two independent errors as the root of the sum of their squares. `f64::hypot` is avoided
/// because it would need glibc 2.35.
pub(crate) fn in_quadrature(one: f64, other: f64) -> f64 {
    (one * one + other * other).sqrt()
}

pub(crate) fn arithmetic_interval(values: &[f64]) -> Option<(f64, f64)> {
    let count = values.len() as f64;
    let reach = t_95(count - 1.0)? * values.iter().std_dev() / count.sqrt();
    let mean = values.iter().mean();
    Some((mean - reach, mean + reach))
}
