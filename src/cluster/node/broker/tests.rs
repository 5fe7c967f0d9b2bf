//! Tests a shard against a scripted controller and leader. The rules are tested in `protocol`;
//! these tests cover the wiring: passing on epochs, awaiting responses and writing the shutdown
//! marker.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationResponse,
};

use super::mailbox::Mailbox;
use super::process::Process;
use super::shard::Shard;
use super::{CONTROLLER_SILENCE_MAX, registration_of};
use crate::cluster::log_manager::OpenReplicas;
use crate::cluster::node::clean_shutdown;
use crate::cluster::shard::ToController;
use crate::cluster::shard::{ControllerLink, Host, Message, ShardId};
use crate::cluster::storage::Preparer;
use crate::cluster::storage::activity::DiskActivity;
use crate::cluster::storage::watch::{DiskWatch, Hang, LAG_LIMITS_MAX};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::metadata::{
    DirectoryId, Endpoint, IncarnationId, PartitionRegistration, Record, RegisterBroker,
};
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ClockId, LeaderEpoch, MonotonicTime, Offset, PartitionEpoch,
    PartitionId, TopicId, TopicPartition,
};
use crate::kafka::wire::{
    self, FetchPartition, FetchRequest, FetchTopic, Listener, Request, Response, TopicRef,
};
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{App, ConnectionId, Event, FileId, Io, OperationId, Waker, Write};

const CONTROLLER: &str = "127.0.0.1:9093";
const LEADER: &str = "127.0.0.1:9092";
const LEADER_ID: BrokerId = BrokerId(1);
const OWN_ID: BrokerId = BrokerId(2);
const OWN_EPOCH: BrokerEpoch = BrokerEpoch(7);
const PARTITION: TopicPartition =
    TopicPartition { topic: TopicId([9; 16]), partition: PartitionId(0) };

/// A fake engine that records socket calls and has a manual clock. Log files are created but not
/// written.
struct Sockets {
    opened: Vec<SocketAddr>,
    sent: Vec<(ConnectionId, Bytes)>,
    files: Vec<OwnedFd>,
    now: MonotonicTime,
    /// The connections that were closed, or `None` if the test expects none to be closed.
    closed: Option<Vec<ConnectionId>>,
}

impl Sockets {
    fn opened_to(&self, address: &str) -> Vec<ConnectionId> {
        let found = self.opened.iter().enumerate().filter(|(_, at)| at.to_string() == address);
        found.map(|(index, _)| ConnectionId(index as u64)).collect()
    }

    /// Returns the connection to `address`, and asserts that there is exactly one.
    fn only(&self, address: &str) -> ConnectionId {
        let opened = self.opened_to(address);
        assert_eq!(opened.len(), 1, "connections to {address}");
        opened[0]
    }

    /// The requests sent to `connection` since the last call.
    fn take_requests(&mut self, connection: ConnectionId, to: Listener) -> Vec<Request> {
        let (taken, rest) = self.sent.drain(..).partition(|(at, _)| *at == connection);
        self.sent = rest;
        let taken: Vec<(ConnectionId, Bytes)> = taken;
        let parse = |(_, frame)| wire::parse_request(to, frame).expect("a request").1;
        taken.into_iter().map(parse).collect()
    }
}

impl Io for Sockets {
    fn now(&self) -> MonotonicTime {
        self.now
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        Ok(address)
    }

    fn encrypt(&mut self, _: Tls) {
        unreachable!("brokers speak plainly")
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        self.opened.push(address);
        ConnectionId(self.opened.len() as u64 - 1)
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        let frame = [&[head], payload].concat().concat();
        self.sent.push((connection, frame.into()));
    }

    fn unsent_bytes(&self, _: ConnectionId) -> usize {
        0
    }

    fn pause_reading(&mut self, _: ConnectionId, _: bool) {}

    fn close(&mut self, connection: ConnectionId) {
        match &mut self.closed {
            Some(closed) => closed.push(connection),
            None => panic!("{connection:?} was closed: an answer was not understood"),
        }
    }

    fn register_file(&mut self, file: OwnedFd, _: bool) -> FileId {
        self.files.push(file);
        FileId(self.files.len() as u64 - 1)
    }

    fn close_file(&mut self, _: FileId) {}

    fn submit_write(&mut self, _: Write) -> Option<io::Result<()>> {
        unreachable!("no record is appended")
    }

    fn submit_read(&mut self, _: OperationId, _: FileId, _: u64, _: usize) {
        unreachable!("no record is appended")
    }

    fn waker(&self) -> Waker {
        Waker::new().expect("an eventfd")
    }
}

