//! A broker shard: handles requests, I/O completions and timers. It has no socket, disk, clock or
//! thread of its own, but uses [`Io`] and [`ShardEnv`]. A broker process and the simulator each
//! supply these, and run the same code.
//!
//! To follow an `acks=all` record, read in this order:
//!
//! 1. [`Host::on_event`] and `requests`: a frame is decoded into reused lists, within `limits`.
//! 2. `produce` submits each batch to its partition: by a call on this shard, or by a [`Message`].
//! 3. `replicas` steps the partition's state machine, which appends and wakes parked fetches.
//! 4. [`Host::on_batch_end`] responds to the followers (`fetch`), and starts the writes.
//! 5. `following`, on each follower, appends and fetches again, which acknowledges.
//! 6. The high watermark completes the produce, and `clients` sends the response in request order.
//!
//! Components are never re-entered: results are queued as messages, which `mail` delivers once the
//! current call has returned. With one shard, this path does not allocate in steady state.
//!
//! Off that path: `scatter` (other requests), `groups`, `remote_wal`, `controller_link`, `roles`
//! (applies the metadata log) and `stopping`. `trace`, `traffic` and `isr_watch` only observe.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod clients;
pub mod controller_api;
mod controller_link;
mod describe;
mod describe_configs;
mod env;
mod error;
mod fetch;
mod following;
mod groups;
mod isr_watch;
mod limits;
mod log_dirs;
mod log_info;
mod mail;
mod message;
pub(crate) mod metadata_copy;
mod offsets;
mod produce;
mod producer_ids;
mod remote_wal;
mod replicas;
mod requests;
mod response_queue;
mod roles;
mod scatter;
mod slots;
mod state;
mod stopping;
#[cfg(test)]
mod tests;
mod timers;
mod topic_pages;
mod trace;
mod traffic;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::clients::Clients;
pub use self::controller_link::{ControllerLink, registration};
pub use self::env::{Log, LogRead, Opened, ReadRange, ShardEnv};
pub use self::error::HostError;
use self::fetch::Fetches;
use self::following::Following;
use self::groups::Groups;
pub use self::isr_watch::IsrEvents;
#[cfg(test)]
pub use self::message::ToController;
pub use self::message::{Message, ShardId};
use self::produce::Produces;
use self::remote_wal::{RemoteWal, StoreEvent};
pub use self::replicas::Tally;
use self::replicas::{Priority, Replicas};
use self::roles::Roles;
use self::scatter::Requests;
pub use self::state::Context;
use self::state::Shard;
pub(crate) use self::state::shard_of;
use self::stopping::Stopping;
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::protocol::partition::Partition;
use crate::kafka::types::{ClockId, MonotonicTime, TopicPartition};
use crate::kafka::wire::RequestDecoder;
use crate::runtime::engine::{CloseReason, ConnectionId, Event, Io};

/// The delay before the shard wakes itself for another batch of events, if work was left over at
/// the end of the previous batch.
const LEFTOVER_DELAY: Duration = Duration::from_micros(100);

/// The size in bytes of the largest response that is read from a leader or a controller. The
/// smaller `request_bytes_max` must not apply, because a follower that refused a response would
/// request the same one again.
const PEER_RESPONSE_BYTES_MAX: usize = 1 << 30;

/// Borrows the [`Context`] from a host.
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
    decoder: RequestDecoder,
    produces: Produces,
    fetches: Fetches,
    requests: Requests,
    replicas: Replicas<P::Log>,
    /// The remote WAL, which uploads the leaders' appends to an object store for followers to read.
    /// `None` unless followers replicate that way.
    remote_wal: Option<RemoteWal<P::Log>>,
    roles: Roles,
    following: Following,
    groups: Groups,
    /// The connection to the controllers. Only shard 0 has one.
    link: Option<ControllerLink>,
    stopping: Stopping,
    /// Whether a batch of events is in progress: the clock has been read since the last
    /// [`Host::on_batch_end`].
    is_in_batch: bool,
}

