//! Implements a producer, with its connections, its limits on requests in flight, and its retries.
//!
//! `requests` builds produce requests, `responses` handles responses and failures, `sequence` holds
//! an idempotent producer's state, `turns` orders the partitions of a connection, and `connections`
//! assigns partitions to connections. `source` says when a batch is ready, and encodes it.
//!
//! Hot path: requests and responses reuse their memory. Partitions with nothing to send are not
//! visited.

mod connections;
mod repair;
mod requests;
mod responses;
mod sequence;
mod source;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use crate::config::setup::producers::LIBRDKAFKA_UNANSWERED_MAX;
use crate::config::workload::{Client, LingerScope};
use crate::kafka::types::{Acks, BrokerId, MonotonicTime, PartitionId, Spares};
use crate::kafka::wire::{self, ProduceParams, ProduceResults};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::link::Link;
use crate::load::client::write_limit::WriteLimit;
use crate::load::driver::backpressure::Backpressure;
use crate::load::driver::error::DriverError;
use crate::load::driver::load::{Batching, LoadMode};
use crate::load::driver::messages::PRODUCE;
use crate::load::driver::recorder::{BatchFacts, Recorder};
use crate::load::driver::role::Role;
use crate::load::driver::spec::{CellSpec, Retry};
use crate::load::driver::trackers::Trackers;
use crate::runtime::engine::{ConnectionId, Io};
use crate::runtime::measure::evidence::ProducerEvidence;

pub use self::sequence::Sequence;
pub(super) use self::source::Encoders;
use self::source::Source;
use self::turns::{Turn, Turns};

/// The interval at which a full socket is polled under `acks=0`, where no response signals that it
/// has room again.
const UNSENT_PAUSE: Duration = Duration::from_millis(1);

/// The number of batches after which the producer stops sending in order to read responses. At 64
/// KiB a batch, that is a few milliseconds of work.
pub const PUMP_BATCHES_MAX: usize = 32;

/// The I/O interface, the recorder and the consumers' trackers, which a producer borrows while it
/// handles one event or sends its batches.
pub struct Round<'a> {
    /// The engine's I/O interface.
    pub io: &'a mut dyn Io,
    /// The recorder of the cell's measurements.
    pub recorder: &'a mut Recorder,
    /// The trackers of the batches that the consumers must receive.
    pub(super) trackers: &'a mut Trackers,
}

impl Round<'_> {
    /// Returns the recorder. If `ready` is given, first tells the recorder that `batch` lingered
    /// until then, the time at which its request could first be sent. Only the wait after `ready`
    /// then counts as the load generator's lag behind its schedule.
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
    /// Batches to retry, in their original order. They are sent before any new batch.
    resend: VecDeque<(BatchFacts, Bytes)>,
    resend_at: MonotonicTime,
    /// The time before which no new batch is sent, because the consumers were too far behind.
    held_until: MonotonicTime,
    /// Whether the partition's leader has moved. Nothing is then sent until the metadata is
    /// refreshed.
    awaits_view: bool,
    /// The partition's sequence numbers, if the producer is idempotent.
    sequence: Option<Sequence>,
    /// The index of the partition's current connection.
    channel: Option<usize>,
    turn: Option<Turn>,
    /// The indexes of the partition's other connections, least recently used first.
    spare: VecDeque<usize>,
    /// The number of the partition's batches in flight.
    in_flight: usize,
    in_flight_max: usize,
    /// The number of records in the partition's batches in flight. No further batch is sent while
    /// it is at least `unanswered_records_max`.
    unanswered_records: u64,
    unanswered_records_max: u64,
}

#[derive(Debug)]
struct InFlight {
    /// The bytes that count against a share's allowance until the batch is answered or fails.
    held_bytes: u64,
    facts: BatchFacts,
    /// The encoded batch, kept only if retries are enabled.
    batch: Option<Bytes>,
}

/// A produce request in flight, with at most one batch of each partition.
#[derive(Debug)]
struct Request {
    correlation_id: i32,
    sent: MonotonicTime,
    /// The time at which the request's first batch was ready, if the request may also carry batches
    /// that are still lingering.
    ready: Option<MonotonicTime>,
    batches: Vec<InFlight>,
}

