//! The rules in force for one topic: its settings, the feature level and the departures from the
//! KIP. Topics may differ, because `compat` is taken from the topic, then the cluster, then the
//! controller's settings.

use super::Compat;
use super::cluster::Cluster;
use super::election::Election;
use super::settings::{LastKnown, Quirks, Settings};

use crate::kafka::protocol::metadata::{
    ClusterMetadata, ConfigResource, ELR_FEATURE, PartitionRegistration, TopicConfig, topic_config,
};
use crate::kafka::types::{TopicId, TopicPartition, UncleanRecovery};

/// The level of [`ELR_FEATURE`] from which an unclean recovery compares the replicas' logs to
/// choose a leader.
pub(super) const RECOVERY_LEVEL: i16 = 2;
/// The highest level of [`ELR_FEATURE`] that released Apache Kafka supports.
pub(super) const SHIPPED_LEVEL_MAX: i16 = 1;

#[derive(Clone, Copy, Debug)]
pub(super) struct TopicRules {
    /// The topic's effective configuration.
    pub(super) config: TopicConfig,
    /// Level of [`ELR_FEATURE`] in force.
    pub(super) elr_level: i16,
    /// Whether a partition's last known ELR holds only the last leader, or every replica that left
    /// the ELR after an unclean shutdown.
    pub(super) last_known: LastKnown,
    /// The departures from KIP-966 that apply to the topic.
    pub(super) quirks: Quirks,
    /// Whether the unclean recovery manager compares the replicas' logs before an unclean election.
    pub(super) recovery_manager: bool,
}

impl TopicRules {
    pub(super) fn of(settings: &Settings, metadata: &ClusterMetadata, topic: &str) -> TopicRules {
        let config = metadata.topic_config(topic);
        let level = metadata.feature(ELR_FEATURE);
        let elr_level = match config.compat {
            Some(Compat::Kafka42) => level.min(SHIPPED_LEVEL_MAX),
            Some(Compat::Kip) | None => level,
        };
        TopicRules {
            elr_level,
            last_known: match elr_level {
                0 => settings.last_known_when_off,
                1 => LastKnown::Leader,
                _ => LastKnown::FullSet,
            },
            quirks: quirks(settings, config.compat),
            recovery_manager: settings.unclean_recovery_manager && elr_level >= RECOVERY_LEVEL,
            config,
        }
    }

    /// Returns the rules for electing a leader of `partition`. If its ISR was emptied because of a
    /// metadata rebuild, and not because replicas failed, all logs must be compared first, whatever
    /// the settings say.
    pub(super) fn electing(mut self, partition: &PartitionRegistration) -> TopicRules {
        if partition.is_distrusted() {
            if !self.recovery_manager || self.config.unclean_recovery != UncleanRecovery::Manual {
                self.config.unclean_recovery = UncleanRecovery::Balanced;
            }
            self.recovery_manager = true;
        }
        self
    }

    /// Returns the kind of election that the controller holds on its own initiative. With the
    /// recovery manager this is never an unclean one, because the manager compares the logs first.
    pub(super) fn election(&self) -> Election {
        if self.config.unclean_election && !self.recovery_manager {
            Election::Unclean
        } else {
            Election::Online
        }
    }
}

impl Cluster {
    /// Returns the rules in force for a topic, or `None` if the topic is unknown.
    pub(super) fn topic_rules(&self, topic: TopicId) -> Option<TopicRules> {
        let name = &self.metadata.topic(topic)?.name;
        Some(TopicRules::of(&self.settings, &self.metadata, name))
    }

    /// Returns the rules for electing a leader of partition `id`; see [`TopicRules::electing`].
    pub(super) fn election_rules(&self, id: TopicPartition) -> Option<TopicRules> {
        Some(self.topic_rules(id.topic)?.electing(self.metadata.partition(id)?))
    }

    /// Returns the departures from KIP-966 that the cluster-wide `compat` value selects.
    pub(super) fn cluster_quirks(&self) -> Quirks {
        let value = self.metadata.config(&ConfigResource::Cluster, topic_config::COMPAT);
        quirks(&self.settings, value.and_then(topic_config::compat))
    }
}

/// Returns the departures from KIP-966 for `compat`, or those of the controller's settings if
/// `compat` is not set.
fn quirks(settings: &Settings, compat: Option<Compat>) -> Quirks {
    compat.map_or(settings.quirks, |compat| Quirks {
        last_known_leader_may_be_fenced: settings.quirks.last_known_leader_may_be_fenced,
        isr_shrink_raises_leader_epoch: settings.quirks.isr_shrink_raises_leader_epoch,
        ..Quirks::of(compat)
    })
}
