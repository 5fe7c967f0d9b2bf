//! A follower's events: responses from its leaders and the object store, and connections that open or
//! close.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use super::fetch::{FETCH_VERSION, PartitionData};
use super::leader_offsets::{self, OffsetLookup};
use super::objects::{FetchedPartition, ObjectReads, Unread};
use super::stream::Streaming;
use super::{Following, InFlight, Link, RECONNECT_BACKOFF};
use crate::cluster::object_storage::StoreError;
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::replicas::Replicas;
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::partition::{FollowerFetch, Input};
use crate::kafka::types::{
    BrokerId, ErrorCode, FetchPipeline, MonotonicTime, Offset, Purpose, TopicPartition,
};
use crate::kafka::wire;
use crate::runtime::engine::ConnectionId;

/// How long a follower fetches records directly from its leader after it failed to read an object
/// from the object store.
const BUCKET_RETRY: Duration = Duration::from_secs(1);

impl Following {
    /// Marks `connection` as established if it leads to a leader, and returns whether it does.
    pub(in crate::cluster::shard) fn connected<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) -> bool {
        let fetcher =
            self.by_leader.values_mut().find(|fetcher| fetcher.connection() == Some(connection));
        let Some(fetcher) = fetcher else { return false };
        fetcher.link = Link::Up(connection);
        if let bytes @ 1.. = cx.shard.config.replica_socket_buffer_bytes {
            // This fails only for a socket that has closed, which an event reports.
            let _ = cx.io.limit_receive_buffer(connection, bytes);
        }
        true
    }

    /// Fails the requests in flight on a closed connection. Returns whether the connection led to a
    /// leader.
    pub(in crate::cluster::shard) fn closed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        connection: ConnectionId,
    ) -> bool {
        let fetcher =
            self.by_leader.values_mut().find(|fetcher| fetcher.connection() == Some(connection));
        let Some(fetcher) = fetcher else { return false };
        fetcher.link = Link::Down { retry_at: cx.shard.now.plus(RECONNECT_BACKOFF) };
        let lookups = fetcher.in_flight.drain(..).filter_map(|request| match request {
            InFlight::ListOffsets(lookup) => Some((lookup.slot, lookup.fetch)),
            InFlight::Fetch | InFlight::Acknowledgement | InFlight::OpenStream => None,
        });
        let mut failed: Vec<(Slot, FollowerFetch)> = lookups.collect();
        let streamed = match std::mem::replace(&mut fetcher.streaming, Streaming::Undecided) {
            Streaming::Open(open) => open.stream.end(),
            _ => Vec::new(),
        };
        let fetches = fetcher.session.end().into_iter().chain(streamed);
        failed.extend(fetches.filter_map(|(id, fetch)| Some((replicas.slot(id)?, fetch))));
        for (slot, fetch) in failed {
            let (request_leader_epoch, error) = (fetch.leader_epoch, ErrorCode::NetworkException);
            replicas.step(cx, slot, Input::FetchFailed { request_leader_epoch, error });
        }
        true
    }

    /// Handles a frame from `leader`. If the frame is malformed or rejects the session, the
    /// connection is closed, and [`Following::closed`] then fails its requests.
    pub(in crate::cluster::shard) fn on_response<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        let Some(fetcher) = self.by_leader.get_mut(&leader) else { return };
        let Some(connection) = fetcher.connection() else { return };
        if let Some(applied) = wire::streamed_after(&frame) {
            if self.on_streamed(cx, replicas, leader, &frame, applied, received).is_none() {
                cx.io.close(connection);
            }
            return;
        }
        let session_id = match fetcher.in_flight.front().copied() {
            Some(InFlight::Fetch) => {
                match wire::decode_fetch_response(FETCH_VERSION, &frame, &mut self.response) {
                    Some((ErrorCode::None, session_id)) => session_id,
                    _ => return cx.io.close(connection),
                }
            }
            Some(InFlight::Acknowledgement) => {
                fetcher.in_flight.pop_front();
                return;
            }
            Some(InFlight::OpenStream) => {
                fetcher.in_flight.pop_front();
                fetcher.streaming = Streaming::Unsupported;
                return cx.env.log(format_args!(
                    "broker {leader} runs a release without fetch streams, so it is followed \
                     with a fetch_depth of 1"
                ));
            }
            Some(InFlight::ListOffsets(lookup)) => {
                let Some(offset) = leader_offsets::answer(frame) else {
                    return cx.io.close(connection);
                };
                fetcher.in_flight.pop_front();
                return match lookup.found(offset) {
                    ControlFlow::Continue(next) => fetcher.send_lookup(cx, replicas, next),
                    ControlFlow::Break(input) => finish_lookup(cx, replicas, lookup, input),
                };
            }
            None => return cx.io.close(connection),
        };
        fetcher.in_flight.pop_front();
        fetcher.session.handle_response(session_id);
        let config = &cx.shard.config;
        if config.replica_single_fetch && config.replica_fetch_pipeline == FetchPipeline::Classic {
            let room = config.replica_fetch_response_bytes_max.saturating_sub(frame.len());
            let with_records = self.response.iter().flat_map(|(topic, partitions)| {
                let partitions = partitions.iter().filter(|(_, records)| records.is_some());
                partitions
                    .map(|(one, _)| TopicPartition { topic: topic.id, partition: one.partition })
            });
            fetcher.backlog.on_response(room < config.replica_fetch_bytes_max, with_records);
        }
        // Partitions whose response names no objects in the object store are applied at once. They
        // must not wait for other partitions' objects to be read, because what they report about
        // the fetch session holds only for this connection.
        let mut with_objects = Vec::new();
        for (topic, partitions) in self.response.iter() {
            for (response, records) in partitions {
                let id = TopicPartition { topic: topic.id, partition: response.partition };
                let is_complete = records.is_some() || response.has_news();
                let Some(fetch) = fetcher.session.take(id, is_complete) else { continue };
                if response.objects.is_empty() {
                    let data = PartitionData { response, records: records.as_slice(), received };
                    self.batches.apply(cx, replicas, id, &fetch, &data);
                } else {
                    with_objects.push(FetchedPartition { id, fetch, answer: response.clone() });
                }
            }
        }
        self.response.clear();
        if !with_objects.is_empty() {
            let reads = ObjectReads::of(with_objects, &mut self.last_object_read);
            reads.requests().for_each(|request| cx.env.ask_store(request));
            fetcher.object_reads.push(reads);
        }
    }

    /// Handles the result of reading part of an object.
    pub(in crate::cluster::shard) fn on_object_read<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        number: u64,
        result: Result<Bytes, StoreError>,
    ) {
        let mut lists = self.by_leader.values_mut().map(|fetcher| &mut fetcher.object_reads);
        let found = lists.find_map(|list| {
            let index = list.iter().position(|reads| reads.has_asked(number))?;
            Some((list, index))
        });
        let Some((list, index)) = found else { return };
        if !list[index].take(number, result) {
            return;
        }
        let now = cx.read_clock();
        let partitions = list.remove(index).into_answered(|id, object, why| {
            let (topic, key) = (id.topic, &object.key);
            cx.env.log(format_args!("{topic}-{}: object {key}: {why}", id.partition));
            if matches!(why, Unread::Damaged(_)) {
                let counted = cx.env.traffic().with(object.zone.as_deref());
                counted.received(Purpose::Damaged, object.length as usize);
            }
            // The leader still has the records, so fetch them from it for a while.
            if let Some(replica) = replicas.slot(id).and_then(|slot| replicas.get_mut(slot)) {
                replica.wants_records_until = now.plus(BUCKET_RETRY);
            }
        });
        for FetchedPartition { id, fetch, answer: response } in &partitions {
            let data = PartitionData { response, records: &response.records, received: now };
            self.batches.apply(cx, replicas, *id, fetch, &data);
        }
    }
}

/// Passes `input`, the result of looking up the leader's log start and log end offsets, to the
/// follower's state machine. If the follower's log may restart at the leader's log start, its files
/// are created first, because a log without files would reopen at offset 0.
fn finish_lookup<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    lookup: OffsetLookup,
    mut input: Input,
) {
    if let Input::LeaderOffsets { log_start_offset, .. } = input
        && log_start_offset > Offset::ZERO
        && let Some(replica) = replicas.get_mut(lookup.slot)
        && let Err(error) = replica.require_files(cx)
    {
        input = Input::FetchFailed { request_leader_epoch: lookup.fetch.leader_epoch, error };
    }
    replicas.step(cx, lookup.slot, input);
}
