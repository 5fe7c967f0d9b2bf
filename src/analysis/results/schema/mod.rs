//! The types of `result.json`, in schema version 2.
//!
//! A key's name ends with its unit. A statistic that the sample cannot support is absent, and the
//! reason is stored beside it. Unknown keys are ignored when a result is read.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};
use serde_json::Value;

mod group;
mod latency;
mod parts;
mod repeat;

pub use super::warnings::CellWarning;
pub use crate::config::difference::Differences;
pub use crate::config::keys::replication::factors::Factors;
#[cfg(any(test, feature = "internals"))]
pub use crate::runtime::measure::environment::Fact;
pub use crate::runtime::measure::environment::{DataDirectory, RecordedEnvironment};
pub(crate) use crate::runtime::measure::warning::MachineFact;
pub use crate::runtime::measure::warning::Warning;
pub use group::{EventCost, FeltPause, GroupCell, GroupRepeat, Owner, PartitionTimeline, Pauses};
pub use latency::{CellLatency, Floor, Latency, Reconciliation, Stage, StageBand};
pub use repeat::{Check, Event, Failover, FailoverInterval, Interval, Node, Repeat};

use super::clocks::Link;
use super::devices::{DeviceUse, TimeSeries};
use super::isr::Isr;
use super::observed::Observation;
use super::periods::Period;
use super::readers::Readers;
use super::revision::Revision;
use super::steady::SteadyState;
use super::storage::Storage;
use super::sweeps::Sweep;
use super::traffic::Flow;

/// The schema version that is written into every result. A reader upgrades older results to it and
/// rejects newer ones.
pub const SCHEMA_VERSION: u32 = 2;

/// Returns the JSON Schema (draft 7) of a result of this version. The schema requires only what a
/// reader needs, and allows unknown keys.
#[cfg(test)]
pub(crate) fn json_schema() -> Value {
    let generator = schemars::generate::SchemaSettings::draft07().into_generator();
    let mut schema = generator.into_root_schema_for::<RunResult>();
    schema.insert("title".to_owned(), "ackmark result".into());
    schema.to_value()
}

/// The [`RunResult::status_reason`] of a run that was told to stop.
pub const INTERRUPTED: &str = "interrupted";

/// The result of one run: its environment, its workload and the measurements of every cell.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunResult {
    /// The version of the result's schema; see [`SCHEMA_VERSION`].
    #[allow(rustdoc::private_intra_doc_links, reason = "the published schema has this text")]
    pub schema_version: u32,
    /// The program that wrote the result.
    pub tool: Tool,
    /// The method that measured the result, and its revision. A file of releases up to 27354fc8 has
    /// none, and gets one when it is loaded.
    #[cfg_attr(test, schemars(with = "Option<Revision>"))]
    pub revision: Revision,
    /// A random UUID that identifies the run.
    pub run_id: String,
    /// The time at which the run started, in UTC to the second (RFC 3339).
    pub started_at: String,
    /// The seconds from the start of the run to the end of its last cell.
    pub wall_time_s: f64,
    /// Whether all cells were measured, and the run was not told to stop before its end.
    pub status: Status,
    /// Why the run is partial, if it is.
    #[cfg_attr(test, serde(default, skip_serializing_if = "Option::is_none"))]
    pub status_reason: Option<String>,
    /// The facts about the host, kernel, device and limits: what `ackmark probe --json` prints
    /// under `environment`, with additions such as the run's `data_directories`.
    #[cfg_attr(test, schemars(with = "Value"))]
    pub environment: RecordedEnvironment,
    /// The measurements, such as loopback round trips and durable writes, from which the lower
    /// bounds of the cells' latency (`floor`) were computed. There is one entry for each pacing of
    /// the load, followed by one for each kind of object that followers read from an object store.
    #[cfg_attr(test, serde(default))]
    pub floors: Vec<Value>,
    /// The workload that was run, with every default spelled out.
    pub workload: Workload,
    /// The settings of each `[[part]]` of the workload that was run, by the part's name.
    #[cfg_attr(test, serde(default, skip_serializing_if = "BTreeMap::is_empty"))]
    pub parts: BTreeMap<String, Workload>,
    /// The cells, in matrix order. Those of the workload's parts follow those of its main part.
    pub cells: Vec<Cell>,
    /// The load sweeps, each of which groups the cells that differ only in their rate.
    #[cfg_attr(test, serde(default))]
    pub sweeps: Vec<Sweep>,
    /// Caveats that apply to the whole run's measurements.
    #[cfg_attr(test, serde(default))]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub warnings: Vec<Warning>,
    /// The ways in which the run differed from its workload, and those of them that were waived.
    #[cfg_attr(test, serde(default, skip_serializing_if = "Differences::is_empty"))]
    pub differences: Differences,
}

