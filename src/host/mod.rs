//! How a broker shard handles requests, I/O completions and timers. No socket,
//! disk, clock or thread: connections and disk operations are asked for through [`Io`], all else through
//! [`ShardEnv`]. The broker's process gives it the real ones, the simulation its own; both run this code.
//!
//! In reading order: `env` (what it is given), `shard` (what all parts share), [`Host`] (events in,
//! to the part that owns them), `requests` (frames to questions, by partition), `scatter` (questions
//! to the shards that own them, answers together again), with `produce`, `fetch`, `offsets` and
//! `log_dirs`, `log_info` (what each kind of request asks, and its response), `fetch_sessions` (fetches
//! that go on from the last one), `clients` (answers in turn), `replicas` (machines and logs),
//! `remote_wal` (uploads to an object store),
//! `following` (fetches from leaders), `controller_link`, `roles` (what the metadata log means here),
//! `stopping`, `describe` and `topic_pages` (what is told of the cluster); `trace`, `traffic` and
//! `isr_watch` only look.
//!
//! Parts do not call each other: what one has for another, on this shard or not, is a [`Message`] in
//! the shard's `mail`, and is read when the part at hand is done.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod clients;
pub mod controller_api;
mod controller_link;
mod describe;
mod describe_configs;
mod env;
mod error;
mod fetch;
mod fetch_sessions;
mod following;
mod groups;
mod isr_watch;
mod log_dirs;
mod log_info;
mod mail;
mod message;
mod offsets;
mod produce;
mod producer_ids;
mod remote_wal;
mod replicas;
mod requests;
mod response_queue;
mod roles;
mod scatter;
mod shard;
mod slots;
mod stopping;
#[cfg(test)]
mod tests;
mod timers;
mod topic_pages;
mod trace;
mod traffic;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use self::clients::Clients;
pub use self::controller_link::{ControllerLink, registration};
pub use self::env::{Log, LogRead, Opened, ReadRange, ShardEnv};
pub use self::error::HostError;
use self::following::Following;
use self::groups::Groups;
pub use self::isr_watch::IsrEvents;
pub use self::message::{Message, ShardId, ToController};
use self::remote_wal::{RemoteWal, StoreEvent};
pub use self::replicas::Tally;
use self::replicas::{Replicas, tally};
use self::roles::Roles;
use self::scatter::Requests;
pub use self::shard::Context;
use self::shard::Shard;
pub(crate) use self::shard::shard_of;
use self::stopping::Stopping;
#[doc(hidden)]
pub use self::{
    env::LogRead as Reading, env::ReadRange as Wanted, env::ShardEnv as Place,
    message::PartitionRequest as Question, message::PartitionResponse as Answered,
    message::SessionRead as StandingPart, shard::Context as Surroundings,
};
use crate::config::node::BrokerConfig;
use crate::engine::{CloseReason, ConnectionId, Event, Io, OperationId};
use crate::protocol::metadata::ClusterMetadata;
use crate::protocol::partition::Partition;
use crate::types::{ClockId, MonotonicTime, TopicPartition};

/// What a part may touch beside itself.
macro_rules! cx {
    ($host:ident, $io:ident) => {
        &mut Context { io: $io, shard: &mut $host.shard, env: &mut $host.env }
    };
}
use cx;

/// One shard of a broker.
pub struct Host<P: ShardEnv> {
    shard: Shard,
    env: P,
    clients: Clients,
    requests: Requests,
    replicas: Replicas<P::Log>,
    /// Where followers read objects.
    remote_wal: Option<RemoteWal<P::Log>>,
    roles: Roles,
    following: Following,
    groups: Groups,
    /// Shard 0's alone.
    link: Option<ControllerLink>,
    stopping: Stopping,
}

impl<P: ShardEnv> Host<P> {
    /// A shard of the broker `config` describes. Shard 0 has the link to the controllers.
    pub fn new(
        id: ShardId,
        config: Arc<BrokerConfig>,
        clock: ClockId,
        env: P,
        link: Option<ControllerLink>,
    ) -> Host<P> {
        Host {
            replicas: Replicas::default(),
            remote_wal: RemoteWal::new(&config),
            requests: Requests::new(config.shards),
            shard: Shard::new(id, config, clock),
            env,
            clients: Clients::default(),
            roles: Roles::default(),
            following: Following::default(),
            groups: Groups::default(),
            link,
            stopping: Stopping::default(),
        }
    }

