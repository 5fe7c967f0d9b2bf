//! Detects a latency plateau: very different loads that all miss the limit with about the same p99.
//!
//! A lighter load hardly helps on a plateau, so the remaining time is better spent on finding the
//! capacity under a looser limit.

use serde::{Deserialize, Serialize};

use super::trial::Trial;

/// The largest exponent at which the p99 counts as flat, as a power of the load. At 0.25, the p99
/// at most doubles when the load grows sixteen times. The value is a convention.
const GROWTH_MAX: f64 = 0.25;
/// The least ratio between the heaviest and the lightest load of a plateau (loads that all miss the
/// limit with about the same p99). The search descends by a factor of 4, so `WIDE_SPAN` is two
/// steps and `NARROW_SPAN` one, less a margin for rounding.
pub(super) const WIDE_SPAN: f64 = 15.0;
pub(super) const NARROW_SPAN: f64 = 3.9;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Plateau {
    /// The lowest and the highest of the loads that missed the limit with about the same p99, in
    /// bytes per second.
    pub(crate) bytes_per_s: (f64, f64),
    /// The lowest and the highest p99 of these loads, in milliseconds.
    pub(crate) p99_ms: (f64, f64),
    /// The second search, under a looser latency limit. Null if no time was left, and on a running
    /// cluster.
    pub(crate) looser: Option<Looser>,
}

/// A second capacity search, with a p99 limit above the nearly constant p99 at which the first
/// search's loads missed their limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Looser {
    /// The looser p99 limit, in milliseconds.
    pub(crate) p99_ms: f64,
    /// The highest load, in bytes per second, that held under this limit.
    pub(crate) holds_bytes_per_s: Option<f64>,
    /// The lowest load, in bytes per second, that failed under this limit.
    pub(crate) fails_bytes_per_s: Option<f64>,
    /// The runs of this search.
    pub(crate) trials: Vec<Trial>,
}

impl Plateau {
    /// Finds the widest range of loads among `trials` that all missed `limit_ms` with about the
    /// same p99, provided that they differ by at least the factor `span_min`.
    pub(super) fn of(trials: &[Trial], limit_ms: Option<f64>, span_min: f64) -> Option<Plateau> {
        let limit_ms = limit_ms?;
        let late = trials.iter().filter(|trial| trial.is_level && !trial.passes);
        let mut points: Vec<_> = late
            .filter_map(|trial| {
                Some((trial.bytes_per_s, trial.p99_ms.filter(|ms| *ms > limit_ms)?))
            })
            .collect();
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        let &(lightest, first_ms) = points.first()?;
        let is_flat = |(load, ms): &(f64, f64)| {
            load / lightest >= span_min && ms / first_ms <= (load / lightest).powf(GROWTH_MAX)
        };
        let last = points.iter().rposition(is_flat)?;
        let p99_ms = points[..=last]
            .iter()
            .fold((first_ms, first_ms), |(low, high), (_, ms)| (ms.min(low), ms.max(high)));
        Some(Plateau { bytes_per_s: (lightest, points[last].0), p99_ms, looser: None })
    }

    /// Returns the lowest round limit (2, 5 or 10 times a power of ten) that is at least 1.5 times
    /// the plateau's highest p99.
    pub(crate) fn looser_limit_ms(&self) -> f64 {
        let least = 1.5 * self.p99_ms.1;
        let decade = 10_f64.powi(least.log10().floor() as i32);
        [2.0, 5.0]
            .into_iter()
            .map(|digit| digit * decade)
            .find(|ms| *ms >= least)
            .unwrap_or(10.0 * decade)
    }
}
