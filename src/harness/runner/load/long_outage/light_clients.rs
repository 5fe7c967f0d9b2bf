//! The light `acks=all` clients that run beside the load of a long outage.
//!
//! The load generator writes to one topic with one `acks` setting. These clients show what the same
//! outage does to a producer that writes to two topics. Like Kafka's Java producer, they put the
//! batches for one broker into one request. One request is in flight, because Kafka handles a
//! connection's requests one after another anyway. Latency counts from the intended send time.
//! Each client serves one partition of its topics, and follows that partition's leader.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{Acks, ErrorCode, Offset, PartitionId, TopicId};
use crate::kafka::wire::{
    FetchPartition, FetchRequest, FetchTopic, ProducePartition, ProduceRequest, ProduceTopic,
    TopicRef, millis,
};
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::cluster_view::leader_address;
use crate::runtime::measure::clock;

/// The time between two records of one topic, which is also the pause before a retry.
const INTERVAL: Duration = Duration::from_millis(20);
const INTERVAL_NS: u64 = INTERVAL.as_nanos() as u64;
/// The pause after a failed attempt to reach a leader, which is Kafka's `reconnect.backoff.ms`.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
const VALUE_BYTES: usize = 100;
/// The most records in a batch, which then has about the 16 KiB of Kafka's `batch.size`.
const BATCH_RECORDS_MAX: usize = 140;
/// The time beyond a request's own timeout for which its response is awaited.
const RESPONSE_MARGIN: Duration = Duration::from_secs(2);
const FETCH_WAIT: Duration = Duration::from_millis(100);
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// The newest versions that identify a topic by its name.
const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;

/// The time from the intended send until the acknowledgement or the delivery of each record, on the
/// monotonic clock.
pub(super) type RecordWaits = Vec<Range<u64>>;

/// The settings that the light clients of one partition share.
#[derive(Clone, Copy)]
pub(super) struct LightClient<'a> {
    /// The broker that is asked for the leader.
    pub(super) bootstrap: SocketAddr,
    pub(super) partition: PartitionId,
    pub(super) request_timeout: Duration,
    pub(super) is_over: &'a AtomicBool,
}

/// What a leader did with a request.
enum Reply<T> {
    Served(T),
    /// The leader refused some of the request, as it does below min ISR.
    Refused,
    /// The broker does not lead the partition.
    NotLeader,
}

impl<T> Reply<T> {
    fn of_error(error: ErrorCode) -> Reply<T> {
        match error {
            ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition => Reply::NotLeader,
            _ => Reply::Refused,
        }
    }
}

/// The records for one topic, of which one is due every [`INTERVAL`].
struct Stream<'a> {
    topic: &'a str,
    /// The intended send time of the oldest record that is not acknowledged.
    oldest_ns: u64,
    waits: RecordWaits,
}

impl Stream<'_> {
    fn due_by(&self, now_ns: u64) -> impl Iterator<Item = u64> + use<> {
        (self.oldest_ns..=now_ns).step_by(INTERVAL_NS as usize)
    }

    /// Encodes the oldest records that are due by `now_ns`. Each value begins with its intended
    /// send time.
    fn batch(&self, now_ns: u64) -> Bytes {
        let mut builder = BatchBuilder::default();
        builder.start(clock::wall_ms());
        for due_ns in self.due_by(now_ns).take(BATCH_RECORDS_MAX) {
            let mut value = [0; VALUE_BYTES];
            value[..8].copy_from_slice(&due_ns.to_be_bytes());
            builder.push(0, None, &value);
        }
        builder.finish()
    }

    /// Ends the wait of the records that [`Stream::batch`] encoded at `sent_ns`.
    fn acknowledge(&mut self, sent_ns: u64, now_ns: u64) {
        for due_ns in self.due_by(sent_ns).take(BATCH_RECORDS_MAX) {
            self.waits.push(due_ns..now_ns);
            self.oldest_ns = due_ns + INTERVAL_NS;
        }
    }
}

