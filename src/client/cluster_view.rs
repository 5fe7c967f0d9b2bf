//! One-off blocking requests for a cluster's brokers, leaders and offsets, each on its own
//! connection. Under faults a missing response is expected, so it is no error.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeClusterRequest, FindCoordinatorRequest, GroupId, MetadataRequest, OffsetFetchRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::blocking::Client;
use crate::types::{BrokerId, ErrorCode, Offset, PartitionId};
use crate::wire::{self, Request, Response};

const METADATA_VERSION: i16 = 12;
const DESCRIBE_CLUSTER_VERSION: i16 = 2;
const LIST_OFFSETS_VERSION: i16 = 7;
const FIND_COORDINATOR_VERSION: i16 = 4;
const OFFSET_FETCH_VERSION: i16 = 8;
/// More than any answer about one topic.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A cluster as one broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Brokers that are not fenced, by id.
    pub brokers: Vec<BrokerId>,
    /// The topic's partitions, by index.
    pub partitions: Vec<PartitionDescription>,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Who leads it.
    pub leader: Option<BrokerId>,
    /// In assignment order.
    pub replicas: Vec<BrokerId>,
    /// In sync, as committed.
    pub isr: Vec<BrokerId>,
}

/// As the broker at `address` sees it; without a topic only the brokers. `None` if it does not
/// answer; every wait ends after `timeout`.
pub fn describe(
    address: SocketAddr,
    topic: Option<&str>,
    timeout: Duration,
) -> Option<Description> {
    let topics = topic.map(|name| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        MetadataRequestTopic::default().with_name(Some(name))
    });
    let request = MetadataRequest::default().with_topics(Some(topics.into_iter().collect()));
    let answer = ask(address, METADATA_VERSION, &Request::Metadata(request), timeout)?;
    let Response::Metadata(metadata) = answer else { return None };
    let ids = |nodes: &[kafka_protocol::messages::BrokerId]| -> Vec<BrokerId> {
        nodes.iter().map(|id| BrokerId(id.0)).collect()
    };
    let mut partitions: Vec<_> = metadata.topics.iter().flat_map(|t| &t.partitions).collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let partition = |partition: &&MetadataResponsePartition| PartitionDescription {
        leader: (partition.leader_id.0 >= 0).then_some(BrokerId(partition.leader_id.0)),
        replicas: ids(&partition.replica_nodes),
        isr: ids(&partition.isr_nodes),
    };
    let mut brokers: Vec<_> = metadata.brokers.iter().map(|one| BrokerId(one.node_id.0)).collect();
    brokers.sort_unstable();
    Some(Description { brokers, partitions: partitions.iter().map(partition).collect() })
}

/// Brokers that are not fenced, as the broker at `address` has applied it, itself included; `None`
/// if it does not answer. Every wait ends after `timeout`.
pub fn unfenced(address: SocketAddr, timeout: Duration) -> Option<Vec<BrokerId>> {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let request = Request::DescribeCluster(request);
    let answer = ask(address, DESCRIBE_CLUSTER_VERSION, &request, timeout)?;
    let Response::DescribeCluster(cluster) = answer else { return None };
    let unfenced = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    Some(unfenced.map(|broker| BrokerId(broker.broker_id.0)).collect())
}

/// The high watermark of a partition, as its leader at `address` tells it; `None` if it does not.
/// Every wait ends after `timeout`.
pub fn latest_offset(
    address: SocketAddr,
    topic: &str,
    partition: PartitionId,
    timeout: Duration,
) -> Option<Offset> {
    let request = wire::latest_offset_request(topic, partition);
    let answer = ask(address, LIST_OFFSETS_VERSION, &request, timeout)?;
    let Response::ListOffsets(answer) = answer else { return None };
    let partition = answer.topics.first()?.partitions.first()?;
    let is_told = ErrorCode::from_code(partition.error_code) == ErrorCode::None;
    is_told.then_some(Offset(partition.offset))
}

/// Who coordinates `group`, as the broker at `address` tells it; `None` if it does not answer or
/// nobody does. Every wait ends after `timeout`.
pub fn coordinator(address: SocketAddr, group: &str, timeout: Duration) -> Option<BrokerId> {
    let keys = vec![StrBytes::from_string(group.to_owned())];
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let request = Request::FindCoordinator(request);
    let answer = ask(address, FIND_COORDINATOR_VERSION, &request, timeout)?;
    let Response::FindCoordinator(answer) = answer else { return None };
    let found = answer.coordinators.first()?;
    let is_told = ErrorCode::from_code(found.error_code) == ErrorCode::None;
    is_told.then_some(BrokerId(found.node_id.0))
}

/// The offsets that `group` has committed in `topic`, by partition, as its coordinator at `address`
/// tells them; `None` if it does not. Every wait ends after `timeout`.
pub fn committed_offsets(
    address: SocketAddr,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Option<Vec<(PartitionId, Offset)>> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_topics(None);
    let request = Request::OffsetFetch(OffsetFetchRequest::default().with_groups(vec![group]));
    let answer = ask(address, OFFSET_FETCH_VERSION, &request, timeout)?;
    let Response::OffsetFetch(answer) = answer else { return None };
    let group = answer.groups.first()?;
    let is_told = ErrorCode::from_code(group.error_code) == ErrorCode::None;
    let of_topic = group.topics.iter().filter(|one| one.name.0.as_str() == topic);
    let partitions = of_topic.flat_map(|one| &one.partitions);
    let offset =
        partitions.map(|one| (PartitionId(one.partition_index), Offset(one.committed_offset)));
    is_told.then(|| offset.collect())
}

fn ask(
    address: SocketAddr,
    version: i16,
    request: &Request,
    timeout: Duration,
) -> Option<Response> {
    let client = Client::connect(&address.to_string(), timeout).ok()?;
    client.reading_at_most(ANSWER_BYTES_MAX).ask(version, request).ok()
}
