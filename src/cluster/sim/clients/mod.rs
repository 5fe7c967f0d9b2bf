//! The simulated clients: a pipelining producer, idempotent producers that retry forever, and one
//! consumer per partition that also polls the latest offset. They take leaders from a random
//! broker's metadata, which is often stale.

mod idempotent;
mod messages;
mod payloads;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use self::idempotent::Idempotent;
use self::messages::{delete_request, fetch_request, latest_request, produce_request};
pub use self::payloads::{Payloads, name_of};
use super::broker::Broker;
use super::disk;
use super::io::{Address, SimIo};
use super::options::ClientOptions;
use super::random::{Random, Streams};
use super::retention::Archive;
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{
    Acks, BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition,
};
use crate::kafka::wire::{FetchPartitionResponse, Response};
use crate::runtime::engine::{ConnectionId, Event, Io};

/// The id of the topic under load.
pub const TOPIC: TopicId = TopicId([7; 16]);
/// The name of the topic under load.
pub const TOPIC_NAME: &str = "t";

/// Returns the id that `topic` gets when it is deleted and recreated under the same name.
pub fn successor(mut topic: TopicId) -> TopicId {
    topic.0[0] = topic.0[0].wrapping_add(1);
    topic
}

/// Returns whether `topic` is [`TOPIC`], or an id that it got by being deleted and recreated.
pub fn is_under_load(topic: TopicId) -> bool {
    topic.0[1..] == TOPIC.0[1..]
}

/// After this many consecutive out-of-range errors, a consumer assumes data loss and restarts from
/// the beginning. A deposed leader returns that error too, but only briefly.
const OUT_OF_RANGE_MAX: u32 = 30;

/// A recurring client action.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// The non-idempotent producer sends a batch.
    Produce,
    /// An idempotent producer sends or resends a batch.
    Retry,
    /// A consumer sends a request.
    Consume(TopicPartition),
}

/// All clients.
#[derive(Debug)]
pub struct Clients {
    options: ClientOptions,
    calls: u64,
    records: u64,
    builder: BatchBuilder,
    consumers: BTreeMap<TopicPartition, Consumer>,
    producers: Vec<Idempotent>,
    links: BTreeMap<BrokerId, Link>,
    archive: Archive,
    /// The number of successful `acks=all` produce requests.
    pub acknowledged: u64,
    /// The number of idempotent producers' batches that were acknowledged.
    pub idempotent: u64,
    /// The number of record values that contain forged batches: valid-looking batches that log
    /// recovery must not mistake for real ones.
    pub forged: u64,
}

/// The connection to a broker.
#[derive(Debug)]
struct Link {
    connection: ConnectionId,
    is_up: bool,
    /// Requests to which the broker has not responded.
    asked: VecDeque<PendingRequest>,
    /// Responses that the broker has sent and that are still in flight.
    arriving: VecDeque<(PendingRequest, Response)>,
}

#[derive(Clone, Copy, Debug)]
enum PendingRequest {
    Produce(Sent),
    /// A consumer's fetch, with its request number.
    Fetch(TopicPartition, u64),
    Latest(TopicPartition),
    DeleteRecords,
    /// An InitProducerId request of the producer with this index.
    ProducerId(usize),
}

/// One attempt to send a batch.
#[derive(Clone, Copy, Debug)]
struct Sent {
    partition: TopicPartition,
    /// The number of the batch's first record, which identifies the batch.
    number: u64,
    acks: Acks,
    /// The index of the idempotent producer that sent it, if any.
    producer: Option<usize>,
}

/// A broker's response to a client, reduced to what the invariants need to know of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The `acks=all` batch with this number got a response; the flag says whether it succeeded.
    Answered(u64, bool),
    /// This broker acknowledged an attempt to send the idempotent batch with this number.
    Repeated(BrokerId, u64),
    /// A client was told the latest offset, under this leader epoch.
    ToldLatest(LeaderEpoch, Offset),
}

