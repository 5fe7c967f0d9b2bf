//! Schema version 2 of `result.json`. Keys carry their unit; a statistic the sample cannot support
//! is absent, with the reason beside it; unknown keys are tolerated when reading.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::{Deserialize, Serialize};
use serde_json::Value;

mod group;
mod latency;
mod repeat;

pub use crate::config::keys::replication::factors::Factors;
pub use group::{EventCost, FeltPause, GroupCell, GroupRepeat, Owner, PartitionTimeline, Pauses};
pub use latency::{CellLatency, Floor, Latency, Reconciliation, Stage, StageBand};
pub use repeat::{Check, Event, Failover, FailoverInterval, Interval, Node, Repeat};

use super::clocks::Link;
use super::devices::{DeviceUse, TimeSeries};
use super::isr::Isr;
use super::observed::Observation;
use super::periods::Period;
use super::readers::Readers;
use super::steady::SteadyState;
use super::storage::Storage;
use super::sweeps::Sweep;
use super::traffic::Flow;

/// Written into every result; a reader brings older ones up to it and refuses newer ones.
pub const SCHEMA_VERSION: u32 = 2;

/// The JSON Schema (draft 7) of a result of this version. It asks only for what a reader needs:
/// unknown keys are tolerated.
pub fn json_schema() -> Value {
    let generator = SchemaSettings::draft07().into_generator();
    let mut schema = generator.into_root_schema_for::<RunResult>();
    schema.insert("title".to_owned(), "ackmark result".into());
    schema.to_value()
}

/// [`RunResult::status_reason`] of a run that was told to stop.
pub const INTERRUPTED: &str = "interrupted";

/// Everything known about one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunResult {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The program that wrote the result.
    pub tool: Tool,
    /// A random UUID.
    pub run_id: String,
    /// UTC, RFC 3339, to the second.
    pub started_at: String,
    /// From start to the last cell's end.
    pub wall_time_s: f64,
    /// Whether all cells were measured, and the run was not told to stop before its end.
    pub status: Status,
    /// Why the run is partial, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_reason: Option<String>,
    /// Host, kernel, device, limits, as `ackmark probe --json` prints them.
    pub environment: Value,
    /// The parts of the floors as they were measured in this run, one entry per pacing, then one per
    /// kind of object that followers read.
    #[serde(default)]
    pub floors: Vec<Value>,
    /// What was asked for, every default spelled out.
    pub workload: Workload,
    /// The cells, in matrix order.
    pub cells: Vec<Cell>,
    /// Cells that differ in their rate only, as curves.
    #[serde(default)]
    pub sweeps: Vec<Sweep>,
    /// Caveats that apply to the run's figures.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl RunResult {
    /// Whether the run was told to stop before its end.
    pub fn is_interrupted(&self) -> bool {
        self.status_reason.as_deref() == Some(INTERRUPTED)
    }
}

/// The program that measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tool {
    /// `ackmark`.
    pub name: String,
    /// Package version.
    pub version: String,
    /// The commit it was built from, `-dirty` if sources had been changed; `unknown` where it was
    /// built without git, and in results from before this key.
    #[serde(default = "unknown")]
    pub commit: String,
    /// `release` or `debug`; figures of a debug build are not valid.
    pub build: String,
}

fn unknown() -> String {
    "unknown".to_owned()
}

/// Whether a run, cell or repeat finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It ran as planned.
    Complete,
    /// Interrupted, failed or invalid; what was measured until then is kept.
    Partial,
}

/// The workload, with all defaults filled in.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Workload {
    /// The workload's name, which is also that of its results folder.
    pub name: String,
    /// The cluster, by the workload file's keys.
    pub cluster: BTreeMap<String, Value>,
    /// `[election]`.
    #[serde(default)]
    pub election: BTreeMap<String, Value>,
    /// The load, by the workload file's keys.
    pub load: BTreeMap<String, Value>,
    /// The matrix, by the workload file's keys.
    pub matrix: BTreeMap<String, Value>,
    /// The `page-cache-flush` thresholds.
    pub flush: BTreeMap<String, Value>,
    /// The faults, by the workload file's keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault: Vec<BTreeMap<String, Value>>,
    /// The consumer group, by the workload file's keys; empty without one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub group: BTreeMap<String, Value>,
    /// The topic of groups and offsets, where there is a group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub offsets_topic: BTreeMap<String, Value>,
    /// The events injected into the group, by the workload file's keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_event: Vec<BTreeMap<String, Value>>,
}

