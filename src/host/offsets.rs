//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords: requests that each partition's owner answers
//! with an offset.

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
use crate::protocol::metadata::ClusterMetadata;
use crate::types::{
    ErrorCode, LeaderEpoch, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::wire::Response;

/// ListOffsets' timestamps with a meaning of their own.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const NEWEST: i64 = -3;
/// The earliest that is not in remote storage: there is none.
const EARLIEST_LOCAL: i64 = -4;
/// The latest that is in remote storage.
const LATEST_TIERED: i64 = -5;
/// First version of ListOffsets whose answer names the leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// An answer being put together.
pub(super) enum OffsetsResponse {
    /// With leader epochs, if the version has room for them.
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
                let answer = &mut response.topics[position.topic].partitions[position.partition];
                answer.error_code = error;
                if let Ok(found) = result {
                    answer.offset = found.offset.0;
                    answer.timestamp = found.timestamp_ms.unwrap_or(-1);
                    let epoch = found.leader_epoch.filter(|_| *has_epochs);
                    answer.leader_epoch = epoch.map_or(-1, |epoch| epoch.0);
                }
            }
            OffsetsResponse::LowWatermarks(response) => {
                let answer = &mut response.topics[position.topic].partitions[position.partition];
                answer.error_code = error;
                answer.low_watermark = result.map_or(-1, |found| found.offset.0);
            }
            OffsetsResponse::EpochEnds(response) => {
                let answer = &mut response.topics[position.topic].partitions[position.partition];
                answer.error_code = error;
                if let Ok(found) = result {
                    answer.end_offset = found.offset.0;
                    answer.leader_epoch = found.leader_epoch.map_or(-1, |epoch| epoch.0);
                }
            }
        }
    }
}

/// The parts of a ListOffsets request.
pub(super) fn split_list(
    metadata: &ClusterMetadata,
    version: i16,
    request: &ListOffsetsRequest,
) -> SplitRequest {
    let is_replica = request.replica_id.0 >= 0;
    let mut mentions: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for topic in &request.topics {
        for asked in &topic.partitions {
            *mentions.entry((topic.name.as_str(), asked.partition_index)).or_default() += 1;
        }
    }
    let (mut parts, mut topics) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = metadata.topic_id(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let mut answer =
                ListOffsetsPartitionResponse::default().with_partition_index(asked.partition_index);
            let located = match mentions[&(topic.name.as_str(), asked.partition_index)] {
                1 => locate(metadata, id, asked.partition_index, asked.current_leader_epoch),
                _ => Err(ErrorCode::InvalidRequest),
            };
            match located.and_then(|id| list_question(id, asked.timestamp, version, is_replica)) {
                Err(error) => answer.error_code = error.code(),
                Ok(None) => {}
                Ok(Some(question)) => {
                    let position =
                        ResponseIndex { topic: topics.len(), partition: partitions.len() };
                    parts.push((position, question));
                }
            }
            partitions.push(answer);
        }
        topics.push(
            ListOffsetsTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    let response = ListOffsetsResponse::default().with_topics(topics);
    let answer = OffsetsResponse::List { response, has_epochs: version >= LEADER_EPOCH_FROM };
    SplitRequest { partial: PartialResponse::Offsets(answer), parts, is_finishing: false }
}

/// `None` if the answer is "no such offset" for every log.
fn list_question(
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

/// The partition, if it exists and has the leader epoch that the client believes current (KIP-320).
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

/// The parts of an OffsetForLeaderEpoch request.
pub(super) fn split_epoch_ends(
    metadata: &ClusterMetadata,
    request: &OffsetForLeaderEpochRequest,
) -> SplitRequest {
    let (mut parts, mut topics) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = metadata.topic_id(&topic.topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let mut answer = EpochEndOffset::default().with_partition(asked.partition);
            match locate(metadata, id, asked.partition, asked.current_leader_epoch) {
                Err(error) => answer.error_code = error.code(),
                // An undefined epoch has an undefined end.
                Ok(_) if asked.leader_epoch < 0 => {}
                Ok(id) => {
                    let position =
                        ResponseIndex { topic: topics.len(), partition: partitions.len() };
                    let query = OffsetQuery::EpochEnd(LeaderEpoch(asked.leader_epoch));
                    parts.push((position, PartitionRequest::Offset(id, query)));
                }
            }
            partitions.push(answer);
        }
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic.clone())
                .with_partitions(partitions),
        );
    }
    let response = OffsetForLeaderEpochResponse::default().with_topics(topics);
    let answer = OffsetsResponse::EpochEnds(response);
    SplitRequest { partial: PartialResponse::Offsets(answer), parts, is_finishing: false }
}

/// The parts of a DeleteRecords request.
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
        for asked in &topic.partitions {
            if let Ok(topic) = id {
                let position = ResponseIndex { topic: topics.len(), partition: partitions.len() };
                let partition =
                    TopicPartition { topic, partition: PartitionId(asked.partition_index) };
                let before = Offset(asked.offset);
                parts.push((
                    position,
                    PartitionRequest::DeleteRecords { partition, before, deadline },
                ));
            }
            partitions.push(
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(asked.partition_index)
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
    let answer =
        OffsetsResponse::LowWatermarks(DeleteRecordsResponse::default().with_topics(topics));
    SplitRequest { partial: PartialResponse::Offsets(answer), parts, is_finishing: false }
}
