//! A benchmark that runs a leader and two followers on one thread with simulated I/O, so that
//! callgrind can count their instructions. It uses the real shards and logs, but no engine and no
//! kernel I/O.

mod memory_io;
pub(crate) mod shards;

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};

use self::memory_io::MemoryIo;
use super::{Mailbox, OpenReplicas, Process, Shard, open_storage};
use crate::cluster::shard::{Host, Message, ShardId};
use crate::cluster::storage::Preparer;
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::metadata::{
    Endpoint, IncarnationId, PartitionRegistration, Record, RegisterBroker,
};
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ClockId, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::kafka::wire::{self, ProducePartition, ProduceRequest, ProduceResults, ProduceTopic};
use crate::runtime::engine::{App, ConnectionId, Event};
use crate::runtime::measure::clock;

/// The ids of the three brokers. The first one leads the first partition.
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const EPOCH: BrokerEpoch = BrokerEpoch(1);
const TOPIC: &str = "bench";
const PRODUCER: ConnectionId = ConnectionId(0);
const PRODUCE_VERSION: i16 = 12;
const VALUE_BYTES: usize = 1024;
/// The number of connection ids reserved for each broker. Broker `n` numbers its connections from
/// `n * IDS_PER_BROKER`.
const IDS_PER_BROKER: u64 = 1000;
/// Each broker's log memory, in bytes. It is small enough for the warm-up to fill, so that memory
/// is recycled as in a long run.
const MEMORY_BYTES: usize = 4 << 20;
const WARM_UP_REQUESTS: u64 = 5000;
/// Simulated time between two requests.
const INTERVAL: Duration = Duration::from_micros(100);
/// Longest wait for the logs' background thread.
const TIMEOUT: Duration = Duration::from_secs(60);

type Failure = Box<dyn Error>;

struct Broker {
    shard: Shard,
    io: MemoryIo,
    deadline: Option<MonotonicTime>,
}

struct Cluster {
    brokers: Vec<Broker>,
    now: MonotonicTime,
    request: Vec<u8>,
    response: Option<BytesMut>,
    /// Buffers that `run_batch` reuses to avoid allocating.
    events: Vec<Event>,
    frames: Vec<(ConnectionId, BytesMut)>,
}

/// Replicates `requests` records of 1 KiB with `acks=all`, one at a time, after a warm-up. The
/// logs' files are created in `directory` and stay empty.
pub(crate) fn run(directory: &Path, requests: u64) -> Result<(), Failure> {
    let preparer = Preparer::start()?;
    let brokers = BROKERS.iter().map(|id| Broker::start(*id, directory, &preparer));
    let mut cluster = Cluster {
        brokers: brokers.collect::<Result<_, _>>()?,
        now: MonotonicTime(1_000_000_000),
        request: produce_request(PartitionId(0), batch_of_one_record()),
        response: None,
        events: Vec::new(),
        frames: Vec::new(),
    };
    cluster.brokers[0].io.events.push(Event::Accepted { connection: PRODUCER });
    (0..WARM_UP_REQUESTS).try_for_each(|_| cluster.produce())?;
    counted_requests(&mut cluster, requests)?;
    let frame = cluster.response.take().unwrap_or_default().freeze();
    let mut results = ProduceResults::default();
    wire::decode_produce_response(PRODUCE_VERSION, &frame, &mut results).ok_or("no response")?;
    let last = results.partitions().first();
    let expected = Offset((WARM_UP_REQUESTS + requests - 1) as i64);
    if last.and_then(|last| last.base_offset) != Some(expected) {
        return Err(format!("the last record is not at offset {expected}: {last:?}").into());
    }
    Ok(())
}

/// Sends the requests whose instructions are counted. `scripts/bench_request.py` passes this
/// function's name to callgrind, so it must not be renamed or inlined.
#[inline(never)]
fn counted_requests(cluster: &mut Cluster, requests: u64) -> Result<(), Failure> {
    (0..requests).try_for_each(|_| cluster.produce())
}

impl Broker {
    fn start(node_id: BrokerId, directory: &Path, preparer: &Preparer) -> Result<Broker, Failure> {
        let config = Arc::new(BrokerConfig {
            node_id,
            data_dir: directory.join(format!("broker-{node_id}")),
            memory_bytes_max: MEMORY_BYTES,
            ..BrokerConfig::plain()
        });
        std::fs::create_dir(&config.data_dir)?;
        let storage = open_storage(&config, preparer)?.remove(0);
        let (mailbox, inbox) = Mailbox::new();
        let open = OpenReplicas::new(&config);
        let process = Process::new(config.clone(), vec![mailbox.clone()], storage, open);
        let host = Host::new(ShardId::FIRST, config, ClockId(1), process, None);
        mailbox.send(Message::Registered(EPOCH));
        mailbox.send(metadata(1));
        let mut io = MemoryIo::new(u64::from(node_id.0.unsigned_abs()) * IDS_PER_BROKER)?;
        io.events.push(Event::Woken);
        Ok(Broker { shard: Shard::new(host, mailbox, inbox), io, deadline: None })
    }
}

