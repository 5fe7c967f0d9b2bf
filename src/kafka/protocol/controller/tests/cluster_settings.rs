//! Feature, configuration and topic requests: what is rejected and what is written.

use super::world::{World, brokers, registered, settings};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::{
    ConfigResource, ELR_FEATURE, METADATA_VERSION, METADATA_VERSION_FEATURE, Record, topic_config,
};
use crate::kafka::types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, PartitionId, TopicId};

fn three_brokers() -> World {
    let records: Vec<Record> = (1..=3).map(|id| registered(BrokerId(id), false, false)).collect();
    World::of(settings(Compat::Kip), &records)
}

fn topic(name: &str) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        id: TopicId([9; 16]),
        partition_count: None,
        replication_factor: None,
        assignments: vec![(PartitionId(0), brokers(&[1, 2]))],
        configs: vec![],
    }
}

fn create(world: &mut World, topics: Vec<NewTopic>, validate_only: bool) -> Vec<Option<ErrorCode>> {
    match world.ask(Request::CreateTopics(CreateTopics { topics, validate_only })) {
        Response::CreateTopics(answers) => answers
            .into_iter()
            .map(|(_, answer)| answer.err().map(|refusal| refusal.error))
            .collect(),
        other => panic!("{other:?}"),
    }
}

