//! Simulates a cluster and an engine in virtual time. The cell under test runs its production code,
//! but its clock jumps ahead whenever nothing is left to do, and the brokers are minimal stubs.

use std::cell::Cell as Counter;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, CreateTopicsResponse, InitProducerIdResponse, MetadataResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::kafka::record;
use crate::kafka::types::{
    BrokerStamps, ClockId, ErrorCode, HighWatermarkStep, LeaderEpoch, MonotonicTime, Offset,
    PartitionId, ProducerId,
};
use crate::kafka::wire::{
    self, ApiKey, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopicResponse,
    HighWatermarkTrace, Listener, ProducePartition, ProducePartitionResponse, ProduceRequest,
    ProduceResponse, ProduceTopicResponse, Request, RequestHead, Response,
};
use crate::load::driver::error::is_unauthorized;
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{
    App, CloseReason, ConnectionId, Event, FileId, Io, OperationId, Waker, Write,
};
use crate::runtime::measure::clock;

/// The virtual time that sending a frame takes, so that time advances even without waits.
const SEND_NS: u64 = 1_000;
/// The virtual time that one iteration of the event loop takes.
const TURN_NS: u64 = 500;
const CONNECT_NS: u64 = 50_000;
/// The virtual time from a broker's death to the election of new leaders for its partitions.
const ELECTION_NS: u64 = 200_000_000;
const TURNS_MAX: u64 = 5_000_000;
/// The id of every fetch session.
const SESSION: i32 = 9;
/// The first id that InitProducerId returns.
pub const PRODUCER_ID: ProducerId = ProducerId(4_711);

enum Item {
    Deliver(Event),
    ParkedLongEnough(ConnectionId),
    Kill(usize),
    Restart(usize),
    Elect,
}

#[derive(Default)]
pub struct Log {
    pub batches: Vec<Bytes>,
    pub end: i64,
    steps: Vec<HighWatermarkStep>,
    leader: usize,
}

struct Parked {
    head: RequestHead,
    /// The request, expanded to all partitions of its session.
    request: FetchRequest,
}

/// What a fetch session reads, as of its last request.
struct Session {
    last: FetchRequest,
    requests: usize,
}

/// The fake brokers with their one topic, and the engine that the application under test sees.
pub struct Fake {
    now_ns: Counter<u64>,
    order: u64,
    items: BTreeMap<(u64, u64), Item>,
    connections: BTreeMap<ConnectionId, usize>,
    opened: u64,
    parked: BTreeMap<ConnectionId, Parked>,
    sessions: BTreeMap<ConnectionId, Session>,
    /// The number of requests after which a fetch session is evicted.
    pub session_requests_max: usize,
    /// The total number of partitions listed in fetch requests.
    pub partitions_named: usize,
    is_alive: Vec<bool>,
    /// The port of broker 0. The other brokers listen on the following ports.
    pub port: u16,
    pub logs: Vec<Log>,
    topic: StrBytes,
    /// The brokers' response time, in nanoseconds.
    pub answer_ns: u64,
    /// A span of time in which the brokers stall. Responses that are due in it are delayed until
    /// its end.
    pub stall: Option<(u64, u64)>,
    /// A span of time in which both the brokers and the load generator are frozen, as by SIGSTOP.
    pub freeze: Option<(u64, u64)>,
    /// The error codes with which the next produce requests are answered instead of being appended.
    pub refuse: VecDeque<ErrorCode>,
    /// The size limit of a batch, in bytes. If it is set, larger batches are refused, and so are
    /// gaps in a producer's sequence.
    pub message_bytes_max: Option<usize>,
    /// The offset of the brokers' timestamps from the load generator's clock, in nanoseconds.
    pub skew_ns: i64,
    /// The brokers' clock.
    pub clock: ClockId,
    /// Whether produce requests get responses.
    pub answers: bool,
    pub produce_requests: u64,
    /// The newest version that the brokers serve of every API except ApiVersions.
    pub version_max: i16,
    /// The `throttle_time_ms` of produce and fetch responses.
    pub throttle_ms: i32,
    /// The error of every fetched partition.
    pub fetch_error: ErrorCode,
    /// The topic's error in Metadata responses.
    pub metadata_error: ErrorCode,
    pub producer_id_error: ErrorCode,
    /// The operations that Metadata responses report as authorized, if asked.
    pub authorized_operations: i32,
    /// A broker that is advertised and refuses connections.
    pub unreachable: Option<usize>,
    /// The total size of the batches in the largest produce request so far, in bytes.
    pub request_bytes_max: usize,
    /// A slow broker's index, and the nanoseconds that are added to its response time.
    pub slow: Option<(usize, u64)>,
    /// The client id of each connection that carried a produce request.
    pub producing: BTreeMap<ConnectionId, String>,
    next_producer_id: i64,
}

