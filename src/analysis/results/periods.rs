//! Summarises a cell in periods of ten seconds, from which the time series of the OpenMessaging
//! Benchmark's format are built.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::periods::{PERIOD, PeriodSamples};

/// For each statistic of a period: its name in results, its suffix in the OpenMessaging Benchmark,
/// and its quantile.
pub(super) const QUANTILES: [(&str, &str, f64); 7] = [
    ("p50", "50pct", 0.5),
    ("p75", "75pct", 0.75),
    ("p95", "95pct", 0.95),
    ("p99", "99pct", 0.99),
    ("p99.9", "999pct", 0.999),
    ("p99.99", "9999pct", 0.9999),
    ("max", "Max", 1.0),
];

/// The samples that were taken in one ten-second period of a repeat. A repeat's last period also
/// includes the samples that arrived after the load had ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Period {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The period's length in seconds: 10, or less at the end of a repeat.
    pub length_s: f64,
    /// The number of records that the producers gave up on.
    pub failed_records: u64,
    /// The number of records that consumers received, summed over all subscriptions.
    pub consumed_records: u64,
    /// The latency from the intended send time to the acknowledgement.
    pub acknowledged: PeriodLatency,
    /// The delay from the intended to the actual send time, without linger.
    pub schedule_lag: PeriodLatency,
    /// The latency from the intended send time until the first subscription received the record.
    pub consumed: PeriodLatency,
}

/// One latency distribution of a period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PeriodLatency {
    /// The number of records in the distribution.
    pub count: u64,
    /// The `mean`, the `max` and the percentiles in nanoseconds, accurate to 1 %. They are given
    /// however few the samples are, and the map is empty without any.
    pub ns: BTreeMap<String, u64>,
    /// The distribution as an HdrHistogram (V2 encoding, deflate, base64). It is stored only for
    /// the acknowledgements of a survey's uninterrupted run, whose periods take the place of
    /// repeats in comparisons.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub histogram_v2_deflate_base64: Option<String>,
}

pub(super) fn summarised(
    repeat: usize,
    measured_s: f64,
    samples: &[PeriodSamples],
    is_unbroken: bool,
) -> Vec<Period> {
    let period_s = PERIOD.as_secs_f64();
    let count = (measured_s / period_s).ceil() as usize;
    let period = |index: usize| {
        let mut own = PeriodSamples::default();
        let taken = if index + 1 == count { usize::MAX } else { 1 };
        samples.iter().skip(index).take(taken).for_each(|part| own.merge(part.clone()));
        Period {
            repeat,
            length_s: period_s.min(measured_s - index as f64 * period_s),
            failed_records: own.failed_records,
            consumed_records: own.consumed_records,
            acknowledged: summary(&own.acknowledged, is_unbroken),
            schedule_lag: summary(&own.schedule_lag, false),
            consumed: summary(&own.consumed, false),
        }
    };
    (0..count).map(period).collect()
}

fn summary(buckets: &[(u64, u64)], keeps_histogram: bool) -> PeriodLatency {
    let mut histogram = LatencyHistogram::new();
    buckets.iter().for_each(|&(value, count)| histogram.record_n_ns(value, count));
    let values = histogram.values_at_quantiles(&QUANTILES.map(|(.., quantile)| quantile));
    let mean = histogram.mean_ns().map(|mean| ("mean", mean.round() as u64));
    let named = QUANTILES.iter().map(|(name, ..)| *name).zip(values).chain(mean);
    PeriodLatency {
        count: histogram.count(),
        histogram_v2_deflate_base64: keeps_histogram.then(|| histogram.to_base64()),
        ns: named.map(|(name, value)| (name.to_owned(), value)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_samples_count_in_the_last_period() {
        let samples = [(10, 1), (20, 2), (50, 1)]
            .map(|bucket| PeriodSamples { acknowledged: vec![bucket], ..Default::default() });
        let periods = summarised(0, 18.0, &samples, false);
        let found = periods.iter().map(|period| {
            (period.length_s, period.acknowledged.count, period.acknowledged.ns["mean"])
        });
        assert_eq!(found.into_iter().collect::<Vec<_>>(), [(10.0, 1, 10), (8.0, 3, 30)]);
        assert!(periods[0].consumed.ns.is_empty());
    }
}
