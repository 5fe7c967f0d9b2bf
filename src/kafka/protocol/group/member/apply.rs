//! Compares a new assignment with the owned partitions. Source: spec/rebalancing.md 6.2, steps 4
//! and 5.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kafka::protocol::group::GroupPartition;
use crate::kafka::protocol::group::subscription::Assignment;

/// The difference between the owned and the assigned partitions.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// Owned partitions that are revoked or no longer assigned.
    pub(super) stop: Vec<GroupPartition>,
    /// Newly assigned partitions.
    pub(super) start: Vec<GroupPartition>,
    /// The partitions in `stop` that the assignment lists neither as assigned nor as revoked.
    pub(super) violations: Vec<GroupPartition>,
    pub(super) then: Then,
}

/// What to do after applying an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Then {
    /// Wait for the coordinator to start a rebalance.
    Nothing,
    /// Rejoin as soon as everything in `stop` is released.
    JoinWhenReleased,
    /// Other members are revoking, so heartbeat more often to notice the next rebalance.
    PollForNextRound,
    /// Rejoin after this delay.
    JoinAfter(Duration),
}

pub(super) fn compare<'a>(
    owned: impl Iterator<Item = &'a GroupPartition>,
    assignment: &Assignment,
) -> Change {
    let assigned: BTreeSet<&GroupPartition> = assignment.assigned.iter().collect();
    let revoked: BTreeSet<&GroupPartition> = assignment.revoked.iter().flatten().collect();
    let owned: BTreeSet<&GroupPartition> = owned.collect();
    let kept =
        |partition: &GroupPartition| assigned.contains(partition) && !revoked.contains(partition);
    let stop: Vec<_> =
        owned.iter().filter(|&&mine| !kept(mine)).map(|&mine| mine.clone()).collect();
    let start = assigned.iter().filter(|&&new| kept(new) && !owned.contains(new));
    let start = start.map(|&new| new.clone()).collect();
    let violations: Vec<_> = stop.iter().filter(|&mine| !revoked.contains(mine)).cloned().collect();
    let then = if !revoked.is_empty() || !violations.is_empty() {
        Then::JoinWhenReleased
    } else if !assignment.scheduled_rebalance.is_zero() {
        Then::JoinAfter(assignment.scheduled_rebalance)
    } else if assignment.revoked.is_some() {
        Then::PollForNextRound
    } else {
        Then::Nothing
    };
    Change { stop, start, violations, then }
}
