//! The producer: connections, in-flight windows and retries.
//!
//! `requests` builds produce requests, `responses` handles responses and failures, `sequence` holds an
//! idempotent producer's state, `turns` orders the partitions of a connection, and `connections`
//! assigns partitions to connections. `load` decides when a batch closes, and `batcher` encodes it.
//!
//! Hot path: requests and responses reuse their memory. Partitions with nothing to send are not
//! visited.

mod connections;
mod requests;
mod responses;
mod sequence;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use crate::client::link::Link;
use crate::client::write_limit::WriteLimit;
use crate::config::workload::LingerScope;
use crate::driver::CLIENT_ID;
use crate::driver::batcher::Batcher;
use crate::driver::error::DriverError;
use crate::driver::load::{Batching, LoadMode, PartitionLoad};
use crate::driver::messages::PRODUCE;
use crate::driver::recorder::{BatchFacts, Recorder};
use crate::driver::role::Role;
use crate::driver::spec::{CellSpec, Retry};
use crate::driver::trackers::Trackers;
use crate::engine::{ConnectionId, Io};
use crate::measure::evidence::ProducerEvidence;
use crate::types::{Acks, BrokerId, MonotonicTime, PartitionId, Spares};
use crate::wire::{self, FrameEncoder, ProduceParams, ProduceResults};

pub use self::sequence::Sequence;
use self::turns::{Turn, Turns};

/// How often a full socket is polled under `acks=0`, where no response signals that it has room.
const UNSENT_PAUSE: Duration = Duration::from_millis(1);

/// Batches after which no further request is sent before responses are read: a few milliseconds of
/// work at 64 KiB a batch.
pub const PUMP_BATCHES_MAX: usize = 32;

/// The state that the producer borrows for one round of work.
pub struct Round<'a> {
    /// The engine.
    pub io: &'a mut dyn Io,
    /// Records the results.
    pub recorder: &'a mut Recorder,
    /// Tracks the batches that consumers must receive.
    pub(super) trackers: &'a mut Trackers,
}

impl Round<'_> {
    /// The recorder, set to end the linger of `batch` at `ready`, when its request could first be
    /// sent. Only the wait after that is schedule lag.
    fn recorder_for(&mut self, batch: &BatchFacts, ready: Option<MonotonicTime>) -> &mut Recorder {
        if let Some(ready) = ready {
            let linger = ready.since(batch.dues.oldest());
            self.recorder.lingering = Some(Batching { records_max: u64::MAX, linger });
        }
        self.recorder
    }
}

#[derive(Debug)]
struct Partition {
    load: PartitionLoad,
    /// Batches to retry, in their original order. They are sent before any new batch.
    resend: VecDeque<(BatchFacts, Bytes)>,
    resend_at: MonotonicTime,
    /// Set when the leader has moved. Nothing is sent until the metadata is refreshed.
    awaits_view: bool,
    /// Set if the producer is idempotent.
    sequence: Option<Sequence>,
    /// The index of the partition's current connection.
    producer: Option<usize>,
    turn: Option<Turn>,
    /// Its other connections, least recently used first.
    spare: VecDeque<usize>,
    /// The number of batches in flight.
    in_flight: usize,
    in_flight_max: usize,
}

#[derive(Debug)]
struct InFlight {
    facts: BatchFacts,
    /// The encoded batch, kept only if retries are enabled.
    batch: Option<Bytes>,
}

/// A produce request in flight, with at most one batch of each partition.
#[derive(Debug)]
struct Request {
    correlation_id: i32,
    sent: MonotonicTime,
    /// When its first batch was ready, if batches linger together.
    ready: Option<MonotonicTime>,
    batches: Vec<InFlight>,
}

/// One connection and its requests in flight.
#[derive(Debug)]
struct Producer {
    broker: BrokerId,
    link: Link,
    /// Its key in `by_connection`.
    established: Option<ConnectionId>,
    in_flight: VecDeque<Request>,
    has_partitions: bool,
    turns: Turns,
    /// Under `acks=0`, whether the socket was full when last polled.
    is_socket_full: bool,
    /// Whether it is in `active`.
    is_active: bool,
    /// Whether it carried a request in the measured part.
    was_used: bool,
}

