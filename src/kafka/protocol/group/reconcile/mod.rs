//! Server-side assignment (KIP-848). Source: spec/rebalancing.md 8.
//!
//! The coordinator computes the target assignment and reconciles each member through its own
//! heartbeats. There is no group-wide barrier: a member waits only for its own partitions to be
//! released.

mod assignor;
mod stored;
mod subscriptions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use assignor::Assignor;
pub use stored::{StoredGroup, StoredMember, StoredPartition};
use subscriptions::Subscriber;
pub(crate) use subscriptions::Subscription;

use super::{GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The epoch with which a member joins.
pub const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVES: i32 = -1;
/// The epoch with which a static member leaves temporarily.
pub(crate) const LEAVES_TEMPORARILY: i32 = -2;

/// A member's timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupTimeouts {
    /// The member is removed after this long without a heartbeat.
    pub session_timeout: Duration,
    /// The member is removed if a revocation takes longer than this.
    pub rebalance_timeout: Duration,
}

/// A ConsumerGroupHeartbeat request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The member id, chosen by the member.
    pub member: MemberId,
    /// The member epoch; 0 to join, -1 to leave.
    pub epoch: i32,
    /// The partitions that the member owns; `None` if unchanged.
    pub owned: Option<Vec<GroupPartition>>,
    /// Whether this is a full heartbeat, in which all fields are set and whose response must
    /// include the assignment.
    pub is_full: bool,
    /// The member's session and rebalance timeouts; `None` if unchanged.
    pub patience: Option<GroupTimeouts>,
}

/// A ConsumerGroupHeartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatResult {
    /// The new member epoch; -1 for a member that leaves.
    pub epoch: i32,
    /// The complete assignment, sorted; `None` if unchanged.
    pub assignment: Option<Vec<GroupPartition>>,
}

/// A member's reconciliation state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The member has its whole target assignment for its epoch.
    Stable,
    /// The member must revoke partitions by this deadline.
    Unrevoked(MonotonicTime),
    /// Other members still own some of this member's target partitions.
    Unreleased,
}

#[derive(Clone, Debug)]
struct Member {
    epoch: i32,
    /// The member's previous epoch. It is still accepted, because the response with the new epoch
    /// may have been lost.
    previous_epoch: i32,
    state: State,
    patience: GroupTimeouts,
    expires_at: MonotonicTime,
    subscriber: Subscriber,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PartitionState {
    /// Whether the partition still exists and some member subscribes to it. If not, the group keeps
    /// this entry only until the member that owns the partition releases it.
    exists: bool,
    /// The member that gets the partition in the target assignment.
    target: Option<MemberId>,
    /// The member that the partition is assigned to, until that member acknowledges a revocation.
    holder: Option<MemberId>,
    /// Whether the holder has been told to revoke the partition and has not yet acknowledged that.
    is_revoked: bool,
}

/// A KIP-848 group. Call [`Group::expire`] at [`Group::deadline`].
#[derive(Clone, Debug, Default)]
pub struct Group {
    epoch: i32,
    members: BTreeMap<MemberId, Member>,
    places: BTreeMap<GroupPartition, PartitionState>,
    changes: u64,
}

impl Group {
    /// Returns the group epoch, which advances when members, subscriptions or partitions change.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns a counter that advances whenever the result of [`Group::to_stored`] changes.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the member ids, sorted.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &MemberId> {
        self.members.keys()
    }

    /// Sets the partitions of the subscribed topics.
    pub fn set_partitions(&mut self, partitions: &[GroupPartition]) {
        if self.replace_partitions(partitions) && !self.members.is_empty() {
            self.retarget();
        }
    }

    /// Replaces the set of existing partitions, and returns whether it has changed.
    fn replace_partitions(&mut self, partitions: &[GroupPartition]) -> bool {
        let existing = self.places.iter().filter(|(_, place)| place.exists);
        if existing.map(|(partition, _)| partition).eq(partitions) {
            return false;
        }
        self.places.values_mut().for_each(|place| place.exists = false);
        for partition in partitions {
            self.places.entry(partition.clone()).or_default().exists = true;
        }
        true
    }

