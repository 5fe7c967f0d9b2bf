//! Handles CreateTopics and DeleteTopics.

use std::collections::BTreeMap;

use super::placement::{Assignment, PARTITION_COUNT_MAX, assignment, new_partition};
use super::{
    Controller, CreateTopics, CreatedTopic, DeletedTopic, NewTopic, Refusal, TopicSelector,
};
use crate::kafka::protocol::metadata::{ConfigResource, Record, topic_config};
use crate::kafka::types::{ErrorCode, PartitionId, TopicId, TopicPartition};

/// The maximum length of a topic name, in characters, as in Kafka.
const NAME_LENGTH_MAX: usize = 249;
/// The maximum number of partitions that one request may create, summed over its topics.
const REQUEST_PARTITIONS_MAX: i32 = 1 << 18;

impl Controller {
    pub(super) fn create_topics(
        &mut self,
        request: CreateTopics,
    ) -> Vec<(String, Result<CreatedTopic, Refusal>)> {
        let mut mentions: BTreeMap<String, usize> = BTreeMap::new();
        for topic in &request.topics {
            *mentions.entry(topic.name.clone()).or_default() += 1;
        }
        let mut partitions: i32 = 0;
        let create = |topic: NewTopic| {
            let count = topic.partition_count.unwrap_or(1).clamp(1, PARTITION_COUNT_MAX);
            partitions = partitions.saturating_add(count);
            let outcome = if mentions[&topic.name] > 1 {
                Err(refuse(ErrorCode::InvalidRequest, "the request names this topic twice"))
            } else if partitions > REQUEST_PARTITIONS_MAX {
                let message =
                    format!("one request may create at most {REQUEST_PARTITIONS_MAX} partitions");
                Err(Refusal::new(ErrorCode::PolicyViolation, message))
            } else {
                self.create_topic(&topic, request.validate_only)
            };
            (topic.name, outcome)
        };
        request.topics.into_iter().map(create).collect()
    }

    fn create_topic(
        &mut self,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, Refusal> {
        check_name(&topic.name)?;
        if self.cluster.metadata.topic_id(&topic.name).is_some() {
            let message = format!("topic {} exists already", topic.name);
            return Err(Refusal::new(ErrorCode::TopicAlreadyExists, message));
        }
        check_configs(&topic.configs)?;
        let assignment = assignment(&self.cluster.metadata, topic)?;
        self.check_resources(assignment.iter().flatten())?;
        let created = CreatedTopic {
            id: topic.id,
            partition_count: assignment.len(),
            replication_factor: assignment.first().map_or(0, Vec::len),
        };
        if !validate_only {
            self.write_topic(topic, assignment);
        }
        Ok(created)
    }

    fn write_topic(&mut self, topic: &NewTopic, assignment: Assignment) {
        self.cluster.write(Record::Topic { name: topic.name.clone(), id: topic.id });
        for (name, value) in &topic.configs {
            self.cluster.write(Record::Config {
                resource: ConfigResource::Topic(topic.name.clone()),
                name: name.clone(),
                value: value.clone(),
            });
        }
        for (partition, replicas) in (0..).zip(assignment) {
            let id = TopicPartition { topic: topic.id, partition: PartitionId(partition) };
            let partition = new_partition(&self.cluster.metadata, &replicas);
            self.cluster.write(Record::Partition(id, partition));
        }
    }

    pub(super) fn delete_topics(
        &mut self,
        topics: Vec<TopicSelector>,
    ) -> Vec<(TopicSelector, Result<DeletedTopic, ErrorCode>)> {
        let delete = |selector| {
            let outcome = self.delete_topic(&selector);
            (selector, outcome)
        };
        topics.into_iter().map(delete).collect()
    }

    fn delete_topic(&mut self, selector: &TopicSelector) -> Result<DeletedTopic, ErrorCode> {
        let id: TopicId = match selector {
            TopicSelector::Name(name) => {
                self.cluster.metadata.topic_id(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
            }
            TopicSelector::Id(id) => *id,
        };
        let topic = self.cluster.metadata.topic(id).ok_or(ErrorCode::UnknownTopicId)?;
        let name = topic.name.clone();
        self.cluster.write(Record::RemoveTopic { id });
        Ok(DeletedTopic { name, id })
    }
}

fn refuse(error: ErrorCode, message: &str) -> Refusal {
    Refusal::new(error, message)
}

/// Internal topic names, whose logs could be confused with the system's own. The offsets topic is
/// not reserved: the first broker that needs it creates it like any other.
const RESERVED_NAMES: [&str; 2] = ["__cluster_metadata", "__transaction_state"];

impl NewTopic {
    /// Returns whether a topic could have this name.
    pub(crate) fn is_legal_name(name: &str) -> bool {
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let fits = (1..=NAME_LENGTH_MAX).contains(&name.len()) && name.chars().all(allowed);
        fits && name != "." && name != ".."
    }
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if RESERVED_NAMES.contains(&name) {
        let message = format!("topic name {name:?}: reserved for an internal topic");
        return Err(Refusal::new(ErrorCode::InvalidTopic, message));
    }
    if NewTopic::is_legal_name(name) {
        return Ok(());
    }
    let message = format!(
        "topic name {name:?}: must be 1 to {NAME_LENGTH_MAX} of a-z A-Z 0-9 . _ - and neither . nor .."
    );
    Err(Refusal::new(ErrorCode::InvalidTopic, message))
}

fn check_configs(configs: &[(String, Option<String>)]) -> Result<(), Refusal> {
    for (key, value) in configs {
        let valid = match value {
            Some(value) => topic_config::validate(key, value),
            None => topic_config::validate_key(key),
        };
        valid.map_err(|error| Refusal::new(ErrorCode::InvalidConfig, error.to_string()))?;
    }
    Ok(())
}
