//! Tests of fetch sessions, frame by frame as a fetcher sees them. The shard runs on in-memory logs
//! that count how often they are accessed.

mod batching;
mod cold_reads;
mod kafka_parity;
mod leader_offsets;
mod limits;
mod moved_leader;
mod snapshots;
mod streams;

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::*;
use crate::cluster::object_storage;
use crate::cluster::storage::{Contents, StorageError};
use crate::kafka::protocol::broker::VouchedLog;
use crate::kafka::protocol::metadata::{
    ClusterMetadata, Endpoint, IncarnationId, PartitionRegistration, Record, RegisterBroker,
};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, PartitionId, TopicId,
};
use crate::kafka::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchingReplica,
    ForgottenTopic, ProducePartition, ProduceRequest, ProduceTopic, Response, TopicRef,
};
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{FileId, OperationId, Waker, Write};
use crate::runtime::measure::traffic::Traffic;

const TOPIC: TopicId = TopicId([9; 16]);
const OWN: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
const EPOCH: BrokerEpoch = BrokerEpoch(7);
const PRODUCER: ConnectionId = ConnectionId(1);
const CONSUMER: ConnectionId = ConnectionId(2);
const REPLICA: ConnectionId = ConnectionId(3);
const WAIT: Duration = Duration::from_millis(500);

struct Frames {
    sent: Vec<(ConnectionId, Bytes)>,
    closed: Vec<ConnectionId>,
    reads: Vec<OperationId>,
    /// A connection whose peer does not read: its frames count as unsent until the test takes them.
    not_reading: Option<ConnectionId>,
    now: MonotonicTime,
}

impl Io for Frames {
    fn now(&self) -> MonotonicTime {
        self.now
    }
    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        Ok(address)
    }
    fn encrypt(&mut self, _: Tls) {
        unreachable!("it leads everything")
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        ConnectionId(address.port().into())
    }
    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        self.sent.push((connection, [&[head], payload].concat().concat().into()));
    }
    fn unsent_bytes(&self, connection: ConnectionId) -> usize {
        if self.not_reading != Some(connection) {
            return 0;
        }
        self.sent.iter().filter(|(to, _)| *to == connection).map(|(_, frame)| 4 + frame.len()).sum()
    }
    fn pause_reading(&mut self, _: ConnectionId, _: bool) {}
    fn close(&mut self, connection: ConnectionId) {
        self.closed.push(connection);
    }
    fn register_file(&mut self, _: OwnedFd, _: bool) -> FileId {
        unreachable!("logs are in memory")
    }
    fn close_file(&mut self, _: FileId) {}
    fn submit_write(&mut self, _: Write) -> Option<io::Result<()>> {
        unreachable!("logs are in memory")
    }
    fn submit_read(&mut self, operation: OperationId, _: FileId, _: u64, _: usize) {
        self.reads.push(operation);
    }
    fn waker(&self) -> Waker {
        unreachable!("there is one thread")
    }
}

/// A log in memory, durable once its writes have started.
struct Counted {
    on_disk_below: Rc<Cell<i64>>,
    looks: Rc<Cell<u64>>,
    /// The number of this log's batches in memory, each of which is reported as 1 MiB.
    /// `all_remembered` is the total over all logs.
    remembered: usize,
    all_remembered: Rc<Cell<usize>>,
    batches: Vec<(Offset, Offset, Bytes)>,
    durable: Offset,
    contents: Contents,
}

impl Counted {
    fn look(&self) -> &Counted {
        self.looks.set(self.looks.get() + 1);
        self
    }
}

