//! The leader's side of a fetch stream. A stream is a follower's fetch session in which the leader
//! sends a response whenever it has records and credit, and then reads on from the end of those
//! records. The follower's requests get no responses of their own. They add, forget and acknowledge
//! partitions, and raise the credit (the bytes that the leader may send).
//!
//! Reads start only within `max_wait_ms` of the latest request. As in any session, a silent
//! follower therefore stops counting as caught up.

use std::sync::Arc;

use super::{FetchSessions, Session, cancel, into_fetched};
use crate::cluster::shard::clients::{Clients, RequestContext, UNSENT_BYTES_MAX};
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::fetch::{bytes, deadline, partition_read, partition_response, recycle};
use crate::cluster::shard::message::{
    FetchPart, InSession, Part, ResponseBudget, Sender, SessionRead,
};
use crate::cluster::shard::replicas::Replicas;
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::fetch_session::{FetchSession, PartitionRead};
use crate::kafka::types::{MonotonicTime, TopicPartition};
use crate::kafka::wire::{ELEMENTS_MAX, FetchParams, FetchPartition, FlatFetch};
use crate::runtime::engine::{ConnectionId, Io};

/// The state of a fetch stream: a follower's fetch session in which the leader pushes responses,
/// instead of holding one waiting request.
pub(super) struct Stream {
    session: Slot,
    connection: ConnectionId,
    /// The parameters of the latest request.
    params: FetchParams,
    received: MonotonicTime,
    requests_applied: u64,
    sent_bytes: u64,
    /// The time from which a response is due even without records, so that the follower learns new
    /// high watermarks and log start offsets.
    offsets_due: MonotonicTime,
}

impl Stream {
    /// Returns whether the stream must wait for its socket to drain, even if the follower allows it
    /// more bytes. It stops at half of the connection's limit on unsent bytes, because at the limit
    /// the follower's acknowledgements would no longer be read.
    fn is_socket_full(&self, io: &dyn Io) -> bool {
        io.unsent_bytes(self.connection) > UNSENT_BYTES_MAX / 2
    }

    /// Sends `due`, which reads records or only acknowledges them for the follower, to the
    /// partition's replica. Returns the number that identifies this read, taken from `next_read`.
    fn submit<P: ShardEnv>(
        &self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        due: &PartitionRead<'_, FetchPartition>,
        budget: &Arc<ResponseBudget>,
        next_read: &mut u64,
    ) -> u64 {
        let (partition, is_repeated, number) = (due.partition, due.is_repeated, *next_read);
        *next_read += 1;
        let read = SessionRead { session: self.session, partition, number };
        let fetch = partition_read(&self.params, partition, due.asked, budget, self.received);
        let fetch = FetchPart {
            session: Some(InSession { read, known: due.told, is_repeated }),
            follower_stamps: fetch.follower_stamps.filter(|_| !is_repeated),
            takes_objects: false,
            needs_result: fetch.fetch.wants_records,
            ..fetch
        };
        replicas.submit_fetch(cx, Part::new(cx.shard.id, Sender::FetchSession, number), fetch);
        number
    }
}

impl Session {
    fn start_streamed_reads<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        next_read: &mut u64,
    ) {
        if let Session { stream: Some(stream), partitions, budget, .. } = self
            && !budget.is_spent()
        {
            partitions.start_reads(|due| stream.submit(cx, replicas, &due, budget, next_read));
        }
    }
}

