//! The result types for latency distributions, their stages and their lower bounds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::runtime::measure::histogram::Percentile;

/// The latency distributions of a cell. Unless stated otherwise, each latency begins at a record's
/// own intended send time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CellLatency {
    /// The latency until the acknowledgement.
    pub acknowledged: Latency,
    /// The latency until the high watermark passed the record.
    pub committed: Latency,
    /// The latency until a consumer received the record.
    pub consumed: Latency,
    /// The latency from the actual send time to the acknowledgement. Its difference from
    /// `acknowledged` is the delay within the load generator. It is not a latency that a user would
    /// see.
    pub acknowledged_service: Latency,
    /// The delay from the intended to the actual send time, not counting the time that the batch
    /// lingered.
    pub schedule_lag: Latency,
    /// The time from the intended send time to the error, for attempts that failed.
    pub failed: Latency,
}

/// One latency distribution, with its summary statistics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Latency {
    /// The number of samples.
    pub count: u64,
    /// The number of independent events, if it differs from `count`. The records of a batch
    /// complete together, and so are one event. This number determines which percentiles are
    /// reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_count: Option<u64>,
    /// The number of samples above the histogram's range. They still count in `max_ns` and
    /// `mean_ns`.
    pub overflow_count: u64,
    /// The number of samples that were left out because the clock ran backwards.
    pub clock_anomaly_count: u64,
    /// Why there are no statistics, if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent_reason: Option<String>,
    /// The smallest sample, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_ns: Option<u64>,
    /// The mean of the samples, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_ns: Option<f64>,
    /// The largest sample, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_ns: Option<u64>,
    /// The percentiles in nanoseconds, by name (such as `p50` or `p99.9`). Only those that the
    /// number of independent events supports are present.
    #[serde(default)]
    pub percentiles_ns: BTreeMap<String, u64>,
    /// The unsupported percentiles, each with the sample size that it needs.
    #[serde(default)]
    pub percentiles_absent: BTreeMap<String, String>,
    /// The whole distribution in nanoseconds, as an HdrHistogram (V2 encoding, deflate, base64);
    /// absent without samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub histogram_v2_deflate_base64: Option<String>,
}

impl Latency {
    /// Returns the number of independent events that the samples come from.
    pub fn events(&self) -> u64 {
        self.event_count.unwrap_or(self.count)
    }

    /// Returns the number of independent events that the percentile `name` needs, if that
    /// percentile is absent. The number is the same in every schema version, so the stored text is
    /// not parsed.
    pub fn events_needed(&self, name: &str) -> Option<u64> {
        let percentile = Percentile::named(name)?;
        self.percentiles_absent.contains_key(name).then_some(percentile.samples_min)
    }
}

/// The time that acknowledged batches spent in one stage of their path.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Stage {
    /// The stage's name, such as `append` or `follower_sync`.
    pub name: String,
    /// A description of what the stage's time is spent on.
    pub meaning: String,
    /// Whether the stage adds to the latency. Under `acks=all`, the leader's own sync does not,
    /// because it runs in parallel with replication.
    pub on_path: bool,
    /// The largest error, in nanoseconds, of a sample whose two timestamps come from different
    /// hosts; absent if one clock took both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncertainty_ns: Option<u64>,
    /// The distribution of the time spent in the stage.
    pub latency: Latency,
}

/// The records whose latency lies around one percentile, and the time that they spent in each
/// stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StageBand {
    /// The percentile around which the band lies: `p50` or `p99`.
    pub percentile: String,
    /// The band's lowest latency, in nanoseconds.
    pub from_ns: u64,
    /// The band's exclusive upper bound, in nanoseconds.
    pub to_ns: u64,
    /// The number of records in the band.
    pub count: u64,
    /// The mean time in each stage on the path, in nanoseconds, by stage name. The means add up to
    /// the records' mean latency.
    pub mean_ns: BTreeMap<String, u64>,
}

/// The check of whether the stages add up to the acknowledgement latency.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reconciliation {
    /// The median of the sum of each batch's stages in nanoseconds, computed from the brokers'
    /// timestamps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_sum_p50_ns: Option<u64>,
    /// The median acknowledgement latency in nanoseconds, computed from the load generator's
    /// timestamps alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged_p50_ns: Option<u64>,
    /// The largest difference between the two medians that counts as agreement, as a fraction of
    /// `acknowledged_p50_ns`.
    pub tolerance: f64,
    /// Whether `stage_sum_p50_ns` and `acknowledged_p50_ns` agree; absent if either is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agrees: Option<bool>,
    /// The sum of the medians of the stages on the path, in nanoseconds. The medians of parts need
    /// not add up to the median of the whole, and this value shows how closely they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_p50_sum_ns: Option<u64>,
    /// The number of batches whose timestamps were out of order.
    pub anomaly_count: u64,
    /// The number of batches without comparable timestamps.
    pub untraced_count: u64,
}

/// A lower bound of the time from the actual send to the acknowledgement, from parts measured in
/// the same run. The bound excludes the load generator's own delay, so it is compared with
/// `acknowledged_service`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Floor {
    /// The formula by which the parts add up to the bound, written with the parts' names.
    pub formula: String,
    /// The median of each part, in nanoseconds.
    pub parts_ns: BTreeMap<String, u64>,
    /// The lower bound, in nanoseconds.
    pub floor_ns: u64,
    /// The p50 of `acknowledged_service` divided by the bound; absent if there is no p50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
}
