//! Announces stored objects to all brokers, through a topic with a replica on each. A broker
//! appends its events to a partition that it leads, and reads the others' events as it replicates
//! them. The topic itself is replicated directly.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::StoreEvent;
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::message::{
    Message, Part, PartitionRequest, ProducePart, ShardId, ToController,
};
use crate::cluster::shard::replicas::FetchedBatch;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::remote_wal::event::{Added, AddedSlice, Event, METADATA_TOPIC, Ranges};
use crate::kafka::protocol::remote_wal::{Location, Notice, Slice, Stored, Uploads};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerId, MonotonicTime, PartitionId, Replication, TopicPartition,
};
use crate::kafka::wire::{self, ElectLeadersRequest, ElectLeadersTopic, Request};

/// The longest that an append to the announcement topic waits to be committed.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause before retrying a failed announcement or a request to create the topic.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The min ISR of the announcement topic. The number of brokers is used instead if it is lower.
const MIN_ISR: usize = 2;
const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
const ELECT_LEADERS_VERSION: i16 = 2;
const PREFERRED: i8 = 0;

/// An upper bound, in bytes, of what a record takes in a batch besides its value.
const FRAMING_BYTES_MAX: usize = 32;

/// One shard's writer of the announcement topic, the internal topic through which brokers tell each
/// other which objects they have uploaded.
#[derive(Default)]
pub(super) struct ObjectEvents {
    /// The pending notices: everything to be announced other than newly uploaded objects, namely
    /// ranges that are void, no longer needed, or copied to the slow tier.
    notices: Vec<Notice>,
    in_flight: Option<Announcement>,
    retry_at: Option<MonotonicTime>,
    /// When [`ObjectEvents::create_topic`] last sent a request.
    creation_sent: Option<MonotonicTime>,
    tickets: u64,
    batch: BatchBuilder,
}

/// An announcement in progress, which may take several appends.
struct Announcement {
    /// Records not appended yet.
    left: VecDeque<Bytes>,
    /// How many of the pending notices this announcement covers.
    notices: usize,
}

impl ObjectEvents {
    /// Returns when a failed announcement may be retried, if one is waiting.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.retry_at
    }

    pub(super) fn add(&mut self, notices: Vec<Notice>) {
        self.notices.extend(notices);
    }

    /// Creates the topic that announces uploaded objects, if it is missing. Called when this broker
    /// leads a partition, so that the topic is ready for the first object.
    pub(super) fn create_topic<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        let is_pending = self.creation_sent.is_some_and(|sent| now < sent.plus(RETRY_PAUSE));
        if !is_pending && cx.shard.metadata.topic_id(METADATA_TOPIC).is_none() {
            self.creation_sent = Some(now);
            acquire_partition(cx);
        }
    }

    /// Announces the newly stored objects and the pending notices to the other brokers, unless an
    /// announcement is in flight or a failed one is waiting to be retried.
    pub(super) fn announce<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        epoch: BrokerEpoch,
        uploads: &mut Uploads<Bytes, Location>,
    ) {
        let now = cx.io.now();
        let is_over = |retry_at: &mut MonotonicTime| *retry_at <= now;
        let waits = self.retry_at.take_if(is_over).is_none() && self.retry_at.is_some();
        if self.in_flight.is_some() || waits {
            return;
        }
        let (broker, event_ms) = (cx.shard.config.node_id, cx.env.wall_ms());
        let mut events: Vec<Event> = Vec::new();
        for stored in uploads.tell() {
            let age_ms = i64::try_from(now.since(stored.since).as_millis()).unwrap_or(i64::MAX);
            let first_append_ms = event_ms.saturating_sub(age_ms);
            let added = added(cx.shard, (broker, epoch), stored);
            events.extend(
                added.map(|object| Event::Add(Added { event_ms, first_append_ms, ..object })),
            );
        }
        events.extend(notices(&self.notices, broker, event_ms));
        if events.is_empty() {
            return;
        }
        let mut left = VecDeque::new();
        let bytes_max = cx.shard.config.log.message_bytes_max;
        for event in &events {
            encode(event, bytes_max, &mut left);
        }
        let is_nothing = left.is_empty();
        self.in_flight = Some(Announcement { left, notices: self.notices.len() });
        if is_nothing { self.on_append(cx, true, uploads) } else { self.append(cx, uploads) }
    }

    /// Appends the next batch of the announcement in progress to a partition of the announcement
    /// topic that this broker leads. If it leads none, asks the controller for one and fails the
    /// announcement.
    fn append<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        uploads: &mut Uploads<Bytes, Location>,
    ) {
        let Some(in_flight) = &mut self.in_flight else { return };
        let Some(partition) = led(cx.shard) else {
            acquire_partition(cx);
            return self.on_append(cx, false, uploads);
        };
        let now = cx.io.now();
        self.batch.start(cx.env.wall_ms());
        fill(&mut self.batch, &mut in_flight.left, cx.shard.config.log.message_bytes_max);
        let produce = ProducePart {
            partition,
            acks: Acks::All,
            records: self.batch.finish(),
            deadline: now.plus(APPEND_WAIT_MAX),
            received: now,
            wants_stamps: false,
        };
        self.tickets += 1;
        let part = Part::of_store(cx.shard.id, self.tickets);
        let owner = cx.shard.owner_of(partition);
        cx.shard.post(owner, Message::Ask(part, PartitionRequest::Produce(produce)));
    }

    /// Handles a completed append: continues the announcement, or finishes it.
    pub(super) fn on_append<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        is_committed: bool,
        uploads: &mut Uploads<Bytes, Location>,
    ) {
        if is_committed
            && self.in_flight.as_ref().is_some_and(|announcement| !announcement.left.is_empty())
        {
            return self.append(cx, uploads);
        }
        let (in_flight, now) = (self.in_flight.take(), cx.io.now());
        match is_committed {
            true => {
                drop(self.notices.drain(..in_flight.map_or(0, |announcement| announcement.notices)))
            }
            false => self.retry_at = Some(now.plus(RETRY_PAUSE)),
        }
        uploads.told(now, is_committed);
    }
}

