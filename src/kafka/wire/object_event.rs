//! Encodes the records of the topic that announces objects to all brokers when replication goes
//! through an object store (spec/remote-wal.md 10). A record's value has a version (int16), an
//! event kind (int8) and that kind's fields, without compact lengths or tagged fields. The records
//! have no key.

use bytes::Bytes;

use crate::kafka::protocol::remote_wal::event::{
    Added, AddedSlice, Event, Ranges, Released, Tiered, Voided,
};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionId, TopicPartition,
};

use super::error::Problem;
use super::reader::Reader;
use super::writer::Writer;

const VERSION: i16 = 1;
const ADD: i8 = 0;
const DELETE_RANGE: i8 = 1;
const RELEASED: i8 = 2;
const TIER_ADD: i8 = 4;
/// The smallest encoded size, in bytes, of a slice: the description of one partition's batches in
/// an object. `EPOCH_BYTES` is the size of one leader epoch entry in a slice. `RANGE_BYTES_MIN` is
/// the smallest size of one partition's entry in an event that lists offset ranges instead of
/// slices.
const SLICE_BYTES_MIN: usize = 56;
const EPOCH_BYTES: usize = 12;
const RANGE_BYTES_MIN: usize = 32;

/// Encodes an event as a record's value.
///
/// # Panics
/// If a zone or a key is longer than 32 767 bytes. The store accepts no such key.
pub fn encode_object_event(event: &Event) -> Bytes {
    let mut value = Writer::new(false, 256, 0);
    value.i16(VERSION);
    match event {
        Event::Add(added) => write_added(&mut value, added),
        Event::DeleteRange(Ranges { broker, event_ms, ranges }) => {
            write_head(&mut value, DELETE_RANGE, *broker, *event_ms, ranges.len());
            for range in ranges {
                write_partition(&mut value, range.partition);
                value.i32(range.epoch.0);
                value.i64(range.from.0);
                value.i64(range.to.0);
            }
        }
        Event::Released(Ranges { broker, event_ms, ranges }) => {
            write_head(&mut value, RELEASED, *broker, *event_ms, ranges.len());
            for range in ranges {
                write_partition(&mut value, range.partition);
                value.i32(range.epoch.0);
                value.i64(range.below.0);
            }
        }
        Event::TierAdd(Ranges { broker, event_ms, ranges }) => {
            write_head(&mut value, TIER_ADD, *broker, *event_ms, ranges.len());
            for Tiered { key, slice } in ranges {
                value.string(key);
                write_slice(&mut value, slice);
            }
        }
    }
    value.into_bytes()
}

fn write_head(value: &mut Writer, kind: i8, broker: BrokerId, event_ms: i64, count: usize) {
    value.i8(kind);
    value.i32(broker.0);
    value.i64(event_ms);
    value.count(count);
}

fn write_partition(value: &mut Writer, partition: TopicPartition) {
    value.uuid(&partition.topic.0);
    value.i32(partition.partition.0);
}

fn write_added(value: &mut Writer, added: &Added) {
    value.i8(ADD);
    value.i32(added.broker.0);
    value.i64(added.broker_epoch.0);
    value.i16(added.shard.into());
    value.u64(added.sequence);
    value.string(&added.zone);
    value.string(&added.key);
    value.i32(added.bytes.cast_signed());
    value.i64(added.event_ms);
    value.i64(added.first_append_ms);
    value.count(added.slices.len());
    added.slices.iter().for_each(|slice| write_slice(value, slice));
}

fn write_slice(value: &mut Writer, slice: &AddedSlice) {
    write_partition(value, slice.partition);
    value.i32(slice.publisher_epoch.0);
    value.i64(slice.base_offset.0);
    value.i64(slice.end_offset.0 - 1);
    for number in [slice.position, slice.length, slice.crc32c] {
        value.i32(number.cast_signed());
    }
    value.count(slice.epochs.len());
    for (epoch, start) in &slice.epochs {
        value.i32(epoch.0);
        value.i64(start.0);
    }
}

/// Decodes a record's value.
///
/// # Errors
/// The bytes break the format, or are of another version or kind.
pub fn decode_object_event(value: &Bytes) -> Result<Event, Problem> {
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    if version != VERSION {
        return Err(Problem::Value { field: "version", value: version.into() });
    }
    let event = match reader.i8()? {
        ADD => Event::Add(read_added(&mut reader)?),
        DELETE_RANGE => Event::DeleteRange(read_ranges(&mut reader, |reader| {
            Ok(Voided {
                partition: read_partition(reader)?,
                epoch: LeaderEpoch(reader.i32()?),
                from: Offset(reader.i64()?),
                to: Offset(reader.i64()?),
            })
        })?),
        RELEASED => Event::Released(read_ranges(&mut reader, |reader| {
            Ok(Released {
                partition: read_partition(reader)?,
                epoch: LeaderEpoch(reader.i32()?),
                below: Offset(reader.i64()?),
            })
        })?),
        TIER_ADD => Event::TierAdd(read_ranges(&mut reader, |reader| {
            Ok(Tiered { key: reader.string()?.to_string(), slice: read_slice(reader)? })
        })?),
        kind => return Err(Problem::Value { field: "kind", value: kind.into() }),
    };
    reader.finish()?;
    Ok(event)
}

fn read_ranges<'a, T>(
    reader: &mut Reader<'a>,
    read: impl FnMut(&mut Reader<'a>) -> Result<T, Problem>,
) -> Result<Ranges<T>, Problem> {
    Ok(Ranges {
        broker: BrokerId(reader.i32()?),
        event_ms: reader.i64()?,
        ranges: reader.array_of(RANGE_BYTES_MIN, read)?,
    })
}

fn read_partition(reader: &mut Reader<'_>) -> Result<TopicPartition, Problem> {
    Ok(TopicPartition { topic: reader.topic_id()?, partition: PartitionId(reader.i32()?) })
}

fn read_added(reader: &mut Reader<'_>) -> Result<Added, Problem> {
    Ok(Added {
        broker: BrokerId(reader.i32()?),
        broker_epoch: BrokerEpoch(reader.i64()?),
        shard: read_shard(reader)?,
        sequence: reader.u64()?,
        zone: reader.string()?.to_string(),
        key: reader.string()?.to_string(),
        bytes: reader.i32()?.cast_unsigned(),
        event_ms: reader.i64()?,
        first_append_ms: reader.i64()?,
        slices: reader.array_of(SLICE_BYTES_MIN, read_slice)?,
    })
}

fn read_shard(reader: &mut Reader<'_>) -> Result<u8, Problem> {
    let shard = reader.i16()?;
    u8::try_from(shard).map_err(|_| Problem::Value { field: "shard", value: shard.into() })
}

fn read_slice(reader: &mut Reader<'_>) -> Result<AddedSlice, Problem> {
    Ok(AddedSlice {
        partition: read_partition(reader)?,
        publisher_epoch: LeaderEpoch(reader.i32()?),
        base_offset: Offset(reader.i64()?),
        end_offset: Offset(reader.i64()?.saturating_add(1)),
        position: reader.i32()?.cast_unsigned(),
        length: reader.i32()?.cast_unsigned(),
        crc32c: reader.i32()?.cast_unsigned(),
        epochs: reader.array_of(EPOCH_BYTES, |reader| {
            Ok((LeaderEpoch(reader.i32()?), Offset(reader.i64()?)))
        })?,
    })
}
