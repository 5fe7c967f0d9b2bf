//! Keeps one long-polling fetch in flight to every leader. With a fetch session, a request lists
//! only the partitions whose position has changed.
//!
//! The caller tracks positions and interprets the responses. Fetches use their own connections,
//! because a parked fetch would block produce responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::protocol::StrBytes;

use crate::kafka::protocol::fetch_session::FetchSessionHandler;
use crate::kafka::types::{
    BrokerId, ErrorCode, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::kafka::wire::{FetchPartitionResponse, TopicRef};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::link::Link;
use crate::load::driver::log_starts;
use crate::load::driver::messages::{self, FETCH};
use crate::load::driver::metadata::View;
use crate::load::driver::outcome::Failure;
use crate::runtime::engine::{ConnectionId, Io};
use crate::runtime::measure::evidence::{ConsumerEvidence, Throttle};

/// The longest time for which the leader may hold a fetch, which is the default of the Kafka
/// consumer's `fetch.max.wait.ms`.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// The backoff after a fetch error.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    correlation_id: i32,
    /// Whether the request is a ListOffsets rather than a Fetch.
    is_list_offsets: bool,
    at: MonotonicTime,
}

#[derive(Debug)]
struct Fetcher {
    broker: BrokerId,
    link: Link,
    partitions: Vec<usize>,
    /// The client's side of the fetch session.
    session: FetchSessionHandler<Offset>,
    /// The partitions that the next request must list.
    changed_partitions: Vec<usize>,
    /// Partitions whose log start offset must be requested before the next fetch.
    out_of_range: Vec<PartitionId>,
    /// Whether the next request must begin a new fetch session, and so list all partitions.
    needs_new_session: bool,
    pending: Option<PendingRequest>,
    send_at: MonotonicTime,
}

/// The consumer's connections to the leaders of one topic, each with at most one fetch in flight.
#[derive(Debug)]
pub struct Fetchers {
    topic: TopicRef,
    version: i16,
    response_timeout: Duration,
    fetchers: Vec<Fetcher>,
    is_stale: bool,
    error_count: u64,
    last_failure: Option<Failure>,
    throttle: Throttle,
    /// Partitions whose fetch offset was out of range, each with its log start offset.
    resets: Vec<(PartitionId, Offset)>,
    connections_per_broker: usize,
    gauges: Option<Arc<LoadGauges>>,
}

impl Fetchers {
    /// Creates the fetchers without connecting. A fetch times out `request_timeout` after its
    /// maximum wait.
    pub fn new(topic: &str, request_timeout: Duration) -> Fetchers {
        Fetchers {
            topic: TopicRef { name: StrBytes::from_string(topic.to_owned()), id: TopicId::ZERO },
            version: FETCH.max,
            response_timeout: MAX_WAIT + request_timeout,
            fetchers: Vec::new(),
            is_stale: false,
            error_count: 0,
            last_failure: None,
            throttle: Throttle::default(),
            resets: Vec::new(),
            connections_per_broker: 1,
            gauges: None,
        }
    }

    /// Spreads each leader's partitions round-robin over `count` connections.
    pub(super) fn with_connections(self, count: usize) -> Fetchers {
        Fetchers { connections_per_broker: count.max(1), ..self }
    }

    pub(super) fn with_gauges(self, gauges: Option<Arc<LoadGauges>>) -> Fetchers {
        Fetchers { gauges, ..self }
    }

    /// Assigns each partition to a connection to its leader, opening connections as needed.
    pub fn apply(&mut self, io: &mut dyn Io, view: &View) {
        let topic_id = TopicId(view.topic_id.into_bytes());
        let is_other = (self.version, self.topic.id) != (view.versions.fetch, topic_id);
        (self.version, self.topic.id) = (view.versions.fetch, topic_id);
        let partitions = |fetcher: &mut Fetcher| std::mem::take(&mut fetcher.partitions);
        let before: Vec<Vec<usize>> = self.fetchers.iter_mut().map(partitions).collect();
        let mut led = BTreeMap::<BrokerId, usize>::new();
        for (partition, leader) in view.leaders.iter().enumerate() {
            let Some(leader) = *leader else { continue };
            let Some(address) = view.address_of(leader) else { continue };
            let count = led.entry(leader).or_default();
            let turn = *count % self.connections_per_broker;
            *count += 1;
            match self.fetchers.iter_mut().filter(|fetcher| fetcher.broker == leader).nth(turn) {
                Some(fetcher) => {
                    view.redirect(io, &mut fetcher.link, leader, address);
                    fetcher.partitions.push(partition);
                }
                None => self.fetchers.push(Fetcher {
                    broker: leader,
                    link: view.connect(io, leader, address),
                    partitions: vec![partition],
                    session: FetchSessionHandler::default(),
                    changed_partitions: Vec::new(),
                    out_of_range: Vec::new(),
                    needs_new_session: true,
                    pending: None,
                    send_at: MonotonicTime::ZERO,
                }),
            }
        }
        for (fetcher, before) in self.fetchers.iter_mut().zip(before) {
            fetcher.needs_new_session |= is_other || fetcher.partitions != before;
        }
    }

