//! Handles IncrementalAlterConfigs and UpdateFeatures. The `reissue` module applies their effect to
//! partitions.
//!
//! Source: spec/kip966.md 2.7.

use super::cluster::Cluster;
use super::election::Election;
use super::partition_change::Targets;
use super::registration::supports;
use super::topic_rules::SHIPPED_LEVEL_MAX;
use super::{
    AlterConfigs, Compat, Controller, FeatureUpdate, LevelChange, Refusal, ResourceChanges,
    UpdateFeatures,
};
use crate::kafka::protocol::metadata::{
    ClusterMetadata, ConfigError, ConfigResource, ELR_FEATURE, FeatureRange, METADATA_VERSION,
    METADATA_VERSION_FEATURE, Record, log_policy, supported_features, topic_config,
};
use crate::kafka::types::{ErrorCode, TopicId, TopicPartition};

impl Controller {
    pub(super) fn update_features(
        &mut self,
        request: UpdateFeatures,
    ) -> Result<Vec<String>, Refusal> {
        let UpdateFeatures { updates, validate_only } = request;
        for (index, update) in updates.iter().enumerate() {
            let is_repeated = updates[..index].iter().any(|before| before.name == update.name);
            let allowed = match is_repeated {
                true => Err("the request names this feature twice".to_owned()),
                false => check_feature(&self.cluster.metadata, update),
            };
            allowed.map_err(|problem| {
                let message = format!("feature {} = {}: {problem}", update.name, update.level);
                Refusal::new(ErrorCode::InvalidUpdateVersion, message)
            })?;
        }
        if !validate_only {
            let topics = self.cluster.topics_of(&ConfigResource::Cluster);
            self.cluster.change_rules(topics, |cluster| {
                updates.iter().for_each(|update| cluster.set_feature(update));
            });
        }
        Ok(updates.into_iter().map(|update| update.name).collect())
    }

    pub(super) fn alter_configs(
        &mut self,
        request: AlterConfigs,
    ) -> Vec<(ConfigResource, Result<(), Refusal>)> {
        let named: Vec<ConfigResource> =
            request.resources.iter().map(|changes| changes.resource.clone()).collect();
        let alter = |changes: ResourceChanges| {
            let repeated = named.iter().filter(|&name| *name == changes.resource).count() > 1;
            let outcome = if repeated {
                Err(Refusal::new(
                    ErrorCode::InvalidRequest,
                    "the request names this resource twice",
                ))
            } else {
                self.alter_resource(&changes, request.validate_only)
            };
            (changes.resource, outcome)
        };
        request.resources.into_iter().map(alter).collect()
    }

    fn alter_resource(
        &mut self,
        changes: &ResourceChanges,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        if let ConfigResource::Topic(name) = &changes.resource
            && self.cluster.metadata.topic_id(name).is_none()
        {
            let message = format!("topic {name} does not exist");
            return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        for (key, value) in &changes.changes {
            check_change(&self.cluster, &changes.resource, key, value.as_deref())
                .map_err(|error| Refusal::new(ErrorCode::InvalidConfig, error.to_string()))?;
        }
        if validate_only {
            return Ok(());
        }
        self.cluster.change_rules(self.cluster.topics_of(&changes.resource), |cluster| {
            for (key, value) in &changes.changes {
                cluster.set_config(&changes.resource, key, value.as_deref());
            }
        });
        Ok(())
    }
}

impl Cluster {
    /// Writes the bootstrap feature levels into an empty metadata log.
    pub(super) fn finalize_first_features(&mut self) {
        if self.metadata.feature(METADATA_VERSION_FEATURE) > 0 {
            return;
        }
        self.write_feature(METADATA_VERSION_FEATURE, METADATA_VERSION);
        if self.settings.compat != Compat::Kip {
            self.write_cluster_config(topic_config::COMPAT, self.settings.compat.name());
        }
        if self.settings.elr_level > 0 {
            self.write_feature(ELR_FEATURE, self.settings.elr_level);
            self.require_cluster_min_isr();
        }
    }

    fn write_feature(&mut self, name: &str, level: i16) {
        self.write(Record::FeatureLevel { name: name.to_owned(), level });
    }

    /// Writes a cluster-wide min ISR of 1 if none is set. With the ELR enabled, that value must be
    /// in the metadata log, not in a node's file.
    fn require_cluster_min_isr(&mut self) {
        if self.metadata.config(&ConfigResource::Cluster, topic_config::MIN_ISR).is_none() {
            self.write_cluster_config(topic_config::MIN_ISR, "1");
        }
    }

    fn write_cluster_config(&mut self, key: &str, value: &str) {
        self.write(Record::Config {
            resource: ConfigResource::Cluster,
            name: key.to_owned(),
            value: Some(value.to_owned()),
        });
    }

    fn set_feature(&mut self, update: &FeatureUpdate) {
        let FeatureUpdate { name, level, .. } = update;
        if self.metadata.feature(name) != *level {
            self.write_feature(name, *level);
        }
        if name == ELR_FEATURE && *level > 0 {
            self.require_cluster_min_isr();
        }
    }

