//! Admits a broker whose metadata a rebuild of the controllers has superseded.
//!
//! The invariant: such a broker sets a log aside only once another replica leads with a log that was
//! neither emptied nor set aside. The broker keeps the log until the metadata names another leader
//! (`protocol::broker::SupersededLog`), and the controller makes that name reliable:
//!
//! 1. The broker registers only once every unfenced broker has been heard. Until then a leader may be
//!    just a name in the copy that the rebuild began with.
//! 2. A partition that has waited for the broker elects the best of all its logs. The lost changes may
//!    have moved its ISR, so its lists do not say who has the committed records. The same goes
//!    for a partition whose whole ISR is absent, if the ELR cannot hold all its members.

use super::Registration;
use super::cluster::Cluster;
use super::election::Election;
use crate::kafka::protocol::metadata::Record;
use crate::kafka::types::{BrokerEpoch, BrokerId, TopicPartition, UncleanRecovery};

impl Registration {
    /// The previous epoch that a superseded broker sends. No registration has this epoch, so the last
    /// shutdown also counts as unclean.
    pub(crate) const SUPERSEDED: Option<BrokerEpoch> = Some(BrokerEpoch(i64::MAX));

    pub(crate) fn is_superseded(&self) -> bool {
        self.previous_epoch == Registration::SUPERSEDED
    }
}

impl Cluster {
    /// Has the leaderless partitions that count on `broker` compare the logs of all their replicas.
    pub(super) fn distrust_partitions_of(&mut self, broker: BrokerId) {
        let waiting = self.partitions_where(|partition| {
            partition.leader.is_none()
                && partition.replicas.len() > 1
                && !partition.is_distrusted()
                && partition.candidates().any(|candidate| candidate == broker)
        });
        self.distrust(waiting);
    }

    /// The same for the partitions whose ISR has only `absent` brokers, and more than min ISR. Fencing
    /// them in turn would leave an arbitrary part eligible, although another may have run for longer.
    pub(super) fn distrust_partitions_on(&mut self, absent: &[BrokerId]) {
        let mut abandoned = self.partitions_where(|partition| {
            partition.isr.iter().all(|member| absent.contains(member))
        });
        abandoned.retain(|&id| {
            let known = self.metadata.partition(id).zip(self.topic_rules(id.topic));
            known.is_some_and(|(partition, rules)| partition.isr.len() > rules.config.min_isr)
        });
        self.distrust(abandoned);
    }

    fn distrust(&mut self, partitions: Vec<TopicPartition>) {
        for id in partitions {
            if self.prefers_availability(id) {
                continue;
            }
            let Some(mut partition) = self.metadata.partition(id).cloned() else { continue };
            partition.distrust();
            partition.partition_epoch.0 += 1;
            self.write(Record::Partition(id, partition));
        }
    }

    /// Whether the topic would rather lose records than wait for a replica.
    fn prefers_availability(&self, id: TopicPartition) -> bool {
        self.topic_rules(id.topic).is_some_and(|rules| {
            let is_proactive = rules.config.unclean_recovery == UncleanRecovery::Proactive;
            rules.election() == Election::Unclean || (rules.recovery_manager && is_proactive)
        })
    }
}
