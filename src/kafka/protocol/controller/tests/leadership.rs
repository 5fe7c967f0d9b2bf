//! Tests of ISR proposals, elections, reassignments and directory assignments: which requests are
//! rejected, with which error, and the resulting state.

use super::world::{
    TOPIC, World, brokers, directory, partition_id, partition_name, registered, settings,
};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::{
    ConfigResource, DirectoryId, ELR_FEATURE, METADATA_VERSION_FEATURE, PartitionRegistration,
    Record, topic_config,
};
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, PartitionId, TopicId,
    TopicPartition,
};

/// Creates a partition with replicas 1, 2 and 3, led by the first broker of `isr`.
fn partition(isr: &[i32]) -> PartitionRegistration {
    let replicas = brokers(&[1, 2, 3]);
    PartitionRegistration {
        isr: brokers(isr),
        leader: isr.first().copied().map(BrokerId),
        leader_epoch: LeaderEpoch(7),
        partition_epoch: PartitionEpoch(20),
        directories: replicas.iter().copied().map(directory).collect(),
        ..PartitionRegistration::created(&replicas)
    }
}

/// Creates a cluster of brokers 1 to 4, of which those in `fenced` are not active.
fn world(level: i16, manager: bool, fenced: &[i32], partitions: &[PartitionRegistration]) -> World {
    let settings = Settings { unclean_recovery_manager: manager, ..settings(Compat::Kip) };
    world_of(settings, level, fenced, partitions)
}

fn world_of(
    settings: Settings,
    level: i16,
    fenced: &[i32],
    partitions: &[PartitionRegistration],
) -> World {
    let feature = |name: &str, level| Record::FeatureLevel { name: name.to_owned(), level };
    let mut records = vec![feature(METADATA_VERSION_FEATURE, 27), feature(ELR_FEATURE, level)];
    records.extend((1..=4).map(|id| registered(BrokerId(id), fenced.contains(&id), false)));
    records.push(Record::Config {
        resource: ConfigResource::Cluster,
        name: topic_config::MIN_ISR.to_owned(),
        value: Some("2".to_owned()),
    });
    records.push(Record::Topic { name: "topic".to_owned(), id: TOPIC });
    let partitions = (0..).zip(partitions.iter().cloned());
    records.extend(partitions.map(|(index, state)| Record::Partition(partition_id(index), state)));
    World::of(settings, &records)
}

fn propose(
    world: &mut World,
    id: TopicPartition,
    isr: &[i32],
    recovering: bool,
) -> Result<Vec<BrokerId>, ErrorCode> {
    let known = world.metadata().partition(id);
    let proposal = IsrProposal {
        leader_epoch: known.map_or(LeaderEpoch(0), |known| known.leader_epoch),
        partition_epoch: known.map_or(PartitionEpoch(0), |known| known.partition_epoch),
        isr: brokers(isr).into_iter().map(|member| (member, None)).collect(),
        recovering,
    };
    let broker = BrokerId(1);
    let proposals = vec![(id, proposal)];
    let request = AlterPartition { broker, epoch: world.epoch(broker), proposals };
    match world.ask(Request::AlterPartition(request)) {
        Response::AlterPartition(outcomes) => {
            outcomes.unwrap().remove(0).1.map(|altered| altered.committed.isr)
        }
        other => panic!("{other:?}"),
    }
}

/// The result of an election.
type Outcome = Result<(), (ErrorCode, String)>;

