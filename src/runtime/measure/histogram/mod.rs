//! Histograms of latency samples in nanoseconds: recording, merging, storing and reading them back.
//!
//! The buckets are those of an HdrHistogram. The exact minimum, maximum and sum are kept beside
//! them, so that no bucket bound is ever reported as a measured value (spec/measurement.md M15, M18
//! to M20).
//!
//! [`LatencyHistogram::record_ns`] is on the hot path and does not allocate. The buckets of the
//! whole range are allocated at creation (about 270 KiB, touched only where samples fall). Growing
//! them on demand would disturb the measurement at exactly the slow sample that matters most.

mod counts;
mod hgrm;

use std::io::Read as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::read::ZlibDecoder;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{
    DeserializeError, Deserializer, Serializer, V2DeflateSerializeError, V2DeflateSerializer,
};

use self::counts::{Counts, index_of};
use crate::kafka::types::MonotonicTime;

/// The number of significant decimal digits that the buckets resolve. Values within 0.1 % of each
/// other may share a bucket.
const SIGNIFICANT_DIGITS: u8 = 3;

/// The most samples in a stored histogram, low enough to merge thousands without overflow.
const COUNT_MAX: u64 = 1 << 48;

/// The magic number of HdrHistogram's compressed V2 format. A length and the data follow it.
const COMPRESSED_COOKIE: [u8; 4] = 0x1c84_9314_u32.to_be_bytes();

/// The size of a V2 header: the cookie, the payload length and four more fields.
const HEADER_BYTES: usize = 40;

/// An upper bound on the size in bytes of any histogram's encoded counts, which limits
/// decompression.
const COUNTS_BYTES_MAX: u64 = 1 << 20;

/// The number of rows that an `.hgrm` file has for each halving of the distance to the 100th
/// percentile, as in HdrHistogram's own tools.
const HGRM_TICKS_PER_HALF_DISTANCE: u32 = 5;

/// A reportable percentile, and the number of samples that it requires.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Percentile {
    /// The percentile's name as it is printed, such as `p99.9`.
    pub name: &'static str,
    /// The percentile as a fraction, such as 0.999.
    pub quantile: f64,
    /// The fewest independent events (all records of one batch count as one) for which this
    /// percentile is reported, chosen so that ten of them lie above it (spec/measurement.md M15).
    pub samples_min: u64,
}

impl Percentile {
    const fn new(name: &'static str, quantile: f64, samples_min: u64) -> Percentile {
        Percentile { name, quantile, samples_min }
    }

    /// The one of [`PERCENTILES`] that is printed as `name`.
    pub fn named(name: &str) -> Option<&'static Percentile> {
        PERCENTILES.iter().find(|percentile| percentile.name == name)
    }

    /// Returns the fewest independent events (a batch counts once) for which a comparison of two
    /// results may rely on this percentile, chosen so that a hundred lie above it
    /// (spec/measurement.md M15).
    pub const fn samples_min_to_gate(&self) -> u64 {
        self.samples_min * 10
    }
}

/// The percentiles that reports show, in ascending order.
pub const PERCENTILES: [Percentile; 7] = [
    Percentile::new("p50", 0.5, 20),
    Percentile::new("p90", 0.9, 100),
    Percentile::new("p95", 0.95, 200),
    Percentile::new("p99", 0.99, 1_000),
    Percentile::new("p99.9", 0.999, 10_000),
    Percentile::new("p99.99", 0.9999, 100_000),
    Percentile::new("p99.999", 0.99999, 1_000_000),
];

/// Yields those of [`PERCENTILES`] that `count` samples are enough for. Fewer than 20 samples
/// support none.
pub fn supported_percentiles(count: u64) -> impl Iterator<Item = &'static Percentile> {
    PERCENTILES.iter().filter(move |percentile| count >= percentile.samples_min)
}

