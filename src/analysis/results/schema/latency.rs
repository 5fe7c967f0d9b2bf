//! Latency distributions and their stages.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::runtime::measure::histogram::Percentile;

/// The latencies of a cell, each from a record's own intended send time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CellLatency {
    /// The latency until the acknowledgement.
    pub acknowledged: Latency,
    /// The latency until the high watermark passed the record.
    pub committed: Latency,
    /// The latency until a consumer received the record.
    pub consumed: Latency,
    /// From the actual send to the acknowledgement: beside `acknowledged` it shows the driver's own
    /// delay. Not a latency a user sees.
    pub acknowledged_service: Latency,
    /// From the intended to the actual send, without the time that the batch lingered.
    pub schedule_lag: Latency,
    /// From the intended send to the error, of failed attempts.
    pub failed: Latency,
}

/// One distribution.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Latency {
    /// Samples.
    pub count: u64,
    /// The count of independent events, if it differs from `count`: the records of a batch complete
    /// together. It determines which percentiles are reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_count: Option<u64>,
    /// Samples above the histogram's range; they still move `max_ns` and `mean_ns`.
    pub overflow_count: u64,
    /// Samples left out because the clock ran backwards.
    pub clock_anomaly_count: u64,
    /// Why there are no statistics, if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent_reason: Option<String>,
    /// Smallest sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_ns: Option<u64>,
    /// Mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_ns: Option<f64>,
    /// Largest sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_ns: Option<u64>,
    /// By name (`p50`, `p99.9`), only those the number of independent events supports.
    #[serde(default)]
    pub percentiles_ns: BTreeMap<String, u64>,
    /// The unsupported percentiles, each with the sample size that it needs.
    #[serde(default)]
    pub percentiles_absent: BTreeMap<String, String>,
    /// HdrHistogram V2, compressed, base64, nanoseconds; absent without samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub histogram_v2_deflate_base64: Option<String>,
}

impl Latency {
    /// Independent events the samples come from.
    pub fn events(&self) -> u64 {
        self.event_count.unwrap_or(self.count)
    }

    /// The count of independent events that percentile `name` needs, if it is absent. That count is
    /// the same in every schema version, so the stored text is not parsed.
    pub fn events_needed(&self, name: &str) -> Option<u64> {
        let percentile = Percentile::named(name)?;
        self.percentiles_absent.contains_key(name).then_some(percentile.samples_min)
    }
}

/// One stage on the way of an acknowledged batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Stage {
    /// Stage name.
    pub name: String,
    /// What the time was spent on.
    pub meaning: String,
    /// Whether it adds to the latency; a leader's own sync under `acks=all` runs beside the path.
    pub on_path: bool,
    /// The largest error of a sample whose timestamps come from different hosts; absent if one
    /// clock took both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncertainty_ns: Option<u64>,
    /// Its distribution.
    pub latency: Latency,
}

/// The batches whose latency lies around one percentile, and what they spent in each stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StageBand {
    /// `p50` or `p99`.
    pub percentile: String,
    /// The band's lowest latency.
    pub from_ns: u64,
    /// The band's exclusive upper bound.
    pub to_ns: u64,
    /// Batches.
    pub count: u64,
    /// Mean per stage on the path, by stage name: adds up to the batches' mean latency.
    pub mean_ns: BTreeMap<String, u64>,
}

/// Whether the stages account for the latency.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reconciliation {
    /// p50 over the batches of the sum of each batch's stages, from the broker's instants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_sum_p50_ns: Option<u64>,
    /// The latency's p50, from the driver's instants alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged_p50_ns: Option<u64>,
    /// Largest difference called agreement, as a share of the latency's p50.
    pub tolerance: f64,
    /// Whether `stage_sum_p50_ns` and `acknowledged_p50_ns` agree; absent if either is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agrees: Option<bool>,
    /// Sum of the p50s of the stages on the path. Medians of parts need not add up to the median of
    /// the whole: this tells a reader of `stages` how far they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_p50_sum_ns: Option<u64>,
    /// Batches whose timestamps were out of order.
    pub anomaly_count: u64,
    /// Batches without comparable timestamps.
    pub untraced_count: u64,
}

/// A lower bound of the time from the actual send to the acknowledgement, from parts measured in the
/// same run. The driver's own timer is no part of it, so it is set against `acknowledged_service`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Floor {
    /// How the parts add up, in the parts' names.
    pub formula: String,
    /// Medians of the parts.
    pub parts_ns: BTreeMap<String, u64>,
    /// The bound.
    pub floor_ns: u64,
    /// p50 of `acknowledged_service` over the bound; absent where there is no p50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
}
