//! One-off blocking requests for a cluster's brokers, leaders and offsets, each on its own
//! connection. A broker that does not respond is expected while faults are injected, so these
//! functions return `None` instead of an error.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeClusterRequest, FindCoordinatorRequest, GroupId, MetadataRequest, MetadataResponse,
    OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::blocking::Client;
use crate::kafka::types::{BrokerId, ErrorCode, Offset, PartitionId};
use crate::kafka::wire::{self, Response};

const METADATA_VERSION: i16 = 12;
const DESCRIBE_CLUSTER_VERSION: i16 = 2;
const LIST_OFFSETS_VERSION: i16 = 7;
const FIND_COORDINATOR_VERSION: i16 = 4;
const OFFSET_FETCH_VERSION: i16 = 8;
/// The size limit of a response, in bytes, which is enough for any response about one topic.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A cluster as one broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// The ids of the brokers that are not fenced, in ascending order.
    pub brokers: Vec<BrokerId>,
    /// The topic's partitions, by index.
    pub partitions: Vec<PartitionDescription>,
}

/// The leader, the replicas and the ISR of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The replicas in assignment order.
    pub replicas: Vec<BrokerId>,
    /// The committed ISR.
    pub isr: Vec<BrokerId>,
}

/// Returns the brokers and the partitions of `topic` according to the broker at `address`, or
/// `None` if that broker does not respond within `timeout`.
pub fn describe(
    address: SocketAddr,
    topic: Option<&str>,
    timeout: Duration,
) -> Option<Description> {
    let metadata = metadata(address, topic, timeout)?;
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

/// Returns the advertised `host:port` of a partition's leader according to the broker at `address`,
/// or `None` if there is no leader or the request fails.
pub(crate) fn leader_address(
    address: SocketAddr,
    topic: &str,
    partition: PartitionId,
    timeout: Duration,
) -> Option<String> {
    let metadata = metadata(address, Some(topic), timeout)?;
    let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let leader = partitions.find(|one| one.partition_index == partition.0)?.leader_id;
    let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader)?;
    let (host, port) = (broker.host.as_str(), broker.port);
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

fn metadata(
    address: SocketAddr,
    topic: Option<&str>,
    timeout: Duration,
) -> Option<MetadataResponse> {
    let topics = topic.map(|name| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        MetadataRequestTopic::default().with_name(Some(name))
    });
    let request = MetadataRequest::default().with_topics(Some(topics.into_iter().collect()));
    connect(address, timeout)?.request_in(METADATA_VERSION, request).ok()
}

/// Returns the unfenced brokers according to the broker at `address`, or `None` if that broker does
/// not respond within `timeout`.
pub fn unfenced(address: SocketAddr, timeout: Duration) -> Option<Vec<BrokerId>> {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let cluster = connect(address, timeout)?.request_in(DESCRIBE_CLUSTER_VERSION, request).ok()?;
    let unfenced = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    Some(unfenced.map(|broker| BrokerId(broker.broker_id.0)).collect())
}

/// Returns the high watermark of a partition from its leader at `address`, or `None` on an error or
/// a timeout.
pub fn latest_offset(
    address: SocketAddr,
    topic: &str,
    partition: PartitionId,
    timeout: Duration,
) -> Option<Offset> {
    let request = wire::latest_offset_request(topic, partition);
    let response = connect(address, timeout)?.ask(LIST_OFFSETS_VERSION, &request).ok()?;
    let Response::ListOffsets(response) = response else { return None };
    let partition = response.topics.first()?.partitions.first()?;
    let is_ok = ErrorCode::from_code(partition.error_code) == ErrorCode::None;
    is_ok.then_some(Offset(partition.offset))
}

/// Returns the coordinator of `group` according to the broker at `address`, or `None` if there is
/// none or the request fails.
pub fn coordinator(address: SocketAddr, group: &str, timeout: Duration) -> Option<BrokerId> {
    let keys = vec![StrBytes::from_string(group.to_owned())];
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let response = connect(address, timeout)?.request_in(FIND_COORDINATOR_VERSION, request).ok()?;
    let found = response.coordinators.first()?;
    let is_ok = ErrorCode::from_code(found.error_code) == ErrorCode::None;
    is_ok.then_some(BrokerId(found.node_id.0))
}

/// Returns the offsets that `group` has committed in `topic` from its coordinator at `address`, or
/// `None` on an error or a timeout.
pub fn committed_offsets(
    address: SocketAddr,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Option<Vec<(PartitionId, Offset)>> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response = connect(address, timeout)?.request_in(OFFSET_FETCH_VERSION, request).ok()?;
    let group = response.groups.first()?;
    let is_ok = ErrorCode::from_code(group.error_code) == ErrorCode::None;
    let of_topic = group.topics.iter().filter(|one| one.name.0.as_str() == topic);
    let partitions = of_topic.flat_map(|one| &one.partitions);
    let offset =
        partitions.map(|one| (PartitionId(one.partition_index), Offset(one.committed_offset)));
    is_ok.then(|| offset.collect())
}

fn connect(address: SocketAddr, timeout: Duration) -> Option<Client> {
    Some(Client::connect(&address.to_string(), timeout).ok()?.reading_at_most(RESPONSE_BYTES_MAX))
}
