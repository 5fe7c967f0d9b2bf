//! Broker sessions: heartbeats, fencing order and controlled shutdown.

use std::time::Duration;

use super::world::{SESSION_TIMEOUT, World, brokers, registered, settings};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::Record;
use crate::kafka::types::{BrokerEpoch, BrokerId, ErrorCode, Offset, PartitionId, TopicId};

fn three_brokers(fenced: &[i32]) -> World {
    let broker = |id| registered(BrokerId(id), fenced.contains(&id), false);
    let records: Vec<Record> = (1..=3).map(broker).collect();
    World::of(settings(Compat::Kip), &records)
}

fn heartbeat(world: &World, broker: i32) -> Heartbeat {
    Heartbeat {
        broker: BrokerId(broker),
        epoch: world.epoch(BrokerId(broker)),
        metadata_end: Offset(i64::MAX),
        want_fence: false,
        want_shut_down: false,
        offline_log_dirs: vec![],
        resources: None,
    }
}

fn send(world: &mut World, heartbeat: Heartbeat) -> Result<HeartbeatReply, ErrorCode> {
    match world.ask(Request::Heartbeat(heartbeat)) {
        Response::Heartbeat(reply) => reply,
        other => panic!("{other:?}"),
    }
}

fn create(world: &mut World, partitions: &[&[i32]]) -> Result<CreatedTopic, Refusal> {
    let partition = |(index, replicas): (i32, &&[i32])| (PartitionId(index), brokers(replicas));
    let topic = NewTopic {
        name: "topic".to_owned(),
        id: TopicId([9; 16]),
        partition_count: None,
        replication_factor: None,
        assignments: (0..).zip(partitions).map(partition).collect(),
        configs: vec![],
    };
    let request = CreateTopics { topics: vec![topic], validate_only: false };
    match world.ask(Request::CreateTopics(request)) {
        Response::CreateTopics(mut answers) => answers.remove(0).1,
        other => panic!("{other:?}"),
    }
}

