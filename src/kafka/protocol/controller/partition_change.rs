//! Computes the record that changes a partition's ISR, ELR and leader. Elections, ISR changes and
//! reassignments all go through here, since a second path could miss a rule (KAFKA-18106).
//!
//! Source: spec/kip966.md 2.5; the numbers below are its steps.

use super::election::{Elected, Election, elect};
use super::settings::{LastKnown, Quirks};
use crate::kafka::protocol::metadata::{DirectoryId, PartitionChange, PartitionRegistration};
use crate::kafka::types::{BrokerId, TopicPartition};

/// The requested state of a partition.
#[derive(Clone, Debug)]
pub(super) struct Targets {
    /// The requested ISR, which an election may still replace.
    pub(super) isr: Vec<BrokerId>,
    /// The replica assignment, including replicas that are being added.
    pub(super) replicas: Vec<BrokerId>,
    /// The replicas that a reassignment is removing.
    pub(super) removing: Vec<BrokerId>,
    /// The replicas that a reassignment is adding.
    pub(super) adding: Vec<BrokerId>,
    /// The log directory of each replica, in assignment order.
    pub(super) directories: Vec<DirectoryId>,
    /// Whether the partition is to be marked as recovering from an unclean election
    /// (`LeaderRecoveryState`).
    pub(super) recovering: bool,
    /// A replica that may have lost records, and so must not enter or stay in the ELR.
    pub(super) unclean_shutdown: Option<BrokerId>,
    /// A replica whose log files changed after its clean shutdown. It may lack even durable
    /// records, so it does not remain the last ISR member or the last known leader, unless it is
    /// the only replica.
    pub(super) damaged: Option<BrokerId>,
    /// How a leader is elected.
    pub(super) election: Election,
}

impl Targets {
    /// Returns a requested partition state that equals the current one, with the given kind of
    /// election. Callers then modify it.
    pub(super) fn of(partition: &PartitionRegistration, election: Election) -> Targets {
        Targets {
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            directories: partition.directories.clone(),
            recovering: partition.recovering,
            unclean_shutdown: None,
            damaged: None,
            election,
        }
    }

    /// Completes or cancels a reassignment by removing the `dropped` replicas.
    pub(super) fn end_reassignment(&mut self, dropped: &[BrokerId]) {
        let replicas = without(&self.replicas, dropped);
        self.directories = directories_of(&replicas, self);
        self.replicas = replicas;
        self.isr = without(&self.isr, dropped);
        self.removing.clear();
        self.adding.clear();
    }

    /// Returns the damaged replica, which must not remain the last ISR member or the last known
    /// leader. Returns `None` if it is the only replica.
    pub(super) fn distrusted(&self) -> Option<BrokerId> {
        self.damaged.filter(|_| self.replicas.len() > 1)
    }
}

/// The settings and broker states that a change depends on.
pub(super) struct Rules<'a> {
    /// Effective min ISR of the partition before the change.
    pub(super) min_isr: usize,
    /// Whether the ELR feature is enabled.
    pub(super) elr_on: bool,
    /// Whether the partition's last known ELR holds only the last leader, or every replica that
    /// left the ELR after an unclean shutdown.
    pub(super) last_known: LastKnown,
    /// The departures from KIP-966 that apply to the topic.
    pub(super) quirks: Quirks,
    /// Whether a replica is active and not excluded by the caller.
    pub(super) may_lead: &'a dyn Fn(BrokerId) -> bool,
}

/// A partition's ELR and last known ELR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Eligible {
    pub(super) elr: Vec<BrokerId>,
    pub(super) last_known: Vec<BrokerId>,
}

