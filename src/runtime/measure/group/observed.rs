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
    /// It began to read a partition.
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
        /// Whether the partition was revoked or released for a rejoin, as opposed to lost with the
        /// lease.
        is_revoked: bool,
    },
    /// The member applied an assignment.
    Applied {
        /// The assignment's generation.
        generation: i32,
        /// Whether it computed it.
        is_leader: bool,
        /// Owned partitions that the assignment did not name.
        violations: u32,
    },
    /// The coordinator answered.
    Answered(Exchange),
    /// Offsets below this were acknowledged as committed.
    Committed {
        /// The partition index.
        partition: u32,
        /// The offset.
        offset: i64,
    },
    /// It cannot be in the group, and gives up.
    Failed(Trouble),
    /// The member left, was killed or failed, and owns no partitions now.
    Gone,
}

/// Why a member cannot be in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trouble {
    /// The coordinator refuses it with this error code of Kafka's.
    Refused(i16),
    /// It leads the group, whose members do not all read the same topics.
    Subscriptions,
    /// Its message cannot be encoded in Kafka's protocol.
    Unsayable,
}

/// Records that were processed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The partition index.
    pub partition: u32,
    /// First offset.
    pub from: i64,
    /// Last offset + 1.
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
    /// Bytes of both frames.
    pub frame_bytes: u32,
    /// The part of those bytes that is subscriptions and assignments.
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
