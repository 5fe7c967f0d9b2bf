//! Followers that cannot append, for lack of space or files: when to ask the controller to do
//! without them. The response that they refuse shows that their leader is alive and ahead of them.
//!
//! Every refusal is an occasion, so a notice that is lost or outdated is repeated. The replica keeps
//! its log, and rejoins the ISR like any follower once it can append again.

use std::collections::BTreeMap;

use super::backoff::Backoff;
use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{BrokerId, MonotonicTime, TopicPartition};

/// The replicas of one shard that have refused records.
#[derive(Debug)]
pub(crate) struct UnwritableLogs {
    broker: BrokerId,
    logs: BTreeMap<TopicPartition, Backoff>,
}

impl UnwritableLogs {
    pub(crate) fn new(broker: BrokerId) -> UnwritableLogs {
        UnwritableLogs { broker, logs: BTreeMap::new() }
    }

    /// The replica was deleted.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.logs.remove(&id);
    }

    /// Returns the notice to send, if the controller could act on it.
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