    /// Handles a heartbeat: renews the session and reconciles the member.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID or FENCED_MEMBER_EPOCH: the member must drop its partitions and rejoin.
    /// INVALID_REQUEST if it joins without timeouts.
    pub fn heartbeat(
        &mut self,
        now: MonotonicTime,
        beat: &Heartbeat,
    ) -> Result<HeartbeatResult, ErrorCode> {
        if self.admit(now, beat)? {
            self.retarget();
        }
        if beat.epoch == LEAVES && self.members.contains_key(&beat.member) {
            self.remove(&beat.member);
            return Ok(HeartbeatResult { epoch: LEAVES, assignment: None });
        }
        self.renew(now, beat)?;
        Ok(self.respond(now, beat))
    }

    /// Adds a member that joins; returns whether it is new.
    fn admit(&mut self, now: MonotonicTime, beat: &Heartbeat) -> Result<bool, ErrorCode> {
        let is_new = beat.epoch == JOINS && !self.members.contains_key(&beat.member);
        if is_new {
            let new = Member {
                epoch: JOINS,
                previous_epoch: JOINS,
                state: State::Stable,
                patience: beat.patience.ok_or(ErrorCode::InvalidRequest)?,
                expires_at: now,
                subscriber: Subscriber::default(),
            };
            self.members.insert(beat.member.clone(), new);
        }
        Ok(is_new)
    }

