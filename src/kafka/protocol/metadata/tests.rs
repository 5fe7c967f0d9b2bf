use super::*;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionId, TopicId,
    TopicPartition,
};

const TOPIC: TopicId = TopicId([7; 16]);

fn id() -> TopicPartition {
    TopicPartition { topic: TOPIC, partition: PartitionId(0) }
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn partition() -> PartitionRegistration {
    PartitionRegistration {
        isr: brokers(&[1]),
        elr: brokers(&[2]),
        last_known_elr: brokers(&[3]),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(9),
        ..PartitionRegistration::created(&brokers(&[1, 2, 3]))
    }
}

fn register(broker: i32, epoch: i64) -> Record {
    let (broker, process) = (BrokerId(broker), IncarnationId([1; 16]));
    Record::RegisterBroker(RegisterBroker::new(broker, process, BrokerEpoch(epoch)))
}

fn cluster(records: &[Record]) -> ClusterMetadata {
    let mut metadata = ClusterMetadata::default();
    let topic = Record::Topic { name: "bench".to_owned(), id: TOPIC };
    for (offset, record) in
        [topic, Record::Partition(id(), partition())].iter().chain(records).enumerate()
    {
        metadata.apply(Offset(offset as i64), record).unwrap();
    }
    metadata
}

fn epochs(metadata: &ClusterMetadata) -> (i32, i32) {
    let partition = metadata.partition(id()).unwrap();
    (partition.leader_epoch.0, partition.partition_epoch.0)
}

#[test]
fn a_change_without_a_leader_leaves_the_leader_epoch() {
    let mut change = PartitionChange::none(id());
    change.isr = Some(brokers(&[1, 2]));
    assert_eq!(epochs(&cluster(&[Record::PartitionChange(change)])), (4, 10));
}

#[test]
fn naming_the_same_leader_again_raises_the_leader_epoch() {
    let mut change = PartitionChange::none(id());
    change.leader = Some(Some(BrokerId(1)));
    assert_eq!(epochs(&cluster(&[Record::PartitionChange(change)])), (5, 10));
}

#[test]
fn clearing_the_elr_counts_only_where_there_was_one() {
    let clear = || Record::ClearElr { topic: Some("bench".to_owned()) };
    let metadata = cluster(&[clear(), clear()]);
    assert_eq!(epochs(&metadata), (4, 10));
    assert!(metadata.partition(id()).unwrap().last_known_elr.is_empty());
    assert_eq!(epochs(&cluster(&[Record::ClearElr { topic: Some("other".to_owned()) }])), (4, 9));
    assert_eq!(epochs(&cluster(&[Record::ClearElr { topic: None }])), (4, 10));
}

#[test]
fn a_removed_topic_takes_its_configuration_along() {
    let set = Record::Config {
        resource: ConfigResource::Topic("bench".to_owned()),
        name: topic_config::MIN_ISR.to_owned(),
        value: Some("3".to_owned()),
    };
    assert_eq!(cluster(std::slice::from_ref(&set)).topic_config("bench").min_isr, 3);
    let metadata = cluster(&[set, Record::RemoveTopic { id: TOPIC }]);
    assert_eq!(metadata.topic_config("bench").min_isr, 1);
    assert_eq!(metadata.topic_id("bench"), None);
}

#[test]
fn a_topic_value_wins_over_the_clusters_and_min_isr_is_capped() {
    let set = |resource, value: &str| Record::Config {
        resource,
        name: topic_config::MIN_ISR.to_owned(),
        value: Some(value.to_owned()),
    };
    let topic = ConfigResource::Topic("bench".to_owned());
    let metadata = cluster(&[set(ConfigResource::Cluster, "2"), set(topic, "5")]);
    assert_eq!(metadata.topic_config("bench").min_isr, 5);
    assert_eq!(metadata.topic_config("other").min_isr, 2);
    assert_eq!(metadata.effective_min_isr(TOPIC), Some(3));
}

#[test]
fn what_is_not_set_follows_from_the_topics_compat_then_from_the_clusters() {
    let set = |resource, value: &str| Record::Config {
        resource,
        name: topic_config::COMPAT.to_owned(),
        value: Some(value.to_owned()),
    };
    let topic = || ConfigResource::Topic("bench".to_owned());
    let on = || Record::FeatureLevel { name: ELR_FEATURE.to_owned(), level: 1 };
    let expand = |records: &[Record]| {
        let metadata = cluster(records);
        ["bench", "other"].map(|topic| metadata.topic_config(topic).isr_expand)
    };
    use crate::kafka::types::IsrExpand::{CaughtUp, Kafka};
    let shipped = || set(ConfigResource::Cluster, "kafka-4.2");
    assert_eq!(expand(&[on()]), [CaughtUp, CaughtUp]);
    assert_eq!(expand(&[on(), shipped()]), [Kafka, Kafka]);
    assert_eq!(expand(&[on(), shipped(), set(topic(), "kip")]), [CaughtUp, Kafka]);
    assert_eq!(expand(&[on(), set(topic(), "kafka-4.2")]), [Kafka, CaughtUp]);
    assert_eq!(expand(&[set(topic(), "kip")]), [Kafka, Kafka], "before the KIP");
}

#[test]
fn a_new_registration_replaces_the_old_one_and_an_old_epoch_changes_nothing() {
    let mut metadata = cluster(&[register(1, 2), register(1, 3)]);
    let unfence = |epoch| {
        Record::BrokerRegistrationChange(BrokerRegistrationChange {
            broker: BrokerId(1),
            epoch: BrokerEpoch(epoch),
            fenced: Some(false),
            in_controlled_shutdown: false,
            log_dirs: None,
        })
    };
    let error = metadata.apply(Offset(4), &unfence(2)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "metadata record at offset 4: broker 1 is not registered with epoch 2"
    );
    metadata.apply(Offset(4), &unfence(3)).unwrap();
    assert!(metadata.is_active(BrokerId(1)));
    assert_eq!(metadata.broker(BrokerId(1)).unwrap().registration_offset, Offset(3));
}

#[test]
fn a_record_applied_before_is_refused_and_a_gap_is_not() {
    let mut metadata = cluster(&[]);
    assert!(metadata.apply(Offset(1), &register(1, 1)).is_err());
    metadata.apply(Offset(20), &register(1, 20)).unwrap();
    assert_eq!((metadata.last_offset(), metadata.end_offset()), (Some(Offset(20)), Offset(21)));
}

#[test]
fn the_first_hundred_directory_ids_are_reserved() {
    let id = |at: usize, byte: u8| {
        let mut id = DirectoryId::UNASSIGNED;
        id.0[at] = byte;
        id
    };
    for (id, reserved) in [
        (DirectoryId::UNASSIGNED, true),
        (id(15, 99), true),
        (id(15, 100), false),
        (id(14, 1), false),
        (id(8, 1), false),
        (id(7, 1), false),
        (id(0, 1), false),
    ] {
        assert_eq!(id.is_reserved(), reserved, "{id:?}");
    }
}

#[test]
fn a_value_that_goes_leaves_the_others_of_its_resource() {
    let set = |name: &str, value: Option<&str>| Record::Config {
        resource: ConfigResource::Cluster,
        name: name.to_owned(),
        value: value.map(str::to_owned),
    };
    let (kept, gone) = (topic_config::MIN_ISR, topic_config::COMPAT);
    let metadata = cluster(&[set(kept, Some("2")), set(gone, Some("kip")), set(gone, None)]);
    assert_eq!(metadata.config(&ConfigResource::Cluster, kept), Some("2"));
    assert_eq!(metadata.config(&ConfigResource::Cluster, gone), None);
}

#[test]
fn what_brokers_are_told_of_each_other() {
    let other = Record::Partition(
        TopicPartition { partition: PartitionId(1), ..id() },
        PartitionRegistration::created(&brokers(&[2])),
    );
    let metadata = cluster(&[other, register(1, 3), register(2, 4)]);
    let peers = metadata.peers();
    let known: Vec<_> = peers.iter().map(|peer| (peer.id.0, peer.epoch, peer.fenced)).collect();
    let expected = [(1, Some(BrokerEpoch(3)), true), (2, Some(BrokerEpoch(4)), true)];
    assert_eq!(known, expected);
    assert_eq!([1, 2, 3].map(|id| metadata.leads_any(BrokerId(id))), [true, true, false]);
    assert!(!metadata.is_active(BrokerId(9)), "not registered");
}

#[test]
fn a_broker_goes_by_its_present_epoch_only() {
    let mut metadata = cluster(&[register(1, 2)]);
    let unregister =
        |epoch| Record::UnregisterBroker { broker: BrokerId(1), epoch: BrokerEpoch(epoch) };
    assert!(metadata.apply(Offset(10), &unregister(1)).is_err());
    assert!(metadata.broker(BrokerId(1)).is_some());
    metadata.apply(Offset(10), &unregister(2)).unwrap();
    assert!(metadata.broker(BrokerId(1)).is_none());
}

/// Returns metadata with one registered broker and two topics, `bench` and `other`, of one
/// partition each.
fn two_topics() -> ClusterMetadata {
    let other = TopicId([8; 16]);
    let id = TopicPartition { topic: other, partition: PartitionId(0) };
    cluster(&[
        Record::Topic { name: "other".to_owned(), id: other },
        Record::Partition(id, partition()),
        register(1, 2),
    ])
}

#[test]
fn every_kind_of_record_touches_what_it_changes() {
    let setting = Record::Config {
        resource: ConfigResource::Cluster,
        name: topic_config::MIN_ISR.to_owned(),
        value: Some("2".to_owned()),
    };
    for (record, brokers, settings, partitions, removed) in [
        (register(2, 5), true, false, 0, 0),
        (setting, false, true, 0, 0),
        (Record::ClearElr { topic: None }, false, false, 2, 0),
        (Record::PartitionChange(PartitionChange::none(id())), false, false, 1, 0),
        (Record::Partition(id(), partition()), false, false, 1, 0),
        (Record::RemoveTopic { id: TOPIC }, false, false, 0, 1),
    ] {
        let (mut metadata, mut touched) = (two_topics(), Touched::default());
        touched.apply(&mut metadata, Offset(10), &record).unwrap();
        assert_eq!((touched.brokers, touched.settings), (brokers, settings), "{record:?}");
        assert_eq!(touched.partitions.len(), partitions, "{record:?}");
        assert_eq!(touched.removed.len(), removed, "{record:?}");
        assert!(touched.removed.iter().all(|(removed, _)| *removed == id()));
        assert_eq!(touched.all_replicas(), brokers || settings, "{record:?}");
    }
}

#[test]
fn a_replica_is_told_of_its_own_partition_only() {
    use crate::kafka::protocol::partition::Input;
    use std::time::Duration;
    let metadata = two_topics();
    let settings = || metadata.partition_settings(TOPIC, Duration::ZERO, Duration::ZERO);
    let mut touched = Touched { partitions: [id()].into(), ..Touched::default() };
    let told: Vec<Input> = touched.inputs(&metadata, id(), settings).collect();
    assert!(matches!(told[..], [Input::Metadata(_)]), "{told:?}");
    touched = Touched { settings: true, ..Touched::default() };
    let told: Vec<Input> = touched.inputs(&metadata, id(), settings).collect();
    assert!(matches!(told[..], [Input::Settings(_)]), "{told:?}");
    touched.partitions.insert(id());
    let told: Vec<Input> = touched.inputs(&metadata, id(), settings).collect();
    assert!(matches!(told[..], [Input::MetadataAndSettings(..)]), "{told:?}");
}

#[test]
fn a_setting_is_described_with_every_value_there_is_for_it_the_one_that_holds_first() {
    let set = |resource, name: &str, value: &str| Record::Config {
        resource,
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    let topic = || ConfigResource::Topic("bench".to_owned());
    let metadata = cluster(&[
        Record::FeatureLevel { name: ELR_FEATURE.to_owned(), level: 1 },
        set(ConfigResource::Cluster, topic_config::MIN_ISR, "2"),
        set(ConfigResource::Cluster, topic_config::COMPAT, "kafka-4.2"),
        set(topic(), topic_config::COMPAT, "kip"),
        set(topic(), topic_config::MIN_ISR, "3"),
    ]);
    let described = |topic, key| {
        let all = metadata.described_configs(topic);
        let values = all.into_iter().find(|config| config.key == key).expect("known").values;
        let shown = values.into_iter().map(|(source, value)| format!("{source:?} {value}"));
        shown.collect::<Vec<_>>().join(", ")
    };
    for (topic, key, values) in [
        (Some("bench"), topic_config::MIN_ISR, "Topic 3, Cluster 2, Default 1"),
        (None, topic_config::MIN_ISR, "Cluster 2, Default 1"),
        // The default of an unset key depends on `compat`, and the topic's `compat` overrides the
        // cluster's.
        (Some("bench"), topic_config::ISR_EXPAND, "Default caught-up"),
        (None, topic_config::ISR_EXPAND, "Default kafka"),
    ] {
        assert_eq!(described(topic, key), values, "{topic:?} {key}");
    }
}

#[test]
fn clearing_the_elr_clears_either_list_without_the_other() {
    for (elr, last_known_elr) in [(&[2][..], &[][..]), (&[], &[3])] {
        let (elr, last_known_elr) = (brokers(elr), brokers(last_known_elr));
        let only_one = PartitionRegistration { elr, last_known_elr, ..partition() };
        let only_one = Record::Partition(id(), only_one);
        let metadata = cluster(&[only_one, Record::ClearElr { topic: None }]);
        let cleared = metadata.partition(id()).unwrap();
        assert!(cleared.elr.is_empty() && cleared.last_known_elr.is_empty(), "{cleared:?}");
    }
}

#[test]
fn a_replica_is_online_in_a_directory_that_its_broker_has_or_where_none_was_named() {
    let [one, other] = [1, 2].map(|byte| DirectoryId([byte; 16]));
    for (log_dirs, directory, is_online) in [
        (vec![one], one, true),
        (vec![one], other, false),
        (vec![one], DirectoryId::UNASSIGNED, true),
        (vec![], other, true),
    ] {
        let mut metadata = cluster(&[register(1, 2)]);
        let change = BrokerRegistrationChange {
            broker: BrokerId(1),
            epoch: BrokerEpoch(2),
            fenced: None,
            in_controlled_shutdown: false,
            log_dirs: Some(log_dirs),
        };
        metadata.apply(Offset(10), &Record::BrokerRegistrationChange(change)).unwrap();
        assert_eq!(metadata.broker(BrokerId(1)).unwrap().has_online(directory), is_online);
    }
}
