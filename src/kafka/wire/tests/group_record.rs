//! Tests the records of the offsets topic against the bytes in `fixtures/vectors/rebalancing.json`,
//! and with damaged input.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::kafka::protocol::group::coordinator::{
    Change, CommittedOffset, Record, StoredOffset, partition_of,
};
use crate::kafka::protocol::group::reconcile::{
    self, GroupTimeouts, StoredGroup, StoredMember, StoredPartition,
};
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::PartitionId;
use crate::kafka::wire::{GroupRecordError, decode_group_record, encode_group_record};

pub(super) fn vectors(messages: &[&str]) -> Vec<Value> {
    let all =
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/rebalancing.json"));
    let all: Vec<Value> = serde_json::from_str(all).expect("the vectors are JSON");
    let is_wanted = |vector: &Value| {
        vector["scope"] == "wire" && messages.iter().any(|message| vector["message"] == *message)
    };
    let found: Vec<Value> = all.into_iter().filter(is_wanted).collect();
    assert!(found.len() >= messages.len(), "{messages:?}");
    found
}

pub(super) fn bytes(hex: &Value) -> Bytes {
    let hex = hex.as_str().expect("hexadecimal");
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
    (0..hex.len()).step_by(2).map(byte).collect()
}

/// Returns a record key that matches the vector's kind of value, which `message` names.
fn key_of(message: &str) -> Bytes {
    let group = vectors(&["group_key"]).remove(0);
    let offset = vectors(&["offset_key"]).remove(0);
    bytes(if message.starts_with("group") { &group["hex"] } else { &offset["hex"] })
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Converts a record's value to the vectors' JSON form. The timestamp is passed in, because the
/// decoded record does not keep it.
fn told(record: &Record, timestamp_ms: &Value) -> Value {
    let millis = |duration: Duration| duration.as_millis() as u64;
    match &record.change {
        Change::Offset(_, Some(StoredOffset { committed, .. })) => json!({
            "offset": committed.offset.0,
            "leader_epoch": committed.leader_epoch,
            "metadata": committed.metadata,
            "commit_timestamp": timestamp_ms,
        }),
        Change::Offset(partition, None) => json!({
            "group": record.group,
            "topic": &*partition.topic,
            "partition": partition.partition.0,
        }),
        Change::Members(Some(group)) => json!({
            "protocol_type": group.protocol_type,
            "generation": group.generation.0,
            "protocol": group.protocol,
            "leader": group.leader.as_ref().map(|leader| &*leader.0),
            "timestamp": timestamp_ms,
            "members": group.members.iter().map(|member| json!({
                "id": &*member.identity.member.0,
                "instance_id": member.identity.instance.as_deref(),
                "client_id": member.client.id,
                "client_host": member.client.host,
                "rebalance_timeout_ms": millis(member.rebalance_timeout),
                "session_timeout_ms": millis(member.session_timeout),
                "subscription": hex(&member.subscription),
                "assignment": hex(&member.assignment),
            })).collect::<Vec<_>>(),
        }),
        Change::Members(None) => json!({ "group": record.group }),
        Change::Reconciled(_) => panic!("no vector has one"),
    }
}

#[test]
fn keys_are_read_and_written_as_the_vectors_have_them() {
    for vector in vectors(&["offset_key", "group_key"]) {
        let key = bytes(&vector["hex"]);
        let record = decode_group_record(&key, None).expect("a key");
        assert_eq!(told(&record, &Value::Null), vector["value"], "{}", vector["id"]);
        assert_eq!(encode_group_record(&record, 0), (key, None), "{}", vector["id"]);
    }
}

#[test]
fn values_are_read_and_written_as_the_vectors_have_them() {
    for vector in vectors(&["offset_value", "group_value"]) {
        let message = vector["message"].as_str().expect("a name");
        let (key, value) = (key_of(message), bytes(&vector["hex"]));
        let record = decode_group_record(&key, Some(&value)).expect("a value");
        let field = if message == "group_value" { "timestamp" } else { "commit_timestamp" };
        let timestamp_ms = &vector["value"][field];
        assert_eq!(told(&record, timestamp_ms), vector["value"], "{}", vector["id"]);
        let written = encode_group_record(&record, timestamp_ms.as_i64().expect("milliseconds"));
        assert_eq!(written, (key, Some(value)), "{}", vector["id"]);
    }
}

#[test]
fn groups_belong_to_the_partitions_of_the_vectors() {
    for vector in vectors(&["offsets_partition"]) {
        let group = vector["group"].as_str().expect("a name");
        for (count, partition) in vector["partitions"].as_object().expect("by count") {
            let count = count.parse().expect("a count");
            assert_eq!(Value::from(partition_of(group, count).0), *partition, "{group} of {count}");
        }
    }
}

#[test]
fn damaged_and_foreign_records_are_refused() {
    for vector in vectors(&["offset_value", "group_value"]) {
        let key = key_of(vector["message"].as_str().expect("a name"));
        let value = bytes(&vector["hex"]);
        for end in 0..value.len() {
            assert!(decode_group_record(&key, Some(&value.slice(..end))).is_err(), "{end} bytes");
        }
        let newer = Bytes::from([&[0, 5], &value[2..]].concat());
        assert_eq!(decode_group_record(&key, Some(&newer)), Err(GroupRecordError::Value(5)));
    }
    let other = Bytes::from_static(&[0, 3, 0, 1, b'g']);
    assert_eq!(decode_group_record(&other, None), Err(GroupRecordError::Key(3)));
}

#[test]
fn a_group_without_rounds_is_read_as_it_was_written() {
    let partition = |index, target, holder| StoredPartition {
        partition: GroupPartition { topic: "t".into(), partition: PartitionId(index) },
        target,
        holder,
        is_revoked: target.is_none(),
    };
    let member = StoredMember {
        member: MemberId("m".into()),
        epoch: 7,
        previous_epoch: 5,
        patience: GroupTimeouts {
            session_timeout: Duration::from_millis(1_500),
            rebalance_timeout: Duration::from_secs(60),
        },
    };
    let partitions = vec![partition(0, Some(0), None), partition(1, None, Some(0))];
    let group =
        StoredGroup { epoch: 8, members: vec![member], partitions, subscriptions: Vec::new() };
    for change in [Some(group), None] {
        let record = Record { group: "g".to_owned(), change: Change::Reconciled(change) };
        let (key, value) = encode_group_record(&record, 0);
        assert_eq!(decode_group_record(&key, value.as_ref()), Ok(record));
        for end in 0..value.as_ref().map_or(0, Bytes::len) {
            let cut = value.as_ref().map(|value| value.slice(..end));
            assert!(decode_group_record(&key, cut.as_ref()).is_err(), "{end} bytes");
        }
    }
}

#[test]
fn a_group_of_value_version_0_is_read_without_subscriptions() {
    let group = StoredGroup { epoch: 8, ..StoredGroup::default() };
    let record = Record { group: "g".to_owned(), change: Change::Reconciled(Some(group)) };
    let (key, _) = encode_group_record(&record, 0);
    // The value holds its version, the epoch, and the numbers of members and partitions.
    let value = Bytes::from_static(&[0, 0, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(decode_group_record(&key, Some(&value)), Ok(record));
}

#[test]
fn topic_ids_and_subscriptions_round_trip() {
    let partition = GroupPartition { topic: "t".into(), partition: PartitionId(1) };
    let offset = CommittedOffset {
        offset: crate::kafka::types::Offset(5),
        leader_epoch: 2,
        metadata: "m".to_owned(),
    };
    let subscription = reconcile::Subscription {
        names: Some(["t".into()].into()),
        pattern: Some("a.*".into()),
        assignor: Some(reconcile::Assignor::Range),
        instance: Some("i".into()),
    };
    let topic_id = Some(crate::kafka::types::TopicId([7; 16]));
    let subscriptions = vec![subscription, Default::default()];
    for change in [
        Change::Offset(partition, Some(StoredOffset { committed: offset, topic_id })),
        Change::Reconciled(Some(StoredGroup { subscriptions, ..StoredGroup::default() })),
    ] {
        let record = Record { group: "g".to_owned(), change };
        let (key, value) = encode_group_record(&record, 9);
        assert_eq!(decode_group_record(&key, value.as_ref()), Ok(record));
        let value = value.unwrap();
        assert!(
            (0..value.len())
                .all(|end| decode_group_record(&key, Some(&value.slice(..end))).is_err())
        );
    }
}
