//! Runs the conformance vectors with scope batcher, publisher and index, and tests the cases that
//! they omit.

mod world;

use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::kafka::protocol::conformance::{check_remote_wal, int, int32, refuse_unknown};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionId, Republish, TopicId,
    TopicPartition,
};

const MS: fn(u64) -> Duration = Duration::from_millis;

fn partition(name: &str) -> TopicPartition {
    let index = name.strip_prefix('T').and_then(|index| index.parse().ok());
    TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(index.expect("T0, T1, ...")) }
}

fn at(ms: u64) -> MonotonicTime {
    MonotonicTime::ZERO.plus(MS(ms))
}

#[test]
fn batcher_vectors_hold() {
    check_remote_wal("batcher", |vector| {
        let given = &vector["given"];
        refuse_unknown(given, &["config", "events"]);
        refuse_unknown(&given["config"], &["interval_ms", "max_bytes", "eager"]);
        let number = |value: &Value| value.as_u64().expect("a number");
        let config = &given["config"];
        let mut batcher = Batcher::new(ObjectLimits {
            interval: MS(number(&config["interval_ms"])),
            bytes_max: number(&config["max_bytes"]) as usize,
            eager: config["eager"].as_bool().expect("a flag"),
        });
        let mut closed = Vec::new();
        let mut tell = |ms: u64, why: &str, object: batcher::Gathered<usize>| {
            let slices = object.slices.iter().map(|(id, sizes)| {
                json!([format!("T{}", id.partition), sizes.iter().sum::<usize>()])
            });
            let slices: Vec<Value> = slices.collect();
            closed.push(json!({"t_ms": ms, "why": why, "slices": slices, "bytes": object.bytes}));
        };
        // Tick before each event at the same instant, and once more at the end.
        let end = json!([100_000, "end"]);
        for event in given["events"].as_array().expect("a list").iter().chain([&end]) {
            let now_ms = number(&event[0]);
            while let Some(due) = batcher.deadline().filter(|due| *due <= at(now_ms)) {
                let object = batcher.take_due(due).expect("it is due");
                tell(due.0 / 1_000_000, "interval", object);
            }
            match event[1].as_str().expect("a name") {
                "idle" => {
                    batcher
                        .take_idle()
                        .into_iter()
                        .for_each(|object| tell(now_ms, "eager", object));
                }
                "end" => {}
                name => {
                    let bytes = number(&event[2]) as usize;
                    for object in batcher.add(at(now_ms), partition(name), bytes, bytes) {
                        tell(now_ms, "size", object);
                    }
                }
            }
        }
        same(&json!(closed), &vector["expect"])
    });
}

#[test]
fn publisher_vectors_hold() {
    check_remote_wal("publisher", |vector| {
        let given = &vector["given"];
        refuse_unknown(given, &["order", "objects", "stored"]);
        let mut publisher = Publisher::default();
        if given["order"] != "shard" {
            assert_eq!(given["order"], "partition");
            for (sequence, object) in (0..).zip(given["objects"].as_array().expect("a list")) {
                let partitions = object[1]
                    .as_array()
                    .expect("a list")
                    .iter()
                    .map(|name| partition(name.as_str().expect("a name")));
                publisher.declare(sequence, partitions.collect());
            }
        }
        let published = given["stored"].as_array().expect("a list").iter().map(|name| {
            let sequence = name.as_str().and_then(|name| name.parse().ok()).expect("a number");
            json!([name, publisher.ended(sequence, Some(name.clone()))])
        });
        same(&published.collect(), &vector["expect"])
    });
}

#[test]
fn index_vectors_hold() {
    check_remote_wal("index", |vector| {
        let given = &vector["given"];
        refuse_unknown(given, &["events", "leader_epochs", "zone"]);
        let leader = epochs(&given["leader_epochs"]);
        let index = index_of(&given["events"], &leader);
        let found = vector["expect"].as_array().expect("a list").iter().map(|asked| {
            let offset = Offset(int(&asked["offset"]).expect("an offset"));
            let candidates = index.candidates(offset, &leader, given["zone"].as_str());
            let candidates = candidates.map(|(entry, end)| json!([entry.location, end.0]));
            json!({"offset": offset.0, "candidates": candidates.collect::<Vec<_>>()})
        });
        same(&found.collect(), &vector["expect"])
    });
}

