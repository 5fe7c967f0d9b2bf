//! Fetch: what is wanted of each partition, and what there was.

mod min_bytes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub(super) use self::min_bytes::Accumulator;
use super::message::{Allowance, FetchPart, Fetched, PartitionRequest};
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use crate::protocol::metadata::ClusterMetadata;
use crate::protocol::partition::{Fetch, Fetcher};
use crate::types::{
    ClockId, ErrorCode, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::wire::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
    FetchTopicResponse, HighWatermarkTrace,
};

/// First version of Fetch that names topics by id.
pub(super) const TOPIC_IDS_FROM: i16 = 13;

/// An answer being put together.
pub(super) struct FetchedAnswer {
    response: FetchResponse,
    request: FetchRequest,
    /// A session is to go on from this response.
    opens: bool,
    accumulator: Option<Accumulator<ResponseIndex>>,
    allowance: Arc<Allowance>,
    received: MonotonicTime,
}

/// The parts of a fetch.
pub(super) fn split(
    metadata: &ClusterMetadata,
    version: i16,
    request: FetchRequest,
    opens: bool,
    received: MonotonicTime,
) -> SplitRequest {
    let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let allowance = Arc::new(Allowance::new(bytes(request.max_bytes).max(1)));
    let mut parts = Vec::with_capacity(count);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let (id, unknown) = resolve(metadata, version, topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let mut answer = FetchPartitionResponse::empty(asked.partition);
            match id {
                None => answer.error = unknown,
                Some(topic) => {
                    let position =
                        ResponseIndex { topic: topics.len(), partition: partitions.len() };
                    let id = TopicPartition { topic, partition: asked.partition };
                    let part = part(&request, id, asked, &allowance, received);
                    parts.push((position, PartitionRequest::Fetch(part)));
                }
            }
            partitions.push(answer);
        }
        topics.push(FetchTopicResponse { topic: topic.topic.clone(), partitions });
    }
    // A partition that is refused is news.
    let is_finishing = parts.len() < count;
    if is_finishing {
        for (_, question) in &mut parts {
            if let PartitionRequest::Fetch(part) = question {
                part.deadline = MonotonicTime::ZERO;
            }
        }
    }
    let accumulator = Accumulator::of(&request).filter(|_| !is_finishing);
    let response = FetchResponse { error: ErrorCode::None, session_id: 0, topics };
    let answer = FetchedAnswer { response, request, opens, accumulator, allowance, received };
    let partial = PartialResponse::Fetch(answer);
    SplitRequest { partial, parts, is_finishing }
}

pub(super) fn bytes(told: i32) -> usize {
    told.max(0).unsigned_abs() as usize
}

fn size(records: &[Bytes]) -> usize {
    records.iter().map(Bytes::len).sum()
}

/// Until when a request may wait for news.
pub(super) fn waits_until(request: &FetchRequest, received: MonotonicTime) -> MonotonicTime {
    let wait = Duration::from_millis(request.max_wait_ms.max(0).unsigned_abs().into());
    if request.min_bytes > 0 { received.plus(wait) } else { MonotonicTime::ZERO }
}

/// One part of a fetch.
pub(super) fn part(
    request: &FetchRequest,
    partition: TopicPartition,
    asked: &FetchPartition,
    allowance: &Arc<Allowance>,
    received: MonotonicTime,
) -> FetchPart {
    let asked_bytes = bytes(asked.partition_max_bytes);
    let durable_offset = asked.durable_offset.filter(|_| request.replica.is_some());
    let fetcher = match request.replica {
        None => Fetcher::Consumer,
        Some(replica) => Fetcher::Follower {
            id: replica.id,
            epoch: replica.epoch,
            log_start_offset: asked.log_start_offset.unwrap_or(Offset(-1)),
        },
    };
    FetchPart {
        partition,
        fetch: Fetch {
            fetcher,
            offset: asked.fetch_offset,
            current_leader_epoch: asked.current_leader_epoch,
            last_fetched_epoch: asked.last_fetched_epoch,
            durable_offset,
            wants_records: durable_offset.is_none() || asked_bytes > 0,
        },
        deadline: waits_until(request, received),
        bytes_max: asked_bytes,
        allowance: Arc::clone(allowance),
        received,
        standing: None,
        follower_stamps: asked.stamps,
        wants_steps: request.trace_high_watermark,
        takes_objects: asked.takes_objects,
    }
}