/// One connection and its requests in flight.
#[derive(Debug)]
struct Channel {
    broker: BrokerId,
    link: Link,
    /// The id under which this connection is listed in the producer's `by_connection`.
    established: Option<ConnectionId>,
    in_flight: VecDeque<Request>,
    has_partitions: bool,
    turns: Turns,
    /// Whether the socket was full when it was last polled. This is checked only under `acks=0` and
    /// for librdkafka.
    is_socket_full: bool,
    /// Whether this connection is in the producer's `active` queue.
    is_active: bool,
    /// Whether this connection carried a request during the measured period.
    was_used: bool,
}

#[derive(Debug)]
struct Rules {
    request: ProduceParams,
    acks: Acks,
    retry: Retry,
    is_librdkafka: bool,
    /// Whether a batch that a broker rejects as too large is split in two, as the Java client does.
    splits: bool,
    request_bytes_max: usize,
    send_buffer_bytes: Option<usize>,
    linger_scope: LingerScope,
    /// The linger time, if a request for a ready batch also carries batches that are still
    /// lingering.
    shared_linger: Option<Duration>,
    connections: usize,
    /// Whether the batches of a partition must be appended in the order they were sent.
    keeps_order: bool,
    /// The most batches in flight for a partition that uses several connections. The limit bounds
    /// memory under overload.
    spread_batches_max: usize,
    request_timeout: Duration,
    /// The most requests in flight per connection.
    window: usize,
    /// The most batches in flight over all connections.
    window_total: usize,
    /// The most bytes that may be queued for a socket. Under `acks=0`, where nothing is in flight,
    /// this replaces `window` and `window_total`.
    unsent_bytes_max: usize,
    /// The fraction of each acknowledgement's latency for which the producer blocks, to test that a
    /// regression is detected (see [`CellSpec::injected_slowdown`]).
    injected_slowdown: f64,
    late_limit: Option<Duration>,
    write_limit: Option<Arc<WriteLimit>>,
    gauges: Option<Arc<LoadGauges>>,
    backpressure: Option<Arc<Backpressure>>,
}

/// One producer, with its connections to all leaders.
#[derive(Debug)]
pub struct Producer {
    rules: Rules,
    began: MonotonicTime,
    source: Source,
    partitions: Vec<Partition>,
    /// All of the producer's connections. Those to the same leader are adjacent.
    channels: Vec<Channel>,
    by_connection: BTreeMap<ConnectionId, usize>,
    /// The connections that this producer has opened and that its thread's `Fleet`, which routes
    /// events to the producers, does not know yet.
    pub(super) dialled: Vec<ConnectionId>,
    /// The indexes of the connections that have work, in the order in which they are polled. Idle
    /// connections are left out, and so cost the event loop nothing.
    active: VecDeque<usize>,
    /// The number of batches in flight over all connections.
    in_flight: usize,
    /// The batches that were rejected as too large and are yet to be split, each as its partition
    /// and the sequence number of its first record.
    oversized: Vec<(usize, u64)>,
    is_stale: bool,
    has_acknowledgement: bool,
    /// An authorization error that arrived before the first acknowledgement.
    denied: Option<DriverError>,
    evidence: ProducerEvidence,
    pumped_at: MonotonicTime,
    /// Memory that requests and responses reuse.
    spare_batches: Spares<InFlight>,
    results: ProduceResults,
}

