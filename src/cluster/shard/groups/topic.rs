//! FindCoordinator, and the creation of the offsets topic on first use.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, CreateTopicsRequest, FindCoordinatorRequest, FindCoordinatorResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::super::env::ShardEnv;
use super::super::message::{Message, Part, ShardId, ToController};
use super::super::state::{Context, Shard};
use crate::kafka::protocol::group::coordinator::{OFFSETS_TOPIC, partition_of};
use crate::kafka::protocol::metadata::{ClusterMetadata, TopicMetadata};
use crate::kafka::types::{ErrorCode, TopicPartition};
use crate::kafka::wire::{Request, Response};

/// FindCoordinator's key type for groups.
const GROUP: i8 = 0;
/// First version of FindCoordinator with several keys.
const SEVERAL_FROM: i16 = 4;
const CREATE_TOPICS_VERSION: i16 = 7;
const CREATION_WAIT_MAX_MS: i32 = 5_000;

/// Returns the offsets topic, or `None` until the first FindCoordinator has had it created.
pub(super) fn offsets_topic(metadata: &ClusterMetadata) -> Option<&TopicMetadata> {
    metadata.topic(metadata.topic_id(OFFSETS_TOPIC)?)
}

/// The partition whose leader coordinates `group`; `None` while there is no offsets topic.
pub(super) fn partition(metadata: &ClusterMetadata, group: &str) -> Option<TopicPartition> {
    let topic = offsets_topic(metadata)?;
    let partition = partition_of(group, topic.partitions.len());
    Some(TopicPartition { topic: topic.id, partition })
}

/// Tracks this shard's request to create the offsets topic.
#[derive(Default)]
pub(in crate::cluster::shard) struct OffsetsTopic {
    is_being_created: bool,
}

impl OffsetsTopic {
    /// Answers a FindCoordinator request. If the offsets topic is missing, starts creating it and
    /// answers COORDINATOR_NOT_AVAILABLE.
    pub(in crate::cluster::shard) fn find_coordinator<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        version: i16,
        request: &FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        if offsets_topic(&cx.shard.metadata).is_none() && request.key_type == GROUP {
            self.create(cx);
        }
        let found = |key: &StrBytes| find(cx.shard, request.key_type, key);
        if version >= SEVERAL_FROM {
            let coordinators = request.coordinator_keys.iter().map(found).collect();
            return FindCoordinatorResponse::default().with_coordinators(coordinators);
        }
        let found = found(&request.key);
        let response = FindCoordinatorResponse::default()
            .with_error_code(found.error_code)
            .with_node_id(found.node_id)
            .with_host(found.host)
            .with_port(found.port);
        if version >= 1 { response.with_error_message(found.error_message) } else { response }
    }

    fn create<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if std::mem::replace(&mut self.is_being_created, true) {
            return;
        }
        let topic = &cx.shard.config.offsets_topic;
        let min_isr = CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str("min.insync.replicas"))
            .with_value(Some(StrBytes::from_string(topic.min_isr.to_string())));
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(OFFSETS_TOPIC)))
            .with_num_partitions(i32::try_from(topic.partitions).unwrap_or(i32::MAX))
            .with_replication_factor(i16::try_from(topic.replication_factor).unwrap_or(i16::MAX))
            .with_configs(vec![min_isr]);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(CREATION_WAIT_MAX_MS);
        let part = Part::of_coordinator(cx.shard.id, 0);
        let request = Box::new(Request::CreateTopics(request));
        let forward = ToController::Forward(part, CREATE_TOPICS_VERSION, request);
        cx.shard.post(ShardId::FIRST, Message::ToController(forward));
    }

    /// Handles the CreateTopics response, or its absence. After a failure, the next FindCoordinator
    /// tries again.
    pub(in crate::cluster::shard) fn created<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        response: Option<&Response>,
    ) {
        self.is_being_created = false;
        let Some(Response::CreateTopics(response)) = response else { return };
        for topic in &response.topics {
            let error = ErrorCode::from_code(topic.error_code);
            if ![ErrorCode::None, ErrorCode::TopicAlreadyExists].contains(&error) {
                let why = topic.error_message.as_deref().unwrap_or_default();
                cx.env.log(format_args!("{OFFSETS_TOPIC} cannot be created: {error}: {why}"));
            }
        }
    }
}

fn find(shard: &Shard, key_type: i8, key: &StrBytes) -> Coordinator {
    let refused = |error: ErrorCode, why: &'static str| {
        Coordinator::default()
            .with_key(key.clone())
            .with_node_id(WireBrokerId(-1))
            .with_port(-1)
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_static_str(why)))
    };
    if key_type != GROUP {
        return refused(ErrorCode::InvalidRequest, "only group coordinators are supported");
    }
    if key.is_empty() {
        return refused(ErrorCode::InvalidGroupId, "the group id must not be empty");
    }
    let partition = partition(&shard.metadata, key);
    let leader = partition.and_then(|id| shard.metadata.partition(id)?.leader);
    let broker = leader.and_then(|leader| shard.metadata.broker(leader));
    let Some((broker, endpoint)) =
        broker.and_then(|broker| Some((broker, broker.endpoints.first()?)))
    else {
        let why = "the group's partition of the offsets topic has no leader yet";
        return refused(ErrorCode::CoordinatorNotAvailable, why);
    };
    Coordinator::default()
        .with_key(key.clone())
        .with_node_id(broker.id.0.into())
        .with_host(endpoint.host.clone().into())
        .with_port(endpoint.port.into())
        .with_error_message(None)
}
