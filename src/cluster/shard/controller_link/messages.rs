//! Converts the broker's requests to the controller, and their responses, to and from wire types.

use kafka_protocol::messages::alter_partition_request::{
    BrokerState as IsrMember, PartitionData, TopicData,
};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener as Endpoint};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
};
use uuid::Uuid;

use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::PartitionAnswer;
use crate::kafka::protocol::controller::{AlterPartition, Heartbeat, Registration};
use crate::kafka::protocol::metadata::{self, DirectoryId, FeatureRange, IncarnationId};
use crate::kafka::protocol::partition::IsrCommitted;
use crate::kafka::types::{
    BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, PartitionId, TopicId, TopicPartition,
};
use crate::kafka::wire::{self, Response};

/// Whether a registration or heartbeat was refused with NOT_CONTROLLER. For other APIs, the
/// request's originator handles that error.
pub(super) fn is_not_controller(response: &Response) -> bool {
    let code = match response {
        Response::BrokerRegistration(response) => response.error_code,
        Response::BrokerHeartbeat(response) => response.error_code,
        _ => return false,
    };
    ErrorCode::from_code(code) == ErrorCode::NotController
}

pub(super) fn checked<T>(code: i16, value: T) -> Result<T, ErrorCode> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(value),
        error => Err(error),
    }
}

/// A broker's registration, without its endpoints, which are known only once it listens.
pub fn registration(
    config: &BrokerConfig,
    incarnation: IncarnationId,
    log_dir: DirectoryId,
) -> Registration {
    let range = |name: &str, min, max| FeatureRange { name: name.to_owned(), min, max };
    Registration {
        broker: config.node_id,
        cluster_id: config.cluster_id.clone(),
        incarnation,
        endpoints: Vec::new(),
        features: vec![
            range(metadata::METADATA_VERSION_FEATURE, 7, 27),
            range(metadata::ELR_FEATURE, 0, 2),
        ],
        rack: config.rack.clone(),
        log_dirs: vec![log_dir],
        previous_epoch: None,
        damaged: Vec::new(),
    }
}

pub(super) fn to_registration(registration: &Registration) -> BrokerRegistrationRequest {
    let listeners = registration.endpoints.iter().map(|endpoint| {
        Endpoint::default()
            .with_name(endpoint.name.clone().into())
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port)
            .with_security_protocol(endpoint.security_protocol)
    });
    let features = registration.features.iter().map(|feature| {
        Feature::default()
            .with_name(feature.name.clone().into())
            .with_min_supported_version(feature.min)
            .with_max_supported_version(feature.max)
    });
    let mut request = BrokerRegistrationRequest::default()
        .with_broker_id(registration.broker.0.into())
        .with_cluster_id(registration.cluster_id.clone().into())
        .with_incarnation_id(Uuid::from_bytes(registration.incarnation.0))
        .with_listeners(listeners.collect())
        .with_features(features.collect())
        .with_rack(registration.rack.clone().map(Into::into))
        .with_log_dirs(registration.log_dirs.iter().map(|id| Uuid::from_bytes(id.0)).collect())
        .with_previous_broker_epoch(registration.previous_epoch.map_or(-1, |epoch| epoch.0));
    wire::set_damaged(&mut request, &registration.damaged);
    request
}

pub(super) fn to_heartbeat(heartbeat: &Heartbeat) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest::default()
        .with_broker_id(heartbeat.broker.0.into())
        .with_broker_epoch(heartbeat.epoch.0)
        // The wire carries the last applied offset; the lifecycle tracks the exclusive end.
        .with_current_metadata_offset(heartbeat.metadata_end.0 - 1)
        .with_want_fence(heartbeat.want_fence)
        .with_want_shut_down(heartbeat.want_shut_down)
}

pub(super) fn to_alter_partition(request: &AlterPartition) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (id, proposal) in &request.proposals {
        let members = proposal.isr.iter().map(|(member, epoch)| {
            IsrMember::default()
                .with_broker_id(member.0.into())
                .with_broker_epoch(epoch.map_or(-1, |epoch| epoch.0))
        });
        let partition = PartitionData::default()
            .with_partition_index(id.partition.0)
            .with_leader_epoch(proposal.leader_epoch.0)
            .with_new_isr_with_epochs(members.collect())
            .with_leader_recovery_state(i8::from(proposal.recovering))
            .with_partition_epoch(proposal.partition_epoch.0);
        let topic_id = Uuid::from_bytes(id.topic.0);
        match topics.iter_mut().find(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                TopicData::default().with_topic_id(topic_id).with_partitions(vec![partition]),
            ),
        }
    }
    AlterPartitionRequest::default()
        .with_broker_id(request.broker.0.into())
        .with_broker_epoch(request.epoch.0)
        .with_topics(topics)
}

pub(super) fn partition_results(
    response: &AlterPartitionResponse,
) -> Result<Vec<PartitionAnswer>, ErrorCode> {
    checked(response.error_code, ())?;
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|result| {
            let id = TopicPartition {
                topic: TopicId(topic.topic_id.into_bytes()),
                partition: PartitionId(result.partition_index),
            };
            let committed = IsrCommitted {
                leader: (result.leader_id.0 >= 0).then_some(BrokerId(result.leader_id.0)),
                leader_epoch: LeaderEpoch(result.leader_epoch),
                partition_epoch: PartitionEpoch(result.partition_epoch),
                isr: result.isr.iter().map(|member| BrokerId(member.0)).collect(),
            };
            (id, checked(result.error_code, committed))
        })
    });
    Ok(results.collect())
}
