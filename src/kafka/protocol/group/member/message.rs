//! A member's requests and responses. The caller encodes them with `wire`. Source:
//! spec/rebalancing.md 3.1, 6.1.

use std::sync::Arc;
use std::time::Duration;

use crate::kafka::protocol::group::subscription::{Assignment, EmbeddedProtocol, Subscription};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::kafka::types::{ErrorCode, Offset};

/// Identifies a request of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// One of a member's connections to its coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Connection {
    /// The connection for JoinGroup and SyncGroup, whose responses wait for other members, and for
    /// ConsumerGroupHeartbeat.
    Rounds,
    /// The connection for OffsetCommit, whose response waits for an append.
    Commits,
    /// The connection for Heartbeat, LeaveGroup and OffsetFetch, whose responses are immediate.
    Heartbeats,
}

/// A request to the coordinator. The caller adds the group id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Joins the next generation.
    JoinGroup(JoinGroup),
    /// Gets this member's assignment. The group leader also submits all assignments.
    SyncGroup(SyncGroup),
    /// Renews the session in a classic group.
    Heartbeat(Membership),
    /// ConsumerGroupHeartbeat (KIP-848).
    Reconcile(Reconcile),
    /// Leaves the group. Static members never send it.
    LeaveGroup(MemberId),
    /// Commits the next offset to read for each partition.
    OffsetCommit(Membership, Vec<(GroupPartition, Offset)>),
    /// Gets the committed offsets of these partitions.
    OffsetFetch(Vec<GroupPartition>),
}

impl Request {
    /// Returns the connection on which to send this request.
    pub fn connection(&self) -> Connection {
        match self {
            Request::JoinGroup(_) | Request::SyncGroup(_) | Request::Reconcile(_) => {
                Connection::Rounds
            }
            Request::OffsetCommit(..) => Connection::Commits,
            Request::Heartbeat(_) | Request::LeaveGroup(_) | Request::OffsetFetch(_) => {
                Connection::Heartbeats
            }
        }
    }
}

/// The member and generation in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    /// The newest generation that the member has received.
    pub generation: Generation,
}

/// A JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The member id; `None` until the coordinator assigns one.
    pub member: Option<MemberId>,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    /// The session timeout from the member's [`Settings`](super::Settings).
    pub session_timeout: Duration,
    /// The rebalance timeout from the member's [`Settings`](super::Settings).
    pub rebalance_timeout: Duration,
    /// The offered protocols in order of preference. The first determines the protocol type.
    pub protocols: Vec<(EmbeddedProtocol, Subscription)>,
}

/// A SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroup {
    /// The requesting member.
    pub membership: Membership,
    /// The selected protocol.
    pub protocol: EmbeddedProtocol,
    /// Each member's assignment; empty except from the group leader.
    pub assignments: Vec<(MemberId, Assignment)>,
}

/// A ConsumerGroupHeartbeat request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconcile {
    /// The member, its epoch and its owned partitions.
    pub heartbeat: reconcile::Heartbeat,
    /// The subscribed topics; `None` if unchanged.
    pub topics: Option<Vec<Arc<str>>>,
}

/// A response from the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The response to [`Request::JoinGroup`].
    JoinGroup(Result<Joined, JoinRefused>),
    /// The response to [`Request::SyncGroup`]. The caller decodes empty bytes as an empty
    /// assignment, and malformed bytes as [`ErrorCode::InconsistentGroupProtocol`].
    SyncGroup(Result<Assignment, ErrorCode>),
    /// The response to [`Request::Heartbeat`].
    Heartbeat {
        /// The response's error code.
        error: ErrorCode,
        /// Whether the member's in-flight JoinGroup has reached the coordinator, from the
        /// response's tagged field `Joined`.
        joined: bool,
    },
    /// The response to [`Request::Reconcile`].
    Reconcile(Result<reconcile::HeartbeatResult, ErrorCode>),
    /// The response to [`Request::LeaveGroup`].
    LeaveGroup(ErrorCode),
    /// The response to [`Request::OffsetCommit`], with an error code for each partition.
    OffsetCommit(Vec<(GroupPartition, ErrorCode)>),
    /// The response to [`Request::OffsetFetch`]. A partition without a committed offset has `None`.
    OffsetFetch(Result<Vec<(GroupPartition, Option<Offset>)>, ErrorCode>),
}

/// A successful JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The new generation.
    pub generation: Generation,
    /// This member's id.
    pub member: MemberId,
    /// The name of the selected protocol, which may be unknown to ackmark.
    pub protocol: String,
    /// The group leader.
    pub leader: MemberId,
    /// For the group leader: the group already has an assignment, so do not compute one.
    pub skip_assignment: bool,
    /// For the group leader: each member's subscription; `None` if malformed.
    pub members: Vec<(MemberId, Option<Subscription>)>,
}

/// A JoinGroup error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRefused {
    /// The error code.
    pub error: ErrorCode,
    /// The member id to rejoin with, if the error is MEMBER_ID_REQUIRED.
    pub member: Option<MemberId>,
}
