//! The records that a coordinator appends to the offsets topic and replays when it takes over.
//! `wire` encodes them (spec/rebalancing.md 4.2).

use std::time::Duration;

use bytes::Bytes;

use super::message::{ClientIdentity, MemberIdentity};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::kafka::types::{Offset, TopicId};

/// A group's committed offset for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CommittedOffset {
    /// The offset of the next record to process.
    pub offset: Offset,
    /// Leader epoch of the last record processed; -1 if the client sent none.
    pub leader_epoch: i32,
    /// Opaque metadata from the client.
    pub metadata: String,
}

/// A committed offset in the offsets topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOffset {
    /// What the client committed.
    pub committed: CommittedOffset,
    /// The topic for which the offset was committed, which tells it from a later topic of the same
    /// name. Values of version 3 have none.
    pub topic_id: Option<TopicId>,
}

/// A member of a [`StoredGroup`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMember {
    /// The member's id and instance id.
    pub identity: MemberIdentity,
    /// The member's client id and host.
    pub client: ClientIdentity,
    /// The member's rebalance timeout.
    pub rebalance_timeout: Duration,
    /// The member's session timeout.
    pub session_timeout: Duration,
    /// The member's subscription under the group's protocol.
    pub subscription: Bytes,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// A classic group's metadata record: a generation with its assignment, or an empty group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredGroup {
    /// The protocol type.
    pub protocol_type: String,
    /// The generation id.
    pub generation: Generation,
    /// The chosen protocol; `None` without members.
    pub protocol: Option<String>,
    /// The group leader's id; `None` without members.
    pub leader: Option<MemberId>,
    /// The members, in join order.
    pub members: Vec<StoredMember>,
}

/// The content of a record. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A committed offset.
    Offset(GroupPartition, Option<StoredOffset>),
    /// The metadata of a classic group.
    Members(Option<StoredGroup>),
    /// The state of a KIP-848 group.
    Reconciled(Option<reconcile::StoredGroup>),
}

/// A record of the offsets topic. The latest record of each key wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The group id.
    pub group: String,
    /// What the record sets or deletes for the group: a partition's committed offset, or the
    /// group's metadata.
    pub change: Change,
}
