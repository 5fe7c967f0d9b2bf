//! Tests which rules apply to a topic, given the topic's and the cluster's `compat` and the feature
//! level, and what changing these does to existing partitions.

use super::world::{World, brokers, directory, registered, settings};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::{
    ConfigResource, DirectoryId, ELR_FEATURE, METADATA_VERSION_FEATURE, PartitionRegistration,
    Record, topic_config,
};
use crate::kafka::types::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, PartitionId, TopicId, TopicPartition,
};

const KIP: TopicId = TopicId([1; 16]);
const SHIPPED: TopicId = TopicId([2; 16]);

fn reassign(world: &mut World, topic: TopicId, target: &[i32]) {
    let partition = PartitionName { topic: name(topic), partition: PartitionId(0) };
    let request = Reassignment { partition, target: Some(brokers(target)) };
    world.ask(Request::Reassign(vec![request]));
}

fn name(topic: TopicId) -> String {
    format!("t{}", topic.0[0])
}

fn set(resource: ConfigResource, key: &str, value: &str) -> Record {
    Record::Config { resource, name: key.to_owned(), value: Some(value.to_owned()) }
}

fn feature(name: &str, level: i16) -> Record {
    Record::FeatureLevel { name: name.to_owned(), level }
}

/// Creates a partition with replicas 1, 2 and 3, led by the first broker of `isr`.
fn partition(topic: TopicId, isr: &[i32], elr: &[i32], last_known_elr: &[i32]) -> Record {
    let replicas = brokers(&[1, 2, 3]);
    let partition = PartitionRegistration {
        isr: brokers(isr),
        elr: brokers(elr),
        last_known_elr: brokers(last_known_elr),
        leader: isr.first().copied().map(BrokerId),
        leader_epoch: LeaderEpoch(7),
        partition_epoch: PartitionEpoch(20),
        directories: replicas.iter().copied().map(directory).collect(),
        ..PartitionRegistration::created(&replicas)
    };
    Record::Partition(id(topic), partition)
}

fn id(topic: TopicId) -> TopicPartition {
    TopicPartition { topic, partition: PartitionId(0) }
}

/// Creates live brokers 1 to 4 and two topics with identical partitions. One topic has `compat =
/// kafka-4.2`.
fn two_topics(level: i16, isr: &[i32], elr: &[i32], last_known_elr: &[i32]) -> World {
    two_topics_of("2", level, isr, elr, last_known_elr)
}

fn two_topics_of(
    min_isr: &str,
    level: i16,
    isr: &[i32],
    elr: &[i32],
    last_known_elr: &[i32],
) -> World {
    let mut records = vec![feature(METADATA_VERSION_FEATURE, 27), feature(ELR_FEATURE, level)];
    records.extend((1..=4).map(|id| registered(BrokerId(id), false, false)));
    records.push(set(ConfigResource::Cluster, topic_config::MIN_ISR, min_isr));
    for topic in [KIP, SHIPPED] {
        records.push(Record::Topic { name: name(topic), id: topic });
        records.push(partition(topic, isr, elr, last_known_elr));
    }
    let shipped = ConfigResource::Topic(name(SHIPPED));
    records.push(set(shipped, topic_config::COMPAT, "kafka-4.2"));
    let settings = Settings { unclean_recovery_manager: true, ..settings(Compat::Kip) };
    World::of(settings, &records)
}

fn known(world: &World, topic: TopicId) -> &PartitionRegistration {
    world.metadata().partition(id(topic)).unwrap()
}

fn elrs(world: &World) -> [Vec<i32>; 2] {
    [KIP, SHIPPED].map(|topic| known(world, topic).elr.iter().map(|id| id.0).collect())
}

fn alter(world: &mut World, resource: ConfigResource, key: &str, value: Option<&str>) {
    let changes = vec![(key.to_owned(), value.map(str::to_owned))];
    let resources = vec![ResourceChanges { resource, changes }];
    let Response::AlterConfigs(outcomes) =
        world.ask(Request::AlterConfigs(AlterConfigs { resources, validate_only: false }))
    else {
        panic!()
    };
    assert_eq!(outcomes[0].1, Ok(()));
}

fn set_compat(world: &mut World, resource: ConfigResource, value: Option<&str>) {
    alter(world, resource, topic_config::COMPAT, value);
}