impl RunResult {
    /// Returns whether the run was told to stop before its end.
    pub fn is_interrupted(&self) -> bool {
        self.status_reason.as_deref() == Some(INTERRUPTED)
    }

    /// Replaces the status "interrupted" with `reason` throughout, for a run that stopped itself.
    pub(crate) fn explain_interruption(&mut self, reason: &str) {
        let mut reasons = Vec::new();
        for cell in &mut self.cells {
            reasons.push(&mut cell.status_reason);
            reasons.extend(cell.repeats.iter_mut().map(|repeat| &mut repeat.status_reason));
        }
        let texts = reasons.into_iter().flatten().filter_map(|own| match own {
            StatusReason::WriteCap => None,
            StatusReason::Other(text) => Some(text),
        });
        for text in texts.chain(self.status_reason.as_mut()) {
            *text = text.replace(INTERRUPTED, reason);
        }
    }

    /// Adds those of `warnings` whose text the result does not have yet.
    pub(crate) fn add_warnings(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        for warning in warnings {
            if self.warnings.iter().all(|known| known.text != warning.text) {
                self.warnings.push(warning);
            }
        }
    }
}

/// The program that measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tool {
    /// The program's name, `ackmark`.
    pub name: String,
    /// The program's package version.
    pub version: String,
    /// The git commit that the program was built from, followed by `-dirty` if the sources had been
    /// changed. It is `unknown` for a build without git, and in older results.
    #[serde(default = "unknown")]
    pub commit: String,
    /// The build profile: `release` or `debug`. The measurements of a debug build are not valid.
    pub build: String,
}

fn unknown() -> String {
    "unknown".to_owned()
}

/// Whether a run, cell or repeat finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The run, cell or repeat finished as planned.
    Complete,
    /// The run, cell or repeat was interrupted, failed or is invalid. What was measured until then
    /// is kept.
    Partial,
}

/// Why a cell or a repeat is partial. It is stored as its text, to which it dereferences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum StatusReason {
    /// The load was ended because the disks had written all that `--max-write` allows.
    WriteCap,
    /// Any other reason, in words.
    Other(String),
}

/// The stored form of [`StatusReason::WriteCap`], which must not change.
const STORED_WRITE_CAP: &str = "the drive had written all of --max-write";

impl From<String> for StatusReason {
    fn from(stored: String) -> StatusReason {
        if stored == STORED_WRITE_CAP {
            StatusReason::WriteCap
        } else {
            StatusReason::Other(stored)
        }
    }
}

impl From<StatusReason> for String {
    fn from(reason: StatusReason) -> String {
        reason.to_string()
    }
}

impl Deref for StatusReason {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            StatusReason::WriteCap => STORED_WRITE_CAP,
            StatusReason::Other(text) => text.as_str(),
        }
    }
}

impl fmt::Display for StatusReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self)
    }
}

/// The workload, with all defaults filled in.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Workload {
    /// The workload's name, which is also that of its results folder.
    pub name: String,
    /// The settings of the workload's `[cluster]` table.
    pub cluster: BTreeMap<String, Value>,
    /// The settings of the workload's `[election]` table.
    #[serde(default)]
    pub election: BTreeMap<String, Value>,
    /// The settings of the workload's `[load]` table.
    pub load: BTreeMap<String, Value>,
    /// The values of each factor in the workload's `[matrix]` table.
    pub matrix: BTreeMap<String, Value>,
    /// The flush thresholds of the `page-cache-flush` durability mode.
    pub flush: BTreeMap<String, Value>,
    /// The settings of each planned fault, by the workload file's keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault: Vec<BTreeMap<String, Value>>,
    /// The settings of the consumer group, by the workload file's keys; empty without a group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub group: BTreeMap<String, Value>,
    /// The settings of the topic that stores group state and committed offsets; empty without a
    /// consumer group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub offsets_topic: BTreeMap<String, Value>,
    /// The events injected into the group, by the workload file's keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_event: Vec<BTreeMap<String, Value>>,
}

