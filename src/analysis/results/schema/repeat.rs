//! The result types for one repeat of a cell: its measurements, its events, and the audit that
//! followed it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Counts, ErrorCount, GroupRepeat, Latency, Status, StatusReason};
use crate::analysis::results::waits::LongestWait;

/// One repeat of a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Repeat {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// Whether the repeat ran to completion.
    pub status: Status,
    /// Why the repeat is partial, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub status_reason: Option<StatusReason>,
    /// The start of the measured period, in nanoseconds on the same clock as the ISR events'
    /// timestamps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_from_ns: Option<u64>,
    /// The actual length of the measured period, in seconds.
    pub measured_s: f64,
    /// The records acknowledged (under `acks=0`, delivered) per second of the measured period.
    pub achieved_per_s: f64,
    /// The counts of the records of the measured period.
    pub counts: Counts,
    /// The failed produce attempts, by Kafka error name or as `DISCONNECTED`, `NO_ANSWER` or
    /// `MALFORMED_ANSWER`.
    pub errors: BTreeMap<String, ErrorCount>,
    /// The latency until the acknowledgement.
    pub acknowledged: Latency,
    /// The latency until the high watermark passed the record.
    pub committed: Latency,
    /// The latency until a consumer received the record.
    pub consumed: Latency,
    /// The throughput and acknowledgement latency of each second.
    pub intervals: Vec<Interval>,
    /// The faults and other events that happened to the cluster during the repeat, in order of
    /// `at_us`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// The failover that followed each fault that removed the first partition's leader, in order of
    /// time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Failover>,
    /// The longest wait for an acknowledgement. It is absent without faults, and in results of older
    /// releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) longest_write: Option<LongestWait>,
    /// The longest wait until a consumer received a record. It is absent without faults, and in
    /// results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) longest_read: Option<LongestWait>,
    /// The audit's findings about lost, duplicated and reordered records; absent without faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
    /// The pauses that rebalances caused for the consumers; absent without a consumer group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupRepeat>,
    /// The resource usage of the cluster's processes at the end of this repeat, counted from each
    /// process's start.
    pub nodes: Vec<Node>,
    /// The kernel's counters for the first data directory's device, before and after the repeat.
    pub device: Value,
    /// The interference that was seen during the repeat: CPU steal, pressure stalls and cgroup
    /// throttling.
    pub contamination: Value,
}

/// One second of a repeat. A record belongs to the second in which it was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Interval {
    /// The index of the second, counted from the start of the measured period.
    pub second: u64,
    /// The number of records that were acknowledged in this second.
    pub records: u64,
    /// The median latency in nanoseconds; absent if the sample is too small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p50_ns: Option<u64>,
    /// The 99th percentile of the latency in nanoseconds; absent if the sample is too small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
    /// The highest latency in nanoseconds; absent without samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_ns: Option<u64>,
}

/// A fault or other event in the cluster during a repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// The time at which the event began, in microseconds since the repeat's measured period
    /// began.
    pub at_us: u64,
    /// A stable name for programs: a fault's kind as workloads write it, or `skipped`.
    pub kind: String,
    /// A description for people, such as `broker-2 (leader) paused (SIGSTOP)`.
    pub what: String,
    /// The time at which the event ended, on the same clock as `at_us`; absent if it was
    /// instantaneous or did not end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_us: Option<u64>,
    /// The time at which the affected broker was unfenced again, on the same clock as `at_us`. By
    /// then it had recovered its logs and knew all its roles. It is absent if no broker was fenced,
    /// or its return was not seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_us: Option<u64>,
}

/// One loss of the first partition's leader, and what followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Failover {
    /// The time at which the fault was injected, in microseconds since the repeat's measured
    /// period began.
    pub at_us: u64,
    /// The id of the broker that was the leader before the fault.
    pub lost_broker: i32,
    /// The id of the next leader; absent if none was elected before the next loss or the end of the
    /// repeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_broker: Option<i32>,
    /// The set that the next leader was elected from: `isr`, `elr`, or `unclean` for neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// The length in nanoseconds of each failover interval whose ends were seen. The keys are the
    /// names that the cell's `failover` describes.
    pub took_ns: BTreeMap<String, u64>,
}

/// The distribution of one failover interval over all losses of a leader in a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailoverInterval {
    /// The interval's name. `detection`, `election`, `propagation`, `client` and `answer` are
    /// consecutive phases, which add up to `acknowledged`. The other intervals are
    /// `leader_elected`, `high_watermark_moved` and `all_elected`.
    pub name: String,
    /// A description of where the interval begins and ends.
    pub meaning: String,
    /// The distribution of the interval's length.
    pub latency: Latency,
}

/// The findings of the audit, which reads every replica back after a repeat and checks the
/// guarantees. The counts are of records, including the warm-up's, unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Check {
    /// The guarantees that the durability mode gives under these faults, beyond those of every
    /// mode: acknowledged records are kept (`acknowledged`), records that a consumer saw are kept
    /// (`visible`), and acknowledged records keep their order (`order`).
    pub promised: Vec<String>,
    /// One sentence for each violated guarantee, with partition and offsets.
    pub violations: Vec<String>,
    /// The number of records that were acknowledged.
    pub acknowledged: u64,
    /// The number of records that were acknowledged but are not in the log.
    pub lost: u64,
    /// The number of records that were found at a different offset from the acknowledged one.
    pub moved: u64,
    /// The number of records that are in the log more than once although they were sent only once.
    pub duplicated: u64,
    /// The number of records that are in the log more than once and were also sent more than once.
    pub duplicated_by_retries: u64,
    /// The number of records that were sent once and acknowledged, but that follow a record that
    /// was sent later.
    pub reordered: u64,
    /// The number of retried or unacknowledged records that follow a record that was sent later.
    pub reordered_by_retries: u64,
    /// The number of records that a consumer saw at an offset that now holds another record, or
    /// none.
    pub visible_lost: u64,
    /// The number of times that a broker reported a lower high watermark than before.
    pub high_watermark_steps_back: u64,
    /// The number of times that a new leader reported a lower high watermark than an earlier
    /// leader.
    pub high_watermark_lower_at_next_leader: u64,
    /// The number of records that are in a log but were never sent.
    pub phantom: u64,
    /// The number of records whose stored bytes differ from those that were sent.
    pub damaged: u64,
    /// The number of partitions whose replicas differ below the high watermark.
    pub divergent_partitions: u64,
    /// The number of records whose outcome the producer never learned, and that are in the log.
    pub unknown_kept: u64,
    /// The number of records whose outcome the producer never learned, and that are not in the log.
    pub unknown_lost: u64,
    /// The number of acknowledged records that retention deleted before the audit.
    #[serde(default)]
    pub expired: u64,
}

/// The resource usage of one process of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Node {
    /// The process's name, such as `controller`, `broker-1` or `driver` (the load generator).
    pub name: String,
    /// The process's use of memory, CPU and storage since it started.
    pub process: Value,
}