/// One point of the matrix, all its repeats merged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Cell {
    /// Position in the matrix.
    pub index: usize,
    /// Unique and stable within the workload: the factors that vary.
    pub name: String,
    /// All factors.
    pub factors: Factors,
    /// What an acknowledgement promises here, in words.
    pub guarantee: String,
    /// The reason to doubt that syncs reach stable storage; absent if there is none or the mode
    /// does not sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_loss_doubt: Option<String>,
    /// Whether all repeats ran to their end.
    pub status: Status,
    /// Why the cell is partial, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_reason: Option<String>,
    /// Records of the measured part, all repeats.
    pub counts: Counts,
    /// Failed attempts by Kafka error name, or `DISCONNECTED`, `NO_ANSWER`, `MALFORMED_ANSWER`.
    pub errors: BTreeMap<String, ErrorCount>,
    /// The offered and the achieved rate.
    pub rate: Rate,
    /// Whether a latency sample is a record or a batch.
    pub samples: Samples,
    /// The latencies, measured from the intended send time.
    pub latency: CellLatency,
    /// Where the time of acknowledged records went, in path order.
    pub stages: Vec<Stage>,
    /// Where the time of the records around a percentile went; unlike percentiles of stages, these
    /// add up. Absent in results of older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stage_bands: Vec<StageBand>,
    /// Whether the stages add up.
    pub reconciliation: Reconciliation,
    /// p50 over the p50 of the same cell under `page-cache`; absent where there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged_p50_to_page_cache: Option<f64>,
    /// A lower bound of the latency on this machine; absent if its parts were not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<Floor>,
    /// ISR changes and high watermark stalls; absent if the brokers reported none, as on an
    /// external cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isr: Option<Isr>,
    /// The phases of all failovers; absent if no leader was lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failover: Vec<FailoverInterval>,
    /// What rebalances cost the readers; absent without a consumer group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupCell>,
    /// Bytes between the processes of the cluster; absent where they were not counted: on other
    /// products' brokers, and where a broker was restarted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<Flow>,
    /// The network paths to brokers on other hosts; absent if there are none or they do not report
    /// their clocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// Each repeat by itself, in running order.
    pub repeats: Vec<Repeat>,
    /// Caveats that apply to this cell's figures.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the brokers' logs did; absent where they do not report it. Releases without this key
    /// used `segments`, with `fallocate` in the page-cache modes and `zero-fill` in the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// Every factor as asked for and as observed; absent in results of older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub observed: Vec<Observation>,
    /// The block devices of its nodes; absent where they are not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<DeviceUse>,
    /// Dirty pages and devices by the second; a metric that cannot be read has no series.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimeSeries>,
    /// Burst or steady; absent in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_state: Option<SteadyState>,
    /// Further subscriptions, drains of a backlog and rebuilt brokers; absent without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readers: Option<Readers>,
    /// Every ten seconds of each repeat; absent in results of older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
}

impl Cell {
    /// Whether no repeat recorded a fault or other event.
    pub fn is_steady(&self) -> bool {
        self.repeats.iter().all(|repeat| repeat.events.is_empty())
    }
}

/// Whether a latency sample is a record or a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Samples {
    /// Each record is a sample, timed from its own intended send time.
    Records,
    /// Each batch is a sample, timed from its oldest record, as in schema version 1. This
    /// understates stalls, so it is not comparable with samples of records.
    Batches,
}

/// Records whose intended send time lies in the measured part, and what became of them.
/// `due = sent + unsent`; unless `acks=0`, `sent = acknowledged + failed + unanswered`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Counts {
    /// Records that were scheduled in an open loop, or sent in any other mode.
    pub due_records: u64,
    /// Sent at least once.
    pub sent_records: u64,
    /// Batches they were sent in.
    pub sent_batches: u64,
    /// Bytes of those batches as encoded.
    pub sent_batch_bytes: u64,
    /// Records that were acknowledged.
    pub acknowledged_records: u64,
    /// Batches acknowledged: the independent events behind the latencies.
    pub acknowledged_batches: u64,
    /// Bytes of the acknowledged records' values.
    pub acknowledged_value_bytes: u64,
    /// Given up after an error.
    pub failed_records: u64,
    /// Records still without a response when the drain ended. The latencies omit them.
    pub unanswered_records: u64,
    /// Due, never sent: the load was more than the cluster took.
    pub unsent_records: u64,
    /// Batches sent again after a failure.
    pub resent_batches: u64,
    /// Received by the consumer.
    pub consumed_records: u64,
}

/// Failed attempts of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorCount {
    /// Attempts.
    pub batches: u64,
    /// Records in them.
    pub records: u64,
}

/// The offered and the achieved rate.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rate {
    /// Records per second; absent unless the loop is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_per_s: Option<f64>,
    /// Records acknowledged (`acks=0`: delivered) per second within the measured part's wall time; over
    /// the repeats, weighted by their time.
    pub achieved_per_s: f64,
    /// `achieved_per_s` in bytes of values.
    pub achieved_value_bytes_per_s: f64,
    /// The same, all replicas together.
    pub replicated_value_bytes_per_s: f64,
}