#[test]
fn planner_vectors_hold() {
    check_remote_wal("planner", |vector| {
        let given = &vector["given"];
        let outlook = ["local_start", "log_end", "tier_end", "lowest_follower", "leader_epochs"];
        refuse_unknown(given, &[&["strategy", "events", "buckets_lost"][..], &outlook].concat());
        let [start, end, tier_end, lowest_follower] =
            ["local_start", "log_end", "tier_end", "lowest_follower"]
                .map(|key| Offset(int(&given[key]).expect("an offset")));
        let epochs = &epochs(&given["leader_epochs"]);
        let outlook = Outlook { log: start..end, epochs, tier_end, lowest_follower };
        let strategy = Republish::ALL.iter().find(|(name, _)| given["strategy"] == *name);
        let lost = given["buckets_lost"].as_array().expect("a list");
        let is_lost = |zone: Option<&str>| lost.contains(&json!(zone));
        let index = index_of(&given["events"], epochs);
        let ranges = plan(strategy.expect("a strategy").1, &outlook, &index, is_lost);
        same(
            &ranges.iter().map(|range| json!([range.start.0, range.end.0])).collect(),
            &vector["expect"],
        )
    });
}

/// Builds an index of stored objects from a test vector's ADD, DELETE_RANGE and RELEASED `events`.
/// `leader` holds the leader epochs of the leader's log.
fn index_of(events: &Value, leader: &[(LeaderEpoch, Offset)]) -> Index<Value> {
    let mut index = Index::default();
    for event in events.as_array().expect("a list") {
        if event["event"] == "RELEASED" {
            refuse_unknown(event, &["event", "epoch", "below"]);
            let lacking = Offset(int(&event["below"]).expect("an offset"))..Offset(i64::MAX);
            index.retain(|entry, _| entry.serves_any(&lacking, leader));
            continue;
        }
        if event["event"] == "DELETE_RANGE" {
            refuse_unknown(event, &["event", "epoch", "from", "to"]);
            let epoch = LeaderEpoch(int32(&event["epoch"]).expect("an epoch"));
            index.delete_range(epoch, Offset(int(&event["from"]).expect("an offset")));
            continue;
        }
        refuse_unknown(event, &["event", "epoch", "base", "last", "epochs", "zone", "key"]);
        assert_eq!(event["event"], "ADD");
        index.add(Entry {
            publisher_epoch: LeaderEpoch(int32(&event["epoch"]).expect("an epoch")),
            base_offset: Offset(int(&event["base"]).expect("an offset")),
            end_offset: Offset(int(&event["last"]).expect("an offset") + 1),
            epochs: epochs(&event["epochs"]),
            zone: event["zone"].as_str().map(str::to_owned),
            location: event["key"].clone(),
        });
    }
    index
}

fn epochs(value: &Value) -> Vec<(LeaderEpoch, Offset)> {
    let entry = |entry: &Value| {
        (
            LeaderEpoch(int32(&entry[0]).expect("an epoch")),
            Offset(int(&entry[1]).expect("an offset")),
        )
    };
    value.as_array().expect("a list").iter().map(entry).collect()
}

fn same(is: &Value, expected: &Value) -> Result<(), String> {
    if is == expected { Ok(()) } else { Err(format!("{is}, expected {expected}")) }
}

#[test]
fn an_object_is_closed_before_it_would_be_too_large_and_once_it_is_full() {
    let mut batcher = Batcher::new(ObjectLimits { interval: MS(20), bytes_max: 100, eager: false });
    let mut add = |bytes| {
        let closed = batcher.add(at(0), partition("T0"), bytes, ());
        closed.iter().map(|object| object.bytes).collect::<Vec<_>>()
    };
    assert_eq!(add(60), [0; 0]);
    assert_eq!(add(50), [60]);
    assert_eq!(add(50), [100]);
    assert_eq!(add(10), [0; 0]);
    assert_eq!(add(300), [10, 300], "larger than the limit, it is an object of its own");
}

static EPOCH: [(LeaderEpoch, Offset); 1] = [(LeaderEpoch(1), Offset(0))];

/// Returns settings under which every batch becomes an object of its own.
fn settings(unsent_bytes_max: usize) -> Settings {
    Settings {
        limits: ObjectLimits { interval: MS(20), bytes_max: 1, eager: false },
        in_flight_max: 3,
        unsent_bytes_max,
        recover_successes: 2,
        zone: None,
        is_told_first: false,
    }
}

fn uploads(unsent_bytes_max: usize) -> Uploads<(), u64> {
    Uploads::new(Settings { in_flight_max: 2, ..settings(unsent_bytes_max) })
}

/// Returns a batch of one record.
fn batch(offset: i64, epoch: i32) -> Batch<()> {
    Batch {
        base_offset: Offset(offset),
        end_offset: Offset(offset + 1),
        leader_epoch: LeaderEpoch(epoch),
        publisher_epoch: LeaderEpoch(epoch),
        bytes: 10,
        data: (),
    }
}

fn append(uploads: &mut Uploads<(), u64>, offset: i64) {
    uploads.appended(at(0), partition("T0"), batch(offset, 1));
}

fn find(uploads: &Uploads<(), u64>, offset: i64) -> Found<'_, u64> {
    uploads.find(at(0), partition("T0"), Offset(offset)..Offset(100), &EPOCH)
}

