//! DescribeLogDirs: the disk usage of this broker's replicas. Each shard reports those it owns.

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};

use super::describe::is_named;
use super::message::PartitionRequest;
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use super::state::Shard;
use crate::kafka::types::TopicPartition;
use crate::kafka::wire::Response;

/// The first version of DescribeLogDirs whose response has `usable_bytes`.
const USABLE_BYTES_FROM: i16 = 4;
/// Kafka's value for an unknown size.
const UNKNOWN_BYTES: i64 = -1;

/// A response that is filled in as the shards' results arrive.
pub(super) struct LogDirsResponse(DescribeLogDirsResponse);

impl LogDirsResponse {
    /// Returns the finished response. Replicas that this broker does not have (yet) are left out,
    /// as in Kafka.
    pub(super) fn into_response(mut self) -> Response {
        for topic in self.0.results.iter_mut().flat_map(|directory| &mut directory.topics) {
            topic.partitions.retain(|partition| partition.partition_size != UNKNOWN_BYTES);
        }
        Response::DescribeLogDirs(self.0)
    }

    pub(super) fn fill(&mut self, position: ResponseIndex, stored_bytes: Option<u64>) {
        let partition =
            &mut self.0.results[0].topics[position.topic].partitions[position.partition];
        let bytes = stored_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        partition.partition_size = bytes.unwrap_or(UNKNOWN_BYTES);
    }
}

/// Splits a DescribeLogDirs request into one part for each requested replica of this broker.
/// `free_bytes` is the data directory's free space.
pub(super) fn split(
    shard: &Shard,
    version: i16,
    request: &DescribeLogDirsRequest,
    free_bytes: Option<u64>,
) -> SplitRequest {
    let requested = request
        .topics
        .as_ref()
        .map(|topics| topics.iter().map(|topic| (&topic.topic, topic.partitions.as_slice())));
    let (mut topics, mut parts) = (Vec::new(), Vec::new());
    for topic in shard.metadata.topics() {
        let own = topic.partitions.iter().filter(|(index, partition)| {
            partition.replicas.contains(&shard.config.node_id)
                && is_named(requested.clone(), &topic.name, **index)
        });
        let mut partitions = Vec::new();
        for (&index, _) in own {
            let position = ResponseIndex { topic: topics.len(), partition: partitions.len() };
            let id = TopicPartition { topic: topic.id, partition: index };
            parts.push((position, PartitionRequest::StoredBytes(id)));
            partitions.push(DescribeLogDirsPartition::default().with_partition_index(index.0));
        }
        if !partitions.is_empty() {
            let name = TopicName(topic.name.clone().into());
            topics
                .push(DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions));
        }
    }
    let directory = DescribeLogDirsResult::default()
        .with_log_dir(shard.config.data_dir.display().to_string().into())
        .with_topics(topics);
    let free = free_bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(UNKNOWN_BYTES);
    let directory =
        if version < USABLE_BYTES_FROM { directory } else { directory.with_usable_bytes(free) };
    let response = DescribeLogDirsResponse::default().with_results(vec![directory]);
    let partial = PartialResponse::LogDirs(LogDirsResponse(response));
    SplitRequest::new(partial, parts)
}
