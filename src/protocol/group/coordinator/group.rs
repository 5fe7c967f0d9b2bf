//! One group: its state, who may speak for which member, and what is told of it. How members come is
//! in `join`, how a round runs in `round`, how assignments are handed out in `sync`, offsets in
//! `offsets`.
//!
//! Source: spec/rebalancing.md 3.2.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::groups::Replayed;
use super::member::{Member, Waiting};
use super::members::Members;
use super::message::{
    Answer, AppendId, Description, Details, Joined, MemberIdentity, Output, Request, Settings,
    Synced,
};
use super::offsets::{Appending, Offsets};
use super::reconciling::{self, Reconciling};
use super::record::{Change, Record, StoredGroup};
use super::round::Barrier;
use crate::protocol::group::topics::Topics;
use crate::protocol::group::{Generation, GroupPartition, MemberId};
use crate::protocol::partition::RequestId;
use crate::types::{ErrorCode, MonotonicTime};

/// What a rule may use beside the group.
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

    pub(super) fn answer(&mut self, request: RequestId, answer: Answer) {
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
    /// No members; perhaps offsets.
    Empty,
    /// Members join; whoever has joined waits.
    PreparingRebalance(Barrier),
    /// The group leader is to hand in the assignment, which is then stored.
    CompletingRebalance,
    /// Every member can have its part.
    Stable,
    /// Another broker coordinates it now.
    Dead,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Group {
    pub(super) name: String,
    pub(super) state: State,
    pub(super) generation: Generation,
    /// Empty until the first member comes.
    pub(super) protocol_type: String,
    /// `None` without members.
    pub(super) protocol: Option<String>,
    /// `None` if it left.
    pub(super) leader: Option<MemberId>,
    pub(super) members: Members,
    /// Ids that were given out and have not joined, with when they expire.
    pub(super) pending: BTreeMap<MemberId, MonotonicTime>,
    /// When members must have asked for their assignment; `None` once all have.
    pub(super) sync_ends_at: Option<MonotonicTime>,
    /// The append that makes the group stable, or a replaced static member known.
    pub(super) storing: Option<AppendId>,
    pub(super) appending: BTreeMap<AppendId, Appending>,
    pub(super) offsets: Offsets,
    /// Its members if it has no rounds; there are none in `members` then.
    pub(super) reconciling: Reconciling,
    /// No timer is due before this: when [`Group::tick`] is wanted.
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

    /// As its records tell. Sessions begin anew (spec/rebalancing.md 4.3 item 3).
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

    pub(super) fn take(
        &mut self,
        at: &mut Scope<'_>,
        request: RequestId,
        asked: Request,
        details: Details,
    ) {
        match asked {
            Request::Join(join) => self.join(at, request, join),
            Request::Sync(sync) => {
                if let Err(error) = self.sync(at, request, sync) {
                    at.answer(request, Answer::Sync(Err(error)));
                }
            }
            Request::Heartbeat { identity, generation } => {
                let error = self.heartbeat(at.now, &identity, generation).err();
                let is_joined =
                    self.members.get(&identity.member).is_some_and(|member| member.has_joined());
                let error = error.unwrap_or(ErrorCode::None);
                at.answer(request, Answer::Heartbeat { error, is_joined });
            }
            Request::Reconcile(asked) => {
                reconciling::take(self, at, request, &asked, details.subscription)
            }
            Request::Leave(leaving) => self.leave(at, request, leaving),
            Request::Commit(commit) => self.commit(at, request, commit),
            Request::Fetch(partitions) => {
                let member = details.member.filter(|_| self.reconciling.has_members());
                let allowed = member
                    .map_or(Ok(()), |(id, epoch)| self.reconciling.commit(at.now, &id, epoch));
                at.answer(request, Answer::Fetch(allowed.map(|()| self.offsets.find(partitions))));
            }
            Request::DeleteOffsets(partitions) => {
                self.delete_offsets(at, request, partitions, details.subscribed_topics)
            }
            Request::Describe => {
                at.answer(request, Answer::Describe(Ok(Some(self.describe()))));
            }
            Request::Delete => self.delete(at, request),
        }
    }

    // --- who speaks ------------------------------------------------------------------------------

    /// The member of the current generation that `identity` speaks for.
    pub(super) fn current_member(
        &mut self,
        identity: &MemberIdentity,
        generation: Generation,
    ) -> Result<&mut Member, ErrorCode> {
        let current = self.generation;
        let member = self.members.speaker(identity)?;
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

    /// Has a member wait for an answer. An earlier request of its is answered: it has given that up.
    pub(super) fn wait(&mut self, at: &mut Scope<'_>, id: &MemberId, waiting: Waiting) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(earlier) = member.waiting.replace(waiting) {
            refuse(at, earlier, ErrorCode::RebalanceInProgress);
        }
    }

    /// What a member waited for is answered now: from here on it has to show that it lives.
    pub(super) fn release(&mut self, now: MonotonicTime, id: &MemberId) -> Option<Waiting> {
        let member = self.members.get_mut(id)?;
        let waiting = member.waiting.take()?;
        member.is_newcomer = false;
        let expires_at = member.restart_session(now);
        self.wake_at(expires_at);
        Some(waiting)
    }

    /// Takes a member out; whatever it waits for is answered.
    pub(super) fn remove(&mut self, at: &mut Scope<'_>, id: &MemberId) {
        let Some(member) = self.members.remove(id) else { return };
        if self.leader.as_ref() == Some(id) {
            self.leader = None;
        }
        if let Some(waiting) = member.waiting {
            refuse(at, waiting, ErrorCode::UnknownMemberId);
        }
    }

    /// Members go, or are removed by name.
    fn leave(&mut self, at: &mut Scope<'_>, request: RequestId, leaving: Vec<MemberIdentity>) {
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
        at.answer(request, Answer::Leave(Ok(errors)));
        for id in &gone {
            self.pending.remove(id);
            self.remove(at, id);
        }
        if !gone.is_empty() {
            self.changed(at);
        }
    }

    /// Whose leaving `identity` means: an operator names a static member by its instance alone.
    fn leaving(&mut self, identity: &MemberIdentity) -> Result<MemberId, ErrorCode> {
        match &identity.instance {
            Some(instance) if identity.member.0.is_empty() => {
                self.members.of_instance(instance).cloned().ok_or(ErrorCode::UnknownMemberId)
            }
            None if self.pending.contains_key(&identity.member) => Ok(identity.member.clone()),
            _ => self.members.speaker(identity).map(|member| member.identity.member.clone()),
        }
    }

    /// Whoever asked has closed its connection. A newcomer cannot show otherwise that it is gone.
    pub(super) fn abandoned(&mut self, at: &mut Scope<'_>, request: RequestId) {
        let waits =
            |member: &Member| member.is_newcomer && member.waiting == Some(Waiting::Join(request));
        for id in self.members.ids(waits) {
            self.remove(at, &id);
            self.changed(at);
        }
    }

    /// Another broker coordinates the group: whoever waits is told.
    pub(super) fn unload(&mut self, at: &mut Scope<'_>) {
        for waiting in self.members.in_order().into_iter().filter_map(|member| member.waiting) {
            refuse(at, waiting, ErrorCode::NotCoordinator);
        }
        self.members.clear();
        self.reconciling = Reconciling::default();
        for (_, appending) in std::mem::take(&mut self.appending) {
            appending.refuse(at, ErrorCode::NotCoordinator);
        }
        self.state = State::Dead;
    }

    // --- what is told ----------------------------------------------------------------------------

    /// Answers a JoinGroup with the current generation.
    pub(super) fn tell_round(&self, at: &mut Scope<'_>, request: RequestId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let protocol = self.protocol.clone().unwrap_or_default();
        let is_stable = self.state == State::Stable;
        // A group leader that would assign although nothing is to be assigned is told that it does not
        // lead.
        let is_leader =
            self.leader.as_ref() == Some(id) && (!is_stable || member.may_skip_assignment);
        let leader = self.leader.clone().filter(|leader| is_leader || leader != id);
        let members = match is_leader {
            true => self.members.in_order().iter().map(|member| member.joined(&protocol)).collect(),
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
        at.answer(request, Answer::Join(Ok(joined)));
    }

    /// Answers a SyncGroup with the member's assignment.
    pub(super) fn tell_assignment(&self, at: &mut Scope<'_>, request: RequestId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let synced = Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        at.answer(request, Answer::Sync(Ok(synced)));
    }

    /// Kafka's name of the state.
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
        let members = self.members.in_order();
        Description {
            state: self.state(),
            protocol_type: self.protocol_type.clone(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members: members.iter().map(|member| member.describe(protocol)).collect(),
        }
    }

    /// What is stored of the group, with these assignments.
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
            members: self.members.in_order().into_iter().map(member).collect(),
        };
        Record { group: self.name.clone(), change: Change::Members(Some(stored)) }
    }

    /// Whether nothing would be lost with it, in memory or in the log.
    pub(super) fn is_void(&self) -> bool {
        self.generation == Generation(0)
            && self.state == State::Empty
            && self.pending.is_empty()
            && self.appending.is_empty()
            && self.offsets.0.is_empty()
            && self.reconciling.is_void()
    }
}

/// Answers a waiting request with an error.
pub(super) fn refuse(at: &mut Scope<'_>, waiting: Waiting, error: ErrorCode) {
    match waiting {
        Waiting::Join(request) => at.answer(request, Answer::Join(Err((error, None)))),
        Waiting::Sync(request) => at.answer(request, Answer::Sync(Err(error))),
    }
}
