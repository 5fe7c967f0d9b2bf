//! What goes into and comes out of a coordinator. Plain values; no rule lives here.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::record::{CommittedOffset, Record};
use crate::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::protocol::partition::RequestId;
use crate::types::ErrorCode;

/// Longest string of a record.
pub(super) const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Numbers the appends of one coordinator, over all its lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// What steers the rules: broker settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `group.initial.rebalance.delay.ms`: how long a group that was empty waits for company.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`: members of one group.
    pub size_max: usize,
}

/// A client as groups are described with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClientIdentity {
    /// As the client calls itself.
    pub id: String,
    /// Where it is, as far as is known.
    pub host: String,
}

/// Who speaks for a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberIdentity {
    /// The id that the coordinator gave; empty if it has not.
    pub member: MemberId,
    /// `group.instance.id` of a static member.
    pub instance: Option<Arc<str>>,
}

/// JoinGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Who joins.
    pub identity: MemberIdentity,
    /// The id it gets if it has none.
    pub new_id: MemberId,
    /// Its client.
    pub client: ClientIdentity,
    /// Silent for so long, it is out.
    pub session_timeout: Duration,
    /// How long a round may wait for it.
    pub rebalance_timeout: Duration,
    /// The kind of group, for example `consumer`.
    pub protocol_type: String,
    /// What it supports, the best first, each with its subscription.
    pub protocols: Vec<(String, Bytes)>,
    /// A newcomer is to come back with the id it is given (from version 4 on).
    pub returns_with_id: bool,
    /// The answer can tell a group leader to assign nothing (from version 9 on).
    pub may_skip_assignment: bool,
}

impl Join {
    /// Whether each string can be stored: flexible versions carry longer ones.
    pub(super) fn fits_a_record(&self) -> bool {
        let names = self.protocols.iter().map(|(name, _)| name);
        let texts = names.chain([&self.client.id, &self.client.host, &self.protocol_type]);
        let ids =
            [&self.identity.member.0, &self.new_id.0].into_iter().chain(&self.identity.instance);
        let lengths = texts.map(String::len).chain(ids.map(|id| id.len()));
        lengths.max() <= Some(STRING_BYTES_MAX)
    }
}

/// SyncGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sync {
    /// Who asks.
    pub identity: MemberIdentity,
    /// Of which generation.
    pub generation: Generation,
    /// The kind of group it believes in, if it says so.
    pub protocol_type: Option<String>,
    /// The protocol it believes in, if it says so.
    pub protocol: Option<String>,
    /// The group leader's: member and assignment.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// OffsetCommit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// Who commits; nobody for a client that is in no group.
    pub identity: MemberIdentity,
    /// Of which generation; negative for a client that is in no group.
    pub generation: Generation,
    /// In the order of the answer.
    pub offsets: Vec<(GroupPartition, CommittedOffset)>,
}

/// ConsumerGroupHeartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconcile {
    /// Who, and how far it is.
    pub heartbeat: reconcile::Heartbeat,
    /// All partitions of the topics that it subscribes to, in order; `None`: it does not say.
    pub partitions: Option<Vec<GroupPartition>>,
}

impl Reconcile {
    /// Whether the id that the member chose is one, and can be stored.
    pub(super) fn fits_a_record(&self) -> bool {
        (1..=STRING_BYTES_MAX).contains(&self.heartbeat.member.0.len())
    }
}

/// What is asked of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Take part in the next generation.
    Join(Join),
    /// Get, and the group leader hand in, an assignment.
    Sync(Sync),
    /// I live.
    Heartbeat {
        /// Who.
        identity: MemberIdentity,
        /// Of which generation.
        generation: Generation,
    },
    /// Say what to process; in a group without rounds.
    Reconcile(Reconcile),
    /// These go, or are removed.
    Leave(Vec<MemberIdentity>),
    /// Remember offsets.
    Commit(CommitOffsets),
    /// Tell the offsets of these partitions; of all that have one if `None`.
    Fetch(Option<Vec<GroupPartition>>),
    /// Forget the offsets of these partitions.
    DeleteOffsets(Vec<GroupPartition>),
    /// Tell what the group is.
    Describe,
    /// Forget the group.
    Delete,
}

