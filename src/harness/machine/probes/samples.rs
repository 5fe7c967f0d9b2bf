//! Collects the durations of a repeated operation, and reports only the percentiles for which there
//! are enough samples.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::machine::text;

/// The fewest samples that must lie above a percentile for it to be reported.
const SAMPLES_BEYOND_MIN: f64 = 10.0;
/// The fewest samples for which a p99 is reported.
pub(crate) const P99_SAMPLES_MIN: usize = 100 * SAMPLES_BEYOND_MIN as usize;

/// Durations in nanoseconds, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Samples {
    sorted_ns: Vec<u64>,
}

impl Samples {
    /// The number of samples.
    pub fn count(&self) -> usize {
        self.sorted_ns.len()
    }

    /// Returns the median in nanoseconds, or `None` if there are no samples.
    pub fn median_ns(&self) -> Option<u64> {
        self.at(0.5)
    }

    /// Returns the nearest-rank `quantile` (0 to 1) in nanoseconds, or `None` if fewer than ten
    /// samples lie above it. A p99 thus needs 1,000 samples.
    pub fn quantile_ns(&self, quantile: f64) -> Option<u64> {
        let beyond = self.count() as f64 * (1.0 - quantile);
        // Allow for rounding error, since `1.0 - quantile` is not exact in binary floating point.
        if beyond + 1e-6 < SAMPLES_BEYOND_MIN { None } else { self.at(quantile) }
    }

    /// Returns the p99 in nanoseconds, or `None` with fewer than 1,000 samples: see
    /// [`Samples::quantile_ns`].
    pub fn p99_ns(&self) -> Option<u64> {
        self.quantile_ns(0.99)
    }

    /// Merges two sets of samples.
    pub fn merged(mut self, other: Samples) -> Samples {
        self.sorted_ns.extend(other.sorted_ns);
        self.sorted_ns.sort_unstable();
        self
    }

    /// Returns the count, the median and the p99 as a JSON object.
    pub fn to_json(&self) -> Value {
        json!({
            "count": self.count(),
            "p50_ns": text::json(self.median_ns()),
            "p99_ns": text::json(self.p99_ns()),
        })
    }

    fn at(&self, quantile: f64) -> Option<u64> {
        let rank = (quantile * self.count() as f64).ceil() as usize;
        self.sorted_ns.get(rank.saturating_sub(1)).copied()
    }
}

impl FromIterator<Duration> for Samples {
    fn from_iter<I: IntoIterator<Item = Duration>>(durations: I) -> Samples {
        let to_ns = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let mut sorted_ns: Vec<u64> = durations.into_iter().map(to_ns).collect();
        sorted_ns.sort_unstable();
        Samples { sorted_ns }
    }
}
