//! The events that group members record. All timestamps come from one clock.

use serde::{Deserialize, Serialize};

/// An event recorded by a member or its supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// The member's number in its experiment; a member that comes back keeps it.
    pub member: u32,
    /// The time of the observation.
    pub at_ns: u64,
    /// The event.
    pub what: Sight,
}

/// A kind of member event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sight {
    /// A batch was processed.
    Processed(Batch),
    /// The member began to read a partition.
    Started {
        /// The partition index.
        partition: u32,
        /// The generation that assigned the partition.
        generation: i32,
    },
    /// The member stopped reading a partition.
    Stopped {
        /// The partition index.
        partition: u32,
        /// Whether the member stopped because the partition was revoked, or because it released the
        /// partition to rejoin the group. False if the member is leaving the group or has lost its
        /// membership.
        is_revoked: bool,
    },
    /// The member applied an assignment.
    Applied {
        /// The assignment's generation.
        generation: i32,
        /// Whether this member computed the assignment, as the group's leader.
        is_leader: bool,
        /// The number of partitions that the member owned and that the assignment did not name.
        violations: u32,
    },
    /// The coordinator answered.
    Answered(Exchange),
    /// The coordinator acknowledged the member's commit of an offset.
    Committed {
        /// The partition index.
        partition: u32,
        /// The committed offset, below which all records count as processed.
        offset: i64,
    },
    /// The member cannot take part in the group, and gives up.
    Failed(Trouble),
    /// The member left, was killed or failed, and owns no partitions now.
    Gone,
}

/// Why a member cannot be in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trouble {
    /// The coordinator refuses the member with this Kafka error code.
    Refused(i16),
    /// The member leads a group whose members do not all subscribe to the same topics.
    Subscriptions,
    /// The member's request cannot be encoded in Kafka's protocol.
    Unsayable,
}

/// Records that were processed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The partition index.
    pub partition: u32,
    /// The offset of the first record.
    pub from: i64,
    /// The offset after the last record.
    pub to: i64,
    /// The member's generation.
    pub generation: i32,
    /// When the first record should have been sent.
    pub due_ns: u64,
    /// When the high watermark passed the batch; absent if the leader did not report it.
    pub visible_ns: Option<u64>,
}

/// A request to the coordinator and its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    /// The request's API.
    pub api: GroupApi,
    /// The time from request to response.
    pub took_ns: u64,
    /// The combined size in bytes of the request and the response.
    pub frame_bytes: u32,
    /// The part of `frame_bytes` that consists of subscriptions and assignments.
    pub embedded_bytes: u32,
}

/// The requests that members send to their coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupApi {
    /// JoinGroup.
    Join,
    /// SyncGroup.
    Sync,
    /// Heartbeat.
    Heartbeat,
    /// ConsumerGroupHeartbeat.
    Reconcile,
    /// LeaveGroup.
    Leave,
    /// OffsetCommit.
    Commit,
    /// OffsetFetch.
    FetchOffsets,
}
