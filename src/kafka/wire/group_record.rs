//! Encodes the records of the offsets topic as Kafka does, so that Kafka's tools can read them.
//!
//! Keys and values start with their version (int16). A committed offset has key version 1 and
//! value version 4, which is flexible, or value version 3 if its topic id is unknown. A classic
//! group has key version 2 and value version 3. A KIP-848 group has ackmark's own key version
//! 10 000 and value version 1. Its value version 0, which lacks the members' subscriptions, is only
//! read.

use std::time::Duration;

use bytes::{BufMut, Bytes};
use thiserror::Error;

use crate::kafka::protocol::group::coordinator::{
    Change, ClientIdentity, CommittedOffset, MemberIdentity, Record, StoredGroup, StoredMember,
    StoredOffset,
};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::kafka::types::{Offset, PartitionId, TopicId};

use super::error::Problem;
use super::fields::millis;
use super::reader::Reader;
use super::writer::Writer;

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
const VALUE: i16 = 3;
const RECONCILED_KEY: i16 = 10_000;
const RECONCILED_VALUE: i16 = 0;
const TOPIC_ID_VALUE: i16 = 4;
const TOPIC_ID_TAG: u32 = 0;
const SUBSCRIPTIONS_VALUE: i16 = 1;

/// Why a record of the offsets topic could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GroupRecordError {
    /// The key's version is that of neither an offset nor a group.
    #[error("a key of version {0}: {OFFSET_KEY}, {GROUP_KEY} and {RECONCILED_KEY} are known")]
    Key(i16),
    /// The value has an unknown version, so another release of Kafka or ackmark wrote it.
    #[error("a value of version {0}: offsets have 3 or 4, classic groups 3, KIP-848 groups 0 or 1")]
    Value(i16),
    /// The bytes break the format.
    #[error("{0}")]
    Malformed(#[from] Problem),
}

/// Encodes the key and value of a record that is written at Unix time `timestamp_ms`, in
/// milliseconds.
///
/// # Panics
/// If a string is longer than 32 767 bytes: the coordinator lets none in.
pub fn encode_group_record(record: &Record, timestamp_ms: i64) -> (Bytes, Option<Bytes>) {
    let (mut key, mut value) = (Writer::new(false, 64, 0), Writer::new(false, 256, 0));
    let has_value = match &record.change {
        Change::Offset(partition, committed) => {
            key.i16(OFFSET_KEY);
            key.string(&record.group);
            key.string(&partition.topic);
            key.i32(partition.partition.0);
            committed.as_ref().map(|offset| write_offset(&mut value, offset, timestamp_ms))
        }
        Change::Members(group) => {
            key.i16(GROUP_KEY);
            key.string(&record.group);
            group.as_ref().map(|group| write_group(&mut value, group, timestamp_ms))
        }
        Change::Reconciled(group) => {
            key.i16(RECONCILED_KEY);
            key.string(&record.group);
            group.as_ref().map(|group| write_reconciled(&mut value, group))
        }
    };
    (key.into_bytes(), has_value.map(|()| value.into_bytes()))
}

fn write_offset(value: &mut Writer, offset: &StoredOffset, timestamp_ms: i64) {
    let StoredOffset { committed, topic_id } = offset;
    let has_id = topic_id.is_some();
    value.i16(if has_id { TOPIC_ID_VALUE } else { VALUE });
    value.set_flexible(has_id);
    value.i64(committed.offset.0);
    value.i32(committed.leader_epoch);
    value.string(&committed.metadata);
    value.i64(timestamp_ms);
    if let Some(id) = topic_id {
        value.tag_count(1);
        value.tag(TOPIC_ID_TAG, id.0.len());
        value.uuid(&id.0);
    }
}

fn write_group(value: &mut Writer, group: &StoredGroup, timestamp_ms: i64) {
    value.i16(VALUE);
    value.string(&group.protocol_type);
    value.i32(group.generation.0);
    value.nullable_string(group.protocol.as_deref());
    value.nullable_string(group.leader.as_ref().map(|leader| &*leader.0));
    value.i64(timestamp_ms);
    value.count(group.members.len());
    for member in &group.members {
        value.string(&member.identity.member.0);
        value.nullable_string(member.identity.instance.as_deref());
        value.string(&member.client.id);
        value.string(&member.client.host);
        value.i32(millis(member.rebalance_timeout));
        value.i32(millis(member.session_timeout));
        for bytes in [&member.subscription, &member.assignment] {
            value.count(bytes.len());
            value.buffer().put_slice(bytes);
        }
    }
}