/// The topic's id, or the error for a topic this broker does not know.
fn resolve(
    metadata: &ClusterMetadata,
    version: i16,
    topic: &FetchTopic,
) -> (Option<TopicId>, ErrorCode) {
    if version < TOPIC_IDS_FROM {
        (metadata.topic_id(&topic.topic.name), ErrorCode::UnknownTopicOrPartition)
    } else {
        let known = metadata.topic(topic.topic.id).map(|topic| topic.id);
        (known, ErrorCode::UnknownTopicId)
    }
}

impl FetchedAnswer {
    /// Whether the other parts need not wait any longer.
    pub(super) fn fill(
        &mut self,
        position: ResponseIndex,
        fetched: Fetched,
        clock: ClockId,
    ) -> bool {
        if let Some(accumulator) = &mut self.accumulator {
            accumulator.add(position, fetched);
            return accumulator.is_complete();
        }
        let has_news = fetched.has_news();
        let response = &mut self.response.topics[position.topic].partitions[position.partition];
        *response = told(response.partition, fetched, clock);
        has_news
    }

    /// The question for more records of a partition, while `min_bytes` are not reached.
    pub(super) fn read_on(
        &mut self,
        position: ResponseIndex,
        id: TopicPartition,
    ) -> Option<FetchPart> {
        let accumulator = self.accumulator.as_mut().filter(|it| !it.is_complete())?;
        let asked = &self.request.topics[position.topic].partitions[position.partition];
        let mut part = part(&self.request, id, asked, &self.allowance, self.received);
        accumulator.resume(&position, &mut part);
        Some(part)
    }

    /// The answer, and what a session may go on from.
    pub(super) fn into_parts(mut self, clock: ClockId) -> (FetchResponse, Option<FetchRequest>) {
        for (position, fetched) in
            self.accumulator.take().into_iter().flat_map(Accumulator::into_fetched)
        {
            self.fill(position, fetched, clock);
        }
        if self.request.replica.is_none() {
            self.enforce_limits();
        }
        (self.response, self.opens.then_some(self.request))
    }

    /// Every read returns at least one batch, but only the response's first may exceed the limits
    /// (KIP-74).
    fn enforce_limits(&mut self) {
        let asked = self.request.topics.iter().flat_map(|topic| &topic.partitions);
        let answers = self.response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let mut total = 0;
        for (asked, answer) in asked.zip(answers) {
            let room = bytes(self.request.max_bytes).saturating_sub(total);
            if total > 0 && size(&answer.records) > room.min(bytes(asked.partition_max_bytes)) {
                answer.records.clear();
            }
            total += size(&answer.records);
        }
    }
}

/// What is told of a partition.
pub(super) fn told(
    partition: PartitionId,
    fetched: Fetched,
    clock: ClockId,
) -> FetchPartitionResponse {
    let Fetched { answer, records, objects, steps } = fetched;
    FetchPartitionResponse {
        error: answer.error,
        high_watermark: known(answer.high_watermark),
        log_start_offset: known(answer.log_start_offset),
        diverging: answer.diverging,
        records,
        objects,
        trace: (!steps.is_empty()).then_some(HighWatermarkTrace { clock, steps }),
        ..FetchPartitionResponse::empty(partition)
    }
}

pub(super) fn known(offset: Offset) -> Option<Offset> {
    (offset >= Offset::ZERO).then_some(offset)
}