/// What a broker passes in addition to a [`Request`].
#[derive(Clone, Debug, Default)]
pub struct Details {
    /// With [`Request::Reconcile`], in place of its partitions.
    pub(crate) subscription: Option<reconcile::Subscription>,
    /// With [`Request::Fetch`]: the KIP-848 member that asks, and its epoch.
    pub(crate) member: Option<(MemberId, Generation)>,
    /// With [`Request::DeleteOffsets`]: reads the topics out of a classic consumer's subscription.
    pub(crate) subscribed_topics: Option<TopicsOf>,
}

/// `None` if the subscription is malformed.
pub(super) type TopicsOf = fn(&Bytes) -> Option<Vec<Arc<str>>>;

/// One member, as the group leader is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// Who.
    pub identity: MemberIdentity,
    /// Its subscription under the chosen protocol.
    pub subscription: Bytes,
}

/// The answer to [`Request::Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The member's id.
    pub member: MemberId,
    /// The generation it is part of.
    pub generation: Generation,
    /// The kind of group.
    pub protocol_type: String,
    /// The chosen protocol.
    pub protocol: String,
    /// The group leader's id.
    pub leader: MemberId,
    /// For the group leader: all members, in the order in which they came.
    pub members: Vec<JoinedMember>,
    /// The group leader need not assign anything.
    pub skip_assignment: bool,
}

/// The answer to [`Request::Sync`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The kind of group.
    pub protocol_type: String,
    /// The chosen protocol.
    pub protocol: String,
    /// The member's part.
    pub assignment: Bytes,
}

/// The answer to [`Request::Describe`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// Kafka's name of the state.
    pub state: &'static str,
    /// The kind of group; empty if it never had members.
    pub protocol_type: String,
    /// The chosen protocol, in a stable group.
    pub protocol: String,
    /// In the order in which they came.
    pub members: Vec<MemberDescription>,
}

/// One member, as tools are told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Who.
    pub identity: MemberIdentity,
    /// Its client.
    pub client: ClientIdentity,
    /// Its subscription, in a stable group.
    pub subscription: Bytes,
    /// Its assignment, in a stable group.
    pub assignment: Bytes,
}

/// A group, as it is listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its name.
    pub group: String,
    /// The kind of group; empty if it never had members.
    pub protocol_type: String,
    /// Kafka's name of the state.
    pub state: &'static str,
    /// It has no rounds: the coordinator assigns.
    pub is_reconciled: bool,
}

/// An error for each partition of a request, in its order.
pub type ByPartition = Vec<(GroupPartition, ErrorCode)>;

/// What is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To a join; with MEMBER_ID_REQUIRED the id to come back with.
    Join(Result<Joined, (ErrorCode, Option<MemberId>)>),
    /// To a sync.
    Sync(Result<Synced, ErrorCode>),
    /// To a heartbeat.
    Heartbeat {
        /// The error.
        error: ErrorCode,
        /// The member's JoinGroup has arrived, and waits for the others.
        is_joined: bool,
    },
    /// To a member of a group without rounds.
    Reconcile(Result<reconcile::Told, ErrorCode>),
    /// To a leave: an error for the group, or one for each that goes.
    Leave(Result<Vec<(MemberIdentity, ErrorCode)>, ErrorCode>),
    /// To a commit.
    Commit(ByPartition),
    /// To a fetch: `None` where nothing is committed.
    Fetch(Result<Vec<(GroupPartition, Option<CommittedOffset>)>, ErrorCode>),
    /// To a deletion of offsets.
    DeleteOffsets(Result<ByPartition, ErrorCode>),
    /// To a description; `None` for a group that is not there.
    Describe(Result<Option<Description>, ErrorCode>),
    /// To a deletion.
    Delete(ErrorCode),
    /// To a question for all groups.
    List(Result<Vec<ListedGroup>, ErrorCode>),
}

/// What a coordinator wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Answer a request; each gets exactly one answer.
    Answer(RequestId, Answer),
    /// Append these records as one batch, as `acks=all` does, and say what became of it.
    Append(AppendId, Vec<Record>),
}

impl Request {
    /// The answer that says nothing but an error.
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