#[test]
fn a_follower_waits_for_what_is_on_its_way_and_is_told_of_what_is_there() {
    let mut uploads = uploads(1_000);
    (0..3).for_each(|offset| append(&mut uploads, offset));
    assert_eq!(find(&uploads, 0), Found::Soon);
    let sequences = |uploads: &mut Uploads<_, _>| {
        std::iter::from_fn(|| uploads.next_put().map(|object| object.sequence)).collect::<Vec<_>>()
    };
    assert_eq!(sequences(&mut uploads), [0, 1], "two at once");
    uploads.ended(at(0), 1, Some(vec![11]));
    assert_eq!(find(&uploads, 1), Found::Soon, "an earlier one is not there yet");
    uploads.ended(at(0), 0, Some(vec![10]));
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&10, &11], Offset(2)));
    assert_eq!(
        uploads.find(at(0), partition("T0"), Offset(0)..Offset(1), &EPOCH),
        Found::Stored(vec![&10], Offset(1))
    );
    assert_eq!(find(&uploads, 2), Found::Soon);
    assert_eq!(find(&uploads, 3), Found::Never, "nobody appended it");
    let newer = [(LeaderEpoch(2), Offset(0))];
    let found = uploads.find(at(0), partition("T0"), Offset(0)..Offset(100), &newer);
    assert_eq!(found, Found::Never, "the leader has other records there");
}

#[test]
fn after_a_put_was_given_up_followers_go_to_the_leader_until_the_store_is_well_again() {
    let mut uploads = uploads(1_000);
    (0..4).for_each(|offset| append(&mut uploads, offset));
    for sequence in 0..4 {
        assert_eq!(uploads.next_put().map(|object| object.sequence), Some(sequence));
        uploads.ended(at(0), sequence, (sequence != 1).then(|| vec![sequence]));
        let expected = match sequence {
            0 => Found::Stored(vec![&0], Offset(1)),
            1 | 2 => Found::Never,
            _ => Found::Stored(vec![&0], Offset(1)),
        };
        assert_eq!(find(&uploads, 0), expected, "after {sequence}");
    }
    assert_eq!(find(&uploads, 1), Found::Never, "it was given up");
    assert_eq!(find(&uploads, 2), Found::Stored(vec![&2, &3], Offset(4)));
}

#[test]
fn what_does_not_fit_beside_unsent_batches_is_not_stored() {
    let mut uploads = uploads(25);
    (0..3).for_each(|offset| append(&mut uploads, offset));
    assert_eq!((find(&uploads, 1), find(&uploads, 2)), (Found::Soon, Found::Never));
    assert_eq!(uploads.next_put().map(|object| object.sequence), Some(0));
    uploads.ended(at(0), 0, Some(vec![0]));
    append(&mut uploads, 3);
    assert_eq!(find(&uploads, 3), Found::Soon);
}

/// Returns the objects due for deletion, by sequence number.
fn wasted(uploads: &mut Uploads<(), u64>, now: MonotonicTime) -> Vec<Waste> {
    std::iter::from_fn(|| uploads.catalogue.collector.next_due(now)).collect()
}

/// Runs the catalogue's periodic check for objects that are no longer needed, with all brokers
/// alive. Returns the events to announce.
fn look<'a>(
    uploads: &mut Uploads<(), u64>,
    now: MonotonicTime,
    role: impl Fn(TopicPartition) -> Role<'a>,
) -> Vec<Notice> {
    uploads.catalogue.look(now, role, |_, _| false)
}

/// Returns the role of a broker that leads in epoch 1, while some replica lacks the records from
/// offset `held` to `end`.
fn leads(held: i64, end: i64) -> Role<'static> {
    Role::Leads(LeaderEpoch(1), Offset(held)..Offset(end), &EPOCH)
}

#[test]
fn an_object_goes_a_while_after_nobody_lacks_its_records_any_more() {
    let mut uploads = uploads(1_000);
    (0..2).for_each(|offset| append(&mut uploads, offset));
    (0..2).for_each(|sequence| {
        uploads.next_put();
        uploads.ended(at(0), sequence, Some(vec![sequence]));
    });
    look(&mut uploads, at(0), |_| leads(0, 2));
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&0, &1], Offset(2)));
    look(&mut uploads, at(500), |_| leads(1, 2));
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&0, &1], Offset(2)), "it looked just now");

    look(&mut uploads, at(1_000), |_| leads(1, 2));
    assert_eq!(find(&uploads, 0), Found::Never, "nobody is told of what will go");
    assert_eq!(find(&uploads, 1), Found::Stored(vec![&1], Offset(2)));
    assert_eq!(uploads.deadline(), Some(at(2_000)));
    assert!(wasted(&mut uploads, at(3_999)).is_empty(), "somebody may be reading it");
    assert_eq!(wasted(&mut uploads, at(4_000)), [Waste::Object(0)]);

    uploads.catalogue.collector.discard(at(4_000), Waste::Object(0));
    assert_eq!(wasted(&mut uploads, at(7_000)), [Waste::Object(0)], "the deletion failed");
    look(&mut uploads, at(7_000), |_| Role::Nothing);
    assert_eq!(wasted(&mut uploads, at(10_000)), [Waste::Object(1)], "another broker leads");
    assert_eq!(uploads.deadline(), None);
}

