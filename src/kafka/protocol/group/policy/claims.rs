//! Resolves the members' claims of partition ownership in JoinGroup. Source: spec/rebalancing.md
//! 5.1.

use crate::kafka::protocol::group::subscription::Subscription;
use crate::kafka::protocol::group::{Generation, GroupPartition};
use crate::kafka::types::PartitionId;

/// The ownership of one partition. Members are numbered in order of their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// No member claims the partition.
    Nobody,
    /// This member owns the partition. Any other claims are from older generations.
    Valid(usize),
    /// Several members claim the partition with the same generation, so none keeps it.
    Contested,
}

/// The claims of one rebalance.
#[derive(Debug)]
pub(super) struct Claims {
    /// The outcome for each partition.
    pub(super) outcomes: Vec<Claim>,
    /// For each member, the indexes of the partitions that it claims, ascending and without
    /// duplicates.
    pub(super) by_member: Vec<Vec<usize>>,
    /// For each member, the partitions that it claims but that no longer exist.
    pub(super) gone: Vec<Vec<GroupPartition>>,
}

impl Claims {
    /// Decides who owns each partition. `members` must be sorted by id and `partitions` ascending.
    pub(super) fn resolve(partitions: &[GroupPartition], members: &[&Subscription]) -> Claims {
        let mut best = vec![(None, Claim::Nobody); partitions.len()];
        let mut by_member = Vec::with_capacity(members.len());
        let mut gone = Vec::with_capacity(members.len());
        for (member, subscription) in members.iter().enumerate() {
            let (claimed, lost) = known(partitions, &subscription.owned);
            for &partition in &claimed {
                claim(&mut best[partition], member, subscription.generation);
            }
            by_member.push(claimed);
            gone.push(lost);
        }
        let outcomes = best.into_iter().map(|(_, outcome)| outcome).collect();
        Claims { outcomes, by_member, gone }
    }

    /// Returns the owner of each partition.
    pub(super) fn valid(&self) -> Vec<Option<usize>> {
        let valid = |outcome: &Claim| match outcome {
            Claim::Valid(member) => Some(*member),
            Claim::Nobody | Claim::Contested => None,
        };
        self.outcomes.iter().map(valid).collect()
    }

    /// Returns whether the member claims no partition.
    pub(super) fn is_idle(&self, member: usize) -> bool {
        self.by_member[member].is_empty() && self.gone[member].is_empty()
    }
}

/// Returns the sorted, distinct indexes in `partitions` of the `owned` partitions, and the owned
/// partitions that are not in that list.
fn known(
    partitions: &[GroupPartition],
    owned: &[GroupPartition],
) -> (Vec<usize>, Vec<GroupPartition>) {
    let mut claimed = Vec::with_capacity(owned.len());
    let mut gone = Vec::new();
    let mut found = (0, PartitionId(0));
    for partition in owned {
        match position(partitions, partition, found) {
            Some(position) => {
                found = (position, partition.partition);
                claimed.push(position);
            }
            None => gone.push(partition.clone()),
        }
    }
    claimed.sort_unstable();
    claimed.dedup();
    gone.sort_unstable();
    gone.dedup();
    (claimed, gone)
}

/// Returns the index of `partition`. A topic's partitions are contiguous, so it is first guessed
/// from the previous match `found`; binary search is the fallback.
fn position(
    partitions: &[GroupPartition],
    partition: &GroupPartition,
    (found, number): (usize, PartitionId),
) -> Option<usize> {
    let apart = i64::from(partition.partition.0) - i64::from(number.0);
    let near = isize::try_from(apart).ok().and_then(|apart| found.checked_add_signed(apart));
    let near = near.filter(|&near| partitions.get(near) == Some(partition));
    near.or_else(|| partitions.binary_search(partition).ok())
}

/// Merges a member's claim into the best claim so far. The newest generation wins, and a claim
/// without a generation counts as the oldest.
fn claim(best: &mut (Option<Generation>, Claim), member: usize, generation: Option<Generation>) {
    match best.1 {
        Claim::Valid(_) | Claim::Contested if generation < best.0 => {}
        Claim::Valid(_) | Claim::Contested if generation == best.0 => best.1 = Claim::Contested,
        Claim::Nobody | Claim::Valid(_) | Claim::Contested => {
            *best = (generation, Claim::Valid(member));
        }
    }
}
