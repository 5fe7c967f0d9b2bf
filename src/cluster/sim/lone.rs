//! Feeds arbitrary bytes to a single broker without a cluster, for fuzzing. The bytes take the
//! broker's whole path, from framing to responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::broker::SimEnv;
use super::io::{Action, SimIo};
use crate::cluster::shard::{Host, Message, ShardId};
use crate::config::node::{BrokerConfig, LogConfig};
use crate::kafka::protocol::metadata::{
    Endpoint, IncarnationId, PartitionRegistration, Record, RegisterBroker,
};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ClockId, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition,
};
use crate::runtime::engine::framing::FrameReader;
use crate::runtime::engine::{CloseReason, ConnectionId, Event};

const OWN: BrokerId = BrokerId(1);
const EPOCH: BrokerEpoch = BrokerEpoch(1);
/// The client's connection. Its id is odd, because connections that the broker opens have even ids.
const CLIENT: ConnectionId = ConnectionId(1);
/// The topics that the broker leads. The frames in `fixtures` use the first, and the second makes
/// the broker a group coordinator.
const TOPICS: [&str; 2] = ["topic", "__consumer_offsets"];
/// The broker's wall clock, in milliseconds since the Unix epoch. It is when the batches in
/// `fixtures` were written; an earlier clock would reject their timestamps.
const WALL_MS: i64 = 1_700_000_000_000;
const PARTITIONS: i32 = 2;
/// The virtual time that passes after the input, which is enough for any request with a usual
/// timeout to complete.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The outcome of a client's connection.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Meeting {
    /// The response frames.
    pub answers: Vec<Bytes>,
    /// Why the broker closed the connection, if it did.
    pub ended: Option<String>,
}

/// A single broker that leads every partition.
#[non_exhaustive]
pub struct LoneBroker {}

/// The state of the single fuzzed broker while one client is connected.
struct Session {
    host: Host<SimEnv>,
    now: MonotonicTime,
    opened: u64,
    meeting: Meeting,
}

impl LoneBroker {
    /// Connects a client, sends `bytes` and runs for a minute of virtual time.
    pub fn meet(bytes: &[u8]) -> Meeting {
        let log = LogConfig::plain();
        let config = Arc::new(BrokerConfig { node_id: OWN, log, ..BrokerConfig::plain() });
        let mut place = SimEnv::new(config.clone(), Default::default());
        place.wall_ms = WALL_MS;
        let mut broker = Session {
            host: Host::new(ShardId::FIRST, config, ClockId(0), place, None),
            now: MonotonicTime(1_000_000_000),
            opened: 0,
            meeting: Meeting::default(),
        };
        broker.lead();
        broker.take(Event::Accepted { connection: CLIENT });
        broker.read(bytes);
        broker.now = broker.now.plus(TIMEOUT);
        broker.take(Event::Deadline);
        broker.meeting
    }
}

impl Session {
    /// Applies metadata that makes the broker the leader of every partition.
    fn lead(&mut self) {
        let mut records = vec![Record::RegisterBroker(registration())];
        for (number, name) in (1..).zip(TOPICS) {
            let topic = TopicId([number; 16]);
            records.push(Record::Topic { name: name.to_owned(), id: topic });
            let id = |partition| TopicPartition { topic, partition: PartitionId(partition) };
            let led = |partition| {
                Record::Partition(id(partition), PartitionRegistration::created(&[OWN]))
            };
            records.extend((0..PARTITIONS).map(led));
        }
        let records = (0..).map(Offset).zip(records).collect();
        for message in [Message::Registered(EPOCH), Message::Metadata(Arc::new(records))] {
            let mut io = SimIo::new(self.now, &mut self.opened);
            self.host.on_message(&mut io, message);
        }
        self.take(Event::Woken);
    }

    fn read(&mut self, bytes: &[u8]) {
        let mut reader = FrameReader::new(BrokerConfig::plain().request_bytes_max);
        reader.extend(bytes);
        while self.meeting.ended.is_none() {
            match reader.next_frame() {
                Ok(None) => break,
                Ok(Some(frame)) => {
                    self.take(Event::Frame { connection: CLIENT, frame, received: self.now });
                }
                Err(length) => {
                    self.meeting.ended = Some(format!("a frame of {length} bytes"));
                    let reason = CloseReason::BadFrameLength(length);
                    self.take(Event::Closed { connection: CLIENT, reason });
                }
            }
        }
    }

    /// Delivers an event and all events that it causes.
    fn take(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut io = SimIo::new(self.now, &mut self.opened);
            self.host.on_event(&mut io, event);
            self.host.on_batch_end(&mut io);
            for action in io.actions {
                match action {
                    Action::Send(_, frame) => self.meeting.answers.push(frame),
                    Action::Close(_) => {
                        let said = self.host.place_mut().misunderstood.take();
                        self.meeting.ended.get_or_insert(said.unwrap_or_default());
                    }
                    Action::Write(operation) => {
                        let completed = self.now;
                        events.push_back(Event::Written { operation, result: Ok(()), completed });
                    }
                    Action::Read(operation) => {
                        events.push_back(Event::Read { operation, result: Ok(BytesMut::new()) });
                    }
                    Action::Transfer(_) => unreachable!("model logs have no files"),
                    Action::Connect(connection, _) => {
                        let reason = CloseReason::Orderly;
                        events.push_back(Event::Closed { connection, reason });
                    }
                }
            }
        }
    }
}

fn registration() -> RegisterBroker {
    RegisterBroker {
        endpoints: vec![Endpoint::plain_text(([127, 0, 0, 1], 9092).into())],
        fenced: false,
        ..RegisterBroker::new(OWN, IncarnationId([1; 16]), EPOCH)
    }
}