/// A consumer of one partition.
#[derive(Debug)]
struct Consumer {
    position: Offset,
    digest: u64,
    /// The number and connection of the fetch in flight.
    call: Option<(u64, ConnectionId)>,
    /// The number of consecutive OFFSET_OUT_OF_RANGE responses.
    out_of_range_count: u32,
}

impl Consumer {
    fn new() -> Consumer {
        Consumer { position: Offset::ZERO, digest: 0, call: None, out_of_range_count: 0 }
    }
}

/// A consumer's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumed {
    /// The partition that it reads.
    pub partition: TopicPartition,
    /// The offset after the last record read.
    pub end: Offset,
    /// The digest of all records read.
    pub digest: u64,
}

impl Clients {
    /// Creates the clients of `partitions`.
    pub fn new(
        options: ClientOptions,
        partitions: impl Iterator<Item = TopicPartition>,
        archive: Archive,
    ) -> Clients {
        let consumers: BTreeMap<_, _> = partitions.map(|id| (id, Consumer::new())).collect();
        let partitions = consumers.keys().copied().cycle();
        let producers = partitions.take(options.idempotent_producers).map(Idempotent::new);
        let builder = BatchBuilder::with_capacity(256);
        Clients {
            options,
            calls: 0,
            records: 0,
            builder,
            producers: producers.collect(),
            consumers,
            links: BTreeMap::new(),
            archive,
            acknowledged: 0,
            idempotent: 0,
            forged: 0,
        }
    }

    /// Replaces the clients for a recreated topic, keeping the counters.
    pub fn start_over(&mut self, partitions: impl Iterator<Item = TopicPartition>) {
        let Clients { records, acknowledged, idempotent, forged, .. } = *self;
        let new = Clients::new(self.options, partitions, self.archive.clone());
        *self = Clients { records, acknowledged, idempotent, forged, ..new };
    }

    /// Returns the position of the consumer of `partition`: it has read every record below it.
    pub fn position(&self, partition: TopicPartition) -> Offset {
        self.consumers.get(&partition).map_or(Offset::ZERO, |consumer| consumer.position)
    }

    /// Restarts the partition's consumer from the beginning.
    pub fn forget(&mut self, partition: TopicPartition) {
        self.consumers.insert(partition, Consumer::new());
    }

    /// Stops sending requests to random brokers instead of the leader, and shortens the consumers'
    /// pauses.
    pub fn calm(&mut self) {
        self.options.misdirected_per_mille = 0;
        self.options.consume_pause_max = Duration::from_millis(5);
    }

    /// Performs a client action, and returns the delay until the next one, if any. Once `may_begin`
    /// is false, producers only finish their batches while consumers continue.
    pub fn act(
        &mut self,
        io: &mut SimIo<'_>,
        random: &mut Streams,
        brokers: &[Broker],
        (call, may_begin): (Call, bool),
    ) -> Option<Duration> {
        let (clients, producers) = (&mut random.clients, &mut random.producers);
        let (random, longest) = match call {
            Call::Produce if may_begin => (clients, self.options.produce_pause_max),
            Call::Retry if may_begin || self.is_retrying() => {
                (producers, self.options.retry_pause_max)
            }
            Call::Produce | Call::Retry => return None,
            Call::Consume(id) if !self.consumers.contains_key(&id) => return None,
            Call::Consume(_) => (clients, self.options.consume_pause_max),
        };
        let pause = random.between(Duration::from_millis(1), longest);
        match call {
            Call::Produce => self.produce(io, random, brokers),
            Call::Retry => self.retry(io, random, brokers, may_begin),
            Call::Consume(partition) => self.consume(io, random, partition, brokers),
        }
        Some(pause)
    }

    /// Sends a produce request to the presumed leader: usually the one that a random broker's
    /// metadata names.
    fn produce(&mut self, io: &mut SimIo<'_>, random: &mut Random, brokers: &[Broker]) {
        let partitions: Vec<TopicPartition> = self.consumers.keys().copied().collect();
        let partition = random.pick(&partitions);
        let is_all = random.chance(self.options.acks_all_per_mille);
        let acks = if is_all { Acks::All } else { Acks::Leader };
        let record_count = 1 + random.below(3);
        if let Some((leader, _)) = self.guess_leader(random, partition, brokers) {
            self.write(io, partition, (acks, record_count), leader);
        }
    }

