use std::ops::Range;

use serde_json::{Value, json};

use super::*;

const VECTORS: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/remote-wal.json"));

fn unhex(text: &Value) -> Vec<u8> {
    let text = text.as_str().expect("text");
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hex");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn int(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}

/// Returns the fields `names` of a JSON object, and asserts that it has no others.
fn fields<'a, const N: usize>(object: &'a Value, names: [&str; N]) -> [&'a Value; N] {
    let known = object.as_object().expect("an object").keys();
    known.for_each(|name| assert!(names.contains(&name.as_str()), "unknown field {name}"));
    names.map(|name| &object[name])
}

fn given(object: &Value) -> (Origin, Vec<Slice>) {
    let names = ["broker_id", "broker_epoch", "shard", "seq", "created_ms", "slices"];
    let [broker, epoch, shard, sequence, created_ms, slices] = fields(object, names);
    let origin = Origin {
        broker: BrokerId(int(broker) as i32),
        broker_epoch: BrokerEpoch(int(epoch)),
        shard: int(shard) as u8,
        sequence: int(sequence) as u64,
        created_ms: int(created_ms),
    };
    let slice = |slice: &Value| {
        let names =
            ["topic_id", "partition", "publisher_epoch", "base_offset", "last_offset", "payload"];
        let [topic, partition, epoch, base, last, payload] = fields(slice, names);
        Slice {
            partition: TopicPartition {
                topic: TopicId(unhex(topic).try_into().expect("16 bytes")),
                partition: PartitionId(int(partition) as i32),
            },
            publisher_epoch: LeaderEpoch(int(epoch) as i32),
            base_offset: Offset(int(base)),
            end_offset: Offset(int(last) + 1),
            batches: vec![unhex(payload).into()],
        }
    };
    (origin, slices.as_array().expect("a list").iter().map(slice).collect())
}

/// Returns the parts of the WAL object `key` that a reader rejects: the whole object, or some of
/// its slices (each one partition's batches).
fn refused(key: &str, object: &[u8]) -> Vec<String> {
    let object = Bytes::copy_from_slice(object);
    let Ok(head) = Head::read(key, &object) else { return vec!["object".to_owned()] };
    let slices = head.slices.iter().enumerate();
    let refused = slices.filter(|(_, slice)| slice.place.cut(&object, 0).is_err());
    refused.map(|(index, _)| format!("slice {index}")).collect()
}

fn vectors() -> Vec<Value> {
    let vectors: Vec<Value> = serde_json::from_str(VECTORS).expect("JSON");
    // Skip the vectors that encode an event instead of a WAL object.
    let is_object =
        |vector: &Value| vector["scope"] == "bytes" && vector["given"].get("event").is_none();
    vectors.into_iter().filter(is_object).collect()
}

/// Returns the key and the bytes of the WAL object in the test vector `RWY-OBJECT`, which has two
/// slices of batches.
fn object() -> (String, Vec<u8>) {
    let vectors = vectors();
    let vector = vectors.iter().find(|vector| vector["id"] == "RWY-OBJECT").expect("it exists");
    (given(&vector["given"]["object"]).0.key("c"), unhex(&vector["expect"]["hex"]))
}

#[test]
fn vectors_of_objects_hold() {
    let (key, _) = object();
    let mut refusals = 0;
    for vector in vectors() {
        if let Some(object) = vector["given"].get("object") {
            let [hex, length, expected] = fields(&vector["expect"], ["hex", "length", "slices"]);
            let (origin, slices) = given(object);
            let (pieces, places) = lay_out(&origin, &slices);
            let bytes = pieces.concat();
            assert_eq!(bytes, unhex(hex));
            assert_eq!(json!(bytes.len()), *length);
            let lie = places.iter().map(|place| json!([place.position, place.length]));
            assert_eq!(lie.into_iter().collect::<Value>(), *expected);
            let listed = slices.iter().zip(places).map(|(slice, place)| Listed {
                partition: slice.partition,
                publisher_epoch: slice.publisher_epoch,
                base_offset: slice.base_offset,
                end_offset: slice.end_offset,
                place,
            });
            let head = Head { origin, slices: listed.collect() };
            assert_eq!(Head::read(&origin.key("c"), &bytes), Ok(head));
            assert!(refused(&origin.key("c"), &bytes).is_empty());
        } else {
            let [hex] = fields(&vector["given"], ["hex"]);
            let [expected] = fields(&vector["expect"], ["refused"]);
            assert_eq!(json!(refused(&key, &unhex(hex))), json!([expected]), "{}", vector["id"]);
            refusals += 1;
        }
    }
    assert!(refusals > 0, "no vector has a damaged object");
}

#[test]
fn damage_is_found_in_every_part_of_an_object() {
    let (key, object) = object();
    let slice = |at: usize| {
        let parts = [16, 4, 4, 8, 8, 4, 4, 4];
        let names =
            ["topic", "partition", "epoch", "base", "last", "position", "length", "checksum"];
        names.into_iter().zip(parts).scan(at, |at, (name, bytes)| {
            *at += bytes;
            Some((name, *at - bytes..*at, "object"))
        })
    };
    let head = [
        ("magic", 0..4, "object"),
        ("version", 4..6, "object"),
        ("broker", 6..10, "object"),
        ("broker epoch", 10..18, "object"),
        ("shard", 18..20, "object"),
        ("sequence", 20..28, "object"),
        ("created", 28..36, "object"),
        ("number of slices", 36..40, "object"),
    ];
    let behind = [
        ("checksum of the head", 144..148, "object"),
        ("first slice", 148..152, "slice 0"),
        ("second slice", 152..153, "slice 1"),
    ];
    let parts: Vec<(&str, Range<usize>, &str)> =
        head.into_iter().chain(slice(40)).chain(slice(92)).chain(behind).collect();
    let mut covered = 0;
    for (part, bytes, expected) in parts {
        assert_eq!(bytes.start, covered, "{part} follows what is before it");
        covered = bytes.end;
        for (at, bit) in bytes.flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = object.clone();
            damaged[at] ^= 1 << bit;
            assert_eq!(refused(&key, &damaged), [expected], "{part}, bit {bit} of byte {at}");
        }
    }
    assert_eq!(covered, object.len());
}

#[test]
fn an_object_that_is_cut_off_or_another_s_is_refused() {
    let (key, object) = object();
    for bytes in 0..object.len() {
        let expected = match bytes {
            0..148 => vec!["object"],
            148..152 => vec!["slice 0", "slice 1"],
            _ => vec!["slice 1"],
        };
        assert_eq!(refused(&key, &object[..bytes]), expected, "the first {bytes} bytes");
    }
    let next = key.replace("0003", "0004");
    assert_eq!(Head::read(&next, &object), Err(Damage::Name));
}

#[test]
fn a_key_is_of_one_life_of_one_shard() {
    let origin = Origin {
        broker: BrokerId(1),
        broker_epoch: BrokerEpoch(42),
        shard: 0,
        sequence: 3,
        created_ms: 0,
    };
    let key = origin.key("c");
    assert!(key.starts_with("ackmark/wal/c/"), "{key}");
    assert!(key.ends_with("/1/42/0/00000000000000000003"), "{key}");
    let succeeds = |cluster: &str, broker, epoch| {
        let (broker, broker_epoch) = (BrokerId(broker), BrokerEpoch(epoch));
        Life { cluster: cluster.to_owned(), broker, broker_epoch }.succeeds(&key)
    };
    assert!(succeeds("c", 1, 43));
    assert!(!succeeds("c", 1, 42) && !succeeds("c", 2, 43) && !succeeds("cc", 1, 43));
}
