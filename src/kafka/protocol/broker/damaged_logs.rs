//! Logs in which a read found damage: when to notify the controller, and when a log may be deleted
//! and copied again from the leader.
//!
//! A damaged log still holds records that another replica may be unable to read. So it hands its
//! leadership over, but is deleted only while the partition can spare it. Nothing is stored:
//! after a restart the next read finds the damage again.

use std::collections::BTreeSet;

use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerId, LeaderEpoch, TopicPartition};

/// The damaged logs of one shard.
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

    /// The log was deleted.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.logs.remove(&id);
    }

    /// A read found damage. Returns whether that is news.
    pub(crate) fn found(&mut self, id: TopicPartition) -> bool {
        self.logs.insert(id)
    }

    /// The damaged replicas that are in an ISR which can spare them.
    pub(crate) fn spared(&self, metadata: &ClusterMetadata) -> Vec<TopicPartition> {
        let is_spared = |&id: &TopicPartition| {
            metadata.partition(id).is_some_and(|partition| partition.isr.contains(&self.broker))
                && Notice::Damage.can_spare(metadata, id, self.broker)
        };
        self.logs.iter().copied().filter(is_spared).collect()
    }

    /// Whether a log is to be deleted now; its replica last acted in `leader_epoch`. That must be an
    /// earlier epoch: a fetch of the current one could yet bring the emptied replica into the ISR.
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
