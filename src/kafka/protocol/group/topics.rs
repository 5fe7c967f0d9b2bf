//! A group coordinator's view of the cluster's topics. Groups refer to topics by name, and the
//! topic id distinguishes a topic from an earlier one of the same name.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::GroupPartition;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{PartitionId, TopicId};

/// Id and partition count by topic name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topics(pub(super) BTreeMap<Arc<str>, (TopicId, usize)>);

impl Topics {
    pub(crate) fn of(metadata: &ClusterMetadata) -> Topics {
        let topics = metadata.topics();
        Topics(
            topics
                .map(|topic| (topic.name.as_str().into(), (topic.id, topic.partitions.len())))
                .collect(),
        )
    }

    pub(crate) fn is_current(&self, metadata: &ClusterMetadata) -> bool {
        metadata.topics().count() == self.0.len()
            && metadata
                .topics()
                .all(|topic| self.0.get(&*topic.name) == Some(&(topic.id, topic.partitions.len())))
    }

    pub(super) fn id(&self, name: &str) -> Option<TopicId> {
        self.0.get(name).map(|(id, _)| *id)
    }

    pub(super) fn contains(&self, partition: &GroupPartition) -> bool {
        let count = self.0.get(&partition.topic).map_or(0, |(_, count)| *count);
        usize::try_from(partition.partition.0).is_ok_and(|index| index < count)
    }

    pub(super) fn partitions(&self, name: &Arc<str>) -> impl Iterator<Item = GroupPartition> {
        let count = self.0.get(name).map_or(0, |(_, count)| *count);
        let indexes = (0..).map(PartitionId).take(count);
        indexes.map(move |partition| GroupPartition { topic: name.clone(), partition })
    }
}