impl<P: ShardEnv> Host<P> {
    /// Creates shard `id` of the broker that `config` describes. Only shard 0 is given a `link` to
    /// the controllers.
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
            decoder: RequestDecoder::default(),
            produces: Produces::default(),
            fetches: Fetches::new(config.shards),
            requests: Requests::default(),
            shard: Shard::new(id, config, clock),
            env,
            clients: Clients::default(),
            roles: Roles::default(),
            following: Following::default(),
            groups: Groups::default(),
            link,
            stopping: Stopping::default(),
            is_in_batch: false,
        }
    }

    /// Returns the shard's environment.
    pub fn place(&self) -> &P {
        &self.env
    }

    /// Returns the shard's environment for modification.
    pub fn place_mut(&mut self) -> &mut P {
        &mut self.env
    }

    /// Returns this shard's copy of the cluster metadata.
    pub fn metadata(&self) -> &ClusterMetadata {
        &self.shard.metadata
    }

    /// Returns the partition, the state machine and the log of each of this shard's replicas.
    pub fn replicas(&self) -> impl Iterator<Item = (TopicPartition, &Partition, &P::Log)> {
        self.replicas.live().map(|replica| (replica.id, &replica.machine, &replica.log))
    }

    /// The gauges and counters of this shard's replicas.
    pub fn tally(&mut self) -> Tally {
        self.replicas.tally()
    }

    /// Ends the shard abruptly, as if its process were killed. Returns its environment and its
    /// logs, which are not closed.
    pub fn dismantle(self) -> (P, Vec<(TopicPartition, P::Log)>) {
        (self.env, self.replicas.into_logs().collect())
    }

    /// The error that ended the shard, if any.
    pub fn failure(&self) -> Option<&HostError> {
        self.shard.failure.as_ref()
    }

    /// Consumes the shard and returns whether it ended without error.
    ///
    /// # Errors
    /// The error that [`Host::failure`] returns.
    pub fn into_result(self) -> Result<(), HostError> {
        self.shard.failure.map_or(Ok(()), Err)
    }

    /// Whether the shard has ended.
    pub fn is_finished(&self) -> bool {
        self.stopping.is_finished() || self.shard.failure.is_some()
    }

    /// Starts the shard. Shard 0 binds the port, then the others listen on it too.
    pub fn start(&mut self, io: &mut dyn Io) {
        self.shard.now = io.now();
        io.limit_responses(PEER_RESPONSE_BYTES_MAX);
        if self.shard.is_first() {
            let address = self.shard.config.listen;
            self.listen(io, address);
        }
        self.deliver_messages(io);
    }

    /// Handles a message from another shard or the signal handler.
    pub fn on_message(&mut self, io: &mut dyn Io, message: Message) {
        if !matches!(message, Message::Found(..) | Message::Moved(..)) {
            self.shard.now = io.now();
        }
        self.deliver(io, message);
        self.deliver_messages(io);
    }

    /// Handles one event of a connection, a disk operation or the clock.
    #[inline]
    pub fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        if self.stopping.has_closed() {
            return;
        }
        if let Event::Frame { connection, frame, received } = event {
            return self.on_frame(io, connection, frame.freeze(), received);
        }
        self.shard.now = io.now();
        self.is_in_batch = true;
        match event {
            Event::Deadline => self.tick(io),
            Event::Woken | Event::Frame { .. } => {}
            Event::Accepted { connection } => self.clients.accept(cx!(self, io), connection),
            Event::Connected { connection } => self.connected(io, connection),
            Event::Closed { connection, reason } => {
                if let CloseReason::BadFrameLength(length) = reason {
                    self.env.on_protocol_error(format_args!("a frame of {length} bytes"));
                }
                self.closed(io, connection);
            }
            Event::Written { operation, result, completed } => {
                self.replicas.written(cx!(self, io), operation, result, completed);
            }
            Event::Read { operation, result } => match &mut self.remote_wal {
                Some(remote_wal) if remote_wal.is_reading(operation) => {
                    remote_wal.read_done(cx!(self, io), &mut self.replicas, result);
                }
                _ => self.replicas.read_done(cx!(self, io), operation, result),
            },
        }
        self.deliver_messages(io);
    }

    /// Handles a frame that arrived on `connection` at `received`. The frame may be in the engine's
    /// read buffer or already in the logs' memory.
    #[inline]
    pub(crate) fn on_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        if self.stopping.has_closed() {
            return;
        }
        self.shard.now = if self.is_in_batch { self.shard.now.max(received) } else { io.now() };
        self.is_in_batch = true;
        self.frame(io, connection, frame, received);
        self.deliver_messages(io);
    }

    /// Does the work that is deferred to the end of each batch of events: responds to fetches,
    /// starts the writes, sends follower fetches and resumes paused clients.
    pub fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.on_batch_end_with(io, |_| {});
    }

    /// Does the same as [`Host::on_batch_end`]. If the shard is stopping, also calls `before_close`
    /// while the shard still has its replicas.
    pub(crate) fn on_batch_end_with(&mut self, io: &mut dyn Io, before_close: impl FnOnce(&Self)) {
        if self.stopping.has_closed() {
            return;
        }
        while let Some((operation, result)) = self.env.take_read() {
            self.on_event(io, Event::Read { operation, result });
        }
        self.shard.now = io.now();
        self.is_in_batch = false;
        self.resume_waiting(io);
        self.start_held_requests(io);
        self.fetches.sessions.unblock_streams(io);
        // Send the new records to the followers before starting the local writes, so that their
        // writes overlap with the leader's.
        if self.serve_fetches(io, Priority::BeforeWrites) {
            io.submit_now();
        }
        self.replicas.start_writes(cx!(self, io));
        self.on_store_event(io, StoreEvent::Idle);
        self.deliver_messages(io);
        self.serve_after_writes(io);
        self.following.send_fetches(cx!(self, io), &mut self.replicas);
        self.deliver_messages(io);
        self.clients.resume_paused(cx!(self, io), self.replicas.overview.undurable_bytes);
        self.replicas.refresh_overview();
        if self.stopping.is_draining() {
            before_close(self);
        }
        self.stopping.close_when_quiet(cx!(self, io), &mut self.replicas);
        self.send_mail();
    }

    /// Performs the deferred reads that have `priority`, and sends the fetch responses that are
    /// ready. Returns whether there were any such reads.
    #[inline]
    fn serve_fetches(&mut self, io: &mut dyn Io, priority: Priority) -> bool {
        let has_reads = self.replicas.has_deferred(priority);
        if has_reads {
            self.replicas.serve_deferred(cx!(self, io), priority);
            self.deliver_messages(io);
        }
        if self.fetches.sessions.has_changes() {
            let (clients, replicas) = (&mut self.clients, &mut self.replicas);
            self.fetches.sessions.respond_to_complete(cx!(self, io), clients, replicas);
            self.deliver_messages(io);
        }
        has_reads
    }

    /// Serves the followers that waited for a write, and then the fetches that no producer waits
    /// for.
    ///
    /// Before that second group, the shard yields the CPU if a producer has just been sent a
    /// response, because on a shared CPU the producer's wake-up alone does not preempt this shard.
    fn serve_after_writes(&mut self, io: &mut dyn Io) {
        self.serve_fetches(io, Priority::BeforeWrites);
        let has_responded_to_producer = self.produces.take_has_responded();
        if self.replicas.has_deferred(Priority::AfterWrites) {
            io.submit_now();
            if has_responded_to_producer {
                self.env.let_clients_run();
            }
            self.serve_fetches(io, Priority::AfterWrites);
        }
    }

    /// Returns the time at which the shard next needs an [`Event::Deadline`], if any.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        if self.stopping.has_closed() {
            return None;
        }
        let link = self.link.as_ref().and_then(ControllerLink::deadline);
        let uploads = self.remote_wal.as_ref().and_then(RemoteWal::deadline);
        let has_leftover = self.replicas.needs_batch_end()
            || self.fetches.sessions.has_changes()
            || self.clients.has_ready();
        MonotonicTime::earliest([
            has_leftover.then(|| self.shard.now.plus(LEFTOVER_DELAY)),
            self.replicas.deadline(),
            self.fetches.sessions.deadline(),
            self.following.deadline(),
            self.groups.deadline(),
            self.clients.deadline(),
            link,
            uploads,
        ])
    }

    #[cold]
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

    #[cold]
    fn connected(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        if !self.following.connected(cx!(self, io), connection)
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
        if self.must_close(connection) {
            io.close(connection);
        } else if self.must_hold(connection) {
            self.hold(io, connection, frame, received);
        } else if let Some(client) = self.clients.slot(connection) {
            if let Some(frame) = self.clients.admit(cx!(self, io), client, frame, received) {
                self.on_request(io, connection, client, &frame, received);
            }
        } else if let Some(leader) = self.following.leader_of(connection) {
            self.following.on_response(cx!(self, io), &mut self.replicas, leader, frame, received);
        } else if let Some(link) = &mut self.link {
            link.on_frame(cx!(self, io), connection, frame);
        }
    }

    #[cold]
    fn closed(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        self.start_held_produces(io, connection);
        self.fetches.abandon(&mut self.shard, connection);
        if self.clients.remove(connection) {
            return self.requests.abandon(&mut self.shard, connection);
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

    #[inline(never)]
    fn tick(&mut self, io: &mut dyn Io) {
        self.replicas.tick(cx!(self, io));
        self.on_store_event(io, StoreEvent::Tick);
        self.groups.tick(cx!(self, io));
        self.fetches.sessions.tick(self.shard.now);
        self.clients.tick(cx!(self, io));
        if let Some(link) = &mut self.link {
            link.tick(cx!(self, io));
        }
    }
}
