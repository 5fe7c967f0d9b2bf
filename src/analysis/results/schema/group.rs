//! What rebalances cost the readers of a topic (spec/rebalancing.md 9).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Floor, Latency};

/// A cell's consumer group, all repeats together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GroupCell {
    /// The longest pause of each partition in each event, by event and by what became of the
    /// partition.
    pub pauses: Vec<Pauses>,
    /// A lower bound of a transferred partition's pause, from parts measured in the same cell.
    /// `ratio` is the median pause divided by it. Absent if a part was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<Floor>,
    /// How long the coordinator took to answer, by request.
    pub answers: BTreeMap<String, Latency>,
}

/// Pauses of one class of partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Pauses {
    /// The event's kind, or `quiet` for equally long reference periods without an event.
    pub event: String,
    /// `untouched`, `returned`, `transferred` or `lost`; `all` if the event is `quiet`.
    pub class: String,
    /// A sample is a partition in one event.
    pub latency: Latency,
}

/// One repeat of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GroupRepeat {
    /// The cost of each event, in order of time.
    pub events: Vec<EventCost>,
    /// The longest pause of each partition in each event.
    pub pauses: Latency,
    /// The timelines, indexed by partition.
    pub partitions: Vec<PartitionTimeline>,
    /// One sentence for each violated guarantee to consumers.
    pub violations: Vec<String>,
    /// Records processed more than once.
    pub duplicate_records: u64,
    /// Records processed by a member after another had begun their partition under a later
    /// generation.
    pub double_processed_records: u64,
    /// Records below the last committed offset that nobody processed.
    pub skipped_records: u64,
    /// Partitions whose committed offset fell below an acknowledged one; absent if no coordinator
    /// reported offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_offset_partitions: Option<u64>,
    /// Partitions that a member owned and an assignment did not name.
    pub protocol_violations: u64,
    /// Largest resident memory, since it started, of the broker that coordinated the group in the
    /// end; absent if none did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordinator_memory_bytes: Option<u64>,
}

/// What one event cost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventCost {
    /// The event's kind as in the workload, with its target if that is a role.
    pub kind: String,
    /// When it came, since the measured part of the repeat began.
    pub at_us: u64,
    /// Until when its effects were looked for: a second after the group's last change.
    pub until_us: u64,
    /// The count of generations that took effect.
    pub rounds: u64,
    /// Members that applied the last generation. Once the group has settled, these are all its
    /// members.
    #[serde(default)]
    pub members: u64,
    /// Partitions that went from a member that stayed to another.
    pub transfers: u64,
    /// Partitions that members were told to stop.
    pub revocations: u64,
    /// The time during which every partition was in a pause above 10 ms.
    pub stopped_world_us: u64,
    /// Sum over the partitions of their pauses above 10 ms.
    pub lost_partition_us: u64,
    /// Each absent member's time away multiplied by its partitions, summed. A policy that waits for
    /// absent members loses at least this.
    pub away_partition_us: u64,
    /// Bytes of JoinGroup and SyncGroup, or of heartbeats that name partitions, both ways, all members.
    pub round_bytes: u64,
    /// The part of `round_bytes` that is subscriptions and assignments.
    pub embedded_bytes: u64,
    /// The effect on each partition, indexed by partition.
    pub felt: Vec<FeltPause>,
}

/// The effect of one event on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FeltPause {
    /// `untouched`, `returned`, `transferred` or `lost`.
    pub class: String,
    /// The longest time during which records were available but none was read.
    pub pause_us: u64,
    /// The same in the quiet time before the event.
    pub quiet_us: u64,
    /// The time for which the partition had no owner.
    pub unowned_us: u64,
}

/// Who had a partition, and how it was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartitionTimeline {
    /// The partition's owners, in order of time.
    pub owners: Vec<Owner>,
    /// Pauses above 10 ms: from and until, since the measured part began.
    pub pauses_us: Vec<(u64, u64)>,
    /// Longest time from committed to processed in each quarter of a second; 0 where nothing was
    /// processed.
    pub delay_us: Vec<u64>,
}

/// One member's time with a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Owner {
    /// The member's number, which it keeps when it rejoins.
    pub member: u32,
    /// When the ownership began, since the start of the measured part.
    pub from_us: u64,
    /// When the ownership ended, since the start of the measured part.
    pub until_us: u64,
}
