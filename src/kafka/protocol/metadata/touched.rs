//! The metadata delta: which replicas committed records affect, and the inputs for their state
//! machines. Shared by the broker, the simulator and the model checker.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cluster::{ApplyError, ClusterMetadata};
use super::record::Record;
use super::registration::PartitionRegistration;
use super::timeline::Timeline;
use crate::kafka::protocol::partition::{Input, PartitionMetadata, Settings};
use crate::kafka::types::{Compat, FetchPipeline, Offset, ServeFollowers, TopicId, TopicPartition};

/// Applied metadata changes that have not been passed to the replicas yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Touched {
    /// Partitions with a new state.
    pub partitions: BTreeSet<TopicPartition>,
    /// Deleted partitions, each with its last state.
    pub removed: Vec<(TopicPartition, PartitionMetadata)>,
    /// Whether any broker registration changed.
    pub brokers: bool,
    /// Whether any topic's settings may have changed.
    pub settings: bool,
}

impl Touched {
    /// Applies a record and notes what it touches.
    ///
    /// # Errors
    /// As [`ClusterMetadata::apply`].
    pub fn apply(
        &mut self,
        metadata: &mut ClusterMetadata,
        offset: Offset,
        record: &Record,
    ) -> Result<(), ApplyError> {
        self.note(metadata, record);
        metadata.apply(offset, record)
    }

    /// Replaces `metadata` with a later state of the same log, and notes the differences.
    pub(crate) fn replace(&mut self, metadata: &mut ClusterMetadata, snapshot: ClusterMetadata) {
        (self.brokers, self.settings) = (true, true);
        let removed = metadata.partitions().filter(|(id, _)| snapshot.partition(*id).is_none());
        self.removed.extend(removed.map(|(id, last)| (id, last.to_partition_metadata())));
        let changed =
            snapshot.partitions().filter(|&(id, new)| metadata.partition(id) != Some(new));
        self.partitions.extend(changed.map(|(id, _)| id));
        *metadata = snapshot;
    }

    /// Returns whether the changes may affect every replica.
    pub fn all_replicas(&self) -> bool {
        self.brokers || self.settings
    }

    /// Returns the inputs for the replica of `id`, in order.
    ///
    /// A partition's state and its topic's settings come in one input, as of the end of `metadata`:
    /// with either ahead of the other, a leader could commit under a min ISR that the controller no
    /// longer assumes. Under `ackmark.compat = kafka-4.2` they come separately, the partition
    /// first, as in released Kafka (spec/kip966.md 1.2 item 7).
    pub fn inputs(
        &self,
        metadata: &ClusterMetadata,
        id: TopicPartition,
        settings: impl FnOnce() -> Settings,
    ) -> impl Iterator<Item = Input> {
        let peers = self.brokers.then(|| Input::Peers(metadata.peers()));
        let partition = metadata.partition(id).filter(|_| self.partitions.contains(&id));
        let partition = partition.map(PartitionRegistration::to_partition_metadata);
        let settings = self.settings.then(settings);
        let rest = match (partition, settings) {
            (Some(partition), Some(settings)) if is_applied_together(metadata, id.topic) => {
                [Some(Input::MetadataAndSettings(partition, settings)), None]
            }
            (partition, settings) => {
                [partition.map(Input::Metadata), settings.map(Input::Settings)]
            }
        };
        peers.into_iter().chain(rest.into_iter().flatten())
    }

    /// Notes what `record` affects. Call this before the record is applied to `metadata`.
    fn note(&mut self, metadata: &ClusterMetadata, record: &Record) {
        match record {
            Record::RegisterBroker(_)
            | Record::UnregisterBroker { .. }
            | Record::BrokerRegistrationChange(_) => self.brokers = true,
            Record::Partition(id, _) => _ = self.partitions.insert(*id),
            Record::PartitionChange(change) => _ = self.partitions.insert(change.id),
            Record::Config { .. } if Timeline::owns(record) => {}
            // The defaults of topic settings depend on the feature level.
            Record::Config { .. } | Record::FeatureLevel { .. } => self.settings = true,
            Record::ClearElr { .. } => {
                self.partitions.extend(metadata.partitions().map(|(id, _)| id));
            }
            Record::RemoveTopic { id } => {
                let partitions = metadata.partitions();
                let removed = partitions.filter(|(partition, _)| partition.topic == *id);
                self.removed.extend(removed.map(|(id, last)| (id, last.to_partition_metadata())));
            }
            Record::Topic { .. } | Record::ProducerIds { .. } => {}
        }
    }
}

fn is_applied_together(metadata: &ClusterMetadata, topic: TopicId) -> bool {
    let topic = metadata.topic(topic);
    topic.is_none_or(|topic| metadata.topic_config(&topic.name).compat != Some(Compat::Kafka42))
}

impl ClusterMetadata {
    /// Returns the settings for a topic's replicas, from the topic's configuration and the broker's
    /// `lag_time_max` and `fetch_backoff`. `fetch_pipeline` and `serve_followers` are set to
    /// Kafka's behaviour, which the caller may override.
    pub fn partition_settings(
        &self,
        topic: TopicId,
        lag_time_max: Duration,
        fetch_backoff: Duration,
    ) -> Settings {
        let config = self.topic_config(self.topic(topic).map_or("", |topic| &topic.name));
        Settings {
            min_isr: config.min_isr,
            hwm_gate: config.hwm_gate,
            isr_wait: config.isr_wait,
            isr_expand: config.isr_expand,
            produce_under_min_isr: config.produce_under_min_isr,
            fetch_pipeline: FetchPipeline::Classic,
            serve_followers: ServeFollowers::BeforeSync,
            lag_time_max,
            fetch_backoff,
        }
    }
}