fn write_reconciled(value: &mut Writer, group: &reconcile::StoredGroup) {
    value.i16(SUBSCRIPTIONS_VALUE);
    value.i32(group.epoch);
    value.count(group.members.len());
    for member in &group.members {
        value.string(&member.member.0);
        value.i32(member.epoch);
        value.i32(member.previous_epoch);
        value.i32(millis(member.patience.session_timeout));
        value.i32(millis(member.patience.rebalance_timeout));
    }
    let position = |of: Option<usize>| of.and_then(|at| i32::try_from(at).ok()).unwrap_or(-1);
    value.count(group.partitions.len());
    for one in &group.partitions {
        value.string(&one.partition.topic);
        value.i32(one.partition.partition.0);
        value.i32(position(one.target));
        value.i32(position(one.holder));
        value.bool(one.is_revoked);
    }
    // Subscriptions are written as compact strings, because a request can carry strings that
    // are too long for a 16-bit length.
    value.set_flexible(true);
    value.count(group.subscriptions.len());
    for one in &group.subscriptions {
        value.nullable_count(one.names.as_ref().map(|names| names.len()));
        one.names.iter().flatten().for_each(|name| value.string(name));
        value.nullable_string(one.pattern.as_deref());
        value.nullable_string(one.assignor.map(reconcile::Assignor::name));
        value.nullable_string(one.instance.as_deref());
    }
}

/// Decodes a record of the offsets topic.
///
/// # Errors
/// See [`GroupRecordError`].
pub fn decode_group_record(key: &Bytes, value: Option<&Bytes>) -> Result<Record, GroupRecordError> {
    let mut reader = Reader::new(key);
    let kind = reader.i16()?;
    if ![OFFSET_KEY, GROUP_KEY, RECONCILED_KEY].contains(&kind) {
        return Err(GroupRecordError::Key(kind));
    }
    let group = reader.string()?.to_string();
    let change = if kind == OFFSET_KEY {
        let topic = reader.string()?.as_str().into();
        let partition = GroupPartition { topic, partition: PartitionId(reader.i32()?) };
        Change::Offset(partition, read_value(value, &[VALUE, TOPIC_ID_VALUE], read_offset)?)
    } else if kind == GROUP_KEY {
        Change::Members(read_value(value, &[VALUE], |value, _| read_group(value))?)
    } else {
        let known = [RECONCILED_VALUE, SUBSCRIPTIONS_VALUE];
        Change::Reconciled(read_value(value, &known, read_reconciled)?)
    };
    reader.finish()?;
    Ok(Record { group, change })
}