    /// Renews a member's session and checks its epoch. The previous epoch is accepted too if the
    /// member owns only partitions that are still assigned to it, since it may have missed a
    /// response.
    fn renew(&mut self, now: MonotonicTime, beat: &Heartbeat) -> Result<&mut Member, ErrorCode> {
        let id = &beat.member;
        let member = self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        member.patience = beat.patience.unwrap_or(member.patience);
        member.expires_at = now.plus(member.patience.session_timeout);
        let (epoch, previous_epoch) = (member.epoch, member.previous_epoch);
        let missed_response = || {
            let owned = beat.owned.as_ref();
            let is_assigned = |partition| self.is_assigned(partition, id);
            beat.epoch == previous_epoch && owned.is_some_and(|all| all.iter().all(is_assigned))
        };
        if beat.epoch != JOINS && beat.epoch != epoch && !missed_response() {
            return Err(ErrorCode::FencedMemberEpoch);
        }
        self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)
    }

    fn respond(&mut self, now: MonotonicTime, beat: &Heartbeat) -> HeartbeatResult {
        let id = &beat.member;
        let before = self.assigned(id);
        let epoch = self.reconcile(now, beat, self.members[id].epoch);
        let assigned = self.assigned(id);
        let member = self.members.get_mut(id);
        let is_outdated =
            member.is_some_and(|member| std::mem::take(&mut member.subscriber.is_outdated));
        let sends_assignment = beat.is_full || is_outdated || assigned != before;
        HeartbeatResult { epoch, assignment: sends_assignment.then_some(assigned) }
    }

    /// Validates an offset commit and renews the member's session.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or STALE_MEMBER_EPOCH if `epoch` is not the member's.
    pub fn commit(
        &mut self,
        now: MonotonicTime,
        id: &MemberId,
        epoch: i32,
    ) -> Result<(), ErrorCode> {
        let member = self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.epoch != epoch {
            return Err(ErrorCode::StaleMemberEpoch);
        }
        member.expires_at = now.plus(member.patience.session_timeout);
        Ok(())
    }

    /// Returns when to call [`Group::expire`].
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.members.values().map(Member::ends_at).min()
    }

    /// Removes and returns the first member whose session or rebalance timeout has expired.
    pub fn expire(&mut self, now: MonotonicTime) -> Option<MemberId> {
        let (id, _) = self.members.iter().find(|(_, member)| member.ends_at() <= now)?;
        let id = id.clone();
        self.remove(&id);
        Some(id)
    }

    // --- one member ------------------------------------------------------------------------------

    /// Returns the current assignment of `id`.
    pub fn assigned(&self, id: &MemberId) -> Vec<GroupPartition> {
        self.held(id, false)
    }

    /// Returns the partitions of `id` that are pending revocation.
    pub fn revoked(&self, id: &MemberId) -> Vec<GroupPartition> {
        self.held(id, true)
    }

    /// Returns the state of `id`; `None` if it is not a member.
    pub fn state(&self, id: &MemberId) -> Option<State> {
        self.members.get(id).map(|member| member.state)
    }

    fn held(&self, id: &MemberId, is_revoked: bool) -> Vec<GroupPartition> {
        let is_wanted = |place: &PartitionState| {
            place.holder.as_ref() == Some(id) && place.is_revoked == is_revoked
        };
        let held = self.places.iter().filter(|(_, place)| is_wanted(place));
        held.map(|(partition, _)| partition.clone()).collect()
    }

    fn is_assigned(&self, partition: &GroupPartition, id: &MemberId) -> bool {
        let place = self.places.get(partition);
        place.is_some_and(|place| place.holder.as_ref() == Some(id) && !place.is_revoked)
    }

    /// Moves a member towards its target assignment: it first revokes what it must, and then gets
    /// the partitions that no other member still holds. Returns its new epoch.
    fn reconcile(&mut self, now: MonotonicTime, beat: &Heartbeat, epoch: i32) -> i32 {
        let id = &beat.member;
        let has_released = |partitions: &[GroupPartition]| {
            let owned = beat.owned.as_ref();
            owned.is_some_and(|owned| !partitions.iter().any(|one| owned.contains(one)))
        };
        let reached = match self.members[id].state {
            State::Stable if epoch == self.epoch => return epoch,
            State::Stable | State::Unreleased => epoch,
            State::Unrevoked(_) => {
                let revoked = self.revoked(id);
                if !has_released(&revoked) {
                    return epoch;
                }
                self.release(&revoked);
                self.epoch.min(epoch + 1)
            }
        };
        let mut revoked = self.assigned(id);
        revoked.retain(|partition| self.places[partition].target.as_ref() != Some(id));
        if !revoked.is_empty() && !has_released(&revoked) {
            for partition in &revoked {
                self.places.entry(partition.clone()).and_modify(|place| place.is_revoked = true);
            }
            self.changes += 1;
            let ends_at = now.plus(self.members[id].patience.rebalance_timeout);
            return self.advance(id, reached, State::Unrevoked(ends_at));
        }
        self.release(&revoked);
        let mut state = State::Stable;
        let mut is_given_more = false;
        for place in self.places.values_mut().filter(|place| place.target.as_ref() == Some(id)) {
            match &place.holder {
                Some(holder) if holder != id => state = State::Unreleased,
                Some(_) => {}
                None => {
                    place.holder = Some(id.clone());
                    is_given_more = true;
                }
            }
        }
        self.changes += u64::from(is_given_more);
        self.advance(id, self.epoch, state)
    }

    fn advance(&mut self, id: &MemberId, epoch: i32, state: State) -> i32 {
        if let Some(member) = self.members.get_mut(id) {
            if member.epoch != epoch {
                self.changes += 1;
                member.previous_epoch = std::mem::replace(&mut member.epoch, epoch);
            }
            member.state = state;
        }
        epoch
    }

    /// Marks `partitions` as owned by no member, so that they can be assigned to their target
    /// members.
    fn release(&mut self, partitions: &[GroupPartition]) {
        for partition in partitions {
            self.places.entry(partition.clone()).and_modify(|place| {
                (place.holder, place.is_revoked) = (None, false);
            });
            self.changes += 1;
        }
        self.places.retain(|_, place| place.exists || place.holder.is_some());
    }

    // --- the whole group -------------------------------------------------------------------------

    fn remove(&mut self, id: &MemberId) {
        self.members.remove(id);
        let held = [self.assigned(id), self.revoked(id)].concat();
        self.release(&held);
        self.retarget();
    }
}

impl Member {
    /// Returns the earlier of the member's session deadline and its revocation deadline.
    fn ends_at(&self) -> MonotonicTime {
        match self.state {
            State::Unrevoked(ends_at) => self.expires_at.min(ends_at),
            State::Stable | State::Unreleased => self.expires_at,
        }
    }
}