impl Fake {
    pub fn new(brokers: usize) -> Fake {
        Fake {
            now_ns: Counter::new(1_000_000_000),
            order: 0,
            items: BTreeMap::new(),
            connections: BTreeMap::new(),
            opened: 0,
            parked: BTreeMap::new(),
            sessions: BTreeMap::new(),
            session_requests_max: usize::MAX,
            partitions_named: 0,
            is_alive: vec![true; brokers],
            port: 9_000,
            logs: Vec::new(),
            topic: StrBytes::new(),
            answer_ns: 100_000,
            stall: None,
            freeze: None,
            message_bytes_max: None,
            refuse: VecDeque::new(),
            skew_ns: 0,
            clock: clock::clock_id(),
            answers: true,
            produce_requests: 0,
            version_max: i16::MAX,
            throttle_ms: 0,
            fetch_error: ErrorCode::None,
            metadata_error: ErrorCode::None,
            producer_id_error: ErrorCode::None,
            authorized_operations: -1,
            unreachable: None,
            request_bytes_max: 0,
            slow: None,
            producing: BTreeMap::new(),
            next_producer_id: PRODUCER_ID.0,
        }
    }

    /// Replaces the topic by an empty one, whose leaders are assigned to the brokers round-robin.
    pub fn create_topic(&mut self, name: &str, partitions: usize) {
        self.topic = StrBytes::from_string(name.to_owned());
        let brokers = self.is_alive.len();
        let log = |partition| Log { leader: partition % brokers, ..Log::default() };
        self.logs = (0..partitions).map(log).collect();
    }

