//! The stored form of a KIP-848 group, from which the next coordinator restores it.

use std::collections::BTreeMap;

use super::{Group, GroupTimeouts, Member, PartitionState, State, Subscriber, Subscription};
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::MonotonicTime;

/// A KIP-848 group in the offsets topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredGroup {
    /// The group epoch; see [`Group::epoch`].
    pub epoch: i32,
    /// The members, sorted by member id.
    pub members: Vec<StoredMember>,
    /// The partitions, sorted.
    pub partitions: Vec<StoredPartition>,
    /// The members' subscriptions, in the order of `members`. Values of version 0 have none.
    pub(crate) subscriptions: Vec<Subscription>,
}

/// A member of a [`StoredGroup`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMember {
    /// The member id.
    pub member: MemberId,
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch.
    pub previous_epoch: i32,
    /// The member's session and rebalance timeouts.
    pub patience: GroupTimeouts,
}

/// A partition of a [`StoredGroup`]. Members are indexes into [`StoredGroup::members`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPartition {
    /// The partition.
    pub partition: GroupPartition,
    /// The member that gets the partition in the target assignment.
    pub target: Option<usize>,
    /// The member that the partition is currently assigned to.
    pub holder: Option<usize>,
    /// Whether the member in `holder` has been told to revoke the partition and has not yet
    /// acknowledged that.
    pub is_revoked: bool,
}

impl Group {
    /// Returns the state to store for the next coordinator.
    pub fn to_stored(&self) -> StoredGroup {
        let member = |(id, member): (&MemberId, &Member)| StoredMember {
            member: id.clone(),
            epoch: member.epoch,
            previous_epoch: member.previous_epoch,
            patience: member.patience,
        };
        let members: Vec<StoredMember> = self.members.iter().map(member).collect();
        let position = |id: &Option<MemberId>| {
            let id = id.as_ref()?;
            members.binary_search_by(|known| known.member.cmp(id)).ok()
        };
        let partition = |(partition, place): (&GroupPartition, &PartitionState)| StoredPartition {
            partition: partition.clone(),
            target: position(&place.target),
            holder: position(&place.holder),
            is_revoked: place.is_revoked,
        };
        let partitions = self.places.iter().map(partition).collect();
        StoredGroup { epoch: self.epoch, members, partitions, subscriptions: self.subscriptions() }
    }

    /// Restores a group. Session and rebalance timeouts restart at `now`.
    pub fn loaded(now: MonotonicTime, stored: StoredGroup) -> Group {
        let id = |position: Option<usize>| Some(stored.members.get(position?)?.member.clone());
        let place = |one: &StoredPartition| {
            let (target, holder) = (id(one.target), id(one.holder));
            let exists = target.is_some() || stored.members.is_empty();
            (
                one.partition.clone(),
                PartitionState { exists, target, holder, is_revoked: one.is_revoked },
            )
        };
        let places: BTreeMap<GroupPartition, PartitionState> =
            stored.partitions.iter().map(place).collect();
        let member = |one: &StoredMember| {
            let of_it = |place: &&PartitionState| place.holder.as_ref() == Some(&one.member);
            let is_revoking = places.values().filter(of_it).any(|place| place.is_revoked);
            let revoked_at = now.plus(one.patience.rebalance_timeout);
            let member = Member {
                epoch: one.epoch,
                previous_epoch: one.previous_epoch,
                // The member's next heartbeat assigns any target partitions that are free.
                state: if is_revoking { State::Unrevoked(revoked_at) } else { State::Unreleased },
                patience: one.patience,
                expires_at: now.plus(one.patience.session_timeout),
                subscriber: Subscriber::default(),
            };
            (one.member.clone(), member)
        };
        let members = stored.members.iter().map(member).collect();
        Group { epoch: stored.epoch, members, places, changes: 0 }
    }
}