/// Returns the record that takes `partition` to the state `targets`. The record is empty if nothing
/// differs.
pub(super) fn partition_change(
    id: TopicPartition,
    partition: &PartitionRegistration,
    mut targets: Targets,
    rules: &Rules<'_>,
) -> PartitionChange {
    if is_reassignment_complete(&targets, rules) {
        targets.end_reassignment(&targets.removing.clone()); // 1
    }
    let mut eligible = eligible(partition, &targets, rules); // 2
    let elected = elect(partition, &targets, &eligible, rules); // 3
    let mut change = PartitionChange::none(id);
    if elected.leader() != partition.leader {
        lead(elected, &mut targets, &mut eligible, &mut change); // 4
    }
    if change.leader.is_none() && loses_replica(partition, &targets) {
        change.leader = Some(partition.leader); // 5
    }
    close_elr(elected, &targets, &mut eligible, rules); // 6
    set_members(partition, &targets, &eligible, rules, &mut change); // 6, 7
    if rules.quirks.isr_shrink_raises_leader_epoch && loses_isr_member(partition, &change) {
        change.leader = change.leader.or(Some(partition.leader)); // 8
    }
    if rules.elr_on && rules.last_known == LastKnown::Leader {
        remember_leader(partition, targets.distrusted(), &mut change); // 9
    }
    set_assignment(partition, targets, &mut change); // 10
    change
}

/// Returns whether a reassignment can complete.
///
/// The added replicas must be in the ISR (KAFKA-19975), or all final replicas if there will be
/// fewer than before (KAFKA-15665). As the KIP requires, replicas are removed only if the remaining
/// ISR reaches min ISR.
fn is_reassignment_complete(targets: &Targets, rules: &Rules<'_>) -> bool {
    let Targets { adding, removing, .. } = targets;
    if adding.is_empty() && removing.is_empty() {
        return false;
    }
    let (isr, replicas) = (without(&targets.isr, removing), without(&targets.replicas, removing));
    let awaits_all =
        adding.len() < removing.len() || rules.quirks.reassignment_awaits_all_replicas();
    let mut awaited = replicas.iter().filter(|id| awaits_all || adding.contains(id));
    let is_enough = removing.is_empty() || isr.len() >= rules.min_isr.min(replicas.len());
    !isr.is_empty() && is_enough && awaited.all(|id| isr.contains(id))
}

fn directories_of(replicas: &[BrokerId], targets: &Targets) -> Vec<DirectoryId> {
    let placed = targets.replicas.iter().zip(&targets.directories);
    placed.filter(|(id, _)| replicas.contains(id)).map(|(_, &directory)| directory).collect()
}

fn eligible(partition: &PartitionRegistration, targets: &Targets, rules: &Rules<'_>) -> Eligible {
    let stored =
        Eligible { elr: partition.elr.clone(), last_known: partition.last_known_elr.clone() };
    if !rules.elr_on {
        return stored;
    }
    if targets.isr.len() >= rules.min_isr {
        return Eligible { elr: vec![], last_known: vec![] };
    }
    let candidates = union(&partition.elr, &partition.isr);
    let unclean: Vec<BrokerId> = targets.unclean_shutdown.into_iter().collect();
    let mut elr = without(&without(&candidates, &targets.isr), &unclean);
    let known = union(&candidates, &partition.last_known_elr);
    let mut last_known = without(&without(&known, &targets.isr), &elr);
    last_known.retain(|&id| Some(id) != targets.distrusted());
    if !rules.quirks.removed_replica_stays_in_elr {
        elr.retain(|id| targets.replicas.contains(id));
        last_known.retain(|id| targets.replicas.contains(id));
    }
    Eligible { elr, last_known }
}

fn lead(
    elected: Elected,
    targets: &mut Targets,
    eligible: &mut Eligible,
    change: &mut PartitionChange,
) {
    change.leader = Some(elected.leader());
    match elected {
        Elected::Elr(leader) => {
            targets.isr = vec![leader];
            eligible.elr.retain(|&id| id != leader);
        }
        Elected::LastKnownLeader(leader) | Elected::AnyReplica(leader) => {
            targets.isr = vec![leader];
            change.recovering = Some(true);
        }
        Elected::Isr(_) | Elected::Nobody => {}
    }
}

