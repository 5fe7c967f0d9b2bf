//! Converts admin requests and responses between wire and controller types: elections,
//! reassignments and configs.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::kafka::protocol::controller::{
    AlterConfigs, ElectLeaders, ElectionKind, PartitionName, Reassignment, Refusal, ResourceChanges,
};
use crate::kafka::protocol::metadata::ConfigResource;
use crate::kafka::types::{BrokerId, ErrorCode, PartitionId};
use crate::kafka::wire::config_numbers::{BROKER, TOPIC};
use crate::kafka::wire::{
    ElectLeadersOutcome, ElectLeadersRequest, ElectLeadersResponse, ElectLeadersTopicResponse,
};

/// The code of IncrementalAlterConfigs' operation that sets a value. `DELETE` is the one that
/// removes it.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Converts an ElectLeaders request for the state machine.
///
/// # Errors
/// The error response, if the election type is unknown or the desired leaders do not match the
/// partitions.
pub(super) fn elect_leaders(
    request: ElectLeadersRequest,
) -> Result<ElectLeaders, ElectLeadersResponse> {
    let (mut names, mut leaders) = (Vec::new(), Vec::new());
    for topic in request.topics.iter().flatten() {
        let wanted = topic.desired_leaders.as_deref().unwrap_or_default();
        if !wanted.is_empty() && wanted.len() != topic.partitions.len() {
            return Err(invalid_election());
        }
        leaders.extend(wanted.iter().copied().map(Some));
        leaders.resize(leaders.len() + topic.partitions.len() - wanted.len(), None);
        let name = |&partition| PartitionName { topic: topic.name.to_string(), partition };
        names.extend(topic.partitions.iter().map(name));
    }
    let leaders: Option<Vec<BrokerId>> = leaders.into_iter().collect();
    let kind = match (request.election_type, leaders) {
        (0, _) => ElectionKind::Preferred,
        (1, _) => ElectionKind::Unclean,
        (2, _) => ElectionKind::LongestLogBalanced,
        (3, _) => ElectionKind::LongestLogProactive,
        (4, Some(leaders)) if request.topics.is_some() => ElectionKind::Designated(leaders),
        (_, _) => return Err(invalid_election()),
    };
    Ok(ElectLeaders { kind, partitions: request.topics.map(|_| names) })
}

/// Returns the error response to a DeleteTopics request in which a topic has both a name and an id,
/// or neither. Nothing is deleted then, because the name may belong to a newer topic than the id
/// does.
pub(super) fn ambiguous_deletion(request: &DeleteTopicsRequest) -> Option<DeleteTopicsResponse> {
    let results = request.topics.iter().map(|topic| {
        let error = match topic.name.is_some() == topic.topic_id.is_nil() {
            true => ErrorCode::OperationNotAttempted,
            false => ErrorCode::InvalidRequest,
        };
        DeletableTopicResult::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_error_code(error.code())
            .with_error_message(Some("every topic must have either a name or an id".into()))
    });
    let results: Vec<_> = results.collect();
    let is_refused =
        results.iter().any(|result| result.error_code == ErrorCode::InvalidRequest.code());
    is_refused.then(|| DeleteTopicsResponse::default().with_responses(results))
}

fn invalid_election() -> ElectLeadersResponse {
    ElectLeadersResponse { error: ErrorCode::InvalidRequest, topics: vec![] }
}

pub(super) fn leaders_elected(
    outcomes: Vec<(PartitionName, Result<(), Refusal>)>,
) -> ElectLeadersResponse {
    let topics = by_topic(outcomes, |partition, error, message| ElectLeadersOutcome {
        partition,
        error,
        message,
    });
    let topics =
        topics.into_iter().map(|(name, partitions)| ElectLeadersTopicResponse { name, partitions });
    ElectLeadersResponse { error: ErrorCode::None, topics: topics.collect() }
}

/// Groups consecutive outcomes by topic, as responses list them.
fn by_topic<T>(
    outcomes: Vec<(PartitionName, Result<(), Refusal>)>,
    entry: impl Fn(PartitionId, ErrorCode, Option<StrBytes>) -> T,
) -> Vec<(StrBytes, Vec<T>)> {
    let mut topics: Vec<(StrBytes, Vec<T>)> = Vec::new();
    for (PartitionName { topic, partition }, outcome) in outcomes {
        let (error, message) = error_and_message(outcome);
        let outcome = entry(partition, error, message);
        match topics.last_mut().filter(|(last, _)| last.as_str() == topic) {
            Some((_, partitions)) => partitions.push(outcome),
            None => topics.push((StrBytes::from_string(topic), vec![outcome])),
        }
    }
    topics
}

