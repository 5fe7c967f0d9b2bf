//! Tests the encoding of the events that announce objects in the object store, against the bytes in
//! `fixtures/vectors/remote-wal.json` and with damaged input.

use bytes::Bytes;
use serde_json::{Value, json};

use super::group_record::{bytes, hex};
use crate::kafka::protocol::remote_wal::event::{AddedSlice, Event, Ranges, Tiered};
use crate::kafka::types::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition};
use crate::kafka::wire::{Problem, decode_object_event, encode_object_event};

/// Returns the vectors for the event kinds that ackmark writes.
fn vectors() -> Vec<Value> {
    let all =
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/remote-wal.json"));
    let all: Vec<Value> = serde_json::from_str(all).expect("the vectors are JSON");
    let known = ["RWY-ADD", "RWY-DELETE", "RWY-RELEASED"];
    let found = all.into_iter().filter(|vector| known.iter().any(|id| vector["id"] == *id));
    let found: Vec<Value> = found.collect();
    assert_eq!(found.len(), known.len());
    found
}

/// Converts `event` to the vectors' JSON form.
fn told(event: &Event) -> Value {
    let topic_id = |id: &TopicPartition| hex(&id.topic.0);
    let epoch = |&(epoch, start): &(LeaderEpoch, Offset)| json!([epoch.0, start.0]);
    match event {
        Event::Add(added) => json!({
            "event": "ADD",
            "broker_id": added.broker.0,
            "broker_epoch": added.broker_epoch.0,
            "shard": added.shard,
            "seq": added.sequence,
            "bucket": added.zone,
            "key": added.key,
            "object_len": added.bytes,
            "event_ms": added.event_ms,
            "first_append_ms": added.first_append_ms,
            "slices": added.slices.iter().map(|slice| json!({
                "topic_id": topic_id(&slice.partition),
                "partition": slice.partition.partition.0,
                "publisher_epoch": slice.publisher_epoch.0,
                "base_offset": slice.base_offset.0,
                "last_offset": slice.end_offset.0 - 1,
                "pos": slice.position,
                "len": slice.length,
                "crc32c": slice.crc32c,
                "epochs": slice.epochs.iter().map(epoch).collect::<Vec<_>>(),
            })).collect::<Vec<_>>(),
        }),
        Event::DeleteRange(Ranges { broker, event_ms, ranges }) => json!({
            "event": "DELETE_RANGE",
            "broker_id": broker.0,
            "event_ms": event_ms,
            "ranges": ranges.iter().map(|range| json!({
                "topic_id": topic_id(&range.partition),
                "partition": range.partition.partition.0,
                "epoch": range.epoch.0,
                "from": range.from.0,
                "to": range.to.0,
            })).collect::<Vec<_>>(),
        }),
        Event::Released(Ranges { broker, event_ms, ranges }) => json!({
            "event": "RELEASED",
            "broker_id": broker.0,
            "event_ms": event_ms,
            "ranges": ranges.iter().map(|range| json!({
                "topic_id": topic_id(&range.partition),
                "partition": range.partition.partition.0,
                "epoch": range.epoch.0,
                "below": range.below.0,
            })).collect::<Vec<_>>(),
        }),
        Event::TierAdd(_) => json!(null),
    }
}

/// The conformance vectors have no event for tiered storage, so it is tested here.
#[test]
fn what_the_slow_tier_has_is_told() {
    let slice = |base: i64| AddedSlice {
        partition: TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(2) },
        publisher_epoch: LeaderEpoch(5),
        base_offset: Offset(base),
        end_offset: Offset(base + 10),
        position: 0,
        length: 300,
        crc32c: 0xdead_beef,
        epochs: vec![(LeaderEpoch(4), Offset(base)), (LeaderEpoch(5), Offset(base + 3))],
    };
    let ranges = [0, 10].map(|base| Tiered { key: format!("k{base}"), slice: slice(base) });
    let (broker, ranges) = (BrokerId(1), ranges.to_vec());
    let event = Event::TierAdd(Ranges { broker, event_ms: 9, ranges });
    let value = encode_object_event(&event);
    assert_eq!(value[..7], [0, 1, 4, 0, 0, 0, 1]);
    assert_eq!(decode_object_event(&value), Ok(event));
    assert!((0..value.len()).all(|end| decode_object_event(&value.slice(..end)).is_err()));
}

#[test]
fn events_are_read_and_written_as_the_vectors_have_them() {
    for vector in vectors() {
        let value = bytes(&vector["expect"]["hex"]);
        let event = decode_object_event(&value).expect("an event");
        assert_eq!(told(&event), vector["given"]["event"], "{}", vector["id"]);
        assert_eq!(encode_object_event(&event), value, "{}", vector["id"]);
    }
}

#[test]
fn an_event_that_is_cut_off_or_of_another_kind_is_refused() {
    for vector in vectors() {
        let value = bytes(&vector["expect"]["hex"]);
        for end in 0..value.len() {
            assert!(decode_object_event(&value.slice(..end)).is_err(), "{} bytes", end);
        }
    }
    let refused = |value: &'static [u8]| decode_object_event(&Bytes::from_static(value));
    assert_eq!(refused(&[0, 2, 0]), Err(Problem::Value { field: "version", value: 2 }));
    assert_eq!(refused(&[0, 1, 9]), Err(Problem::Value { field: "kind", value: 9 }));
}
