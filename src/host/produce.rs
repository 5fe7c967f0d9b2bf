//! Produce: a batch for each partition, and what became of it.

use std::time::Duration;

use super::describe::is_internal;
use super::message::{PartitionRequest, ProducePart};
use super::response_queue::Answer;
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use crate::protocol::metadata::ClusterMetadata;
use crate::types::{Acks, BrokerStamps, ErrorCode, MonotonicTime, Offset, TopicPartition};
use crate::wire::{
    self, ProducePartitionResponse, ProduceRequest, ProduceResponse, ProduceTopicResponse,
    RequestHead,
};

/// First version of Produce that may carry zstd.
const ZSTD_FROM: i16 = 7;

/// An answer being put together.
pub(super) struct ProduceAnswer {
    acks: Acks,
    response: ProduceResponse,
}

/// The parts of a request; what cannot be appended anywhere is answered already.
pub(super) fn split(
    metadata: &ClusterMetadata,
    version: i16,
    request: ProduceRequest,
    received: MonotonicTime,
) -> SplitRequest {
    let acks = Acks::from_wire(request.acks);
    let deadline = received.plus(Duration::from_millis(request.timeout_ms.unsigned_abs().into()));
    let mut parts = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let id = metadata.topic_id(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for produced in topic.partitions {
            let partition = produced.partition;
            let refusal = match (acks, id) {
                (None, _) => Some(ErrorCode::InvalidRequiredAcks),
                (_, None) => Some(ErrorCode::UnknownTopicOrPartition),
                _ if is_internal(&topic.name) => Some(ErrorCode::InvalidTopic),
                _ if version < ZSTD_FROM && is_zstd(&produced.records) => {
                    Some(ErrorCode::UnsupportedCompressionType)
                }
                _ => None,
            };
            if let (None, Some(acks), Some(topic)) = (refusal, acks, id) {
                let position = ResponseIndex { topic: topics.len(), partition: partitions.len() };
                let part = ProducePart {
                    partition: TopicPartition { topic, partition },
                    acks,
                    records: produced.records,
                    deadline,
                    received,
                    wants_stamps: request.wants_stamps,
                };
                parts.push((position, PartitionRequest::Produce(part)));
            }
            partitions.push(ProducePartitionResponse {
                partition,
                error: refusal.unwrap_or(ErrorCode::None),
                base_offset: None,
                log_start_offset: None,
                error_message: None,
                current_leader: None,
                stamps: None,
            });
        }
        topics.push(ProduceTopicResponse { name: topic.name, partitions });
    }
    let answer =
        ProduceAnswer { acks: acks.unwrap_or(Acks::Leader), response: ProduceResponse { topics } };
    SplitRequest { partial: PartialResponse::Produce(answer), parts, is_finishing: false }
}

impl ProduceAnswer {
    pub(super) fn fill(
        &mut self,
        position: ResponseIndex,
        result: Result<Offset, ErrorCode>,
        stamps: Option<BrokerStamps>,
    ) {
        let answer = &mut self.response.topics[position.topic].partitions[position.partition];
        match result {
            Ok(base_offset) => answer.base_offset = Some(base_offset),
            Err(error) => answer.error = error,
        }
        answer.stamps = stamps;
    }

    /// The answer as it leaves at `now`. `acks=0` has none; an error can then only be told by closing
    /// the connection: `None`.
    pub(super) fn into_answer(mut self, head: &RequestHead, now: MonotonicTime) -> Option<Answer> {
        let partitions = self.response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        if self.acks == Acks::None {
            let mut partitions = partitions;
            let has_failed = partitions.any(|partition| partition.error != ErrorCode::None);
            return (!has_failed).then_some(Answer::Silence);
        }
        for stamps in partitions.filter_map(|partition| partition.stamps.as_mut()) {
            stamps.answered = now;
        }
        Some(Answer::Frame(vec![wire::encode_produce_response(head, &self.response)]))
    }
}

/// The compression type lies in the low bits of the attributes, at a fixed place in the header.
fn is_zstd(records: &[u8]) -> bool {
    const ATTRIBUTES_AT: usize = 22;
    const ZSTD: u8 = 4;
    records.get(ATTRIBUTES_AT).is_some_and(|attributes| attributes & 7 == ZSTD)
}