impl Producer {
    /// Creates the cell's producer `number`, without connections.
    pub(super) fn new(spec: &CellSpec, role: &Role, number: usize) -> Producer {
        let partitions = if role.produces { spec.partitions } else { 0 };
        let batch_bytes = spec.batch_bytes.max(spec.record_bytes);
        let recipe = role.shared.recipe.as_deref();
        let is_librdkafka = recipe.is_some_and(|recipe| recipe.client == Client::Librdkafka);
        let counts_records = is_librdkafka && spec.idempotent;
        let partition = |_| Partition {
            resend: VecDeque::new(),
            resend_at: MonotonicTime::ZERO,
            held_until: MonotonicTime::ZERO,
            awaits_view: false,
            sequence: None,
            channel: None,
            turn: None,
            spare: VecDeque::new(),
            in_flight: 0,
            in_flight_max: usize::MAX,
            unanswered_records: 0,
            unanswered_records_max: if counts_records {
                LIBRDKAFKA_UNANSWERED_MAX
            } else {
                u64::MAX
            },
        };
        let window_total = match spec.load {
            LoadMode::ClosedLoop { in_flight } => Some(role.part_of(in_flight)),
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => None,
        };
        let linger_scope = role.shared.partitioning.linger_scope;
        let window_bytes =
            if is_librdkafka { 1 } else { spec.in_flight_max.saturating_mul(spec.batch_bytes) };
        let lingers = matches!(spec.load, LoadMode::OpenLoop { .. }) && !spec.linger.is_zero();
        Producer {
            rules: Rules {
                request: ProduceParams {
                    client_id: StrBytes::from_string(role.shared.client_id.clone()),
                    version: PRODUCE.max,
                    topic: StrBytes::from_string(spec.topic.clone()),
                    acks: spec.acks.to_wire(),
                    timeout_ms: wire::millis(spec.request_timeout),
                    wants_stamps: spec.acks != Acks::None,
                },
                acks: spec.acks,
                retry: spec.retry,
                is_librdkafka,
                splits: recipe.is_some() && !is_librdkafka,
                request_bytes_max: recipe
                    .map_or(requests::REQUEST_BYTES_MAX, |recipe| recipe.request_bytes_max),
                send_buffer_bytes: recipe
                    .map(|recipe| recipe.send_buffer_bytes)
                    .filter(|bytes| *bytes > 0),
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
                unsent_bytes_max: window_bytes.div_ceil(
                    spec.connections.div_ceil(role.part_of(spec.partitions as usize).max(1)),
                ),
                injected_slowdown: spec.injected_slowdown,
                late_limit: role.shared.late_limit,
                write_limit: role.shared.write_limit.clone(),
                gauges: role.shared.gauges.clone(),
                backpressure: role.shared.backpressure.clone(),
            },
            began: MonotonicTime::ZERO,
            source: Source::new(spec, role, number),
            partitions: (0..partitions).map(partition).collect(),
            channels: Vec::new(),
            by_connection: BTreeMap::new(),
            dialled: Vec::new(),
            active: VecDeque::new(),
            in_flight: 0,
            oversized: Vec::new(),
            is_stale: false,
            has_acknowledgement: false,
            denied: None,
            evidence: ProducerEvidence::default(),
            pumped_at: MonotonicTime::ZERO,
            spare_batches: Spares::default(),
            results: ProduceResults::default(),
        }
    }

    /// Reschedules partition `index` after its next send time may have changed.
    fn reschedule(&mut self, index: usize) {
        let Some(at) = self.closes(index) else { return };
        // For fairness, a partition that has just sent is queued behind all partitions that are
        // already due, however far it lags.
        let at = at.max(self.pumped_at);
        let Partition { channel, turn, .. } = &mut self.partitions[index];
        if let Some(channel) = *channel {
            self.channels[channel].turns.set(index, turn, at);
            self.activate(channel);
        }
    }

    /// Sets the start of the load. Do not call `pump` before that time.
    pub fn begin(&mut self, at: MonotonicTime) {
        self.began = at;
    }

    /// Extends the load to `until`, after the warm-up was lengthened. The producer's statistics
    /// (`evidence`) start anew, except for throttling and the fastest response.
    pub fn extend_to(&mut self, until: MonotonicTime) {
        self.source.extend_to(self.elapsed_ns(until));
        for index in 0..self.partitions.len() {
            self.reschedule(index);
        }
        let ProducerEvidence { throttle, fastest_response, .. } = self.evidence;
        self.evidence = ProducerEvidence { throttle, fastest_response, ..Default::default() };
        self.channels.iter_mut().for_each(|channel| channel.was_used = false);
    }

    /// Ends the load at `at`, before its planned end.
    pub(super) fn end_at(&mut self, at: MonotonicTime) {
        self.source.extend_to(self.elapsed_ns(at));
    }

    /// Reopens the lost connections whose pause before reconnecting has ended.
    pub fn reopen(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        for &index in &self.active {
            let link = &mut self.channels[index].link;
            if link.reopen_at().is_some() {
                link.reopen_if_due(io, now);
                self.dialled.extend(link.connection());
            }
        }
    }

    /// Returns whether every connection to a leader is up.
    pub fn are_up(&self) -> bool {
        self.channels.iter().all(|channel| channel.link.up().is_some() || !channel.has_partitions)
    }