    /// Returns the address of `broker`.
    pub fn address(&self, broker: usize) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), self.port + broker as u16)
    }

    pub fn kill_at(&mut self, broker: usize, at_ns: u64) {
        self.at(at_ns, Item::Kill(broker));
    }

    pub fn restart_at(&mut self, broker: usize, at_ns: u64) {
        self.at(at_ns, Item::Restart(broker));
    }

    /// Runs `app` until it is finished, and returns it.
    pub fn run<A: App>(&mut self, mut app: A) -> A {
        app.start(self);
        for _ in 0..TURNS_MAX {
            app.on_batch_end(self);
            if app.is_finished() {
                return app;
            }
            let deadline_ns = app.deadline().map(|deadline| deadline.0);
            let item_ns = self.items.first_key_value().map(|((at_ns, _), _)| *at_ns);
            let next_ns = [deadline_ns, item_ns].into_iter().flatten().min();
            let next_ns = next_ns.expect("the app waits for nothing");
            self.now_ns.set(next_ns.max(self.now_ns.get() + TURN_NS));
            if let Some((from_ns, until_ns)) = self.freeze
                && (from_ns..until_ns).contains(&self.now_ns.get())
            {
                self.now_ns.set(until_ns);
            }
            if deadline_ns.is_some_and(|deadline_ns| deadline_ns <= self.now_ns.get()) {
                app.on_event(self, Event::Deadline);
            }
            while let Some(event) = self.next_event() {
                app.on_event(self, event);
            }
        }
        panic!("the app is not finished after {TURNS_MAX} turns");
    }

    fn next_event(&mut self) -> Option<Event> {
        while self.items.first_key_value()?.0.0 <= self.now_ns.get() {
            match self.items.pop_first()?.1 {
                Item::Deliver(event) => return Some(event),
                Item::ParkedLongEnough(connection) => self.answer_parked(connection),
                Item::Kill(broker) => self.kill(broker),
                Item::Restart(broker) => self.is_alive[broker] = true,
                Item::Elect => self.elect(),
            }
        }
        None
    }

    /// Serves one request from a real socket. Returns its response and those of any fetches that it
    /// woke.
    pub fn serve(
        &mut self,
        connection: ConnectionId,
        frame: Bytes,
        now: MonotonicTime,
    ) -> Vec<(ConnectionId, BytesMut)> {
        self.now_ns.set(now.0);
        self.on_request(connection, 0, frame);
        let items = std::mem::take(&mut self.items);
        let answers = items.into_values().filter_map(|item| match item {
            Item::Deliver(Event::Frame { connection, frame, .. }) => Some((connection, frame)),
            _ => None,
        });
        answers.collect()
    }

    fn at(&mut self, at_ns: u64, item: Item) {
        self.order += 1;
        self.items.insert((at_ns, self.order), item);
    }

    fn after(&mut self, delay_ns: u64, item: Item) {
        self.at(self.now_ns.get() + delay_ns, item);
    }

    fn kill(&mut self, broker: usize) {
        self.is_alive[broker] = false;
        let gone = self.connections.iter().filter(|(_, of)| **of == broker);
        let gone: Vec<ConnectionId> = gone.map(|(connection, _)| *connection).collect();
        for connection in gone {
            self.connections.remove(&connection);
            self.parked.remove(&connection);
            self.items.retain(|_, item| match item {
                Item::Deliver(Event::Frame { connection: of, .. }) => *of != connection,
                _ => true,
            });
            let reason = CloseReason::Orderly;
            self.after(0, Item::Deliver(Event::Closed { connection, reason }));
        }
        self.after(ELECTION_NS, Item::Elect);
    }

    fn elect(&mut self) {
        let alive = self.is_alive.iter().position(|alive| *alive).unwrap_or(0);
        for log in &mut self.logs {
            if !self.is_alive[log.leader] {
                log.leader = alive;
            }
        }
    }

    fn answer(&mut self, connection: ConnectionId, pieces: &[Bytes]) {
        let frame = BytesMut::from(pieces.concat().as_slice());
        let mut at_ns = self.now_ns.get() + self.answer_ns;
        if let Some((broker, delay_ns)) = self.slow
            && self.connections.get(&connection) == Some(&broker)
        {
            at_ns += delay_ns;
        }
        if let Some((from_ns, until_ns)) = self.stall
            && (from_ns..until_ns).contains(&at_ns)
        {
            at_ns = until_ns;
        }
        let received = MonotonicTime(at_ns);
        self.at(at_ns, Item::Deliver(Event::Frame { connection, frame, received }));
    }

    fn answer_parked(&mut self, connection: ConnectionId) {
        if let Some(Parked { head, request }) = self.parked.remove(&connection) {
            let frame = wire::encode_fetch_response(&head, &self.fetched(&request)).concat();
            let header_bytes = 4 + usize::from(head.version >= 12);
            self.answer(connection, &[self.throttled(frame, header_bytes)]);
        }
    }

    fn on_request(&mut self, connection: ConnectionId, broker: usize, frame: Bytes) {
        let (head, request) = wire::parse_request(Listener::Broker, frame).unwrap();
        let is_served = head.version <= self.version_max || head.api == ApiKey::ApiVersions;
        assert!(is_served, "{} version {}", head.api, head.version);
        let response = match request {
            Request::Produce(request) => {
                return self.on_produce(connection, broker, &head, &request);
            }
            Request::Fetch(request) => return self.on_fetch(connection, head, request),
            Request::ApiVersions(_) => {
                let mut response = wire::api_versions_response(Listener::Broker, &head, &request);
                for served in &mut response.api_keys {
                    served.max_version = served.max_version.min(self.version_max);
                }
                Response::ApiVersions(response)
            }
            Request::CreateTopics(request) => {
                let topic = &request.topics[0];
                self.create_topic(&topic.name.0, topic.num_partitions.max(0) as usize);
                let result = CreatableTopicResult::default().with_name(topic.name.clone());
                Response::CreateTopics(CreateTopicsResponse::default().with_topics(vec![result]))
            }
            Request::Metadata(request) => {
                let mut response = self.metadata();
                response.topics[0].error_code = self.metadata_error.code();
                if request.include_topic_authorized_operations {
                    response.topics[0].topic_authorized_operations = self.authorized_operations;
                }
                Response::Metadata(response)
            }
            Request::InitProducerId(request) if request.transactional_id.is_none() => {
                self.next_producer_id += 1;
                Response::InitProducerId(
                    InitProducerIdResponse::default()
                        .with_producer_id((self.next_producer_id - 1).into())
                        .with_error_code(self.producer_id_error.code()),
                )
            }
            other => panic!("{other:?}"),
        };
        let answer = wire::encode_response(&head, &response).unwrap();
        self.answer(connection, &[answer]);
    }

    fn metadata(&self) -> MetadataResponse {
        let brokers = (0..self.is_alive.len()).filter(|broker| self.is_alive[*broker]);
        let brokers = brokers.map(|broker| {
            let address = self.address(broker);
            MetadataResponseBroker::default()
                .with_node_id(WireBrokerId(broker as i32))
                .with_host(StrBytes::from_string(address.ip().to_string()))
                .with_port(i32::from(address.port()))
        });
        let partitions = (0_i32..).zip(&self.logs).map(|(index, log)| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(WireBrokerId(log.leader as i32))
                .with_replica_nodes(vec![WireBrokerId(log.leader as i32)])
                .with_isr_nodes(vec![WireBrokerId(log.leader as i32)])
        });
        let topic = MetadataResponseTopic::default()
            .with_name(Some(TopicName(self.topic.clone())))
            .with_partitions(partitions.collect());
        MetadataResponse::default().with_brokers(brokers.collect()).with_topics(vec![topic])
    }

    fn on_produce(
        &mut self,
        connection: ConnectionId,
        broker: usize,
        head: &RequestHead,
        request: &ProduceRequest,
    ) {
        self.produce_requests += 1;
        self.producing
            .entry(connection)
            .or_insert_with(|| head.client_id.as_deref().unwrap_or_default().to_owned());
        let topic = &request.topics[0];
        let partitions: BTreeSet<_> = topic.partitions.iter().map(|sent| sent.partition).collect();
        assert_eq!(partitions.len(), topic.partitions.len(), "two batches of one partition");
        let bytes = topic.partitions.iter().map(|sent| sent.records.len()).sum();
        self.request_bytes_max = self.request_bytes_max.max(bytes);
        let mut answers: Vec<_> =
            topic.partitions.iter().map(|sent| self.take_in(broker, sent)).collect();
        // Kafka does not keep the request's order.
        answers.reverse();
        if request.acks == 0 && answers.iter().any(|answer| is_unauthorized(answer.error)) {
            self.close(connection);
            let reason = CloseReason::Orderly;
            self.after(self.answer_ns, Item::Deliver(Event::Closed { connection, reason }));
        }
        if request.acks == 0 || !self.answers {
            return;
        }
        let topic = ProduceTopicResponse { name: topic.name.clone(), partitions: answers };
        let response = ProduceResponse { topics: vec![topic] };
        let frame = wire::encode_produce_response(head, &response).to_vec();
        let position = frame.len() - 4 - usize::from(head.version >= 9);
        self.answer(connection, &[self.throttled(frame, position)]);
    }

    fn throttled(&self, mut frame: Vec<u8>, position: usize) -> Bytes {
        frame[position..position + 4].copy_from_slice(&self.throttle_ms.to_be_bytes());
        frame.into()
    }

    fn take_in(&mut self, broker: usize, sent: &ProducePartition) -> ProducePartitionResponse {
        let log = &self.logs[sent.partition.0 as usize];
        let error = if log.leader != broker {
            ErrorCode::NotLeaderOrFollower
        } else if self.message_bytes_max.is_some_and(|most| sent.records.len() > most) {
            ErrorCode::MessageTooLarge
        } else if self.message_bytes_max.is_some() && !follows_on(log, &sent.records) {
            ErrorCode::OutOfOrderSequenceNumber
        } else {
            self.refuse.pop_front().unwrap_or(ErrorCode::None)
        };
        let base_offset = Offset(log.end);
        if error == ErrorCode::None {
            self.append(sent.partition, &sent.records);
        }
        ProducePartitionResponse {
            partition: sent.partition,
            error,
            base_offset: (error == ErrorCode::None).then_some(base_offset),
            log_start_offset: Some(Offset::ZERO),
            error_message: None,
            current_leader: None,
            stamps: Some(self.stamps()),
        }
    }

    fn append(&mut self, partition: PartitionId, batch: &Bytes) {
        let header = record::validate_produced(batch, usize::MAX).unwrap();
        let at = self.broker_time(self.answer_ns / 2);
        let log = &mut self.logs[partition.0 as usize];
        let mut stamped = batch.to_vec();
        record::stamp(&mut stamped, Offset(log.end), LeaderEpoch(0));
        log.batches.push(Bytes::from(stamped));
        log.end += i64::from(header.record_count);
        log.steps.push(HighWatermarkStep { high_watermark: Offset(log.end), at });
        let parked: Vec<ConnectionId> = self.parked.keys().copied().collect();
        parked.into_iter().for_each(|connection| self.answer_parked(connection));
    }

    fn broker_time(&self, after_ns: u64) -> MonotonicTime {
        MonotonicTime((self.now_ns.get() + after_ns).saturating_add_signed(self.skew_ns))
    }

    fn stamps(&self) -> BrokerStamps {
        let step = |index: u64| self.broker_time(index * self.answer_ns / 16);
        BrokerStamps {
            clock: self.clock,
            received: step(1),
            append_started: step(2),
            appended: step(3),
            follower_served: step(4),
            follower_clock: self.clock,
            follower_received: step(5),
            follower_appended: step(6),
            follower_durable: step(7),
            follower_acknowledged: step(8),
            durable: step(8),
            committed: step(8),
            answered: step(9),
        }
    }

    fn on_fetch(&mut self, connection: ConnectionId, head: RequestHead, request: FetchRequest) {
        let Some(request) = self.whole(connection, request) else {
            let error = ErrorCode::FetchSessionIdNotFound;
            let response = FetchResponse { error, session_id: 0, topics: Vec::new() };
            return self.answer(connection, &wire::encode_fetch_response(&head, &response));
        };
        let wait_ns = u64::from(request.max_wait_ms.unsigned_abs()) * 1_000_000;
        self.parked.insert(connection, Parked { head, request });
        let request = &self.parked[&connection].request;
        let has_data = request.topics[0]
            .partitions
            .iter()
            .any(|asked| asked.fetch_offset.0 < self.logs[asked.partition.0 as usize].end);
        if has_data {
            self.answer_parked(connection);
        } else {
            self.after(wait_ns, Item::ParkedLongEnough(connection));
        }
    }

    /// Expands a request to all partitions of its session; `None` if the session was evicted.
    fn whole(&mut self, connection: ConnectionId, request: FetchRequest) -> Option<FetchRequest> {
        let named = request.topics.first().map_or(0, |topic| topic.partitions.len());
        self.partitions_named += named;
        let mut whole = request.clone();
        let mut requests = 1;
        if request.session_epoch > 0 {
            let session = self.sessions.remove(&connection)?;
            if session.requests == self.session_requests_max {
                return None;
            }
            requests = session.requests + 1;
            let place = (request.session_id, request.session_epoch);
            assert_eq!(place, (SESSION, session.last.session_epoch + 1));
            whole.topics = session.last.topics;
            for asked in request.topics.iter().flat_map(|topic| &topic.partitions) {
                let known = &mut whole.topics[0].partitions;
                let known = known.iter_mut().find(|known| known.partition == asked.partition);
                *known.expect("the session began with all") = *asked;
            }
        }
        self.sessions.insert(connection, Session { last: whole.clone(), requests });
        Some(whole)
    }

    fn fetched(&self, request: &FetchRequest) -> FetchResponse {
        let topic = &request.topics[0];
        let partitions = topic.partitions.iter().map(|asked| {
            let log = &self.logs[asked.partition.0 as usize];
            let wanted = |batch: &&Bytes| {
                record::parse_batch(batch)
                    .is_ok_and(|batch| batch.end_offset() > asked.fetch_offset)
            };
            let later = |step: &&HighWatermarkStep| step.high_watermark > asked.fetch_offset;
            let steps = log.steps.iter().rev().take_while(later).copied().collect::<Vec<_>>();
            let steps = steps.into_iter().rev().collect();
            FetchPartitionResponse {
                error: self.fetch_error,
                high_watermark: Some(Offset(log.end)),
                log_start_offset: Some(Offset::ZERO),
                records: log
                    .batches
                    .iter()
                    .rev()
                    .take_while(wanted)
                    .cloned()
                    .collect::<Vec<_>>()
                    .into_iter()
                    .rev()
                    .collect(),
                trace: Some(HighWatermarkTrace { clock: self.clock, steps }),
                ..FetchPartitionResponse::empty(asked.partition)
            }
        });
        let is_told = |told: &FetchPartitionResponse| request.session_epoch <= 0 || told.has_news();
        let partitions = partitions.filter(is_told).collect();
        let topic = FetchTopicResponse { topic: topic.topic.clone(), partitions };
        FetchResponse { error: ErrorCode::None, session_id: SESSION, topics: vec![topic] }
    }
}

