//! The members of a classic group, their join order, and protocol selection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::member::Member;
use super::message::{Join, MemberIdentity};
use super::record::StoredMember;
use crate::kafka::protocol::group::MemberId;
use crate::kafka::types::{ErrorCode, MonotonicTime};

#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<MemberId, Member>,
    /// The member id of each static member, by instance id.
    instances: BTreeMap<Arc<str>, MemberId>,
    next_join_order: u64,
}

impl Members {
    /// Creates members restored from the log, with new sessions.
    pub(super) fn stored(now: MonotonicTime, protocol: &str, stored: Vec<StoredMember>) -> Members {
        let mut members = Members::default();
        for member in stored {
            members.insert(Member::stored(now, members.next_join_order, protocol, member));
        }
        members
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, id: &MemberId) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &MemberId) -> Option<&mut Member> {
        self.by_id.get_mut(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.by_id.values_mut()
    }

    pub(super) fn in_join_order(&self) -> Vec<&Member> {
        let mut members: Vec<&Member> = self.by_id.values().collect();
        members.sort_unstable_by_key(|member| member.join_order);
        members
    }

    /// Returns the ids of the matching members, in join order.
    pub(super) fn ids(&self, are_wanted: impl Fn(&Member) -> bool) -> Vec<MemberId> {
        let wanted = self.in_join_order().into_iter().filter(|member| are_wanted(member));
        wanted.map(|member| member.identity.member.clone()).collect()
    }

    pub(super) fn next_join_order(&self) -> u64 {
        self.next_join_order
    }

    /// Adds a new member, or a static member under its new id.
    pub(super) fn insert(&mut self, member: Member) {
        let id = member.identity.member.clone();
        self.next_join_order = self.next_join_order.max(member.join_order + 1);
        if let Some(instance) = &member.identity.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.by_id.insert(id, member);
    }

    pub(super) fn remove(&mut self, id: &MemberId) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        if let Some(instance) = &member.identity.instance {
            self.instances.remove(instance);
        }
        Some(member)
    }

    pub(super) fn clear(&mut self) {
        *self = Members::default();
    }

    /// Returns the id of the static member with this instance id.
    pub(super) fn of_instance(&self, instance: &str) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Returns the member that `identity` names, unless it is unknown or its instance id is fenced.
    pub(super) fn validate(&mut self, identity: &MemberIdentity) -> Result<&mut Member, ErrorCode> {
        if let Some(instance) = &identity.instance {
            match self.instances.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(id) if *id != identity.member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        self.by_id.get_mut(&identity.member).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Returns whether all members support one of the protocols in `join`.
    pub(super) fn share_a_protocol_with(&self, join: &Join) -> bool {
        join.protocols.iter().any(|(name, _)| self.iter().all(|member| member.supports(name)))
    }

    /// Selects the next generation's protocol. Each member votes for its most preferred one among
    /// those that all support; ties go to the first by name.
    pub(super) fn vote(&self) -> Option<String> {
        let by_all = |name: &&str| self.iter().all(|member| member.supports(name));
        let first = self.iter().next()?;
        let names = first.protocols.iter().map(|(name, _)| name.as_str());
        let mut votes: BTreeMap<&str, usize> = names.filter(by_all).map(|name| (name, 0)).collect();
        for member in self.iter() {
            let mut names = member.protocols.iter().map(|(name, _)| name.as_str());
            if let Some(name) = names.find(|name| votes.contains_key(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.to_owned())
    }

    /// Returns the longest rebalance timeout of any member.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        self.iter().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }
}
