//! A fetch for replicas that follow a leader there, and what its answer means to each.

use bytes::Bytes;

use super::objects::FetchedPartition;
use crate::engine::ConnectionId;
use crate::host::env::ShardEnv;
use crate::host::replicas::{FetchedBatch, InputData, Replicas};
use crate::host::shard::Context;
use crate::host::slots::Slot;
use crate::protocol::fetch_session::{NO_SESSION, SESSIONLESS};
use crate::protocol::partition::{BatchSpan, FollowerFetch, Input};
use crate::record;
use crate::types::{ErrorCode, MonotonicTime, Offset, TopicPartition};
use crate::wire::{
    self, ApiKey, FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
    FetchingReplica, Response, TopicRef,
};

/// Version with topic ids and replica state.
const FETCH_VERSION: i16 = 17;

/// How much a fetch asks for, how long it may wait, and to which session it belongs.
#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) max_wait_ms: i32,
    pub(super) partition_max_bytes: i32,
    pub(super) session: (i32, i32),
}

impl FetchLimits {
    /// An acknowledgement's. It leaves the session as it is: the fetch that it stands beside goes on.
    pub(super) const NONE: FetchLimits =
        FetchLimits { max_wait_ms: 0, partition_max_bytes: 0, session: (NO_SESSION, SESSIONLESS) };
}

/// One request for all of `fetches`.
pub(super) fn send_request<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    connection: ConnectionId,
    fetches: &[(TopicPartition, FollowerFetch)],
    appetite: FetchLimits,
) {
    let FetchLimits { max_wait_ms, partition_max_bytes, session } = appetite;
    let takes_objects = partition_max_bytes > 0 && cx.shard.config.replication.has_store();
    let now = cx.io.now();
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (id, fetch) in fetches {
        let Some(slot) = replicas.slot(*id) else { continue };
        let Some(replica) = replicas.get_mut(slot) else { continue };
        let partition = FetchPartition {
            partition: replica.id.partition,
            current_leader_epoch: Some(fetch.leader_epoch),
            fetch_offset: fetch.offset,
            last_fetched_epoch: fetch.last_fetched_epoch,
            log_start_offset: Some(fetch.log_start_offset),
            partition_max_bytes,
            stamps: replica.follower_trace.take(),
            durable_offset: fetch.durable_offset,
            takes_objects: takes_objects && replica.wants_records_until <= now,
        };
        let id = replica.id.topic;
        // As Kafka: a topic may be named again.
        match topics.last_mut().filter(|topic| topic.topic.id == id) {
            Some(topic) => topic.partitions.push(partition),
            None => {
                topics.push(FetchTopic { topic: TopicRef::by_id(id), partitions: vec![partition] })
            }
        }
    }
    let config = &cx.shard.config;
    // As Kafka: ten partitions' worth, at least 10 MiB.
    let max_bytes = i32::try_from(config.replica_fetch_bytes_max * 10).unwrap_or(i32::MAX);
    let request = FetchRequest {
        replica: Some(FetchingReplica { id: config.node_id, epoch: cx.shard.epoch }),
        min_bytes: i32::from(max_wait_ms > 0),
        session_id: session.0,
        session_epoch: session.1,
        ..FetchRequest::plain(max_wait_ms, max_bytes, topics)
    };
    let frame = wire::encode_fetch_request(0, &cx.shard.client_id, FETCH_VERSION, &request);
    cx.io.send(connection, frame, &[]);
}

pub(super) fn take_answers<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    answered: Vec<FetchedPartition>,
    received: MonotonicTime,
) {
    for FetchedPartition { id, fetch, answer } in answered {
        let Some(slot) = replicas.slot(id) else { continue };
        let has_news = answer.has_news();
        let (input, batches) = input(&fetch, answer);
        let input = with_files(cx, replicas, slot, &fetch, input);
        replicas.step_with(cx, slot, input, &InputData::Fetched { batches: &batches, received });
        let not_before = fetch.not_before;
        let is_known = |next: FollowerFetch| FollowerFetch { not_before, ..next } == fetch;
        if let Some(replica) = replicas.get_mut(slot).filter(|_| !has_news) {
            // The leader has it still.
            replica.next_fetch.take_if(|next| is_known(*next));
        }
    }
}

/// Creates the log's files if `input` may move its end: by an append, or by a restart at the leader's
/// log start. A log without files reopens at offset 0. If they cannot be created, `fetch` fails instead.
pub(super) fn with_files<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    slot: Slot,
    fetch: &FollowerFetch,
    input: Input,
) -> Input {
    let needs_files = match &input {
        Input::FetchedFromLeader { batches, diverging, .. } => {
            !batches.is_empty() || diverging.is_some()
        }
        Input::LeaderOffsets { log_start_offset, .. } => *log_start_offset > Offset::ZERO,
        _ => false,
    };
    if needs_files && let Err(error) = replicas.require_files(cx, slot) {
        return Input::FetchFailed { request_leader_epoch: fetch.leader_epoch, error };
    }
    input
}

