//! The load: a producer that does not wait for answers, idempotent ones that retry for ever, and
//! per partition a consumer that reads from the first record on and asks for the latest offset now
//! and then. Clients find leaders in the metadata of whatever broker they ask, so that they are
//! often wrong.

mod idempotent;
mod messages;
mod payloads;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use self::idempotent::Idempotent;
use self::messages::{fetch_request, latest_request, produce_request};
pub use self::payloads::{Payloads, name_of};
use super::broker::Broker;
use super::disk;
use super::io::{Address, SimIo};
use super::options::ClientOptions;
use super::random::{Random, Streams};
use super::retention::Archive;
use crate::engine::{ConnectionId, Event, Io};
use crate::record::{self, BatchBuilder};
use crate::types::{
    Acks, BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition,
};
use crate::wire::{FetchPartitionResponse, Response};

/// The one topic.
pub const TOPIC: TopicId = TopicId([7; 16]);
/// Its name.
pub const TOPIC_NAME: &str = "t";

/// The id of the topic that replaces `topic` under its name.
pub fn successor(mut topic: TopicId) -> TopicId {
    topic.0[0] = topic.0[0].wrapping_add(1);
    topic
}

/// Whether `topic` is [`TOPIC`] or one of its successors.
pub fn is_under_load(topic: TopicId) -> bool {
    topic.0[1..] == TOPIC.0[1..]
}

/// A consumer that is told this often that its position is out of range begins from the start: what
/// it had read was lost for good. A leader that has lost office says so too, but not for long.
const OUT_OF_RANGE_MAX: u32 = 30;

/// What clients do again and again.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// The producer sends.
    Produce,
    /// An idempotent producer sends.
    Retry,
    /// A consumer asks.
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
    /// `acks=all` produces that were answered with success.
    pub acknowledged: u64,
    /// Batches of idempotent producers that were acknowledged.
    pub idempotent: u64,
    /// Record values that hold batches.
    pub forged: u64,
}

/// The connection to a broker.
#[derive(Debug)]
struct Link {
    connection: ConnectionId,
    is_up: bool,
    /// Not answered by the broker.
    asked: VecDeque<Asked>,
    /// Answered; the answers are on their way.
    arriving: VecDeque<(Asked, Response)>,
}

#[derive(Clone, Copy, Debug)]
enum Asked {
    Produce(Sent),
    /// A consumer's, by its number.
    Fetch(TopicPartition, u64),
    Latest(TopicPartition),
    /// Wanted by this producer.
    ProducerId(usize),
}

/// A batch as it is sent once.
#[derive(Clone, Copy, Debug)]
struct Sent {
    partition: TopicPartition,
    /// Of its first record.
    number: u64,
    acks: Acks,
    /// Of an idempotent producer, if it says which.
    producer: Option<usize>,
}

/// What a history wants to know of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// An `acks=all` batch was answered.
    Answered(u64, bool),
    /// This broker answered one of the times that a batch was sent with success.
    Repeated(BrokerId, u64),
    /// A client was told the latest offset, under this leader epoch.
    ToldLatest(LeaderEpoch, Offset),
}

/// Reads one partition.
#[derive(Debug)]
struct Consumer {
    position: Offset,
    digest: u64,
    /// Not answered, and of which connection.
    call: Option<(u64, ConnectionId)>,
    /// Answers in a row that said OFFSET_OUT_OF_RANGE.
    out_of_range_count: u32,
}

impl Consumer {
    fn new() -> Consumer {
        Consumer { position: Offset::ZERO, digest: 0, call: None, out_of_range_count: 0 }
    }
}

/// What a client has learnt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumed {
    /// Of which partition.
    pub partition: TopicPartition,
    /// Everything below this is read.
    pub end: Offset,
    /// Digest of it.
    pub digest: u64,
}

impl Clients {
    /// Clients of these partitions.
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

    /// New clients for a new topic, with the counts so far.
    pub fn start_over(&mut self, partitions: impl Iterator<Item = TopicPartition>) {
        let Clients { records, acknowledged, idempotent, forged, .. } = *self;
        let new = Clients::new(self.options, partitions, self.archive.clone());
        *self = Clients { records, acknowledged, idempotent, forged, ..new };
    }

