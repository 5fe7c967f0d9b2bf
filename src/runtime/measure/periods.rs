//! Latency distributions for each period of ten seconds. They are computed as differences of
//! cumulative histograms, so they cost nothing per record.

use std::time::Duration;

use super::histogram::LatencyHistogram;

/// The sampling period of the OpenMessaging Benchmark, whose charts assume it.
pub(crate) const PERIOD: Duration = Duration::from_secs(10);
/// The number of significant bits kept of each value. Seven keep it to within 1 % and bound the
/// memory of a long run.
const SIGNIFICANT_BITS: u32 = 7;

/// Values in nanoseconds, each with its number of samples.
pub(crate) type Buckets = Vec<(u64, u64)>;

/// The samples of one period. A sample belongs to the period in which it was taken, not that in
/// which its record was due.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeriodSamples {
    pub(crate) acknowledged: Buckets,
    pub(crate) schedule_lag: Buckets,
    pub(crate) consumed: Buckets,
    pub(crate) failed_records: u64,
    pub(crate) consumed_records: u64,
}

impl PeriodSamples {
    pub(crate) fn merge(&mut self, other: PeriodSamples) {
        self.acknowledged.extend(other.acknowledged);
        self.schedule_lag.extend(other.schedule_lag);
        self.consumed.extend(other.consumed);
        self.failed_records += other.failed_records;
        self.consumed_records += other.consumed_records;
    }

    /// What these cumulative samples have gained since `earlier`.
    pub(crate) fn since(&self, earlier: &PeriodSamples) -> PeriodSamples {
        PeriodSamples {
            acknowledged: gained(&self.acknowledged, &earlier.acknowledged),
            schedule_lag: gained(&self.schedule_lag, &earlier.schedule_lag),
            consumed: gained(&self.consumed, &earlier.consumed),
            failed_records: self.failed_records.saturating_sub(earlier.failed_records),
            consumed_records: self.consumed_records.saturating_sub(earlier.consumed_records),
        }
    }
}

/// Returns the samples of `histogram` in coarser buckets, in ascending order of value.
pub(crate) fn buckets(histogram: &LatencyHistogram) -> Buckets {
    let mut coarse = Buckets::new();
    for (value, count) in histogram.buckets() {
        let width = 1_u64 << (u64::BITS - value.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        let middle = (value & !(width - 1)) + width / 2;
        match coarse.last_mut() {
            Some((last, sum)) if *last == middle => *sum += count,
            _ => coarse.push((middle, count)),
        }
    }
    coarse
}

fn gained(now: &[(u64, u64)], earlier: &[(u64, u64)]) -> Buckets {
    let before = |value| {
        earlier.binary_search_by_key(&value, |bucket| bucket.0).map_or(0, |at| earlier[at].1)
    };
    let gains = now.iter().map(|&(value, count)| (value, count.saturating_sub(before(value))));
    gains.filter(|(_, count)| *count > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_holds_only_its_own_samples_to_within_a_percent() {
        let mut histogram = LatencyHistogram::new();
        histogram.record_n_ns(50, 3);
        histogram.record_n_ns(1_000_000, 5);
        let earlier = buckets(&histogram);
        histogram.record_n_ns(1_001_000, 2);
        histogram.record_n_ns(7, 1);
        assert_eq!(gained(&buckets(&histogram), &earlier), [(7, 1), (1_003_520, 2)]);
    }
}