/// Encodes `event` and pushes it to `records`. An event that is too large for a batch of
/// `batch_bytes_max` bytes is halved repeatedly into several records.
fn encode(event: &Event, batch_bytes_max: usize, records: &mut VecDeque<Bytes>) {
    let record = wire::encode_object_event(event);
    if record::HEADER_BYTES + record.len() + FRAMING_BYTES_MAX <= batch_bytes_max {
        return records.push_back(record);
    }
    // An event that is too large but cannot be halved (it describes one partition's range, with too
    // many leader epochs) is dropped. Followers then fetch that range from the leader.
    let halves = event.halves().into_iter().flatten();
    halves.for_each(|half| encode(&half, batch_bytes_max, records));
}

/// Moves as many records into the batch as fit.
fn fill(batch: &mut BatchBuilder, records: &mut VecDeque<Bytes>, batch_bytes_max: usize) {
    let fits = |batch: &BatchBuilder, record: &Bytes| {
        batch.size_bytes() + record.len() + FRAMING_BYTES_MAX <= batch_bytes_max
    };
    while let Some(record) = records.front().filter(|record| fits(batch, record)) {
        batch.push(0, None, record);
        records.pop_front();
    }
}

fn added(
    shard: &Shard,
    (broker, broker_epoch): (BrokerId, BrokerEpoch),
    stored: &Stored<Location>,
) -> Option<Added> {
    let slice = |(slice, location): &(Slice, Location)| AddedSlice {
        partition: slice.partition,
        publisher_epoch: slice.publisher_epoch,
        base_offset: slice.offsets.start,
        end_offset: slice.offsets.end,
        position: location.position,
        length: location.length,
        crc32c: location.crc32c,
        epochs: slice.epochs.clone(),
    };
    let (_, last) = stored.slices.last()?;
    Some(Added {
        broker,
        broker_epoch,
        shard: shard.id.0,
        sequence: stored.sequence,
        zone: last.zone.clone().unwrap_or_default(),
        key: last.key.clone(),
        bytes: last.position + last.length,
        event_ms: 0,
        first_append_ms: 0,
        slices: stored.slices.iter().map(slice).collect(),
    })
}

