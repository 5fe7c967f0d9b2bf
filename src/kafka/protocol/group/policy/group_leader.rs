//! The group leader: computes assignments from subscriptions. Source: spec/rebalancing.md 5.

use std::collections::BTreeMap;
use std::time::Duration;

use super::balance::{self, Loads};
use super::claims::{Claim, Claims};
use super::deferral::{self, Inputs};
use super::moves::{Backoff, Moves, Pause};
use super::{Assignor, Deferral, Offer, Pace, Policy};
use crate::kafka::protocol::group::subscription::{Assignment, Subscription, whole_milliseconds};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::MonotonicTime;

/// The inputs of one rebalance.
#[derive(Clone, Copy, Debug)]
pub struct Round<'a> {
    /// The new generation.
    pub generation: Generation,
    /// The group leader; one of `members`.
    pub leader: &'a MemberId,
    /// Each member's subscription.
    pub members: &'a BTreeMap<MemberId, Subscription>,
    /// All partitions of the subscribed topics, ascending.
    pub partitions: &'a [GroupPartition],
}

/// The assignor for one offered protocol. Its state is valid while its member stays group leader.
#[derive(Clone, Debug)]
pub struct GroupLeader {
    offer: Offer,
    /// What the group leader remembers of the last rebalance that it computed, and of the
    /// generation before that. The last rebalance may have failed, so the generations in the
    /// members' next subscriptions decide which entry applies.
    memories: Vec<Memory>,
}

/// The state kept from one rebalance.
#[derive(Clone, Debug)]
struct Memory {
    generation: Generation,
    deferral: Option<deferral::Memory>,
    moves: Moves,
    backoff: Backoff,
}

/// The target assignment of a cooperative rebalance.
struct Plan {
    /// For each partition, its target member, or `None` if it stays unassigned in case its departed
    /// owner returns.
    targets: Vec<Option<usize>>,
    /// The time of the scheduled rebalance.
    timer: Option<MonotonicTime>,
}

impl GroupLeader {
    /// Creates a group leader without previous state.
    pub fn new(offer: Offer) -> GroupLeader {
        GroupLeader { offer, memories: Vec::new() }
    }

    /// Returns the protocol and policy that this assignor runs.
    #[cfg(test)]
    pub fn offer(&self) -> &Offer {
        &self.offer
    }

    /// Discards the state because another member has become group leader.
    pub fn forget(&mut self) {
        self.memories.clear();
    }

    /// Computes each member's assignment.
    ///
    /// # Panics
    /// If `round` has no members.
    pub fn plan(
        &mut self,
        now: MonotonicTime,
        round: &Round<'_>,
    ) -> BTreeMap<MemberId, Assignment> {
        let subscriptions: Vec<&Subscription> = round.members.values().collect();
        let claims = Claims::resolve(round.partitions, &subscriptions);
        let lists = match self.offer.policy {
            Policy::Eager(assignor) => divide(assignor, round.partitions, &claims),
            Policy::Immediate | Policy::Deferred(_) | Policy::Incremental(..) => {
                self.cooperate(now, round, &claims)
            }
        };
        round.members.keys().cloned().zip(lists).collect()
    }

    fn cooperate(
        &mut self,
        now: MonotonicTime,
        round: &Round<'_>,
        claims: &Claims,
    ) -> Vec<Assignment> {
        self.recall(round);
        let last = self.memories.last();
        let members: Vec<&MemberId> = round.members.keys().collect();
        let (mut moves, mut backoff) =
            last.map_or_else(Default::default, |last| (last.moves, last.backoff));
        let rule = self.offer.policy.deferral();
        let inputs = Inputs {
            now,
            members: &members,
            partitions: round.partitions,
            claims,
            hint: rule.and_then(|rule| reported_deadline(rule, now, round)),
        };
        let decision = rule.map(|rule| {
            deferral::decide(rule, &inputs, last.and_then(|last| last.deferral.as_ref()))
        });
        let mut plan = match &decision {
            Some(decision) if decision.deadline.is_some() => wait(decision, members.len()),
            Some(decision) => self.balance(now, claims, &decision.kept, members.len(), &mut moves),
            None => self.balance(now, claims, &claims.valid(), members.len(), &mut moves),
        };
        if let Some(pause_max) = self.offer.backoff
            && plan.apply_backoff(now, claims, pause_max, &mut backoff)
        {
            moves = last.map_or_else(Moves::default, |last| last.moves);
        }
        let owners = owners(&plan.targets, claims);
        check(&owners, claims);
        self.memories.push(Memory {
            generation: round.generation,
            deferral: decision.map(|decision| decision.memory(&inputs, &owners)),
            moves,
            backoff,
        });
        lists(round.partitions, claims, &owners, plan.timer.map(|timer| timer.since(now)))
    }

    /// Discards what the group leader remembers of earlier rebalances, except for the newest
    /// generation that any member reports in its subscription.
    fn recall(&mut self, round: &Round<'_>) {
        let newest =
            round.members.values().filter_map(|subscription| subscription.generation).max();
        self.memories.retain(|memory| Some(memory.generation) == newest);
    }

    /// Returns the balanced target assignment, for a rebalance in which no partition is held back
    /// for a departed member.
    fn balance(
        &self,
        now: MonotonicTime,
        claims: &Claims,
        kept: &[Option<usize>],
        member_count: usize,
        moves: &mut Moves,
    ) -> Plan {
        let Some(pace) = self.offer.policy.pace() else {
            let targets = balance::sticky(kept, member_count).into_iter().map(Some).collect();
            return Plan { targets, timer: None };
        };
        let targets = moves.place(now, pace, &claims.outcomes, kept, member_count);
        Plan { targets: targets.into_iter().map(Some).collect(), timer: moves.deadline() }
    }
}

