//! Decides what happens to a superseded log: a partition's log that was written before the
//! cluster's metadata was rebuilt.
//!
//! The log's leader epochs may denote other records on other replicas, so its replica must never
//! follow a leader. The log may also be the only copy of its records, so it is kept, and its
//! replica can be elected, until the partition has a leader.

use crate::kafka::protocol::metadata::PartitionRegistration;
use crate::kafka::types::{BrokerId, LeaderEpoch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SupersededLog {
    /// The partition has no leader yet, so the log from before the metadata rebuild is kept.
    Waits,
    /// This replica was elected, so its log from before the metadata rebuild is an ordinary log
    /// from now on.
    Leads,
    /// Another replica leads, or the partition is not assigned to this broker. The log from before
    /// the metadata rebuild is set aside.
    Yields,
}

impl SupersededLog {
    pub(crate) fn of(partition: &PartitionRegistration, own: BrokerId) -> SupersededLog {
        match partition.leader {
            Some(leader) if leader == own => SupersededLog::Leads,
            None if partition.replicas.contains(&own) => SupersededLog::Waits,
            _ => SupersededLog::Yields,
        }
    }

    /// Returns the leader epoch by which an unclean recovery ranks a log from before a metadata
    /// rebuild, whose last batch has epoch `written`.
    ///
    /// If the metadata names candidates for leadership and broker `own` is not among them, the
    /// epoch is 0, so that an epoch from before the rebuild cannot outrank theirs.
    pub(crate) fn ranked_epoch(
        partition: &PartitionRegistration,
        own: BrokerId,
        written: LeaderEpoch,
    ) -> LeaderEpoch {
        let has_candidates = partition.candidates().next().is_some();
        let is_candidate = partition.candidates().any(|candidate| candidate == own);
        if has_candidates && !is_candidate { LeaderEpoch(0) } else { written }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICAS: [BrokerId; 2] = [BrokerId(1), BrokerId(2)];

    #[test]
    fn an_assigned_log_yields_only_to_another_leader() {
        use SupersededLog::{Leads, Waits, Yields};
        let mut partition = PartitionRegistration::created(&REPLICAS);
        let fates = |partition: &_| [1, 2, 3].map(|id| SupersededLog::of(partition, BrokerId(id)));
        assert_eq!(fates(&partition), [Leads, Yields, Yields]);
        partition.leader = None;
        assert_eq!(fates(&partition), [Waits, Waits, Yields]);
    }

    #[test]
    fn its_epoch_counts_unless_the_partition_relies_on_others() {
        let mut partition = PartitionRegistration::created(&REPLICAS);
        partition.distrust();
        for (last_known, ranked) in [(&REPLICAS[..], 7), (&REPLICAS[1..], 0), (&[], 7)] {
            partition.last_known_elr = last_known.to_vec();
            let epoch = SupersededLog::ranked_epoch(&partition, REPLICAS[0], LeaderEpoch(7));
            assert_eq!(epoch, LeaderEpoch(ranked));
        }
    }
}
