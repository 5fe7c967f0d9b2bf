//! Handles Fetch requests from consumers and followers.
//!
//! `full` handles requests that list all their partitions, `sessions` handles incremental fetches
//! (KIP-227) and streams, and `min_bytes` holds records back for consumers. This file chooses
//! between them, and converts between wire messages and partition reads.

mod full;
mod min_bytes;
mod sessions;

use std::sync::Arc;
use std::time::Duration;

use self::full::FullFetches;
use self::sessions::FetchSessions;
use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::limits;
use super::message::{FetchPart, Fetched, Part, ResponseBudget};
use super::replicas::Replicas;
use super::state::{Context, Shard};
use crate::kafka::protocol::fetch_session::{FetchKind, NO_SESSION};
use crate::kafka::protocol::partition::{Fetch, Fetcher};
use crate::kafka::types::{ClockId, ErrorCode, MonotonicTime, Offset, PartitionId, TopicPartition};
use crate::kafka::wire::{
    FetchParams, FetchPartition, FetchPartitionResponse, FetchResponse, FetchResponseTopics,
    FlatFetch, HighWatermarkTrace, Response,
};
use crate::runtime::engine::ConnectionId;

/// First version of Fetch that names topics by id. Earlier ones get no session.
const TOPIC_IDS_FROM: i16 = 13;

/// The fetch requests in flight on a shard's connections.
pub(super) struct Fetches {
    full: FullFetches,
    pub(super) sessions: FetchSessions,
}

impl Fetches {
    /// Creates the state for one shard of a broker that has `shards` shards.
    pub(super) fn new(shards: usize) -> Fetches {
        Fetches { full: FullFetches::default(), sessions: FetchSessions::new(shards) }
    }

    /// Starts the reads of a request.
    pub(super) fn start<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        replicas: &mut Replicas<P::Log>,
        request: RequestContext,
        fetch: &mut FlatFetch,
    ) {
        limits::clamp(&mut fetch.params);
        if fetch.params.stream_credit.is_some() {
            return self.sessions.update_stream(cx, clients, replicas, request, fetch);
        }
        match self.sessions.classify(&request, &fetch.params) {
            Ok(FetchKind::Next) => self.sessions.start(cx, clients, replicas, request, fetch),
            Ok(FetchKind::Whole { opens }) => {
                if opens || fetch.params.session_id != NO_SESSION {
                    self.sessions.close(cx, clients, request.connection);
                }
                let opens_session = opens && request.head.version >= TOPIC_IDS_FROM;
                if let Some(done) = self.full.start(cx, replicas, request, fetch, opens_session) {
                    self.full.respond(cx, clients, &mut self.sessions, done);
                }
            }
            Err(error) => clients.respond(cx.io, request, &session_error(error)),
        }
    }

    /// Ends the session and the waiting fetches of a closed connection.
    pub(super) fn abandon(&mut self, shard: &mut Shard, connection: ConnectionId) {
        self.sessions.end(shard, connection);
        self.full.abandon(shard, connection);
    }

    /// Handles the result of one partition of a full fetch.
    pub(super) fn complete_part<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        fetched: Fetched,
    ) {
        if let Some(done) = self.full.complete_part(cx.shard, part, fetched) {
            self.full.respond(cx, clients, &mut self.sessions, done);
        }
    }
}

/// Converts a size in bytes from a request. A negative size counts as 0.
pub(super) fn bytes(size: i32) -> usize {
    size.max(0).unsigned_abs() as usize
}

/// Returns the time until which a request may wait for records, which is zero if it must not wait.
fn deadline(params: &FetchParams, received: MonotonicTime) -> MonotonicTime {
    let wait = Duration::from_millis(params.max_wait_ms.max(0).unsigned_abs().into());
    if params.min_bytes > 0 { received.plus(wait) } else { MonotonicTime::ZERO }
}

/// Builds the read for one partition of a request.
fn partition_read(
    params: &FetchParams,
    partition: TopicPartition,
    requested: &FetchPartition,
    budget: &Arc<ResponseBudget>,
    received: MonotonicTime,
) -> FetchPart {
    let bytes_max = bytes(requested.partition_max_bytes);
    let durable_offset = requested.durable_offset.filter(|_| params.replica.is_some());
    let fetcher = match params.replica {
        None => Fetcher::Consumer,
        Some(replica) => Fetcher::Follower {
            id: replica.id,
            epoch: replica.epoch,
            log_start_offset: requested.log_start_offset.unwrap_or(Offset(-1)),
        },
    };
    FetchPart {
        partition,
        fetch: Fetch {
            fetcher,
            offset: requested.fetch_offset,
            current_leader_epoch: requested.current_leader_epoch,
            last_fetched_epoch: requested.last_fetched_epoch,
            durable_offset,
            wants_records: durable_offset.is_none() || bytes_max > 0,
        },
        deadline: deadline(params, received),
        bytes_max,
        budget: Arc::clone(budget),
        received,
        session: None,
        follower_stamps: requested.stamps,
        wants_steps: params.trace_high_watermark,
        takes_objects: requested.takes_objects,
        needs_result: true,
    }
}

fn session_error(error: ErrorCode) -> Response {
    Response::Fetch(FetchResponse { error, session_id: NO_SESSION, topics: Vec::new() })
}

/// Converts the result of a read to that partition's entry in the response.
fn partition_response(
    partition: PartitionId,
    fetched: Fetched,
    clock: ClockId,
) -> FetchPartitionResponse {
    let Fetched { answer, records, objects, steps, .. } = fetched;
    let known = |offset: Offset| (offset >= Offset::ZERO).then_some(offset);
    FetchPartitionResponse {
        partition,
        error: answer.error,
        high_watermark: known(answer.high_watermark),
        log_start_offset: known(answer.log_start_offset),
        diverging: answer.diverging,
        current_leader: None,
        records,
        objects,
        trace: (!steps.is_empty()).then_some(HighWatermarkTrace { clock, steps }),
    }
}

/// Sends `response`, and then clears it for reuse.
fn send_response<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    clients: &mut Clients,
    request: RequestContext,
    session_id: i32,
    response: &mut FetchResponseTopics,
) {
    clients
        .respond_with(cx.io, request, |out, head| out.fetch_response(head, session_id, response));
    recycle(cx.shard, response);
}

/// Clears `response`, and returns its vectors of records and high watermark timestamps to the
/// shard's pools for reuse.
fn recycle(shard: &mut Shard, response: &mut FetchResponseTopics) {
    for partition in response.partitions_mut() {
        shard.spare_records.put(std::mem::take(&mut partition.records));
        if let Some(trace) = partition.trace.take() {
            shard.spare_steps.put(trace.steps);
        }
    }
    response.clear();
}