#[test]
fn an_object_stays_while_one_of_its_slices_is_wanted_but_not_for_ever() {
    let limits = ObjectLimits { interval: MS(20), bytes_max: 20, eager: false };
    let mut uploads = Uploads::new(Settings { limits, ..settings(1_000) });
    for name in ["T0", "T1"] {
        uploads.appended(at(0), partition(name), batch(0, 1));
    }
    uploads.next_put();
    uploads.ended(at(0), 0, Some(vec![0, 1]));
    let second_lacks = |id: TopicPartition| leads(i64::from(id != partition("T1")), 1);
    look(&mut uploads, at(1_000), second_lacks);
    assert!(wasted(&mut uploads, at(100_000)).is_empty());
    let hold_ms = 15 * 60 * 1_000;
    look(&mut uploads, at(hold_ms), second_lacks);
    assert_eq!(wasted(&mut uploads, at(hold_ms + 3_000)), [Waste::Object(0)]);
}

#[test]
fn what_was_given_up_may_be_there_and_goes() {
    let mut uploads = uploads(1_000);
    append(&mut uploads, 0);
    uploads.next_put();
    uploads.ended(at(0), 0, None);
    assert_eq!(wasted(&mut uploads, at(3_000)), [Waste::Object(0)]);
}

#[test]
fn a_slice_has_one_history_and_no_gap() {
    let limits = ObjectLimits { interval: MS(20), bytes_max: 1_000, eager: false };
    let mut uploads: Uploads<(), u64> = Uploads::new(Settings { limits, ..settings(1_000) });
    // Another broker led in between and truncated offset 2. Offset 3 was not stored.
    for (offset, epoch) in [(0, 1), (1, 1), (2, 1), (2, 3), (4, 3)] {
        uploads.appended(at(0), partition("T0"), batch(offset, epoch));
    }
    uploads.tick(at(20));
    let objects = std::iter::from_fn(|| uploads.next_put());
    let offsets = |object: Object<()>| {
        let batches = object.slices.into_iter().flat_map(|(_, batches)| batches);
        batches.map(|batch| batch.base_offset.0).collect::<Vec<_>>()
    };
    assert_eq!(objects.map(offsets).collect::<Vec<_>>(), [vec![0, 1, 2], vec![2], vec![4]]);
}

#[test]
fn of_many_objects_the_oldest_is_forgotten() {
    let mut index = Index::default();
    let entry = |base: i64| Entry {
        publisher_epoch: LeaderEpoch(1),
        base_offset: Offset(base),
        end_offset: Offset(base + 1),
        epochs: EPOCH.to_vec(),
        zone: None,
        location: base,
    };
    let forgotten = [0, 1, 2].map(|base| {
        index.add(entry(base));
        index.shrink(2, |_| false).iter().map(|entry| entry.location).collect::<Vec<_>>()
    });
    assert_eq!(forgotten, [vec![], vec![], vec![0]]);
    assert_eq!(index.candidates(Offset(0), &EPOCH, None).count(), 0);
    assert_eq!(index.candidates(Offset(1), &EPOCH, None).count(), 1);
}

#[test]
fn partitions_share_what_may_be_known_of_all() {
    let mut uploads = uploads(1_000);
    uploads.catalogue.entries_max = 6;
    let hear = |uploads: &mut Uploads<(), u64>, name, base| {
        let (slice, rest) = foreign(1, base, base + 1);
        uploads.catalogue.add(at(0), Slice { partition: partition(name), ..slice }, rest);
    };
    let known = |uploads: &Uploads<(), u64>, name| {
        let is_known = |offset: &i64| {
            let offsets = Offset(*offset)..Offset(9);
            uploads.find(at(0), partition(name), offsets, &EPOCH) != Found::Never
        };
        (0..9).filter(is_known).collect::<Vec<_>>()
    };
    (0..8).for_each(|base| hear(&mut uploads, "T0", base));
    assert_eq!(known(&uploads, "T0"), [2, 3, 4, 5, 6, 7]);
    for name in ["T1", "T2"] {
        (0..8).for_each(|base| hear(&mut uploads, name, base));
    }
    assert_eq!(known(&uploads, "T2"), [6, 7]);
    look(&mut uploads, at(0), |_| Role::Follows(&[]));
    ["T0", "T1", "T2"].iter().for_each(|name| assert_eq!(known(&uploads, name), [6, 7], "{name}"));
}