/// Shard 0 of broker 2, its sockets, and the other shards' mailboxes (kept open).
struct Broker {
    shard: Shard,
    io: Sockets,
    others: Vec<crossbeam::channel::Receiver<Message>>,
    metadata_end: i64,
    activity: Arc<DiskActivity>,
}

impl Broker {
    /// Starts a broker, which sends its registration.
    fn start(data_dir: &Path, shards: usize) -> Broker {
        let text = format!(
            "node_id = 2\ncluster_id = \"c\"\nlisten = \"127.0.0.1:9094\"\nshards = {shards}\n\
             memory_bytes_max = \"1MiB\"\n\
             data_dir = \"{}\"\ncontrollers = \"{CONTROLLER}\"\n[log]\ndurability = \"page-cache\"\nsegment_bytes = \"2MiB\"\n",
            data_dir.display()
        );
        let file = data_dir.join("broker.toml");
        let config = Arc::new(BrokerConfig::from_text(&file, &text).expect("a good file"));
        let (mailboxes, inboxes): (Vec<_>, Vec<_>) = (0..shards).map(|_| Mailbox::new()).unzip();
        let mut inboxes = inboxes.into_iter();
        let registration =
            registration_of(&config, DirectoryId([1; 16])).expect("a usable directory");
        let link = ControllerLink::new(&config, registration, CONTROLLER_SILENCE_MAX);
        let inbox = inboxes.next().expect("a shard");
        let preparer = Preparer::start().expect("a thread");
        let mailbox = mailboxes[0].clone();
        let storage = super::open_storage(&config, &preparer).expect("storage").remove(0);
        let process = Process::new(config.clone(), mailboxes, storage, OpenReplicas::new(&config));
        let host = Host::new(ShardId::FIRST, config, ClockId(1), process, Some(link));
        let shard = Shard::new(host, mailbox, inbox);
        let io = Sockets {
            opened: Vec::new(),
            sent: Vec::new(),
            files: Vec::new(),
            now: MonotonicTime(1_000_000_000),
            closed: None,
        };
        let (others, activity) = (inboxes.collect(), preparer.activity());
        let mut broker = Broker { shard, io, others, metadata_end: 0, activity };
        broker.shard.start(&mut broker.io);
        broker.on(Event::Connected { connection: ConnectionId(0) });
        broker
    }

    /// Starts a broker and answers its registration with `OWN_EPOCH`.
    fn registered(data_dir: &Path, shards: usize) -> Broker {
        let mut broker = Broker::start(data_dir, shards);
        let answer = BrokerRegistrationResponse::default().with_broker_epoch(OWN_EPOCH.0);
        broker.controller_answers(&Response::BrokerRegistration(answer));
        broker
    }

    /// Delivers one event and ends the batch.
    fn on(&mut self, event: Event) {
        self.shard.on_event(&mut self.io, event);
        self.shard.on_batch_end(&mut self.io);
    }

    /// Takes the oldest unread request to the controller and answers it.
    fn controller_answers(&mut self, response: &Response) -> Request {
        let index = self.io.sent.iter().position(|(to, _)| *to == ConnectionId(0));
        let (connection, frame) = self.io.sent.remove(index.expect("the controller was asked"));
        let parsed = wire::parse_request(Listener::Controller, frame).expect("a request");
        let answer = wire::encode_response(&parsed.0, response).expect("encodes");
        let frame = BytesMut::from(&answer[..]);
        self.on(Event::Frame { connection, frame, received: self.io.now() });
        parsed.1
    }

    fn heartbeat_answered(&mut self, answer: BrokerHeartbeatResponse) -> BrokerHeartbeatRequest {
        match self.controller_answers(&Response::BrokerHeartbeat(answer)) {
            Request::BrokerHeartbeat(heartbeat) => heartbeat,
            other => panic!("not a heartbeat: {other:?}"),
        }
    }

    fn apply(&mut self, records: Vec<Record>) {
        self.begin_to_apply(records);
        self.shard.on_batch_end(&mut self.io);
    }

    /// Applies `records`, which opens their logs, but does not end the batch of events.
    fn begin_to_apply(&mut self, records: Vec<Record>) {
        let first = self.metadata_end;
        self.metadata_end += records.len() as i64;
        let records = records.into_iter().zip(first..).map(|(record, at)| (Offset(at), record));
        let message = Message::Metadata(Arc::new(records.collect()));
        self.shard.host.on_message(&mut self.io, message);
    }

