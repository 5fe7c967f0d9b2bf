//! A group without rounds: the coordinator plans, and tells each member with its own heartbeat what to
//! give up and what it gets. Nobody waits for others but for the partitions that it is to have.
//!
//! KIP-848. Source: spec/rebalancing.md 8.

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
use crate::types::{ErrorCode, MonotonicTime};

/// The epoch with which a member joins.
pub const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVES: i32 = -1;
/// The epoch with which a static member leaves to come back.
pub(crate) const LEAVES_TEMPORARILY: i32 = -2;

/// How long the group waits for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Silent for so long, it is out.
    pub session_timeout: Duration,
    /// As long may it take to give up what it was told to.
    pub rebalance_timeout: Duration,
}

/// ConsumerGroupHeartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// Who; the id is the member's own choice.
    pub member: MemberId,
    /// Its epoch; 0 to join, -1 to leave.
    pub epoch: i32,
    /// What it processes; `None`: as it said before.
    pub owned: Option<Vec<GroupPartition>>,
    /// It says everything, and wants to be told everything.
    pub is_full: bool,
    /// How long it is waited for from now on; `None`: as before.
    pub patience: Option<Patience>,
}

/// What a member is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    /// Its epoch from now on; -1 to one that leaves.
    pub epoch: i32,
    /// All that it is to process, in order; `None`: as it was told before.
    pub assignment: Option<Vec<GroupPartition>>,
}

/// Where a member is on its way to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It has everything that it was to have under its epoch.
    Stable,
    /// It is to give partitions up by then.
    Unrevoked(MonotonicTime),
    /// Others still hold something that it is to have.
    Unreleased,
}

#[derive(Clone, Debug)]
struct Member {
    epoch: i32,
    /// An answer may be lost: the member then speaks under this one.
    previous_epoch: i32,
    state: State,
    patience: Patience,
    expires_at: MonotonicTime,
    subscriber: Subscriber,
}

/// A partition, as the group sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PartitionState {
    /// Its topic has it. One that is no more stays here until it is given up.
    exists: bool,
    /// Who is to have it.
    target: Option<MemberId>,
    /// Who was told that it has it, and has not given it up.
    holder: Option<MemberId>,
    /// Its holder was told to give it up.
    is_revoked: bool,
}

/// The group. Time is an input: [`Group::expire`] at [`Group::deadline`].
#[derive(Clone, Debug, Default)]
pub struct Group {
    epoch: i32,
    members: BTreeMap<MemberId, Member>,
    places: BTreeMap<GroupPartition, PartitionState>,
    /// Counts what a successor has to know.
    changes: u64,
}

impl Group {
    /// Counts changes of members and partitions.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Higher after each change of what [`Group::to_stored`] gives.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The members, in order.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &MemberId> {
        self.members.keys()
    }

    /// The subscribed topics have these partitions now.
    pub fn set_partitions(&mut self, partitions: &[GroupPartition]) {
        if self.replace_partitions(partitions) && !self.members.is_empty() {
            self.retarget();
        }
    }

    /// Returns whether they have changed.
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

    /// A member says that it lives, and how far it is.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID for one that was removed or never joined, FENCED_MEMBER_EPOCH for one that
    /// speaks of another epoch: both drop everything and join anew. INVALID_REQUEST for one that joins
    /// without saying how long it is waited for.
    pub fn heartbeat(&mut self, now: MonotonicTime, beat: &Heartbeat) -> Result<Told, ErrorCode> {
        if self.admit(now, beat)? {
            self.retarget();
        }
        if beat.epoch == LEAVES && self.members.contains_key(&beat.member) {
            self.remove(&beat.member);
            return Ok(Told { epoch: LEAVES, assignment: None });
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

    /// Renews a member's session and checks its epoch.
    fn renew(&mut self, now: MonotonicTime, beat: &Heartbeat) -> Result<&mut Member, ErrorCode> {
        let id = &beat.member;
        let member = self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        member.patience = beat.patience.unwrap_or(member.patience);
        member.expires_at = now.plus(member.patience.session_timeout);
        let (epoch, previous_epoch) = (member.epoch, member.previous_epoch);
        let has_missed_an_answer = || {
            let owned = beat.owned.as_ref();
            let is_assigned = |partition| self.is_assigned(partition, id);
            beat.epoch == previous_epoch && owned.is_some_and(|all| all.iter().all(is_assigned))
        };
        if beat.epoch != JOINS && beat.epoch != epoch && !has_missed_an_answer() {
            return Err(ErrorCode::FencedMemberEpoch);
        }
        self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)
    }

    fn respond(&mut self, now: MonotonicTime, beat: &Heartbeat) -> Told {
        let id = &beat.member;
        let before = self.assigned(id);
        let epoch = self.reconcile(now, beat, self.members[id].epoch);
        let assigned = self.assigned(id);
        let member = self.members.get_mut(id);
        let is_outdated = member.is_some_and(|it| std::mem::take(&mut it.subscriber.is_outdated));
        let is_news = beat.is_full || is_outdated || assigned != before;
        Told { epoch, assignment: is_news.then_some(assigned) }
    }

    /// A member of `epoch` commits: a sign of life.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or STALE_MEMBER_EPOCH if it has another epoch.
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

    /// When [`Group::expire`] is wanted.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.members.values().map(Member::ends_at).min()
    }

    /// Removes one member whose session is over, or that did not give up in time: the first there is.
    pub fn expire(&mut self, now: MonotonicTime) -> Option<MemberId> {
        let (id, _) = self.members.iter().find(|(_, member)| member.ends_at() <= now)?;
        let id = id.clone();
        self.remove(&id);
        Some(id)
    }

    // --- one member ------------------------------------------------------------------------------

    /// What `id` was last told to process.
    pub fn assigned(&self, id: &MemberId) -> Vec<GroupPartition> {
        self.held(id, false)
    }

    /// What `id` was told to give up and has not.
    pub fn revoked(&self, id: &MemberId) -> Vec<GroupPartition> {
        self.held(id, true)
    }

    /// Where `id` is; `None` if it is no member.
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

    /// Takes a member of `epoch` as far towards its target as the others let it; gives its epoch.
    fn reconcile(&mut self, now: MonotonicTime, beat: &Heartbeat, epoch: i32) -> i32 {
        let id = &beat.member;
        let has_given_up = |partitions: &[GroupPartition]| {
            let owned = beat.owned.as_ref();
            owned.is_some_and(|owned| !partitions.iter().any(|one| owned.contains(one)))
        };
        let reached = match self.members[id].state {
            State::Stable if epoch == self.epoch => return epoch,
            State::Stable | State::Unreleased => epoch,
            State::Unrevoked(_) => {
                let revoked = self.revoked(id);
                if !has_given_up(&revoked) {
                    return epoch;
                }
                self.release(&revoked);
                self.epoch.min(epoch + 1)
            }
        };
        let mut revoked = self.assigned(id);
        revoked.retain(|partition| self.places[partition].target.as_ref() != Some(id));
        if !revoked.is_empty() && !has_given_up(&revoked) {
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

    /// Nobody holds `partitions` any more.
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
    /// When it is removed unless something is heard of it.
    fn ends_at(&self) -> MonotonicTime {
        match self.state {
            State::Unrevoked(ends_at) => self.expires_at.min(ends_at),
            State::Stable | State::Unreleased => self.expires_at,
        }
    }
}