fn read_value<T>(
    value: Option<&Bytes>,
    known: &[i16],
    read: impl FnOnce(&mut Reader<'_>, i16) -> Result<T, Problem>,
) -> Result<Option<T>, GroupRecordError> {
    let Some(value) = value else { return Ok(None) };
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    if !known.contains(&version) {
        return Err(GroupRecordError::Value(version));
    }
    let read = read(&mut reader, version)?;
    reader.finish()?;
    Ok(Some(read))
}

fn read_offset(value: &mut Reader<'_>, version: i16) -> Result<StoredOffset, Problem> {
    value.set_flexible(version >= TOPIC_ID_VALUE);
    let committed = CommittedOffset {
        offset: Offset(value.i64()?),
        leader_epoch: value.i32()?,
        metadata: value.string()?.to_string(),
    };
    let _timestamp_ms = value.i64()?;
    let mut id = TopicId::ZERO;
    value.tags(|tag, field| {
        if tag == TOPIC_ID_TAG {
            id = field.topic_id()?;
        }
        Ok(tag == TOPIC_ID_TAG)
    })?;
    Ok(StoredOffset { committed, topic_id: (id != TopicId::ZERO).then_some(id) })
}

fn read_group(value: &mut Reader<'_>) -> Result<StoredGroup, Problem> {
    let protocol_type = value.string()?.to_string();
    let generation = Generation(value.i32()?);
    let protocol = value.nullable_string()?.map(|protocol| protocol.to_string());
    let leader = value.nullable_string()?.map(|leader| MemberId(leader.as_str().into()));
    let _timestamp_ms = value.i64()?;
    let members = value.array_of(MEMBER_BYTES_MIN, read_member)?;
    Ok(StoredGroup { protocol_type, generation, protocol, leader, members })
}

/// The smallest encoded size of a classic group's member, in bytes: four string lengths, two
/// timeouts and two byte-array lengths.
const MEMBER_BYTES_MIN: usize = 4 * 2 + 2 * 4 + 2 * 4;

fn duration(millis: i32) -> Duration {
    Duration::from_millis(millis.max(0).unsigned_abs().into())
}

fn read_member(value: &mut Reader<'_>) -> Result<StoredMember, Problem> {
    Ok(StoredMember {
        identity: MemberIdentity {
            member: MemberId(value.string()?.as_str().into()),
            instance: value.nullable_string()?.map(|instance| instance.as_str().into()),
        },
        client: ClientIdentity {
            id: value.string()?.to_string(),
            host: value.string()?.to_string(),
        },
        rebalance_timeout: duration(value.i32()?),
        session_timeout: duration(value.i32()?),
        subscription: value.nullable_bytes()?.unwrap_or_default(),
        assignment: value.nullable_bytes()?.unwrap_or_default(),
    })
}

/// The smallest encoded size of a KIP-848 group's member, in bytes: a string length and four 32-bit
/// integers.
const RECONCILED_MEMBER_BYTES_MIN: usize = 2 + 4 * 4;
/// The smallest encoded size of a KIP-848 group's partition, in bytes: a string length, three
/// 32-bit integers and a flag.
const RECONCILED_PARTITION_BYTES_MIN: usize = 2 + 3 * 4 + 1;

fn read_reconciled(
    value: &mut Reader<'_>,
    version: i16,
) -> Result<reconcile::StoredGroup, Problem> {
    let epoch = value.i32()?;
    let members = value.array_of(RECONCILED_MEMBER_BYTES_MIN, |value| {
        Ok(reconcile::StoredMember {
            member: MemberId(value.string()?.as_str().into()),
            epoch: value.i32()?,
            previous_epoch: value.i32()?,
            patience: reconcile::GroupTimeouts {
                session_timeout: duration(value.i32()?),
                rebalance_timeout: duration(value.i32()?),
            },
        })
    })?;
    let partitions = value.array_of(RECONCILED_PARTITION_BYTES_MIN, |value| {
        let topic = value.string()?.as_str().into();
        let partition = GroupPartition { topic, partition: PartitionId(value.i32()?) };
        let [target, holder] = [value.i32()?, value.i32()?].map(|at| usize::try_from(at).ok());
        let is_revoked = value.bool()?;
        Ok(reconcile::StoredPartition { partition, target, holder, is_revoked })
    })?;
    let subscriptions =
        if version < SUBSCRIPTIONS_VALUE { Vec::new() } else { read_subscriptions(value)? };
    Ok(reconcile::StoredGroup { epoch, members, partitions, subscriptions })
}

/// The smallest encoded size of a subscription, in bytes: four compact lengths.
const SUBSCRIPTION_BYTES_MIN: usize = 4;

fn read_subscriptions(value: &mut Reader<'_>) -> Result<Vec<reconcile::Subscription>, Problem> {
    value.set_flexible(true);
    value.array_of(SUBSCRIPTION_BYTES_MIN, |value| {
        let names = value.nullable_array_of(1, |value| value.string())?;
        Ok(reconcile::Subscription {
            names: names.map(|names| names.iter().map(|name| name.as_str().into()).collect()),
            pattern: value.nullable_string()?.map(|pattern| pattern.as_str().into()),
            assignor: value.nullable_string()?.and_then(|name| reconcile::Assignor::named(&name)),
            instance: value.nullable_string()?.map(|instance| instance.as_str().into()),
        })
    })
}