    pub(super) fn is_at_write_limit(&self) -> bool {
        self.rules.write_limit.as_deref().is_some_and(WriteLimit::is_reached)
            || self.rules.gauges.as_deref().is_some_and(LoadGauges::is_out_of_room)
    }

    /// Takes the error, if there is one, that says that the user may not write to the topic. That
    /// error ends the cell.
    pub(super) fn take_denied(&mut self) -> Option<DriverError> {
        self.denied.take()
    }

    /// Returns the broker at the other end of `connection` and its address, if the connection is
    /// this producer's.
    pub(super) fn peer_of(&self, connection: ConnectionId) -> Option<(BrokerId, SocketAddr)> {
        let channel = self.channels.iter().find(|channel| channel.link.owns(connection))?;
        Some((channel.broker, channel.link.address()))
    }

    /// Returns the number of batches in flight over all connections.
    pub fn in_flight_batches(&self) -> usize {
        self.in_flight
    }

    /// Returns whether the metadata needs a refresh, because a request failed since the last call
    /// or a leader is unreachable.
    pub fn take_is_stale(&mut self) -> bool {
        let is_unreachable = |one: &Channel| one.has_partitions && one.link.reopen_at().is_some();
        std::mem::take(&mut self.is_stale) || self.polled().any(is_unreachable)
    }

    /// Returns whether every record of the load was sent, and every batch has completed or failed.
    pub fn is_done(&self, now: MonotonicTime) -> bool {
        self.in_flight == 0
            && self.source.is_done(self.elapsed_ns(now))
            && self.partitions.iter().all(|partition| partition.resend.is_empty())
    }

    /// Marks `connection` as established. Returns whether it belongs to a producer.
    pub fn on_connected(&mut self, io: &mut dyn Io, connection: ConnectionId) -> bool {
        let own = self.channels.iter().position(|channel| channel.link.owns(connection));
        let Some(index) = own else { return false };
        if let Some(bytes) = self.rules.send_buffer_bytes {
            // The kernel adjusts any size instead of refusing it, so this fails only on
            // a simulated network.
            let _ = io.limit_send_buffer(connection, bytes);
        }
        self.channels[index].link.on_connected();
        if let Some(previous) = self.channels[index].established.replace(connection) {
            self.by_connection.remove(&previous);
        }
        self.by_connection.insert(connection, index);
        true
    }

    fn position(&self, connection: ConnectionId) -> Option<usize> {
        let index = *self.by_connection.get(&connection)?;
        self.channels[index].link.owns(connection).then_some(index)
    }

    fn polled(&self) -> impl Iterator<Item = &Channel> {
        self.active.iter().map(|&index| &self.channels[index])
    }

    /// Times out overdue requests, sends the batches that are ready, and returns how many were
    /// sent. Sending stops after [`PUMP_BATCHES_MAX`] batches so that responses are read promptly.
    /// The next deadline has then already passed.
    pub(super) fn pump(&mut self, round: &mut Round<'_>, encoders: &mut Encoders) -> usize {
        self.pumped_at = round.io.now();
        self.expire_requests(round, self.pumped_at);
        self.reopen(round.io, self.pumped_at);
        while let Some((index, first_sequence)) = self.oversized.pop() {
            self.split(round, encoders, index, first_sequence);
        }
        self.accumulate(encoders);
        // Send one request per connection round-robin, so that no connection waits while another
        // fills its whole in-flight window.
        let (mut sent, mut untried) = (0, self.active.len());
        while untried > 0
            && sent < PUMP_BATCHES_MAX
            && !self.is_at_write_limit()
            && let Some(index) = self.active.pop_front()
        {
            debug_assert!(self.channels[index].is_active, "`active` lists a connection only once");
            let count = self.send_next(round, encoders, index, PUMP_BATCHES_MAX - sent);
            match self.channels[index].is_idle() {
                true => self.channels[index].is_active = false,
                false => self.active.push_back(index),
            }
            sent += count;
            untried = if count == 0 { untried - 1 } else { self.active.len() };
        }
        self.accumulate(encoders);
        sent
    }