/// Returns a slice that another broker stored, from offset `base` to `end` (exclusive).
fn foreign(epoch: i32, base: i64, end: i64) -> (Slice, (Owner, Option<String>, u64)) {
    let slice = Slice {
        partition: partition("T0"),
        publisher_epoch: LeaderEpoch(epoch),
        offsets: Offset(base)..Offset(end),
        epochs: vec![(LeaderEpoch(epoch), Offset(base))],
    };
    (slice, (Owner::Other(BrokerId(9), BrokerEpoch(5)), None, 100 + base.unsigned_abs()))
}

fn hear(uploads: &mut Uploads<(), u64>, (slice, rest): (Slice, (Owner, Option<String>, u64))) {
    uploads.catalogue.add(at(0), slice, rest);
}

#[test]
fn followers_are_told_once_other_brokers_are() {
    let mut uploads =
        Uploads::new(Settings { is_told_first: true, in_flight_max: 2, ..settings(1_000) });
    let told = |uploads: &mut Uploads<(), u64>| {
        uploads.tell().map(|stored| stored.sequence).collect::<Vec<_>>()
    };
    (0..3).for_each(|offset| append(&mut uploads, offset));
    for sequence in 0..2 {
        uploads.next_put();
        uploads.ended(at(0), sequence, Some(vec![sequence]));
    }
    assert_eq!(find(&uploads, 0), Found::Soon);
    assert_eq!(told(&mut uploads), [0, 1]);
    uploads.next_put();
    uploads.ended(at(0), 2, Some(vec![2]));
    uploads.told(at(0), false);
    assert_eq!(find(&uploads, 0), Found::Never, "nobody hears: the leader helps out");
    assert_eq!(told(&mut uploads), [0, 1, 2]);
    uploads.told(at(0), true);
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&0, &1, &2], Offset(3)));
    assert!(told(&mut uploads).is_empty());
}

#[test]
fn a_new_leader_tells_of_what_the_last_one_stored_and_voids_what_it_lacks() {
    let mut uploads = uploads(1_000);
    hear(&mut uploads, foreign(1, 0, 4));
    hear(&mut uploads, foreign(1, 4, 9));
    // Epoch 2 began at 6, where this broker's log ended.
    let epochs = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(6))];
    let found = uploads.find(at(0), partition("T0"), Offset(0)..Offset(7), &epochs);
    assert_eq!(found, Found::Stored(vec![&100, &104], Offset(6)));
    let role = |_| Role::Leads(LeaderEpoch(2), Offset(3)..Offset(7), &epochs);
    let notices = look(&mut uploads, at(1_000), role);
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    let voided = event::Voided { partition, epoch, from: Offset(6), to: Offset(8) };
    let released = event::Released { partition, epoch, below: Offset(3) };
    assert_eq!(notices, [Notice::Voided(voided), Notice::Released(released)]);
    assert_eq!(look(&mut uploads, at(2_000), role), [], "it was said");

    // The deposed leader of epoch 1 keeps uploading, and this broker, the new leader, learns of
    // those objects.
    hear(&mut uploads, foreign(1, 7, 8));
    assert_eq!(look(&mut uploads, at(3_000), role), [], "it is void already");
    hear(&mut uploads, foreign(1, 1, 2));
    assert_eq!(look(&mut uploads, at(4_000), role), [Notice::Released(released)]);
}

#[test]
fn an_object_goes_once_the_leader_says_that_nobody_needs_it_or_it_is_void() {
    let mut uploads = uploads(1_000);
    (0..4).for_each(|offset| append(&mut uploads, offset));
    for sequence in 0..4 {
        uploads.next_put();
        uploads.ended(at(0), sequence, Some(vec![sequence]));
    }
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    look(&mut uploads, at(0), |_| Role::Follows(&[]));
    assert!(wasted(&mut uploads, at(100_000)).is_empty());
    uploads.catalogue.release(&event::Released { partition, epoch, below: Offset(1) });
    let voided = event::Voided { partition, epoch, from: Offset(3), to: Offset(3) };
    uploads.catalogue.delete_range(&voided);
    look(&mut uploads, at(100_000), |_| Role::Follows(&[]));
    assert_eq!(wasted(&mut uploads, at(103_000)), [Waste::Object(0), Waste::Object(3)]);
}

/// A follower deletes its object once its own log shows the records to be invalid. The next leader
/// announces no invalidation, because it started too late to learn of the object.
#[test]
fn an_object_goes_that_the_own_log_shows_to_be_void() {
    let mut uploads = uploads(1_000);
    (0..4).for_each(|offset| append(&mut uploads, offset));
    for sequence in 0..4 {
        uploads.next_put();
        uploads.ended(at(0), sequence, Some(vec![sequence]));
    }
    let epochs = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(2))];
    look(&mut uploads, at(0), |_| Role::Follows(&epochs));
    assert_eq!(wasted(&mut uploads, at(3_000)), [Waste::Object(2), Waste::Object(3)]);
}

