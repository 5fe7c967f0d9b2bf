//! Replicas that are damaged: changed since a clean stop, on a replaced disk, or unreadable.

use std::time::Duration;

use super::world::{
    SESSION_TIMEOUT, TOPIC, World, brokers, directory, partition_id, registered, settings,
};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::{
    ConfigResource, DirectoryId, ELR_FEATURE, METADATA_VERSION_FEATURE, PartitionRegistration,
    Record, topic_config,
};
use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

const BACK: BrokerId = BrokerId(1);
/// The epoch that [`registered`] gives broker 1.
const LAST_EPOCH: i64 = 101;

struct Given<'a> {
    replicas: &'a [i32],
    isr: &'a [i32],
    elr: &'a [i32],
    last_known_elr: &'a [i32],
    leader: Option<i32>,
}

/// A leaderless partition that only broker 1, the sole ELR member, may lead.
const LAST: Given<'_> =
    Given { replicas: &[1, 2, 3], isr: &[], elr: &[1], last_known_elr: &[], leader: None };

/// Creates a cluster with a topic of these partitions. Brokers 2 and 3 are live, and broker 1 is
/// stopped.
fn world(level: i16, min_isr: &str, partitions: &[Given<'_>]) -> World {
    world_of(settings(Compat::Kip), level, min_isr, partitions)
}

fn world_of(settings: Settings, level: i16, min_isr: &str, partitions: &[Given<'_>]) -> World {
    let feature = |name: &str, level| Record::FeatureLevel { name: name.to_owned(), level };
    let mut records = vec![feature(METADATA_VERSION_FEATURE, 27), feature(ELR_FEATURE, level)];
    records.push(registered(BACK, true, false));
    records.extend([2, 3].map(|id| registered(BrokerId(id), false, false)));
    records.push(Record::Config {
        resource: ConfigResource::Cluster,
        name: topic_config::MIN_ISR.to_owned(),
        value: Some(min_isr.to_owned()),
    });
    records.push(Record::Topic { name: "t".to_owned(), id: TOPIC });
    for (index, given) in (0..).zip(partitions) {
        let replicas = brokers(given.replicas);
        let partition = PartitionRegistration {
            isr: brokers(given.isr),
            elr: brokers(given.elr),
            last_known_elr: brokers(given.last_known_elr),
            leader: given.leader.map(BrokerId),
            leader_epoch: LeaderEpoch(7),
            partition_epoch: PartitionEpoch(20),
            directories: replicas.iter().copied().map(directory).collect(),
            ..PartitionRegistration::created(&replicas)
        };
        records.push(Record::Partition(partition_id(index), partition));
    }
    World::of(settings, &records)
}

/// Registers broker 1 after a clean shutdown with these `damaged` partitions, and unfences it.
fn come_back(world: &mut World, damaged: &[i32]) {
    let mut registration = world.registration(BACK, Some(LAST_EPOCH), true);
    registration.damaged = damaged.iter().copied().map(partition_id).collect();
    let answer = world.ask(Request::RegisterBroker(registration));
    assert!(matches!(answer, Response::RegisterBroker(Ok(_))), "{answer:?}");
    world.heartbeat(BACK, false, false);
    assert!(world.metadata().broker(BACK).unwrap().is_active());
}

fn members(partition: &PartitionRegistration) -> [Vec<i32>; 2] {
    [&partition.isr, &partition.elr].map(|ids| ids.iter().map(|id| id.0).collect())
}

#[test]
fn only_the_damaged_partitions_are_left_as_after_an_unclean_stop() {
    let in_isr = || Given { isr: &[1, 2], elr: &[], leader: Some(2), ..LAST };
    let in_elr = || Given { isr: &[2], elr: &[1], leader: Some(2), ..LAST };
    let mut world = world(2, "2", &[in_isr(), in_isr(), in_elr(), in_elr()]);
    come_back(&mut world, &[1, 3, 9]);
    let found = [0, 1, 2, 3].map(|index| members(world.partition(index)));
    let (kept, lost) = ([vec![2], vec![1]], [vec![2], vec![]]);
    assert_eq!(found, [kept.clone(), lost.clone(), kept, lost]);
}

/// The last replica that may lead is recorded in the ISR (ELR feature level 0), as the last known
/// leader (level 1) or in the ELR. In no case may it be elected if its log is damaged, because the
/// other replicas would truncate to that log.
#[test]
fn the_last_replica_that_may_lead_does_so_unless_it_is_damaged() {
    let last_leader = Given { elr: &[], last_known_elr: &[1], ..LAST };
    let in_both = Given { last_known_elr: &[1], ..LAST };
    let last_in_isr = || Given { isr: &[1], elr: &[], ..LAST };
    for (level, given) in [
        (0, last_in_isr()),
        (0, Given { replicas: &[1, 2], ..last_in_isr() }),
        (0, Given { leader: Some(1), ..last_in_isr() }),
        (1, LAST),
        (1, last_leader),
        (1, in_both),
        (1, last_in_isr()),
        (1, Given { leader: Some(1), ..last_in_isr() }),
        (2, LAST),
        (2, last_in_isr()),
    ] {
        let Given { replicas, isr, elr, last_known_elr, leader } = given;
        let again = || Given { replicas, isr, elr, last_known_elr, leader };
        let mut world = world(level, "1", &[again(), again()]);
        come_back(&mut world, &[1]);
        let [whole, damaged] = [0, 1].map(|index| world.partition(index));
        let case = format!("{level} {isr:?} {elr:?} {last_known_elr:?} {leader:?}: {damaged:?}");
        assert_eq!(whole.leader, Some(BACK), "{case}");
        assert_eq!(damaged.leader, None, "{case}");
        assert!(damaged.isr.is_empty() && damaged.elr.is_empty(), "{case}");
        assert!(damaged.last_known_elr.is_empty(), "{case}");
    }
}

#[test]
fn the_only_replica_leads_though_damaged() {
    for (level, isr, elr) in [(0, &[1][..], &[][..]), (1, &[], &[1])] {
        let only = Given { replicas: &[1], isr, elr, last_known_elr: elr, leader: None };
        let mut world = world(level, "1", &[only]);
        come_back(&mut world, &[0]);
        assert_eq!(world.partition(0).leader, Some(BACK), "level {level}");
    }
}

/// The broker's old registration is still active while it registers again, and must not get its
/// damaged replica elected.
#[test]
fn a_damaged_replica_is_not_elected_uncleanly_to_become_eligible_after_it() {
    let led = Given { isr: &[1], elr: &[], leader: Some(1), ..LAST };
    let mut world = world(2, "1", &[led]);
    let changes = vec![(topic_config::UNCLEAN_ELECTION.to_owned(), Some("true".to_owned()))];
    let resources = vec![ResourceChanges { resource: ConfigResource::Cluster, changes }];
    world.ask(Request::AlterConfigs(AlterConfigs { resources, validate_only: false }));
    world.heartbeat(BACK, false, false);
    for other in brokers(&[2, 3]) {
        world.heartbeat(other, true, false);
    }
    world.pass(SESSION_TIMEOUT + Duration::from_nanos(1));
    let mut registration = world.registration(BACK, Some(LAST_EPOCH), true);
    registration.damaged = vec![partition_id(0)];
    world.ask(Request::RegisterBroker(registration));
    assert_eq!((members(world.partition(0)), world.partition(0).leader), ([vec![], vec![]], None));
}

/// Kafka 4.0 elects the last known leader even if it is fenced (conformance vector C26). With that
/// rule enabled, a last known leader whose log is damaged must still not be elected.
#[test]
fn a_damaged_last_known_leader_is_not_elected_where_a_fenced_one_is() {
    let quirks = Quirks { last_known_leader_may_be_fenced: true, ..Quirks::of(Compat::Kip) };
    let last_leader = || Given { elr: &[], last_known_elr: &[1], ..LAST };
    let settings = Settings { quirks, ..settings(Compat::Kip) };
    let mut world = world_of(settings, 1, "1", &[last_leader(), last_leader()]);
    come_back(&mut world, &[1]);
    assert_eq!([0, 1].map(|index| world.partition(index).leader), [Some(BACK), None]);
}

const NEW_DISK: DirectoryId = DirectoryId([99; 16]);

fn come_back_with_new_disk(world: &mut World, previous_epoch: Option<i64>) {
    let mut registration = world.registration(BACK, previous_epoch, true);
    registration.log_dirs = vec![NEW_DISK];
    world.ask(Request::RegisterBroker(registration));
    world.heartbeat(BACK, false, false);
    assert_eq!(world.partition(0).directory_of(BACK), NEW_DISK);
}

#[test]
fn the_last_leader_does_not_lead_from_an_empty_disk_and_the_logs_decide_at_every_level() {
    for (level, isr, elr) in [(0, &[1][..], &[][..]), (1, &[], &[1]), (2, &[], &[1])] {
        let settings = Settings { unclean_recovery_manager: true, ..settings(Compat::Kip) };
        let given = Given { isr, elr, last_known_elr: elr, ..LAST };
        let mut world = world_of(settings, level, "1", &[given]);
        come_back_with_new_disk(&mut world, None);
        assert_eq!(world.partition(0).leader, None, "level {level}");
        assert_eq!(world.controller.recovery_count(), 1, "level {level}");
    }
}

#[test]
fn logs_that_were_copied_to_a_new_directory_after_a_clean_stop_lead() {
    let mut world = world(2, "1", &[LAST]);
    come_back_with_new_disk(&mut world, Some(LAST_EPOCH));
    assert_eq!(world.partition(0).leader, Some(BACK));
}

fn send(world: &mut World, sender: i32, notice: Notice) {
    let broker = BrokerId(sender);
    let proposals = vec![(partition_id(0), notice.at(LeaderEpoch(7), PartitionEpoch(20)))];
    let epoch = world.epoch(broker);
    world.ask(Request::AlterPartition(AlterPartition { broker, epoch, proposals }));
}

#[test]
fn only_a_follower_that_cannot_read_its_log_leaves_the_isr_if_it_can_be_spared() {
    // The columns are min ISR, the ISR and the broker that reports a damaged log, then the expected
    // leader, ISR and leader epoch.
    for (min_isr, isr, sender, expected) in [
        ("2", &[1, 2, 3][..], 2, (2, vec![1, 2, 3], 7)),
        ("2", &[1, 2, 3], 3, (2, vec![1, 2], 8)),
        ("3", &[1, 2, 3], 3, (2, vec![1, 2, 3], 7)),
        ("1", &[1, 2], 1, (2, vec![1, 2], 7)),
        ("1", &[2], 2, (2, vec![2], 7)),
    ] {
        let mut world = world(2, min_isr, &[Given { isr, elr: &[], leader: Some(2), ..LAST }]);
        world.heartbeat(BACK, false, false);
        for _copy in 0..2 {
            send(&mut world, sender, Notice::Damage);
            let partition = world.partition(0);
            let [now, _] = members(partition);
            let found = (partition.leader.unwrap().0, now, partition.leader_epoch.0);
            assert_eq!(found, expected, "{min_isr} {isr:?} {sender}");
        }
    }
}

#[test]
fn only_a_follower_that_cannot_append_leaves_the_isr_down_to_min_isr() {
    // The columns are min ISR, the ISR, the ELR and the broker that reports that it cannot append,
    // then the expected leader and ISR.
    for (min_isr, isr, elr, sender, expected) in [
        ("2", &[1, 2, 3][..], &[][..], 3, (2, vec![1, 2])),
        ("3", &[1, 2, 3], &[], 3, (2, vec![1, 2, 3])),
        ("1", &[1, 2], &[], 2, (2, vec![1, 2])),
        ("1", &[1, 2], &[], 1, (2, vec![2])),
        ("1", &[2], &[], 2, (2, vec![2])),
        ("2", &[2], &[3], 2, (2, vec![2])),
    ] {
        let mut world = world(2, min_isr, &[Given { isr, elr, leader: Some(2), ..LAST }]);
        world.heartbeat(BACK, false, false);
        send(&mut world, sender, Notice::Unwritable);
        let partition = world.partition(0);
        let [now, _] = members(partition);
        assert_eq!((partition.leader.unwrap().0, now), expected, "{min_isr} {isr:?} {sender}");
        assert!(!partition.recovering);
    }
}

#[test]
fn only_the_leaders_withdrawal_raises_the_partition_epoch_and_only_once() {
    let mut world = world(2, "2", &[Given { isr: &[2, 3], elr: &[], leader: Some(2), ..LAST }]);
    let before = world.partition(0).clone();
    for (sender, epoch) in [(3, 20), (2, 21), (2, 21)] {
        send(&mut world, sender, Notice::Withdrawal);
        let partition_epoch = PartitionEpoch(epoch);
        assert_eq!(
            *world.partition(0),
            PartitionRegistration { partition_epoch, ..before.clone() }
        );
    }
}

#[test]
fn a_leader_hands_over_only_to_the_in_sync_process_that_it_names_and_stays_in_the_isr() {
    // The columns are the broker that asks to hand over leadership, the successor that it names and
    // the broker epoch that it gives for that successor, then the expected leader.
    for (sender, successor, named_epoch, leader) in
        [(2, 3, 103, 3), (2, 3, 7, 2), (2, 1, LAST_EPOCH, 2), (3, 3, 103, 2)]
    {
        let mut world = world(2, "1", &[Given { isr: &[2, 3], elr: &[], leader: Some(2), ..LAST }]);
        world.heartbeat(BACK, false, false);
        let named = vec![(BrokerId(successor), Some(BrokerEpoch(named_epoch)))];
        let proposals = vec![(partition_id(0), Notice::handover(PartitionEpoch(20), named))];
        let (broker, epoch) = (BrokerId(sender), world.epoch(BrokerId(sender)));
        world.ask(Request::AlterPartition(AlterPartition { broker, epoch, proposals }));
        assert_eq!(world.partition(0).leader, Some(BrokerId(leader)), "{sender} {successor}");
        assert_eq!(world.partition(0).isr, brokers(&[2, 3]));
    }
}

#[test]
fn after_a_rebuild_from_outdated_metadata_no_setting_elects_before_the_logs_are_compared() {
    for (compat, level, key, value) in [
        (Compat::Kip, 0, topic_config::UNCLEAN_ELECTION, "true"),
        (Compat::Kip, 1, topic_config::UNCLEAN_ELECTION, "true"),
        (Compat::Kip, 1, topic_config::UNCLEAN_RECOVERY, "Manual"),
        (Compat::Kip, 2, topic_config::UNCLEAN_ELECTION, "true"),
        (Compat::Kafka42, 1, topic_config::COMPAT, "kafka-4.2"),
    ] {
        let given = Given { isr: &[2, 3], elr: &[], leader: Some(2), ..LAST };
        let mut metadata = world(level, "2", &[given]).metadata().clone();
        metadata.distrust();
        let mut records: Vec<_> =
            metadata.to_records().into_iter().map(|(_, record)| record).collect();
        let (name, value) = (key.to_owned(), Some(value.to_owned()));
        records.push(Record::Config { resource: ConfigResource::Cluster, name, value });
        let mut world = World::of(settings(compat), &records);
        come_back(&mut world, &[]);
        let found = (world.partition(0).leader, world.controller.recovery_count());
        assert_eq!(found, (None, 1), "level {level}, {key}");
    }
}