    /// Sets or removes one configuration value. As in Kafka, an unchanged topic value writes no
    /// record, but a cluster value always does.
    fn set_config(&mut self, resource: &ConfigResource, key: &str, value: Option<&str>) {
        let unchanged = self.metadata.config(resource, key) == value;
        if unchanged && *resource != ConfigResource::Cluster {
            return;
        }
        self.write(Record::Config {
            resource: resource.clone(),
            name: key.to_owned(),
            value: value.map(str::to_owned),
        });
        if key == topic_config::MIN_ISR && self.elr_on() {
            self.min_isr_changed(resource);
        }
        if key == topic_config::COMPAT {
            self.compat_changed(resource);
        }
    }

    /// Clears the ELRs after `min.insync.replicas` was written for `resource`, but only in topics
    /// that follow Kafka 4.2. In topics that follow KIP-966, `change_rules` clears an ELR only if
    /// the ISR has reached the new min ISR.
    fn min_isr_changed(&mut self, resource: &ConfigResource) {
        let topics = self.topics_of(resource);
        let clears = |topic: &TopicId| {
            self.topic_rules(*topic).is_some_and(|rules| rules.quirks.min_isr_change_clears_elr)
        };
        let all = *resource == ConfigResource::Cluster
            && self.cluster_quirks().min_isr_change_clears_elr
            && topics.iter().all(clears);
        if all {
            return self.write(Record::ClearElr { topic: None });
        }
        let cleared: Vec<TopicId> = topics.into_iter().filter(clears).collect();
        for topic in cleared {
            let name = self.metadata.topic(topic).map(|topic| topic.name.clone());
            self.write(Record::ClearElr { topic: name });
        }
    }

    fn topics_of(&self, resource: &ConfigResource) -> Vec<TopicId> {
        match resource {
            ConfigResource::Topic(name) => self.metadata.topic_id(name).into_iter().collect(),
            ConfigResource::Cluster => self.metadata.topics().map(|topic| topic.id).collect(),
            ConfigResource::Broker(_) => vec![],
        }
    }

    /// Re-evaluates each affected partition after `ackmark.compat` has switched between KIP-966's
    /// and Kafka 4.2's rules, to remove state that the new rules forbid.
    fn compat_changed(&mut self, resource: &ConfigResource) {
        for topic in self.topics_of(resource) {
            for id in self.partitions_of(topic) {
                let Some(partition) = self.metadata.partition(id) else { continue };
                let targets = Targets::of(partition, Election::Online);
                self.change_partition(id, targets, None);
            }
        }
    }

    pub(super) fn partitions_of(&self, topic: TopicId) -> Vec<TopicPartition> {
        let topic = self.metadata.topic(topic).into_iter();
        let ids = topic.flat_map(|known| known.partitions.keys().map(|&id| (known.id, id)));
        ids.map(|(topic, partition)| TopicPartition { topic, partition }).collect()
    }
}

/// Validates a feature update, with the checks in the same order as in Kafka.
fn check_feature(metadata: &ClusterMetadata, update: &FeatureUpdate) -> Result<(), String> {
    let FeatureUpdate { name, level, change } = update;
    let known = supported_features();
    let Some(range) = known.iter().find(|feature| feature.name == *name) else {
        return Err(format!("no such feature; there are {}", names(&known)));
    };
    if !(range.min..=range.max).contains(level) {
        return Err(format!("must be {} to {}", range.min, range.max));
    }
    let compat = metadata.config(&ConfigResource::Cluster, topic_config::COMPAT);
    let is_shipped = compat == Some(Compat::Kafka42.name()) && name == ELR_FEATURE;
    if is_shipped && *level > SHIPPED_LEVEL_MAX {
        let key = topic_config::COMPAT;
        return Err(format!("must be 0 to {SHIPPED_LEVEL_MAX} under {key} = kafka-4.2"));
    }
    let mut brokers = metadata.brokers();
    if let Some(broker) = brokers.find(|broker| !supports(&broker.features, name, *level)) {
        return Err(format!("broker {} does not support it", broker.id));
    }
    let now = metadata.feature(name);
    match change {
        LevelChange::Upgrade if *level < now => {
            Err(format!("the current level is {now}, and only a downgrade can lower it"))
        }
        LevelChange::Downgrade if *level > now => {
            Err(format!("the current level is {now}, and only an upgrade can raise it"))
        }
        LevelChange::Upgrade | LevelChange::Downgrade => Ok(()),
    }
}

fn check_change(
    cluster: &Cluster,
    resource: &ConfigResource,
    key: &str,
    value: Option<&str>,
) -> Result<(), ConfigError> {
    // Accept the deletion of a key that was never set, because Kafka's tools do that, for example
    // with throttles after a reassignment.
    let is_there = cluster.metadata.config(resource, key).is_some();
    if value.is_none() && !is_there && *resource != ConfigResource::Cluster {
        return Ok(());
    }
    if let ConfigResource::Broker(broker) = *resource {
        return Err(ConfigError::PerBroker { broker });
    }
    let Some(value) = value else {
        let required = *resource == ConfigResource::Cluster && key == topic_config::MIN_ISR;
        if required && cluster.elr_on() {
            return Err(ConfigError::Required { key: topic_config::MIN_ISR });
        }
        return topic_config::validate_key(key);
    };
    if let ConfigResource::Topic(name) = resource {
        log_policy::check_fixed(name, key, value)?;
    }
    topic_config::validate(key, value)
}

fn names(features: &[FeatureRange]) -> String {
    let names: Vec<&str> = features.iter().map(|feature| feature.name.as_str()).collect();
    names.join(", ")
}
