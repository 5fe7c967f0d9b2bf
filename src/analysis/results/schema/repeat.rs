//! One repeat of a cell: what happened in it, and what was found after it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Counts, ErrorCount, GroupRepeat, Latency, Status};

/// One repeat of a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Repeat {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// Whether it ran to its end.
    pub status: Status,
    /// Why the repeat is partial, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_reason: Option<String>,
    /// When the measured part began, on the clock of the ISR events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_from_ns: Option<u64>,
    /// The actual length of the measured part.
    pub measured_s: f64,
    /// Records acknowledged (`acks=0`: delivered) per second within it.
    pub achieved_per_s: f64,
    /// Records of the measured part.
    pub counts: Counts,
    /// Failed attempts by Kafka error name, or `DISCONNECTED`, `NO_ANSWER`, `MALFORMED_ANSWER`.
    pub errors: BTreeMap<String, ErrorCount>,
    /// The latency until the acknowledgement.
    pub acknowledged: Latency,
    /// The latency until the high watermark passed the record.
    pub committed: Latency,
    /// The latency until a consumer received the record.
    pub consumed: Latency,
    /// Throughput and latency for each second.
    pub intervals: Vec<Interval>,
    /// What happened to the cluster meanwhile, in order of `at_us`; faults and what they did.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// What followed each fault that took the first partition's leader away, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Failover>,
    /// What the checker found; absent without faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
    /// What rebalances cost; absent without a consumer group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupRepeat>,
    /// The processes of the cluster at the end of this repeat; their use counts from their start.
    pub nodes: Vec<Node>,
    /// The first data directory's device before and after, as the kernel counts.
    pub device: Value,
    /// Interference seen meanwhile: steal, pressure, throttling.
    pub contamination: Value,
}

/// One second of a repeat, by the time of the acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Interval {
    /// Seconds since the measured part began.
    pub second: u64,
    /// Records acknowledged.
    pub records: u64,
    /// Absent where the sample is too small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p50_ns: Option<u64>,
    /// Absent where the sample is too small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
    /// Absent without samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_ns: Option<u64>,
}

/// A fault or other event in the cluster during a repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// When it began, since the measured part of the repeat began.
    pub at_us: u64,
    /// A stable short name for machines: a fault's kind as workloads write it, or `skipped`.
    pub kind: String,
    /// In words for a reader: `broker-2 (leader) paused (SIGSTOP)`.
    pub what: String,
    /// When it ended, on the same clock; absent if it was instantaneous or did not end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_us: Option<u64>,
    /// When the broker it took away was unfenced again, on the same clock: it had recovered its logs and
    /// knew of all its roles. Absent where none was fenced, or that was not seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_us: Option<u64>,
}

/// One loss of the first partition's leader, and what followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failover {
    /// When the fault was injected, since the measured part of the repeat began.
    pub at_us: u64,
    /// Id of the broker that led.
    pub lost_broker: i32,
    /// Id of the next leader; absent if there was none before the next loss or the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_broker: Option<i32>,
    /// The set that the next leader was elected from: `isr`, `elr`, or `unclean` for neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// Lengths of the intervals whose ends were seen, by their names in `failover` of the cell.
    pub took_ns: BTreeMap<String, u64>,
}

/// One interval over all losses of a leader in a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FailoverInterval {
    /// `detection`, `election`, `propagation`, `client`, `answer`, which add up to `acknowledged`;
    /// `leader_elected`, `high_watermark_moved`, `all_elected`.
    pub name: String,
    /// Describes where the interval begins and ends.
    pub meaning: String,
    /// Its distribution.
    pub latency: Latency,
}

/// Whether promises were kept, after every replica was read back. Counts are of records, the
/// warm-up's included, unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// What the mode promises under these faults, beyond what every mode does: `acknowledged` records
    /// are kept, what consumers saw stays (`visible`), and acknowledged records keep their `order`.
    pub promised: Vec<String>,
    /// One sentence for each violated guarantee, with partition and offsets.
    pub violations: Vec<String>,
    /// Records that were acknowledged.
    pub acknowledged: u64,
    /// Acknowledged and not in the log.
    pub lost: u64,
    /// Records found at another offset than the acknowledged one.
    pub moved: u64,
    /// More than once in the log, sent once.
    pub duplicated: u64,
    /// More than once in the log, and sent more than once.
    pub duplicated_by_retries: u64,
    /// Acknowledged, sent once, and behind a record that was sent later.
    pub reordered: u64,
    /// Retried or unacknowledged records that follow a record sent later.
    pub reordered_by_retries: u64,
    /// Seen by a consumer at an offset that holds another record now, or none.
    pub visible_lost: u64,
    /// How often a broker reported a lower high watermark than before.
    pub high_watermark_steps_back: u64,
    /// How often a new leader reported a lower high watermark than an earlier leader.
    pub high_watermark_lower_at_next_leader: u64,
    /// In a log and never sent.
    pub phantom: u64,
    /// Records whose stored bytes differ from those sent.
    pub damaged: u64,
    /// Partitions whose replicas differ below the high watermark.
    pub divergent_partitions: u64,
    /// Sent, outcome unknown, and in the log.
    pub unknown_kept: u64,
    /// Sent, outcome unknown, and not in the log.
    pub unknown_lost: u64,
    /// Acknowledged, and deleted by retention since.
    #[serde(default)]
    pub expired: u64,
}

/// One process of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// `controller`, `broker-1` …, `driver`.
    pub name: String,
    /// Use of memory, CPU and storage since the process started.
    pub process: Value,
}
