//! What a coordinator appends to its partition of the offsets topic, and reads there when it takes
//! over. Plain values; their bytes are `wire`'s business (spec/rebalancing.md 4.2).

use std::time::Duration;

use bytes::Bytes;

use super::message::{ClientIdentity, MemberIdentity};
use crate::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::types::{Offset, TopicId};

/// How far a group has got in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CommittedOffset {
    /// The next record to process.
    pub offset: Offset,
    /// Leader epoch of the last record processed; -1 if the client did not say.
    pub leader_epoch: i32,
    /// The client's own note.
    pub metadata: String,
}

/// A member, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMember {
    /// Who.
    pub identity: MemberIdentity,
    /// Its client.
    pub client: ClientIdentity,
    /// Its rebalance timeout.
    pub rebalance_timeout: Duration,
    /// Its session timeout.
    pub session_timeout: Duration,
    /// Its subscription under the group's protocol.
    pub subscription: Bytes,
    /// Its part.
    pub assignment: Bytes,
}

/// A generation with its assignment, or with no members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredGroup {
    /// The kind of group.
    pub protocol_type: String,
    /// Its number.
    pub generation: Generation,
    /// The chosen protocol; `None` without members.
    pub protocol: Option<String>,
    /// The group leader's id; `None` without members.
    pub leader: Option<MemberId>,
    /// In the order in which they came.
    pub members: Vec<StoredMember>,
}

/// What changes. `None` is forgotten.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An offset.
    Offset(GroupPartition, Option<CommittedOffset>),
    /// The members.
    Members(Option<StoredGroup>),
    /// A group without rounds.
    Reconciled(Option<reconcile::StoredGroup>),
}

/// One record; the last one of a key counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Of which group.
    pub group: String,
    /// What of it.
    pub change: Change,
}

/// What newer value versions store in addition to a [`Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Annotation {
    None,
    /// The topic for which an offset was committed.
    Topic(TopicId),
    /// Of a KIP-848 group, in the order of its members.
    Subscriptions(Vec<reconcile::Subscription>),
}
