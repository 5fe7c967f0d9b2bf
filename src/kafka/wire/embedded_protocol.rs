//! Encodes the subscriptions and assignments that group members exchange through their coordinator,
//! in ackmark's format and that of Kafka's consumer (spec/rebalancing.md 2).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::error::Problem;
use super::fields::millis;
use super::reader::Reader;
use super::writer::Writer;
use crate::kafka::protocol::group::subscription::{Assignment, EmbeddedProtocol, Subscription};
use crate::kafka::protocol::group::{Generation, GroupPartition};
use crate::kafka::types::PartitionId;

/// The newest version of ackmark's own subscription and assignment format. `KAFKA_NEWEST` is that
/// of Kafka's consumer protocol.
const OWN_NEWEST: i16 = 2;
const KAFKA_NEWEST: i16 = 3;
/// The smallest encoded size of a topic entry, in bytes: the length of its name and its partition
/// count.
const TOPIC_BYTES_MIN: usize = 6;
/// The smallest encoded size of a string, in bytes: its length field.
const STRING_BYTES_MIN: usize = 2;

fn is_kafkas(protocol: EmbeddedProtocol) -> bool {
    protocol.protocol_type() == "consumer"
}

fn version(protocol: EmbeddedProtocol) -> i16 {
    match protocol {
        EmbeddedProtocol::Eager => 0,
        EmbeddedProtocol::Cooperative1 => 1,
        EmbeddedProtocol::Cooperative2 => OWN_NEWEST,
        EmbeddedProtocol::KafkaRange
        | EmbeddedProtocol::KafkaSticky
        | EmbeddedProtocol::KafkaCooperativeSticky => KAFKA_NEWEST,
    }
}

/// Encodes a subscription for JoinGroup.
///
/// # Panics
/// If a topic's name is longer than 32 767 bytes, which no topic has.
pub fn encode_subscription(protocol: EmbeddedProtocol, subscription: &Subscription) -> Bytes {
    let version = version(protocol);
    let mut out = Writer::new(false, 128, 0);
    out.i16(version);
    out.count(subscription.topics.len());
    subscription.topics.iter().for_each(|topic| out.string(topic));
    let generation = subscription.generation.map_or(-1, |generation| generation.0);
    // Under eager rebalancing, a member has already released its partitions when it rejoins. It
    // lists the ones that it had in the subscription's user data, so that a sticky assignor can
    // give them back.
    if protocol.is_eager() && generation >= 0 {
        let mut data = Writer::new(false, 64, 0);
        write_partitions(&mut data, Some(&subscription.owned));
        data.i32(generation);
        let data = data.into_bytes();
        out.i32(i32::try_from(data.len()).unwrap_or(i32::MAX));
        out.buffer().extend_from_slice(&data);
    } else {
        out.i32(-1);
    }
    if version >= 1 {
        let owned = if protocol.is_eager() { &[][..] } else { &subscription.owned };
        write_partitions(&mut out, Some(owned));
    }
    if version >= 2 {
        out.i32(generation);
    }
    match (version, is_kafkas(protocol)) {
        (OWN_NEWEST, false) => out.i32(subscription.remaining_delay.map_or(-1, millis)),
        // The member has no rack.
        (KAFKA_NEWEST, true) => out.nullable_string(None),
        _ => {}
    }
    out.into_bytes()
}

/// Decodes a subscription of the protocol named `protocol`. Returns `None` if the protocol is
/// unknown or the bytes are malformed.
pub fn read_subscription(protocol: &str, bytes: &Bytes) -> Option<Subscription> {
    let protocol = EmbeddedProtocol::from_name(protocol)?;
    subscription(protocol, &mut Reader::new(bytes)).ok()
}

/// Returns the topics of a subscription of protocol type `consumer`, under any assignor.
pub(crate) fn subscribed_topics(bytes: &Bytes) -> Option<Vec<Arc<str>>> {
    let mut reader = Reader::new(bytes);
    let _version = reader.i16().ok()?;
    reader.array_of(STRING_BYTES_MIN, |reader| Ok(Arc::from(reader.string()?.as_str()))).ok()
}