/// A leader is deposed during a PUT, and its successor announces that all replicas have those
/// records before the PUT completes. The object must still be deleted.
#[test]
fn an_object_goes_that_is_known_only_after_its_release() {
    let mut uploads = uploads(1_000);
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    uploads.catalogue.release(&event::Released { partition, epoch, below: Offset(1) });
    look(&mut uploads, at(0), |_| Role::Follows(&[]));
    append(&mut uploads, 0);
    uploads.next_put();
    uploads.ended(at(0), 0, Some(vec![0]));
    look(&mut uploads, at(1_000), |_| Role::Follows(&[]));
    assert_eq!(wasted(&mut uploads, at(4_000)), [Waste::Object(0)]);
}

/// The next leader uploads the whole log again. That must not keep the previous leader's object
/// from being deleted once all replicas have its records.
#[test]
fn what_a_leader_stores_again_keeps_no_object_of_the_last_one() {
    let mut uploads = uploads(1_000);
    append(&mut uploads, 0);
    uploads.next_put();
    uploads.ended(at(0), 0, Some(vec![0]));
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    uploads.catalogue.release(&event::Released { partition, epoch, below: Offset(1) });
    hear(&mut uploads, foreign(2, 0, 1));
    look(&mut uploads, at(0), |_| Role::Follows(&[]));
    assert_eq!(wasted(&mut uploads, at(3_000)), [Waste::Object(0)]);
}

#[test]
fn what_is_void_behind_all_that_every_replica_has_keeps_no_object() {
    let mut uploads = uploads(1_000);
    hear(&mut uploads, foreign(1, 0, 4));
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    let voided = event::Voided { partition, epoch, from: Offset(2), to: Offset(3) };
    uploads.catalogue.delete_range(&voided);
    look(&mut uploads, at(0), |_| Role::Follows(&[]));
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&100], Offset(2)));
    uploads.catalogue.release(&event::Released { partition, epoch, below: Offset(2) });
    look(&mut uploads, at(1_000), |_| Role::Follows(&[]));
    assert_eq!(find(&uploads, 0), Found::Never);
}

#[test]
fn what_a_broker_stored_ends_with_its_next_life() {
    let mut uploads = uploads(1_000);
    hear(&mut uploads, foreign(1, 0, 4));
    uploads.catalogue.look(at(0), |_| leads(0, 4), |_, epoch| epoch < BrokerEpoch(5));
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&100], Offset(4)));
    uploads.catalogue.look(at(1_000), |_| leads(0, 4), |_, epoch| epoch < BrokerEpoch(6));
    assert_eq!(find(&uploads, 0), Found::Never);
}

#[test]
fn what_a_new_leader_stores_again_is_its_own_and_has_no_gap() {
    let limits = ObjectLimits { interval: MS(20), bytes_max: 1_000, eager: false };
    let mut uploads: Uploads<(), u64> = Uploads::new(Settings { limits, ..settings(1_000) });
    uploads.appended(at(0), partition("T0"), batch(4, 2));
    let earlier = |offset| Batch { publisher_epoch: LeaderEpoch(2), ..batch(offset, 1) };
    uploads.republish(at(0), partition("T0"), vec![earlier(2), earlier(3)]);
    uploads.appended(at(0), partition("T0"), batch(5, 2));
    uploads.tick(at(20));
    let epochs = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(4))];
    let find = |uploads: &Uploads<(), u64>, offset| match uploads.find(
        at(0),
        partition("T0"),
        Offset(offset)..Offset(6),
        &epochs,
    ) {
        Found::Stored(objects, end) => (objects.into_iter().copied().collect(), end.0),
        Found::Soon => (vec![], offset),
        other => panic!("{other:?}"),
    };
    assert_eq!([2, 4, 5].map(|offset| find(&uploads, offset).0), [[0; 0]; 3]);
    while let Some(Object { sequence, .. }) = uploads.next_put() {
        uploads.ended(at(0), sequence, Some(vec![sequence]));
    }
    // An older leader's invalidation arrives late.
    let (partition, epoch) = (partition("T0"), LeaderEpoch(2));
    let voided = event::Voided { partition, epoch, from: Offset(2), to: Offset(3) };
    uploads.catalogue.delete_range(&voided);
    assert_eq!(find(&uploads, 2), (vec![1, 0, 2], 6));
}

