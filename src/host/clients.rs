//! Client connections: answers leave in the order of the requests, and whoever is too far behind is
//! not read from until it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::env::ShardEnv;
use super::response_queue::{Answer, ResponseQueue, Turn};
use super::shard::{Context, Shard};
use super::traffic::Peer;
use crate::engine::{ConnectionId, Io};
use crate::types::MonotonicTime;
use crate::wire::{self, Request, RequestHead, Response};

/// Answers queued towards a client that does not read, before its requests wait too.
const UNSENT_BYTES_MAX: usize = 8 << 20;

/// Whose request, and where its answer goes.
#[derive(Debug)]
pub(super) struct RequestContext {
    pub(super) connection: ConnectionId,
    pub(super) turn: Turn,
    pub(super) head: RequestHead,
}

struct Client {
    answers: ResponseQueue,
    peer: Peer,
    /// When its last request arrived, or it did.
    heard: MonotonicTime,
}

/// See the module.
#[derive(Default)]
pub(super) struct Clients {
    connected: BTreeMap<ConnectionId, Client>,
    paused: BTreeSet<ConnectionId>,
    /// A produce answer left since the last look.
    has_answered_producer: bool,
    /// Nobody has been silent for too long before.
    look_at: Option<MonotonicTime>,
}

impl Clients {
    /// A client, unless it would take a file that replicas may need: one shard's share of the
    /// connections is open already.
    pub(super) fn accept<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) {
        let config = &cx.shard.config;
        let most = (cx.env.connections_max() / config.shards as u64).max(1);
        if self.connected.len() as u64 >= most {
            cx.env.refused(most);
            return cx.io.close(connection);
        }
        let heard = cx.io.now();
        let peer = Peer::new(cx.env.traffic());
        self.connected
            .insert(connection, Client { answers: ResponseQueue::default(), peer, heard });
        self.look_at.get_or_insert(heard.plus(config.connections_idle_max));
    }

    /// When silent clients are looked for.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.look_at
    }

    /// Ends the connections of those who have asked nothing for too long, and wait for nothing.
    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        if self.look_at.is_none_or(|look_at| now < look_at) {
            return;
        }
        let idle_max = cx.shard.config.connections_idle_max;
        let since = |client: &Client| if client.answers.owed() > 0 { now } else { client.heard };
        let due = |client: &Client| since(client).plus(idle_max);
        let silent = self.connected.iter().filter(|(_, client)| due(client) <= now);
        let silent: Vec<ConnectionId> = silent.map(|(&connection, _)| connection).collect();
        silent.into_iter().for_each(|connection| self.end(cx.io, connection));
        self.look_at = self.connected.values().map(due).min();
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.connected.contains_key(&connection)
    }

    /// Forgets a client; what is in flight for it runs to its end and is dropped. Whether it was one.
    pub(super) fn forget(&mut self, connection: ConnectionId) -> bool {
        self.paused.remove(&connection);
        self.connected.remove(&connection).is_some()
    }

    /// What it sent cannot be served, or it cannot be told: the connection ends.
    pub(super) fn end(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        self.forget(connection);
        io.close(connection);
    }

    pub(super) fn take_turn(&mut self, connection: ConnectionId) -> Option<Turn> {
        self.connected.get_mut(&connection).map(|client| client.answers.take_turn())
    }

    /// Counts the frame of a request.
    pub(super) fn note_request<P: ShardEnv>(
        &mut self,
        cx: &Context<'_, P>,
        connection: ConnectionId,
        request: &Request,
        (bytes, received): (usize, MonotonicTime),
    ) {
        if let Some(client) = self.connected.get_mut(&connection) {
            client.heard = received;
            client.peer.asked(cx.shard, cx.env.traffic(), request, bytes);
        }
    }

    /// Answers; the frame leaves when its turn has come.
    pub(super) fn answer(&mut self, io: &mut dyn Io, asker: &RequestContext, response: &Response) {
        match wire::encode_response(&asker.head, response) {
            Ok(frame) => self.send(io, asker, Answer::Frame(vec![frame])),
            Err(_) => self.end(io, asker.connection),
        }
    }

    /// As [`Clients::answer`], with what is encoded already.
    pub(super) fn send(&mut self, io: &mut dyn Io, asker: &RequestContext, answer: Answer) {
        let Some(client) = self.connected.get_mut(&asker.connection) else { return };
        if let Answer::Frame(pieces) = &answer {
            client.peer.answered(asker.head.api, pieces);
        }
        let answers = &mut client.answers;
        answers.ready(asker.turn, answer);
        while let Some(answer) = answers.next() {
            if let Answer::Frame(mut pieces) = answer {
                let head = if pieces.is_empty() { Bytes::new() } else { pieces.remove(0) };
                io.send(asker.connection, head, &pieces);
            }
        }
    }

    /// A produce answer leaves.
    pub(super) fn note_answered_producer(&mut self) {
        self.has_answered_producer = true;
    }

    /// Whether a produce answer left since this was asked last.
    pub(super) fn take_answered_producer(&mut self) -> bool {
        std::mem::take(&mut self.has_answered_producer)
    }

    /// A client with too much unanswered, or unread, is not read from until it has caught up.
    pub(super) fn pause_if_behind<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        undurable_bytes: usize,
    ) {
        let is_behind = self.is_behind(cx.io, cx.shard, connection, undurable_bytes);
        if is_behind && self.paused.insert(connection) {
            cx.io.pause_reading(connection, true);
        }
    }

    fn is_behind(
        &self,
        io: &dyn Io,
        shard: &Shard,
        connection: ConnectionId,
        undurable_bytes: usize,
    ) -> bool {
        let Some(client) = self.connected.get(&connection) else { return false };
        client.answers.owed() >= shard.config.in_flight_requests_max
            || io.unsent_bytes(connection) > UNSENT_BYTES_MAX
            || undurable_bytes > shard.config.undurable_bytes_max
    }

    pub(super) fn resume_paused<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        undurable_bytes: usize,
    ) {
        if self.paused.is_empty() {
            return;
        }
        let is_behind = |&id: &ConnectionId| self.is_behind(cx.io, cx.shard, id, undurable_bytes);
        let caught_up = self.paused.iter().copied().filter(|id| !is_behind(id));
        let caught_up: Vec<ConnectionId> = caught_up.collect();
        for connection in caught_up {
            self.paused.remove(&connection);
            cx.io.pause_reading(connection, false);
        }
    }
}