/// One combination of the matrix's factors, with the measurements of all its repeats merged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Cell {
    /// The cell's position in the matrix, from 0.
    pub index: usize,
    /// The cell's name, which is made of `acks`, the durability mode and the factors that vary. It
    /// is unique and stable within the workload.
    pub name: String,
    /// The value of every factor in this cell.
    pub factors: Factors,
    /// A description of what an acknowledgement guarantees in this cell.
    pub guarantee: String,
    /// The reason to doubt that syncs reach stable storage; absent if there is none or the mode
    /// does not sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_loss_doubt: Option<String>,
    /// Whether all repeats ran to completion.
    pub status: Status,
    /// Why the cell is partial, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub status_reason: Option<StatusReason>,
    /// The counts of the records of the measured period, summed over all repeats.
    pub counts: Counts,
    /// The failed produce attempts, by Kafka error name or as `DISCONNECTED`, `NO_ANSWER` or
    /// `MALFORMED_ANSWER`.
    pub errors: BTreeMap<String, ErrorCount>,
    /// The offered and the achieved rate.
    pub rate: Rate,
    /// Whether a latency sample is a record or a batch.
    pub samples: Samples,
    /// The latencies, measured from the intended send time.
    pub latency: CellLatency,
    /// The latency distribution of each stage that acknowledged records passed through, in the
    /// order of the stages.
    pub stages: Vec<Stage>,
    /// The mean time per stage of the records around p50 and p99. Unlike the stages' own
    /// percentiles, these means add up to the total. They are absent in results of older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stage_bands: Vec<StageBand>,
    /// The check of whether the stages add up to the acknowledgement latency.
    pub reconciliation: Reconciliation,
    /// This cell's acknowledgement p50 divided by that of the same cell under `page-cache`; absent
    /// if there is no such cell.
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
    /// The pauses that rebalances caused for the consumers; absent without a consumer group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupCell>,
    /// The traffic between the cluster's processes, by purpose and zone. It is absent where it was
    /// not counted: on brokers other than ackmark's, and if a broker was restarted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<Flow>,
    /// The network paths to brokers on other hosts; absent if there are none or they do not report
    /// their clocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The measurements of each repeat, in the order in which they ran.
    pub repeats: Vec<Repeat>,
    /// Caveats that apply to this cell's measurements.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub warnings: Vec<CellWarning>,
    /// The storage activity of the brokers' logs; absent if the brokers do not report it. Releases
    /// without this key used the `segments` layout, with `fallocate` in the page-cache modes and
    /// `zero-fill` in the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// The requested and the observed value of every factor; absent in results of older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub observed: Vec<Observation>,
    /// The activity of the block devices that the cell's nodes used; absent if the devices are not
    /// known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<DeviceUse>,
    /// The dirty pages and the device activity in each second. A metric that cannot be read has no
    /// series.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimeSeries>,
    /// Whether the cell measured a steady state or only a burst, with the details of each repeat;
    /// absent in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_state: Option<SteadyState>,
    /// The results of additional subscriptions, backlog drains and broker rebuilds; absent without
    /// any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readers: Option<Readers>,
    /// The counts and latencies of each ten-second period of each repeat; absent in results of
    /// older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
}

impl Cell {
    /// Returns whether no repeat recorded a fault or other event.
    pub fn is_steady(&self) -> bool {
        self.repeats.iter().all(|repeat| repeat.events.is_empty())
    }
}

/// Whether a latency sample is a record or a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Samples {
    /// Each record is a sample, timed from its own intended send time.
    Records,
    /// Each batch is a sample, timed from its oldest record, as in schema version 1. This
    /// understates stalls, so it is not comparable with samples of records.
    Batches,
}

/// The counts of the records whose intended send time lies in the measured period, by what became
/// of them. `due = sent + unsent` and, unless `acks=0`, `sent = acknowledged + failed +
/// unanswered`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Counts {
    /// The number of records that were scheduled in an open loop, or sent in any other mode.
    pub due_records: u64,
    /// The number of records that were sent at least once.
    pub sent_records: u64,
    /// The number of batches in which the records were sent.
    pub sent_batches: u64,
    /// The encoded size of the sent batches, in bytes.
    pub sent_batch_bytes: u64,
    /// The number of records that were acknowledged.
    pub acknowledged_records: u64,
    /// The number of batches that were acknowledged. These are the independent events behind the
    /// latencies.
    pub acknowledged_batches: u64,
    /// The size of the acknowledged records' values, in bytes.
    pub acknowledged_value_bytes: u64,
    /// The number of records that the producer gave up on after an error.
    pub failed_records: u64,
    /// The number of records that still had no response when the load generator stopped waiting.
    /// The latencies omit them.
    pub unanswered_records: u64,
    /// The number of records that were due but never sent, because the load was more than the
    /// cluster accepted.
    pub unsent_records: u64,
    /// The number of batches that were sent again after a failure.
    pub resent_batches: u64,
    /// The number of records that the consumer received.
    pub consumed_records: u64,
}

/// The counts of the produce attempts that failed with one kind of error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorCount {
    /// The number of attempts to send a batch that failed with this error.
    pub batches: u64,
    /// The number of records in those attempts.
    pub records: u64,
}

/// The offered and the achieved rate.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rate {
    /// The offered rate in records per second; absent unless the load is an open loop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_per_s: Option<f64>,
    /// The records acknowledged (under `acks=0`, delivered) per second of the measured period. It
    /// is the mean over the repeats, weighted by their duration.
    pub achieved_per_s: f64,
    /// The achieved rate in bytes of record values per second.
    pub achieved_value_bytes_per_s: f64,
    /// The achieved bytes of record values per second, multiplied by the replication factor.
    pub replicated_value_bytes_per_s: f64,
}
