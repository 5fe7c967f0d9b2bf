//! Admits a superseded broker: one that acted on metadata which was lost when the controllers were
//! rebuilt from another broker's copy.
//!
//! Invariant: such a broker sets a log aside only once another replica leads with a log that was
//! neither emptied nor set aside. The broker keeps the log until the metadata names another leader
//! (`protocol::broker::SupersededLog`), and the controller makes sure that this leader is real:
//!
//! 1. The broker may register only once every unfenced broker has contacted the controller. Until
//!    then, a leader may exist only in the copy of the metadata that the rebuild started from.
//! 2. A partition that was waiting for the broker elects the replica with the best log. The lost
//!    metadata may have changed its ISR, so its ISR and ELR do not show who has the committed
//!    records. The same applies to a partition whose whole ISR is absent, if the ELR cannot hold
//!    all its members.

use super::Registration;
use super::cluster::Cluster;
use super::election::Election;
use crate::kafka::protocol::metadata::Record;
use crate::kafka::types::{BrokerEpoch, BrokerId, TopicPartition, UncleanRecovery};

impl Registration {
    /// The previous broker epoch with which a broker registers if it has acted on metadata that a
    /// rebuild has lost. No registration has this epoch, so the last shutdown also counts as
    /// unclean.
    pub(crate) const SUPERSEDED: Option<BrokerEpoch> = Some(BrokerEpoch(i64::MAX));

    pub(crate) fn is_superseded(&self) -> bool {
        self.previous_epoch == Registration::SUPERSEDED
    }
}

impl Cluster {
    /// Makes each leaderless partition that has `broker` as a leader candidate elect its next
    /// leader by comparing the logs of all its replicas. Partitions with one replica, and topics
    /// that would rather lose records than wait, are left alone.
    pub(super) fn distrust_partitions_of(&mut self, broker: BrokerId) {
        let waiting = self.partitions_where(|partition| {
            partition.leader.is_none()
                && partition.replicas.len() > 1
                && !partition.is_distrusted()
                && partition.candidates().any(|candidate| candidate == broker)
        });
        self.distrust(waiting);
    }

    /// Makes a partition elect its next leader by comparing all logs, if its ISR is larger than min
    /// ISR and contains only `absent` brokers: those not heard from since a metadata rebuild.
    /// Topics that would rather lose records than wait are left alone.
    ///
    /// Fencing those brokers one by one would leave an arbitrary subset eligible, although another
    /// of them may have run for longer and hold more records.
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

    /// Returns whether the partition's topic would rather lose records than wait for a replica: it
    /// allows unclean elections, or uses the proactive unclean recovery strategy.
    fn prefers_availability(&self, id: TopicPartition) -> bool {
        self.topic_rules(id.topic).is_some_and(|rules| {
            let is_proactive = rules.config.unclean_recovery == UncleanRecovery::Proactive;
            rules.election() == Election::Unclean || (rules.recovery_manager && is_proactive)
        })
    }
}
