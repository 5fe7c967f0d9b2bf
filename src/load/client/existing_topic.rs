//! Inspects an existing topic that ackmark did not create: its partitions and replicas, its
//! settings, and who wrote its records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeLogDirsRequest, TopicName};

use super::access::Access;
use super::batch_scan::{self, AuthorOf, Spans, refused};
use super::blocking::{Client, ClientError, accepted};
use super::endpoint::{Endpoint, LogEdge};
use super::errors::{self, RETRY_BACKOFF};
use super::inspection::{Inspection, LiveBroker, in_parallel};
use super::permissions::{Operation, Permissions};
use crate::kafka::types::{BrokerId, ErrorCode, PartitionId};
use crate::kafka::wire::config_numbers::{SET_FOR_TOPIC, TOPIC};
use crate::kafka::wire::{ApiKey, ProducePartition, ProduceRequest, ProduceTopic, millis};

/// The timeout of a request. It is long because a quota can mute a connection for longer than the
/// quota window of eleven seconds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
/// The time for which a request is retried after a transient error, such as a leader change or the
/// expiry of a segment.
const RETRY_TIME: Duration = Duration::from_secs(5);
/// The time limit for scanning the records that a load's consumers did not read.
pub(crate) const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// The milliseconds by which the timestamp of a share's first record may precede the scheduled start.
const START_MARGIN_MS: i64 = 1_000;
/// The last version of Produce that identifies a topic by its name.
const PRODUCE_VERSION: i16 = 12;
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const DESCRIBE_LOG_DIRS_VERSION: i16 = 4;