    /// Returns what the disk monitor would find if the event loop stayed in its current step for
    /// more than the longest allowed wait, while the device completed nothing.
    fn hang_if_blocked(&self) -> Option<Hang> {
        let lag_limit = Duration::from_secs(30);
        let mut watch = DiskWatch::new(lag_limit);
        let stopped = Some(0);
        (0..LAG_LIMITS_MAX + 2).find_map(|_| watch.observe(&self.activity, stopped, lag_limit))
    }

    fn hosts(&self, id: TopicPartition) -> bool {
        self.shard.host.replicas().any(|(hosted, ..)| hosted == id)
    }

    /// The next fetch that the broker sends to its leader.
    fn fetch_from_leader(&mut self) -> FetchRequest {
        let connection = self.io.only(LEADER);
        self.on(Event::Connected { connection });
        let asked = self.io.take_requests(connection, Listener::Broker);
        match <[Request; 1]>::try_from(asked) {
            Ok([Request::Fetch(fetch)]) => fetch,
            other => panic!("not one fetch: {other:?}"),
        }
    }
}

fn registration(broker: BrokerId, epoch: BrokerEpoch, address: &str) -> Record {
    let address: SocketAddr = address.parse().expect("an address");
    Record::RegisterBroker(RegisterBroker {
        endpoints: vec![Endpoint::plain_text(address)],
        fenced: false,
        ..RegisterBroker::new(broker, IncarnationId([broker.0 as u8; 16]), epoch)
    })
}

/// Broker 1, and a partition that it leads and broker 2 follows.
fn followed_partition() -> Vec<Record> {
    vec![
        registration(LEADER_ID, BrokerEpoch(5), LEADER),
        Record::Topic { name: "t".to_owned(), id: PARTITION.topic },
        partition_led_by(LEADER_ID, PARTITION),
    ]
}

fn partition_led_by(leader: BrokerId, id: TopicPartition) -> Record {
    let partition = PartitionRegistration {
        leader: Some(leader),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(6),
        ..PartitionRegistration::created(&[LEADER_ID, OWN_ID])
    };
    Record::Partition(id, partition)
}

/// A follower's fetch must carry its broker epoch. Otherwise a fetch from before a restart could
/// count for the new process (KAFKA-15221), since an epoch of `-1` skips every check.
#[test]
fn a_followers_fetch_names_its_broker_epoch_and_where_it_stands() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::registered(dir.path(), 1);
    broker.apply(vec![registration(OWN_ID, OWN_EPOCH, "127.0.0.1:9094")]);
    broker.apply(followed_partition());
    if broker.shard.is_finished() {
        panic!("it ended: {:?}", broker.shard.into_result());
    }
    let fetch = broker.fetch_from_leader();
    let replica = fetch.replica.expect("a follower's");
    assert_eq!((replica.id, replica.epoch), (OWN_ID, Some(OWN_EPOCH)));
    assert_eq!(fetch.topics.len(), 1);
    assert_eq!(fetch.topics[0].topic.id, PARTITION.topic);
    let partition = &fetch.topics[0].partitions[0];
    assert_eq!(partition.partition, PARTITION.partition);
    assert_eq!(partition.current_leader_epoch, Some(LeaderEpoch(4)));
    assert_eq!(partition.fetch_offset, Offset::ZERO);
    assert_eq!(partition.log_start_offset, Some(Offset::ZERO));
}

#[test]
fn alter_partition_names_the_epochs_of_every_member_and_of_the_sender() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::registered(dir.path(), 1);
    broker.io.sent.clear();
    let proposal = IsrProposal {
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(6),
        isr: vec![
            (OWN_ID, Some(OWN_EPOCH)),
            (LEADER_ID, Some(BrokerEpoch(5))),
            (BrokerId(3), None),
        ],
        recovering: true,
    };
    broker.shard.host.on_message(
        &mut broker.io,
        Message::ToController(ToController::Propose(PARTITION, proposal)),
    );
    let asked = broker.io.take_requests(ConnectionId(0), Listener::Controller);
    let [Request::AlterPartition(request)] = &asked[..] else { panic!("{asked:?}") };
    assert_eq!((request.broker_id.0, request.broker_epoch), (OWN_ID.0, OWN_EPOCH.0));
    let [topic] = &request.topics[..] else { panic!("{:?}", request.topics) };
    assert_eq!(topic.topic_id.into_bytes(), PARTITION.topic.0);
    let [partition] = &topic.partitions[..] else { panic!("{:?}", topic.partitions) };
    let members = partition.new_isr_with_epochs.iter();
    let members: Vec<_> = members.map(|member| (member.broker_id.0, member.broker_epoch)).collect();
    assert_eq!(members, [(2, 7), (1, 5), (3, -1)]);
    assert_eq!((partition.leader_epoch, partition.partition_epoch), (4, 6));
    assert_eq!(partition.leader_recovery_state, 1);
}

