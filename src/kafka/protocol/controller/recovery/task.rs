//! One partition under recovery: the logs that replicas have reported, and the choice of a leader.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::protocol::controller::ReplicaLog;
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionRegistration};
use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, UncleanRecovery};

/// How long a proactive recovery collects responses before it elects.
pub(super) const PROACTIVE_WINDOW: Duration = Duration::from_secs(5);

/// Which replicas an unclean recovery waits for before it elects a leader. Later variants wait less
/// and compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::kafka::protocol::controller) enum Mode {
    /// Wait for a report from every replica that may hold acknowledged records.
    Balanced,
    /// Wait for the responses within [`PROACTIVE_WINDOW`], or for the first one after it.
    Proactive,
}

/// One partition under recovery. Invariant: every log in `seen` was reported under `leader_epoch`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Task {
    /// How the topic's `unclean.recovery.strategy` recovers this partition (balanced or proactive),
    /// or `None` if it would not recover it.
    pub(super) by_strategy: Option<Mode>,
    /// The kind of recovery (balanced or proactive) that an operator has asked for with
    /// ElectLeaders, if any.
    pub(super) by_request: Option<Mode>,
    /// When the operator's request times out and is cancelled.
    pub(super) request_deadline: Option<MonotonicTime>,
    /// Leader epoch of the leaderless partition; logs reported under another one do not count.
    pub(super) leader_epoch: LeaderEpoch,
    /// The time at which a proactive recovery stops waiting for more replicas to report their logs.
    pub(super) window_end: MonotonicTime,
    seen: BTreeMap<BrokerId, Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Seen {
    broker_epoch: BrokerEpoch,
    log: ReplicaLog,
}

/// Returns the mode in which `strategy` recovers a leaderless partition, or `None` if it does not
/// recover it.
pub(super) fn by_strategy(
    partition: &PartitionRegistration,
    strategy: UncleanRecovery,
) -> Option<Mode> {
    let clean_candidates_left = !partition.isr.is_empty() || !partition.elr.is_empty();
    match strategy {
        UncleanRecovery::Manual => None,
        UncleanRecovery::Balanced if clean_candidates_left => None,
        UncleanRecovery::Balanced => Some(Mode::Balanced),
        UncleanRecovery::Proactive => Some(Mode::Proactive),
    }
}

/// Returns whether the ISR, the ELR and the last known ELR are all empty, as after the last
/// leader's disk was replaced.
///
/// ELR feature levels 0 and 1 have no rule for this case, so the recovery manager, if enabled,
/// compares the logs at those levels too, except under `compat = kafka-4.2`.
pub(super) fn has_no_candidate(partition: &PartitionRegistration) -> bool {
    partition.isr.is_empty() && partition.elr.is_empty() && partition.last_known_elr.is_empty()
}

impl Task {
    pub(super) fn new(now: MonotonicTime, leader_epoch: LeaderEpoch) -> Task {
        Task {
            by_strategy: None,
            by_request: None,
            request_deadline: None,
            leader_epoch,
            window_end: now.plus(PROACTIVE_WINDOW),
            seen: BTreeMap::new(),
        }
    }

    /// Returns `Proactive` if the topic's strategy or an operator's request calls for it, otherwise
    /// `Balanced` if either calls for that, and otherwise `None`.
    pub(super) fn mode(&self) -> Option<Mode> {
        self.by_strategy.max(self.by_request)
    }

    /// Discards the reported logs after a change of leader epoch.
    pub(super) fn start_over(&mut self, leader_epoch: LeaderEpoch) {
        self.leader_epoch = leader_epoch;
        self.seen.clear();
    }

    /// Records the log that a broker reported under `broker_epoch`.
    pub(super) fn see(&mut self, broker: BrokerId, broker_epoch: BrokerEpoch, log: ReplicaLog) {
        self.seen.insert(broker, Seen { broker_epoch, log });
    }