/// The kind of producer that wrote a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    Ackmark,
    /// An ackmark run that found other producers' records in the topic, or was unable to look for
    /// them.
    AckmarkAmongOthers,
    Application,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TopicFacts {
    pub(crate) name: String,
    pub(crate) permissions: Permissions,
    pub(crate) is_internal: bool,
    /// The partitions in index order. The list is empty if the topic does not exist or the user may
    /// not describe it.
    pub(crate) partitions: Vec<PartitionFacts>,
    /// All of the topic's settings, including defaults. The map is empty if the cluster does not
    /// reveal them.
    pub(crate) settings: BTreeMap<String, String>,
    /// The settings that are overridden for this topic.
    pub(crate) overrides: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionFacts {
    pub(crate) leader: i32,
    pub(crate) replicas: Vec<BrokerId>,
    pub(crate) in_sync: usize,
    /// The state of the leader's log, or `None` if the partition has no leader that responds.
    pub(crate) log: Option<LogFacts>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogFacts {
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The size of the log in bytes, or `None` if the broker does not report it.
    pub(crate) bytes: Option<u64>,
    /// The offset and the author of a batch which shows that producers other than ackmark use the
    /// topic. Only the log's oldest batch, its newest batch, and the batches that an earlier load
    /// left unread or that other shares have already written are checked.
    pub(crate) foreign_batch: Option<(i64, Author)>,
    /// Whether the time limit passed before all records that an earlier load left unread had been
    /// checked.
    pub(crate) has_unseen_records: bool,
}

impl TopicFacts {
    fn of(name: &str, topic: &MetadataResponseTopic, permissions: Permissions) -> TopicFacts {
        let partitions = topic.partitions.iter().map(|partition| {
            let facts = PartitionFacts {
                leader: partition.leader_id.0,
                replicas: partition.replica_nodes.iter().map(|id| BrokerId(id.0)).collect(),
                in_sync: partition.isr_nodes.len(),
                log: None,
            };
            (partition.partition_index, facts)
        });
        TopicFacts {
            name: name.to_owned(),
            permissions,
            is_internal: topic.is_internal,
            partitions: partitions.into_iter().collect::<BTreeMap<_, _>>().into_values().collect(),
            ..TopicFacts::default()
        }
    }

    /// Returns the topic setting `key` as an integer, or `None` if the setting is unknown or not an
    /// integer.
    pub(crate) fn number(&self, key: &str) -> Option<i64> {
        self.settings.get(key)?.trim().parse().ok()
    }

    /// Returns whether the topic has a `retention.bytes`, or hides that setting.
    pub(crate) fn may_limit_bytes(&self) -> bool {
        self.number("retention.bytes").is_none_or(|limit| limit >= 0)
    }

    pub(crate) fn logs(&self) -> impl Iterator<Item = LogFacts> {
        self.partitions.iter().map(|partition| partition.log.unwrap_or_default())
    }

    pub(crate) fn has_replica_on(&self, broker: i32) -> bool {
        self.partitions.iter().any(|partition| partition.replicas.contains(&BrokerId(broker)))
    }
}

/// Sends the requests that inspect or write to one existing topic. None of them creates the topic.
pub(crate) struct TopicClient<'a> {
    pub(crate) access: &'a Access,
    pub(crate) servers: String,
    pub(crate) found: &'a Inspection,
    pub(crate) name: &'a str,
    /// The offset up to which an earlier load read each partition. The records after it are checked
    /// for other producers' batches. An empty list skips that check.
    pub(crate) read_ends: Vec<i64>,
    /// The scheduled start of a shared load (`--share`), in Unix milliseconds. A share whose clock is
    /// slow checks the records since then, because other shares may have hidden a foreign one.
    pub(crate) start_at_ms: Option<i64>,
}

impl TopicClient<'_> {
    pub(crate) fn read(&self, author_of: AuthorOf) -> Result<TopicFacts, ClientError> {
        let with = |permissions| retried(|| self.read_once(permissions, author_of));
        match with(self.found.permissions) {
            // The request was refused as unauthorized. Not every cluster reports the user's
            // permissions, so inspect the topic again on the assumption that the user lacks Read.
            Err(ClientError::Refused { error, .. }) if errors::is_unauthorized(error) => {
                with(self.found.permissions.without(Operation::Read))
            }
            facts => facts,
        }
    }

    /// Writes `batch` to `partition`.
    pub(crate) fn write(&self, partition: i32, batch: &Bytes) -> Result<(), ClientError> {
        retried(|| {
            let metadata = self.bootstrap()?.metadata(Some(vec![self.topic_name()]))?;
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            let id = partitions
                .find(|candidate| candidate.partition_index == partition)
                .map(|found| found.leader_id);
            let leader = metadata.brokers.iter().find(|broker| Some(broker.node_id) == id);
            let leader = leader
                .ok_or_else(|| refused(self.name, partition, ErrorCode::LeaderNotAvailable))?;
            let mut client = Endpoint::of(leader).connect(self.access, TIMEOUT)?;
            produce(&mut client, self.name, &[partition], -1, batch)
        })
    }

    /// Returns the facts about the topic that a Metadata response contains.
    pub(crate) fn describe(&self, permissions: Permissions) -> Result<TopicFacts, ClientError> {
        let mut client = self.bootstrap()?;
        let topic = client.metadata(Some(vec![self.topic_name()]))?.topics.pop();
        let topic = topic.ok_or_else(|| client.unexpected(ApiKey::Metadata))?;
        match ErrorCode::from_code(topic.error_code) {
            ErrorCode::None | ErrorCode::UnknownTopicOrPartition => {
                Ok(TopicFacts::of(self.name, &topic, permissions))
            }
            error if errors::is_unauthorized(error) => {
                Ok(TopicFacts::of(self.name, &topic, Permissions::of(&topic)))
            }
            error => {
                let what = format!("describe topic {}", self.name);
                Err(ClientError::Refused { what, error, message: None })
            }
        }
    }

    fn read_once(
        &self,
        permissions: Permissions,
        author_of: AuthorOf,
    ) -> Result<TopicFacts, ClientError> {
        let mut facts = self.describe(permissions)?;
        if facts.partitions.is_empty() || facts.is_internal {
            return Ok(facts);
        }
        if !permissions.lacks(Operation::DescribeConfigs) {
            self.read_settings(&mut facts)?;
        }
        let read = in_parallel(self.found.brokers.iter().collect::<Vec<_>>(), |broker| {
            self.read_logs(broker, &facts, author_of)
        })?;
        for logs in read {
            for (index, log) in logs? {
                facts.partitions[index as usize].log = Some(log);
            }
        }
        Ok(facts)
    }

    fn read_settings(&self, facts: &mut TopicFacts) -> Result<(), ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(self.topic_name().0)
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let described = self.bootstrap()?.request(DESCRIBE_CONFIGS_VERSION, request).and_then(
            |mut response| {
                let result = response.results.pop().unwrap_or_default();
                let what = format!("describe the settings of topic {}", self.name);
                accepted(&what, result.error_code, result.error_message.as_deref())?;
                Ok(result.configs)
            },
        );
        let configs = match described {
            Err(ClientError::Refused { error, .. }) if !errors::is_retriable(error) => Vec::new(),
            // A service that does not reveal topic settings may close the connection instead of
            // returning an error.
            Err(ClientError::Broken { .. }) if !facts.permissions.are_known() => Vec::new(),
            described => described?,
        };
        for config in configs {
            let Some(value) = config.value else { continue };
            // Replication throttles are left out of the overrides, since a reassignment sets them
            // only temporarily.
            if config.config_source == SET_FOR_TOPIC && !config.name.ends_with("throttled.replicas")
            {
                facts.overrides.insert(config.name.to_string(), value.to_string());
            }
            facts.settings.insert(config.name.to_string(), value.to_string());
        }
        Ok(())
    }

    /// Returns the state of the log of each partition that `broker` leads, by partition index.
    fn read_logs(
        &self,
        broker: &LiveBroker,
        facts: &TopicFacts,
        author_of: AuthorOf,
    ) -> Result<BTreeMap<i32, LogFacts>, ClientError> {
        let led = (0..)
            .zip(&facts.partitions)
            .filter(|(_, partition)| partition.leader == broker.endpoint.id);
        let led: Vec<_> = led.map(|(index, _)| index).collect();
        let mut logs = BTreeMap::new();
        let Some(&first) = led.first() else { return Ok(logs) };
        let client = &mut broker.endpoint.connect(self.access, TIMEOUT)?;
        let starts = client.offsets(self.name, led.iter().copied(), LogEdge::Earliest)?;
        let ends = client.offsets(self.name, led.iter().copied(), LogEdge::Latest)?;
        let sizes = match broker.log_dirs {
            Ok(_) => self.sizes(client, &led)?,
            Err(_) => BTreeMap::new(),
        };
        for index in led {
            let [start, end] = [&starts, &ends].map(|offsets| {
                let listed = offsets.get(&index).ok_or(client.unexpected(ApiKey::ListOffsets))?;
                listed.map_err(|error| refused(self.name, index, error))
            });
            let bytes = sizes.get(&index).copied();
            logs.insert(index, LogFacts { start: start?, end: end?, bytes, ..LogFacts::default() });
        }
        if facts.permissions.lacks(Operation::Read) {
            return Ok(logs);
        }
        // A fetch at the end of the log shows whether the user may read the topic, even if the
        // topic is empty.
        let end = logs[&first].end;
        batch_scan::fetch(client, self.name, &BTreeMap::from([(first, end..end)]), Duration::ZERO)?;
        let filled = logs.iter().filter(|(_, log)| log.start < log.end);
        let filled: Vec<i32> = filled.map(|(index, _)| *index).collect();
        let mut load_starts = BTreeMap::new();
        if let Some(start_at_ms) = self.start_at_ms
            && facts.may_limit_bytes()
            && !filled.is_empty()
        {
            let timestamp = (start_at_ms - START_MARGIN_MS).max(0);
            for (index, listed) in client.offsets_at(self.name, filled.into_iter(), timestamp)? {
                match listed {
                    Ok(offset) => {
                        load_starts.insert(index, offset);
                    }
                    Err(error) if errors::is_retriable(error) => {
                        return Err(refused(self.name, index, error));
                    }
                    Err(_) => logs.entry(index).or_default().has_unseen_records = true,
                }
            }
        }
        let mut oldest = Spans::new();
        let mut newest = Spans::new();
        let mut unread = Spans::new();
        for (&index, log) in logs.iter().filter(|(_, log)| log.start < log.end) {
            oldest.insert(index, log.start..log.start + 1);
            newest.insert(index, log.end - 1..log.end);
            let read_end = self.read_ends.get(index as usize).copied();
            let span = unread_span(log, read_end, load_starts.get(&index).copied());
            unread.extend(span.map(|span| (index, span)));
        }
        for (mut spans, time) in
            [(oldest, Duration::MAX), (newest, Duration::MAX), (unread, CATCH_UP_TIME)]
        {
            if let Some((index, offset, author)) =
                batch_scan::find_foreign(client, self.name, &mut spans, time, author_of)?
            {
                logs.entry(index).or_default().foreign_batch = Some((offset, author));
                break;
            }
            for index in spans.into_keys() {
                logs.entry(index).or_default().has_unseen_records = true;
            }
        }
        Ok(logs)
    }

    fn sizes(
        &self,
        client: &mut Client,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, u64>, ClientError> {
        let topic = DescribableLogDirTopic::default()
            .with_topic(self.topic_name())
            .with_partitions(partitions.to_vec());
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![topic]));
        let directories = client.request(DESCRIBE_LOG_DIRS_VERSION, request)?.results;
        let logs = directories
            .iter()
            .flat_map(|directory| &directory.topics)
            .flat_map(|topic| &topic.partitions);
        let sizes = logs
            .filter(|log| !log.is_future_key)
            .filter_map(|log| Some((log.partition_index, u64::try_from(log.partition_size).ok()?)));
        Ok(sizes.collect())
    }

    fn bootstrap(&self) -> Result<Client, ClientError> {
        Client::bootstrap(self.access, &self.servers, TIMEOUT / 4)
    }

    fn topic_name(&self) -> TopicName {
        TopicName(self.name.to_owned().into())
    }
}

