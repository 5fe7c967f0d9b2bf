//! Accepted connections: response order, backpressure and the idle timeout.

use bytes::Bytes;

use super::env::ShardEnv;
use super::response_queue::{ResponseQueue, Turn};
use super::shard::Context;
use super::slots::{Slot, Slots};
use super::traffic::Peer;
use crate::engine::{ConnectionId, Io};
use crate::types::{BrokerId, IdMap, MonotonicTime};
use crate::wire::{self, FrameEncoder, RequestHead, Response};

/// A client with more unread response bytes than this is not read from.
const UNSENT_BYTES_MAX: usize = 8 << 20;

/// What is needed to respond to a request. Responding consumes it.
#[derive(Debug)]
pub(super) struct RequestContext {
    client: Slot,
    turn: Turn,
    pub(super) connection: ConnectionId,
    pub(super) head: RequestHead,
    pub(super) received: MonotonicTime,
}

struct Client {
    connection: ConnectionId,
    responses: ResponseQueue,
    encoder: FrameEncoder,
    peer: Peer,
    /// When it connected or sent its last request.
    last_active: MonotonicTime,
    is_paused: bool,
}

impl Client {
    /// Whether it has too many requests in flight or responses unread, or the disk is behind.
    fn must_pause<P: ShardEnv>(&self, cx: &Context<'_, P>, undurable_bytes: usize) -> bool {
        self.responses.in_flight() >= cx.shard.config.in_flight_requests_max
            || undurable_bytes > cx.shard.config.undurable_bytes_max
            || cx.io.unsent_bytes(self.connection) > UNSENT_BYTES_MAX
    }
}

/// The connections that a shard has accepted.
#[derive(Default)]
pub(super) struct Clients {
    slots: Slots<Client>,
    by_connection: IdMap<ConnectionId, Slot>,
    paused: Vec<Slot>,
    /// Earliest time at which a connection can be idle.
    idle_check: Option<MonotonicTime>,
}

impl Clients {
    /// Adds a connection, or closes it if the shard has its share of the broker's limit: it would
    /// take a file descriptor that replicas may need.
    pub(super) fn accept<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) {
        let config = &cx.shard.config;
        let limit = (cx.env.connections_max() / config.shards as u64).max(1);
        if self.by_connection.len() as u64 >= limit {
            cx.env.refused(limit);
            return cx.io.close(connection);
        }
        let client = Client {
            connection,
            responses: ResponseQueue::default(),
            encoder: FrameEncoder::default(),
            peer: Peer::new(cx.env.traffic()),
            last_active: cx.shard.now,
            is_paused: false,
        };
        self.by_connection.insert(connection, self.slots.insert(|_| client));
        self.idle_check.get_or_insert(cx.shard.now.plus(config.connections_idle_max));
    }

    pub(super) fn slot(&self, connection: ConnectionId) -> Option<Slot> {
        self.by_connection.get(&connection).copied()
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.by_connection.contains_key(&connection)
    }

    /// Returns whether it was a client. Its requests run on, and their responses are dropped.
    pub(super) fn remove(&mut self, connection: ConnectionId) -> bool {
        self.by_connection.remove(&connection).and_then(|slot| self.slots.remove(slot)).is_some()
    }

    pub(super) fn close(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        self.remove(connection);
        io.close(connection);
    }

    /// Counts a request of `frame_bytes` and reserves its turn. `replica` is the broker that sent it,
    /// if any.
    pub(super) fn begin_request<P: ShardEnv>(
        &mut self,
        cx: &Context<'_, P>,
        slot: Slot,
        head: RequestHead,
        replica: Option<BrokerId>,
        frame_bytes: usize,
        received: MonotonicTime,
    ) -> Option<RequestContext> {
        let client = self.slots.get_mut(slot)?;
        client.last_active = received;
        client.peer.identify(cx.shard, cx.env.traffic(), replica);
        client.peer.count_request(head.api, frame_bytes);
        let (connection, turn) = (client.connection, client.responses.push_request());
        Some(RequestContext { client: slot, turn, connection, head, received })
    }

    /// Responds with the frame that `encode` writes into the connection's buffer.
    pub(super) fn respond_with(
        &mut self,
        io: &mut dyn Io,
        request: RequestContext,
        encode: impl FnOnce(&mut FrameEncoder, &RequestHead),
    ) {
        let Some(client) = self.slots.get_mut(request.client) else { return };
        let RequestContext { turn, connection, head, .. } = request;
        encode(&mut client.encoder, &head);
        client.encoder.finish(|pieces| {
            client.peer.count_response(head.api, pieces);
            let send = |head, payload: &[Bytes]| io.send(connection, head, payload);
            client.responses.complete(turn, pieces, send);
        });
    }

    /// Responds with any message. Allocates.
    pub(super) fn respond(
        &mut self,
        io: &mut dyn Io,
        request: RequestContext,
        response: &Response,
    ) {
        match wire::encode_response(&request.head, response) {
            Ok(frame) => self.complete(io, request, &mut [frame]),
            Err(_) => self.close(io, request.connection),
        }
    }

    /// Completes a request that has no response.
    pub(super) fn skip_response(&mut self, io: &mut dyn Io, request: RequestContext) {
        self.complete(io, request, &mut []);
    }

    fn complete(&mut self, io: &mut dyn Io, request: RequestContext, pieces: &mut [Bytes]) {
        let Some(client) = self.slots.get_mut(request.client) else { return };
        if !pieces.is_empty() {
            client.peer.count_response(request.head.api, pieces);
        }
        let connection = request.connection;
        let send = |head, payload: &[Bytes]| io.send(connection, head, payload);
        client.responses.complete(request.turn, pieces, send);
    }

    /// Stops reading from a client that is too far ahead.
    pub(super) fn pause_if_needed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        undurable_bytes: usize,
    ) {
        if let Some(client) = self.slots.get_mut(slot)
            && !client.is_paused
            && client.must_pause(cx, undurable_bytes)
        {
            client.is_paused = true;
            self.paused.push(slot);
            cx.io.pause_reading(client.connection, true);
        }
    }

    pub(super) fn resume_paused<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        undurable_bytes: usize,
    ) {
        self.paused.retain(|&slot| {
            let Some(client) = self.slots.get_mut(slot) else { return false };
            client.is_paused = client.must_pause(cx, undurable_bytes);
            if !client.is_paused {
                cx.io.pause_reading(client.connection, false);
            }
            client.is_paused
        });
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.idle_check
    }

    /// Closes connections that have had no request in flight for `connections_idle_max`.
    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.shard.now;
        if self.idle_check.is_none_or(|check| now < check) {
            return;
        }
        let idle_max = cx.shard.config.connections_idle_max;
        let expiry = |client: &Client| match client.responses.in_flight() {
            0 => client.last_active.plus(idle_max),
            _ => now.plus(idle_max),
        };
        let idle = self.slots.values().filter(|client| expiry(client) <= now);
        let idle: Vec<ConnectionId> = idle.map(|client| client.connection).collect();
        idle.into_iter().for_each(|connection| self.close(cx.io, connection));
        self.idle_check = self.slots.values().map(expiry).min();
    }
}