/// Groups `notices` into one event for each kind of notice.
fn notices(notices: &[Notice], broker: BrokerId, event_ms: i64) -> Vec<Event> {
    fn all<T>(
        (broker, event_ms): (BrokerId, i64),
        ranges: Vec<T>,
        event: fn(Ranges<T>) -> Event,
    ) -> Option<Event> {
        (!ranges.is_empty()).then(|| event(Ranges { broker, event_ms, ranges }))
    }
    let (mut voided, mut released, mut tiered) = (Vec::new(), Vec::new(), Vec::new());
    for notice in notices {
        match notice {
            Notice::Voided(range) => voided.push(*range),
            Notice::Released(range) => released.push(*range),
            Notice::Tiered(range) => tiered.push(range.clone()),
        }
    }
    let origin = (broker, event_ms);
    let voided = all(origin, voided, Event::DeleteRange);
    let released = all(origin, released, Event::Released);
    voided.into_iter().chain(released).chain(all(origin, tiered, Event::TierAdd)).collect()
}

/// Returns a partition of the announcement topic that this broker leads, if there is one.
fn led(shard: &Shard) -> Option<TopicPartition> {
    let topic = shard.metadata.topic(shard.metadata.topic_id(METADATA_TOPIC)?)?;
    let own = Some(shard.config.node_id);
    let (partition, _) = topic.partitions.iter().find(|(_, known)| known.leader == own)?;
    Some(TopicPartition { topic: topic.id, partition: *partition })
}

/// Asks the controller for a partition of the announcement topic that this broker can lead.
///
/// If the topic is missing, it is created. If this broker is a partition's preferred leader, a
/// preferred election is requested. A broker that joined later has no such partition, so it deletes
/// the topic, whose events have all been read, to have it created again for all brokers.
fn acquire_partition<P: ShardEnv>(cx: &mut Context<'_, P>) {
    let (metadata, own) = (&cx.shard.metadata, cx.shard.config.node_id);
    let topic = metadata.topic_id(METADATA_TOPIC).and_then(|id| metadata.topic(id));
    let (version, request) = match topic {
        None => (CREATE_TOPICS_VERSION, Request::CreateTopics(creation(cx.shard))),
        Some(topic) => {
            let mut partitions = topic.partitions.iter();
            match partitions.find(|(_, known)| known.replicas.first() == Some(&own)) {
                Some((&partition, _)) => {
                    let topic = ElectLeadersTopic {
                        name: StrBytes::from_static_str(METADATA_TOPIC),
                        partitions: vec![partition],
                        desired_leaders: None,
                    };
                    let (election_type, topics) = (PREFERRED, Some(vec![topic]));
                    let elect = ElectLeadersRequest { election_type, topics, timeout_ms: 0 };
                    (ELECT_LEADERS_VERSION, Request::ElectLeaders(elect))
                }
                None => {
                    // Delete by id, since another broker may already have recreated the topic under
                    // the same name.
                    let topic =
                        DeleteTopicState::default().with_topic_id(Uuid::from_bytes(topic.id.0));
                    let delete = DeleteTopicsRequest::default().with_topics(vec![topic]);
                    (DELETE_TOPICS_VERSION, Request::DeleteTopics(delete))
                }
            }
        }
    };
    // The response is ignored: the next attempt checks the metadata.
    let part = Part::of_store(cx.shard.id, 0);
    let forward = ToController::Forward(part, version, Box::new(request));
    cx.shard.post(ShardId::FIRST, Message::ToController(forward));
}

/// Builds the request that creates the announcement topic. The topic gets one partition per
/// registered broker, fenced or not, with that broker as its preferred leader and a replica on
/// every broker.
fn creation(shard: &Shard) -> CreateTopicsRequest {
    let brokers: Vec<_> = shard.metadata.brokers().map(|broker| broker.id.0.into()).collect();
    let assignment = |partition: usize| {
        let mut replicas = brokers.clone();
        replicas.rotate_left(partition);
        CreatableReplicaAssignment::default()
            .with_partition_index(partition as i32)
            .with_broker_ids(replicas)
    };
    let min_isr = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("min.insync.replicas"))
        .with_value(Some(StrBytes::from_string(MIN_ISR.min(brokers.len()).to_string())));
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(METADATA_TOPIC)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..brokers.len()).map(assignment).collect())
        .with_configs(vec![min_isr]);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