#[test]
fn another_zone_s_objects_count_once_its_bucket_was_read() {
    let mut uploads = Uploads::new(Settings { zone: Some("az1".to_owned()), ..settings(1_000) });
    let (slice, (owner, _, location)) = foreign(1, 0, 4);
    hear(&mut uploads, (slice, (owner, Some("az2".to_owned()), location)));
    let outlook = Outlook {
        log: Offset(0)..Offset(4),
        epochs: &EPOCH,
        tier_end: Offset(0),
        lowest_follower: Offset(1),
    };
    let missing = |uploads: &Uploads<(), u64>| {
        uploads.catalogue.plan(at(0), partition("T0"), Republish::Minimal, &outlook)
    };
    assert_eq!(find(&uploads, 0), Found::Unsure("az2", &100));
    assert!(missing(&uploads).is_empty());
    uploads.catalogue.reach.learn(at(0), "az2", Known::Asked);
    assert_eq!(find(&uploads, 0), Found::Soon);
    uploads.catalogue.reach.learn(at(0), "az2", Known::There);
    assert_eq!(find(&uploads, 0), Found::Stored(vec![&100], Offset(4)));
    uploads.catalogue.reach.learn(at(0), "az2", Known::Lost);
    assert_eq!(find(&uploads, 0), Found::Never);
    assert_eq!(missing(&uploads), [Offset(1)..Offset(4)]);
    let later = uploads.find(at(10_000), partition("T0"), Offset(0)..Offset(4), &EPOCH);
    assert_eq!(later, Found::Unsure("az2", &100), "it may be back");
}

/// Returns the state of a led partition whose log runs from offset 0 to 100, of which earlier
/// leaders wrote the records below 90.
fn led(republish: Republish) -> Led<'static> {
    static EPOCHS: [(LeaderEpoch, Offset); 2] =
        [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(90))];
    Led {
        leader_epoch: LeaderEpoch(2),
        republish,
        log: Offset(0)..Offset(100),
        epochs: &EPOCHS,
        active_segment_start: Offset(90),
        high_watermark: Offset(80),
    }
}

/// Takes the next log range to upload again or to copy to tiered storage, and reports it done up to
/// offset `reached`. Returns its destination and its offsets.
fn copied(uploads: &mut Uploads<(), u64>, reached: i64) -> Option<(Purpose, i64, i64)> {
    let copies = &mut uploads.catalogue.copies;
    let copy = copies.next_copy()?;
    assert_eq!(copies.next_copy(), None, "one is under way");
    copies.ended(&copy, Offset(reached));
    Some((copy.purpose, copy.offsets.start.0, copy.offsets.end.0))
}

#[test]
fn if_a_bucket_is_lost_a_new_leader_copies_what_its_strategy_says() {
    for (republish, expected) in [
        (Republish::Comprehensive, vec![(Purpose::Again, 0, 90), (Purpose::Again, 30, 90)]),
        (Republish::Optimized, vec![(Purpose::Again, 20, 90), (Purpose::Again, 30, 90)]),
    ] {
        let zone = Some("az1");
        let settings = Settings { zone: zone.map(str::to_owned), ..settings(1_000) };
        let mut uploads = Uploads::new(settings);
        let (slice, (owner, _, location)) = foreign(1, 80, 90);
        hear(&mut uploads, (slice, (owner, Some("az2".to_owned()), location)));
        let (slice, (_, _, location)) = foreign(1, 0, 20);
        hear(&mut uploads, (slice, (Owner::Tier, zone.map(str::to_owned), location)));
        let find = |uploads: &mut Uploads<(), u64>| {
            uploads.catalogue.find_copies(at(0), partition("T0"), &led(republish), zone)
        };
        assert_eq!(find(&mut uploads), Some(("az2".to_owned(), 180)), "nobody has tried it");
        uploads.catalogue.reach.learn(at(0), "az2", Known::Asked);
        assert_eq!(find(&mut uploads), None);
        let is_again = |uploads: &Uploads<(), u64>| {
            uploads.catalogue.copies.is_planned(partition("T0"), LeaderEpoch(2))
        };
        assert!(!is_again(&uploads), "it is not known yet");
        uploads.catalogue.reach.learn(at(0), "az2", Known::Lost);
        assert_eq!(find(&mut uploads), None);
        let copies = [30, 90].map(|reached| copied(&mut uploads, reached));
        assert_eq!(copies.into_iter().flatten().collect::<Vec<_>>(), expected);
        find(&mut uploads);
        let next = copied(&mut uploads, 0).map(|(purpose, ..)| purpose);
        assert_ne!(next, Some(Purpose::Again), "once for each leader");
    }
}

