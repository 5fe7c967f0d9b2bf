//! Loads that differ widely and miss the limit with about the same p99. A lighter load hardly helps
//! there, so the time is better spent on what a looser limit would allow.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::trial::Trial;

/// The p99 is flat if it grows with no more than this power of the load: it doubles at most where the load
/// grows sixteen times. The value is a convention.
const GROWTH_MAX: f64 = 0.25;
/// Derived: the search descends by a factor of four, so these are two steps and one, less the rounding.
pub(super) const WIDE_SPAN: f64 = 15.0;
pub(super) const NARROW_SPAN: f64 = 3.9;

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::survey) struct Plateau {
    /// The lowest and the highest value of each.
    pub(in crate::survey) bytes_per_s: (f64, f64),
    pub(in crate::survey) p99_ms: (f64, f64),
    /// Null if no time was left, and on a running cluster.
    pub(in crate::survey) looser: Option<Looser>,
}

/// A second search, under a limit above the plateau.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::survey) struct Looser {
    pub(in crate::survey) p99_ms: f64,
    pub(in crate::survey) holds_bytes_per_s: Option<f64>,
    pub(in crate::survey) fails_bytes_per_s: Option<f64>,
    pub(in crate::survey) trials: Vec<Trial>,
}

impl Plateau {
    /// The widest one among `trials`, if its loads differ by the factor `span_min`.
    pub(super) fn of(trials: &[Trial], limit_ms: Option<f64>, span_min: f64) -> Option<Plateau> {
        let limit_ms = limit_ms?;
        let late = trials.iter().filter(|trial| trial.is_level && !trial.passes);
        let mut points = Vec::from_iter(late.filter_map(|trial| {
            Some((trial.bytes_per_s, trial.p99_ms.filter(|ms| *ms > limit_ms)?))
        }));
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

    /// The first limit of the series 1, 2, 5, 10 that leaves half as much again as its highest p99.
    pub(in crate::survey) fn looser_limit_ms(&self) -> f64 {
        let least = 1.5 * self.p99_ms.1;
        let decade = 10_f64.powi(least.log10().floor() as i32);
        [2.0, 5.0]
            .into_iter()
            .map(|digit| digit * decade)
            .find(|ms| *ms >= least)
            .unwrap_or(10.0 * decade)
    }
}