    /// Reopens the lost connections whose pause before reconnecting has ended.
    pub fn reopen(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        self.fetchers.iter_mut().for_each(|fetcher| fetcher.link.reopen_if_due(io, now));
    }

    /// Closes every connection.
    pub fn hang_up(&mut self, io: &mut dyn Io) {
        let now = io.now();
        self.fetchers.drain(..).for_each(|mut fetcher| fetcher.link.give_up(io, now));
    }

    /// Returns whether every connection to a leader is up.
    pub fn are_up(&self) -> bool {
        self.fetchers
            .iter()
            .all(|fetcher| fetcher.link.up().is_some() || fetcher.partitions.is_empty())
    }

    /// Returns whether a failure since the last call suggests that the metadata is stale.
    pub fn take_is_stale(&mut self) -> bool {
        std::mem::take(&mut self.is_stale)
    }

    /// Returns the number of fetch errors so far.
    pub fn error_count(&self) -> u64 {
        self.error_count
    }

    /// Adds throttling and the last fetch failure to `evidence`.
    pub(super) fn add_to(&self, evidence: &mut ConsumerEvidence) {
        evidence.throttle = self.throttle;
        evidence
            .problems
            .extend(self.last_failure.map(|last| format!("fetches failed with {last}")));
    }

    /// Marks `connection` as established, if it belongs to a fetcher.
    pub fn on_connected(&mut self, connection: ConnectionId) {
        if let Some(index) = self.position(connection) {
            self.fetchers[index].link.on_connected();
        }
    }

    /// Resets the fetcher that owned the closed `connection`, if any.
    pub fn on_closed(&mut self, connection: ConnectionId, now: MonotonicTime) {
        if let Some(index) = self.position(connection) {
            let fetcher = &mut self.fetchers[index];
            fetcher.link.on_closed(now);
            self.last_failure = Some(Failure::Disconnected);
            (fetcher.pending, fetcher.needs_new_session) = (None, true);
            self.is_stale = true;
        }
    }

    /// Sends a fetch on every idle connection, for each partition from the offset that
    /// `next_offset` returns. Also closes the connections whose request has timed out.
    pub fn pump(
        &mut self,
        io: &mut dyn Io,
        next_offset: impl Fn(usize) -> Offset,
        now: MonotonicTime,
    ) {
        for fetcher in &mut self.fetchers {
            if fetcher.pending.is_some_and(|pending| pending.at.plus(self.response_timeout) <= now)
            {
                fetcher.link.give_up(io, now);
                self.last_failure = Some(Failure::TimedOut);
                (fetcher.pending, fetcher.needs_new_session) = (None, true);
                self.is_stale = true;
            }
            fetcher.link.reopen_if_due(io, now);
            let Some(connection) = fetcher.link.up() else { continue };
            if fetcher.pending.is_some() || fetcher.send_at > now || fetcher.partitions.is_empty() {
                continue;
            }
            if !fetcher.out_of_range.is_empty() {
                let correlation_id = fetcher.link.correlation_id();
                let partitions = std::mem::take(&mut fetcher.out_of_range);
                if let Some(frame) =
                    log_starts::request(correlation_id, &self.topic.name, &partitions)
                {
                    io.send(connection, frame, &[]);
                    fetcher.pending =
                        Some(PendingRequest { correlation_id, is_list_offsets: true, at: now });
                    continue;
                }
            }
            if std::mem::take(&mut fetcher.needs_new_session) {
                fetcher.session.reset();
                fetcher.changed_partitions.clone_from(&fetcher.partitions);
            }
            let topic = &self.topic;
            let named = fetcher.changed_partitions.drain(..);
            let named = named.map(|partition| (of(topic, partition), next_offset(partition)));
            let Some(ask) = fetcher.session.next_request(named.collect()) else { continue };
            let correlation_id = fetcher.link.correlation_id();
            let frame = messages::fetch(correlation_id, self.version, topic, MAX_WAIT, &ask);
            io.send(connection, frame, &[]);
            fetcher.pending =
                Some(PendingRequest { correlation_id, is_list_offsets: false, at: now });
        }
    }