pub(super) fn reassignments(request: AlterPartitionReassignmentsRequest) -> Vec<Reassignment> {
    let of_topic = |topic: ReassignableTopic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| Reassignment {
            partition: PartitionName {
                topic: name.clone(),
                partition: PartitionId(partition.partition_index),
            },
            target: partition.replicas.map(|ids| ids.iter().map(|id| BrokerId(id.0)).collect()),
        })
    };
    request.topics.into_iter().flat_map(of_topic).collect()
}

pub(super) fn reassigned(
    outcomes: Vec<(PartitionName, Result<(), Refusal>)>,
) -> AlterPartitionReassignmentsResponse {
    let topics = by_topic(outcomes, |partition, error, message| {
        ReassignablePartitionResponse::default()
            .with_partition_index(partition.0)
            .with_error_code(error.code())
            .with_error_message(message)
    });
    let topics = topics.into_iter().map(|(name, partitions)| {
        ReassignableTopicResponse::default().with_name(name.into()).with_partitions(partitions)
    });
    AlterPartitionReassignmentsResponse::default().with_responses(topics.collect())
}

/// Converts an IncrementalAlterConfigs request for the state machine.
///
/// # Errors
/// The error response, if any resource is invalid. No resource is changed then.
pub(super) fn alter_configs(
    request: IncrementalAlterConfigsRequest,
) -> Result<AlterConfigs, IncrementalAlterConfigsResponse> {
    let translated: Vec<_> = request.resources.iter().map(resource_changes).collect();
    if translated.iter().any(Result::is_err) {
        let not_attempted = || {
            let message = "another resource of the request is refused";
            Refusal::new(ErrorCode::OperationNotAttempted, message)
        };
        let refused = translated.into_iter().zip(request.resources).map(|(outcome, resource)| {
            let refusal = outcome.err().unwrap_or_else(not_attempted);
            outcome_of(resource.resource_type, resource.resource_name, Err(refusal))
        });
        return Err(IncrementalAlterConfigsResponse::default().with_responses(refused.collect()));
    }
    let resources = translated.into_iter().flatten().collect();
    Ok(AlterConfigs { resources, validate_only: request.validate_only })
}

fn resource_changes(resource: &AlterConfigsResource) -> Result<ResourceChanges, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let name = resource.resource_name.as_str();
    let named = match (resource.resource_type, name) {
        (TOPIC, name) => ConfigResource::Topic(name.to_owned()),
        (BROKER, "") => ConfigResource::Cluster,
        (BROKER, name) => ConfigResource::Broker(BrokerId(name.parse().map_err(|_| {
            invalid(format!("broker {name}: must be a broker's id, or empty for the cluster"))
        })?)),
        (other, _) => {
            let message =
                format!("resource type {other}: must be {TOPIC} (topic) or {BROKER} (broker)");
            return Err(invalid(message));
        }
    };
    let mut changes: Vec<(String, Option<String>)> = Vec::new();
    let mut seen = BTreeSet::new();
    for config in &resource.configs {
        let key = config.name.to_string();
        let value = match (config.config_operation, &config.value) {
            (SET, Some(value)) => Some(value.to_string()),
            (DELETE, _) => None,
            (SET, None) => return Err(invalid(format!("{key}: no value to set"))),
            (other, _) => {
                let message = format!("{key}: operation {other}: must be 0 (set) or 1 (delete)");
                return Err(invalid(message));
            }
        };
        if !seen.insert(config.name.as_str()) {
            return Err(invalid(format!("{key} is named twice")));
        }
        changes.push((key, value));
    }
    Ok(ResourceChanges { resource: named, changes })
}

pub(super) fn configs_altered(
    outcomes: Vec<(ConfigResource, Result<(), Refusal>)>,
) -> IncrementalAlterConfigsResponse {
    let responses = outcomes.into_iter().map(|(resource, outcome)| match resource {
        ConfigResource::Topic(name) => outcome_of(TOPIC, StrBytes::from_string(name), outcome),
        ConfigResource::Broker(id) => {
            outcome_of(BROKER, StrBytes::from_string(id.to_string()), outcome)
        }
        ConfigResource::Cluster => outcome_of(BROKER, StrBytes::new(), outcome),
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

fn outcome_of(
    resource_type: i8,
    resource_name: StrBytes,
    outcome: Result<(), Refusal>,
) -> AlterConfigsResourceResponse {
    let (error, message) = error_and_message(outcome);
    AlterConfigsResourceResponse::default()
        .with_error_code(error.code())
        .with_error_message(message)
        .with_resource_type(resource_type)
        .with_resource_name(resource_name)
}

fn error_and_message(outcome: Result<(), Refusal>) -> (ErrorCode, Option<StrBytes>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err(refusal) => (refusal.error, Some(StrBytes::from_string(refusal.message))),
    }
}