impl FetchSessions {
    /// Applies a request to its connection's stream. The first one opens the stream.
    pub(in crate::cluster::shard::fetch) fn update_stream<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        replicas: &mut Replicas<P::Log>,
        request: RequestContext,
        fetch: &FlatFetch,
    ) {
        let (connection, received) = (request.connection, request.received);
        clients.skip_response(cx.io, request);
        let slot = match self.cache.get_mut(connection) {
            Some((_, slot)) => *slot,
            None => self.open_stream(connection, received),
        };
        let Some(session) = self.sessions.get_mut(slot) else {
            return cx.shard.fail_invariant("a cached fetch session has no state");
        };
        let Session { stream: Some(stream), partitions, budget, .. } = session else {
            cx.env.on_protocol_error(format_args!(
                "a fetch stream's request arrived on a connection that has an ordinary fetch \
                 session"
            ));
            return clients.close(cx.io, connection);
        };
        (stream.params, stream.received) = (fetch.params, received);
        stream.requests_applied += 1;
        budget.set_limit(bytes(fetch.params.max_bytes).max(1));
        super::forget(cx.shard, partitions, fetch);
        for (topic, listed) in fetch.topics.iter() {
            for listed in listed {
                let id = TopicPartition { topic: topic.id, partition: listed.partition };
                // A stream's fetch offset runs ahead of what the follower has stored, so it must
                // not count as an acknowledgement. An explicit durable offset is always set
                // instead.
                let end = listed.fetch_offset;
                let durable_offset =
                    Some(listed.durable_offset.map_or(end, |durable| durable.min(end)));
                let asked = &FetchPartition { durable_offset, ..*listed };
                if asked.partition_max_bytes > 0 {
                    cancel(cx.shard, id, partitions.update(id, *asked));
                } else if let Some(cached) = partitions.params_mut(id)
                    && cached.current_leader_epoch == asked.current_leader_epoch
                {
                    // Store the acknowledged offset in the session, so that the partition's later
                    // reads carry it too.
                    cached.durable_offset = durable_offset;
                    cached.log_start_offset = asked.log_start_offset;
                    let due =
                        PartitionRead { partition: id, asked, is_repeated: false, told: None };
                    stream.submit(cx, replicas, &due, budget, &mut self.next_read);
                }
            }
        }
        if partitions.len() > ELEMENTS_MAX {
            cx.env.on_protocol_error(format_args!("a stream of over {ELEMENTS_MAX} partitions"));
            return clients.close(cx.io, connection);
        }
        partitions.compact();
        session.start_streamed_reads(cx, replicas, &mut self.next_read);
        session.mark_changed(slot, &mut self.changed);
    }

    #[cold]
    fn open_stream(&mut self, connection: ConnectionId, received: MonotonicTime) -> Slot {
        let slot = self.sessions.insert(|session| Session {
            stream: Some(Stream {
                session,
                connection,
                params: FetchParams::default(),
                received,
                requests_applied: 0,
                sent_bytes: 0,
                offsets_due: MonotonicTime::ZERO,
            }),
            ..Session::new(FetchSession::streaming())
        });
        // The result is ignored, because the cache always admits a follower's session and evicts no
        // other session for it.
        self.cache.open(connection, true, received, slot, |_| 0);
        slot
    }

    /// Sends a stream's next response if one is due and the follower's credit (the bytes that it
    /// allows the leader to send) is not used up, and then starts the reads for further records.
    pub(super) fn continue_stream<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        replicas: &mut Replicas<P::Log>,
        slot: Slot,
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let Session { stream: Some(stream), partitions, .. } = session else { return };
        let (now, expiry) = (cx.shard.now, deadline(&stream.params, stream.received));
        let has_credit = Some(stream.sent_bytes) < stream.params.stream_credit;
        if has_credit && (partitions.has_results() || stream.offsets_due <= now) {
            if !stream.is_socket_full(cx.io) {
                let response = &mut self.response;
                partitions.take_response(|result| {
                    let (id, mut fetched) = (result.partition, into_fetched(result));
                    cx.shard.refine_error(&mut fetched.answer.error, id);
                    let partition = partition_response(id.partition, fetched, cx.shard.clock);
                    response.push_by_id(id.topic, partition);
                });
                let (connection, applied) = (stream.connection, stream.requests_applied);
                stream.sent_bytes += clients.send_streamed(cx.io, connection, applied, response);
                stream.offsets_due = now.plus(expiry.since(now) / 2);
                recycle(cx.shard, response);
            } else if !self.blocked.contains(&slot) {
                self.blocked.push(slot);
            }
        }
        if now < expiry {
            session.start_streamed_reads(cx, replicas, &mut self.next_read);
        }
    }

    /// Finds the fetch streams that were waiting for their sockets to drain and may now send again,
    /// and queues them to be checked for a next response.
    pub(in crate::cluster::shard) fn unblock_streams(&mut self, io: &dyn Io) {
        self.blocked.retain(|&slot| {
            let Some(session) = self.sessions.get_mut(slot) else { return false };
            let is_full = session.stream.as_ref().is_some_and(|stream| stream.is_socket_full(io));
            if !is_full {
                session.mark_changed(slot, &mut self.changed);
            }
            is_full
        });
    }
}
