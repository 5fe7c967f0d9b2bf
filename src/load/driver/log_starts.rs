//! Requests log start offsets, at which a consumer resumes after OFFSET_OUT_OF_RANGE. ackmark's
//! brokers return the offset with the fetch error, but Kafka's need a ListOffsets request.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::CLIENT_ID;
use crate::kafka::types::{Offset, PartitionId};
use crate::kafka::wire::{self, ApiKey, Request, Response};

/// The version of ListOffsets, which every broker supports that supports the load generator's
/// oldest Fetch version.
const VERSION: i16 = 2;
const EARLIEST: i64 = -2;

pub(super) fn request(
    correlation_id: i32,
    topic: &StrBytes,
    partitions: &[PartitionId],
) -> Option<Bytes> {
    let earliest = |partition: &PartitionId| {
        ListOffsetsPartition::default().with_partition_index(partition.0).with_timestamp(EARLIEST)
    };
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(topic.clone()))
        .with_partitions(partitions.iter().map(earliest).collect());
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    wire::encode_request(correlation_id, CLIENT_ID, VERSION, &Request::ListOffsets(request)).ok()
}

/// Decodes a ListOffsets response into each partition's log start offset. A partition with an error
/// is left out, and is asked about again when its next fetch fails.
pub(super) fn response(frame: BytesMut) -> Vec<(PartitionId, Offset)> {
    let response = wire::parse_response(ApiKey::ListOffsets, VERSION, frame.freeze());
    let Ok((_, Response::ListOffsets(response))) = response else { return Vec::new() };
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let found = partitions.filter(|partition| partition.error_code == 0);
    found
        .map(|partition| (PartitionId(partition.partition_index), Offset(partition.offset)))
        .collect()
}