fn subscription(
    protocol: EmbeddedProtocol,
    reader: &mut Reader<'_>,
) -> Result<Subscription, Problem> {
    let version = known_version(reader, protocol)?;
    let topics = reader.array_of(STRING_BYTES_MIN, |reader| {
        reader.string().map(|topic| Arc::from(topic.as_str()))
    })?;
    // Missing trailing fields take their defaults.
    let data = if reader.left() > 0 { reader.nullable_bytes()? } else { None };
    let data = data.filter(|_| protocol.is_eager());
    let mut read = Subscription { topics, ..Subscription::default() };
    if version >= 1 && reader.left() > 0 {
        read.owned = partitions(reader)?.unwrap_or_default();
    }
    if version >= 2 && reader.left() > 0 {
        read.generation = not_negative(reader.i32()?).map(Generation);
    }
    if version >= 2 && !is_kafkas(protocol) && reader.left() > 0 {
        let left_ms = reader.i32()?;
        read.remaining_delay = u64::try_from(left_ms).ok().map(Duration::from_millis);
    }
    if let Some(data) = data {
        let mut data = Reader::new(&data);
        // User data that does not parse belongs to another assignor, and is ignored.
        if let (Ok(Some(owned)), Ok(generation)) = (partitions(&mut data), data.i32()) {
            (read.owned, read.generation) = (owned, not_negative(generation).map(Generation));
        }
    }
    Ok(read)
}

/// Encodes an assignment for SyncGroup.
///
/// # Panics
/// As [`encode_subscription`].
pub fn encode_assignment(protocol: EmbeddedProtocol, assignment: &Assignment) -> Bytes {
    let version = version(protocol);
    let mut out = Writer::new(false, 128, 0);
    out.i16(version);
    write_partitions(&mut out, Some(&assignment.assigned));
    if version == 0 || is_kafkas(protocol) {
        out.i32(-1);
        return out.into_bytes();
    }
    write_partitions(&mut out, assignment.revoked.as_deref());
    if version >= 2 {
        out.i32(millis(assignment.scheduled_rebalance));
    }
    out.into_bytes()
}

/// Decodes an assignment. Empty bytes are an empty assignment, and malformed bytes give `None`.
pub fn read_assignment(protocol: EmbeddedProtocol, bytes: &Bytes) -> Option<Assignment> {
    if bytes.is_empty() {
        return Some(Assignment::default());
    }
    assignment(protocol, &mut Reader::new(bytes)).ok()
}

fn assignment(protocol: EmbeddedProtocol, reader: &mut Reader<'_>) -> Result<Assignment, Problem> {
    let version = known_version(reader, protocol)?;
    let assigned = partitions(reader)?.unwrap_or_default();
    let mut read = Assignment { assigned, ..Assignment::default() };
    if version == 0 || is_kafkas(protocol) {
        return Ok(read);
    }
    if reader.left() > 0 {
        read.revoked = partitions(reader)?;
    }
    if version >= 2 && reader.left() > 0 {
        let delay_ms = u64::try_from(reader.i32()?).unwrap_or(0);
        read.scheduled_rebalance = Duration::from_millis(delay_ms);
    }
    Ok(read)
}

/// Reads the version, capped at the newest known one. A newer version starts with the same fields,
/// so it can be read as that one.
fn known_version(reader: &mut Reader<'_>, protocol: EmbeddedProtocol) -> Result<i16, Problem> {
    let newest = if is_kafkas(protocol) { KAFKA_NEWEST } else { OWN_NEWEST };
    match reader.i16()? {
        version @ 0.. => Ok(version.min(newest)),
        version => Err(Problem::Value { field: "version", value: version.into() }),
    }
}

fn write_partitions(out: &mut Writer, partitions: Option<&[GroupPartition]>) {
    let topics =
        |partitions: &[GroupPartition]| partitions.chunk_by(|a, b| a.topic == b.topic).count();
    out.nullable_count(partitions.map(topics));
    for of_topic in partitions.unwrap_or_default().chunk_by(|a, b| a.topic == b.topic) {
        out.string(&of_topic[0].topic);
        out.count(of_topic.len());
        of_topic.iter().for_each(|partition| out.i32(partition.partition.0));
    }
}

fn partitions(reader: &mut Reader<'_>) -> Result<Option<Vec<GroupPartition>>, Problem> {
    let topics = reader.nullable_array_of(TOPIC_BYTES_MIN, |reader| {
        let topic: Arc<str> = Arc::from(reader.string()?.as_str());
        reader.array_of(size_of::<i32>(), |reader| {
            Ok(GroupPartition { topic: topic.clone(), partition: PartitionId(reader.i32()?) })
        })
    })?;
    Ok(topics.map(|topics| topics.concat()))
}

fn not_negative(value: i32) -> Option<i32> {
    (value >= 0).then_some(value)
}
