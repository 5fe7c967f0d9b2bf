//! A member's role as group leader: computing the assignment after JoinGroup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Failure, Joined};
use crate::kafka::protocol::group::policy::{GroupLeader, Offer, Round};
use crate::kafka::protocol::group::subscription::{Assignment, Subscription};
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::MonotonicTime;

#[derive(Debug)]
pub(super) struct Planning {
    /// One assignor per offered protocol.
    leaders: Vec<GroupLeader>,
    /// Whether this member was the group leader in the last rebalance.
    leads: bool,
    /// The partitions of the subscribed topics, sorted; `None` before the first metadata.
    partitions: Option<Vec<GroupPartition>>,
    /// Whether the partitions have changed since the last assignment was computed.
    has_changed: bool,
}

impl Planning {
    pub(super) fn new(offers: &[Offer]) -> Planning {
        Planning {
            leaders: offers.iter().copied().map(GroupLeader::new).collect(),
            leads: false,
            partitions: None,
            has_changed: false,
        }
    }

    /// Returns whether the subscribed partitions are known. A member may join only then, because it
    /// may become the leader and need them.
    pub(super) fn can_begin(&self) -> bool {
        self.partitions.is_some()
    }

    /// Returns whether this member's assignment for the group is based on outdated partitions.
    pub(super) fn is_outdated(&self) -> bool {
        self.leads && self.has_changed
    }

    /// Updates the subscribed partitions. Returns whether they changed and this member is the group
    /// leader, which must then trigger a rebalance.
    pub(super) fn take_partitions(&mut self, mut partitions: Vec<GroupPartition>) -> bool {
        partitions.sort_unstable();
        partitions.dedup();
        if self.partitions.as_ref() == Some(&partitions) {
            return false;
        }
        self.partitions = Some(partitions);
        self.has_changed = true;
        self.leads
    }

    /// Returns the assignments for SyncGroup; empty unless this member is the leader. `offer` is
    /// the index of the selected protocol.
    pub(super) fn plan(
        &mut self,
        now: MonotonicTime,
        topics: &[Arc<str>],
        offer: usize,
        joined: &Joined,
    ) -> Result<Vec<(MemberId, Assignment)>, Failure> {
        self.leads = joined.leader == joined.member;
        if !self.leads {
            self.leaders.iter_mut().for_each(GroupLeader::forget);
            return Ok(Vec::new());
        }
        if joined.skip_assignment {
            return Ok(Vec::new());
        }
        // A member with a malformed subscription gets nothing and does not affect the others.
        let readable = joined
            .members
            .iter()
            .filter_map(|(member, subscription)| Some((member, subscription.as_ref()?)));
        let members: BTreeMap<MemberId, Subscription> =
            readable.map(|(member, subscription)| (member.clone(), subscription.clone())).collect();
        check_topics(topics, &members)?;
        self.has_changed = false;
        let round = Round {
            generation: joined.generation,
            leader: &joined.member,
            members: &members,
            partitions: self.partitions.as_deref().unwrap_or_default(),
        };
        Ok(self.leaders[offer].plan(now, &round).into_iter().collect())
    }
}

fn check_topics(
    own: &[Arc<str>],
    members: &BTreeMap<MemberId, Subscription>,
) -> Result<(), Failure> {
    let set: BTreeSet<_> = own.iter().collect();
    let differs =
        |subscription: &Subscription| subscription.topics.iter().collect::<BTreeSet<_>>() != set;
    match members.iter().find(|(_, subscription)| differs(subscription)) {
        None => Ok(()),
        Some((member, subscription)) => Err(Failure::Subscriptions {
            own: own.to_vec(),
            member: member.clone(),
            theirs: subscription.topics.clone(),
        }),
    }
}
