//! The light `acks=all` clients that run beside the load of a long outage.
//!
//! The load generator writes with one `acks` setting. These producers show what the same outage
//! does to `acks=all` writes to the loaded partitions, and to a producer that writes to a second
//! topic too. Like Kafka's Java producer, they put the batches for one broker into one request. One
//! request is in flight, because Kafka handles a connection's requests one after another anyway.
//! Latency counts from the intended send time. Each producer serves one partition of its topics, and
//! follows that partition's leader.
//!
//! The load's consumer reads their records, since a second consumer would fetch the load again.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{Acks, ErrorCode, MonotonicTime, PartitionId};
use crate::kafka::wire::{ProducePartition, ProduceRequest, ProduceTopic, millis};
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::cluster_view::leader_address;
use crate::load::driver::mark;
use crate::load::driver::tap::{LightRead, Tap};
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
/// The newest version that identifies a topic by its name.
const PRODUCE_VERSION: i16 = 12;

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
    /// The progress of the load.
    pub(super) tap: &'a Tap,
    pub(super) is_over: &'a AtomicBool,
}

/// What a leader did with a request.
enum Reply {
    Served,
    /// The leader refused some of the request, as it does below min ISR.
    Refused,
    /// The broker does not lead the partition.
    NotLeader,
}

impl Reply {
    fn of_error(error: ErrorCode) -> Reply {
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
    /// Whether the consumer times the records. It can do so for one stream in each partition.
    is_timed: bool,
    waits: RecordWaits,
}

impl<'a> Stream<'a> {
    fn new(topic: &'a str, oldest_ns: u64, is_timed: bool) -> Stream<'a> {
        Stream { topic, oldest_ns, is_timed, waits: Vec::new() }
    }
}

impl Stream<'_> {
    fn due_by(&self, now_ns: u64) -> impl Iterator<Item = u64> + use<> {
        (self.oldest_ns..=now_ns).step_by(INTERVAL_NS as usize)
    }

