//! Tests subscriptions and assignments against the bytes in `fixtures/vectors/rebalancing.json`,
//! with damaged input, and in Kafka's format.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_protocol::protocol::Decodable;
use serde_json::{Value, json};

use super::group_record::{bytes, hex, vectors};
use crate::kafka::protocol::group::subscription::{Assignment, EmbeddedProtocol, Subscription};
use crate::kafka::protocol::group::{Generation, GroupPartition};
use crate::kafka::types::PartitionId;
use crate::kafka::wire::{
    encode_assignment, encode_subscription, read_assignment, read_subscription,
};

/// Returns the protocol for `version`. An unknown newer version is read as the newest known one.
fn protocol(version: &Value) -> EmbeddedProtocol {
    match version.as_i64() {
        Some(0) => EmbeddedProtocol::Eager,
        Some(1) => EmbeddedProtocol::Cooperative1,
        _ => EmbeddedProtocol::Cooperative2,
    }
}

fn named(partitions: &[GroupPartition]) -> Value {
    let topics = partitions.chunk_by(|one, other| one.topic == other.topic).map(|of_topic| {
        let numbers: Vec<i32> = of_topic.iter().map(|one| one.partition.0).collect();
        json!([&*of_topic[0].topic, numbers])
    });
    topics.collect()
}

/// Asserts that each field of the test vector `value` equals the decoded field that `read` returns
/// for its name. Panics on a field that `read` does not know. The version and the opaque data
/// fields are not compared.
fn check(id: &Value, value: &Value, mut read: impl FnMut(&str) -> Option<Value>) {
    for (field, expected) in value.as_object().expect("fields") {
        if !matches!(field.as_str(), "version" | "assignor_data" | "user_data") {
            let read = read(field).unwrap_or_else(|| panic!("{id}: unknown field {field}"));
            assert_eq!(&read, expected, "{id}: {field}");
        }
    }
}

fn milliseconds(duration: Duration) -> Value {
    json!(u64::try_from(duration.as_millis()).expect("short"))
}

#[test]
fn subscriptions_are_these_bytes() {
    for vector in vectors(&["subscription"]) {
        let (id, value, given) = (&vector["id"], &vector["value"], bytes(&vector["hex"]));
        let protocol = protocol(&value["version"]);
        let read = read_subscription(protocol.name(), &given);
        let Some(told) = read else {
            assert_eq!(vector["direction"], "refuse", "{id}");
            continue;
        };
        assert_ne!(vector["direction"], "refuse", "{id}");
        check(id, value, |field| {
            Some(match field {
                "topics" => told.topics.iter().map(|topic| json!(&**topic)).collect(),
                "owned" => named(&told.owned),
                "generation" => json!(told.generation.map_or(-1, |generation| generation.0)),
                "remaining_ms" => told.remaining_delay.map_or(json!(-1), milliseconds),
                _ => return None,
            })
        });
        if vector["direction"] == "both" {
            assert_eq!(hex(&encode_subscription(protocol, &told)), vector["hex"], "{id}");
        }
    }
}

#[test]
fn assignments_are_these_bytes() {
    for vector in vectors(&["assignment"]) {
        let (id, value, given) = (&vector["id"], &vector["value"], bytes(&vector["hex"]));
        let protocol = protocol(&value["version"]);
        let Some(told) = read_assignment(protocol, &given) else {
            assert_eq!(vector["direction"], "refuse", "{id}");
            continue;
        };
        assert_eq!(vector["direction"], "both", "{id}");
        check(id, value, |field| {
            Some(match field {
                "assigned" => named(&told.assigned),
                "revoked" => told.revoked.as_deref().map_or(Value::Null, named),
                "timeout_ms" => milliseconds(told.scheduled_rebalance),
                _ => return None,
            })
        });
        assert_eq!(hex(&encode_assignment(protocol, &told)), vector["hex"], "{id}");
    }
}

fn told() -> Subscription {
    let partition = |number| GroupPartition { topic: "T".into(), partition: PartitionId(number) };
    Subscription {
        topics: vec!["T".into()],
        owned: vec![partition(1), partition(4)],
        generation: Some(Generation(17)),
        remaining_delay: Some(Duration::from_millis(20)),
    }
}

/// Truncated bytes are read up to the last whole field, or rejected. They never cause a panic.
#[test]
fn what_is_cut_off_has_its_default() {
    let whole = encode_subscription(EmbeddedProtocol::Cooperative2, &told());
    let name = EmbeddedProtocol::Cooperative2.name();
    let lengths =
        (0..=whole.len()).filter(|&at| read_subscription(name, &whole.slice(..at)).is_some());
    let fields = [9, 13, 32, 36, 40];
    assert_eq!(lengths.collect::<Vec<_>>(), fields);
    let without_generation = read_subscription(name, &whole.slice(..32)).expect("a subscription");
    assert_eq!(without_generation.owned, told().owned);
    assert_eq!(without_generation.generation, None);
}

#[test]
fn empty_bytes_assign_nothing() {
    let read = read_assignment(EmbeddedProtocol::Cooperative1, &Bytes::new());
    assert_eq!(read, Some(Assignment::default()));
}

/// Kafka's own schema decodes the subscriptions and assignments of protocol type `consumer`.
#[test]
fn kafka_reads_its_own_format() {
    let mut given = encode_subscription(EmbeddedProtocol::KafkaCooperativeSticky, &told());
    let version = i16::from_be_bytes([given[0], given[1]]);
    let _ = given.split_to(2);
    let read = ConsumerProtocolSubscription::decode(&mut given, version).expect("Kafka's");
    assert!(given.is_empty());
    assert_eq!((read.generation_id, read.owned_partitions[0].partitions.clone()), (17, vec![1, 4]));

    let assignment = Assignment { assigned: told().owned, ..Assignment::default() };
    let mut given = encode_assignment(EmbeddedProtocol::KafkaCooperativeSticky, &assignment);
    let _ = given.split_to(2);
    let read = ConsumerProtocolAssignment::decode(&mut given, version).expect("Kafka's");
    assert!(given.is_empty());
    assert_eq!(read.assigned_partitions[0].partitions, [1, 4]);
}
