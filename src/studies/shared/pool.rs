//! Computes latency percentiles over the pooled records of several slices (repeats).

use super::slices::Slice;
use crate::analysis::statistics::pooled::Pooled;
use crate::runtime::measure::histogram::LatencyHistogram;

/// The fewest batches that must lie beyond a percentile for it to be reported. Derived from
/// `Percentile::samples_min`.
const BEYOND_MIN: f64 = 10.0;
/// The latency that stands for a record that was never acknowledged, so that it ranks as the
/// slowest.
const MISSING_NS: u64 = u64::MAX;

pub(crate) struct Pool {
    /// The latencies of each slice's records, in nanoseconds.
    records: Pooled,
    /// The latency of the slowest acknowledged record, in nanoseconds.
    slowest_ns: Option<u64>,
    batches: u64,
    missing: u64,
    /// The number of unacknowledged records that were still waiting when the run ended, and the
    /// rate per second at which they had been scheduled.
    waiting: Option<(u64, f64)>,
}

impl Pool {
    pub(crate) fn of<'a>(slices: impl IntoIterator<Item = &'a Slice>) -> Pool {
        let (mut histograms, mut slowest_ns) = (Vec::new(), None);
        let (mut batches, mut missing) = (0, 0);
        for slice in slices {
            let stored = slice.latency.histogram_v2_deflate_base64.as_deref();
            let histogram = stored.and_then(|text| LatencyHistogram::from_base64(text).ok());
            let mut buckets = histogram.map(|histogram| histogram.buckets()).unwrap_or_default();
            slowest_ns = Option::max(slowest_ns, buckets.last().map(|(ns, _)| *ns));
            buckets.push((MISSING_NS, slice.missing_records));
            histograms.push(buckets);
            missing += slice.missing_records;
            batches += slice.latency.events() + slice.missing_records;
        }
        Pool { records: Pooled::new(&histograms), slowest_ns, batches, missing, waiting: None }
    }

    /// Builds the pool of latencies of one long continuous run. Unacknowledged records other than
    /// the `failed_records` count as still waiting at its end.
    pub(crate) fn of_run(run: &Slice, failed_records: u64) -> Pool {
        let pool = Pool::of([run]);
        let records = (run.missing_records - failed_records).min(pool.missing);
        Pool { waiting: (run.rate_per_s > 0.0).then_some((records, run.rate_per_s)), ..pool }
    }

    pub(crate) fn batches(&self) -> u64 {
        self.batches
    }

    /// Returns the fraction of the records that were never acknowledged.
    pub(crate) fn missing_share(&self) -> f64 {
        self.share(self.missing)
    }

    pub(crate) fn share_above(&self, limit_ms: f64) -> f64 {
        self.share(self.records.count_above(|ns| ns as f64 / 1e6 > limit_ms))
    }

    fn share(&self, records: u64) -> f64 {
        records as f64 / self.records.sample_count().max(1) as f64
    }

    /// Returns whether there are enough batches to report `quantile`.
    pub(crate) fn supports(&self, quantile: f64) -> bool {
        (1.0 - quantile) * self.batches as f64 >= BEYOND_MIN - 1e-6
    }

    /// Returns whether the quantile falls among the records that were never acknowledged.
    pub(crate) fn is_unanswered_at(&self, quantile: f64) -> bool {
        self.missing_share() > 1.0 - quantile
    }

    /// Returns the latency at `quantile`. If that falls among the
    /// [unacknowledged](Pool::is_unanswered_at) records, the result is a lower bound, taken from
    /// the slowest acknowledged record and from how long the others had waited.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        let beyond = (1.0 - quantile) * self.records.sample_count() as f64;
        // Assume the best case, in which the waiting records were the last to be scheduled.
        let waited_ms =
            self.waiting.map(|(records, per_s)| 1e3 * (records as f64 - beyond) / per_s);
        // The slowest acknowledged record stands in for the unacknowledged ones.
        let ns = self.records.quantile(quantile, &vec![1; self.records.histogram_count()]);
        let answered_ms = ns.zip(self.slowest_ns).map(|(ns, slowest)| ns.min(slowest) as f64 / 1e6);
        answered_ms.into_iter().chain(waited_ms.filter(|ms| *ms > 0.0)).reduce(f64::max)
    }
}
