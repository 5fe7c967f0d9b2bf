//! Leader election: picks a leader in order of preference and gives the reason. It changes nothing
//! and never compares logs.
//!
//! Source: spec/kip966.md 2.5 step 3.

use super::partition_change::{Eligible, Rules, Targets};
use super::settings::LastKnown;
use crate::kafka::protocol::metadata::PartitionRegistration;
use crate::kafka::types::BrokerId;

/// The kind of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Elect from the ISR, otherwise from the ELR, otherwise (only at ELR feature level 1) the last
    /// known leader.
    Online,
    /// Elect as for `Online`, and fall back to any live replica.
    Unclean,
    /// Elect as for `Online`, but prefer the first replica of the assignment to the current leader.
    Preferred,
    /// Elect this replica and no other, because its log was found to be the best or it was named in
    /// a request.
    Chosen(BrokerId),
}

/// The elected leader and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Elected {
    /// A live member of the ISR.
    Isr(BrokerId),
    /// A live member of the ELR, elected because the ISR is empty. This is a clean election: the
    /// replica has all committed records.
    Elr(BrokerId),
    /// The last known leader, elected because the ISR and the ELR are empty. This may lose
    /// acknowledged records.
    LastKnownLeader(BrokerId),
    /// A live replica outside the ISR, elected because unclean elections are allowed or it was
    /// chosen. This may lose acknowledged records.
    AnyReplica(BrokerId),
    /// No replica is eligible.
    Nobody,
}

impl Elected {
    /// Returns the elected broker, or `None` if no replica was eligible.
    pub(super) fn leader(self) -> Option<BrokerId> {
        match self {
            Elected::Isr(leader)
            | Elected::Elr(leader)
            | Elected::LastKnownLeader(leader)
            | Elected::AnyReplica(leader) => Some(leader),
            Elected::Nobody => None,
        }
    }

    /// Returns whether this election may lose acknowledged records.
    pub(super) fn is_unclean(self) -> bool {
        match self {
            Elected::LastKnownLeader(_) | Elected::AnyReplica(_) => true,
            Elected::Isr(_) | Elected::Elr(_) | Elected::Nobody => false,
        }
    }
}

/// Elects a leader for `partition`, given the replicas, ISR and kind of election that `targets`
/// requests for it.
pub(super) fn elect(
    partition: &PartitionRegistration,
    targets: &Targets,
    eligible: &Eligible,
    rules: &Rules<'_>,
) -> Elected {
    let first = match targets.election {
        Election::Preferred => targets.replicas.first().copied(),
        Election::Online | Election::Unclean => None,
        Election::Chosen(leader) => return chosen(leader, targets, eligible, rules),
    };
    let in_order =
        first.into_iter().chain(partition.leader).chain(targets.replicas.iter().copied());
    in_order
        .filter_map(|candidate| clean(candidate, targets, eligible, rules))
        .next()
        .or_else(|| last_known_leader(partition, targets, eligible, rules))
        .or_else(|| any_replica(targets, rules))
        .unwrap_or(Elected::Nobody)
}

fn chosen(leader: BrokerId, targets: &Targets, eligible: &Eligible, rules: &Rules<'_>) -> Elected {
    let may_lead = targets.replicas.contains(&leader) && (rules.may_lead)(leader);
    let unclean = may_lead.then_some(Elected::AnyReplica(leader));
    clean(leader, targets, eligible, rules).or(unclean).unwrap_or(Elected::Nobody)
}

fn clean(
    candidate: BrokerId,
    targets: &Targets,
    eligible: &Eligible,
    rules: &Rules<'_>,
) -> Option<Elected> {
    if !(rules.may_lead)(candidate) {
        return None;
    }
    if targets.isr.contains(&candidate) {
        return Some(Elected::Isr(candidate));
    }
    let by_elr = targets.isr.is_empty() && eligible.elr.contains(&candidate);
    by_elr.then_some(Elected::Elr(candidate))
}

fn last_known_leader(
    partition: &PartitionRegistration,
    targets: &Targets,
    eligible: &Eligible,
    rules: &Rules<'_>,
) -> Option<Elected> {
    let remembers_leader = rules.elr_on && rules.last_known == LastKnown::Leader;
    if !remembers_leader || !eligible.elr.is_empty() || !targets.isr.is_empty() {
        return None;
    }
    // The last known ELR identifies the last known leader only if it has exactly one entry
    // (conformance vector C27).
    let &[leader] = partition.last_known_elr.as_slice() else { return None };
    if !targets.replicas.contains(&leader) || targets.distrusted() == Some(leader) {
        return None;
    }
    let may_lead = rules.quirks.last_known_leader_may_be_fenced || (rules.may_lead)(leader);
    may_lead.then_some(Elected::LastKnownLeader(leader))
}

fn any_replica(targets: &Targets, rules: &Rules<'_>) -> Option<Elected> {
    if targets.election != Election::Unclean {
        return None;
    }
    let mut live = targets.replicas.iter().copied().filter(|&replica| (rules.may_lead)(replica));
    live.next().map(Elected::AnyReplica)
}
