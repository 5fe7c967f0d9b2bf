//! Creates, validates and deletes topics.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};

use super::access::Access;
use super::blocking::{Client, ClientError, accepted};
use super::errors::{RETRY_BACKOFF, Reaction, reaction};
use crate::kafka::types::{BrokerId, ErrorCode};
use crate::kafka::wire::{ApiKey, millis};

const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
/// The timeout that a DeleteTopics request gives the controller.
const DELETE_TIMEOUT: Duration = Duration::from_secs(15);

impl Client {
    /// Deletes the topics `names`, and returns the cluster's response, which has a result for each.
    pub(crate) fn delete_topics(
        &mut self,
        names: &[String],
    ) -> Result<DeleteTopicsResponse, ClientError> {
        let topic = |name: &String| {
            DeleteTopicState::default().with_name(Some(TopicName(name.clone().into())))
        };
        let request = DeleteTopicsRequest::default()
            .with_topics(names.iter().map(topic).collect())
            .with_timeout_ms(millis(DELETE_TIMEOUT));
        self.request(DELETE_TOPICS_VERSION, request)
    }

    /// Creates `topics`.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for the first rejected topic; others may have been created. After
    /// any other error, all may have been created.
    pub fn create_topics(&mut self, topics: Vec<CreatableTopic>) -> Result<(), ClientError> {
        let request = CreateTopicsRequest::default().with_topics(topics);
        let answer = self.request(CREATE_TOPICS_VERSION, request)?;
        answer.topics.iter().try_for_each(|topic| {
            let what = format!("create topic {}", topic.name.0);
            accepted(&what, topic.error_code, topic.error_message.as_deref())
        })
    }
}

/// Checks whether the cluster accepts each of the topic settings in `settings`, and returns one
/// error code for each.
///
/// Sends a validate-only CreateTopics request with one topic per setting, named after `name`.
/// Retries for the time `patience` while the cluster has no controller.
///
/// # Errors
/// The last [`ClientError`].
pub fn would_be_created(
    (address, access): (SocketAddr, &Access),
    name: &str,
    settings: &[(String, String)],
    patience: Duration,
) -> Result<Vec<ErrorCode>, ClientError> {
    let topic = |(index, setting)| {
        creatable(&format!("{name}-{index}"), (1, 1), std::slice::from_ref(setting))
    };
    let topics: Vec<CreatableTopic> = settings.iter().enumerate().map(topic).collect();
    let results = validate((address, access), &topics, patience)?;
    Ok(results.iter().map(|result| ErrorCode::from_code(result.error_code)).collect())
}

/// Sends a validate-only CreateTopics request for `topic`, and returns the error code and the
/// message of the response.
pub(crate) fn validate_topic(
    broker: (SocketAddr, &Access),
    topic: CreatableTopic,
    timeout: Duration,
) -> Result<(ErrorCode, Option<String>), ClientError> {
    let result = validate(broker, &[topic], timeout)?.remove(0);
    match ErrorCode::from_code(result.error_code) {
        // Kafka checks the controller mutation quota last, so a throttled topic has passed every
        // other check.
        code if reaction(code) == Reaction::AwaitQuota => Ok((ErrorCode::None, None)),
        code => Ok((code, result.error_message.map(|text| text.to_string()))),
    }
}

/// Returns `topic` with explicit replica assignments: its partitions take the replica lists of
/// `assignment` round-robin. An empty `assignment` leaves `topic` unchanged.
pub(crate) fn assigned(topic: CreatableTopic, assignment: &[Vec<BrokerId>]) -> CreatableTopic {
    if assignment.is_empty() {
        return topic;
    }
    let lists = (0..topic.num_partitions).zip(assignment.iter().cycle());
    let assignments = lists.map(|(partition, replicas)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition)
            .with_broker_ids(replicas.iter().map(|id| id.0.into()).collect())
    });
    topic
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
}

/// Builds a topic for a CreateTopics request. `shape` is the number of partitions and the
/// replication factor.
pub(crate) fn creatable(
    name: &str,
    shape: (i32, i16),
    settings: &[(String, String)],
) -> CreatableTopic {
    let config = |(key, value): &(String, String)| {
        CreatableTopicConfig::default()
            .with_name(key.clone().into())
            .with_value(Some(value.clone().into()))
    };
    CreatableTopic::default()
        .with_name(TopicName(name.to_owned().into()))
        .with_num_partitions(shape.0)
        .with_replication_factor(shape.1)
        .with_configs(settings.iter().map(config).collect())
}

/// Sends a validate-only CreateTopics request and returns one result per topic. Retries for up to
/// `timeout` while the cluster has no controller.
fn validate(
    broker: (SocketAddr, &Access),
    topics: &[CreatableTopic],
    timeout: Duration,
) -> Result<Vec<CreatableTopicResult>, ClientError> {
    let deadline = Instant::now() + timeout;
    loop {
        let results = validate_once(broker, topics, timeout);
        let is_without_controller = match &results {
            Ok(results) => results.iter().any(|result| {
                matches!(
                    reaction(ErrorCode::from_code(result.error_code)),
                    Reaction::Retry | Reaction::RefreshMetadata
                )
            }),
            // Brokers close the connection when they cannot reach the controller.
            Err(error) => matches!(error, ClientError::Broken { .. }),
        };
        if !is_without_controller || Instant::now() >= deadline {
            return results;
        }
        thread::sleep(RETRY_BACKOFF);
    }
}

pub(super) fn validate_once(
    (address, access): (SocketAddr, &Access),
    topics: &[CreatableTopic],
    timeout: Duration,
) -> Result<Vec<CreatableTopicResult>, ClientError> {
    let request = CreateTopicsRequest::default()
        .with_topics(topics.to_vec())
        .with_timeout_ms(millis(timeout))
        .with_validate_only(true);
    let mut client = Client::connect_as(access, &address.to_string(), timeout)?;
    let response = client.request(CREATE_TOPICS_VERSION, request)?;
    let result = |topic: &CreatableTopic| {
        response.topics.iter().find(|result| result.name == topic.name).cloned()
    };
    let results: Option<Vec<_>> = topics.iter().map(result).collect();
    results.ok_or_else(|| client.unexpected(ApiKey::CreateTopics))
}