/// What one partition of a leader's answer means to the machine, and the batches it refers to.
fn input(fetch: &FollowerFetch, answer: FetchPartitionResponse) -> (Input, Vec<FetchedBatch>) {
    let request_leader_epoch = fetch.leader_epoch;
    let failed = |error| (Input::FetchFailed { request_leader_epoch, error }, Vec::new());
    if answer.error != ErrorCode::None {
        return failed(answer.error);
    }
    let Ok(batches) = whole_batches(fetch.offset, &answer) else {
        return failed(ErrorCode::CorruptMessage);
    };
    let input = Input::FetchedFromLeader {
        request_offset: fetch.offset,
        request_leader_epoch,
        batches: batches.iter().map(|batch| batch.span).collect(),
        high_watermark: answer.high_watermark.unwrap_or(Offset::ZERO),
        log_start_offset: answer.log_start_offset.unwrap_or(Offset::ZERO),
        diverging: answer.diverging,
    };
    (input, batches)
}

/// What a fetch got, of which session; `None` if the bytes make no sense, or the leader does not know
/// the session.
pub(super) fn fetch_answers(
    frame: Bytes,
) -> Option<(i32, impl Iterator<Item = (TopicPartition, FetchPartitionResponse)>)> {
    let response = wire::parse_response(ApiKey::Fetch, FETCH_VERSION, frame);
    let Ok((_, Response::Fetch(response))) = response else { return None };
    let answers = response.topics.into_iter().flat_map(|topic| {
        let id = move |partition| TopicPartition { topic: topic.topic.id, partition };
        topic.partitions.into_iter().map(move |answer| (id(answer.partition), answer))
    });
    (response.error == ErrorCode::None).then_some((response.session_id, answers))
}

/// Whole batches with a right CRC, each a view of what they came in. A stored slice may begin with what
/// is held already, where the log ends at `end`, and go on with what the leader does not have.
fn whole_batches(
    mut end: Offset,
    answer: &FetchPartitionResponse,
) -> Result<Vec<FetchedBatch>, record::BatchError> {
    let mut batches = Vec::new();
    for (index, chunk) in answer.records.iter().enumerate() {
        let leaders_end = answer.objects.get(index).map(|object| object.end_offset);
        for batch in record::batches(chunk) {
            let (header, range) = batch?;
            let bytes = chunk.slice(range);
            record::check_crc(&bytes, &header)?;
            let span = BatchSpan {
                base_offset: header.base_offset,
                end_offset: header.end_offset(),
                leader_epoch: header.leader_epoch,
            };
            let is_wanted = |until| span.end_offset > end && span.end_offset <= until;
            if leaders_end.is_none_or(is_wanted) {
                end = span.end_offset;
                batches.push(FetchedBatch { span, bytes });
            }
        }
    }
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::remote_wal::Location;
    use crate::record::BatchBuilder;
    use crate::types::{LeaderEpoch, PartitionId};

    /// Batches of one record each.
    fn batches(offsets: std::ops::Range<i64>) -> Bytes {
        let batch = |offset| {
            let mut builder = BatchBuilder::default();
            builder.start(0);
            builder.push(0, None, b"value");
            let mut batch = builder.finish().to_vec();
            record::stamp(&mut batch, Offset(offset), LeaderEpoch(1));
            batch
        };
        offsets.flat_map(batch).collect::<Vec<u8>>().into()
    }

    #[test]
    fn of_a_stored_slice_counts_what_the_leader_has_and_is_not_held() {
        let object = |end| Location {
            zone: None,
            key: String::new(),
            position: 0,
            length: 0,
            crc32c: 0,
            end_offset: Offset(end),
        };
        let mut answer = FetchPartitionResponse {
            records: vec![batches(0..4), batches(3..9)],
            objects: vec![object(7), object(7)],
            ..FetchPartitionResponse::empty(PartitionId(0))
        };
        let taken = |answer: &FetchPartitionResponse| {
            let batches = whole_batches(Offset(2), answer).expect("they are whole");
            batches.iter().map(|batch| batch.span.base_offset.0).collect::<Vec<_>>()
        };
        assert_eq!(taken(&answer), [2, 3, 4, 5, 6]);
        answer.objects.clear();
        answer.records.truncate(1);
        assert_eq!(taken(&answer), [0, 1, 2, 3], "the leader's own records are its own affair");
    }
}
