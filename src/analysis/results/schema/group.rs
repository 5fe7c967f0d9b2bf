//! The result types for the pauses that rebalances cause for a topic's consumers
//! (spec/rebalancing.md 9).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Floor, Latency};

/// The results of a cell's consumer group over all repeats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupCell {
    /// The distributions of each partition's longest pause in each event, by the kind of event and
    /// by what happened to the partition.
    pub pauses: Vec<Pauses>,
    /// A lower bound of the pause of a partition that moves to another member, from parts measured
    /// in the same cell. Its `ratio` is the median pause divided by the bound. It is absent if a
    /// part was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<Floor>,
    /// The coordinator's response times, by request type, such as `JoinGroup`.
    pub answers: BTreeMap<String, Latency>,
}

/// The pauses of one class of partitions in one kind of event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Pauses {
    /// The event's kind, or `quiet` for equally long reference periods without an event.
    pub event: String,
    /// What happened to the partitions: `untouched` (never revoked), `returned` (revoked and
    /// reassigned to the same member), `transferred` (moved to another member) or `lost` (their
    /// member left). It is `all` if the event is `quiet`.
    pub class: String,
    /// The distribution of the pauses. Each sample is one partition's longest pause in one event.
    pub latency: Latency,
}

/// The results of a consumer group in one repeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupRepeat {
    /// The cost of each event, in order of time.
    pub events: Vec<EventCost>,
    /// The distribution of each partition's longest pause in each event.
    pub pauses: Latency,
    /// The owners, pauses and delays of each partition over time, indexed by partition.
    pub partitions: Vec<PartitionTimeline>,
    /// One sentence for each violated guarantee to consumers.
    pub violations: Vec<String>,
    /// The number of records that were processed more than once.
    pub duplicate_records: u64,
    /// The number of records that a member processed after another member had begun to process
    /// their partition under a later generation.
    pub double_processed_records: u64,
    /// The number of records below the last committed offset that no member processed.
    pub skipped_records: u64,
    /// The number of partitions whose committed offset fell below one that had been acknowledged;
    /// absent if no coordinator reported offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_offset_partitions: Option<u64>,
    /// The number of times that a member owned a partition which an assignment did not name.
    pub protocol_violations: u64,
    /// The peak resident memory, in bytes since its start, of the broker that was the group's
    /// coordinator at the end; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordinator_memory_bytes: Option<u64>,
}

/// The cost of one consumer group event, such as a member's joining or leaving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventCost {
    /// The event's kind as in the workload, with its target if that is a role.
    pub kind: String,
    /// The time of the event, in microseconds since the repeat's measured period began.
    pub at_us: u64,
    /// The end of the period in which the event's effects were measured, on the same clock as
    /// `at_us`. It is one second after the group's last change.
    pub until_us: u64,
    /// The number of group generations that took effect.
    pub rounds: u64,
    /// The number of members that applied the last generation. Once the group has settled, these
    /// are all its members.
    #[serde(default)]
    pub members: u64,
    /// The number of partitions that moved from a member that stayed in the group to another
    /// member.
    pub transfers: u64,
    /// The number of partitions that were revoked from members.
    pub revocations: u64,
    /// The microseconds during which every partition was in a pause of more than 10 ms.
    pub stopped_world_us: u64,
    /// The pauses of more than 10 ms, in microseconds summed over all partitions.
    pub lost_partition_us: u64,
    /// Each absent member's time away in microseconds, multiplied by its number of partitions and
    /// summed. A policy that waits for absent members loses at least this much.
    pub away_partition_us: u64,
    /// The bytes of all members' JoinGroup and SyncGroup requests and responses, or of the
    /// heartbeats that name partitions.
    pub round_bytes: u64,
    /// The part of `round_bytes` that consists of subscriptions and assignments.
    pub embedded_bytes: u64,
    /// The effect on each partition, indexed by partition.
    pub felt: Vec<FeltPause>,
}

/// The effect of one event on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FeltPause {
    /// What happened to the partition: `untouched` (never revoked), `returned` (revoked and
    /// reassigned to the same member), `transferred` (moved to another member) or `lost` (its
    /// member left).
    pub class: String,
    /// The partition's longest pause in microseconds, during which records were available but none
    /// was read.
    pub pause_us: u64,
    /// The partition's longest pause in the quiet period before the event, in microseconds.
    pub quiet_us: u64,
    /// The time for which the partition had no owner, in microseconds.
    pub unowned_us: u64,
}

/// The owners, pauses and delays of one partition over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionTimeline {
    /// The partition's owners, in order of time.
    pub owners: Vec<Owner>,
    /// The start and end of each pause of more than 10 ms, in microseconds since the measured
    /// period began.
    pub pauses_us: Vec<(u64, u64)>,
    /// The longest time from a record's commit to its processing in each quarter of a second, in
    /// microseconds; 0 where nothing was processed.
    pub delay_us: Vec<u64>,
}

/// One period in which a member owned a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Owner {
    /// The member's number, which it keeps when it rejoins.
    pub member: u32,
    /// The start of the ownership, in microseconds since the measured period began.
    pub from_us: u64,
    /// The end of the ownership, in microseconds since the measured period began.
    pub until_us: u64,
}