    /// If this producer batches like a Kafka client (`load.producers`), appends its due records to
    /// their batches, and reschedules the partitions that became ready earlier.
    fn accumulate(&mut self, encoders: &mut Encoders) {
        let now_ns = self.elapsed_ns(self.pumped_at);
        if let (Source::Accumulated(accumulator), Some(encoder)) =
            (&mut self.source, &mut encoders.accumulated)
        {
            accumulator.fill(now_ns, self.in_flight, encoder);
        }
        while let Some(index) = self.source.pop_changed() {
            self.reschedule(index);
        }
    }

    /// Returns the time at which the oldest request in flight was sent.
    pub(super) fn oldest_request(&self) -> Option<MonotonicTime> {
        self.polled().filter_map(|channel| Some(channel.in_flight.front()?.sent)).min()
    }

    /// Returns the time at which [`Producer::pump`] must next be called.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let fill_ns = match &self.source {
            // Set a timer for appending records only if a connection is below its in-flight limit.
            // Otherwise nothing can be sent before a response arrives.
            Source::Accumulated(accumulator)
                if self.channels.iter().any(|channel| self.has_window(channel)) =>
            {
                accumulator.fill_ns(self.elapsed_ns(self.pumped_at))
            }
            _ => None,
        };
        let fill = fill_ns.map(|fill_ns| MonotonicTime(self.began.0 + fill_ns));
        self.polled().filter_map(|channel| self.deadline_of(channel)).chain(fill).min()
    }

    fn deadline_of(&self, channel: &Channel) -> Option<MonotonicTime> {
        if let Some(reopen_at) = channel.link.reopen_at() {
            return Some(reopen_at);
        }
        let oldest = channel.in_flight.front();
        let timeout = oldest.map(|request| request.sent.plus(self.rules.request_timeout));
        if channel.link.up().is_none() || !self.has_window(channel) {
            return timeout;
        }
        let closes = channel.turns.next();
        if channel.is_socket_full {
            return closes.map(|closes| closes.max(self.pumped_at.plus(UNSENT_PAUSE)));
        }
        closes.into_iter().chain(timeout).min()
    }

    /// Returns the time at which partition `index` next has a batch to send, or `None` if it has
    /// none or may not send.
    fn closes(&self, index: usize) -> Option<MonotonicTime> {
        let partition = &self.partitions[index];
        if partition.awaits_view || !partition.has_room() {
            return None;
        }
        if !partition.resend.is_empty() {
            return Some(partition.resend_at);
        }
        let closes_ns = self.source.ready_ns(index, self.elapsed_ns(self.pumped_at));
        closes_ns.map(|closes_ns| MonotonicTime(self.began.0 + closes_ns).max(partition.held_until))
    }

    /// Panics unless the connections, the partitions and the source agree on which batches are
    /// outstanding.
    fn check_invariants(&self) {
        let requests = self.channels.iter().flat_map(|channel| &channel.in_flight);
        let batches = requests.flat_map(|request| &request.batches);
        assert_eq!(self.in_flight, batches.clone().count());
        let partitions = self.partitions.iter();
        assert_eq!(
            self.in_flight,
            partitions.clone().map(|partition| partition.in_flight).sum::<usize>()
        );
        assert_eq!(
            batches.map(|out| u64::from(out.facts.dues.records())).sum::<u64>(),
            partitions.clone().map(|partition| partition.unanswered_records).sum::<u64>(),
        );
        if let Source::Accumulated(accumulator) = &self.source {
            let resends: usize = partitions.map(|partition| partition.resend.len()).sum();
            assert_eq!(
                accumulator.unanswered.batch_count(),
                self.in_flight + resends,
                "records are kept only while their batch is in flight or awaits a retry"
            );
        }
    }

    fn has_window(&self, channel: &Channel) -> bool {
        channel.in_flight.len() < self.rules.window && self.in_flight < self.rules.window_total
    }

    fn elapsed_ns(&self, now: MonotonicTime) -> u64 {
        now.0.saturating_sub(self.began.0)
    }
}

impl Partition {
    fn has_room(&self) -> bool {
        self.has_room_for_batches() && !self.awaits_records()
    }

    fn awaits_records(&self) -> bool {
        self.unanswered_records >= self.unanswered_records_max
    }

    fn has_room_for_batches(&self) -> bool {
        self.in_flight < self.in_flight_max && self.sequence.as_ref().is_none_or(Sequence::has_room)
    }
}

fn index_of(partition: PartitionId) -> usize {
    partition.0.unsigned_abs() as usize
}