impl Log for Counted {
    type DiskRead = Offset;

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        let header = self.contents.check(batch, base_offset, end_offset, leader_epoch, stamp)?;
        self.contents.append(&header, end_offset, leader_epoch);
        let mut bytes = BytesMut::from(&batch[..]);
        record::stamp(&mut bytes, base_offset, leader_epoch);
        self.look();
        self.remembered += 1;
        self.all_remembered.update(|count| count + 1);
        self.batches.push((base_offset, end_offset, bytes.freeze()));
        Ok(())
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<Offset>, StorageError> {
        if !self.is_in_memory(wanted.from) {
            io.submit_read(operation, FileId(0), 0, 0);
            return Ok(LogRead::Started(wanted.from));
        }
        let (mut end, mut bytes) = (wanted.from, 0);
        let from = |(base, ..): &&(Offset, Offset, Bytes)| *base >= wanted.from;
        for (_, batch_end, batch) in self.look().batches.iter().filter(from) {
            bytes += batch.len();
            if bytes > wanted.bytes_max && end > wanted.from {
                break;
            }
            end = *batch_end;
            out.push(batch.clone());
        }
        Ok(LogRead::Done(end))
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        from.0 >= self.on_disk_below.get()
    }

    fn finish_read(
        &self,
        from: &Offset,
        _: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        let (_, end, batch) = self.batches.iter().find(|(base, ..)| base == from).unwrap();
        out.push(batch.clone());
        Ok(*end)
    }
    fn start_writes(
        &mut self,
        _: &mut dyn Io,
        _: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        let end = self.look().contents.log_end_offset;
        let before = std::mem::replace(&mut self.durable, end);
        Ok((before < end).then_some(end))
    }
    fn written(
        &mut self,
        _: OperationId,
        _: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        unreachable!("logs are in memory")
    }
    fn deadline(&self) -> Option<MonotonicTime> {
        self.look();
        None
    }
    fn on_deadline(&mut self, _: &mut dyn Io, _: &mut u64) -> Result<(), StorageError> {
        self.look();
        Ok(())
    }
    fn truncate(&mut self, _: &mut dyn Io, to: Offset) -> Result<Offset, StorageError> {
        assert!(self.batches.is_empty(), "it follows only with empty logs");
        Ok(to)
    }
    fn restart(&mut self, _: &mut dyn Io, _: Offset) -> Result<(), StorageError> {
        unreachable!("it leads everything")
    }
    fn delete(self, _: &mut dyn Io) -> Result<(), StorageError> {
        Ok(())
    }
    fn contents(&self) -> &Contents {
        &self.look().contents
    }
    fn log_start_offset(&self) -> Offset {
        Offset::ZERO
    }
    fn durable_offset(&self) -> Offset {
        self.look().durable
    }
    fn age_producers(&mut self) {}
    fn undurable_bytes(&self) -> usize {
        self.look();
        0
    }
    fn memory_bytes(&self) -> usize {
        self.remembered << 20
    }
    fn forget_oldest(&mut self) -> bool {
        let has_any = self.remembered > 0;
        self.remembered -= usize::from(has_any);
        self.all_remembered.update(|count| count - usize::from(has_any));
        has_any
    }
    fn stored_bytes(&self) -> u64 {
        0
    }
    fn in_flight(&self) -> usize {
        self.look();
        0
    }
    fn name(&self) -> String {
        "a log".to_owned()
    }
}

#[derive(Default)]
struct Given {
    /// The offset below which a read must go to disk.
    on_disk_below: Rc<Cell<i64>>,
    looks: Rc<Cell<u64>>,
    remembered: Rc<Cell<usize>>,
    traffic: Traffic,
    events: (),
    /// How often clients were given the CPU.
    let_run: u32,
}

impl ShardEnv for Given {
    type Log = Counted;
    type Events = ();