    /// Returns whether the broker has reported its log under its current broker epoch.
    pub(super) fn knows(&self, broker: BrokerId, metadata: &ClusterMetadata) -> bool {
        let epoch = metadata.broker(broker).map(|registration| registration.epoch);
        self.seen.get(&broker).is_some_and(|seen| Some(seen.broker_epoch) == epoch)
    }

    /// Returns the replica to elect, or `None` while the recovery must wait for more replicas to
    /// report their logs or for a broker to be unfenced.
    pub(super) fn winner(
        &self,
        partition: &PartitionRegistration,
        metadata: &ClusterMetadata,
        now: MonotonicTime,
    ) -> Option<BrokerId> {
        match self.mode()? {
            Mode::Balanced => self.balanced_winner(partition, metadata),
            Mode::Proactive => self.proactive_winner(partition, metadata, now),
        }
    }

    /// Returns the replica with the best log, once every member of the ELR and the last known ELR
    /// (or every replica, if both are empty) has reported its log. Returns `None` until then, and
    /// while the winner's broker is still fenced.
    fn balanced_winner(
        &self,
        partition: &PartitionRegistration,
        metadata: &ClusterMetadata,
    ) -> Option<BrokerId> {
        let mut needed: Vec<BrokerId> =
            partition.elr.iter().chain(&partition.last_known_elr).copied().collect();
        if needed.is_empty() {
            needed.clone_from(&partition.replicas);
        }
        if !needed.iter().all(|&broker| self.knows(broker, metadata)) {
            return None;
        }
        let counts = |broker| needed.contains(&broker) || metadata.is_active(broker);
        let best = self.best(partition, metadata, counts)?;
        // If an ELR member's log ties with the best log, elect the ELR member. Electing a replica
        // outside the ELR would empty the ELR, and a single crash of the new leader could then lose
        // acknowledged records.
        let log = |broker: BrokerId| self.seen.get(&broker).map(|seen| seen.log);
        let eligible = partition
            .elr
            .iter()
            .copied()
            .find(|&member| partition.replicas.contains(&member) && log(member) == log(best));
        Some(eligible.unwrap_or(best)).filter(|&best| metadata.is_active(best))
    }

    fn proactive_winner(
        &self,
        partition: &PartitionRegistration,
        metadata: &ClusterMetadata,
        now: MonotonicTime,
    ) -> Option<BrokerId> {
        let best_active = self.best(partition, metadata, |broker| metadata.is_active(broker));
        if now >= self.window_end {
            return best_active;
        }
        // Elect before the waiting time is over only if every replica has reported its log and the
        // best one is on an active broker.
        let all_known = partition.replicas.iter().all(|&broker| self.knows(broker, metadata));
        best_active.filter(|_| all_known && best_active == self.best(partition, metadata, |_| true))
    }

    /// Returns the replica with the best reported log, among those for which `counts` is true.
    ///
    /// Logs are ranked by leader epoch, then by end offset, then by assignment order. An empty log
    /// that was reset to its leader's log start offset has no epoch, but beats every log that ends
    /// before it.
    fn best(
        &self,
        partition: &PartitionRegistration,
        metadata: &ClusterMetadata,
        counts: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let candidates = partition.replicas.iter().copied().enumerate();
        let known =
            candidates.filter(|&(_, broker)| counts(broker) && self.knows(broker, metadata));
        let logs = known.clone().filter_map(|(_, broker)| Some(self.seen.get(&broker)?.log));
        let empty = logs.filter(|log| log.last_written_leader_epoch.is_none());
        let expired_end = empty.map(|log| log.log_end_offset).max();
        let rank = |&(position, broker): &(usize, BrokerId)| {
            let log = self.seen.get(&broker).map(|seen| seen.log);
            let written = log.map(|log| (log.last_written_leader_epoch, log.log_end_offset));
            (log.map(|log| log.log_end_offset) >= expired_end, written, Reverse(position))
        };
        known.max_by_key(rank).map(|(_, broker)| broker)
    }
}