/// Roles from before a restart must not apply to the new process, whether the registration response
/// or the metadata arrives first.
#[test]
fn no_role_is_taken_from_metadata_older_than_the_own_registration() {
    let earlier = registration(OWN_ID, BrokerEpoch(3), "127.0.0.1:9094");
    let own = registration(OWN_ID, OWN_EPOCH, "127.0.0.1:9094");
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::registered(dir.path(), 1);
    for records in [followed_partition(), vec![earlier]] {
        broker.apply(records);
        assert!(!broker.hosts(PARTITION));
        assert_eq!(broker.io.opened_to(LEADER), []);
    }
    broker.apply(vec![own]);
    if broker.shard.is_finished() {
        panic!("it ended: {:?}", broker.shard.into_result());
    }
    assert!(broker.hosts(PARTITION), "what was passed over is caught up");
    broker.fetch_from_leader();
}

/// The marker holds the broker epoch and is written after all shards have closed their logs. The
/// next start reports it to the controller once.
#[test]
fn a_clean_stop_leaves_the_mark_of_its_epoch_once_every_shard_has_closed() {
    let dir = tempfile::tempdir().unwrap();
    let mark = dir.path().join(".kafka_cleanshutdown");
    let mut broker = Broker::registered(dir.path(), 2);
    let idle = BrokerHeartbeatResponse::default;
    broker.heartbeat_answered(idle());
    broker.shard.host.on_message(&mut broker.io, Message::Stop);
    // An earlier heartbeat may still be pending; the shutdown request follows it.
    broker.on(Event::Deadline);
    let last = broker.heartbeat_answered(idle().with_should_shut_down(true));
    assert_eq!((last.broker_epoch, last.want_shut_down), (OWN_EPOCH.0, true));
    assert!(!mark.exists() && !broker.shard.is_finished(), "another shard's logs are open");
    let told = broker.others[0].try_iter().any(|message| matches!(message, Message::Stop));
    assert!(told, "the other shard is told to stop");
    broker.shard.host.on_message(&mut broker.io, Message::Stopped(Vec::new()));
    assert!(broker.shard.is_finished() && mark.exists());
    broker.shard.into_result().expect("an orderly end");

    for _start_without_roles in 0..2 {
        let mut next = Broker::start(dir.path(), 1);
        let asked = next.io.take_requests(ConnectionId(0), Listener::Controller);
        let [Request::BrokerRegistration(request)] = &asked[..] else { panic!("{asked:?}") };
        assert_eq!(request.previous_broker_epoch, OWN_EPOCH.0);
    }
    let (mut next, epoch) = (Broker::start(dir.path(), 1), BrokerEpoch(OWN_EPOCH.0 + 1));
    let answer = BrokerRegistrationResponse::default().with_broker_epoch(epoch.0);
    next.controller_answers(&Response::BrokerRegistration(answer));
    next.apply(vec![registration(OWN_ID, epoch, "127.0.0.1:9094")]);
    let left = clean_shutdown::take_marker(dir.path()).unwrap();
    assert_eq!(left.previous_epoch, None, "once");
}

#[test]
fn a_shard_that_is_blocked_in_creating_its_first_log_has_a_hung_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::registered(dir.path(), 1);
    broker.apply(vec![registration(OWN_ID, OWN_EPOCH, "127.0.0.1:9094")]);
    broker.begin_to_apply(followed_partition());
    assert!(broker.hosts(PARTITION));
    assert_eq!(broker.hang_if_blocked(), Some(Hang::NoProgress));
    broker.shard.on_batch_end(&mut broker.io);
    assert_eq!(broker.hang_if_blocked(), None, "an idle event loop waits for nothing");
}

