//! Decides when a follower that cannot append, for lack of disk space or file descriptors, asks the
//! controller to remove it from the ISR. The fetch response that it failed to append shows that its
//! leader is alive and ahead of it.
//!
//! Every failed append may trigger a notice, so one that is lost or outdated is repeated. The
//! replica keeps its log, and rejoins the ISR like any follower once it can append again.

use std::collections::BTreeMap;

use super::backoff::Backoff;
use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{BrokerId, MonotonicTime, TopicPartition};

/// The follower replicas on one shard (a broker's event-loop thread) that have failed to append
/// records.
#[derive(Debug)]
pub(crate) struct UnwritableLogs {
    broker: BrokerId,
    logs: BTreeMap<TopicPartition, Backoff>,
}

impl UnwritableLogs {
    pub(crate) fn new(broker: BrokerId) -> UnwritableLogs {
        UnwritableLogs { broker, logs: BTreeMap::new() }
    }

    /// Forgets when a deleted replica may next ask the controller to remove it from the ISR.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.logs.remove(&id);
    }

    /// Handles a follower's failed append. Returns a request that the controller remove the replica
    /// from the ISR, if the partition can do without the replica and the backoff since the last
    /// request has expired.
    pub(crate) fn refused(
        &mut self,
        now: MonotonicTime,
        metadata: &ClusterMetadata,
        id: TopicPartition,
    ) -> Option<IsrProposal> {
        let partition =
            metadata.partition(id).filter(|partition| partition.isr.contains(&self.broker))?;
        let is_useful = partition.leader != Some(self.broker)
            && Notice::Unwritable.can_spare(metadata, id, self.broker);
        (is_useful && self.logs.entry(id).or_insert(Backoff::NONE).admits(now))
            .then(|| Notice::Unwritable.at(partition.leader_epoch, partition.partition_epoch))
    }
}