#[derive(Debug)]
struct Rules {
    request: ProduceParams,
    acks: Acks,
    retry: Retry,
    linger_scope: LingerScope,
    /// The linger, if a request for a ready batch also carries batches that are still lingering.
    shared_linger: Option<Duration>,
    connections: usize,
    /// Whether the batches of a partition must be appended in the order they were sent.
    keeps_order: bool,
    /// The in-flight limit of a partition with several connections. It bounds memory under
    /// overload.
    spread_batches_max: usize,
    request_timeout: Duration,
    /// The most requests in flight per connection.
    window: usize,
    /// The most batches in flight over all connections.
    window_total: usize,
    /// The most bytes queued for a socket. Under `acks=0` this replaces the windows.
    unsent_bytes_max: usize,
    /// See [`CellSpec::injected_slowdown`].
    injected_slowdown: f64,
    late_limit: Option<Duration>,
    write_limit: Option<Arc<WriteLimit>>,
}

/// All producer connections of a cell.
#[derive(Debug)]
pub struct Producers {
    rules: Rules,
    began: MonotonicTime,
    partitions: Vec<Partition>,
    /// Connections to the same leader are adjacent.
    producers: Vec<Producer>,
    by_connection: BTreeMap<ConnectionId, usize>,
    /// The connections that are polled, next first: idle ones cost the event loop nothing.
    active: VecDeque<usize>,
    /// The number of batches in flight.
    in_flight: usize,
    is_stale: bool,
    has_acknowledgement: bool,
    /// An authorization error before the first acknowledgement.
    denied: Option<DriverError>,
    evidence: ProducerEvidence,
    pumped_at: MonotonicTime,
    /// Memory that requests and responses reuse.
    encoder: FrameEncoder,
    taken: Vec<(BatchFacts, Bytes)>,
    spare_batches: Spares<InFlight>,
    results: ProduceResults,
}

impl Producers {
    /// Producers for the partitions of `role`, without connections yet.
    pub(super) fn new(spec: &CellSpec, role: &Role) -> Producers {
        let load_length = spec.warmup + spec.duration;
        let end_ns = u64::try_from(load_length.as_nanos()).unwrap_or(u64::MAX);
        let partitions = if role.produces { spec.partitions } else { 0 };
        let batch_bytes = spec.batch_bytes.max(spec.record_bytes);
        let load = |partition: u32| {
            let end_ns = if role.owns(partition as usize) { end_ns } else { 0 };
            role.shared.partitioning.load(spec, partition, end_ns)
        };
        let partition = |partition| Partition {
            load: load(partition),
            resend: VecDeque::new(),
            resend_at: MonotonicTime::ZERO,
            awaits_view: false,
            sequence: None,
            producer: None,
            turn: None,
            spare: VecDeque::new(),
            in_flight: 0,
            in_flight_max: usize::MAX,
        };
        let window_total = match spec.load {
            LoadMode::ClosedLoop { in_flight } => Some(role.part_of(in_flight)),
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => None,
        };
        let linger_scope = role.shared.partitioning.linger_scope;
        let lingers = matches!(spec.load, LoadMode::OpenLoop { .. }) && !spec.linger.is_zero();
        Producers {
            rules: Rules {
                request: ProduceParams {
                    client_id: CLIENT_ID,
                    version: PRODUCE.max,
                    topic: StrBytes::from_string(spec.topic.clone()),
                    acks: spec.acks.to_wire(),
                    timeout_ms: wire::millis(spec.request_timeout),
                    wants_stamps: spec.acks != Acks::None,
                },
                acks: spec.acks,
                retry: spec.retry,
                linger_scope,
                shared_linger: (lingers && linger_scope == LingerScope::Broker)
                    .then_some(spec.linger),
                connections: spec.connections,
                keeps_order: spec.idempotent || spec.keep_history,
                spread_batches_max: spec
                    .in_flight_max
                    .max(requests::IN_FLIGHT_BYTES_MAX / batch_bytes),
                request_timeout: spec.request_timeout,
                window: window_total.unwrap_or(spec.in_flight_max),
                window_total: window_total.unwrap_or(usize::MAX),
                unsent_bytes_max: (spec.in_flight_max.saturating_mul(spec.batch_bytes))
                    .div_ceil(spec.connections.div_ceil(role.part_of(spec.partitions as usize))),
                injected_slowdown: spec.injected_slowdown,
                late_limit: role.shared.late_limit,
                write_limit: role.shared.write_limit.clone(),
            },
            began: MonotonicTime::ZERO,
            partitions: (0..partitions).map(partition).collect(),
            producers: Vec::new(),
            by_connection: BTreeMap::new(),
            active: VecDeque::new(),
            in_flight: 0,
            is_stale: false,
            has_acknowledgement: false,
            denied: None,
            evidence: ProducerEvidence::default(),
            pumped_at: MonotonicTime::ZERO,
            encoder: FrameEncoder::default(),
            taken: Vec::new(),
            spare_batches: Spares::default(),
            results: ProduceResults::default(),
        }
    }