    /// Sends a new batch to `leader`. Without a connection, it only starts to connect.
    pub fn write(
        &mut self,
        io: &mut SimIo<'_>,
        partition: TopicPartition,
        (acks, record_count): (Acks, usize),
        leader: BrokerId,
    ) {
        if self.connected(io, leader).is_none() {
            return;
        }
        let number = self.start_batch(io.now(), partition, acks, record_count);
        let batch = self.builder.finish();
        self.send(io, leader, Sent { partition, number, acks, producer: None }, batch);
    }

    /// Asks `leader` to delete the records below `before`, without waiting for its followers.
    pub fn delete_records(
        &mut self,
        io: &mut SimIo<'_>,
        partition: TopicPartition,
        before: Offset,
        leader: BrokerId,
    ) {
        if self.connected(io, leader).is_some() {
            self.send_request(
                io,
                leader,
                delete_request(partition, before),
                PendingRequest::DeleteRecords,
            );
        }
    }

    /// Returns whether an idempotent producer has batches that are not acknowledged.
    pub fn is_retrying(&self) -> bool {
        self.producers.iter().any(Idempotent::is_waiting)
    }

    /// Sends a consumer's next request, which is usually a fetch.
    fn consume(
        &mut self,
        io: &mut SimIo<'_>,
        random: &mut Random,
        partition: TopicPartition,
        brokers: &[Broker],
    ) {
        let Some((leader, epoch)) = self.guess_leader(random, partition, brokers) else { return };
        let asks_latest = random.chance(100);
        let knows_epoch = random.chance(700);
        let Some(link) = self.connected(io, leader) else { return };
        self.calls += 1;
        let call = self.calls;
        let Some(consumer) = self.consumers.get_mut(&partition) else { return };
        let is_open = |&(_, at): &(u64, _)| self.links.values().any(|link| link.connection == at);
        if asks_latest || consumer.call.as_ref().is_some_and(is_open) {
            return self.send_request(
                io,
                leader,
                latest_request(partition),
                PendingRequest::Latest(partition),
            );
        }
        consumer.call = Some((call, link));
        let frame = fetch_request(partition, consumer.position, epoch.filter(|_| knows_epoch));
        self.send_request(io, leader, frame, PendingRequest::Fetch(partition, call));
    }

    fn send(&mut self, io: &mut SimIo<'_>, broker: BrokerId, sent: Sent, batch: Bytes) {
        let frame = produce_request(sent.partition, sent.acks, batch);
        self.send_request(io, broker, frame, PendingRequest::Produce(sent));
    }

    fn send_request(
        &mut self,
        io: &mut SimIo<'_>,
        broker: BrokerId,
        frame: Bytes,
        asked: PendingRequest,
    ) {
        if let Some(link) = self.links.get_mut(&broker) {
            io.send(link.connection, frame, &[]);
            link.asked.push_back(asked);
        }
    }

    /// Returns the established connection to `broker`. Starts to connect if there is none.
    fn connected(&mut self, io: &mut SimIo<'_>, broker: BrokerId) -> Option<ConnectionId> {
        let link = self.links.entry(broker).or_insert_with(|| Link {
            connection: io.connect(Address::Broker(broker).socket()),
            is_up: false,
            asked: VecDeque::new(),
            arriving: VecDeque::new(),
        });
        link.is_up.then_some(link.connection)
    }

    fn link(&mut self, connection: ConnectionId) -> Option<(BrokerId, &mut Link)> {
        let mut links = self.links.iter_mut();
        let found = links.find(|(_, link)| link.connection == connection);
        found.map(|(&broker, link)| (broker, link))
    }

    /// Handles a connection event. Returns the consumer's progress, if it read records.
    pub fn on_event(&mut self, event: Event) -> Option<Consumed> {
        match event {
            Event::Connected { connection } => self.link(connection)?.1.is_up = true,
            // The responses in flight are lost with the connection.
            Event::Closed { connection, .. } => {
                self.links.retain(|_, link| link.connection != connection);
            }
            Event::Frame { connection, .. } => return self.receive(connection),
            _ => {}
        }
        None
    }