#[test]
fn the_previous_leaders_bucket_is_checked_though_no_object_is_indexed() {
    let all = Some((Purpose::Again, 0, 90));
    for (previous, is_lost, expected) in
        [("az2", true, all), ("az2", false, None), ("az1", true, None)]
    {
        let (mut uploads, id) = (uploads(1_000), partition("T0"));
        uploads.catalogue.follow(id, previous);
        look(&mut uploads, at(100_000_000), |_| leads(100, 100));
        let find = |uploads: &mut Uploads<(), u64>, epoch| {
            let led = Led { leader_epoch: LeaderEpoch(epoch), ..led(Republish::Comprehensive) };
            assert_eq!(uploads.catalogue.find_copies(at(0), id, &led, Some("az1")), None);
            uploads.catalogue.predecessors.take_checks().len()
        };
        assert_eq!(find(&mut uploads, 2), usize::from(previous != "az1"));
        assert_eq!((find(&mut uploads, 2), copied(&mut uploads, 0)), (0, None));
        uploads.catalogue.predecessors.checked(previous, is_lost);
        find(&mut uploads, 2);
        assert_eq!(copied(&mut uploads, 90), expected, "{previous} {is_lost}");
        find(&mut uploads, 2);
        assert_eq!((find(&mut uploads, 3), copied(&mut uploads, 0)), (0, None), "only once");
    }
}

#[test]
fn without_a_lost_bucket_nothing_is_stored_again() {
    let mut uploads = uploads(1_000);
    hear(&mut uploads, foreign(1, 80, 90));
    let led = led(Republish::Comprehensive);
    assert_eq!(uploads.catalogue.find_copies(at(0), partition("T0"), &led, None), None);
    assert_eq!(copied(&mut uploads, 0), None);
}

#[test]
fn the_slow_tier_gets_closed_segments_that_are_committed_and_keeps_them() {
    let mut uploads = uploads(1_000);
    let find = |uploads: &mut Uploads<(), u64>| {
        let led = led(Republish::Optimized);
        uploads.catalogue.find_copies(at(0), partition("T0"), &led, None)
    };
    find(&mut uploads);
    assert_eq!(copied(&mut uploads, 0), Some((Purpose::Tier, 0, 80)));
    assert_eq!(copied(&mut uploads, 0), None, "it failed: the next look is soon enough");
    let (slice, (_, zone, location)) = foreign(1, 0, 50);
    hear(&mut uploads, (slice, (Owner::Tier, zone, location)));
    find(&mut uploads);
    assert_eq!(copied(&mut uploads, 80), Some((Purpose::Tier, 50, 80)));

    // Every replica has the whole log, but the object in tiered storage must still be offered.
    look(&mut uploads, at(100_000_000), |_| leads(100, 100));
    let offsets = Offset(0)..Offset(100);
    let found = uploads.find(at(0), partition("T0"), offsets, &EPOCH);
    assert_eq!(found, Found::Stored(vec![&100], Offset(50)));
    // The tier's records belong to a diverged history with another epoch.
    let (slice, (_, zone, location)) = foreign(3, 50, 60);
    hear(&mut uploads, (slice, (Owner::Tier, zone, location)));
    find(&mut uploads);
    assert_eq!(copied(&mut uploads, 80), Some((Purpose::Tier, 0, 80)));
}

#[test]
fn partitions_take_turns_to_be_copied() {
    let mut copies = Copies::default();
    for name in ["T0", "T1"] {
        copies.store_in_tier(partition(name), LeaderEpoch(1), Offset(0)..Offset(30));
    }
    let order = (0..4).filter_map(|_| {
        let copy = copies.next_copy()?;
        copies.ended(&copy, copy.offsets.start.plus(15));
        Some((copy.partition.partition.0, copy.offsets.start.0))
    });
    assert_eq!(order.collect::<Vec<_>>(), [(0, 0), (1, 0), (0, 15), (1, 15)]);
    assert_eq!(copies.next_copy(), None);
}

/// Uploading a range again makes no progress when new appends leave no upload capacity for it. It
/// is retried after the next periodic check.
#[test]
fn what_was_not_taken_is_stored_again_after_the_next_look() {
    let mut copies = Copies::default();
    assert!(copies.is_due(at(0)));
    copies.store_again(partition("T0"), LeaderEpoch(1), Some(Offset(0)..Offset(30)));
    let copy = copies.next_copy().expect("it is wanted");
    copies.ended(&copy, copy.offsets.start);
    assert_eq!(copies.next_copy(), None);
    assert!(copies.is_due(at(1_000)));
    assert_eq!(copies.next_copy(), Some(copy));
}

#[test]
fn what_the_slow_tier_has_is_not_forgotten_for_newer_objects() {
    let mut uploads = uploads(1_000);
    uploads.catalogue.entries_max = 3;
    let (slice, (_, zone, location)) = foreign(1, 0, 4);
    hear(&mut uploads, (slice, (Owner::Tier, zone, location)));
    (4..9).for_each(|base| hear(&mut uploads, foreign(1, base, base + 1)));
    assert_eq!(find(&uploads, 4), Found::Never);
    let offsets = Offset(0)..Offset(4);
    let found = uploads.find(at(0), partition("T0"), offsets, &EPOCH);
    assert_eq!(found, Found::Stored(vec![&100], Offset(4)));
}