    /// What it was given.
    pub fn place(&self) -> &P {
        &self.env
    }

    /// See [`Host::place`].
    pub fn place_mut(&mut self) -> &mut P {
        &mut self.env
    }

    /// The cluster as this shard knows it.
    pub fn metadata(&self) -> &ClusterMetadata {
        &self.shard.metadata
    }

    /// The machines and logs of this shard's replicas.
    pub fn replicas(&self) -> impl Iterator<Item = (TopicPartition, &Partition, &P::Log)> {
        self.replicas.live().map(|replica| (replica.id, &replica.machine, &replica.log))
    }

    /// What metrics say of this shard's replicas.
    pub fn tally(&mut self) -> Tally {
        tally(&mut self.replicas)
    }

    /// Ends the shard as a kill does: what it was given, and the logs as they are.
    pub fn dismantle(self) -> (P, Vec<(TopicPartition, P::Log)>) {
        (self.env, self.replicas.into_logs().collect())
    }

    /// Why the shard ended other than by being asked to.
    pub fn failure(&self) -> Option<&HostError> {
        self.shard.failure.as_ref()
    }

    /// See [`Host::failure`]; and everything it was given goes.
    ///
    /// # Errors
    /// The failure.
    pub fn into_result(self) -> Result<(), HostError> {
        self.shard.failure.map_or(Ok(()), Err)
    }

    /// Whether the shard has ended.
    pub fn is_finished(&self) -> bool {
        self.stopping.is_finished() || self.shard.failure.is_some()
    }

    /// The shard runs from now on. Shard 0 opens the port, and tells the others.
    pub fn start(&mut self, io: &mut dyn Io) {
        if self.shard.is_first() {
            let address = self.shard.config.listen;
            self.listen(io, address);
        }
        self.read_mail(io);
    }

    /// A message of another shard, or of whoever watches for signals.
    pub fn on_message(&mut self, io: &mut dyn Io, message: Message) {
        self.take(io, message);
        self.read_mail(io);
    }

