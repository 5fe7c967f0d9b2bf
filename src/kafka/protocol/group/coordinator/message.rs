//! The coordinator's requests, responses and outputs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::record::{CommittedOffset, Record};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::ErrorCode;

/// The maximum length of a string in a record, in bytes. The length is stored as an `i16`.
pub(super) const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Identifies an append. Unique within a coordinator, across loads and unloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// The broker settings for groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// The shortest session timeout that a member may request (`group.min.session.timeout.ms`).
    pub session_timeout_min: Duration,
    /// The longest session timeout that a member may request (`group.max.session.timeout.ms`).
    pub session_timeout_max: Duration,
    /// `group.max.size`: the maximum number of members per group.
    pub size_max: usize,
}

/// A client as DescribeGroups shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClientIdentity {
    /// The client's `client.id`.
    pub id: String,
    /// The client's host, if known.
    pub host: String,
}

/// The member id and instance id in a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberIdentity {
    /// The member id; empty if the coordinator has not assigned one yet.
    pub member: MemberId,
    /// `group.instance.id` of a static member.
    pub instance: Option<Arc<str>>,
}

/// A JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The joining member.
    pub identity: MemberIdentity,
    /// The member id to assign if the member has none yet.
    pub new_id: MemberId,
    /// The member's client id and host.
    pub client: ClientIdentity,
    /// The member is removed after this long without a heartbeat.
    pub session_timeout: Duration,
    /// How long a rebalance may wait for the member to rejoin.
    pub rebalance_timeout: Duration,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The supported protocols in order of preference, each with its subscription.
    pub protocols: Vec<(String, Bytes)>,
    /// Whether a new member gets MEMBER_ID_REQUIRED and must rejoin with its id (version 4 and
    /// later).
    pub returns_with_id: bool,
    /// Whether the response can set `SkipAssignment` (version 9 and later).
    pub may_skip_assignment: bool,
}

impl Join {
    /// Returns whether every string is short enough to store in a record of the offsets topic.
    /// Flexible request versions can carry longer ones.
    pub(super) fn fits_a_record(&self) -> bool {
        let names = self.protocols.iter().map(|(name, _)| name);
        let texts = names.chain([&self.client.id, &self.client.host, &self.protocol_type]);
        let ids =
            [&self.identity.member.0, &self.new_id.0].into_iter().chain(&self.identity.instance);
        let lengths = texts.map(String::len).chain(ids.map(|id| id.len()));
        lengths.max() <= Some(STRING_BYTES_MAX)
    }
}

/// A SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sync {
    /// The requesting member.
    pub identity: MemberIdentity,
    /// The generation that the member has joined.
    pub generation: Generation,
    /// The protocol type that the member expects, if sent.
    pub protocol_type: Option<String>,
    /// The protocol that the member expects, if sent.
    pub protocol: Option<String>,
    /// Each member's assignment; sent only by the group leader.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// An OffsetCommit request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The committing member; empty for a standalone consumer.
    pub identity: MemberIdentity,
    /// The member's generation; negative for a standalone consumer.
    pub generation: Generation,
    /// The offsets to commit. The response has the same order.
    pub offsets: Vec<(GroupPartition, CommittedOffset)>,
}

/// A ConsumerGroupHeartbeat request (KIP-848).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconcile {
    /// The member, its epoch and its owned partitions.
    pub heartbeat: reconcile::Heartbeat,
    /// All partitions of the member's subscribed topics, sorted; `None` if unchanged.
    pub partitions: Option<Vec<GroupPartition>>,
}

impl Reconcile {
    /// Returns whether the member id is non-empty and short enough to store.
    pub(super) fn fits_a_record(&self) -> bool {
        (1..=STRING_BYTES_MAX).contains(&self.heartbeat.member.0.len())
    }
}

/// A request to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// JoinGroup.
    Join(Join),
    /// SyncGroup.
    Sync(Sync),
    /// Heartbeat.
    Heartbeat {
        /// The member.
        identity: MemberIdentity,
        /// The generation that the member has joined.
        generation: Generation,
    },
    /// ConsumerGroupHeartbeat (KIP-848).
    Reconcile(Reconcile),
    /// LeaveGroup, from a member or an administrator.
    Leave(Vec<MemberIdentity>),
    /// OffsetCommit.
    Commit(CommitOffsets),
    /// OffsetFetch for these partitions; `None` for all with a committed offset.
    Fetch(Option<Vec<GroupPartition>>),
    /// OffsetDelete.
    DeleteOffsets(Vec<GroupPartition>),
    /// DescribeGroups.
    Describe,
    /// DeleteGroups.
    Delete,
}