    fn let_clients_run(&mut self) {
        self.let_run += 1;
    }
    fn post(&mut self, _: ShardId, _: Message) {}
    fn open_log(
        &mut self,
        _: TopicPartition,
        _: &str,
        _: &mut dyn Io,
    ) -> Result<Opened<Counted>, StorageError> {
        Ok(Opened::Log(Counted {
            on_disk_below: self.on_disk_below.clone(),
            looks: self.looks.clone(),
            remembered: 0,
            all_remembered: self.remembered.clone(),
            batches: Vec::new(),
            durable: Offset::ZERO,
            contents: Contents::starting_at(Offset::ZERO),
        }))
    }
    fn stored_logs(
        &mut self,
        _: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        Ok(Vec::new())
    }
    fn delete_stored_log(&mut self, _: TopicPartition) -> Result<(), HostError> {
        Ok(())
    }
    fn set_stored_log_aside(&mut self, _: TopicPartition) -> Result<(), HostError> {
        Ok(())
    }
    fn adding_replica(&mut self, _: TopicPartition, _: Offset) {}
    fn expect_epoch(&mut self, _: LeaderEpoch) {}
    fn last_replica_added_at(&self) -> Offset {
        Offset::ZERO
    }
    fn copy_metadata(&mut self, _: &ClusterMetadata, _: Option<&[(Offset, Record)]>) {}
    fn set_metadata_outdated(&mut self) {}
    fn yield_logs(&mut self, _: &dyn Fn(TopicPartition) -> bool) -> Result<(), HostError> {
        unreachable!("no test rebuilds the controllers")
    }
    fn is_superseded(&self, _: TopicPartition) -> bool {
        false
    }
    fn adopt_log(&mut self, _: TopicPartition) -> Result<(), StorageError> {
        Ok(())
    }
    fn commit(&mut self, _: &mut dyn Io, _: &mut Vec<TopicPartition>) -> Result<(), StorageError> {
        Ok(())
    }
    fn begin_delete(
        &mut self,
        _: TopicPartition,
        _: &mut Counted,
        _: &mut dyn Io,
    ) -> Result<(), StorageError> {
        Ok(())
    }
    fn close_logs(
        &mut self,
        _: Vec<(TopicPartition, Counted)>,
        _: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        Vec::new()
    }
    fn wall_ms(&self) -> i64 {
        0
    }
    fn listening(&mut self, _: SocketAddr) -> Result<(), HostError> {
        Ok(())
    }
    fn mark_clean(&mut self, _: BrokerEpoch, _: &[VouchedLog]) -> Result<(), HostError> {
        Ok(())
    }
    fn traffic(&self) -> &Traffic {
        &self.traffic
    }
    fn ask_store(&mut self, _: object_storage::Request) {}
    fn events(&mut self) -> &mut () {
        &mut self.events
    }