impl LightClient<'_> {
    /// Writes to the partition of each of `topics` over one connection until the load is over, and
    /// returns each topic's waits. A record that was never acknowledged waits until the end.
    pub(super) fn produce<const N: usize>(self, topics: [&str; N]) -> [RecordWaits; N] {
        let began_ns = clock::now().0;
        let mut streams =
            topics.map(|topic| Stream { topic, oldest_ns: began_ns, waits: Vec::new() });
        let mut connection = None;
        while !self.is_over.load(Ordering::Relaxed) {
            let send = |client: &mut Client| self.send(client, &mut streams);
            let is_accepted = self.with(topics[0], &mut connection, send).is_some();
            let now_ns = clock::now().0;
            let has_backlog = streams.iter().any(|stream| stream.oldest_ns <= now_ns);
            if !(has_backlog && is_accepted) {
                let next_ns = INTERVAL_NS - (now_ns - began_ns) % INTERVAL_NS;
                thread::sleep(Duration::from_nanos(next_ns));
            }
        }
        let ended_ns = clock::now().0;
        streams.map(|mut stream| {
            let unanswered = stream.due_by(ended_ns).map(|due_ns| due_ns..ended_ns);
            stream.waits.extend(unanswered);
            stream.waits
        })
    }

    /// Writes to both `topics` without a pause while `is_busy` holds, and returns the longest wait
    /// of the second topic's records.
    pub(super) fn produce_busily(
        self,
        topics: [&str; 2],
        is_busy: impl Fn() -> bool,
    ) -> Option<Range<u64>> {
        let (mut connection, mut waits) = (None, RecordWaits::new());
        while !self.is_over.load(Ordering::Relaxed) {
            let oldest_ns = clock::now().0;
            let mut streams = topics.map(|topic| Stream { topic, oldest_ns, waits: Vec::new() });
            // Without a stream, the call only keeps the connection ready.
            let due = if is_busy() { &mut streams[..] } else { &mut [] };
            let is_served = self.with(topics[0], &mut connection, |client| self.send(client, due));
            if due.is_empty() || is_served.is_none() {
                thread::sleep(INTERVAL);
            }
            waits.append(&mut streams[1].waits);
        }
        waits.into_iter().max_by_key(|wait| wait.end - wait.start)
    }

    /// Sends one request with the due records of all `streams`. The request counts as served if
    /// the leader acknowledged every batch.
    fn send(
        self,
        client: &mut Client,
        streams: &mut [Stream<'_>],
    ) -> Result<Reply<()>, ClientError> {
        let sent_ns = clock::now().0;
        let topic = |stream: &Stream<'_>| ProduceTopic {
            name: stream.topic.to_owned().into(),
            partitions: vec![ProducePartition {
                partition: self.partition,
                records: stream.batch(sent_ns),
            }],
        };
        let due = streams.iter().filter(|stream| stream.oldest_ns <= sent_ns);
        let topics: Vec<ProduceTopic> = due.map(topic).collect();
        if topics.is_empty() {
            return Ok(Reply::Served(()));
        }
        let request = ProduceRequest {
            transactional_id: None,
            acks: Acks::All.to_wire(),
            timeout_ms: millis(self.request_timeout),
            topics,
            wants_stamps: false,
        };
        let response = client.request(PRODUCE_VERSION, request)?;
        let now_ns = clock::now().0;
        let mut reply = Reply::Served(());
        for stream in streams {
            let own = response.topics.iter().filter(|topic| topic.name.as_str() == stream.topic);
            match own.flat_map(|topic| &topic.partitions).next().map(|one| one.error) {
                Some(ErrorCode::None) => stream.acknowledge(sent_ns, now_ns),
                Some(error) if !matches!(reply, Reply::NotLeader) => reply = Reply::of_error(error),
                _ => {}
            }
        }
        Ok(reply)
    }

    /// Reads the partition of `topic` until the load is over, and returns its records' waits.
    pub(super) fn consume(self, topic: &str) -> RecordWaits {
        let (mut connection, mut offset, mut waits) = (None, Offset::ZERO, RecordWaits::new());
        while !self.is_over.load(Ordering::Relaxed) {
            match self.with(topic, &mut connection, |client| self.fetch(client, topic, offset)) {
                Some(bytes) => offset = take_in(&bytes, &mut waits).unwrap_or(offset),
                None => thread::sleep(INTERVAL),
            }
        }
        waits
    }

    /// Returns the batches of the partition of `topic` from `offset` on.
    fn fetch(
        self,
        client: &mut Client,
        topic: &str,
        offset: Offset,
    ) -> Result<Reply<Vec<u8>>, ClientError> {
        let partitions = vec![FetchPartition::plain(self.partition, offset, FETCH_BYTES_MAX)];
        let topic = TopicRef { name: topic.to_owned().into(), id: TopicId::ZERO };
        let topics = vec![FetchTopic { topic, partitions }];
        let request = FetchRequest::plain(millis(FETCH_WAIT), FETCH_BYTES_MAX, topics);
        let response = client.request(FETCH_VERSION, request)?;
        Ok(match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(one) if one.error == ErrorCode::None => Reply::Served(one.records.concat()),
            Some(one) => Reply::of_error(one.error),
            None => Reply::Refused,
        })
    }

    /// Calls `act` on `connection`, and returns what the leader served. If necessary, a connection
    /// to the leader in `topic` is opened first. It is closed after an error, or if the leader has
    /// changed.
    fn with<T>(
        self,
        topic: &str,
        connection: &mut Option<Client>,
        act: impl FnOnce(&mut Client) -> Result<Reply<T>, ClientError>,
    ) -> Option<T> {
        let Some(mut client) = connection.take().or_else(|| self.connect(topic)) else {
            thread::sleep(RECONNECT_BACKOFF);
            return None;
        };
        let served = match act(&mut client).ok()? {
            Reply::Served(served) => Some(served),
            Reply::Refused => None,
            Reply::NotLeader => return None,
        };
        *connection = Some(client);
        served
    }

    fn connect(self, topic: &str) -> Option<Client> {
        let leader = leader_address(self.bootstrap, topic, self.partition, METADATA_TIMEOUT)?;
        Client::connect(&leader, self.request_timeout + RESPONSE_MARGIN).ok()
    }
}

