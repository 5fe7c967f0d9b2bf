//! The follower's side of a fetch stream (`fetch_depth` above 1), in which the leader pushes
//! records without being asked for each response. In steady state, the requests are
//! acknowledgements, one for each batch of events in which records became durable, and periodic
//! renewals that keep the leader sending.

use std::time::Duration;

use bytes::Bytes;

use super::fetch::{FETCH_VERSION, FetchLimits, PartitionData};
use super::{Fetcher, Following, InFlight, leader_offsets, take_due_fetches};
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::replicas::Replicas;
use crate::cluster::shard::state::Context;
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::fetch_session::{FetchStream, Update};
use crate::kafka::protocol::partition::FollowerFetch;
use crate::kafka::types::{BrokerId, MonotonicTime, TopicPartition};
use crate::kafka::wire;
use crate::runtime::engine::ConnectionId;

/// The lower bound of a stream request's `max_wait_ms`. The upper bound, `WAIT_MAX`, is within what
/// any leader allows.
const WAIT_MIN: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The state of the fetch stream on one connection.
pub(super) enum Streaming {
    /// The connection is new, and no stream has been requested yet.
    Undecided,
    /// The opening request is in flight.
    Opening,
    Open(OpenStream),
    /// The leader's release has no streams.
    Unsupported,
}

pub(super) struct OpenStream {
    pub(super) stream: FetchStream,
    /// The time at which a request is sent even if nothing has changed, so that the leader keeps
    /// reading for this follower.
    renew_at: MonotonicTime,
    /// A reused list for the fetches that are due.
    due: Vec<(TopicPartition, FollowerFetch)>,
}

impl OpenStream {
    /// Returns when the next periodic request is due, or `None` if the stream has no partitions.
    pub(super) fn renewal(&self) -> Option<MonotonicTime> {
        (!self.stream.is_empty()).then_some(self.renew_at)
    }

    /// Returns whether a request is due even if no replica has one to send. `has_room` is false
    /// while the follower's disk is behind.
    pub(super) fn needs_request(&self, now: MonotonicTime, has_room: bool) -> bool {
        self.renewal().is_some_and(|at| at <= now) || self.stream.needs_request(has_room)
    }
}

fn window_bytes(config: &BrokerConfig) -> u64 {
    config.fetch_mode().depth() as u64 * config.replica_fetch_bytes_max as u64
}

impl Fetcher {
    /// Opens the stream, or sends its next request if one is due. Returns when to call again.
    pub(super) fn send_to_stream<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
        connection: ConnectionId,
    ) -> Option<MonotonicTime> {
        let (now, config) = (cx.shard.now, &cx.shard.config);
        let wait = config.replica_fetch_wait_max.clamp(WAIT_MIN, WAIT_MAX);
        let has_room = replicas.overview.undurable_bytes <= config.undurable_bytes_max;
        let acknowledging = FetchLimits::ACKNOWLEDGEMENT;
        let listing = FetchLimits {
            max_wait_ms: wait.as_millis() as i32,
            partition_max_bytes: config.replica_fetch_bytes_max as i32,
            ..acknowledging
        };
        if matches!(self.streaming, Streaming::Undecided) {
            // A leader whose release cannot push records (has no fetch streams) treats this opening
            // request as an empty fetch, and answers it normally.
            let credit = Some(window_bytes(config));
            self.writer.send_with(cx, connection, &acknowledging, credit, &[]);
            self.in_flight.push_back(InFlight::OpenStream);
            self.streaming = Streaming::Opening;
        }
        if self.in_flight.is_empty()
            && let Some(lookup) = leader_offsets::wanted(replicas, leader)
        {
            self.send_lookup(cx, replicas, lookup);
        }
        let Streaming::Open(open) = &mut self.streaming else { return None };
        let OpenStream { stream, due, .. } = open;
        // In a stream, a follower may always fetch beyond its durable offset, because the stream's
        // credit (the bytes that the leader is allowed to push) bounds the memory.
        let backoff_end = take_due_fetches(now, replicas, leader, true, due);
        for (id, fetch) in due.drain(..) {
            if let Some(replica) = replicas.slot(id).and_then(|slot| replicas.get_mut(slot)) {
                match stream.fetch(id, fetch) {
                    Update::List => self.writer.add(cx.shard, replica, &fetch, &listing),
                    Update::Acknowledge => {
                        self.writer.add(cx.shard, replica, &fetch, &acknowledging)
                    }
                    Update::Nothing => {}
                }
            }
        }
        while let Some(slot) = replicas.followed.of(leader).acknowledging.pop() {
            if let Some(replica) = replicas.get_mut(slot)
                && let Some(fetch) =
                    replica.next_acknowledgement.take_if(|fetch| fetch.leader == leader)
                && stream.acknowledge(replica.id, fetch) == Update::Acknowledge
            {
                self.writer.add(cx.shard, replica, &fetch, &acknowledging);
            }
        }
        if !self.writer.is_empty() || open.needs_request(now, has_room) {
            // Other requests do not postpone the periodic request that keeps the stream alive,
            // because that would move the event loop's timer with every request.
            if open.renewal().is_some_and(|at| at <= now) {
                open.renew_at = now.plus(wait / 2);
            }
            let (credit, forgotten) = open.stream.next_request(has_room);
            self.writer.send_with(cx, connection, &listing, Some(credit), &forgotten);
        }
        MonotonicTime::earliest([backoff_end, open.renewal()])
    }
}

impl Following {
    /// Handles a response that `leader` streamed after it had applied `applied` of this follower's
    /// requests. Returns `None` if the response is malformed or unexpected.
    pub(super) fn on_streamed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
        frame: &Bytes,
        applied: u64,
        received: MonotonicTime,
    ) -> Option<()> {
        let fetcher = self.by_leader.get_mut(&leader)?;
        if matches!(fetcher.streaming, Streaming::Opening) {
            fetcher.in_flight.pop_front();
            let (stream, due) = (FetchStream::new(window_bytes(&cx.shard.config)), Vec::new());
            fetcher.streaming = Streaming::Open(OpenStream { stream, renew_at: received, due });
        }
        let Streaming::Open(OpenStream { stream, .. }) = &mut fetcher.streaming else {
            return None;
        };
        // A stopping shard waits for its writes to finish, so it ignores the records instead of
        // starting more.
        if cx.shard.is_stopping {
            return Some(());
        }
        stream.count_response(frame.len());
        wire::decode_fetch_response(FETCH_VERSION, frame, &mut self.response)?;
        for (topic, partitions) in self.response.iter() {
            for (response, records) in partitions {
                let id = TopicPartition { topic: topic.id, partition: response.partition };
                let Some(fetch) = stream.fetch_of(id, applied) else { continue };
                let data = PartitionData { response, records: records.as_slice(), received };
                let continued = self.batches.step(cx, replicas, id, &fetch, &data);
                stream.advance(
                    id,
                    continued,
                    replicas.find(id).and_then(|replica| replica.next_fetch),
                );
            }
        }
        self.response.clear();
        Some(())
    }
}
