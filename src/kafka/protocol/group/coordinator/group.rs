//! One group: its state, member validation and responses. Source: spec/rebalancing.md 3.2.
//!
//! The rest of its rules are in `join`, `rebalance`, `sync` and `offsets`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::groups::Replayed;
use super::member::{Member, Parked};
use super::members::Members;
use super::message::{
    Answer, AppendId, Description, Details, Joined, MemberIdentity, Output, Request, Settings,
    Synced,
};
use super::offsets::{Appending, Offsets};
use super::rebalance::JoinPhase;
use super::reconciling::{self, Reconciling};
use super::record::{Change, Record, StoredGroup};
use crate::kafka::protocol::group::topics::Topics;
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// What a group needs while it handles one input: the current time, the coordinator's settings, the
/// topics that exist (if they are known), the id of the last append, and the list that collects
/// responses and appends.
pub(super) struct Scope<'a> {
    pub(super) now: MonotonicTime,
    pub(super) settings: &'a Settings,
    pub(super) topics: Option<&'a Topics>,
    pub(super) last_append: &'a mut u64,
    pub(super) out: &'a mut Vec<Output>,
}

impl Scope<'_> {
    pub(super) fn exists(&self, partition: &GroupPartition) -> bool {
        self.topics.is_none_or(|topics| topics.contains(partition))
    }

    pub(super) fn respond(&mut self, request: RequestId, answer: Answer) {
        self.out.push(Output::Answer(request, answer));
    }

    pub(super) fn append(&mut self, records: Vec<Record>) -> AppendId {
        *self.last_append += 1;
        let id = AppendId(*self.last_append);
        self.out.push(Output::Append(id, records));
        id
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// No members, but possibly offsets.
    Empty,
    /// Waiting for all members to rejoin.
    PreparingRebalance(JoinPhase),
    /// Waiting for the group leader's assignment, then for its append.
    CompletingRebalance,
    /// The assignment is committed.
    Stable,
    /// Another broker has become the group's coordinator.
    Dead,
}

/// The state of one consumer group.
#[derive(Clone, Debug)]
pub struct Group {
    pub(super) name: String,
    pub(super) state: State,
    pub(super) generation: Generation,
    /// The protocol type, such as `consumer`; empty until the first member joins.
    pub(super) protocol_type: String,
    /// The chosen protocol, or `None` if the group has no members.
    pub(super) protocol: Option<String>,
    /// The group leader's member id, or `None` if the leader has left.
    pub(super) leader: Option<MemberId>,
    pub(super) members: Members,
    /// Ids returned with MEMBER_ID_REQUIRED that have not joined yet, and when they expire.
    pub(super) pending: BTreeMap<MemberId, MonotonicTime>,
    /// The deadline for SyncGroup requests; `None` once all members have sent one.
    pub(super) sync_ends_at: Option<MonotonicTime>,
    /// The in-flight append that makes the group stable or stores a replaced static member.
    pub(super) storing: Option<AppendId>,
    pub(super) appending: BTreeMap<AppendId, Appending>,
    pub(super) offsets: Offsets,
    /// The group's KIP-848 state. If that has members, the classic `members` is empty.
    pub(super) reconciling: Reconciling,
    /// When to call [`Group::tick`]; no timer is due earlier.
    pub(super) wakes_at: Option<MonotonicTime>,
}

impl Group {
    pub(super) fn new(name: String) -> Group {
        Group {
            name,
            state: State::Empty,
            generation: Generation(0),
            protocol_type: String::new(),
            protocol: None,
            leader: None,
            members: Members::default(),
            pending: BTreeMap::new(),
            sync_ends_at: None,
            storing: None,
            appending: BTreeMap::new(),
            offsets: Offsets::default(),
            reconciling: Reconciling::default(),
            wakes_at: None,
        }
    }

    /// Restores a group from its records. Sessions restart (spec/rebalancing.md 4.3 item 3).
    pub(super) fn loaded(now: MonotonicTime, name: String, replayed: Replayed) -> Group {
        let group = Group {
            offsets: Offsets(replayed.offsets),
            reconciling: Reconciling::loaded(now, replayed.reconciled),
            wakes_at: Some(now),
            ..Group::new(name)
        };
        let Some(stored) = replayed.members else { return group };
        let protocol = stored.protocol.as_deref().unwrap_or_default();
        let members = Members::stored(now, protocol, stored.members);
        Group {
            state: if members.is_empty() { State::Empty } else { State::Stable },
            generation: stored.generation,
            members,
            protocol_type: stored.protocol_type,
            protocol: stored.protocol,
            leader: stored.leader,
            ..group
        }
    }

