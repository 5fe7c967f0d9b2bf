//! Tracks the logs in which a read found damage. Decides when to notify the controller, and when a
//! log may be deleted and replicated again from the leader.
//!
//! A damaged log may hold the only readable copy of some records. Its replica therefore hands over
//! leadership, but the log is deleted only if the partition can do without this replica. This state
//! is not persisted: after a restart, the next read finds the damage again.

use std::collections::BTreeSet;

use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerId, LeaderEpoch, TopicPartition};

/// The damaged logs on one shard (a broker's event-loop thread).
#[derive(Debug)]
pub(crate) struct DamagedLogs {
    broker: BrokerId,
    logs: BTreeSet<TopicPartition>,
}

impl DamagedLogs {
    pub(crate) fn new(broker: BrokerId) -> DamagedLogs {
        DamagedLogs { broker, logs: BTreeSet::new() }
    }

    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.logs.contains(&id)
    }

    /// Forgets the damage of a log that was deleted.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.logs.remove(&id);
    }

    /// Records that a read found damage. Returns whether the log was not yet known to be damaged.
    pub(crate) fn found(&mut self, id: TopicPartition) -> bool {
        self.logs.insert(id)
    }

    /// Returns the partitions whose damaged replica is in the ISR and can safely be removed from
    /// it.
    pub(crate) fn spared(&self, metadata: &ClusterMetadata) -> Vec<TopicPartition> {
        let is_spared = |&id: &TopicPartition| {
            metadata.partition(id).is_some_and(|partition| partition.isr.contains(&self.broker))
                && Notice::Damage.can_spare(metadata, id, self.broker)
        };
        self.logs.iter().copied().filter(is_spared).collect()
    }

    /// Returns whether a damaged log may be deleted now, so that it is replicated again.
    ///
    /// `leader_epoch` is the last epoch in which the replica led or fetched. It must be older than
    /// the current epoch, because a fetch sent in the current epoch could still bring the emptied
    /// replica into the ISR.
    pub(crate) fn may_rebuild(
        &self,
        metadata: &ClusterMetadata,
        id: TopicPartition,
        leader_epoch: Option<LeaderEpoch>,
    ) -> bool {
        let Some(partition) = metadata.partition(id).filter(|_| self.contains(id)) else {
            return false;
        };
        leader_epoch < Some(partition.leader_epoch)
            && !partition.isr.contains(&self.broker)
            && !partition.elr.contains(&self.broker)
            && Notice::Damage.can_spare(metadata, id, self.broker)
    }
}