fn loses_replica(partition: &PartitionRegistration, targets: &Targets) -> bool {
    partition.replicas.iter().any(|id| !targets.replicas.contains(id))
}

fn loses_isr_member(partition: &PartitionRegistration, change: &PartitionChange) -> bool {
    let kept = |id: &BrokerId| change.isr.as_ref().is_none_or(|isr| isr.contains(id));
    !partition.isr.iter().all(kept)
}

fn close_elr(elected: Elected, targets: &Targets, eligible: &mut Eligible, rules: &Rules<'_>) {
    // Once the ISR reaches min ISR, the high watermark advances without the ELR members, which then
    // fall behind it, so the ELR is cleared.
    let at_min_isr = targets.isr.len() >= rules.min_isr && !rules.quirks.elr_outlives_min_isr;
    if elected.is_unclean() || !rules.elr_on || at_min_isr {
        *eligible = Eligible { elr: vec![], last_known: vec![] };
    }
}

fn set_members(
    partition: &PartitionRegistration,
    targets: &Targets,
    eligible: &Eligible,
    rules: &Rules<'_>,
    change: &mut PartitionChange,
) {
    if !same_set(&eligible.elr, &partition.elr) {
        change.elr = Some(eligible.elr.clone());
    }
    let full_set = rules.last_known == LastKnown::FullSet;
    // A new leader writes records that the members of the last known ELR lack, and at ELR feature
    // level 0 nothing else would clear that list.
    let leads_at_level_0 = !rules.elr_on && matches!(change.leader, Some(Some(_)));
    let forgets = full_set || (leads_at_level_0 && !rules.quirks.settings_leave_partitions);
    if forgets && !same_set(&eligible.last_known, &partition.last_known_elr) {
        change.last_known_elr = Some(eligible.last_known.clone());
    }
    // With the ELR feature off, the last ISR member stays in the ISR, as the only record of who may
    // lead. A damaged replica does not, because the others would truncate to its log.
    let storable = rules.elr_on || !targets.isr.is_empty() || targets.distrusted().is_some();
    if storable && !same_set(&targets.isr, &partition.isr) {
        change.isr = Some(targets.isr.clone());
    }
}

fn remember_leader(
    partition: &PartitionRegistration,
    distrusted: Option<BrokerId>,
    change: &mut PartitionChange,
) {
    let is_distrusted = |leader: &BrokerId| Some(*leader) == distrusted;
    match change.leader {
        Some(None) if partition.last_known_elr.is_empty() => {
            let remembered = partition.leader.filter(|leader| !is_distrusted(leader));
            change.last_known_elr = remembered.map(|leader| vec![leader]);
        }
        _ if partition.last_known_elr.iter().any(is_distrusted) => {
            change.last_known_elr = Some(vec![]);
        }
        Some(Some(_)) => change.last_known_elr = Some(vec![]),
        Some(None) | None => {}
    }
}

fn set_assignment(
    partition: &PartitionRegistration,
    targets: Targets,
    change: &mut PartitionChange,
) {
    if change.recovering.is_none() && targets.recovering != partition.recovering {
        change.recovering = Some(targets.recovering);
    }
    let differs = |new: Vec<BrokerId>, old: &[BrokerId]| (new != old).then_some(new);
    change.replicas = differs(targets.replicas, &partition.replicas);
    change.removing = differs(targets.removing, &partition.removing);
    change.adding = differs(targets.adding, &partition.adding);
    if targets.directories != partition.directories {
        change.directories = Some(targets.directories);
    }
}

fn without(ids: &[BrokerId], removed: &[BrokerId]) -> Vec<BrokerId> {
    ids.iter().copied().filter(|id| !removed.contains(id)).collect()
}

fn union(first: &[BrokerId], second: &[BrokerId]) -> Vec<BrokerId> {
    let mut all = first.to_vec();
    all.extend(without(second, first));
    all
}

fn same_set(first: &[BrokerId], second: &[BrokerId]) -> bool {
    first.len() == second.len() && first.iter().all(|id| second.contains(id))
}
