//! Metadata, DescribeCluster and related requests, served from the shard's copy of the metadata.

use std::collections::BTreeSet;

use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsResponse, BrokerId as WireBrokerId, DescribeClusterRequest, DescribeClusterResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, MetadataRequest,
    MetadataResponse, TopicName,
};
use uuid::Uuid;

use super::state::Shard;
use crate::kafka::protocol::controller::NewTopic;
use crate::kafka::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::kafka::protocol::metadata::{
    BrokerRegistration, PartitionRegistration, TopicMetadata, supported_features,
};
use crate::kafka::protocol::remote_wal::event::METADATA_TOPIC;
use crate::kafka::types::{BrokerId, ErrorCode, PartitionId, TopicId};
use crate::kafka::wire::RequestHead;

/// Kafka's value for an authorized-operations field that was not computed.
pub(super) const OPERATIONS_UNKNOWN: i32 = i32::MIN;
/// The authorized operations reported for a topic. This broker has no authorization, so the bit of
/// every ACL operation that applies to the resource is set. The same holds for groups and the
/// cluster below.
pub(super) const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
pub(super) const GROUP_OPERATIONS: i32 = 0b1101_0100_1000;
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;
/// DescribeCluster's endpoint type for brokers. `CONTROLLERS` is the other type.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// The first version of ApiVersions that lists features. `LEVEL_ZERO_FROM` is the first whose
/// clients accept a supported range that starts at level 0.
const FEATURES_FROM: i16 = 3;
const LEVEL_ZERO_FROM: i16 = 4;

/// The error for a topic that does not exist. Clients retry unless the name is illegal.
pub(super) fn absent_topic(name: &str) -> ErrorCode {
    match NewTopic::is_legal_name(name) {
        true => ErrorCode::UnknownTopicOrPartition,
        false => ErrorCode::InvalidTopic,
    }
}

/// Whether only brokers write to a topic of this name.
pub(super) fn is_internal(topic: &str) -> bool {
    [OFFSETS_TOPIC, METADATA_TOPIC].contains(&topic)
}

impl Shard {
    /// Returns the unfenced brokers. This broker is included even if it is fenced, because clients
    /// treat an empty list as fatal.
    fn live_brokers(&self) -> Vec<&BrokerRegistration> {
        let own = self.config.node_id;
        self.metadata
            .brokers()
            .filter(|broker| !broker.fenced || broker.id == own)
            .filter(|broker| !broker.endpoints.is_empty())
            .collect()
    }