    /// Records a response at the moment the broker sends it.
    pub fn answered(
        &mut self,
        connection: ConnectionId,
        frame: Bytes,
    ) -> Option<(TopicPartition, Note)> {
        let (broker, link) = self.link(connection)?;
        let asked = link.asked.pop_front()?;
        let response = messages::decode_response(asked, frame)?;
        let note = messages::note(broker, asked, &response);
        link.arriving.push_back((asked, response));
        note
    }

    /// Handles the arrival of the next response.
    fn receive(&mut self, connection: ConnectionId) -> Option<Consumed> {
        let (_, link) = self.link(connection)?;
        match link.arriving.pop_front()? {
            (PendingRequest::Produce(sent), response) => {
                let error = messages::produced(&response)?;
                if let Some(producer) = sent.producer {
                    let is_new = self.producers.get_mut(producer)?.answered(sent.number, error);
                    self.idempotent += u64::from(is_new);
                } else if sent.acks == Acks::All && error == ErrorCode::None {
                    self.acknowledged += 1;
                }
                None
            }
            (PendingRequest::ProducerId(producer), Response::InitProducerId(response)) => {
                let producer = self.producers.get_mut(producer)?;
                let id = (response.error_code == 0).then_some(ProducerId(response.producer_id.0));
                producer.id = producer.id.or(id);
                None
            }
            (PendingRequest::Fetch(partition, call), Response::Fetch(response)) => {
                self.fetched(partition, call, response.topics.first()?.partitions.first()?)
            }
            _ => None,
        }
    }

    fn fetched(
        &mut self,
        partition: TopicPartition,
        call: u64,
        answer: &FetchPartitionResponse,
    ) -> Option<Consumed> {
        let consumer = self.consumers.get_mut(&partition)?;
        consumer.call.take_if(|(waiting, _)| *waiting == call)?;
        consumer.out_of_range_count = match answer.error {
            ErrorCode::OffsetOutOfRange => consumer.out_of_range_count + 1,
            _ => 0,
        };
        if consumer.out_of_range_count > OUT_OF_RANGE_MAX {
            *consumer = Consumer::new();
        }
        let before = consumer.position;
        let start = answer.log_start_offset.filter(|_| answer.error == ErrorCode::OffsetOutOfRange);
        if let Some(start) = start.filter(|start| *start > before) {
            consumer.digest = self.archive.digest_at(partition, start).unwrap_or_default();
            consumer.position = start;
        }
        for chunk in &answer.records {
            for batch in record::batches(chunk) {
                let (header, range) = batch.ok()?;
                consumer.digest = disk::digest(consumer.digest, &chunk[range]);
                consumer.position = header.end_offset();
            }
        }
        let Consumer { position, digest, .. } = *consumer;
        (position > before).then_some(Consumed { partition, end: position, digest })
    }

    fn guess_leader(
        &self,
        random: &mut Random,
        partition: TopicPartition,
        brokers: &[Broker],
    ) -> Option<(BrokerId, Option<LeaderEpoch>)> {
        let up: Vec<&Broker> = brokers.iter().filter(|broker| broker.is_up()).collect();
        if up.is_empty() {
            return None;
        }
        let asked = up[random.below(up.len())];
        let (leader, epoch) = if random.chance(self.options.misdirected_per_mille) {
            (asked.id(), None)
        } else {
            let known = asked.shards().next()?.metadata().partition(partition)?;
            (known.leader?, Some(known.leader_epoch))
        };
        // Wait until the leader knows the recreated topic. Requests carry only the topic's name, so
        // a broker with stale metadata would apply them to the deleted topic.
        let mut shards =
            up.iter().filter(|broker| broker.id() == leader).flat_map(|broker| broker.shards());
        let is_current = partition.topic == TOPIC
            || shards.all(|host| host.metadata().partition(partition).is_some());
        is_current.then_some((leader, epoch))
    }
}