    pub(super) fn handle(
        &mut self,
        cx: &mut Scope<'_>,
        request: RequestId,
        body: Request,
        details: Details,
    ) {
        match body {
            Request::Join(join) => self.join(cx, request, join),
            Request::Sync(sync) => {
                if let Err(error) = self.sync(cx, request, sync) {
                    cx.respond(request, Answer::Sync(Err(error)));
                }
            }
            Request::Heartbeat { identity, generation } => {
                let error = self.heartbeat(cx.now, &identity, generation).err();
                let is_joined =
                    self.members.get(&identity.member).is_some_and(|member| member.has_joined());
                let error = error.unwrap_or(ErrorCode::None);
                cx.respond(request, Answer::Heartbeat { error, is_joined });
            }
            Request::Reconcile(body) => {
                reconciling::handle(self, cx, request, &body, details.subscription)
            }
            Request::Leave(leaving) => self.leave(cx, request, leaving),
            Request::Commit(commit) => self.commit(cx, request, commit),
            Request::Fetch(partitions) => {
                let member = details.member.filter(|_| self.reconciling.has_members());
                let allowed = member
                    .map_or(Ok(()), |(id, epoch)| self.reconciling.commit(cx.now, &id, epoch));
                cx.respond(request, Answer::Fetch(allowed.map(|()| self.offsets.find(partitions))));
            }
            Request::DeleteOffsets(partitions) => {
                self.delete_offsets(cx, request, partitions, details.subscribed_topics)
            }
            Request::Describe => {
                cx.respond(request, Answer::Describe(Ok(Some(self.describe()))));
            }
            Request::Delete => self.delete(cx, request),
        }
    }

    // --- validation ------------------------------------------------------------------------------

    /// Returns the member that `identity` names, if `generation` is the current one.
    pub(super) fn current_member(
        &mut self,
        identity: &MemberIdentity,
        generation: Generation,
    ) -> Result<&mut Member, ErrorCode> {
        let current = self.generation;
        let member = self.members.validate(identity)?;
        if generation == current { Ok(member) } else { Err(ErrorCode::IllegalGeneration) }
    }

    fn heartbeat(
        &mut self,
        now: MonotonicTime,
        identity: &MemberIdentity,
        generation: Generation,
    ) -> Result<(), ErrorCode> {
        self.current_member(identity, generation)?.restart_session(now);
        match self.state {
            State::PreparingRebalance(_) => Err(ErrorCode::RebalanceInProgress),
            State::Empty | State::Dead => Err(ErrorCode::UnknownMemberId),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }

    // --- members ---------------------------------------------------------------------------------

    /// Holds a member's JoinGroup or SyncGroup request until the rebalance can answer it. A request
    /// that was already held gets REBALANCE_IN_PROGRESS.
    pub(super) fn park(&mut self, cx: &mut Scope<'_>, id: &MemberId, parked: Parked) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(earlier) = member.parked.replace(parked) {
            refuse(cx, earlier, ErrorCode::RebalanceInProgress);
        }
    }

    /// Takes the JoinGroup or SyncGroup request that a member is waiting on, so that it can be
    /// answered, and restarts the member's session timeout.
    pub(super) fn unpark(&mut self, now: MonotonicTime, id: &MemberId) -> Option<Parked> {
        let member = self.members.get_mut(id)?;
        let parked = member.parked.take()?;
        member.is_new_member = false;
        let expires_at = member.restart_session(now);
        self.wake_at(expires_at);
        Some(parked)
    }

    /// Removes a member, and fails its waiting JoinGroup or SyncGroup request with
    /// UNKNOWN_MEMBER_ID.
    pub(super) fn remove(&mut self, cx: &mut Scope<'_>, id: &MemberId) {
        let Some(member) = self.members.remove(id) else { return };
        if self.leader.as_ref() == Some(id) {
            self.leader = None;
        }
        if let Some(parked) = member.parked {
            refuse(cx, parked, ErrorCode::UnknownMemberId);
        }
    }

    /// Handles LeaveGroup.
    fn leave(&mut self, cx: &mut Scope<'_>, request: RequestId, leaving: Vec<MemberIdentity>) {
        let mut gone = Vec::new();
        let errors = leaving.into_iter().map(|identity| {
            let error = match self.leaving(&identity) {
                Ok(id) => {
                    gone.push(id);
                    ErrorCode::None
                }
                Err(error) => error,
            };
            (identity, error)
        });
        let errors = errors.collect();
        cx.respond(request, Answer::Leave(Ok(errors)));
        for id in &gone {
            self.pending.remove(id);
            self.remove(cx, id);
        }
        if !gone.is_empty() {
            self.on_membership_change(cx);
        }
    }