/// What a broker passes in addition to a [`Request`].
#[derive(Clone, Debug, Default)]
pub struct Details {
    /// For [`Request::Reconcile`]: the member's subscription, which is used instead of the
    /// request's list of partitions.
    pub(crate) subscription: Option<reconcile::Subscription>,
    /// For [`Request::Fetch`]: the requesting KIP-848 member and its epoch.
    pub(crate) member: Option<(MemberId, Generation)>,
    /// For [`Request::DeleteOffsets`]: a function that reads the topics out of a classic consumer's
    /// subscription.
    pub(crate) subscribed_topics: Option<TopicsOf>,
}

/// A function that decodes the topics in a subscription, or returns `None` if the subscription is
/// malformed.
pub(super) type TopicsOf = fn(&Bytes) -> Option<Vec<Arc<str>>>;

/// A member as listed in the group leader's JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member's id and instance id.
    pub identity: MemberIdentity,
    /// The member's subscription under the chosen protocol.
    pub subscription: Bytes,
}

/// A successful response to [`Request::Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The member's id.
    pub member: MemberId,
    /// The new generation.
    pub generation: Generation,
    /// The protocol type.
    pub protocol_type: String,
    /// The chosen protocol.
    pub protocol: String,
    /// The group leader's id.
    pub leader: MemberId,
    /// All members in join order; empty except for the group leader.
    pub members: Vec<JoinedMember>,
    /// Whether the group leader must skip computing an assignment.
    pub skip_assignment: bool,
}

/// A successful response to [`Request::Sync`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The protocol type.
    pub protocol_type: String,
    /// The chosen protocol.
    pub protocol: String,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// The response to [`Request::Describe`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The group state, as Kafka names it.
    pub state: &'static str,
    /// The protocol type; empty if the group never had members.
    pub protocol_type: String,
    /// The chosen protocol, in a stable group.
    pub protocol: String,
    /// The members, in join order.
    pub members: Vec<MemberDescription>,
}

/// A member in a [`Description`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// The member's id and instance id.
    pub identity: MemberIdentity,
    /// The member's client id and host.
    pub client: ClientIdentity,
    /// The member's subscription; empty unless the group is stable.
    pub subscription: Bytes,
    /// The member's assignment; empty unless the group is stable.
    pub assignment: Bytes,
}

/// A group in a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    /// The group id.
    pub group: String,
    /// The protocol type; empty if the group never had members.
    pub protocol_type: String,
    /// The group state, as Kafka names it.
    pub state: &'static str,
    /// Whether this is a KIP-848 group.
    pub is_reconciled: bool,
}

/// An error code per partition, in request order.
pub type ByPartition = Vec<(GroupPartition, ErrorCode)>;

/// A response to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// JoinGroup. MEMBER_ID_REQUIRED comes with the id to rejoin with.
    Join(Result<Joined, (ErrorCode, Option<MemberId>)>),
    /// SyncGroup.
    Sync(Result<Synced, ErrorCode>),
    /// Heartbeat.
    Heartbeat {
        /// The error code.
        error: ErrorCode,
        /// Whether the member's JoinGroup has arrived and is waiting for the other members.
        is_joined: bool,
    },
    /// ConsumerGroupHeartbeat.
    Reconcile(Result<reconcile::HeartbeatResult, ErrorCode>),
    /// LeaveGroup: an error code per member, or one for the group.
    Leave(Result<Vec<(MemberIdentity, ErrorCode)>, ErrorCode>),
    /// OffsetCommit.
    Commit(ByPartition),
    /// OffsetFetch; `None` for a partition without a committed offset.
    Fetch(Result<Vec<(GroupPartition, Option<CommittedOffset>)>, ErrorCode>),
    /// OffsetDelete.
    DeleteOffsets(Result<ByPartition, ErrorCode>),
    /// DescribeGroups; `None` for an unknown group.
    Describe(Result<Option<Description>, ErrorCode>),
    /// DeleteGroups.
    Delete(ErrorCode),
    /// ListGroups.
    List(Result<Vec<ListedGroup>, ErrorCode>),
}

/// An action for the broker to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a response. Each request gets exactly one.
    Answer(RequestId, Answer),
    /// Append these records as one `acks=all` batch, then report the result as an input.
    Append(AppendId, Vec<Record>),
}

impl Request {
    /// Returns the error response to this request.
    pub fn refused(self, error: ErrorCode) -> Answer {
        match self {
            Request::Join(_) => Answer::Join(Err((error, None))),
            Request::Sync(_) => Answer::Sync(Err(error)),
            Request::Heartbeat { .. } => Answer::Heartbeat { error, is_joined: false },
            Request::Reconcile(_) => Answer::Reconcile(Err(error)),
            Request::Leave(_) => Answer::Leave(Err(error)),
            Request::Commit(commit) => {
                let partitions = commit.offsets.into_iter().map(|(partition, _)| partition);
                Answer::Commit(partitions.map(|partition| (partition, error)).collect())
            }
            Request::Fetch(_) => Answer::Fetch(Err(error)),
            Request::DeleteOffsets(_) => Answer::DeleteOffsets(Err(error)),
            Request::Describe => Answer::Describe(Err(error)),
            Request::Delete => Answer::Delete(error),
        }
    }
}
