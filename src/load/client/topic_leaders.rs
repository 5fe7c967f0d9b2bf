//! Keeps a blocking connection to each leader of an existing topic, for writing single batches and
//! scanning partitions beside a running load.
//!
//! No request is retried. After a failure, the leaders are looked up again for a later call.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::TopicName;

use super::access::Access;
use super::batch_scan::{self, AuthorOf, Scan};
use super::blocking::{Client, ClientError};
use super::endpoint::{Endpoint, LogEdge};
use super::existing_topic;
use super::inspection::in_parallel;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::ApiKey;

/// The timeout of a request. It is short, because the next call waits for the slowest leader.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The shortest time between two lookups of the leaders, each of which opens a connection.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct TopicLeaders {
    access: Access,
    servers: String,
    name: String,
    leaders: Vec<Leader>,
    is_stale: bool,
    looked_up_at: Option<Instant>,
    /// Whether a login was refused. It is never repeated, because that can lock the account.
    is_denied: bool,
}

struct Leader {
    endpoint: Endpoint,
    partitions: Vec<i32>,
    client: Option<Client>,
}

impl TopicLeaders {
    /// Creates the state for the topic `name`, without connecting.
    pub(crate) fn new(access: &Access, servers: &str, name: &str) -> TopicLeaders {
        TopicLeaders {
            access: access.clone(),
            servers: servers.to_owned(),
            name: name.to_owned(),
            leaders: Vec::new(),
            is_stale: true,
            looked_up_at: None,
            is_denied: false,
        }
    }

    /// Writes `batch` with `acks=1` to each of `partitions` whose leader can be reached.
    pub(crate) fn write(&mut self, partitions: &[i32], batch: &Bytes) {
        self.on_leaders(partitions, |client, name, led| {
            existing_topic::produce(client, name, led, 1, batch)
        });
    }

    /// Reads each partition in `starts` from its offset there towards its high watermark, for about
    /// `time`. Returns nothing for a partition whose leader could not be read.
    pub(crate) fn scan(
        &mut self,
        starts: &BTreeMap<i32, i64>,
        time: Duration,
        author_of: AuthorOf,
    ) -> Vec<Scan> {
        let partitions: Vec<i32> = starts.keys().copied().collect();
        let scans = self.on_leaders(&partitions, |client, name, led| {
            let log_starts = edges(client, name, led, LogEdge::Earliest)?;
            let ends = edges(client, name, led, LogEdge::Latest)?;
            let spans = led
                .iter()
                .map(|index| (*index, starts[index].max(log_starts[index])..ends[index]))
                .collect();
            batch_scan::scan(client, name, spans, time, author_of)
        });
        scans.into_iter().flatten().collect()
    }

    /// Calls `ask` for all leaders of `partitions` at once, each time with the topic's name and the
    /// leader's part of `partitions`. Returns the results of the calls that succeeded.
    fn on_leaders<T: Send>(
        &mut self,
        partitions: &[i32],
        ask: impl Fn(&mut Client, &str, &[i32]) -> Result<T, ClientError> + Sync,
    ) -> Vec<T> {
        let may_look_up = self.looked_up_at.is_none_or(|at| at.elapsed() >= LOOKUP_INTERVAL);
        if self.is_stale && may_look_up && !self.is_denied {
            let outcome = self.look_up();
            self.looked_up_at = Some(Instant::now());
            self.is_stale = false;
            self.note(outcome);
        }
        if self.is_denied {
            return Vec::new();
        }
        let mut work = Vec::new();
        for leader in &mut self.leaders {
            let is_led = |index: &i32| leader.partitions.binary_search(index).is_ok();
            let led: Vec<i32> = partitions.iter().copied().filter(is_led).collect();
            if !led.is_empty() {
                work.push((leader, led));
            }
        }
        self.is_stale |= work.iter().map(|(_, led)| led.len()).sum::<usize>() < partitions.len();
        let (access, name) = (&self.access, &self.name);
        let outcomes = in_parallel(work, |(leader, led): (&mut Leader, Vec<i32>)| {
            let mut client = match leader.client.take() {
                Some(client) => client,
                None => leader.endpoint.connect(access, TIMEOUT)?,
            };
            let outcome = ask(&mut client, name, &led);
            if matches!(outcome, Ok(_) | Err(ClientError::Refused { .. })) {
                leader.client = Some(client);
            }
            outcome
        });
        outcomes.into_iter().flatten().filter_map(|outcome| self.note(outcome)).collect()
    }

    fn note<T>(&mut self, outcome: Result<T, ClientError>) -> Option<T> {
        self.is_stale |= outcome.is_err();
        self.is_denied |= matches!(outcome, Err(ClientError::Login { .. }));
        outcome.ok()
    }

    /// Reads the partitions' leaders, and keeps the connections to those that are still listed.
    fn look_up(&mut self) -> Result<(), ClientError> {
        let topics = vec![TopicName(self.name.clone().into())];
        let metadata =
            Client::bootstrap(&self.access, &self.servers, TIMEOUT)?.metadata(Some(topics))?;
        let mut known = std::mem::take(&mut self.leaders);
        for broker in &metadata.brokers {
            let all = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            let mut partitions: Vec<i32> = all
                .filter(|partition| partition.leader_id == broker.node_id)
                .map(|partition| partition.partition_index)
                .collect();
            partitions.sort_unstable();
            let endpoint = Endpoint::of(broker);
            let same = known.iter_mut().find(|leader| leader.endpoint.address == endpoint.address);
            let client = same.and_then(|leader| leader.client.take());
            self.leaders.push(Leader { endpoint, partitions, client });
        }
        Ok(())
    }
}

/// Returns the offset at `edge` of each of `partitions`, or fails if the broker withholds any.
fn edges(
    client: &mut Client,
    topic: &str,
    partitions: &[i32],
    edge: LogEdge,
) -> Result<BTreeMap<i32, i64>, ClientError> {
    let listed = client.offsets(topic, partitions.iter().copied(), edge)?;
    let offsets = partitions.iter().map(|&index| {
        let offset: Result<i64, ErrorCode> =
            *listed.get(&index).ok_or_else(|| client.unexpected(ApiKey::ListOffsets))?;
        Ok((index, offset.map_err(|error| batch_scan::refused(topic, index, error))?))
    });
    offsets.collect()
}