/// Adds the waits of the records in `bytes`, and returns the offset after the last batch. A record
/// that a retry has duplicated counts only once.
fn take_in(bytes: &[u8], waits: &mut RecordWaits) -> Option<Offset> {
    let (now_ns, mut end) = (clock::now().0, None);
    for (header, span) in record::batches(bytes).flatten() {
        let records = record::records(&bytes[span]).into_iter().flatten().flatten();
        for due_ns in records.filter_map(|one| one.value?.first_chunk().copied()) {
            let due_ns = u64::from_be_bytes(due_ns);
            if waits.last().is_none_or(|last| last.start < due_ns) {
                waits.push(due_ns..now_ns);
            }
        }
        end = Some(header.end_offset());
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_sent_oldest_first_and_a_retried_record_is_read_once() {
        let mut stream = Stream { topic: "t", oldest_ns: 7, waits: Vec::new() };
        let (early_ns, late_ns) = (7 + 2 * INTERVAL_NS, 7 + 199 * INTERVAL_NS);
        let mut log = stream.batch(early_ns).to_vec();
        for _ in 0..2 {
            log.extend_from_slice(&stream.batch(late_ns));
            stream.acknowledge(late_ns, late_ns + 1);
        }
        let dues: Vec<u64> = (0..200).map(|index| 7 + index * INTERVAL_NS).collect();
        let starts = |waits: &RecordWaits| waits.iter().map(|wait| wait.start).collect::<Vec<_>>();
        assert_eq!(starts(&stream.waits), dues);

        let mut read = Vec::new();
        assert!(take_in(&log, &mut read).is_some());
        assert_eq!(starts(&read), dues);
    }
}