    /// Returns the id of the member to remove. An administrator names a static member by instance
    /// id alone.
    fn leaving(&mut self, identity: &MemberIdentity) -> Result<MemberId, ErrorCode> {
        match &identity.instance {
            Some(instance) if identity.member.0.is_empty() => {
                self.members.of_instance(instance).cloned().ok_or(ErrorCode::UnknownMemberId)
            }
            None if self.pending.contains_key(&identity.member) => Ok(identity.member.clone()),
            _ => self.members.validate(identity).map(|member| member.identity.member.clone()),
        }
    }

    /// Removes a new member whose connection closed during JoinGroup. It sends no heartbeats yet,
    /// so nothing else would show that it is gone.
    pub(super) fn abandoned(&mut self, cx: &mut Scope<'_>, request: RequestId) {
        let waits =
            |member: &Member| member.is_new_member && member.parked == Some(Parked::Join(request));
        for id in self.members.ids(waits) {
            self.remove(cx, &id);
            self.on_membership_change(cx);
        }
    }

    /// Fails all pending requests with NOT_COORDINATOR.
    pub(super) fn unload(&mut self, cx: &mut Scope<'_>) {
        for parked in self.members.in_join_order().into_iter().filter_map(|member| member.parked) {
            refuse(cx, parked, ErrorCode::NotCoordinator);
        }
        self.members.clear();
        self.reconciling = Reconciling::default();
        for (_, appending) in std::mem::take(&mut self.appending) {
            appending.refuse(cx, ErrorCode::NotCoordinator);
        }
        self.state = State::Dead;
    }

    // --- responses -------------------------------------------------------------------------------

    /// Completes a JoinGroup with the current generation.
    pub(super) fn respond_to_join(&self, cx: &mut Scope<'_>, request: RequestId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let protocol = self.protocol.clone().unwrap_or_default();
        let is_stable = self.state == State::Stable;
        // In a stable group, a leader whose JoinGroup version lacks `SkipAssignment` is answered
        // like an ordinary member, so that it does not compute an assignment.
        let is_leader =
            self.leader.as_ref() == Some(id) && (!is_stable || member.may_skip_assignment);
        let leader = self.leader.clone().filter(|leader| is_leader || leader != id);
        let members = match is_leader {
            true => {
                self.members.in_join_order().iter().map(|member| member.joined(&protocol)).collect()
            }
            false => Vec::new(),
        };
        let joined = Joined {
            member: member.identity.member.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol,
            leader: leader.unwrap_or_else(|| MemberId("".into())),
            members,
            skip_assignment: is_leader && is_stable,
        };
        cx.respond(request, Answer::Join(Ok(joined)));
    }

    /// Completes a SyncGroup with the member's assignment.
    pub(super) fn respond_to_sync(&self, cx: &mut Scope<'_>, request: RequestId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let synced = Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        cx.respond(request, Answer::Sync(Ok(synced)));
    }

    /// Returns the group state, as Kafka names it.
    pub fn state(&self) -> &'static str {
        match self.state {
            State::Empty if self.reconciling.has_members() => self.reconciling.state(),
            State::Empty => "Empty",
            State::PreparingRebalance(_) => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
            State::Dead => "Dead",
        }
    }

    fn describe(&self) -> Description {
        if self.reconciling.has_members() {
            return self.reconciling.describe();
        }
        let protocol = self.protocol.as_deref().filter(|_| self.state == State::Stable);
        let members = self.members.in_join_order();
        Description {
            state: self.state(),
            protocol_type: self.protocol_type.clone(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members: members.iter().map(|member| member.describe(protocol)).collect(),
        }
    }

    /// Returns the group's metadata record with these assignments.
    pub(super) fn record(&self, assignments: &BTreeMap<MemberId, Bytes>) -> Record {
        let member = |member: &Member| {
            let assignment = assignments.get(&member.identity.member).cloned().unwrap_or_default();
            member.to_stored(self.protocol.as_deref(), assignment)
        };
        let stored = StoredGroup {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.in_join_order().into_iter().map(member).collect(),
        };
        Record { group: self.name.clone(), change: Change::Members(Some(stored)) }
    }

    /// Returns whether the group has no state in memory or in the log, and can be dropped.
    pub(super) fn is_unused(&self) -> bool {
        self.generation == Generation(0)
            && self.state == State::Empty
            && self.pending.is_empty()
            && self.appending.is_empty()
            && self.offsets.0.is_empty()
            && self.reconciling.is_unused()
    }
}

/// Fails a waiting JoinGroup or SyncGroup request with `error`.
pub(super) fn refuse(cx: &mut Scope<'_>, parked: Parked, error: ErrorCode) {
    match parked {
        Parked::Join(request) => cx.respond(request, Answer::Join(Err((error, None)))),
        Parked::Sync(request) => cx.respond(request, Answer::Sync(Err(error))),
    }
}