fn elect(world: &mut World, kind: ElectionKind, partitions: Option<&[i32]>) -> Vec<(i32, Outcome)> {
    let partitions =
        partitions.map(|indices| indices.iter().copied().map(partition_name).collect());
    match world.ask(Request::ElectLeaders(ElectLeaders { kind, partitions })) {
        Response::ElectLeaders(outcomes) => {
            let outcome = |(name, outcome): (PartitionName, Result<(), Refusal>)| {
                (name.partition.0, outcome.map_err(|refusal| (refusal.error, refusal.message)))
            };
            outcomes.into_iter().map(outcome).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn reassign(world: &mut World, index: i32, target: &[i32]) -> Result<(), Refusal> {
    reassign_or_cancel(world, index, Some(brokers(target)))
}

fn reassign_or_cancel(
    world: &mut World,
    index: i32,
    target: Option<Vec<BrokerId>>,
) -> Result<(), Refusal> {
    let request = Reassignment { partition: partition_name(index), target };
    match world.ask(Request::Reassign(vec![request])) {
        Response::Reassign(mut outcomes) => {
            let (name, outcome) = outcomes.remove(0);
            assert_eq!((name, outcomes.len()), (partition_name(index), 0));
            outcome
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_move_that_is_taken_back_leaves_the_replicas_as_they_were() {
    let mut world = world(2, false, &[], &[partition(&[1, 2, 3])]);
    let cancel = |world: &mut World, index| {
        reassign_or_cancel(world, index, None).map_err(|refusal| refusal.error)
    };
    assert_eq!(cancel(&mut world, 0), Err(ErrorCode::NoReassignmentInProgress));
    assert_eq!(reassign(&mut world, 0, &[4, 1]), Ok(()));
    assert_eq!(world.partition(0).adding, brokers(&[4]), "4 has to catch up first");
    assert_eq!(cancel(&mut world, 0), Ok(()));
    let partition = world.partition(0);
    let sorted = |mut ids: Vec<BrokerId>| {
        ids.sort();
        ids
    };
    assert_eq!(sorted(partition.replicas.clone()), brokers(&[1, 2, 3]));
    assert_eq!((partition.adding.len(), partition.removing.len()), (0, 0));
    assert_eq!(cancel(&mut world, 7), Err(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn a_proposal_for_what_is_not_there_says_which_part_is_not() {
    let mut world = world(2, false, &[], &[partition(&[1, 2, 3])]);
    let elsewhere = TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(0) };
    assert_eq!(propose(&mut world, elsewhere, &[1], false), Err(ErrorCode::UnknownTopicId));
    let beyond = Err(ErrorCode::UnknownTopicOrPartition);
    assert_eq!(propose(&mut world, partition_id(5), &[1], false), beyond);
}

#[test]
fn a_proposal_names_each_member_once() {
    for isr in [&[1, 1][..], &[1, 2, 2], &[1, 2, 1]] {
        let mut world = world(2, false, &[], &[partition(&[1, 2, 3])]);
        let refused = Err(ErrorCode::InvalidRequest);
        assert_eq!(propose(&mut world, partition_id(0), isr, false), refused, "{isr:?}");
        assert_eq!(world.partition(0).isr, brokers(&[1, 2, 3]));
    }
}

/// An ISR proposal whose leader recovery state is RECOVERING is accepted only if it has a single
/// member and the partition is already recovering.
#[test]
fn a_proposal_that_recovers_has_one_member() {
    let invalid = Err(ErrorCode::InvalidRequest);
    let rows = [
        (true, &[1][..], Ok(brokers(&[1]))),
        (true, &[1, 2], invalid.clone()),
        (false, &[1], invalid),
    ];
    for (recovering, isr, expected) in rows {
        let recovered = PartitionRegistration { recovering, ..partition(&[1]) };
        let mut world = world(2, false, &[], &[recovered]);
        assert_eq!(propose(&mut world, partition_id(0), isr, true), expected, "{isr:?}");
    }
}

#[test]
fn an_election_of_all_answers_for_those_that_needed_one() {
    let mut world = world(2, false, &[], &[partition(&[2, 1, 3]), partition(&[1, 2, 3])]);
    assert_eq!(elect(&mut world, ElectionKind::Preferred, None), [(0, Ok(()))]);
    assert_eq!(world.partition(0).leader, Some(BrokerId(1)));
    let outcomes = elect(&mut world, ElectionKind::Preferred, Some(&[1, 5]));
    let refusals: Vec<_> =
        outcomes.into_iter().map(|(index, outcome)| (index, outcome.unwrap_err())).collect();
    let needless = "the preferred replica 1 leads already".to_owned();
    let unknown = "the partition does not exist".to_owned();
    let expected = [
        (1, (ErrorCode::ElectionNotNeeded, needless)),
        (5, (ErrorCode::UnknownTopicOrPartition, unknown)),
    ];
    assert_eq!(refusals, expected);
}

#[test]
fn an_election_that_was_needed_and_came_to_nothing_says_why() {
    let led = partition(&[2]);
    let leaderless = PartitionRegistration { leader: None, ..partition(&[]) };
    for (kind, fenced, state, error, words) in [
        (
            ElectionKind::Preferred,
            &[1][..],
            led,
            ErrorCode::PreferredLeaderNotAvailable,
            "the preferred replica is not in the ISR, or its broker is not active",
        ),
        (
            ElectionKind::Unclean,
            &[1, 2, 3],
            leaderless,
            ErrorCode::EligibleLeadersNotAvailable,
            "no replica is on an active broker",
        ),
    ] {
        let mut world = world(2, false, fenced, &[state]);
        let refused = (0, Err((error, words.to_owned())));
        assert_eq!(elect(&mut world, kind, None), [refused]);
    }
}

#[test]
fn only_an_active_replica_is_elected_by_name() {
    let leaderless = || PartitionRegistration { leader: None, ..partition(&[]) };
    let refused = |error, words: &str| Err((error, words.to_owned()));
    for (named, expected) in [
        (
            vec![BrokerId(4)],
            refused(ErrorCode::InvalidRequest, "broker 4 has no replica of the partition"),
        ),
        (
            vec![BrokerId(3)],
            refused(ErrorCode::EligibleLeadersNotAvailable, "broker 3 is not active"),
        ),
        (vec![], refused(ErrorCode::InvalidRequest, "no leader is named for the partition")),
        (vec![BrokerId(2)], Ok(())),
    ] {
        let mut world = world(2, true, &[3], &[leaderless()]);
        let kind = ElectionKind::Designated(named.clone());
        let (_, outcome) = elect(&mut world, kind, Some(&[0])).remove(0);
        assert_eq!(outcome, expected, "{named:?}");
        let leader = if expected.is_ok() { Some(BrokerId(2)) } else { None };
        assert_eq!(world.partition(0).leader, leader, "{named:?}");
    }
}

#[test]
fn without_the_recovery_manager_an_election_by_name_says_why_there_is_none() {
    for (level, words) in [(1, "version is 1, must be 2"), (2, "it is turned off")] {
        let mut world = world(level, false, &[], &[partition(&[])]);
        let kind = ElectionKind::Designated(vec![BrokerId(2)]);
        let (_, outcome) = elect(&mut world, kind, Some(&[0])).remove(0);
        let (error, message) = outcome.unwrap_err();
        assert_eq!(error, ErrorCode::InvalidRequest);
        assert!(message.contains(words), "{message}");
    }
}

/// The last known leader never takes precedence over the ISR, and must be a live replica.
#[test]
fn the_last_known_leader_is_elected_only_where_nobody_else_may_be_and_if_it_is_a_live_replica() {
    for (isr, remembered, leader) in
        [(&[][..], 2, Some(BrokerId(2))), (&[], 3, None), (&[], 4, None), (&[3], 2, None)]
    {
        let state = PartitionRegistration {
            leader: None,
            last_known_elr: brokers(&[remembered]),
            ..partition(isr)
        };
        let mut world = world(1, false, &[1, 3], &[state]);
        world.heartbeat(BrokerId(1), false, false);
        assert_eq!(world.partition(0).leader, leader, "ISR {isr:?}, remembered {remembered}");
    }
}

#[test]
fn a_reassignment_is_refused_where_it_cannot_end() {
    let mut world = world(2, false, &[], &[partition(&[1, 2, 3])]);
    let unknown = Refusal::new(ErrorCode::UnknownTopicOrPartition, "the partition does not exist");
    assert_eq!(reassign(&mut world, 5, &[1, 2]), Err(unknown));
    for target in [&[][..], &[1, 1], &[1, 9]] {
        let refusal = reassign(&mut world, 0, target).unwrap_err();
        assert_eq!(refusal.error, ErrorCode::InvalidReplicaAssignment, "{target:?}");
    }
    assert_eq!(world.partition(0).replicas, brokers(&[1, 2, 3]));
}

#[test]
fn a_reassignment_takes_the_directories_along() {
    let mut world = world(2, false, &[], &[partition(&[1, 2, 3])]);
    let [one, two, three] = [1, 2, 3].map(|id| directory(BrokerId(id)));
    let new = DirectoryId::UNASSIGNED;
    // Sending the reassignment a second time leaves its lists of adding and removing replicas
    // unchanged.
    for _ in 0..2 {
        assert_eq!(reassign(&mut world, 0, &[4, 2, 1]), Ok(()));
        let partition = world.partition(0);
        assert_eq!(partition.replicas, brokers(&[4, 2, 1, 3]));
        assert_eq!(partition.directories, [new, two, one, three]);
        assert_eq!((&partition.adding, &partition.removing), (&brokers(&[4]), &brokers(&[3])));
    }
    propose(&mut world, partition_id(0), &[1, 2, 3, 4], false).unwrap();
    let partition = world.partition(0);
    assert_eq!(partition.replicas, brokers(&[4, 2, 1]));
    assert_eq!(partition.directories, [new, two, one]);
    assert!(partition.adding.is_empty() && partition.removing.is_empty());
}

#[test]
fn a_reassignment_to_the_same_replicas_writes_nothing() {
    for directories in [partition(&[]).directories, vec![]] {
        let state = PartitionRegistration { directories, ..partition(&[1, 2, 3]) };
        let mut world = world(2, false, &[], &[state]);
        world.written.clear();
        assert_eq!(reassign(&mut world, 0, &[1, 2, 3]), Ok(()));
        assert_eq!(world.written, []);
    }
}

#[test]
fn a_directory_is_assigned_by_the_replica_that_has_it() {
    let (chosen, none) = (DirectoryId([55; 16]), DirectoryId::UNASSIGNED);
    let unplaced = PartitionRegistration { directories: vec![], ..partition(&[1, 2, 3]) };
    let mut world = world(2, false, &[], &[unplaced]);
    let mut assign = |broker: i32, epoch: i64, index: i32| {
        let (broker, epoch) = (BrokerId(broker), BrokerEpoch(epoch));
        let request =
            DirectoryAssignment { broker, epoch, id: partition_id(index), directory: chosen };
        match world.ask(Request::AssignDirectory(request)) {
            Response::AssignDirectory(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(assign(2, 101, 0), Err(ErrorCode::StaleBrokerEpoch));
    assert_eq!(assign(2, 102, 5), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(assign(4, 104, 0), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(assign(2, 102, 0), Ok(()));
    assert_eq!(world.partition(0).directories, [none, chosen, none]);
}

/// At ELR feature level 0, electing a leader empties the last known ELR. The leader writes records
/// that those replicas lack, and nothing else would clear the list at that level.
#[test]
fn a_leader_at_level_0_ends_the_memory_of_lost_members() {
    let state =
        PartitionRegistration { leader: None, last_known_elr: brokers(&[3]), ..partition(&[2]) };
    let mut world = world(0, false, &[2], &[state]);
    world.heartbeat(BrokerId(2), false, false);
    let partition = world.partition(0);
    assert_eq!((partition.leader, &partition.isr), (Some(BrokerId(2)), &brokers(&[2])));
    assert_eq!(partition.last_known_elr, []);
}

#[test]
fn assigning_a_directory_at_level_0_elects_no_last_known_leader() {
    let state =
        PartitionRegistration { leader: None, last_known_elr: brokers(&[3]), ..partition(&[]) };
    let mut world = world(0, false, &[], &[state]);
    let (broker, epoch) = (BrokerId(1), BrokerEpoch(101));
    let (id, directory) = (partition_id(0), DirectoryId([55; 16]));
    let request = DirectoryAssignment { broker, epoch, id, directory };
    assert_eq!(world.ask(Request::AssignDirectory(request)), Response::AssignDirectory(Ok(())));
    assert_eq!(world.partition(0).directories[0], directory);
    assert_eq!(world.partition(0).leader, None);
}

/// Before metadata.version 3.6-IV0, Kafka bumped the leader epoch whenever the ISR lost a member,
/// so that followers would notice (conformance vector C48).
#[test]
fn an_isr_that_loses_a_member_raises_the_leader_epoch_where_that_is_asked_for() {
    for (isr, proposed, raised) in [
        (&[1, 2, 3][..], &[1, 2][..], 1),
        (&[1, 2], &[1, 3], 1),
        (&[1, 2], &[1, 2, 3], 0),
        (&[1, 2], &[1, 2], 0),
    ] {
        for is_asked_for in [true, false] {
            let quirks =
                Quirks { isr_shrink_raises_leader_epoch: is_asked_for, ..Quirks::of(Compat::Kip) };
            let settings = Settings { quirks, ..settings(Compat::Kip) };
            let mut world = world_of(settings, 2, &[], &[partition(isr)]);
            propose(&mut world, partition_id(0), proposed, false).unwrap();
            let epoch = 7 + if is_asked_for { raised } else { 0 };
            let case = format!("{isr:?} to {proposed:?}, asked for: {is_asked_for}");
            assert_eq!(world.partition(0).leader_epoch, LeaderEpoch(epoch), "{case}");
        }
    }
}

fn set_default(world: &mut World, key: &str, value: &str) {
    let changes = vec![(key.to_owned(), Some(value.to_owned()))];
    let resources = vec![ResourceChanges { resource: ConfigResource::Cluster, changes }];
    world.ask(Request::AlterConfigs(AlterConfigs { resources, validate_only: false }));
}

#[test]
fn each_partition_caps_min_isr_by_its_own_replicas() {
    for compat in [Compat::Kip, Compat::Kafka42] {
        let partitions = [partition(&[1, 2, 3]), partition(&[1, 2])];
        let mut world = world_of(settings(compat), 1, &[], &partitions);
        reassign(&mut world, 0, &[2]).unwrap();
        propose(&mut world, partition_id(1), &[1], false).unwrap();
        assert_eq!(world.partition(1).elr, brokers(&[2]));
        set_default(&mut world, topic_config::ISR_EXPAND, "kafka");
        assert_eq!(world.partition(1).elr, brokers(&[2]), "after a change of settings");
    }
}

#[test]
fn a_reassignment_waits_for_a_replica_that_stays_only_where_copies_would_be_lost() {
    for (min_isr, target, completes) in [
        ("2", &[1, 2, 4][..], true),
        ("2", &[1, 2, 3, 4], true),
        ("4", &[1, 2, 3, 4], true),
        ("3", &[1, 2, 4], false),
        ("1", &[2, 4], false),
    ] {
        let mut world = world(2, false, &[2], &[partition(&[1, 3])]);
        set_default(&mut world, topic_config::MIN_ISR, min_isr);
        reassign(&mut world, 0, target).unwrap();
        assert_eq!(world.partition(0).adding, brokers(&[4]));
        propose(&mut world, partition_id(0), &[1, 3, 4], false).unwrap();
        assert_eq!(world.partition(0).adding.is_empty(), completes, "{min_isr}, {target:?}");
    }
}

#[test]
fn a_cancellation_restores_replicas_that_are_down_also_after_a_change_of_target() {
    for targets in [&[&[1, 2, 4][..]][..], &[&[1, 2, 4], &[1, 3]]] {
        let mut world = world(2, false, &[3, 4], &[partition(&[1, 2])]);
        targets.iter().for_each(|target| reassign(&mut world, 0, target).unwrap());
        reassign_or_cancel(&mut world, 0, None).unwrap();
        let mut replicas = world.partition(0).replicas.clone();
        replicas.sort();
        assert_eq!(replicas, brokers(&[1, 2, 3]));
        let refusal = reassign_or_cancel(&mut world, 0, None).unwrap_err();
        assert_eq!(refusal.error, ErrorCode::NoReassignmentInProgress);
    }
}

#[test]
fn a_cancellation_drops_the_last_in_sync_replica_only_by_an_unclean_election() {
    for (compat, level) in [(Compat::Kip, 0), (Compat::Kip, 2), (Compat::Kafka42, 1)] {
        let moving = PartitionRegistration { adding: brokers(&[2, 3]), ..partition(&[3]) };
        let mut world = world_of(settings(compat), level, &[], &[moving]);
        let refusal = reassign_or_cancel(&mut world, 0, None).unwrap_err();
        assert_eq!(refusal.error, ErrorCode::InvalidReplicaAssignment);
        set_default(&mut world, topic_config::UNCLEAN_ELECTION, "true");
        reassign_or_cancel(&mut world, 0, None).unwrap();
        let after = world.partition(0);
        assert_eq!((&after.replicas, &after.isr), (&brokers(&[1]), &brokers(&[1])));
        assert!(after.recovering);
    }
}

#[test]
fn a_partition_is_paused_if_only_an_operator_can_revive_it() {
    use topic_config::{COMPAT, UNCLEAN_ELECTION, UNCLEAN_RECOVERY};
    for case @ (level, manager, last_known, (key, value), paused) in [
        (2, true, &[1][..], (UNCLEAN_RECOVERY, "Manual"), 1),
        (2, true, &[1], (UNCLEAN_RECOVERY, "Balanced"), 0),
        (2, false, &[1], (UNCLEAN_RECOVERY, "Balanced"), 1),
        (2, false, &[1], (UNCLEAN_ELECTION, "true"), 0),
        (1, true, &[1], (UNCLEAN_RECOVERY, "Manual"), 0),
        (1, true, &[1, 2], (UNCLEAN_RECOVERY, "Balanced"), 1),
        (1, true, &[], (UNCLEAN_RECOVERY, "Balanced"), 0),
        (1, true, &[], (COMPAT, "kafka-4.2"), 1),
        (0, false, &[], (UNCLEAN_RECOVERY, "Balanced"), 1),
    ] {
        let lost = PartitionRegistration { last_known_elr: brokers(last_known), ..partition(&[]) };
        let eligible = PartitionRegistration { elr: brokers(&[1]), ..partition(&[]) };
        let mut world = world(level, manager, &[1, 2, 3], &[lost, eligible]);
        set_default(&mut world, key, value);
        assert_eq!(paused_count(world.controller.settings(), world.metadata()), paused, "{case:?}");
    }
}
