//! Distributions, and what they are made of.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::measure::histogram::Percentile;

/// The latencies of a cell, each from a record's own intended send time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CellLatency {
    /// To the acknowledgement.
    pub acknowledged: Latency,
    /// To the high watermark having passed the record.
    pub committed: Latency,
    /// To a consumer having received it.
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
    /// Independent events the samples come from, where that is another number: the records of one
    /// batch get there together. How deep percentiles go depends on it.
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
    /// The others, each with what it would need.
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

    /// How many independent events percentile `name` would need; `None` if it is there. The
    /// sentence beside the name is for people: every version of the schema has asked for as many.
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
    /// The most that each sample can be off, because its two instants are of different hosts' clocks;
    /// absent where one clock measured both.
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
    /// Least latency of the batches.
    pub from_ns: u64,
    /// First latency above them.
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
    /// Whether `stage_sum_p50_ns` and `acknowledged_p50_ns` agree; absent where one is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agrees: Option<bool>,
    /// Sum of the p50s of the stages on the path. Medians of parts need not add up to the median of
    /// the whole: this tells a reader of `stages` how far they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_p50_sum_ns: Option<u64>,
    /// Batches whose instants were out of order.
    pub anomaly_count: u64,
    /// Batches without comparable instants.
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