    fn log(&mut self, _line: std::fmt::Arguments<'_>) {}

    fn on_protocol_error(&mut self, _what: std::fmt::Arguments<'_>) {}
}

/// A broker that leads partitions 0 to `partitions` of one topic, which broker 2 follows.
struct Leader {
    host: Host<Given>,
    io: Frames,
}

impl Leader {
    fn of(partitions: i32) -> Leader {
        Leader::with("", partitions)
    }

    /// Starts a leader whose node file also contains `settings`.
    fn with(settings: &str, partitions: i32) -> Leader {
        let text = format!(
            "node_id = 1\ncluster_id = \"c\"\nlisten = \"127.0.0.1:9092\"\ndata_dir = \"d\"\n\
             controllers = \"127.0.0.1:9093\"\n{settings}[log]\ndurability = \"page-cache\"\n\
             [replica]\nlag_time_max = \"20s\"\n"
        );
        let config = BrokerConfig::from_text(Path::new("broker.toml"), &text).expect("a good file");
        let place = Given::default();
        let host = Host::new(ShardId::FIRST, Arc::new(config), ClockId(1), place, None);
        let io = Frames {
            sent: Vec::new(),
            closed: Vec::new(),
            reads: Vec::new(),
            not_reading: None,
            now: MonotonicTime(1_000_000_000),
        };
        let mut leader = Leader { host, io };
        leader.host.start(&mut leader.io);
        let brokers = [OWN, FOLLOWER].map(registration);
        let topic = Record::Topic { name: "t".to_owned(), id: TOPIC };
        let records = brokers.into_iter().chain([topic]).chain((0..partitions).map(partition));
        let records = (0..).map(Offset).zip(records).collect();
        for message in [Message::Registered(EPOCH), Message::Metadata(Arc::new(records))] {
            leader.host.on_message(&mut leader.io, message);
        }
        assert!(leader.host.failure().is_none(), "{:?}", leader.host.failure());
        for connection in [PRODUCER, CONSUMER, REPLICA] {
            leader.on(Event::Accepted { connection });
        }
        leader
    }

    fn on(&mut self, event: Event) {
        self.host.on_event(&mut self.io, event);
        self.host.on_batch_end(&mut self.io);
        let closed = std::mem::take(&mut self.io.closed);
        assert!(closed.is_empty(), "{closed:?} were closed");
    }

    fn frame(&mut self, connection: ConnectionId, frame: &[u8]) {
        let (frame, received) = (BytesMut::from(frame), self.io.now);
        self.on(Event::Frame { connection, frame, received });
    }

    fn wait(&mut self, time: Duration) {
        self.io.now = self.io.now.plus(time);
        self.on(Event::Deadline);
    }

    /// Appends one record.
    fn produce(&mut self, partition: i32) {
        self.produce_with(1, partition);
    }

    fn produce_with(&mut self, acks: i16, partition: i32) {
        self.frame(PRODUCER, &produce_frame(acks, partition));
    }

    /// Sends a fetch, and returns the responses that the connection has received since they were
    /// last taken.
    fn fetch(&mut self, connection: ConnectionId, request: &FetchRequest) -> Vec<FetchResponse> {
        let frame = wire::encode_fetch_request(0, "fetcher", 17, request);
        self.frame(connection, &frame);
        self.answers(connection)
    }

    fn answers(&mut self, connection: ConnectionId) -> Vec<FetchResponse> {
        let (taken, rest) = self.io.sent.drain(..).partition(|(to, _)| *to == connection);
        self.io.sent = rest;
        let taken: Vec<(ConnectionId, Bytes)> = taken;
        let parse = |(_, frame)| match wire::parse_response(ApiKey::Fetch, 17, frame) {
            Ok((_, Response::Fetch(response))) => response,
            other => panic!("{other:?}"),
        };
        taken.into_iter().map(parse).collect()
    }

    /// Opens a session on partitions 0 to `partitions`, all read from their start.
    fn open(&mut self, connection: ConnectionId, partitions: i32) -> i32 {
        let all: Vec<_> = (0..partitions).map(|partition| (partition, 0)).collect();
        let whole = FetchRequest { max_wait_ms: 0, ..request(connection, (0, 0), &all) };
        let answers = self.fetch(connection, &whole);
        let [answer] = &answers[..] else { panic!("{} answers", answers.len()) };
        assert_eq!(told(answer).len(), all.len(), "the first answer names everything");
        assert!(answer.session_id > 0);
        answer.session_id
    }
}

/// Encodes a Produce request with one record.
fn produce_frame(acks: i16, partition: i32) -> Vec<u8> {
    produce_value(acks, partition, b"value")
}

fn produce_value(acks: i16, partition: i32, value: &[u8]) -> Vec<u8> {
    let mut batch = BatchBuilder::default();
    batch.start(0);
    batch.push(0, None, value);
    let (partition, records) = (PartitionId(partition), batch.finish());
    let request = ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 1000,
        topics: vec![ProduceTopic {
            name: "t".into(),
            partitions: vec![ProducePartition { partition, records }],
        }],
        wants_stamps: false,
    };
    wire::encode_produce_request(0, "producer", 12, &request).concat()
}

fn registration(broker: BrokerId) -> Record {
    Record::RegisterBroker(RegisterBroker {
        endpoints: vec![Endpoint::plain_text(([127, 0, 0, 1], 9092).into())],
        fenced: false,
        ..RegisterBroker::new(broker, IncarnationId([broker.0 as u8; 16]), EPOCH)
    })
}

fn partition(partition: i32) -> Record {
    let registration = PartitionRegistration {
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(6),
        ..PartitionRegistration::created(&[OWN, FOLLOWER])
    };
    Record::Partition(id(partition), registration)
}

fn id(partition: i32) -> TopicPartition {
    TopicPartition { topic: TOPIC, partition: PartitionId(partition) }
}

fn topic() -> TopicRef {
    TopicRef { name: Default::default(), id: TOPIC }
}

/// Builds a fetch request for `partitions`, which are pairs of partition index and fetch offset.
fn request(
    connection: ConnectionId,
    (session_id, session_epoch): (i32, i32),
    partitions: &[(i32, i64)],
) -> FetchRequest {
    let is_follower = connection == REPLICA;
    let partitions = partitions.iter().map(|&(partition, offset)| FetchPartition {
        partition: PartitionId(partition),
        current_leader_epoch: None,
        fetch_offset: Offset(offset),
        last_fetched_epoch: None,
        log_start_offset: is_follower.then_some(Offset::ZERO),
        partition_max_bytes: 1 << 20,
        stamps: None,
        durable_offset: None,
        takes_objects: false,
    });
    let partitions: Vec<FetchPartition> = partitions.collect();
    let is_empty = partitions.is_empty();
    let topics =
        if is_empty { Vec::new() } else { vec![FetchTopic { topic: topic(), partitions }] };
    FetchRequest {
        cluster_id: None,
        replica: is_follower.then_some(FetchingReplica { id: FOLLOWER, epoch: Some(EPOCH) }),
        max_wait_ms: WAIT.as_millis() as i32,
        min_bytes: 1,
        max_bytes: 10 << 20,
        session_id,
        session_epoch,
        forgotten: Vec::new(),
        topics,
        trace_high_watermark: false,
    }
}

/// Returns, for each partition of a response, its index, its high watermark, and whether it has
/// records.
fn told(answer: &FetchResponse) -> Vec<(i32, i64, bool)> {
    assert_eq!(answer.error, ErrorCode::None);
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let told = partitions.map(|partition| {
        assert_eq!(partition.error, ErrorCode::None);
        let high_watermark = partition.high_watermark.map_or(-1, |offset| offset.0);
        (partition.partition.0, high_watermark, !partition.records.is_empty())
    });
    told.collect()
}

fn all_told(answers: &[FetchResponse]) -> Vec<Vec<(i32, i64, bool)>> {
    answers.iter().map(told).collect()
}

/// Counts the accesses to all logs of a topic with `partitions` partitions, while ten records pass
/// through partition 0 to a follower and a consumer that both fetch every partition.
fn looks(partitions: i32) -> u64 {
    let mut leader = Leader::of(partitions);
    let replica = leader.open(REPLICA, partitions);
    let consumer = leader.open(CONSUMER, partitions);
    assert!(leader.fetch(REPLICA, &request(REPLICA, (replica, 1), &[])).is_empty());
    assert!(leader.fetch(CONSUMER, &request(CONSUMER, (consumer, 1), &[])).is_empty());
    let before = leader.host.place().looks.get();
    for record in 1..=10 {
        leader.produce(0);
        assert_eq!(all_told(&leader.answers(REPLICA)), [[(0, i64::from(record) - 1, true)]]);
        let next = [(0, i64::from(record))];
        let session = (replica, record + 1);
        assert!(leader.fetch(REPLICA, &request(REPLICA, session, &next)).is_empty());
        assert_eq!(all_told(&leader.answers(CONSUMER)), [[(0, i64::from(record), true)]]);
        let session = (consumer, record + 1);
        assert!(leader.fetch(CONSUMER, &request(CONSUMER, session, &next)).is_empty());
    }
    leader.host.place().looks.get() - before
}

#[test]
fn an_idle_partition_costs_nothing() {
    let alone = looks(1);
    assert!(alone > 0);
    assert_eq!(looks(1_001), alone);
}

/// The memory limit covers all of a shard's logs together, so batches are evicted even from a
/// partition that is no longer written to.
#[test]
fn all_partitions_together_take_no_more_memory_than_they_may() {
    let mut leader = Leader::with("memory_bytes_max = \"4MiB\"\n", 3);
    for partition in [0, 0, 0, 0, 0, 1, 2, 1, 2, 1, 2, 1, 2] {
        leader.produce_with(1, partition);
        assert!(leader.host.place().remembered.get() <= 4);
    }
    assert_eq!(leader.host.place().remembered.get(), 4);
}

#[test]
fn a_leader_keeps_its_share_of_the_memory_beside_a_busier_one() {
    let mut leader = Leader::with("memory_bytes_max = \"8MiB\"\n", 2);
    for (partition, batches) in [(0, 5), (1, 20)] {
        (0..batches).for_each(|_| leader.produce_with(1, partition));
    }
    let remembered = |number| leader.host.replicas.find(id(number)).unwrap().log.remembered;
    assert_eq!([0, 1].map(remembered), [2, 6]);
}

#[test]
fn a_follower_gives_up_its_memory_before_a_leader_but_keeps_its_share() {
    let mut broker = Leader::with("memory_bytes_max = \"4MiB\"\n", 2);
    (0..3).for_each(|_| broker.produce_with(1, 0));
    let followed = PartitionRegistration {
        leader: Some(FOLLOWER),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(7),
        ..PartitionRegistration::created(&[OWN, FOLLOWER])
    };
    let records = Arc::new(vec![(Offset(100), Record::Partition(id(0), followed))]);
    broker.host.on_message(&mut broker.io, Message::Metadata(records));
    for expected in [[3, 1], [2, 2], [1, 3], [1, 3], [1, 3]] {
        broker.produce_with(1, 1);
        let remembered = |number| broker.host.replicas.find(id(number)).unwrap().log.remembered;
        assert_eq!([0, 1].map(remembered), expected);
    }
}

/// Sessions behave as Kafka's clients expect (KIP-227).
#[test]
fn a_session_repeats_its_reads_until_the_client_updates_or_forgets_them() {
    let mut leader = Leader::of(3);
    let follower = leader.open(REPLICA, 3);
    leader.fetch(REPLICA, &request(REPLICA, (follower, 1), &[]));
    let session = leader.open(CONSUMER, 3);
    let ask = |epoch, partitions: &[(i32, i64)]| request(CONSUMER, (session, epoch), partitions);
    assert!(leader.fetch(CONSUMER, &ask(1, &[])).is_empty(), "it waits");
    leader.wait(WAIT);
    assert_eq!(all_told(&leader.answers(CONSUMER)), [[]], "nothing new is told by nothing");
    leader.produce(1);
    leader.fetch(REPLICA, &request(REPLICA, (follower, 2), &[(1, 1)]));
    // A request that lists no partition reads from the same offset again.
    for epoch in [2, 3] {
        assert_eq!(all_told(&leader.fetch(CONSUMER, &ask(epoch, &[]))), [[(1, 1, true)]]);
    }
    let forgotten = vec![ForgottenTopic { topic: topic(), partitions: vec![PartitionId(2)] }];
    let moved_on = FetchRequest { forgotten, ..ask(4, &[(1, 1)]) };
    assert!(leader.fetch(CONSUMER, &moved_on).is_empty());
    leader.produce(2);
    leader.fetch(REPLICA, &request(REPLICA, (follower, 3), &[(2, 1)]));
    assert!(leader.answers(CONSUMER).is_empty(), "it is not read any more");

    let errors = |answers: Vec<FetchResponse>| {
        let answers = answers.into_iter().filter(|answer| answer.error != ErrorCode::None);
        answers.map(|answer| (answer.error, answer.session_id)).collect::<Vec<_>>()
    };
    let refused = errors(leader.fetch(CONSUMER, &ask(7, &[])));
    leader.wait(WAIT);
    let refused = [refused, errors(leader.answers(CONSUMER))].concat();
    assert_eq!(refused, [(ErrorCode::InvalidFetchSessionEpoch, 0)]);
    let elsewhere = request(CONSUMER, (session + 1, 5), &[]);
    assert_eq!(
        errors(leader.fetch(CONSUMER, &elsewhere)),
        [(ErrorCode::FetchSessionIdNotFound, 0)]
    );
}

/// Only one batch fits into a response, so a partition that got nothing must come first in the next
/// one.
#[test]
fn partitions_take_turns_when_the_response_is_full() {
    let mut leader = Leader::of(3);
    let session = leader.open(REPLICA, 3);
    (0..3).for_each(|partition| leader.produce(partition));
    let mut read = Vec::new();
    let mut next = Vec::new();
    for epoch in 1..=3 {
        let ask = request(REPLICA, (session, epoch), &next);
        let answers = leader.fetch(REPLICA, &FetchRequest { max_bytes: 1, ..ask });
        let told = answers.iter().flat_map(told).filter(|(.., has_records)| *has_records);
        next = told.map(|(partition, ..)| (partition, 1)).collect();
        assert_eq!(next.len(), 1);
        read.extend(next.clone());
    }
    read.sort_unstable();
    assert_eq!(read, [(0, 1), (1, 1), (2, 1)]);
}

/// A pipelined follower's separate acknowledgement must survive when its parked read is repeated.
/// The follower also counts as caught up for as long as it keeps fetching.
#[test]
fn a_repeated_read_takes_back_no_acknowledgement() {
    let mut leader = Leader::of(1);
    let session = leader.open(REPLICA, 1);
    leader.produce(0);
    let with_durable = |session, durable, bytes| {
        let mut request = request(REPLICA, session, &[(0, 1)]);
        let partition = &mut request.topics[0].partitions[0];
        (partition.durable_offset, partition.partition_max_bytes) = (Some(Offset(durable)), bytes);
        request
    };
    leader.fetch(REPLICA, &with_durable((session, 1), 0, 1 << 20));
    let acknowledged = |leader: &Leader| {
        let (_, machine, _) = leader.host.replicas().next().expect("a replica");
        (machine.acknowledged_by(FOLLOWER), machine.high_watermark())
    };
    assert_eq!(acknowledged(&leader), (Some(Offset::ZERO), Offset::ZERO));
    leader.fetch(REPLICA, &with_durable((0, -1), 1, 0));
    assert_eq!(acknowledged(&leader), (Some(Offset(1)), Offset(1)));
    // Keep fetching for two minutes, six times as long as a follower may lag before it leaves the
    // ISR.
    for epoch in 2..242 {
        leader.wait(WAIT);
        leader.fetch(REPLICA, &request(REPLICA, (session, epoch), &[]));
        assert_eq!(acknowledged(&leader), (Some(Offset(1)), Offset(1)));
    }
    leader.produce(0);
    leader.wait(Duration::from_secs(10));
    let (_, machine, _) = leader.host.replicas().next().expect("a replica");
    assert!(!machine.is_isr_pending(), "it was there a moment ago");
}

/// The idle timeout is Kafka's default of ten minutes. A connection with a request in flight is not
/// idle.
#[test]
fn idle_connections_are_closed() {
    let mut leader = Leader::of(1);
    let session = leader.open(REPLICA, 1);
    leader.wait(Duration::from_secs(400));
    leader.produce(0);
    let ask = request(REPLICA, (session, 1), &[(0, 1)]);
    leader.fetch(REPLICA, &FetchRequest { max_wait_ms: i32::MAX, ..ask });
    let closed_after = |leader: &mut Leader, seconds| {
        leader.io.now = leader.io.now.plus(Duration::from_secs(seconds));
        let is_due = leader.host.deadline().is_some_and(|deadline| deadline <= leader.io.now);
        leader.host.on_event(&mut leader.io, Event::Deadline);
        (is_due, std::mem::take(&mut leader.io.closed))
    };
    assert!(closed_after(&mut leader, 199).1.is_empty());
    assert_eq!(closed_after(&mut leader, 1), (true, vec![CONSUMER]));
    assert!(closed_after(&mut leader, 399).1.is_empty());
    assert_eq!(closed_after(&mut leader, 1), (true, vec![PRODUCER]), "the other one waits");
}

/// Serving a follower must not yield the CPU for a producer that got its response in an earlier
/// batch of events.
#[test]
fn the_cpu_is_yielded_only_after_a_produce_response() {
    let mut leader = Leader::of(1);
    let session = leader.open(REPLICA, 1);
    leader.fetch(REPLICA, &request(REPLICA, (session, 1), &[]));
    leader.produce_with(1, 0);
    assert_eq!(leader.host.place().let_run, 1);
    for record in 1..=3 {
        let next = request(REPLICA, (session, record + 1), &[(0, i64::from(record))]);
        leader.fetch(REPLICA, &next);
        leader.produce_with(-1, 0);
        assert_eq!(leader.answers(REPLICA).len(), 1, "it is served");
    }
    assert_eq!(leader.host.place().let_run, 1);
}

/// A follower may fetch a new topic just before the leader learns of it. If the answer were
/// NOT_LEADER_OR_FOLLOWER, the topic's replication would stall for `replica.fetch.backoff.ms`.
#[test]
fn a_fetch_just_ahead_of_its_topic_s_metadata_gets_unknown_topic_id() {
    let mut leader = Leader::of(1);
    let session = leader.open(REPLICA, 1);
    let new = TopicPartition { topic: TopicId([8; 16]), ..id(0) };
    let mut fetch = request(REPLICA, (session, 1), &[(0, 0)]);
    fetch.topics[0].topic.id = new.topic;
    let frame = BytesMut::from(&wire::encode_fetch_request(0, "fetcher", 17, &fetch)[..]);
    let event = Event::Frame { connection: REPLICA, frame, received: leader.io.now };
    leader.host.on_event(&mut leader.io, event);
    assert!(leader.answers(REPLICA).is_empty(), "it responds after the batch of events");

    let topic = Record::Topic { name: "new".to_owned(), id: new.topic };
    let partition = Record::Partition(new, PartitionRegistration::created(&[OWN, FOLLOWER]));
    let records = vec![(Offset(100), topic), (Offset(101), partition)];
    leader.host.on_message(&mut leader.io, Message::Metadata(Arc::new(records)));
    leader.wait(WAIT);
    let answers = leader.answers(REPLICA);
    let topic =
        answers[0].topics.iter().find(|topic| topic.topic.id == new.topic).expect("the topic");
    assert_eq!(topic.partitions[0].error, ErrorCode::UnknownTopicId);
}

/// The object store never responds in this test. Once the topic is deleted, the shard must answer
/// the fetch and stop setting deadlines for it.
#[test]
fn a_fetch_that_waits_for_an_object_ends_with_its_topic() {
    let settings = "replication = \"remote-wal\"\nremote_wal.buckets = \"b\"\n";
    let mut leader = Leader::with(settings, 1);
    leader.produce(0);
    let mut fetch = request(REPLICA, (0, -1), &[(0, 0)]);
    fetch.topics[0].partitions[0].takes_objects = true;
    assert!(leader.fetch(REPLICA, &fetch).is_empty(), "it waits for the object");
    let removed = vec![(Offset(100), Record::RemoveTopic { id: TOPIC })];
    leader.host.on_message(&mut leader.io, Message::Metadata(Arc::new(removed)));
    leader.wait(Duration::from_secs(1));
    let answers = leader.answers(REPLICA);
    assert_eq!(answers[0].topics[0].partitions[0].error, ErrorCode::UnknownTopicId);
    assert!(leader.host.deadline().is_none_or(|at| at > leader.io.now));
}