impl Cluster {
    /// Sends the request and runs the brokers until it is acknowledged.
    fn produce(&mut self) -> Result<(), Failure> {
        self.advance_time();
        self.response = None;
        let io = &mut self.brokers[0].io;
        let frame = io.frame(&self.request, &[]);
        io.events.push(Event::Frame { connection: PRODUCER, frame, received: self.now });
        let mut waiting_since = None;
        loop {
            while let Some(index) =
                self.brokers.iter().position(|broker| !broker.io.events.is_empty())
            {
                self.run_batch(index);
            }
            if self.response.is_some() {
                return Ok(());
            }
            if waiting_since.get_or_insert_with(Instant::now).elapsed() > TIMEOUT {
                return Err(format!("a request was not acknowledged within {TIMEOUT:?}").into());
            }
            std::thread::sleep(INTERVAL);
            self.advance_time();
            self.brokers.iter_mut().for_each(|broker| broker.io.events.push(Event::Woken));
        }
    }

    fn advance_time(&mut self) {
        self.now = self.now.plus(INTERVAL);
        for broker in &mut self.brokers {
            if broker.deadline.is_some_and(|deadline| deadline <= self.now) {
                broker.io.events.push(Event::Deadline);
            }
        }
    }

    /// Runs one iteration of the event loop of the broker at `index`, and delivers the frames that
    /// it sent.
    fn run_batch(&mut self, index: usize) {
        let (Broker { shard, io, deadline }, now) = (&mut self.brokers[index], self.now);
        io.now = now;
        std::mem::swap(&mut self.events, &mut io.events);
        self.events.drain(..).for_each(|event| shard.on_event(io, event));
        shard.on_batch_end(io);
        *deadline = shard.deadline();
        std::mem::swap(&mut self.frames, &mut io.frames);
        while let Some(connection) = self.brokers[index].io.connecting.pop() {
            self.brokers[index].io.events.push(Event::Connected { connection });
            self.brokers[0].io.events.push(Event::Accepted { connection });
        }
        for (connection, frame) in self.frames.drain(..) {
            if connection == PRODUCER {
                self.response = Some(frame);
                continue;
            }
            let peer = if index == 0 { (connection.0 / IDS_PER_BROKER) as usize - 1 } else { 0 };
            self.brokers[peer].io.events.push(Event::Frame { connection, frame, received: now });
        }
    }
}

fn address_of(id: BrokerId) -> SocketAddr {
    ([127, 0, 0, id.0 as u8], 9092).into()
}

/// Returns the metadata that registers the brokers and creates a topic, whose leaders are assigned
/// round robin.
fn metadata(partitions: usize) -> Message {
    let register = |id: BrokerId| {
        Record::RegisterBroker(RegisterBroker {
            endpoints: vec![Endpoint::plain_text(address_of(id))],
            fenced: false,
            ..RegisterBroker::new(id, IncarnationId([id.0 as u8; 16]), EPOCH)
        })
    };
    let topic = TopicId([1; 16]);
    let partition = |number: usize| {
        let mut replicas = BROKERS;
        replicas.rotate_left(number % BROKERS.len());
        let id = TopicPartition { topic, partition: PartitionId(number as i32) };
        Record::Partition(id, PartitionRegistration::created(&replicas))
    };
    let mut records = Vec::from(BROKERS.map(register));
    records.push(Record::Topic { name: TOPIC.to_owned(), id: topic });
    records.extend((0..partitions).map(partition));
    Message::Metadata(Arc::new((0..).map(Offset).zip(records).collect()))
}

fn batch_of_one_record() -> Bytes {
    let mut batch = BatchBuilder::default();
    batch.start(clock::wall_ms());
    batch.push(0, None, &[0xa5; VALUE_BYTES]);
    batch.finish()
}

fn produce_request(partition: PartitionId, records: Bytes) -> Vec<u8> {
    let partitions = vec![ProducePartition { partition, records }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: wire::millis(TIMEOUT),
        topics: vec![ProduceTopic { name: TOPIC.into(), partitions }],
        wants_stamps: true,
    };
    wire::encode_produce_request(0, TOPIC, PRODUCE_VERSION, &request).concat()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_request_is_replicated_and_acknowledged() {
        super::run(tempfile::tempdir().unwrap().path(), 10).unwrap();
    }
}
