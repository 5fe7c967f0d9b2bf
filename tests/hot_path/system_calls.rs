//! System calls and cross-shard wake-ups of real brokers per round of `acks=all` requests. A round
//! starts when the one before is acknowledged, so the bounds hold however the threads are scheduled.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use ackmark::internals::client::blocking::Client;
use ackmark::internals::client::cluster_view::describe;
use ackmark::internals::deployment::child::{Child, Launch};
use ackmark::internals::measure::clock;
use ackmark::internals::record::BatchBuilder;
use ackmark::internals::types::{ErrorCode, PartitionId};
use ackmark::internals::wire::{
    self, ApiKey, ProducePartition, ProduceRequest, ProduceTopic, Response,
};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{BrokerId, TopicName};

use crate::tracer::{Counts, Tracer};

const TIMEOUT: Duration = Duration::from_secs(60);
const VERSION: i16 = 12;
/// Counts are divided by this and rounded down, which leaves room for heartbeats and timers.
const ROUNDS: u64 = 100;
const PAGE_CACHE: &str = "durability = 'page-cache'";
const JOURNAL: &str = "durability = 'fsync'\nlayout = 'journal'";

struct Case {
    shards: usize,
    /// The brokers' `[log]` table.
    log: &'static str,
    /// Each request has a record for every partition; broker 1 leads them all.
    partitions: i32,
    /// Requests of a round, sent together.
    pipelined: usize,
}

const LONE: Case = Case { shards: 1, log: PAGE_CACHE, partitions: 1, pipelined: 1 };

/// One broker's system calls per round.
#[derive(Clone, Copy, Debug)]
struct Calls {
    all: u64,
    sends: u64,
    wake_ups: u64,
}

impl Calls {
    fn of(counts: &Counts) -> Calls {
        let count = |number| counts.get(&number).copied().unwrap_or(0);
        Calls {
            all: counts.values().sum::<u64>() / ROUNDS,
            sends: (count(libc::SYS_sendto) + count(libc::SYS_sendmsg)) / ROUNDS,
            // Files are written with pwrite(2).
            wake_ups: count(libc::SYS_write) / ROUNDS,
        }
    }

    fn is_within(self, most: Calls) -> bool {
        self.all <= most.all && self.sends <= most.sends && self.wake_ups <= most.wake_ups
    }
}

fn start(folder: &Path, role: &str, id: i32, settings: &str) -> (Child, SocketAddr) {
    let name = format!("{role}-{id}");
    let file = folder.join(format!("{name}.toml"));
    let common = format!("node_id = {id}\ncluster_id = 'c'\nlisten = '127.0.0.1:0'");
    fs::write(&file, format!("{common}\ndata_dir = '{name}'\n{settings}\n")).expect("a new file");
    let launch = Launch::node(Path::new(env!("CARGO_BIN_EXE_ackmark")), role, &name, &file);
    let mut child = Child::start(launch).expect("a node");
    let address = child.listening(TIMEOUT).expect("a node that listens");
    (child, address)
}

fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

impl Case {
    fn create_topic(&self, leader: SocketAddr) {
        wait_for("three brokers", || {
            describe(leader, None, TIMEOUT).is_some_and(|cluster| cluster.brokers.len() == 3)
        });
        let assignment = |index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids([1, 2, 3].map(BrokerId).to_vec())
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName("t".into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..self.partitions).map(assignment).collect());
        let mut client = Client::connect(&leader.to_string(), TIMEOUT).expect("a connection");
        client.create_topics(vec![topic]).expect("a topic");
    }

    /// Whether every record of the round was acknowledged.
    fn round(&self, leader: &mut TcpStream) -> bool {
        let mut batch = BatchBuilder::default();
        batch.start(clock::wall_ms());
        batch.push(0, None, b"value");
        let records = batch.finish();
        let partition =
            |index| ProducePartition { partition: PartitionId(index), records: records.clone() };
        let partitions = (0..self.partitions).map(partition).collect();
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: wire::millis(TIMEOUT),
            topics: vec![ProduceTopic { name: "t".into(), partitions }],
            wants_stamps: true,
        };
        let frame = wire::encode_produce_request(0, "test", VERSION, &request).concat();
        let framed = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
        leader.write_all(&framed.repeat(self.pipelined)).expect("an open connection");
        (0..self.pipelined).filter(|_| is_acknowledged(leader)).count() == self.pipelined
    }

    fn assert_at_most(&self, leader_most: Calls, follower_most: Calls) {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
        let (_controller, address) = start(folder.path(), "controller", 100, "");
        let Case { shards, log, .. } = self;
        let settings = format!(
            "controllers = '{address}'\nshards = {shards}\nmemory_bytes_max = '32MiB'\n[log]\n{log}"
        );
        let brokers = [1, 2, 3].map(|id| start(folder.path(), "broker", id, &settings));
        self.create_topic(brokers[0].1);
        let mut leader = TcpStream::connect(brokers[0].1).expect("a connection");
        leader.set_nodelay(true).expect("a TCP socket");
        leader.set_read_timeout(Some(TIMEOUT)).expect("a TCP socket");
        wait_for("the partitions", || (0..10).all(|_| self.round(&mut leader)));

        let tracer = match Tracer::attach(&brokers.each_ref().map(|(broker, _)| broker.pid())) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return eprintln!("SKIPPED: counting system calls needs ptrace(2): {error}");
            }
            tracer => tracer.expect("a tracer"),
        };
        assert!((0..ROUNDS).all(|_| self.round(&mut leader)));
        let counts = tracer.counts();
        for (counts, most) in counts.iter().zip([leader_most, follower_most, follower_most]) {
            let calls = Calls::of(counts);
            eprintln!("{calls:?} per round; in all, by number: {counts:?}");
            assert!(calls.sends > 0 && calls.is_within(most), "{calls:?}, allowed {most:?}");
        }
    }
}

fn is_acknowledged(leader: &mut TcpStream) -> bool {
    let mut length = [0; 4];
    leader.read_exact(&mut length).expect("a response");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    leader.read_exact(&mut frame).expect("a whole response");
    let parsed = wire::parse_response(ApiKey::Produce, VERSION, frame.into());
    let Ok((_, Response::Produce(response))) = parsed else { panic!("{parsed:?}") };
    response.topics[0].partitions.iter().all(|partition| partition.error == ErrorCode::None)
}

const fn calls(all: u64, sends: u64, wake_ups: u64) -> Calls {
    Calls { all, sends, wake_ups }
}

/// A wait and a send per peer, and one write.
#[test]
fn a_lone_request_takes_no_more_calls_than_a_bare_relay() {
    LONE.assert_at_most(calls(7, 3, 0), calls(3, 1, 0));
}

#[test]
fn pipelined_requests_share_their_sends() {
    Case { pipelined: 50, ..LONE }.assert_at_most(calls(14, 6, 0), calls(6, 2, 0));
}

#[test]
fn a_hundred_partitions_add_only_their_writes() {
    Case { partitions: 100, ..LONE }.assert_at_most(calls(110, 3, 0), calls(106, 1, 0));
}

#[test]
fn shards_wake_each_other_per_batch_and_not_per_partition() {
    let case = Case { shards: 2, partitions: 100, ..LONE };
    case.assert_at_most(calls(160, 12, 16), calls(120, 6, 0));
}

#[test]
fn the_journal_syncs_once_for_all_partitions() {
    let case = Case { log: JOURNAL, partitions: 100, ..LONE };
    case.assert_at_most(calls(13, 3, 0), calls(8, 1, 0));
}