    pub(super) fn describe_metadata(
        &self,
        head: &RequestHead,
        request: &MetadataRequest,
    ) -> MetadataResponse {
        let brokers = self.live_brokers().into_iter().filter_map(|broker| {
            let endpoint = broker.endpoints.first()?;
            let described = MetadataResponseBroker::default()
                .with_node_id(broker.id.0.into())
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port.into());
            // Version 0 has no rack field.
            let rack = broker.rack.clone().filter(|_| head.version >= 1);
            Some(described.with_rack(rack.map(Into::into)))
        });
        let mut seen = BTreeSet::new();
        let mut topics: Vec<_> = match &request.topics {
            None => self.metadata.topics().map(|topic| self.describe_topic(topic)).collect(),
            Some(requested) if requested.is_empty() && head.version == 0 => {
                self.metadata.topics().map(|topic| self.describe_topic(topic)).collect()
            }
            Some(requested) => requested
                .iter()
                .filter(|requested| {
                    let name = requested.name.clone().filter(|_| requested.topic_id.is_nil());
                    seen.insert((name, requested.topic_id))
                })
                .map(|requested| {
                    // To look up by id, Java clients send an empty name and others a null one.
                    let id = TopicId(requested.topic_id.into_bytes());
                    let name = requested.name.as_ref().filter(|_| id == TopicId::ZERO);
                    let id = name.map_or(Some(id), |name| self.metadata.topic_id(name));
                    match id.and_then(|id| self.metadata.topic(id)) {
                        Some(topic) => self.describe_topic(topic),
                        None => MetadataResponseTopic::default()
                            .with_error_code(match name {
                                Some(name) => absent_topic(name).code(),
                                None => ErrorCode::UnknownTopicId.code(),
                            })
                            // The name is nullable from version 12 on.
                            .with_name(
                                name.cloned().or((head.version < 12).then(TopicName::default)),
                            )
                            .with_topic_id(requested.topic_id),
                    }
                })
                .collect(),
        };
        if request.include_topic_authorized_operations {
            topics
                .iter_mut()
                .for_each(|topic| topic.topic_authorized_operations = TOPIC_OPERATIONS);
        }
        let operations = match request.include_cluster_authorized_operations {
            true => CLUSTER_OPERATIONS,
            false => OPERATIONS_UNKNOWN,
        };
        MetadataResponse::default()
            .with_cluster_authorized_operations(operations)
            .with_brokers(brokers.collect())
            .with_cluster_id(Some(self.config.cluster_id.clone().into()))
            .with_controller_id(self.config.node_id.0.into())
            .with_topics(topics)
    }

    fn describe_topic(&self, topic: &TopicMetadata) -> MetadataResponseTopic {
        let partitions = topic.partitions.iter().map(|(index, partition)| {
            let error = match partition.leader {
                Some(_) => ErrorCode::None,
                None => ErrorCode::LeaderNotAvailable,
            };
            MetadataResponsePartition::default()
                .with_error_code(error.code())
                .with_partition_index(index.0)
                .with_leader_id(leader_id(partition))
                .with_leader_epoch(partition.leader_epoch.0)
                .with_replica_nodes(wire_ids(&partition.replicas))
                .with_isr_nodes(wire_ids(&partition.isr))
                .with_offline_replicas(wire_ids(&self.offline(partition)))
        });
        MetadataResponseTopic::default()
            .with_name(Some(TopicName(topic.name.clone().into())))
            .with_topic_id(Uuid::from_bytes(topic.id.0))
            .with_is_internal(is_internal(&topic.name))
            .with_partitions(partitions.collect())
    }

    pub(super) fn offline(&self, partition: &PartitionRegistration) -> Vec<BrokerId> {
        let online = |replica: BrokerId| {
            let broker = self.metadata.broker(replica).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.has_online(partition.directory_of(replica)))
        };
        partition.replicas.iter().copied().filter(|&replica| !online(replica)).collect()
    }

    /// The ongoing reassignments among the requested partitions.
    pub(super) fn list_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let requested = request.topics.as_ref().map(|topics| {
            topics.iter().map(|topic| (&topic.name, topic.partition_indexes.as_slice()))
        });
        let topics = self.metadata.topics().filter_map(|topic| {
            let moving = topic.partitions.iter().filter(|(index, partition)| {
                let is_moving = !partition.adding.is_empty() || !partition.removing.is_empty();
                is_moving && is_named(requested.clone(), &topic.name, **index)
            });
            let moving = moving.map(|(index, partition)| {
                OngoingPartitionReassignment::default()
                    .with_partition_index(index.0)
                    .with_replicas(wire_ids(&partition.replicas))
                    .with_adding_replicas(wire_ids(&partition.adding))
                    .with_removing_replicas(wire_ids(&partition.removing))
            });
            let moving: Vec<_> = moving.collect();
            let listed =
                OngoingTopicReassignment::default().with_name(TopicName(topic.name.clone().into()));
            (!moving.is_empty()).then(|| listed.with_partitions(moving))
        });
        ListPartitionReassignmentsResponse::default().with_topics(topics.collect())
    }

    /// Adds the feature levels, which is how clients read what UpdateFeatures sets.
    pub(super) fn with_features(
        &self,
        version: i16,
        response: ApiVersionsResponse,
    ) -> ApiVersionsResponse {
        if version < FEATURES_FROM || response.error_code != ErrorCode::None.code() {
            return response;
        }
        let supported = supported_features()
            .into_iter()
            .filter(|feature| feature.min > 0 || version >= LEVEL_ZERO_FROM)
            .map(|feature| {
                SupportedFeatureKey::default()
                    .with_name(feature.name.into())
                    .with_min_version(feature.min)
                    .with_max_version(feature.max)
            });
        let finalized =
            self.metadata.features().filter(|(_, level)| *level > 0).map(|(name, level)| {
                FinalizedFeatureKey::default()
                    .with_name(name.to_owned().into())
                    .with_min_version_level(level)
                    .with_max_version_level(level)
            });
        response
            .with_supported_features(supported.collect())
            .with_finalized_features(finalized.collect())
            .with_finalized_features_epoch(
                self.metadata.last_offset().map_or(-1, |offset| offset.0),
            )
    }

    pub(super) fn describe_cluster(
        &self,
        request: &DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        if request.endpoint_type != BROKERS {
            let error = match request.endpoint_type {
                CONTROLLERS => ErrorCode::MismatchedEndpointType,
                _ => ErrorCode::UnsupportedEndpointType,
            };
            let message = format!("endpoint type {}: must be 1 on a broker", request.endpoint_type);
            return DescribeClusterResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(message.into()));
        }
        let operations = match request.include_cluster_authorized_operations {
            true => CLUSTER_OPERATIONS,
            false => OPERATIONS_UNKNOWN,
        };
        let fenced_too = request.include_fenced_brokers;
        let live = self.live_brokers();
        let is_live = |id: BrokerId| live.iter().any(|live| live.id == id);
        let listed = self.metadata.brokers().filter(|broker| fenced_too || is_live(broker.id));
        let brokers = listed.filter_map(|broker| {
            let endpoint = broker.endpoints.first()?;
            let described = DescribeClusterBroker::default()
                .with_broker_id(broker.id.0.into())
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port.into())
                .with_rack(broker.rack.clone().map(Into::into));
            Some(described.with_is_fenced(fenced_too && broker.fenced))
        });
        DescribeClusterResponse::default()
            .with_cluster_id(self.config.cluster_id.clone().into())
            .with_controller_id(self.config.node_id.0.into())
            .with_brokers(brokers.collect())
            .with_cluster_authorized_operations(operations)
    }
}

/// Whether the request's topic list includes the partition. A null list means all partitions.
pub(super) fn is_named<'a>(
    requested: Option<impl Iterator<Item = (&'a TopicName, &'a [i32])>>,
    topic: &str,
    partition: PartitionId,
) -> bool {
    requested.is_none_or(|mut requested| {
        requested
            .any(|(name, partitions)| name.as_str() == topic && partitions.contains(&partition.0))
    })
}

pub(super) fn leader_id(partition: &PartitionRegistration) -> WireBrokerId {
    partition.leader.map_or(-1, |leader| leader.0).into()
}

pub(super) fn wire_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().map(|id| id.0.into()).collect()
}
