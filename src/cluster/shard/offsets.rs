//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords: requests whose result is an offset per
//! partition.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::describe::is_internal;
use super::message::{Moment, OffsetFound, OffsetQuery, PartitionRequest};
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{
    ErrorCode, LeaderEpoch, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::kafka::wire::Response;

/// The special ListOffsets timestamp that asks for the latest offset. The two below ask for the
/// earliest offset and for the record with the newest timestamp.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const NEWEST: i64 = -3;
/// The earliest local offset (KIP-405). Without tiered storage it equals the earliest.
const EARLIEST_LOCAL: i64 = -4;
/// The latest offset in tiered storage (KIP-1005), which does not exist here.
const LATEST_TIERED: i64 = -5;
/// First version of the ListOffsets response with a leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// A response that is filled in as the shards' results arrive.
pub(super) enum OffsetsResponse {
    /// A ListOffsets response. `has_epochs` says whether its version has the leader epoch field.
    List {
        response: ListOffsetsResponse,
        has_epochs: bool,
    },
    EpochEnds(OffsetForLeaderEpochResponse),
    LowWatermarks(DeleteRecordsResponse),
}

impl OffsetsResponse {
    pub(super) fn into_response(self) -> Response {
        match self {
            OffsetsResponse::List { response, .. } => Response::ListOffsets(response),
            OffsetsResponse::EpochEnds(response) => Response::OffsetForLeaderEpoch(response),
            OffsetsResponse::LowWatermarks(response) => Response::DeleteRecords(response),
        }
    }

    pub(super) fn fill(&mut self, position: ResponseIndex, result: Result<OffsetFound, ErrorCode>) {
        let error = result.err().unwrap_or(ErrorCode::None).code();
        match self {
            OffsetsResponse::List { response, has_epochs } => {
                let entry = &mut response.topics[position.topic].partitions[position.partition];
                entry.error_code = error;
                if let Ok(found) = result {
                    entry.offset = found.offset.0;
                    entry.timestamp = found.timestamp_ms.unwrap_or(-1);
                    let epoch = found.leader_epoch.filter(|_| *has_epochs);
                    entry.leader_epoch = epoch.map_or(-1, |epoch| epoch.0);
                }
            }
            OffsetsResponse::LowWatermarks(response) => {
                let entry = &mut response.topics[position.topic].partitions[position.partition];
                entry.error_code = error;
                entry.low_watermark = result.map_or(-1, |found| found.offset.0);
            }
            OffsetsResponse::EpochEnds(response) => {
                let entry = &mut response.topics[position.topic].partitions[position.partition];
                entry.error_code = error;
                if let Ok(found) = result {
                    entry.end_offset = found.offset.0;
                    entry.leader_epoch = found.leader_epoch.map_or(-1, |epoch| epoch.0);
                }
            }
        }
    }
}

/// Splits a ListOffsets request into one part for each partition that must be asked.
pub(super) fn split_list(
    metadata: &ClusterMetadata,
    version: i16,
    request: &ListOffsetsRequest,
) -> SplitRequest {
    let is_replica = request.replica_id.0 >= 0;
    let mut mentions: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for topic in &request.topics {
        for requested in &topic.partitions {
            *mentions.entry((topic.name.as_str(), requested.partition_index)).or_default() += 1;
        }
    }
    let (mut parts, mut topics) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = metadata.topic_id(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let mut entry = ListOffsetsPartitionResponse::default()
                .with_partition_index(requested.partition_index);
            let located = match mentions[&(topic.name.as_str(), requested.partition_index)] {
                1 => {
                    locate(metadata, id, requested.partition_index, requested.current_leader_epoch)
                }
                _ => Err(ErrorCode::InvalidRequest),
            };
            match located.and_then(|id| list_request(id, requested.timestamp, version, is_replica))
            {
                Err(error) => entry.error_code = error.code(),
                Ok(None) => {}
                Ok(Some(part)) => {
                    let position =
                        ResponseIndex { topic: topics.len(), partition: partitions.len() };
                    parts.push((position, part));
                }
            }
            partitions.push(entry);
        }
        topics.push(
            ListOffsetsTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    let response = ListOffsetsResponse::default().with_topics(topics);
    let partial = OffsetsResponse::List { response, has_epochs: version >= LEADER_EPOCH_FROM };
    SplitRequest::new(PartialResponse::Offsets(partial), parts)
}

/// Converts a ListOffsets `timestamp` to a request to the partition. Returns `None` for the latest
/// tiered offset, which no log has.
fn list_request(
    id: TopicPartition,
    timestamp: i64,
    version: i16,
    is_replica: bool,
) -> Result<Option<PartitionRequest>, ErrorCode> {
    Ok(Some(match (timestamp, version) {
        (LATEST, _) if is_replica => PartitionRequest::Offset(id, OffsetQuery::LogEnd),
        (LATEST, _) => PartitionRequest::Offset(id, OffsetQuery::Latest),
        (EARLIEST | EARLIEST_LOCAL, _) => PartitionRequest::Offset(id, OffsetQuery::Earliest),
        (NEWEST, _) => PartitionRequest::Moment(id, Moment::Newest),
        (LATEST_TIERED, 9..) => return Ok(None),
        (0.., _) => PartitionRequest::Moment(id, Moment::Since(timestamp)),
        _ => return Err(ErrorCode::UnsupportedVersion),
    }))
}

/// Returns the partition, or an error if it does not exist or the request's current leader epoch
/// does not match (KIP-320).
fn locate(
    metadata: &ClusterMetadata,
    topic: Option<TopicId>,
    index: i32,
    leader_epoch: i32,
) -> Result<TopicPartition, ErrorCode> {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let id = TopicPartition { topic: topic.ok_or(unknown)?, partition: PartitionId(index) };
    match leader_epoch.cmp(&metadata.partition(id).ok_or(unknown)?.leader_epoch.0) {
        Ordering::Less if leader_epoch >= 0 => Err(ErrorCode::FencedLeaderEpoch),
        Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(id),
    }
}

/// Splits an OffsetForLeaderEpoch request into one part for each partition that must be asked.
pub(super) fn split_epoch_ends(
    metadata: &ClusterMetadata,
    request: &OffsetForLeaderEpochRequest,
) -> SplitRequest {
    let (mut parts, mut topics) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = metadata.topic_id(&topic.topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let mut entry = EpochEndOffset::default().with_partition(requested.partition);
            match locate(metadata, id, requested.partition, requested.current_leader_epoch) {
                Err(error) => entry.error_code = error.code(),
                // A negative leader epoch means "undefined", so the entry keeps its default end
                // offset, which means the same.
                Ok(_) if requested.leader_epoch < 0 => {}
                Ok(id) => {
                    let position =
                        ResponseIndex { topic: topics.len(), partition: partitions.len() };
                    let query = OffsetQuery::EpochEnd(LeaderEpoch(requested.leader_epoch));
                    parts.push((position, PartitionRequest::Offset(id, query)));
                }
            }
            partitions.push(entry);
        }
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic.clone())
                .with_partitions(partitions),
        );
    }
    let response = OffsetForLeaderEpochResponse::default().with_topics(topics);
    let partial = OffsetsResponse::EpochEnds(response);
    SplitRequest::new(PartialResponse::Offsets(partial), parts)
}