fn register(world: &mut World, new_incarnation: bool) -> Result<BrokerEpoch, ErrorCode> {
    let registration = world.registration(BrokerId(4), None, new_incarnation);
    match world.ask(Request::RegisterBroker(registration)) {
        Response::RegisterBroker(result) => result,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_registered_process_keeps_its_id_while_it_is_heard() {
    let duplicate = Err(ErrorCode::DuplicateBrokerRegistration);
    let mut world = three_brokers(&[]);
    register(&mut world, true).unwrap();
    assert_eq!(register(&mut world, true), duplicate, "it has just registered");
    world.pass(SESSION_TIMEOUT);
    register(&mut world, false).unwrap();
    world.pass(Duration::from_nanos(1));
    assert_eq!(register(&mut world, true), duplicate, "it has registered once more");
}

/// A controlled shutdown ends only once the other brokers have applied the change of leader. For a
/// restarted broker, the metadata offset that its previous process reported must not count.
#[test]
fn what_an_earlier_life_had_applied_says_nothing_of_the_next() {
    let mut world = three_brokers(&[3]);
    create(&mut world, &[&[1, 2]]).unwrap();
    world.heartbeat(BrokerId(2), false, false);
    world.register(BrokerId(2), None, true);
    let started = Heartbeat { metadata_end: world.metadata().end_offset(), ..heartbeat(&world, 2) };
    send(&mut world, started).unwrap();
    let stop = Heartbeat { want_shut_down: true, ..heartbeat(&world, 1) };
    assert!(!send(&mut world, stop.clone()).unwrap().should_shut_down, "it leads");
    assert!(!send(&mut world, stop.clone()).unwrap().should_shut_down, "2 does not know yet");
    world.heartbeat(BrokerId(2), false, false);
    assert!(send(&mut world, stop).unwrap().should_shut_down);
}

#[test]
fn who_is_silent_the_longest_is_fenced_first() {
    let mut world = three_brokers(&[]);
    world.pass(Duration::from_secs(1));
    world.heartbeat(BrokerId(1), false, false);
    world.pass(Duration::from_secs(1));
    world.heartbeat(BrokerId(2), false, false);
    world.pass(SESSION_TIMEOUT + Duration::from_secs(1));
    let mut fenced = Vec::new();
    for _ in 0..3 {
        world.tick();
        let known = world.metadata().brokers().filter(|broker| broker.fenced);
        let new: Vec<i32> =
            known.map(|broker| broker.id.0).filter(|id| !fenced.contains(id)).collect();
        fenced.extend(new);
    }
    assert_eq!(fenced, [3, 1, 2]);
}

#[test]
fn a_broker_that_leads_nothing_or_is_fenced_may_stop_at_once() {
    for fenced in [&[][..], &[1]] {
        let mut world = three_brokers(fenced);
        world.written.clear();
        let stop = Heartbeat { want_shut_down: true, ..heartbeat(&world, 1) };
        assert!(send(&mut world, stop).unwrap().should_shut_down, "fenced: {fenced:?}");
        assert_eq!(world.written.is_empty(), !fenced.is_empty(), "a fenced one is fenced");
    }
}

#[test]
fn a_stopping_leader_waits_for_active_brokers_only() {
    let mut world = three_brokers(&[3]);
    create(&mut world, &[&[1, 2]]).unwrap();
    let end = |world: &World, broker, end: i64| Heartbeat {
        metadata_end: Offset(end),
        ..heartbeat(world, broker)
    };
    let stop = Heartbeat { want_shut_down: true, ..heartbeat(&world, 1) };
    assert!(!send(&mut world, stop.clone()).unwrap().should_shut_down);
    let handover = world.metadata().end_offset().0;
    let three = Heartbeat { want_fence: true, ..end(&world, 3, 0) };
    send(&mut world, three).unwrap();
    let all_but_one = end(&world, 2, handover - 1);
    send(&mut world, all_but_one).unwrap();
    assert!(!send(&mut world, stop.clone()).unwrap().should_shut_down);
    let two = end(&world, 2, handover);
    send(&mut world, two).unwrap();
    assert!(send(&mut world, stop).unwrap().should_shut_down);
}

#[test]
fn a_stop_waits_for_leaders_and_for_the_handover_if_one_is_known() {
    let stopping = BrokerView {
        state: BrokerState::ControlledShutdown,
        registration_offset: Offset(3),
        leads_any: false,
        controlled_shutdown_offset: Some(Offset(5)),
        lowest_active_end: Some(Offset(6)),
    };
    let fenced = BrokerView { state: BrokerState::Fenced, ..stopping };
    let beat = heartbeat(&three_brokers(&[]), 1);
    let known_to = |end| Heartbeat { metadata_end: Offset(end), ..beat.clone() };
    assert_eq!(next_state(&stopping, &beat), BrokerState::ShutdownNow);
    let leads = BrokerView { leads_any: true, ..stopping };
    assert_eq!(next_state(&leads, &beat), BrokerState::ControlledShutdown);
    let unseen = BrokerView { lowest_active_end: Some(Offset(5)), ..stopping };
    assert_eq!(next_state(&unseen, &beat), BrokerState::ControlledShutdown);
    let new_controller = BrokerView { controlled_shutdown_offset: None, ..unseen };
    assert_eq!(next_state(&new_controller, &beat), BrokerState::ShutdownNow);
    // A broker is caught up once it has read its own registration.
    assert_eq!(next_state(&fenced, &known_to(3)), BrokerState::Fenced);
    assert_eq!(next_state(&fenced, &known_to(4)), BrokerState::Unfenced);
}

#[test]
fn what_heartbeats_tell_of_resources_limits_new_topics() {
    let mut world = three_brokers(&[]);
    let resources = Resources {
        open_files_max: 16,
        disk: 1,
        free_bytes: u64::MAX,
        replica_bytes: 1,
        replicas: 0,
    };
    let tells = Heartbeat { resources: Some(resources), ..heartbeat(&world, 1) };
    send(&mut world, tells).unwrap();
    let refusal = create(&mut world, &[&[1], &[1], &[1], &[1]]).unwrap_err();
    assert_eq!(refusal.error, ErrorCode::PolicyViolation);
    for words in ["broker 1", "3 replicas", "has 0", "get 4 more"] {
        assert!(refusal.message.contains(words), "{words}: {}", refusal.message);
    }
    create(&mut world, &[&[1, 2], &[1, 2]]).expect("two of three, and brokers that tell nothing");
    let request = CreateTopics {
        topics: vec![NewTopic {
            name: "other".to_owned(),
            id: TopicId([8; 16]),
            partition_count: None,
            replication_factor: None,
            assignments: vec![(PartitionId(0), brokers(&[1])), (PartitionId(1), brokers(&[1]))],
            configs: vec![],
        }],
        validate_only: false,
    };
    let Response::CreateTopics(mut answers) = world.ask(Request::CreateTopics(request)) else {
        panic!()
    };
    let refusal = answers.remove(0).1.unwrap_err();
    assert!(refusal.message.contains("has 2 and would get 2 more"), "{}", refusal.message);
}

#[test]
fn an_unregistered_brokers_resources_limit_nobody() {
    let mut world = three_brokers(&[]);
    for (broker, free_bytes) in [(1, 0), (2, 1)] {
        let resources =
            Resources { open_files_max: 1024, disk: 1, free_bytes, replica_bytes: 1, replicas: 0 };
        let tells = Heartbeat { resources: Some(resources), ..heartbeat(&world, broker) };
        send(&mut world, tells).unwrap();
    }
    assert!(create(&mut world, &[&[2]]).is_err(), "1 sees that their disk is full");
    world.ask(Request::UnregisterBroker(BrokerId(1)));
    create(&mut world, &[&[2]]).expect("2 sees room for one");
}

#[test]
fn the_controller_looks_again_at_sessions_and_at_unclean_elections() {
    let check = SESSION_TIMEOUT / 8;
    for (interval, next) in
        [(Duration::from_millis(1), Duration::from_millis(1)), (check * 2, check)]
    {
        let settings = Settings { unclean_election_interval: interval, ..settings(Compat::Kip) };
        let mut world = World::of(settings, &[]);
        assert_eq!(world.controller.deadline(), world.now.plus(next));
        world.pass(check);
        world.tick();
        assert_eq!(world.controller.deadline(), world.now.plus(next));
    }
}

#[test]
fn by_default_partitions_are_recovered_by_their_logs_or_uncleanly_every_five_minutes() {
    let settings = Settings::new("cluster".to_owned(), Duration::from_secs(3600));
    assert!(settings.unclean_recovery_manager);
    let world = World::of(settings, &[]);
    assert_eq!(world.controller.deadline(), world.now.plus(Duration::from_secs(300)));
}
