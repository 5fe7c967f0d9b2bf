//! What becomes of a log that was written under metadata which a rebuild has superseded.
//!
//! Its leader epochs may mean other records elsewhere, so it must never follow a leader. It may also
//! be the only copy of its records, so it stays in place and stands for election until there is one.

use crate::kafka::protocol::metadata::PartitionRegistration;
use crate::kafka::types::{BrokerId, LeaderEpoch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SupersededLog {
    /// The partition has no leader yet.
    Waits,
    /// It was elected, and is an ordinary log from now on.
    Leads,
    /// Another replica leads, or the partition is not assigned to this broker. The log is set aside.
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

    /// The epoch by which an unclean recovery ranks a log whose last batch has `written`. Where the
    /// cluster's history counts on other replicas, an epoch from outside it must not beat theirs.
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
