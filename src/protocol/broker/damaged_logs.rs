//! Logs in which a read found damage: when to notify the controller, and when a log may be deleted
//! and copied again from the leader.
//!
//! A damaged log still holds records that another replica may be unable to read. So it gives up
//! leadership at once, but is deleted only while the partition can spare it. Nothing is stored:
//! after a restart the next read finds the damage again.

use std::collections::BTreeMap;

use super::backoff::Backoff;
use crate::protocol::controller::Notice;
use crate::protocol::metadata::ClusterMetadata;
use crate::protocol::partition::IsrProposal;
use crate::types::{BrokerId, LeaderEpoch, MonotonicTime, TopicPartition};

/// The damaged logs of one shard.
#[derive(Debug)]
pub(crate) struct DamagedLogs {
    broker: BrokerId,
    logs: BTreeMap<TopicPartition, Backoff>,
}

impl DamagedLogs {
    pub(crate) fn new(broker: BrokerId) -> DamagedLogs {
        DamagedLogs { broker, logs: BTreeMap::new() }
    }

    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.logs.contains_key(&id)
    }

    /// The log was deleted.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.logs.remove(&id);
    }

    /// A read found damage. Returns the notice to send, if another replica could take over.
    pub(crate) fn found(
        &mut self,
        now: MonotonicTime,
        metadata: &ClusterMetadata,
        id: TopicPartition,
    ) -> Option<IsrProposal> {
        let backoff = self.logs.entry(id).or_insert(Backoff::NONE);
        notice(metadata, id, self.broker).filter(|_| backoff.admits(now))
    }

    /// The ISR changes that remove damaged replicas, where the ISR can now spare them.
    pub(crate) fn notices(&self, metadata: &ClusterMetadata) -> Vec<(TopicPartition, IsrProposal)> {
        let spared =
            self.logs.keys().filter(|&&id| Notice::Damage.can_spare(metadata, id, self.broker));
        spared.filter_map(|&id| Some((id, notice(metadata, id, self.broker)?))).collect()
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

fn notice(metadata: &ClusterMetadata, id: TopicPartition, broker: BrokerId) -> Option<IsrProposal> {
    let partition = metadata.partition(id)?;
    let has_company = partition.isr.contains(&broker) && partition.isr.len() > 1;
    has_company.then(|| Notice::Damage.at(partition.leader_epoch, partition.partition_epoch))
}