#[test]
fn only_the_first_recovery_of_stored_logs_may_take_any_time() {
    let partition = |index| TopicPartition { partition: PartitionId(index), ..PARTITION };
    let stray = format!("stray/{}-1", uuid::Uuid::from_bytes(PARTITION.topic.0).simple());
    for stored in ["t-1", &stray] {
        let dir = tempfile::tempdir().unwrap();
        for directory in [stored, "t-3"] {
            fs::create_dir_all(dir.path().join(directory)).unwrap();
        }
        let mut broker = Broker::registered(dir.path(), 1);
        broker.apply(vec![registration(OWN_ID, OWN_EPOCH, "127.0.0.1:9094")]);
        // Of the three partitions that are opened in order, only the middle one has a stored log to
        // recover. The other two get new logs.
        let mut records = followed_partition();
        records.extend([1, 2].map(|index| partition_led_by(LEADER_ID, partition(index))));
        broker.begin_to_apply(records);
        assert!((0..3).all(|index| broker.hosts(partition(index))), "{stored}");
        assert!(dir.path().join("t-1").is_dir(), "{stored}");
        assert_eq!(broker.hang_if_blocked(), None, "{stored}");
        broker.shard.on_batch_end(&mut broker.io);

        broker.begin_to_apply(vec![partition_led_by(LEADER_ID, partition(3))]);
        assert!(broker.hosts(partition(3)), "{stored}");
        assert_eq!(broker.hang_if_blocked(), Some(Hang::NoProgress), "{stored}");
    }
}

/// The broker closes the connection to a controller that does not answer, because TCP alone would
/// take minutes to detect a lost network.
#[test]
fn a_controller_that_stays_silent_is_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path(), 1);
    broker.io.closed = Some(Vec::new());
    broker.io.now = broker.io.now.plus(CONTROLLER_SILENCE_MAX - Duration::from_millis(1));
    broker.on(Event::Deadline);
    assert_eq!(broker.io.closed, Some(Vec::new()), "there is time left");
    broker.io.now = broker.io.now.plus(Duration::from_millis(1));
    broker.on(Event::Deadline);
    assert_eq!(broker.io.closed, Some(vec![ConnectionId(0)]));
}

/// One partition of the fetch has an error to report, so the other partition must not delay the
/// response.
#[test]
fn a_fetch_is_answered_once_one_of_its_partitions_has_news() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::registered(dir.path(), 1);
    let other = TopicPartition { partition: PartitionId(1), ..PARTITION };
    broker.apply(vec![
        registration(OWN_ID, OWN_EPOCH, "127.0.0.1:9094"),
        Record::Topic { name: "t".to_owned(), id: PARTITION.topic },
        partition_led_by(OWN_ID, PARTITION),
        partition_led_by(OWN_ID, other),
    ]);
    let from = |id: TopicPartition, offset| FetchPartition {
        partition: id.partition,
        current_leader_epoch: None,
        fetch_offset: Offset(offset),
        last_fetched_epoch: None,
        log_start_offset: None,
        partition_max_bytes: 1 << 20,
        stamps: None,
        durable_offset: None,
        takes_objects: false,
    };
    let topic = TopicRef { name: Default::default(), id: PARTITION.topic };
    let mut answers_to = |connection, offsets: [i64; 2]| {
        let request = FetchRequest {
            cluster_id: None,
            replica: None,
            max_wait_ms: 60_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_id: 0,
            session_epoch: -1,
            forgotten: Vec::new(),
            topics: vec![FetchTopic {
                topic: topic.clone(),
                partitions: vec![from(PARTITION, offsets[0]), from(other, offsets[1])],
            }],
            trace_high_watermark: false,
        };
        let frame = wire::encode_fetch_request(1, "consumer", 17, &request);
        let received = broker.io.now();
        broker.on(Event::Accepted { connection });
        broker.on(Event::Frame { connection, frame: BytesMut::from(&frame[..]), received });
        broker.io.sent.iter().filter(|(to, _)| *to == connection).count()
    };
    assert_eq!(answers_to(ConnectionId(50), [0, 0]), 0, "it waits for records");
    assert_eq!(answers_to(ConnectionId(51), [0, 99]), 1);
}

#[test]
fn a_large_batch_is_received_into_the_memory_of_the_logs_with_its_records_aligned() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), 1);
    let placer = broker.shard.frame_placer().expect("the segments layout receives in place");
    let place = |length: u32| {
        // Produce v3 without client or transactional id, for partition 0 of the topic `t`.
        let header = b"\0\0\0\x03\0\0\0\x01\xff\xff";
        let body = b"\xff\xff\0\x01\0\0\0\x01\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
        let head = [&header[..], body, &length.to_be_bytes()].concat();
        let buffer = placer.place(&head, false, head.len() + length as usize)?;
        Some(buffer.freeze().slice(head.len()..))
    };
    let records = place(600 << 10).expect("the pool has room");
    assert_eq!(records.as_ptr().addr() % 4096, 0);
    assert!(place(600 << 10).is_none(), "the logs' 1 MiB holds only one such frame");
    assert!(place(1 << 10).is_none(), "a small batch is copied");
    drop(records);
    assert!(place(600 << 10).is_some());
}