    /// Returns the time at which [`Fetchers::pump`] must next be called.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let deadline = |fetcher: &Fetcher| match (fetcher.pending, fetcher.link.up()) {
            (Some(pending), _) => Some(pending.at.plus(self.response_timeout)),
            (None, Some(_)) if fetcher.partitions.is_empty() => None,
            (None, Some(_)) => Some(fetcher.send_at),
            (None, None) => fetcher.link.reopen_at(),
        };
        self.fetchers.iter().filter_map(deadline).min()
    }

    /// Decodes a response, and returns those of its partitions that have no error. The list is
    /// empty if the frame is malformed or `connection` is not a fetcher's.
    pub fn on_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) -> Vec<FetchPartitionResponse> {
        let Some(index) = self.position(connection) else { return Vec::new() };
        let fetcher = &mut self.fetchers[index];
        let pending = fetcher.pending.take();
        if pending.is_some_and(|pending| pending.is_list_offsets) {
            self.resets.extend(log_starts::response(frame));
            return Vec::new();
        }
        fetcher.link.on_response();
        let mut throttle = Throttle::default();
        let answer = messages::read_fetch(self.version, frame, &mut throttle).ok();
        self.throttle.record(throttle.longest_ms);
        if let Some(gauges) = &self.gauges {
            gauges.fetch_throttle.record(received, throttle.longest_ms);
        }
        let answer =
            answer.filter(|(id, _)| pending.is_some_and(|pending| pending.correlation_id == *id));
        let Some((_, response)) = answer else {
            self.error_count += 1;
            fetcher.link.give_up(io, received);
            self.last_failure = Some(Failure::Malformed);
            fetcher.needs_new_session = true;
            return Vec::new();
        };
        if messages::says_session_is_over(response.error) {
            fetcher.needs_new_session = true;
            return Vec::new();
        }
        fetcher.session.handle_response(response.session_id);
        let mut partitions = Vec::new();
        for topic in response.topics {
            partitions.extend(topic.partitions);
        }
        for partition in partitions.iter().filter(|partition| partition.has_news()) {
            let index = partition.partition.0.unsigned_abs() as usize;
            if fetcher.session.take(of(&self.topic, index), true).is_some() {
                fetcher.changed_partitions.push(index);
            }
        }
        let errors = partitions.iter().map(|partition| partition.error);
        for error in errors.chain([response.error]).filter(|error| *error != ErrorCode::None) {
            self.error_count += 1;
            self.last_failure = Some(Failure::Broker(error));
            self.is_stale |= messages::says_leader_moved(error);
            self.fetchers[index].send_at = received.plus(RETRY_PAUSE);
        }
        for one in partitions.iter().filter(|one| one.error == ErrorCode::OffsetOutOfRange) {
            match one.log_start_offset {
                Some(start) => self.resets.push((one.partition, start)),
                None => self.fetchers[index].out_of_range.push(one.partition),
            }
        }
        partitions.retain(|partition| partition.error == ErrorCode::None);
        partitions
    }

    /// Takes the partitions whose fetch offset was out of range, with their log start offsets.
    pub(super) fn take_out_of_range(&mut self) -> Vec<(PartitionId, Offset)> {
        std::mem::take(&mut self.resets)
    }

    /// Returns the broker at the other end of `connection`, if that is a fetcher's connection.
    pub fn broker_of(&self, connection: ConnectionId) -> Option<BrokerId> {
        self.position(connection).map(|index| self.fetchers[index].broker)
    }

    /// Returns the broker at the other end of `connection` and its address, if that is a fetcher's
    /// connection.
    pub(super) fn peer_of(&self, connection: ConnectionId) -> Option<(BrokerId, SocketAddr)> {
        let fetcher = &self.fetchers[self.position(connection)?];
        Some((fetcher.broker, fetcher.link.address()))
    }

    fn position(&self, connection: ConnectionId) -> Option<usize> {
        self.fetchers.iter().position(|fetcher| fetcher.link.owns(connection))
    }
}

fn of(topic: &TopicRef, partition: usize) -> TopicPartition {
    TopicPartition { topic: topic.id, partition: PartitionId(partition as i32) }
}