    /// Encodes the oldest records that are due by `now_ns`.
    fn batch(&self, now_ns: u64) -> Bytes {
        let mut builder = BatchBuilder::default();
        builder.start(clock::wall_ms());
        for due_ns in self.due_by(now_ns).take(BATCH_RECORDS_MAX) {
            let mut value = [0; VALUE_BYTES];
            mark::write_light(&mut value, MonotonicTime(due_ns), self.is_timed);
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
        self.await_load();
        let began_ns = clock::now().0;
        let mut streams = topics.map(|topic| Stream::new(topic, began_ns, true));
        let mut connection = None;
        while !self.is_over.load(Ordering::Relaxed) {
            let is_accepted = self.send_to_leader(topics[0], &mut connection, &mut streams);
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
        self.await_load();
        let (mut connection, mut waits) = (None, RecordWaits::new());
        while !self.is_over.load(Ordering::Relaxed) {
            let oldest_ns = clock::now().0;
            let mut streams = topics.map(|topic| Stream::new(topic, oldest_ns, false));
            // Without a stream, the call only keeps the connection ready.
            let due = if is_busy() { &mut streams[..] } else { &mut [] };
            let is_served = self.send_to_leader(topics[0], &mut connection, due);
            if due.is_empty() || !is_served {
                thread::sleep(INTERVAL);
            }
            waits.append(&mut streams[1].waits);
        }
        waits.into_iter().max_by_key(|wait| wait.end - wait.start)
    }

    /// Waits until the load has begun, because the load generator creates the loaded topic.
    fn await_load(self) {
        while clock::now() < self.tap.measured_from() && !self.is_over.load(Ordering::Relaxed) {
            thread::sleep(INTERVAL);
        }
    }

    /// Sends one request with the due records of all `streams`. The request counts as served if
    /// the leader acknowledged every batch.
    fn send(self, client: &mut Client, streams: &mut [Stream<'_>]) -> Result<Reply, ClientError> {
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
            return Ok(Reply::Served);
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
        let mut reply = Reply::Served;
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

    /// Sends the due records of `streams` on `connection`, and returns whether the request was
    /// served. If necessary, a connection to the leader in `topic` is opened first. It is closed
    /// after an error, or if the leader has changed.
    fn send_to_leader(
        self,
        topic: &str,
        connection: &mut Option<Client>,
        streams: &mut [Stream<'_>],
    ) -> bool {
        let Some(mut client) = connection.take().or_else(|| self.connect(topic)) else {
            thread::sleep(RECONNECT_BACKOFF);
            return false;
        };
        let is_served = match self.send(&mut client, streams) {
            Ok(Reply::Served) => true,
            Ok(Reply::Refused) => false,
            Ok(Reply::NotLeader) | Err(_) => return false,
        };
        *connection = Some(client);
        is_served
    }

    fn connect(self, topic: &str) -> Option<Client> {
        let leader = leader_address(self.bootstrap, topic, self.partition, METADATA_TIMEOUT)?;
        Client::connect(&leader, self.request_timeout + RESPONSE_MARGIN).ok()
    }
}

/// Returns the wait of each record in the batches of `reads`. A record that a retry has duplicated
/// counts only once.
pub(super) fn read_waits(reads: &[LightRead]) -> RecordWaits {
    let (mut waits, mut unread_from_ns) = (RecordWaits::new(), BTreeMap::<i32, u64>::new());
    for read in reads {
        let unread_ns = unread_from_ns.entry(read.partition.0).or_default();
        let end_ns = read.oldest.0 + read.records * INTERVAL_NS;
        let dues = (read.oldest.0.max(*unread_ns)..end_ns).step_by(INTERVAL_NS as usize);
        waits.extend(dues.map(|due_ns| due_ns..read.at.0));
        *unread_ns = end_ns.max(*unread_ns);
    }
    waits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::record;
    use crate::load::driver::payload::parse_header;

    #[test]
    fn a_backlog_is_sent_oldest_first_and_a_retried_record_is_read_once() {
        let mut stream = Stream::new("t", 7, true);
        let (early_ns, late_ns) = (7 + 2 * INTERVAL_NS, 7 + 199 * INTERVAL_NS);
        let mut log = vec![stream.batch(early_ns)];
        for _ in 0..2 {
            log.push(stream.batch(late_ns));
            stream.acknowledge(late_ns, late_ns + 1);
        }
        let dues: Vec<u64> = (0..200).map(|index| 7 + index * INTERVAL_NS).collect();
        let starts = |waits: &RecordWaits| waits.iter().map(|wait| wait.start).collect::<Vec<_>>();
        assert_eq!(starts(&stream.waits), dues);

        let read = |batch: &Bytes| LightRead {
            partition: PartitionId(0),
            oldest: parse_header(&record::first_value(batch).unwrap().unwrap()).unwrap().intended,
            records: record::parse_batch(batch).unwrap().record_count.unsigned_abs().into(),
            at: MonotonicTime(late_ns + 2),
        };
        let reads: Vec<LightRead> = log.iter().map(read).collect();
        assert_eq!(starts(&read_waits(&reads)), dues);
    }

    #[test]
    fn a_stalled_partition_s_records_count_although_newer_ones_of_another_were_read() {
        let read = |partition: i32, oldest: u64, at: u64| LightRead {
            partition: PartitionId(partition),
            oldest: MonotonicTime(oldest * INTERVAL_NS),
            records: 1,
            at: MonotonicTime(at * INTERVAL_NS),
        };
        let waits = read_waits(&[read(0, 9, 10), read(1, 2, 150), read(1, 2, 160)]);
        assert_eq!(waits, [9 * INTERVAL_NS..10 * INTERVAL_NS, 2 * INTERVAL_NS..150 * INTERVAL_NS]);
    }
}