    /// Reschedules partition `index` after its next send time may have changed.
    fn reschedule(&mut self, index: usize) {
        let Some(at) = self.closes(index) else { return };
        // For fairness, a partition that has just sent queues behind all that are due, however far
        // it lags.
        let at = at.max(self.pumped_at);
        let Partition { producer, turn, .. } = &mut self.partitions[index];
        if let Some(producer) = *producer {
            self.producers[producer].turns.set(index, turn, at);
            self.activate(producer);
        }
    }

    /// Sets the start of the load. Do not call `pump` before that time.
    pub fn begin(&mut self, at: MonotonicTime) {
        self.began = at;
    }

    /// Extends the load to `until`, and resets the evidence for the new measured part.
    pub fn extend_to(&mut self, until: MonotonicTime) {
        let end_ns = self.elapsed_ns(until);
        for index in 0..self.partitions.len() {
            self.partitions[index].load.extend_to(end_ns);
            self.reschedule(index);
        }
        self.evidence = ProducerEvidence { throttle: self.evidence.throttle, ..Default::default() };
        self.producers.iter_mut().for_each(|producer| producer.was_used = false);
    }

    /// Whether `pump` has run since the load began.
    pub fn has_begun(&self) -> bool {
        self.began <= self.pumped_at
    }

    /// Reopens lost connections whose backoff has elapsed.
    pub fn reopen(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        for &index in &self.active {
            self.producers[index].link.reopen_if_due(io, now);
        }
    }

    /// Whether every connection to a leader is up.
    pub fn are_up(&self) -> bool {
        self.producers
            .iter()
            .all(|producer| producer.link.up().is_some() || !producer.has_partitions)
    }

    pub(super) fn is_at_write_limit(&self) -> bool {
        self.rules.write_limit.as_deref().is_some_and(WriteLimit::is_reached)
    }

    /// The error that ends the cell: the user may not write to its topic.
    pub(super) fn take_denied(&mut self) -> Option<DriverError> {
        self.denied.take()
    }

    /// The broker and the address that `connection` leads to, if it is one of these.
    pub(super) fn peer_of(&self, connection: ConnectionId) -> Option<(BrokerId, SocketAddr)> {
        let producer = self.producers.iter().find(|producer| producer.link.owns(connection))?;
        Some((producer.broker, producer.link.address()))
    }

    /// Batches in flight, over all connections.
    pub fn in_flight_batches(&self) -> usize {
        self.in_flight
    }

    /// Whether the metadata needs a refresh, because a request failed since the last call or a
    /// leader is unreachable.
    pub fn take_is_stale(&mut self) -> bool {
        let is_unreachable = |one: &Producer| one.has_partitions && one.link.reopen_at().is_some();
        std::mem::take(&mut self.is_stale) || self.polled().any(is_unreachable)
    }

    /// Whether every due record was sent, and every batch has completed or failed.
    pub fn is_done(&self, now: MonotonicTime) -> bool {
        let now_ns = self.elapsed_ns(now);
        self.in_flight == 0
            && self.partitions.iter().all(|partition| {
                partition.resend.is_empty() && partition.load.closes_ns(now_ns).is_none()
            })
    }

