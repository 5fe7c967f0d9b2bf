//! The latencies of one row of a probe's tables, in constant memory however long the row runs.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::machine::text;
use crate::runtime::measure::histogram::{LatencyHistogram, Percentile};

/// A distribution of latencies, whose percentiles have three significant digits.
#[derive(Clone, Debug, Default)]
pub(super) struct Latencies(LatencyHistogram);

impl Latencies {
    pub(super) fn record(&mut self, latency: Duration) {
        self.0.record(latency);
    }

    pub(super) fn count(&self) -> u64 {
        self.0.count()
    }

    /// Returns the median in nanoseconds, or `None` if nothing was recorded.
    pub(super) fn median_ns(&self) -> Option<u64> {
        self.0.value_at_quantile(0.5)
    }

    /// Returns the percentile called `name`, such as `p99`, in nanoseconds, or `None` if fewer than
    /// ten latencies lie above it.
    pub(super) fn percentile_ns(&self, name: &str) -> Option<u64> {
        self.0.percentile_ns(Percentile::named(name).expect("a percentile that reports show"))
    }

    /// Returns the longest latency in nanoseconds. A pause of the disk delays only one write of a
    /// lone writer, so it may show in no percentile.
    pub(super) fn max_ns(&self) -> Option<u64> {
        self.0.max_ns()
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "count": self.count(),
            "p50_ns": text::json(self.median_ns()),
            "p99_ns": text::json(self.percentile_ns("p99")),
            "p999_ns": text::json(self.percentile_ns("p99.9")),
            "max_ns": text::json(self.max_ns()),
        })
    }
}
