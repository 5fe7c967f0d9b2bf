//! Estimates and their intervals. No I/O.
//!
//! - [`mean_interval`] is for one value per repeat.
//! - [`bootstrap`] is for a figure that is computed from several repeats together, such as a p99.
//! - [`biweight`] is for many short rounds, of which a few may have stalled.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub(crate) mod biweight;
pub mod bootstrap;
pub(crate) mod median;

use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

/// The half-width of Student's 95 % interval in standard errors; `None` unless `freedom` is positive.
pub(crate) fn t_95(freedom: f64) -> Option<f64> {
    Some(StudentsT::new(0.0, 1.0, freedom).ok()?.inverse_cdf(0.975))
}

/// Student's 95 % interval of the geometric mean, or of the arithmetic mean if a value is not
/// positive; `None` for fewer than two values.
pub(crate) fn mean_interval(values: &[f64]) -> Option<(f64, f64)> {
    if values.iter().any(|value| *value <= 0.0) {
        return arithmetic_interval(values);
    }
    let logs = Vec::from_iter(values.iter().map(|value| value.ln()));
    arithmetic_interval(&logs).map(|(low, high)| (low.exp(), high.exp()))
}

fn arithmetic_interval(values: &[f64]) -> Option<(f64, f64)> {
    let count = values.len() as f64;
    let reach = t_95(count - 1.0)? * values.iter().std_dev() / count.sqrt();
    let mean = values.iter().mean();
    Some((mean - reach, mean + reach))
}
