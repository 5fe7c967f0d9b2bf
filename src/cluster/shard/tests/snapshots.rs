//! A running broker loads a metadata snapshot.

use super::*;

/// Loads a snapshot that holds the registration `own`, the follower's registration and then `rest`.
/// The snapshot's last record is at offset 100.
fn load(leader: &mut Leader, own: Record, rest: Vec<Record>) {
    let records = [own, registration(FOLLOWER)].into_iter().chain(rest);
    let mut records: Vec<_> = (0..).map(Offset).zip(records).collect();
    records.push((Offset(100), Record::ClearElr { topic: None }));
    leader.host.on_message(&mut leader.io, Message::Metadata(Arc::new(records)));
}

/// Returns each replica's partition, whether it leads, and its log end offset.
fn replicas(leader: &Leader) -> Vec<(TopicPartition, bool, i64)> {
    let replicas = leader.host.replicas();
    let mut replicas: Vec<_> = replicas
        .map(|(id, machine, _)| (id, machine.is_leader(), machine.log_end_offset().0))
        .collect();
    replicas.sort_unstable();
    replicas
}

#[test]
fn a_snapshot_changes_roles_and_keeps_logs() {
    let mut leader = Leader::of(2);
    (0..2).for_each(|partition| leader.produce(partition));
    let leaderless = PartitionRegistration {
        leader: None,
        leader_epoch: LeaderEpoch(9),
        partition_epoch: PartitionEpoch(11),
        ..PartitionRegistration::created(&[OWN, FOLLOWER])
    };
    let topic = Record::Topic { name: "t".to_owned(), id: TOPIC };
    let rest = vec![topic, partition(0), Record::Partition(id(1), leaderless), partition(2)];
    load(&mut leader, registration(OWN), rest);
    assert!(leader.host.failure().is_none(), "{:?}", leader.host.failure());
    assert_eq!(replicas(&leader), [(id(0), true, 1), (id(1), false, 1), (id(2), true, 0)]);
}

#[test]
fn a_snapshot_replaces_a_recreated_topic() {
    let mut leader = Leader::of(2);
    leader.produce(0);
    let new = TopicPartition { topic: TopicId([8; 16]), ..id(0) };
    let topic = Record::Topic { name: "t".to_owned(), id: new.topic };
    let rest = vec![topic, Record::Partition(new, PartitionRegistration::created(&[OWN]))];
    load(&mut leader, registration(OWN), rest);
    assert_eq!(replicas(&leader), [(new, true, 0)]);
}

#[test]
fn a_snapshot_of_another_history_deletes_nothing() {
    let mut leader = Leader::of(1);
    leader.produce(0);
    let other = RegisterBroker::new(OWN, IncarnationId([1; 16]), BrokerEpoch(3));
    load(&mut leader, Record::RegisterBroker(other), Vec::new());
    assert!(matches!(leader.host.failure(), Some(HostError::MetadataPurged)));
    assert_eq!(replicas(&leader), [(id(0), true, 1)]);
}