impl Policy {
    fn deferral(&self) -> Option<&Deferral> {
        match self {
            Policy::Deferred(rule) | Policy::Incremental(rule, _) => Some(rule),
            Policy::Eager(_) | Policy::Immediate => None,
        }
    }

    fn pace(&self) -> Option<&Pace> {
        match self {
            Policy::Incremental(_, pace) => Some(pace),
            Policy::Eager(_) | Policy::Immediate | Policy::Deferred(_) => None,
        }
    }
}

/// Returns when the delay in reassigning departed members' partitions ends, as a new group leader
/// learns it from the subscriptions. With `delay_hint` this is the earliest end that any member
/// reports, and otherwise the one that the leader itself reports.
fn reported_deadline(
    rule: &Deferral,
    now: MonotonicTime,
    round: &Round<'_>,
) -> Option<MonotonicTime> {
    let remaining = if rule.delay_hint {
        round.members.values().filter_map(|subscription| subscription.remaining_delay).min()
    } else {
        round.members[round.leader].remaining_delay
    };
    remaining.map(|remaining| now.plus(remaining))
}

/// Returns the target assignment while partitions are held back for departed members: nothing
/// moves, and new partitions go to the least loaded members.
fn wait(decision: &deferral::Decision, member_count: usize) -> Plan {
    let mut loads = Loads::count(&decision.kept, member_count);
    let place = |(kept, deferred): (&Option<usize>, bool)| match *kept {
        None if !deferred => Some(loads.place()),
        kept => kept,
    };
    let targets = decision.kept.iter().zip(decision.deferred()).map(place).collect();
    Plan { targets, timer: decision.deadline }
}

impl Plan {
    /// Cancels the planned moves between members if the pause that is required between two revoking
    /// rebalances is not over. Returns whether it did.
    fn apply_backoff(
        &mut self,
        now: MonotonicTime,
        claims: &Claims,
        pause_max: Duration,
        backoff: &mut Backoff,
    ) -> bool {
        let valid = claims.valid();
        let moves =
            |(target, valid): (&Option<usize>, &Option<usize>)| valid.is_some() && target != valid;
        if !self.targets.iter().zip(&valid).any(moves) {
            backoff.reset();
            return false;
        }
        let Pause::Until(until) = backoff.ask(now, pause_max) else { return false };
        for (target, valid) in self.targets.iter_mut().zip(valid) {
            *target = valid.or(*target);
        }
        self.timer = Some(until);
        true
    }
}

/// Returns each partition's owner after this rebalance. A partition that another member still owns,
/// or that is contested, stays unassigned until it is revoked (spec/rebalancing.md 5.2).
fn owners(targets: &[Option<usize>], claims: &Claims) -> Vec<Option<usize>> {
    let owner = |(target, claim): (&Option<usize>, &Claim)| match claim {
        Claim::Nobody => *target,
        Claim::Valid(member) => target.filter(|target| target == member),
        Claim::Contested => None,
    };
    targets.iter().zip(&claims.outcomes).map(owner).collect()
}

/// Asserts that no member is assigned a partition that another member claims to own, unless the
/// assignee is the partition's rightful owner, with a claim from a newer generation.
fn check(owners: &[Option<usize>], claims: &Claims) {
    for (member, claimed) in claims.by_member.iter().enumerate() {
        for &partition in claimed {
            let (owner, outcome) = (owners[partition], claims.outcomes[partition]);
            assert!(
                owner.is_none_or(|owner| owner == member || outcome == Claim::Valid(owner)),
                "partition {partition} goes to member {owner:?}; member {member} claims it: {outcome:?}"
            );
        }
    }
}

/// Builds the assignments. If any member revokes, no rebalance is scheduled, because the revocation
/// triggers one.
fn lists(
    partitions: &[GroupPartition],
    claims: &Claims,
    owners: &[Option<usize>],
    timer: Option<Duration>,
) -> Vec<Assignment> {
    let mut assignments = vec![Assignment::default(); claims.by_member.len()];
    for (partition, owner) in partitions.iter().zip(owners) {
        if let Some(owner) = *owner {
            assignments[owner].assigned.push(partition.clone());
        }
    }
    let revoked = |member: usize| -> Vec<GroupPartition> {
        let claimed = claims.by_member[member].iter();
        let taken = claimed.filter(|&&partition| owners[partition] != Some(member));
        let taken = taken.map(|&partition| partitions[partition].clone());
        claims.gone[member].iter().cloned().chain(taken).collect()
    };
    let revoked: Vec<Vec<GroupPartition>> = (0..assignments.len()).map(revoked).collect();
    let anybody_revokes = revoked.iter().any(|revoked| !revoked.is_empty());
    for (assignment, revoked) in assignments.iter_mut().zip(revoked) {
        if anybody_revokes {
            assignment.revoked = Some(revoked);
        } else {
            assignment.scheduled_rebalance = whole_milliseconds(timer.unwrap_or_default());
        }
    }
    assignments
}

/// Returns the assignments of an eager rebalance.
fn divide(assignor: Assignor, partitions: &[GroupPartition], claims: &Claims) -> Vec<Assignment> {
    let member_count = claims.by_member.len();
    let targets: Vec<usize> = match assignor {
        Assignor::Sticky => balance::sticky(&claims.valid(), member_count),
        Assignor::Range => {
            let topics = partitions.chunk_by(|one, other| one.topic == other.topic);
            topics.flat_map(|topic| balance::range(topic.len(), member_count)).collect()
        }
    };
    let mut assignments = vec![Assignment::default(); member_count];
    for (partition, target) in partitions.iter().zip(targets) {
        assignments[target].assigned.push(partition.clone());
    }
    assignments
}