/// Splits a DeleteRecords request into one part for each partition.
pub(super) fn split_delete(
    metadata: &ClusterMetadata,
    request: &DeleteRecordsRequest,
    received: MonotonicTime,
) -> SplitRequest {
    let timeout = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
    let deadline = received.plus(timeout);
    let (mut parts, mut topics) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = match metadata.topic_id(&topic.name) {
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some(_) if is_internal(&topic.name) => Err(ErrorCode::InvalidTopic),
            Some(id) => Ok(id),
        };
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            if let Ok(topic) = id {
                let position = ResponseIndex { topic: topics.len(), partition: partitions.len() };
                let partition =
                    TopicPartition { topic, partition: PartitionId(requested.partition_index) };
                let before = Offset(requested.offset);
                parts.push((
                    position,
                    PartitionRequest::DeleteRecords { partition, before, deadline },
                ));
            }
            partitions.push(
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(requested.partition_index)
                    .with_low_watermark(-1)
                    .with_error_code(id.err().unwrap_or(ErrorCode::None).code()),
            );
        }
        topics.push(
            DeleteRecordsTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    let partial =
        OffsetsResponse::LowWatermarks(DeleteRecordsResponse::default().with_topics(topics));
    SplitRequest::new(PartialResponse::Offsets(partial), parts)
}
