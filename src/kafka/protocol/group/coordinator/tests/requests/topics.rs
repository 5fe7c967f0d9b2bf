//! Offsets and subscriptions while topics are created and deleted and coordinators change.

use std::sync::Arc;

use super::*;
use crate::kafka::protocol::group::reconcile::Subscription;
use crate::kafka::protocol::group::topics::Topics;
use crate::kafka::types::TopicId;

type Log = Vec<Record>;

/// Tells the coordinator that these topics exist. Each is given by name and id, and has one
/// partition.
fn set_topics(world: &mut World, topics: &[(&str, u8)]) -> Vec<Output> {
    let topics = topics.iter().map(|&(name, id)| (name.into(), (TopicId([id; 16]), 1)));
    let mut out = Vec::new();
    world.coordinator.set_topics(MonotonicTime(1), &Arc::new(Topics(topics.collect())), &mut out);
    out
}

fn appended(out: &[Output]) -> Log {
    let records = out.iter().flat_map(|output| match output {
        Output::Append(_, records) => &records[..],
        Output::Answer(..) => &[],
    });
    records.cloned().collect()
}

fn loading(topics: &[(&str, u8)], log: &Log) -> World {
    let mut world = world();
    set_topics(&mut world, topics);
    world.step(Input::BeginLoad);
    for record in log.iter().cloned() {
        world.step(Input::Replay(record));
    }
    world
}

fn loaded(topics: &[(&str, u8)], log: &Log) -> World {
    let mut world = loading(topics, log);
    world.step(Input::EndLoad);
    world
}

fn offset_count(world: &mut World) -> usize {
    let Answer::Fetch(Ok(offsets)) = world.answer("g", Request::Fetch(None)) else { panic!() };
    offsets.len()
}

#[test]
fn offsets_end_with_their_topic_even_while_they_are_being_committed() {
    for is_in_flight in [false, true] {
        let mut world = loaded(&[("t", 1)], &Log::new());
        let mut out = world.ask("g", commit(5, ""));
        if !is_in_flight {
            out = world.commit(out);
        }
        assert_eq!(set_topics(&mut world, &[("t", 1), ("other", 9)]), []);
        let dropped = set_topics(&mut world, &[("t", 2)]);
        assert!(matches!(appended(&dropped)[0].change, Change::Offset(_, None)));
        world.commit(out);
        assert_eq!(offset_count(&mut world), 0);
    }
}

#[test]
fn a_later_coordinator_needs_no_tombstone() {
    let mut world = loaded(&[("t", 1)], &Log::new());
    let out = world.ask("g", commit(5, ""));
    let mut log = appended(&out);
    assert_eq!(offset_count(&mut loaded(&[("t", 1)], &log)), 1);
    assert_eq!(offset_count(&mut loaded(&[("t", 2)], &log)), 0);

    let mut slow = loading(&[("t", 1)], &log);
    set_topics(&mut slow, &[("t", 2)]);
    assert_eq!(slow.step(Input::EndLoad).len(), 1, "the tombstone");
    assert_eq!(offset_count(&mut slow), 0);

    // Earlier releases stored offsets without the topic id.
    let Change::Offset(_, Some(offset)) = &mut log[0].change else { panic!("{log:?}") };
    offset.topic_id = None;
    assert_eq!(offset_count(&mut loaded(&[("t", 1)], &log)), 1);
    assert_eq!(offset_count(&mut loaded(&[], &log)), 0);
}

/// Sends a KIP-848 heartbeat with a subscription. Returns the member's epoch and its assigned
/// topics (`-` for no change) as text.
fn subscribe(
    world: &mut World,
    log: &mut Log,
    (member, epoch): (&str, i32),
    update: Subscription,
) -> String {
    let Request::Reconcile(mut asked) = beat(member, epoch) else { panic!() };
    asked.heartbeat.is_full = epoch == 0;
    let details = Details { subscription: Some(update), ..Details::default() };
    let (asked, mut out) = (Request::Reconcile(asked), Vec::new());
    world.coordinator.ask(MonotonicTime(1), RequestId(1), "g".to_owned(), asked, details, &mut out);
    log.extend(appended(&out));
    out.extend(world.commit(out.clone()));
    let Some(Output::Answer(_, Answer::Reconcile(result))) = out.pop() else { panic!() };
    result.map_or_else(
        |error| error.to_string(),
        |told| {
            let topics = told
                .assignment
                .map(|all| all.iter().map(|partition| &*partition.topic).collect::<String>());
            format!("{} {}", told.epoch, topics.as_deref().unwrap_or("-"))
        },
    )
}

fn named(topic: &str) -> Subscription {
    Subscription { names: Some([topic.into()].into()), ..Subscription::default() }
}

#[test]
fn members_get_only_what_they_subscribe_to() {
    let (log, same) = (&mut Log::new(), Subscription::default);
    let world = &mut loaded(&[("a", 1), ("b", 2), ("bb", 3)], log);
    let pattern = Subscription { pattern: Some("b|c".into()), ..same() };
    assert_eq!(subscribe(world, log, ("x", 0), named("a")), "1 a");
    assert_eq!(subscribe(world, log, ("y", 0), pattern), "2 b");
    assert_eq!(subscribe(world, log, ("x", 9), named("b")), "FENCED_MEMBER_EPOCH");
    assert_eq!(subscribe(world, log, ("x", 1), same()), "2 -");

    let world = &mut loaded(&[("a", 1), ("b", 2), ("c", 4)], log);
    assert_eq!(subscribe(world, log, ("x", 2), same()), "3 a");
    assert_eq!(subscribe(world, log, ("y", 2), same()), "3 bc");
    set_topics(world, &[("a", 5), ("c", 4)]);
    assert_eq!(subscribe(world, log, ("x", 3), same()), "4 a", "for its new topic id");
    assert_eq!(subscribe(world, log, ("y", 3), same()), "4 c");
}

#[test]
fn a_group_stored_without_subscriptions_keeps_its_assignment() {
    let log = &mut Log::new();
    subscribe(&mut loaded(&[("a", 1)], log), log, ("x", 0), named("a"));
    let Change::Reconciled(Some(group)) = &mut log[0].change else { panic!("{log:?}") };
    group.subscriptions.clear();
    let world = &mut loaded(&[("a", 1), ("b", 2)], log);
    assert_eq!(subscribe(world, log, ("x", 1), Subscription::default()), "1 a");
}

#[test]
fn a_static_member_returns_to_its_partitions_without_a_new_epoch() {
    let log = &mut Log::new();
    let world = &mut loaded(&[("a", 1)], log);
    let instance = || Subscription { instance: Some("i".into()), ..named("a") };
    assert_eq!(subscribe(world, log, ("x", 0), instance()), "1 a");
    assert_eq!(subscribe(world, log, ("y", 0), instance()), "UNRELEASED_INSTANCE_ID");
    assert_eq!(subscribe(world, log, ("x", -2), instance()), "-2 -");
    assert_eq!(subscribe(world, log, ("y", 0), instance()), "1 a");
    assert_eq!(subscribe(world, log, ("x", 1), instance()), "FENCED_INSTANCE_ID");
}