    /// One event of a connection, a disk operation, or the clock.
    pub fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        if self.stopping.has_closed() {
            return;
        }
        match event {
            Event::Deadline => self.tick(io),
            Event::Woken => {}
            Event::Accepted { connection } => self.clients.accept(cx!(self, io), connection),
            Event::Connected { connection } => self.connected(io, connection),
            Event::Frame { connection, frame, received } => {
                self.frame(io, connection, frame.freeze(), received);
            }
            Event::Closed { connection, reason } => {
                if let CloseReason::BadFrameLength(length) = reason {
                    self.env.misunderstood(format_args!("a frame of {length} bytes"));
                }
                self.closed(io, connection);
            }
            Event::Written { operation, result, completed } => {
                self.written(io, operation, result, completed);
            }
            Event::Read { operation, result } => match &mut self.remote_wal {
                Some(remote_wal) if remote_wal.is_reading(operation) => {
                    remote_wal.read_done(cx!(self, io), &mut self.replicas, result);
                }
                _ => self.replicas.read_done(cx!(self, io), operation, result),
            },
        }
        self.read_mail(io);
    }

    /// After every batch of events: starts what the batch made possible.
    pub fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.on_batch_end_with(io, |_| {});
    }

    /// [`Host::on_batch_end`]; `before_close` sees a stopping shard while it still has its replicas.
    pub(crate) fn on_batch_end_with(&mut self, io: &mut dyn Io, before_close: impl FnOnce(&Self)) {
        if self.stopping.has_closed() {
            return;
        }
        self.resume_waiting(io);
        self.replicas.start_writes(cx!(self, io));
        self.on_store_event(io, StoreEvent::Idle);
        self.read_mail(io);
        self.serve_later(io);
        self.following.send_fetches(cx!(self, io), &mut self.replicas);
        self.clients.resume_paused(cx!(self, io), self.replicas.overview.undurable_bytes);
        self.read_mail(io);
        if self.stopping.is_draining() {
            before_close(self);
        }
        self.stopping.close_when_quiet(cx!(self, io), &mut self.replicas);
        self.send_mail();
    }

    /// When [`Event::Deadline`] is wanted.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        if self.stopping.has_closed() {
            return None;
        }
        let link = self.link.as_ref().and_then(ControllerLink::deadline);
        let uploads = self.remote_wal.as_ref().and_then(RemoteWal::deadline);
        let fetches = self.requests.fetch_sessions.deadline();
        let own = [self.replicas.deadline(), self.following.deadline(), self.groups.deadline()];
        own.into_iter().chain([link, uploads, fetches, self.clients.deadline()]).flatten().min()
    }

    // --- events to the part that owns them -------------------------------------------------------

    fn listen(&mut self, io: &mut dyn Io, address: SocketAddr) {
        match io.listen(address) {
            Ok(bound) if self.shard.is_first() => {
                self.shard.post_others(|| Message::Listen(bound));
                if let Err(error) = self.env.listening(bound) {
                    self.shard.fail(error);
                }
                if let Some(link) = &mut self.link {
                    link.start(cx!(self, io), bound);
                }
            }
            Ok(_) => {}
            Err(source) => self.shard.fail(HostError::Listen { address, source }),
        }
    }

    fn connected(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        if !self.following.connected(connection)
            && let Some(link) = &mut self.link
        {
            link.connected(cx!(self, io), connection);
        }
    }

    fn frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        if self.must_hold(connection) {
            self.hold(io, connection, frame, received);
        } else if self.clients.owns(connection) {
            let (clients, requests) = (&mut self.clients, &mut self.requests);
            requests.take(cx!(self, io), clients, connection, frame, received);
            let undurable_bytes = self.replicas.overview.undurable_bytes;
            self.clients.pause_if_behind(cx!(self, io), connection, undurable_bytes);
        } else if self.following.owns(connection) {
            let replicas = &mut self.replicas;
            self.following.answered(cx!(self, io), replicas, connection, frame, received);
        } else if let Some(link) = &mut self.link {
            link.answered(cx!(self, io), connection, frame);
        }
    }

    fn closed(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        self.requests.fetch_sessions.end(&mut self.shard, connection);
        if self.clients.forget(connection) {
            return self.requests.abandon(cx!(self, io), connection);
        }
        if self.following.closed(cx!(self, io), &mut self.replicas, connection) {
            return;
        }
        if let Some(link) = &mut self.link {
            link.closed(cx!(self, io), connection);
        }
    }

    fn on_store_event(&mut self, io: &mut dyn Io, event: StoreEvent) {
        if let Some(remote_wal) = &mut self.remote_wal {
            remote_wal.on_event(cx!(self, io), &mut self.replicas, event);
        }
    }

    fn tick(&mut self, io: &mut dyn Io) {
        self.replicas.tick(cx!(self, io));
        self.on_store_event(io, StoreEvent::Tick);
        self.groups.tick(cx!(self, io));
        self.requests.fetch_sessions.tick(io.now());
        self.clients.tick(cx!(self, io));
        if let Some(link) = &mut self.link {
            link.tick(cx!(self, io));
        }
    }

    /// A write or sync is done.
    pub fn written(
        &mut self,
        io: &mut dyn Io,
        operation: OperationId,
        result: std::io::Result<()>,
        completed: MonotonicTime,
    ) {
        self.replicas.written(cx!(self, io), operation, result, completed);
        self.read_mail(io);
    }

    /// Answers the fetches that come after producers: the writes of the event batch are handed over
    /// first, and producers just answered get the CPU if they share it, as their wake-up alone does
    /// not take it from this shard.
    fn serve_later(&mut self, io: &mut dyn Io) {
        // One that an earlier batch has answered has run since.
        let has_answered_producer = self.clients.take_answered_producer();
        if !self.replicas.has_served_later() {
            return;
        }
        io.submit_now();
        if has_answered_producer {
            self.env.let_clients_run();
        }
        self.replicas.serve_later(cx!(self, io));
        self.read_mail(io);
    }
}