    /// Marks `connection` as established. Returns whether it belongs to a producer.
    pub fn on_connected(&mut self, connection: ConnectionId) -> bool {
        let own = self.producers.iter().position(|producer| producer.link.owns(connection));
        let Some(index) = own else { return false };
        self.producers[index].link.on_connected();
        if let Some(previous) = self.producers[index].established.replace(connection) {
            self.by_connection.remove(&previous);
        }
        self.by_connection.insert(connection, index);
        true
    }

    /// Whether `connection` is an established producer connection.
    pub fn owns(&self, connection: ConnectionId) -> bool {
        self.position(connection).is_some()
    }

    fn position(&self, connection: ConnectionId) -> Option<usize> {
        let index = *self.by_connection.get(&connection)?;
        self.producers[index].link.owns(connection).then_some(index)
    }

    fn polled(&self) -> impl Iterator<Item = &Producer> {
        self.active.iter().map(|&index| &self.producers[index])
    }

    /// Times out overdue requests and sends closed batches. Returns after [`PUMP_BATCHES_MAX`]
    /// batches so that responses are read promptly; the deadline is then already due.
    pub fn pump(&mut self, round: &mut Round<'_>, batcher: &mut Batcher) {
        self.pumped_at = round.io.now();
        self.expire_requests(round, self.pumped_at);
        self.reopen(round.io, self.pumped_at);
        // One request per connection in turn, so that none waits for another's whole window.
        let (mut sent, mut untried) = (0, self.active.len());
        while untried > 0
            && sent < PUMP_BATCHES_MAX
            && !self.is_at_write_limit()
            && let Some(index) = self.active.pop_front()
        {
            let count = self.send_next(round, batcher, index, PUMP_BATCHES_MAX - sent);
            match self.producers[index].is_idle() {
                true => self.producers[index].is_active = false,
                false => self.active.push_back(index),
            }
            sent += count;
            untried = if count == 0 { untried - 1 } else { self.active.len() };
        }
        let oldest = self.polled().filter_map(|producer| Some(producer.in_flight.front()?.sent));
        round.recorder.stalls.awaits(oldest.min());
    }

    /// When [`Producers::pump`] has something to do again.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.polled().filter_map(|producer| self.deadline_of(producer)).min()
    }

    fn deadline_of(&self, producer: &Producer) -> Option<MonotonicTime> {
        if let Some(reopen_at) = producer.link.reopen_at() {
            return Some(reopen_at);
        }
        let oldest = producer.in_flight.front();
        let timeout = oldest.map(|request| request.sent.plus(self.rules.request_timeout));
        if producer.link.up().is_none() || !self.has_window(producer) {
            return timeout;
        }
        let closes = producer.turns.next();
        if producer.is_socket_full {
            return closes.map(|closes| closes.max(self.pumped_at.plus(UNSENT_PAUSE)));
        }
        closes.into_iter().chain(timeout).min()
    }

    /// When partition `index` has something to send.
    fn closes(&self, index: usize) -> Option<MonotonicTime> {
        let partition = &self.partitions[index];
        if partition.awaits_view || !partition.has_room() {
            return None;
        }
        if !partition.resend.is_empty() {
            return Some(partition.resend_at);
        }
        let closes_ns = partition.load.closes_ns(self.elapsed_ns(self.pumped_at));
        closes_ns.map(|closes_ns| MonotonicTime(self.began.0 + closes_ns))
    }

    fn has_window(&self, producer: &Producer) -> bool {
        producer.in_flight.len() < self.rules.window && self.in_flight < self.rules.window_total
    }

    fn elapsed_ns(&self, now: MonotonicTime) -> u64 {
        now.0.saturating_sub(self.began.0)
    }
}

impl Partition {
    fn has_room(&self) -> bool {
        self.in_flight < self.in_flight_max && self.sequence.as_ref().is_none_or(Sequence::has_room)
    }
}

fn index_of(partition: PartitionId) -> usize {
    partition.0.unsigned_abs() as usize
}