/// Why a stored histogram cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HistogramError {
    /// The text is not base64 in the standard alphabet.
    #[error("histogram is not base64")]
    Base64(#[from] base64::DecodeError),
    /// The bytes are not in HdrHistogram's V2 format.
    #[error("histogram is not in HdrHistogram's V2 format")]
    Format(#[from] hdrhistogram::serialization::DeserializeError),
    /// The sample count is implausibly large.
    #[error("histogram holds more than {COUNT_MAX} samples")]
    Counts,
    /// The histogram holds this value in nanoseconds, which is above the range that ackmark tracks.
    #[error("histogram holds {0} ns, above the tracked {max} ns", max = LatencyHistogram::TRACKED_MAX_NS)]
    AboveRange(u64),
}

/// Latencies in nanoseconds, to three significant digits from 1 ns to an hour.
///
/// Invariants: `min_ns <= value_at_quantile(a) <= value_at_quantile(b) <= max_ns` for `a <= b`;
/// `count` includes `overflow_count` and never a clock anomaly (a sample that would have been
/// negative).
#[derive(Clone, Debug)]
pub struct LatencyHistogram {
    counts: Counts,
    event_count: u64,
    overflow_count: u64,
    clock_anomaly_count: u64,
    min_ns: u64,
    max_ns: u64,
    sum_ns: u128,
}

impl LatencyHistogram {
    /// Largest value with a bucket of its own: one hour. Larger ones are counted in
    /// [`LatencyHistogram::overflow_count`] and still move the maximum and the mean.
    pub const TRACKED_MAX_NS: u64 = 3_600 * 1_000_000_000;

    /// Creates an empty histogram with the buckets of its whole range allocated.
    pub fn new() -> LatencyHistogram {
        LatencyHistogram {
            counts: Counts::new(),
            event_count: 0,
            overflow_count: 0,
            clock_anomaly_count: 0,
            min_ns: u64::MAX,
            max_ns: 0,
            sum_ns: 0,
        }
    }

    /// Counts one sample.
    #[inline]
    pub fn record_ns(&mut self, value_ns: u64) {
        self.record_n_ns(value_ns, 1);
    }

    /// Counts `n` samples of one value, each as an independent event. Does nothing if `n` is 0.
    pub fn record_n_ns(&mut self, value_ns: u64, n: u64) {
        self.event_count += n;
        self.add(std::iter::once((value_ns, n)));
    }

    /// Records (value, count) pairs as one independent event, such as a batch. Empty input records
    /// nothing.
    pub fn record_event_ns(&mut self, samples: impl Iterator<Item = (u64, u64)>) {
        let count = self.add(samples);
        self.event_count += u64::from(count > 0);
    }

    /// Records the latency of each record of a batch, from its intended send time in `dues` until
    /// `to`. The batch counts as one independent event. A record that was due after `to` yields no
    /// sample, and is counted as a clock anomaly instead (spec/measurement.md M7).
    pub fn record_batch(
        &mut self,
        dues: impl Iterator<Item = (MonotonicTime, u64)>,
        to: MonotonicTime,
    ) {
        let mut anomalies = 0;
        self.record_event_ns(dues.filter_map(|(from, n)| {
            let value_ns = to.0.checked_sub(from.0);
            if value_ns.is_none() {
                anomalies += n;
            }
            Some((value_ns?, n))
        }));
        self.clock_anomaly_count += anomalies;
    }

    /// Adds `samples`, which are pairs of value and count, and returns their number. The totals are
    /// kept in local variables until the last sample, so that they stay in registers.
    #[inline]
    fn add(&mut self, samples: impl Iterator<Item = (u64, u64)>) -> u64 {
        let buckets = self.counts.laid_out();
        let (mut tracked, mut above) = (0, 0);
        let LatencyHistogram { mut min_ns, mut max_ns, mut sum_ns, .. } = *self;
        samples.filter(|(_, n)| *n > 0).for_each(|(value_ns, n)| {
            if value_ns <= Self::TRACKED_MAX_NS {
                buckets[index_of(value_ns)] += n;
                tracked += n;
            } else {
                above += n;
            }
            (min_ns, max_ns) = (min_ns.min(value_ns), max_ns.max(value_ns));
            sum_ns += u128::from(value_ns) * u128::from(n);
        });
        (self.min_ns, self.max_ns, self.sum_ns) = (min_ns, max_ns, sum_ns);
        self.counts.added(tracked, max_ns);
        self.overflow_count += above;
        tracked + above
    }

    /// Counts one sample.
    pub fn record(&mut self, value: Duration) {
        self.record_ns(u64::try_from(value.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts the time from `from` to `to`. If the clock went back between them there is no
    /// sample; the anomaly is counted instead, and `false` returned (spec/measurement.md M7).
    #[inline]
    #[cfg(test)]
    pub fn record_between(&mut self, from: MonotonicTime, to: MonotonicTime) -> bool {
        match to.0.checked_sub(from.0) {
            Some(value_ns) => {
                self.record_ns(value_ns);
                true
            }
            None => {
                self.clock_anomaly_count += 1;
                false
            }
        }
    }

    /// Returns the number of samples, including those above the tracked range.
    pub fn count(&self) -> u64 {
        self.counts.len() + self.overflow_count
    }

    /// Whether no sample was counted.
    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// Samples above [`LatencyHistogram::TRACKED_MAX_NS`].
    pub fn overflow_count(&self) -> u64 {
        self.overflow_count
    }

    /// Samples that would have been negative and were left out.
    pub fn clock_anomaly_count(&self) -> u64 {
        self.clock_anomaly_count
    }

    /// The smallest sample as recorded, not as bucketed; `None` without samples.
    pub fn min_ns(&self) -> Option<u64> {
        (!self.is_empty()).then_some(self.min_ns)
    }

    /// The largest sample as recorded, not as bucketed; `None` without samples.
    pub fn max_ns(&self) -> Option<u64> {
        (!self.is_empty()).then_some(self.max_ns)
    }

    /// The mean of the samples as recorded; `None` without samples.
    pub fn mean_ns(&self) -> Option<f64> {
        (!self.is_empty()).then(|| self.sum_ns as f64 / self.count() as f64)
    }

    /// Returns the smallest value that at least the fraction `quantile` (0 to 1) of the samples do
    /// not exceed, to three digits, or `None` without samples. This does not check that there are
    /// enough samples for the quantile; [`LatencyHistogram::percentile_ns`] does.
    pub fn value_at_quantile(&self, quantile: f64) -> Option<u64> {
        self.values_at_quantiles(&[quantile]).first().copied()
    }

    /// Returns [`LatencyHistogram::value_at_quantile`] for each of `quantiles`, which must be in
    /// ascending order, in one pass. The result is empty if there are no samples.
    pub fn values_at_quantiles(&self, quantiles: &[f64]) -> Vec<u64> {
        let mut values = Vec::with_capacity(quantiles.len());
        if self.is_empty() {
            return values;
        }
        let mut ranks = quantiles.iter().map(|quantile| self.rank(*quantile)).peekable();
        let mut seen = 0;
        for (value_ns, count) in self.counts.iter() {
            seen += count;
            while ranks.next_if(|rank| seen >= *rank).is_some() {
                values.push(value_ns.clamp(self.min_ns, self.max_ns));
            }
        }
        values.extend(ranks.map(|_| self.max_ns));
        values
    }

    /// Returns the rank, in ascending order, of the sample at `quantile`.
    fn rank(&self, quantile: f64) -> u64 {
        // The factor keeps 0.9999 * 100_000 from being rounded up past its rank.
        (quantile.clamp(0.0, 1.0) * self.count() as f64 * (1.0 - 1e-12)).ceil() as u64
    }

    /// Returns the largest value and the count of every bucket that has samples, lowest first.
    /// Samples above the tracked range come last, at [`LatencyHistogram::TRACKED_MAX_NS`].
    pub fn buckets(&self) -> Vec<(u64, u64)> {
        let above =
            (self.overflow_count > 0).then_some((Self::TRACKED_MAX_NS, self.overflow_count));
        self.counts.iter().chain(above).collect()
    }

    /// Returns the fraction of the samples that exceed `limit`, to the precision of a bucket and
    /// without allocating. Samples above the tracked range are ignored.
    pub(crate) fn share_above(&self, limit: Duration) -> f64 {
        let last = index_of(limit.as_nanos() as u64);
        let above = self.counts.iter().filter(|(value_ns, _)| index_of(*value_ns) > last);
        above.map(|(_, count)| count).sum::<u64>() as f64 / self.counts.len().max(1) as f64
    }

    /// Returns the percentile's value, or `None` if there are too few independent events to support
    /// it.
    pub fn percentile_ns(&self, percentile: &Percentile) -> Option<u64> {
        if self.event_count < percentile.samples_min {
            return None;
        }
        self.value_at_quantile(percentile.quantile)
    }

    /// The number of independent events behind the samples; a batch counts once. It limits which
    /// percentiles are reported.
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// Sets the number of independent events, which a stored histogram does not include.
    pub fn with_event_count(mut self, event_count: u64) -> LatencyHistogram {
        self.event_count = event_count;
        self
    }

    /// Adds the samples of `other`: the result is the histogram of both samples pooled.
    pub fn merge(&mut self, other: &LatencyHistogram) {
        self.counts.add(&other.counts);
        self.event_count += other.event_count;
        self.overflow_count += other.overflow_count;
        self.clock_anomaly_count += other.clock_anomaly_count;
        self.min_ns = self.min_ns.min(other.min_ns);
        self.max_ns = self.max_ns.max(other.max_ns);
        self.sum_ns += other.sum_ns;
    }

    /// Frees the memory of the empty buckets, until the next sample.
    pub(crate) fn pack(&mut self) {
        self.counts.pack();
    }

    /// Forgets all samples and keeps the memory.
    pub fn clear(&mut self) {
        self.counts.clear();
        self.event_count = 0;
        self.overflow_count = 0;
        self.clock_anomaly_count = 0;
        self.min_ns = u64::MAX;
        self.max_ns = 0;
        self.sum_ns = 0;
    }

    /// Encodes the bucket counts in HdrHistogram's compressed V2 format, as padded base64 in the
    /// standard alphabet. The overflow count, the anomaly count and the exact extremes are not
    /// included, and must be stored separately.
    pub fn to_base64(&self) -> String {
        let mut bytes = Vec::new();
        let outcome: Result<usize, V2DeflateSerializeError> =
            V2DeflateSerializer::new().serialize(&self.counts.to_hdr(), &mut bytes);
        outcome.expect("writing to memory does not fail");
        BASE64.encode(bytes)
    }

    /// Decodes what [`LatencyHistogram::to_base64`] wrote. The extremes and the mean are then those
    /// of the buckets, within 0.1 %.
    ///
    /// Fails with [`HistogramError`] for anything other than a V2 histogram within the tracked
    /// range.
    pub fn from_base64(text: &str) -> Result<LatencyHistogram, HistogramError> {
        let bytes = inflated(&BASE64.decode(text)?)?;
        let stored: Histogram<u64> = Deserializer::new().deserialize(&mut bytes.as_slice())?;
        let counts = stored.iter_recorded().map(|bucket| bucket.count_at_value());
        if counts.fold(0_u64, u64::saturating_add) > COUNT_MAX {
            return Err(HistogramError::Counts);
        }
        let mut histogram = LatencyHistogram::new();
        for bucket in stored.iter_recorded() {
            let value_ns = stored.lowest_equivalent(bucket.value_iterated_to());
            if value_ns > Self::TRACKED_MAX_NS {
                return Err(HistogramError::AboveRange(value_ns));
            }
            histogram.record_n_ns(value_ns, bucket.count_at_value());
        }
        Ok(histogram)
    }
}

impl Default for LatencyHistogram {
    fn default() -> LatencyHistogram {
        LatencyHistogram::new()
    }
}

/// Decompresses and checks a histogram. HdrHistogram's own reader would allocate for any declared
/// number of bytes and buckets.
fn inflated(bytes: &[u8]) -> Result<Vec<u8>, DeserializeError> {
    let mut plain = Vec::new();
    let compressed = bytes.strip_prefix(&COMPRESSED_COOKIE).and_then(|rest| rest.get(4..));
    let compressed = compressed.ok_or(DeserializeError::InvalidCookie)?;
    ZlibDecoder::new(compressed).take(COUNTS_BYTES_MAX).read_to_end(&mut plain)?;
    let field = |at: usize| plain.get(at..)?.first_chunk().map(|field| u32::from_be_bytes(*field));
    let counts = plain.get(HEADER_BYTES..).ok_or(DeserializeError::InvalidParameters)?;
    // Refuse a varint that has nine continuation bits. It is no plausible count, and the decoder
    // cannot negate the largest value.
    let is_endless = |number: &[u8]| number.iter().all(|byte| byte & 0x80 != 0);
    if field(4) != u32::try_from(counts.len()).ok()
        || field(12) != Some(SIGNIFICANT_DIGITS.into())
        || counts.windows(9).any(is_endless)
    {
        return Err(DeserializeError::InvalidParameters);
    }
    Ok(plain)
}

#[cfg(test)]
mod tests;