fn alter(world: &mut World, resources: &[ConfigResource], validate_only: bool) -> Vec<ErrorCode> {
    let resources = resources.iter().map(|resource| ResourceChanges {
        resource: resource.clone(),
        changes: vec![(topic_config::MIN_ISR.to_owned(), Some("2".to_owned()))],
    });
    let request = AlterConfigs { resources: resources.collect(), validate_only };
    match world.ask(Request::AlterConfigs(request)) {
        Response::AlterConfigs(answers) => {
            answers.into_iter().filter_map(|(_, answer)| answer.err()).map(|r| r.error).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn update(world: &mut World, name: &str, level: i16) -> Option<ErrorCode> {
    let known = world.metadata().feature(name);
    let update = UpdateFeatures::single(name, known, level);
    match world.ask(Request::UpdateFeatures(update)) {
        Response::UpdateFeatures(outcome) => outcome.err().map(|refusal| refusal.error),
        other => panic!("{other:?}"),
    }
}

fn cluster_min_isr(world: &World) -> Option<&str> {
    world.metadata().config(&ConfigResource::Cluster, topic_config::MIN_ISR)
}

#[test]
fn a_new_log_begins_with_features_and_with_elr_with_a_min_isr() {
    for (elr_level, min_isr) in [(0, None), (1, Some("1")), (2, Some("1"))] {
        let world = World::of(Settings { elr_level, ..settings(Compat::Kip) }, &[]);
        assert_eq!(world.metadata().feature(METADATA_VERSION_FEATURE), METADATA_VERSION);
        assert_eq!(world.metadata().feature(ELR_FEATURE), elr_level);
        assert_eq!(cluster_min_isr(&world), min_isr);
        let features = if elr_level == 0 { 1 } else { 3 };
        assert_eq!(world.written.len(), features, "nothing else: {:?}", world.written);
    }
}

#[test]
fn only_the_elr_feature_changes_within_its_levels_and_as_every_broker_supports() {
    let mut world = three_brokers();
    for (name, level) in [("other", 1), (METADATA_VERSION_FEATURE, 1), (ELR_FEATURE, 3)] {
        let refused = Some(ErrorCode::InvalidUpdateVersion);
        assert_eq!(update(&mut world, name, level), refused, "{name}");
    }
    assert_eq!(update(&mut world, ELR_FEATURE, -1), Some(ErrorCode::InvalidUpdateVersion));
    let mut limited = registered(BrokerId(4), false, false);
    if let Record::RegisterBroker(register) = &mut limited {
        register.features.retain(|feature| feature.name != ELR_FEATURE);
    }
    let mut with_limited =
        World::of(Settings { elr_level: 0, ..settings(Compat::Kip) }, &[limited]);
    let refused = Some(ErrorCode::InvalidUpdateVersion);
    assert_eq!(update(&mut with_limited, ELR_FEATURE, 1), refused);
}

#[test]
fn elr_needs_a_min_isr_in_the_log_and_gets_one() {
    let mut world = World::of(Settings { elr_level: 0, ..settings(Compat::Kip) }, &[]);
    assert_eq!(update(&mut world, ELR_FEATURE, 0), None);
    assert_eq!(update(&mut world, METADATA_VERSION_FEATURE, METADATA_VERSION), None);
    assert_eq!(cluster_min_isr(&world), None);
    assert_eq!(update(&mut world, ELR_FEATURE, 1), None);
    assert_eq!(cluster_min_isr(&world), Some("1"));
    world.written.clear();
    assert_eq!(update(&mut world, ELR_FEATURE, 1), None);
    assert_eq!(world.written, [], "nothing changes");
}

#[test]
fn kafka_limits_the_level_of_the_elr_alone() {
    let settings = Settings { compat: Compat::Kafka42, elr_level: 1, ..settings(Compat::Kafka42) };
    let mut world = World::of(settings, &[]);
    assert_eq!(update(&mut world, METADATA_VERSION_FEATURE, METADATA_VERSION), None);
    assert_eq!(update(&mut world, ELR_FEATURE, 2), Some(ErrorCode::InvalidUpdateVersion));
}

#[test]
fn of_the_clusters_values_only_min_isr_must_stay_and_only_with_elr() {
    for (elr_level, key, is_allowed) in [
        (2, topic_config::MIN_ISR, false),
        (2, topic_config::COMPAT, true),
        (0, topic_config::MIN_ISR, true),
    ] {
        let mut world = World::of(Settings { elr_level, ..settings(Compat::Kip) }, &[]);
        let changes = vec![(key.to_owned(), None)];
        let resources = vec![ResourceChanges { resource: ConfigResource::Cluster, changes }];
        let request = AlterConfigs { resources, validate_only: true };
        let Response::AlterConfigs(answers) = world.ask(Request::AlterConfigs(request)) else {
            panic!()
        };
        assert_eq!(answers[0].1.is_ok(), is_allowed, "level {elr_level}: {key}");
    }
}

#[test]
fn a_resource_is_altered_once_per_request_and_not_at_all_if_only_asked() {
    let mut world = three_brokers();
    create(
        &mut world,
        vec![topic("one"), NewTopic { id: TopicId([8; 16]), ..topic("two") }],
        false,
    );
    let [one, two] = ["one", "two"].map(|name| ConfigResource::Topic(name.to_owned()));
    world.written.clear();
    let twice = [ErrorCode::InvalidRequest; 2];
    assert_eq!(alter(&mut world, &[one.clone(), one.clone()], false), twice);
    assert_eq!(alter(&mut world, &[one.clone(), two.clone()], true), []);
    assert_eq!(world.written, []);
    assert_eq!(alter(&mut world, &[one.clone(), two], false), []);
    assert!(!world.written.is_empty());
    world.written.clear();
    assert_eq!(alter(&mut world, &[one], false), []);
    assert_eq!(world.written, [], "the topic has that value");
}

#[test]
fn a_topic_is_created_once_per_request_and_not_at_all_if_only_asked() {
    let mut world = three_brokers();
    world.written.clear();
    let twice = [Some(ErrorCode::InvalidRequest); 2];
    assert_eq!(create(&mut world, vec![topic("one"), topic("one")], false), twice);
    assert_eq!(create(&mut world, vec![topic("one"), topic("two")], true), [None; 2]);
    let factor = NewTopic { replication_factor: Some(2), ..topic("one") };
    assert_eq!(create(&mut world, vec![factor], false), [Some(ErrorCode::InvalidRequest)]);
    assert_eq!(world.written, []);
}

#[test]
fn who_names_something_twice_is_told_so() {
    let mut world = three_brokers();
    let topics = vec![topic("one"), topic("one")];
    let request = Request::CreateTopics(CreateTopics { topics, validate_only: true });
    let Response::CreateTopics(topics) = world.ask(request) else { panic!() };
    let message = topics[1].1.as_ref().unwrap_err().message.as_str();
    assert_eq!(message, "the request names this topic twice");
    let cluster = || ResourceChanges { resource: ConfigResource::Cluster, changes: vec![] };
    let resources = vec![cluster(), cluster()];
    let request = Request::AlterConfigs(AlterConfigs { resources, validate_only: true });
    let Response::AlterConfigs(resources) = world.ask(request) else { panic!() };
    let message = resources[1].1.as_ref().unwrap_err().message.as_str();
    assert_eq!(message, "the request names this resource twice");
}

#[test]
fn a_new_topic_has_its_configuration_and_its_partitions_their_first_epochs() {
    let mut world = three_brokers();
    let configs = vec![(topic_config::MIN_ISR.to_owned(), Some("2".to_owned()))];
    create(&mut world, vec![NewTopic { configs, ..topic("one") }], false);
    let resource = ConfigResource::Topic("one".to_owned());
    assert_eq!(world.metadata().config(&resource, topic_config::MIN_ISR), Some("2"));
    let (_, partition) = world.metadata().partitions().next().expect("one partition");
    assert_eq!(partition.leader_epoch, LeaderEpoch(0));
    assert_eq!(partition.partition_epoch, PartitionEpoch(0));
    assert!(!partition.recovering);
}

#[test]
fn names_of_topics_are_file_names() {
    let mut world = three_brokers();
    let longest = "x".repeat(249);
    let too_long = "x".repeat(250);
    for name in ["", ".", "..", "a/b", "a b", "\u{e4}", too_long.as_str()] {
        let refused = [Some(ErrorCode::InvalidTopic)];
        assert_eq!(create(&mut world, vec![topic(name)], true), refused, "{name:?}");
    }
    for name in ["a.b_c-1", "...", longest.as_str()] {
        assert_eq!(create(&mut world, vec![topic(name)], true), [None], "{name:?}");
    }
}

#[test]
fn who_is_not_registered_cannot_be_unregistered() {
    let mut world = three_brokers();
    let answer = world.ask(Request::UnregisterBroker(BrokerId(9)));
    let unknown = Err(ErrorCode::BrokerIdNotRegistered);
    assert_eq!(answer, Response::UnregisterBroker(unknown));
}