/// Returns the offsets of `log` that must be scanned because an earlier load read it only up to
/// `read_end`, or because other shares have been writing to it from offset `load_start`.
///
/// The span includes the batch before `load_start`, which a punctual share checks as the newest. A
/// negative `load_start` means that no share has written yet.
fn unread_span(
    log: &LogFacts,
    read_end: Option<i64>,
    load_start: Option<i64>,
) -> Option<Range<i64>> {
    let before_load = load_start.filter(|offset| *offset >= 0).map(|offset| offset - 1);
    let from = read_end.into_iter().chain(before_load).min()?;
    (from < log.end).then_some(log.start.max(from)..log.end)
}

/// Writes `batch` to each of `partitions`, which the broker of `client` leads. Fails if the broker
/// refuses any of them.
pub(super) fn produce(
    client: &mut Client,
    topic: &str,
    partitions: &[i32],
    acks: i16,
    batch: &Bytes,
) -> Result<(), ClientError> {
    let partitions = partitions
        .iter()
        .map(|index| ProducePartition { partition: PartitionId(*index), records: batch.clone() });
    let request = ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: millis(TIMEOUT / 2),
        topics: vec![ProduceTopic {
            name: topic.to_owned().into(),
            partitions: partitions.collect(),
        }],
        wants_stamps: false,
    };
    let response = client.request(PRODUCE_VERSION, request)?;
    let mut results = response.topics.iter().flat_map(|topic| &topic.partitions).peekable();
    if results.peek().is_none() {
        return Err(client.unexpected(ApiKey::Produce));
    }
    let what = format!("write to topic {topic}");
    results.try_for_each(|result| {
        accepted(&what, result.error.code(), result.error_message.as_deref())
    })
}

fn retried<T>(attempt: impl Fn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let deadline = Instant::now() + RETRY_TIME;
    let may_pass = |error| errors::is_retriable(error) || error == ErrorCode::OffsetOutOfRange;
    loop {
        match attempt() {
            Err(ClientError::Refused { error, .. })
                if may_pass(error) && Instant::now() < deadline =>
            {
                thread::sleep(5 * RETRY_BACKOFF);
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_share_scans_what_was_written_since_the_start_but_not_an_earlier_run() {
        let log = LogFacts { start: 10, end: 90, ..LogFacts::default() };
        for (read_end, load_start, expected) in [
            (None, None, None),
            (None, Some(-1), None),
            (Some(90), Some(-1), None),
            (None, Some(70), Some(69..90)),
            (None, Some(10), Some(10..90)),
            (Some(40), Some(70), Some(40..90)),
        ] {
            assert_eq!(unread_span(&log, read_end, load_start), expected);
        }
    }
}
