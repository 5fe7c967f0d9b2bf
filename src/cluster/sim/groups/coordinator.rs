//! The simulated group coordinator, its log, and the conversion of members' requests.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka::protocol::group::coordinator::{
    Answer as Told, AppendId, Change, ClientIdentity, CommitOffsets, CommittedOffset, Coordinator,
    Input, Join, MemberIdentity, Reconcile, Record, Request as Asked, Settings, Sync,
};
use crate::kafka::protocol::group::member::{
    Answer, Connection, JoinRefused, Joined, Membership, Request, RequestId,
};
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset};
use crate::kafka::wire;

use super::host::partitions;

pub(super) const GROUP: &str = "group";

/// The member, connection and request to which a response must be delivered.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestContext {
    pub(super) host: usize,
    /// The epoch of the member's connections when it sent the request. The epoch rises whenever
    /// they break or are replaced.
    pub(super) epoch: u64,
    pub(super) request: RequestId,
    pub(super) connection: Connection,
}

pub(super) struct Broker {
    /// The coordinator's state machine; `None` while the group has no coordinator.
    pub(super) machine: Option<Coordinator>,
    /// The coordinator's incarnation, so that events for an earlier one are dropped.
    pub(super) life: u64,
    /// The committed records.
    pub(super) log: Vec<Record>,
    /// The appends in flight, in order.
    pub(super) appending: BTreeMap<AppendId, Vec<Record>>,
    /// The pending requests, by request number.
    pub(super) contexts: BTreeMap<u64, RequestContext>,
    /// The offsets of each OffsetCommit in progress, by request number.
    pub(super) committing: BTreeMap<u64, Vec<(GroupPartition, Offset)>>,
    pub(super) next_request: u64,
}

impl Broker {
    pub(super) fn new() -> Broker {
        Broker {
            machine: None,
            life: 0,
            log: Vec::new(),
            appending: BTreeMap::new(),
            contexts: BTreeMap::new(),
            committing: BTreeMap::new(),
            next_request: 0,
        }
    }

    /// Starts a new coordinator, which loads the committed log before it serves requests.
    pub(super) fn lead(&mut self, now: MonotonicTime) {
        let settings = Settings {
            initial_rebalance_delay: Duration::ZERO,
            session_timeout_min: Duration::from_millis(1),
            session_timeout_max: Duration::from_secs(60),
            size_max: 1000,
        };
        let mut machine = Coordinator::new(settings);
        let mut out = Vec::new();
        machine.step(now, Input::BeginLoad, &mut out);
        for record in &self.log {
            machine.step(now, Input::Replay(record.clone()), &mut out);
        }
        self.machine = Some(machine);
    }

    /// Returns the group's newest generation in the committed log, which a later coordinator would
    /// load, or -1 if there is none.
    pub(super) fn stored_generation(&self) -> i32 {
        let generation = |record: &Record| match &record.change {
            Change::Members(Some(group)) => Some(group.generation.0),
            Change::Reconciled(Some(group)) => Some(group.epoch),
            Change::Members(None) | Change::Reconciled(None) | Change::Offset(..) => None,
        };
        self.log.iter().rev().find_map(generation).unwrap_or(-1)
    }
}

/// Converts a member's request for the coordinator. `new_id` is the id that a new member would get.
pub(super) fn to_coordinator(request: &Request, new_id: String, partition_count: i32) -> Asked {
    match request {
        Request::JoinGroup(join) => Asked::Join(Join {
            identity: MemberIdentity {
                member: join.member.clone().unwrap_or_else(|| MemberId("".into())),
                instance: join.instance_id.clone(),
            },
            new_id: MemberId(new_id.into()),
            client: ClientIdentity::default(),
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocol_type: join.protocols[0].0.protocol_type().to_owned(),
            protocols: join
                .protocols
                .iter()
                .map(|(protocol, told)| {
                    (protocol.name().to_owned(), wire::encode_subscription(*protocol, told))
                })
                .collect(),
            returns_with_id: true,
            may_skip_assignment: true,
        }),
        Request::SyncGroup(sync) => Asked::Sync(Sync {
            identity: identity(&sync.membership),
            generation: sync.membership.generation,
            protocol_type: Some(sync.protocol.protocol_type().to_owned()),
            protocol: Some(sync.protocol.name().to_owned()),
            assignments: sync
                .assignments
                .iter()
                .map(|(member, told)| {
                    (member.clone(), wire::encode_assignment(sync.protocol, told))
                })
                .collect(),
        }),
        Request::Heartbeat(of) => {
            Asked::Heartbeat { identity: identity(of), generation: of.generation }
        }
        Request::Reconcile(told) => Asked::Reconcile(Reconcile {
            heartbeat: told.heartbeat.clone(),
            partitions: told.topics.as_ref().map(|_| partitions(partition_count)),
        }),
        Request::LeaveGroup(member) => {
            Asked::Leave(vec![MemberIdentity { member: member.clone(), instance: None }])
        }
        Request::OffsetCommit(of, offsets) => Asked::Commit(CommitOffsets {
            identity: identity(of),
            generation: of.generation,
            offsets: offsets
                .iter()
                .map(|(partition, offset)| {
                    let committed = CommittedOffset {
                        offset: *offset,
                        leader_epoch: -1,
                        metadata: String::new(),
                    };
                    (partition.clone(), committed)
                })
                .collect(),
        }),
        Request::OffsetFetch(partitions) => Asked::Fetch(Some(partitions.clone())),
    }
}

fn identity(of: &Membership) -> MemberIdentity {
    MemberIdentity { member: of.member.clone(), instance: of.instance_id.clone() }
}

/// Converts the coordinator's response for the member; `None` for APIs that members do not use.
pub(super) fn to_member(told: Told) -> Option<Answer> {
    Some(match told {
        Told::Join(Ok(joined)) => Answer::JoinGroup(Ok(Joined {
            generation: joined.generation,
            member: joined.member,
            members: joined
                .members
                .into_iter()
                .map(|one| {
                    let told = wire::read_subscription(&joined.protocol, &one.subscription);
                    (one.identity.member, told)
                })
                .collect(),
            protocol: joined.protocol,
            leader: joined.leader,
            skip_assignment: joined.skip_assignment,
        })),
        Told::Join(Err((error, member))) => Answer::JoinGroup(Err(JoinRefused { error, member })),
        Told::Sync(Ok(synced)) => {
            let read =
                |protocol| wire::read_assignment(protocol, &Bytes::clone(&synced.assignment));
            let assignment = EmbeddedProtocol::from_name(&synced.protocol).and_then(read);
            Answer::SyncGroup(assignment.ok_or(ErrorCode::InconsistentGroupProtocol))
        }
        Told::Sync(Err(error)) => Answer::SyncGroup(Err(error)),
        Told::Heartbeat { error, is_joined } => Answer::Heartbeat { error, joined: is_joined },
        Told::Reconcile(result) => Answer::Reconcile(result),
        Told::Leave(result) => Answer::LeaveGroup(result.err().unwrap_or(ErrorCode::None)),
        Told::Commit(answers) => Answer::OffsetCommit(answers),
        Told::Fetch(result) => Answer::OffsetFetch(result.map(|offsets| {
            let offset = |committed: CommittedOffset| committed.offset;
            offsets.into_iter().map(|(partition, told)| (partition, told.map(offset))).collect()
        })),
        Told::DeleteOffsets(_) | Told::Describe(_) | Told::Delete(_) | Told::List(_) => {
            return None;
        }
    })
}
