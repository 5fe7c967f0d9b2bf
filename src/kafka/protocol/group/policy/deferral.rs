//! Delayed reassignment: a departed member's partitions are *lost*, and stay unassigned in case it
//! returns. Decides which are deferred, until when, and who then gets them. Source:
//! spec/rebalancing.md 5.4.

use std::collections::BTreeMap;

use super::claims::{Claim, Claims};
use super::{Deferral, ReturnMode, StateLoss};
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::MonotonicTime;

/// The previous owner of a partition that is left unassigned in case that owner returns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PreviousOwner {
    Member(MemberId),
    /// The partition's owner left before this member became group leader.
    Unknown,
}

/// What the group leader keeps from one rebalance, to distinguish the partitions of departed
/// members from new partitions.
#[derive(Clone, Debug)]
pub(super) struct Memory {
    /// Each partition's owner after the rebalance, sorted by partition. A partition that is held
    /// back for a departed member keeps that member as its owner, and a revoked partition has none.
    holders: Vec<(GroupPartition, Option<PreviousOwner>)>,
    /// The members of the rebalance, sorted.
    members: Vec<MemberId>,
    /// The departed members whose partitions are still held back in case they return, in order of
    /// departure.
    departed: Vec<PreviousOwner>,
    /// The time until which departed members' partitions are left unassigned.
    deadline: Option<MonotonicTime>,
    /// The members that owned nothing in some rebalance while the reassignment was delayed. With
    /// `ReturnMode::AtExpiry`, they get the departed members' partitions when the delay ends.
    candidates: Vec<MemberId>,
    /// Whether `deadline` ends a new group's initial wait for more members, rather than a wait for
    /// departed members.
    forming: bool,
}

/// The inputs of one rebalance.
pub(super) struct Inputs<'a> {
    pub(super) now: MonotonicTime,
    /// The ids of the group's members, sorted.
    pub(super) members: &'a [&'a MemberId],
    pub(super) partitions: &'a [GroupPartition],
    pub(super) claims: &'a Claims,
    /// The end of a running reassignment delay according to the members' subscriptions, for a group
    /// leader that does not remember it.
    pub(super) hint: Option<MonotonicTime>,
}

/// The group leader's decision on partitions that no member owns: which go back to a returning
/// member, and which stay unassigned until when.
pub(super) struct Decision {
    /// For each partition, the index of the member that already owns it, or that gets it back
    /// because it has returned to the group.
    pub(super) kept: Vec<Option<usize>>,
    /// The partitions that stay unassigned for now, grouped by their previous owner.
    waiting: Vec<Bundle>,
    /// The time until which partitions are left unassigned; `None` if none is.
    pub(super) deadline: Option<MonotonicTime>,
    candidates: Vec<MemberId>,
    forming: bool,
}

/// The unowned partitions that belonged to the same departed member.
struct Bundle {
    origin: PreviousOwner,
    partitions: Vec<usize>,
}

impl Decision {
    /// Returns, for each partition, whether it is left unassigned until the delay ends.
    pub(super) fn deferred(&self) -> Vec<bool> {
        let mut deferred = vec![false; self.kept.len()];
        for &partition in self.waiting.iter().flat_map(|bundle| &bundle.partitions) {
            deferred[partition] = true;
        }
        deferred
    }

    /// Returns the state to remember for the next rebalance, given each partition's final owner in
    /// `owners`.
    pub(super) fn memory(self, round: &Inputs<'_>, owners: &[Option<usize>]) -> Memory {
        let member = |owner: &Option<usize>| {
            owner.map(|member| PreviousOwner::Member(round.members[member].clone()))
        };
        let holders = owners.iter().map(member);
        let mut holders: Vec<_> = round.partitions.iter().cloned().zip(holders).collect();
        if !self.forming {
            for bundle in &self.waiting {
                for &partition in &bundle.partitions {
                    holders[partition].1 = Some(bundle.origin.clone());
                }
            }
        }
        Memory {
            holders,
            members: round.members.iter().map(|&member| member.clone()).collect(),
            departed: self.waiting.into_iter().map(|bundle| bundle.origin).collect(),
            deadline: self.deadline,
            candidates: self.candidates,
            forming: self.forming,
        }
    }
}

/// Decides which unowned partitions stay unassigned in case their owner returns, and until when.
/// `last` is the state kept from the members' previous generation.
pub(super) fn decide(rule: &Deferral, round: &Inputs<'_>, last: Option<&Memory>) -> Decision {
    let kept = round.claims.valid();
    if let Some(deadline) = forming_until(rule, round, last) {
        let everything =
            Bundle { origin: PreviousOwner::Unknown, partitions: (0..kept.len()).collect() };
        return Decision {
            kept,
            waiting: vec![everything],
            deadline: Some(deadline),
            candidates: Vec::new(),
            forming: true,
        };
    }
    let lost = match last {
        Some(memory) => lost_since(round, memory),
        None => lost_before(rule, round),
    };
    let defers_nothing = lost.is_empty() || rule.delay_max.is_zero();
    let deadline = last.map_or(round.hint, |memory| memory.deadline);
    let mut decision = Decision {
        kept,
        waiting: Vec::new(),
        deadline: None,
        candidates: Vec::new(),
        forming: false,
    };
    if defers_nothing {
        return decision;
    }
    if deadline.is_some_and(|deadline| deadline <= round.now) {
        hand_out(&mut decision.kept, &lost, &recipients(rule, round, last));
        return decision;
    }
    decision.waiting = match rule.return_mode {
        ReturnMode::Immediate => give_back(&mut decision.kept, lost, &returned(round, last)),
        ReturnMode::AtExpiry => lost,
    };
    if !decision.waiting.is_empty() {
        decision.deadline = Some(deadline.unwrap_or_else(|| round.now.plus(rule.delay_max)));
        decision.candidates = candidates(round, last);
    }
    decision
}