    /// Everything below this has been read from `partition`.
    pub fn position(&self, partition: TopicPartition) -> Offset {
        self.consumers.get(&partition).map_or(Offset::ZERO, |consumer| consumer.position)
    }

    /// Reads from the first record on again: what was read before is void.
    pub fn forget(&mut self, partition: TopicPartition) {
        self.consumers.insert(partition, Consumer::new());
    }

    /// No mistakes any more, and consumers hurry to the end.
    pub fn calm(&mut self) {
        self.options.misdirected_per_mille = 0;
        self.options.consume_pause_max = Duration::from_millis(5);
    }

    /// A client does something, unless its time is over; gives the pause until it does so again. After
    /// the load (`may_begin` is false) what was begun is finished, and consumers read on.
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

    /// A produce to whom some broker takes for the leader.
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

    /// A batch of so many records for the partition, to that broker; none while there is no
    /// connection to it, which is then begun.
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

    /// Whether an idempotent producer has batches that are not acknowledged.
    pub fn is_retrying(&self) -> bool {
        self.producers.iter().any(Idempotent::is_waiting)
    }

    /// A consumer's next request: mostly a fetch.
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
            return self.ask(io, leader, latest_request(partition), Asked::Latest(partition));
        }
        consumer.call = Some((call, link));
        let frame = fetch_request(partition, consumer.position, epoch.filter(|_| knows_epoch));
        self.ask(io, leader, frame, Asked::Fetch(partition, call));
    }

    fn send(&mut self, io: &mut SimIo<'_>, broker: BrokerId, sent: Sent, batch: Bytes) {
        let frame = produce_request(sent.partition, sent.acks, batch);
        self.ask(io, broker, frame, Asked::Produce(sent));
    }

    fn ask(&mut self, io: &mut SimIo<'_>, broker: BrokerId, frame: Bytes, asked: Asked) {
        if let Some(link) = self.links.get_mut(&broker) {
            io.send(link.connection, frame, &[]);
            link.asked.push_back(asked);
        }
    }

    /// The connection to a broker, if it is up; if there is none, one is begun.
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

    /// Something happens to a connection; gives what a consumer has read.
    pub fn on_event(&mut self, event: Event) -> Option<Consumed> {
        match event {
            Event::Connected { connection } => self.link(connection)?.1.is_up = true,
            // With all that was to come over it.
            Event::Closed { connection, .. } => {
                self.links.retain(|_, link| link.connection != connection);
            }
            Event::Frame { connection, .. } => return self.receive(connection),
            _ => {}
        }
        None
    }

    /// A broker sends an answer over this client's `connection`.
    pub fn answered(
        &mut self,
        connection: ConnectionId,
        frame: Bytes,
    ) -> Option<(TopicPartition, Note)> {
        let (broker, link) = self.link(connection)?;
        let asked = link.asked.pop_front()?;
        let response = messages::read_answer(asked, frame)?;
        let note = messages::note(broker, asked, &response);
        link.arriving.push_back((asked, response));
        note
    }

    /// An answer arrives.
    fn receive(&mut self, connection: ConnectionId) -> Option<Consumed> {
        let (_, link) = self.link(connection)?;
        match link.arriving.pop_front()? {
            (Asked::Produce(sent), response) => {
                let error = messages::produced(&response)?;
                if let Some(producer) = sent.producer {
                    let is_new = self.producers.get_mut(producer)?.answered(sent.number, error);
                    self.idempotent += u64::from(is_new);
                } else if sent.acks == Acks::All && error == ErrorCode::None {
                    self.acknowledged += 1;
                }
                None
            }
            (Asked::ProducerId(producer), Response::InitProducerId(response)) => {
                let producer = self.producers.get_mut(producer)?;
                let id = (response.error_code == 0).then_some(ProducerId(response.producer_id.0));
                producer.id = producer.id.or(id);
                None
            }
            (Asked::Fetch(partition, call), Response::Fetch(response)) => {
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
        // Requests name the topic: a broker that is behind would apply them to the deleted one.
        let mut shards = up.iter().filter(|it| it.id() == leader).flat_map(|it| it.shards());
        let is_current = partition.topic == TOPIC
            || shards.all(|host| host.metadata().partition(partition).is_some());
        is_current.then_some((leader, epoch))
    }
}