impl Io for Fake {
    fn now(&self) -> MonotonicTime {
        MonotonicTime(self.now_ns.get())
    }

    fn encrypt(&mut self, _: Tls) {
        unreachable!("there are no bytes to encrypt")
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        self.opened += 1;
        let connection = ConnectionId(self.opened);
        let broker = usize::from(address.port() - self.port);
        let event = if self.unreachable == Some(broker) {
            let reason = CloseReason::Error(std::io::ErrorKind::ConnectionRefused.into());
            Event::Closed { connection, reason }
        } else if self.is_alive[broker] {
            self.connections.insert(connection, broker);
            Event::Connected { connection }
        } else {
            Event::Closed { connection, reason: CloseReason::Orderly }
        };
        self.after(CONNECT_NS, Item::Deliver(event));
        connection
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        self.now_ns.set(self.now_ns.get() + SEND_NS);
        if let Some(broker) = self.connections.get(&connection).copied() {
            let frame = [std::slice::from_ref(&head), payload].concat().concat();
            self.on_request(connection, broker, Bytes::from(frame));
        }
    }

    fn close(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
        self.parked.remove(&connection);
    }

    fn unsent_bytes(&self, _connection: ConnectionId) -> usize {
        0
    }

    fn pause_reading(&mut self, _connection: ConnectionId, _paused: bool) {}

    fn listen(&mut self, _address: SocketAddr) -> std::io::Result<SocketAddr> {
        unreachable!("the driver does not listen")
    }

    fn register_file(&mut self, _file: OwnedFd, _direct: bool) -> FileId {
        unreachable!("the driver has no files")
    }

    fn close_file(&mut self, _file: FileId) {
        unreachable!("the driver has no files")
    }

    fn submit_write(&mut self, _write: Write) -> Option<std::io::Result<()>> {
        unreachable!("the driver has no files")
    }

    fn submit_read(&mut self, _: OperationId, _: FileId, _: u64, _: usize) {
        unreachable!("the driver has no files")
    }

    fn waker(&self) -> Waker {
        unreachable!("the driver is woken by nobody")
    }
}

fn follows_on(log: &Log, batch: &[u8]) -> bool {
    let new = record::parse_batch(batch).unwrap();
    let mut earlier = log.batches.iter().map(|batch| record::parse_batch(batch).unwrap());
    let last = earlier.rfind(|old| {
        (old.producer_id, old.producer_epoch) == (new.producer_id, new.producer_epoch)
    });
    new.producer_id < 0
        || new.base_sequence == last.map_or(0, |old| old.base_sequence + old.record_count)
}