/// Whether the partition belongs to the internal topic through which brokers announce their
/// uploaded objects.
pub(in crate::cluster::shard) fn is_of_topic(shard: &Shard, id: TopicPartition) -> bool {
    shard.config.replication == Replication::RemoteWalTopic
        && shard.metadata.topic_id(METADATA_TOPIC) == Some(id.topic)
}

/// Decodes the announcements of uploaded objects in `batches`, which this broker has replicated
/// from `partition` of the announcement topic, and sends them to all of its shards.
pub(in crate::cluster::shard) fn hear<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    partition: PartitionId,
    batches: &[FetchedBatch],
) {
    let mut events = Vec::new();
    for FetchedBatch { bytes, .. } in batches {
        for entry in record::records(bytes).into_iter().flatten().flatten() {
            let value = bytes.slice_ref(entry.value.unwrap_or_default());
            match wire::decode_object_event(&value) {
                Ok(event) => events.push(event),
                Err(error) => cx.env.log(format_args!(
                    "{METADATA_TOPIC}-{partition}: skipping an unreadable record: {error}"
                )),
            }
        }
    }
    let events = Arc::new(events);
    cx.shard.post_all(|| Message::Objects(StoreEvent::Heard(events.clone())));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{LeaderEpoch, Offset, TopicId};

    /// The event of an object with `slices` partitions.
    fn event(slices: i32, epochs: i32) -> Event {
        let slice = |partition| AddedSlice {
            partition: TopicPartition {
                topic: TopicId([7; 16]),
                partition: PartitionId(partition),
            },
            publisher_epoch: LeaderEpoch(1),
            base_offset: Offset::ZERO,
            end_offset: Offset(1),
            position: 0,
            length: 1,
            crc32c: 0,
            epochs: (0..epochs).map(|epoch| (LeaderEpoch(epoch), Offset(epoch.into()))).collect(),
        };
        Event::Add(Added {
            broker: BrokerId(1),
            broker_epoch: BrokerEpoch(5),
            shard: 0,
            sequence: 3,
            zone: "a".to_owned(),
            key: "k".repeat(100),
            bytes: 1,
            event_ms: 0,
            first_append_ms: 0,
            slices: (0..slices).map(slice).collect(),
        })
    }

    /// Encodes `events` into batches of at most `batch_bytes_max` bytes, and returns the indexes of
    /// the partitions that each batch announces.
    fn announced(events: &[Event], batch_bytes_max: usize) -> Vec<Vec<i32>> {
        let (mut left, mut batches) = (VecDeque::new(), Vec::new());
        events.iter().for_each(|event| encode(event, batch_bytes_max, &mut left));
        let mut builder = BatchBuilder::default();
        while !left.is_empty() {
            builder.start(0);
            fill(&mut builder, &mut left, batch_bytes_max);
            let batch = builder.finish();
            assert!(record::validate_produced(&batch, batch_bytes_max).is_ok());
            let mut partitions = Vec::new();
            for entry in record::records(&batch).expect("a good batch") {
                let value = entry.expect("a good record").value.expect("a value");
                let event = wire::decode_object_event(&Bytes::copy_from_slice(value));
                let Ok(Event::Add(added)) = event else { panic!("{event:?}") };
                assert_eq!((added.sequence, added.bytes), (3, 1));
                partitions.extend(added.slices.iter().map(|slice| slice.partition.partition.0));
            }
            batches.push(partitions);
        }
        batches
    }

    #[test]
    fn an_event_larger_than_a_batch_is_split() {
        let all = |count| (0..count).collect::<Vec<_>>();
        assert_eq!(announced(&[event(2, 1), event(1, 1)], 1 << 20), [[0, 1, 0]]);
        let batches = announced(&[event(100, 1)], 1 << 10);
        assert!(batches.len() > 5, "{batches:?}");
        assert_eq!(batches.concat(), all(100));
        assert_eq!(
            announced(&[event(1, 100), event(2, 1)], 1 << 10),
            [[0, 1]],
            "no batch can hold the first"
        );
    }
}