/// Returns the time until which a new group waits for more members before its first assignment, or
/// `None` if a member already owns a partition or the wait is over.
fn forming_until(
    rule: &Deferral,
    round: &Inputs<'_>,
    last: Option<&Memory>,
) -> Option<MonotonicTime> {
    let owns_nothing = (0..round.members.len()).all(|member| round.claims.is_idle(member));
    if rule.initial_delay.is_zero() || !owns_nothing {
        return None;
    }
    let until = match last {
        Some(memory) => memory.deadline.filter(|_| memory.forming)?,
        None => round.hint.unwrap_or_else(|| round.now.plus(rule.initial_delay)),
    };
    (round.now < until).then_some(until)
}

/// Returns the unowned partitions whose owner has left, grouped by owner in order of departure.
/// Other unowned partitions are new.
fn lost_since(round: &Inputs<'_>, memory: &Memory) -> Vec<Bundle> {
    let mut by_origin: BTreeMap<&PreviousOwner, Vec<usize>> = BTreeMap::new();
    for partition in unowned(round) {
        let holder = memory.holder(&round.partitions[partition]);
        if let Some(origin) = holder.filter(|origin| !origin.is_among(round.members)) {
            by_origin.entry(origin).or_default().push(partition);
        }
    }
    let before = memory.departed.iter().filter_map(|origin| by_origin.remove_entry(origin));
    let before: Vec<_> = before.collect();
    let bundle =
        |(origin, partitions): (&PreviousOwner, _)| Bundle { origin: origin.clone(), partitions };
    before.into_iter().chain(by_origin).map(bundle).collect()
}

/// Returns the partitions whose owner a new group leader assumes to have left. It cannot tell those
/// from new partitions, so `rule.on_state_loss` decides for all unowned partitions.
fn lost_before(rule: &Deferral, round: &Inputs<'_>) -> Vec<Bundle> {
    let anybody_owns = (0..round.members.len()).any(|member| !round.claims.is_idle(member));
    let partitions: Vec<usize> = unowned(round).collect();
    match rule.on_state_loss {
        StateLoss::RestartTimer if anybody_owns && !partitions.is_empty() => {
            vec![Bundle { origin: PreviousOwner::Unknown, partitions }]
        }
        StateLoss::RestartTimer | StateLoss::AssignNow => Vec::new(),
    }
}

fn unowned(round: &Inputs<'_>) -> impl Iterator<Item = usize> {
    let outcomes = round.claims.outcomes.iter().enumerate();
    outcomes.filter(|(_, claim)| **claim == Claim::Nobody).map(|(partition, _)| partition)
}

/// Returns the members that share the departed members' partitions when the reassignment delay
/// expires. If there are none, the partitions are assigned like new ones.
fn recipients(rule: &Deferral, round: &Inputs<'_>, last: Option<&Memory>) -> Vec<usize> {
    let takes = |&member: &usize| match rule.return_mode {
        ReturnMode::Immediate => round.claims.is_idle(member),
        ReturnMode::AtExpiry => {
            last.is_some_and(|memory| memory.candidates.contains(round.members[member]))
        }
    };
    (0..round.members.len()).filter(takes).collect()
}

fn hand_out(kept: &mut [Option<usize>], lost: &[Bundle], recipients: &[usize]) {
    let partitions = lost.iter().flat_map(|bundle| &bundle.partitions);
    for (&partition, &recipient) in partitions.zip(recipients.iter().cycle()) {
        kept[partition] = Some(recipient);
    }
}

/// Returns the members that are presumed to be returning: those that are new and own nothing.
fn returned(round: &Inputs<'_>, last: Option<&Memory>) -> Vec<usize> {
    let is_new = |member: usize| {
        last.is_none_or(|memory| memory.members.binary_search(round.members[member]).is_err())
    };
    let idle = (0..round.members.len()).filter(|&member| round.claims.is_idle(member));
    idle.filter(|&member| is_new(member)).collect()
}

/// Gives each member in `returned` the partitions of one departed member, longest departed first.
/// Returns the partitions that are left, grouped by previous owner.
fn give_back(kept: &mut [Option<usize>], mut lost: Vec<Bundle>, returned: &[usize]) -> Vec<Bundle> {
    let left = lost.split_off(returned.len().min(lost.len()));
    for (bundle, &member) in lost.iter().zip(returned) {
        for &partition in &bundle.partitions {
            kept[partition] = Some(member);
        }
    }
    left
}

fn candidates(round: &Inputs<'_>, last: Option<&Memory>) -> Vec<MemberId> {
    let before = last.map_or(&[][..], |memory| &memory.candidates);
    let is_candidate =
        |&member: &usize| round.claims.is_idle(member) || before.contains(round.members[member]);
    let members = (0..round.members.len()).filter(is_candidate);
    members.map(|member| round.members[member].clone()).collect()
}

impl PreviousOwner {
    fn is_among(&self, members: &[&MemberId]) -> bool {
        match self {
            PreviousOwner::Member(member) => members.binary_search(&member).is_ok(),
            PreviousOwner::Unknown => false,
        }
    }
}

impl Memory {
    fn holder(&self, partition: &GroupPartition) -> Option<&PreviousOwner> {
        let position = self.holders.binary_search_by(|(known, _)| known.cmp(partition)).ok()?;
        self.holders[position].1.as_ref()
    }
}