/// Two topics of one cluster differ in `compat`. Events that affect the ELR, such as a change of
/// min ISR or a reassignment, follow KIP-966 in one topic and Kafka 4.2 in the other.
#[test]
fn each_topic_follows_its_own_compat() {
    let mut world = two_topics(2, &[1], &[2], &[]);
    alter(&mut world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
    assert_eq!(elrs(&world), [vec![2], vec![]], "raised min ISR");

    let mut world = two_topics(2, &[1], &[2], &[]);
    world.ask(Request::UnregisterBroker(BrokerId(2)));
    assert_eq!(elrs(&world), [vec![], vec![2]], "unregistered");

    let mut world = two_topics(2, &[1], &[2], &[]);
    for topic in [KIP, SHIPPED] {
        let (broker, directory) = (BrokerId(1), DirectoryId([9; 16]));
        let epoch = world.epoch(broker);
        let assignment = DirectoryAssignment { broker, epoch, id: id(topic), directory };
        world.ask(Request::AssignDirectory(assignment));
    }
    assert_eq!(elrs(&world), [vec![2], vec![]], "directory assigned");

    let mut world = two_topics(2, &[1, 2, 3], &[], &[]);
    alter(&mut world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
    for topic in [KIP, SHIPPED] {
        reassign(&mut world, topic, &[1, 2]);
    }
    assert_eq!(elrs(&world), [vec![], vec![3]], "reassigned to fewer than min ISR");
}

/// A replica that restarted uncleanly enters the last known ELR. Once a reassignment removes it, it
/// must leave that list, because its log can no longer be recovered.
#[test]
fn a_removed_replica_is_no_last_known_member() {
    let mut world = two_topics(2, &[1, 2], &[], &[]);
    alter(&mut world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
    world.register(BrokerId(2), None, true);
    assert_eq!(known(&world, KIP).last_known_elr, brokers(&[2]));
    reassign(&mut world, KIP, &[1]);
    let after = known(&world, KIP);
    assert_eq!((&after.replicas, &after.last_known_elr), (&brokers(&[1]), &vec![]));
}

#[test]
fn the_rest_of_the_elr_outlives_an_election_that_reaches_min_isr_under_kafka_only() {
    let mut world = two_topics_of("1", 2, &[], &[2, 3], &[]);
    world.heartbeat(BrokerId(2), true, false);
    world.heartbeat(BrokerId(2), false, false);
    assert_eq!([KIP, SHIPPED].map(|topic| known(&world, topic).leader), [Some(BrokerId(2)); 2]);
    assert_eq!(elrs(&world), [vec![], vec![3]]);
}

#[test]
fn an_unregistered_isr_member_enters_the_elr_under_kafka_only() {
    let mut world = two_topics(2, &[1, 2], &[], &[]);
    world.ask(Request::UnregisterBroker(BrokerId(2)));
    assert_eq!(elrs(&world), [vec![], vec![2]]);
    assert!([KIP, SHIPPED].iter().all(|&topic| known(&world, topic).isr == brokers(&[1])));
}

/// Kafka 4.2 differs from KIP-966 in what the last known ELR holds and how a leader is elected from
/// it.
#[test]
fn kafka_topics_stay_at_level_1_where_the_cluster_is_at_level_2() {
    let mut world = two_topics(2, &[1], &[], &[]);
    assert!(matches!(world.register(BrokerId(1), None, true), Response::RegisterBroker(Ok(_))));
    assert_eq!(known(&world, KIP).last_known_elr, brokers(&[1]));
    assert_eq!(known(&world, SHIPPED).last_known_elr, brokers(&[1]));
    assert_eq!(world.controller.recovery_count(), 1, "logs are inspected of the KIP's topic only");
    world.heartbeat(BrokerId(1), false, false);
    assert_eq!(known(&world, SHIPPED).leader, Some(BrokerId(1)), "the last leader came back");
    assert_eq!(known(&world, KIP).leader, None);
    let name = PartitionName { topic: name(SHIPPED), partition: PartitionId(0) };
    let kind = ElectionKind::Designated(vec![BrokerId(2)]);
    let request = ElectLeaders { kind, partitions: Some(vec![name]) };
    let Response::ElectLeaders(outcomes) = world.ask(Request::ElectLeaders(request)) else {
        panic!()
    };
    let refusal = outcomes[0].1.as_ref().unwrap_err();
    assert_eq!(refusal.error, ErrorCode::InvalidRequest);
    assert!(refusal.message.contains("ackmark.compat = kafka-4.2"), "{}", refusal.message);
}

/// Unlike KIP-966, Kafka 4.2 does not compare logs in an election that
/// `unclean.leader.election.enable` allows.
#[test]
fn an_allowed_unclean_election_takes_any_replica_under_kafka_and_inspects_logs_under_the_kip() {
    let mut world = two_topics(2, &[1], &[], &[]);
    alter(&mut world, ConfigResource::Cluster, topic_config::UNCLEAN_ELECTION, Some("true"));
    world.heartbeat(BrokerId(1), true, false);
    assert_eq!(known(&world, SHIPPED).leader, Some(BrokerId(2)));
    assert_eq!(known(&world, KIP).leader, None);
    assert_eq!(world.controller.recovery_count(), 1);
}

#[test]
fn the_topics_compat_comes_before_the_clusters_and_that_before_the_controllers() {
    let raise = |world: &mut World| {
        alter(world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
        elrs(world)
    };
    let topic = |topic| ConfigResource::Topic(name(topic));
    let mut world = two_topics(1, &[1], &[2], &[]);
    set_compat(&mut world, ConfigResource::Cluster, Some("kafka-4.2"));
    set_compat(&mut world, topic(SHIPPED), Some("kip"));
    assert_eq!(raise(&mut world), [vec![], vec![2]]);

    let mut world = two_topics(1, &[1], &[2], &[]);
    set_compat(&mut world, topic(SHIPPED), None);
    assert_eq!(raise(&mut world), [vec![2], vec![2]]);

    let mut world = two_topics(1, &[1], &[2], &[]);
    set_compat(&mut world, ConfigResource::Cluster, Some("kafka-4.2"));
    set_compat(&mut world, topic(SHIPPED), None);
    assert_eq!(raise(&mut world), [const { Vec::<i32>::new() }; 2]);
    assert!(world.written.contains(&Record::ClearElr { topic: None }), "one record for all");
}

#[test]
fn a_topic_that_comes_under_the_kip_is_put_right_at_once() {
    let mut world = two_topics(2, &[1, 2, 3], &[], &[]);
    alter(&mut world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
    reassign(&mut world, SHIPPED, &[1, 2]);
    assert_eq!(known(&world, SHIPPED).elr, brokers(&[3]), "a foreign broker");
    set_compat(&mut world, ConfigResource::Topic(name(SHIPPED)), Some("kip"));
    assert_eq!(known(&world, SHIPPED).elr, []);
}

#[test]
fn below_min_isr_a_topic_that_comes_under_the_kip_loses_the_foreign_members_of_its_elr_alone() {
    for resource in [ConfigResource::Topic(name(SHIPPED)), ConfigResource::Cluster] {
        let mut world = two_topics(2, &[1, 2, 3], &[], &[]);
        set_compat(&mut world, ConfigResource::Cluster, Some("kafka-4.2"));
        set_compat(&mut world, ConfigResource::Topic(name(SHIPPED)), None);
        alter(&mut world, ConfigResource::Cluster, topic_config::MIN_ISR, Some("3"));
        reassign(&mut world, SHIPPED, &[1, 2]);
        world.heartbeat(BrokerId(2), true, false);
        assert_eq!(known(&world, SHIPPED).elr, brokers(&[3, 2]));
        set_compat(&mut world, resource, Some("kip"));
        assert_eq!(known(&world, SHIPPED).elr, brokers(&[2]));
    }
}

/// With `compat = kafka-4.2`, setting `min.insync.replicas` on one topic clears that topic's ELRs,
/// and not those of other topics.
#[test]
fn a_min_isr_written_for_one_topic_leaves_the_elr_of_others() {
    let mut world = two_topics(1, &[1], &[2], &[]);
    set_compat(&mut world, ConfigResource::Cluster, Some("kafka-4.2"));
    alter(&mut world, ConfigResource::Topic(name(SHIPPED)), topic_config::MIN_ISR, Some("3"));
    assert_eq!(elrs(&world), [vec![2], vec![]]);
}

#[test]
fn a_topic_that_comes_under_the_kip_is_recovered_from_its_logs() {
    let mut world = two_topics(2, &[], &[], &[]);
    assert_eq!(world.controller.recovery_count(), 1);
    set_compat(&mut world, ConfigResource::Topic(name(SHIPPED)), None);
    assert_eq!(world.controller.recovery_count(), 2);
}

#[test]
fn a_new_log_starts_with_the_compat_the_controller_was_given() {
    let start = |compat| {
        let mut settings = settings(compat);
        settings.compat = compat;
        settings.elr_level = 1;
        let (mut out, now) = (Vec::new(), crate::kafka::types::MonotonicTime(1));
        let metadata = crate::kafka::protocol::metadata::ClusterMetadata::default();
        Controller::start(settings, metadata, Offset(0), now, &mut out)
    };
    let config = |controller: &Controller| controller.metadata().topic_config("t").compat;
    assert_eq!(config(&start(Compat::Kip)), None);
    assert_eq!(config(&start(Compat::Kafka42)), Some(Compat::Kafka42));
    let mut world = World::of(settings(Compat::Kip), &[]);
    world.controller = start(Compat::Kafka42);
    let update = UpdateFeatures::single(ELR_FEATURE, 1, 2);
    let mut out = Vec::new();
    let input = Input::Request { request: RequestId(1), body: Request::UpdateFeatures(update) };
    let end = world.controller.metadata().end_offset();
    world.controller.step(world.now, input, &mut out);
    world.controller.step(world.now, Input::Committed { end }, &mut out);
    let Some(Output::Respond { response: Response::UpdateFeatures(Err(refusal)), .. }) = out.pop()
    else {
        panic!("{out:?}")
    };
    let words = "feature eligible.leader.replicas.version = 2: must be 0 to 1 under \
                 ackmark.compat = kafka-4.2";
    assert_eq!((refusal.error, refusal.message.as_str()), (ErrorCode::InvalidUpdateVersion, words));
}

/// Once the ISR reaches min ISR, both the ELR and the last known ELR are empty (spec/kip966.md 2.7
/// and 2.5 step 2).
#[test]
fn lowering_min_isr_forgets_lost_members_too() {
    for (isr, min_isr, forgotten) in [(&[1][..], "1", true), (&[1], "2", false), (&[], "1", false)]
    {
        let mut world = two_topics(2, isr, &[], &[2, 3]);
        let epoch = known(&world, KIP).partition_epoch;
        let resource = ConfigResource::Topic(name(KIP));
        alter(&mut world, resource, topic_config::MIN_ISR, Some(min_isr));
        let after = known(&world, KIP);
        assert_eq!(after.last_known_elr.is_empty(), forgotten, "{isr:?} {min_isr}");
        // The partition epoch is bumped exactly once, and only if min ISR changed.
        let is_other = min_isr != "2";
        assert_eq!(after.partition_epoch.0 - epoch.0, i32::from(is_other), "{isr:?} {min_isr}");
    }
}

fn set_level(world: &mut World, level: i16) {
    let known = world.metadata().feature(ELR_FEATURE);
    let update = UpdateFeatures::single(ELR_FEATURE, known, level);
    let answer = world.ask(Request::UpdateFeatures(update));
    assert!(matches!(answer, Response::UpdateFeatures(Ok(_))), "{answer:?}");
}

/// The last known ELR means different things at ELR feature levels 1 and 2, so it is cleared when
/// the feature level changes.
#[test]
fn a_list_of_last_known_members_is_not_read_under_other_rules() {
    let mut world = two_topics(1, &[1], &[2], &[3]);
    set_level(&mut world, 2);
    assert_eq!((elrs(&world), &known(&world, KIP).last_known_elr), ([vec![2], vec![2]], &vec![]));

    let mut world = two_topics(2, &[1], &[2], &[3]);
    for (topic, other) in [(KIP, "kafka-4.2"), (SHIPPED, "kip")] {
        set_compat(&mut world, ConfigResource::Topic(name(topic)), Some(other));
        assert_eq!(known(&world, topic).last_known_elr, [], "to {other}");
    }
}

#[test]
fn at_level_0_the_elr_becomes_the_isr_where_that_is_empty_and_nothing_else_is_kept() {
    let mut world = two_topics(2, &[], &[2], &[3]);
    set_level(&mut world, 0);
    let after = known(&world, KIP);
    assert_eq!((&after.isr, &after.elr), (&brokers(&[2]), &vec![]));
    assert_eq!(after.last_known_elr, []);
}

/// ELR feature level 0 does not maintain the last known ELR, so its members may lack later records.
/// An upgrade to level 1 therefore empties it.
#[test]
fn a_list_from_level_0_names_nobody_at_level_1() {
    let mut world = two_topics(0, &[1], &[], &[3]);
    set_level(&mut world, 1);
    assert_eq!(known(&world, KIP).last_known_elr, []);
}

/// With `compat = kafka-4.2`, an ELR can remain after the ELR feature is turned off (level 0). A
/// member that then registers after an unclean shutdown stays in it.
#[test]
fn an_elr_that_is_left_at_level_0_is_not_looked_at_by_registrations() {
    let mut world = two_topics(0, &[1], &[2], &[]);
    world.register(BrokerId(2), None, true);
    assert_eq!(known(&world, SHIPPED).elr, brokers(&[2]));
}
