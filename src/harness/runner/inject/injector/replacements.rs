//! Injects the faults that replace something under the same name while a broker is down: the
//! broker's disk, or a topic.
//!
//! The topic under load is never deleted, as its records could not be checked then.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};

use super::NotInjected;
use crate::config::workload::FaultKind;
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::member::Member;
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{Acks, BrokerId, ErrorCode, MonotonicTime, PartitionId, SystemKind};
use crate::kafka::wire::{ProducePartition, ProduceRequest, ProduceTopic, millis};
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::cluster_view::describe;

const TIMEOUT: Duration = Duration::from_millis(500);
const PRODUCE_VERSION: i16 = 9;
const DELETE_TOPICS_VERSION: i16 = 5;

/// The result of an injection: the time at which the broker was killed, and a description of what
/// was done.
type Injected = Result<(MonotonicTime, String), NotInjected>;

/// Returns the function that injects `kind`, or `None` unless that is `replace-disk` or
/// `recreate-topic`. The function takes the cluster, the broker's id and the topic under load.
pub(super) fn injection(kind: FaultKind) -> Option<fn(&mut Cluster, BrokerId, &str) -> Injected> {
    match kind {
        FaultKind::ReplaceDisk => Some(replace_disk),
        FaultKind::RecreateTopic => Some(recreate_topic),
        _ => None,
    }
}

/// Returns the name of the side topic that the fault `recreate-topic` deletes and recreates while
/// `topic` is under load.
pub(crate) fn recreated_topic(topic: &str) -> String {
    format!("{topic}-recreated")
}

fn kill(cluster: &mut Cluster, id: BrokerId) -> Result<MonotonicTime, NotInjected> {
    Ok(cluster.member_mut(id).ok_or("the target is not a node")?.kill())
}

/// Kills broker `id` and empties its data directory. The fault is postponed until all replicas are
/// in sync, so that no record exists only on that disk.
fn replace_disk(cluster: &mut Cluster, id: BrokerId, topic: &str) -> Injected {
    let is_remote = cluster.broker(id).is_some_and(Member::is_remote);
    if !is_remote && cluster.broker(id).and_then(Member::pid).is_none() {
        return Err("it is not running".into());
    }
    let partitions = cluster.ask_all(topic).unwrap_or_default().partitions;
    if partitions.iter().any(|partition| partition.replicas == [id]) {
        return Err("it holds a partition's only replica".into());
    }
    if partitions.is_empty()
        || partitions.iter().any(|partition| partition.isr.len() < partition.replicas.len())
    {
        return Err(NotInjected::NotReady("not all replicas are in sync"));
    }
    let data_dir = cluster.data_dir(id);
    let (at, emptied) = match cluster.system() {
        _ if is_remote => {
            cluster.member_mut(id).ok_or("the target is not a node")?.kill_and_empty()
        }
        SystemKind::Ackmark => (kill(cluster, id)?, empty(&data_dir)),
        SystemKind::Kafka => (kill(cluster, id)?, empty_and_format(&data_dir)),
    };
    Ok(match emptied {
        Ok(()) => (at, "killed, and its disk replaced by an empty one".to_owned()),
        Err(error) => (at, format!("killed; its disk could not be emptied: {error}")),
    })
}

/// Deletes only the contents, because the directory may be a mount point.
fn empty(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
    })
}

/// Empties a Kafka broker's `directory`. Keeps `meta.properties`, which Kafka needs to start, but
/// removes the directory id from it so that Kafka assigns a new one.
fn empty_and_format(directory: &Path) -> io::Result<()> {
    let file = directory.join("meta.properties");
    let old = fs::read_to_string(&file)?;
    empty(directory)?;
    let kept = old.split_inclusive('\n').filter(|line| !line.starts_with("directory.id="));
    fs::write(file, kept.collect::<String>())
}

fn recreate_topic(cluster: &mut Cluster, id: BrokerId, loaded: &str) -> Injected {
    let topic = recreated_topic(loaded);
    let others = || cluster.brokers().iter().filter(|broker| broker.id != id);
    let admin =
        others().find_map(Member::address).ok_or(NotInjected::NotReady("no other broker is up"))?;
    let replicas: Vec<BrokerId> = others().map(|broker| broker.id).chain([id]).collect();
    let unprepared =
        NotInjected::NotReady("no record of the topic to recreate could be written to it");
    let Some(described) = describe(admin, Some(&topic), TIMEOUT) else { return Err(unprepared) };
    let Some(partition) = described.partitions.first() else {
        // Ignore the result, because the next attempt to inject the fault checks whether the topic
        // exists.
        let _ = connect(admin).and_then(|mut client| create(&mut client, &topic, &replicas));
        return Err(unprepared);
    };
    let leader = partition.leader.and_then(|leader| cluster.broker(leader)?.address());
    if !partition.isr.contains(&id) || !leader.is_some_and(|leader| produce(leader, &topic)) {
        return Err(unprepared);
    }
    let at = kill(cluster, id)?;
    let recreated = connect(admin).and_then(|mut client| {
        let names = vec![TopicName(topic.clone().into())];
        let delete = DeleteTopicsRequest::default().with_topic_names(names);
        // If the deletion fails, the creation below reports an error.
        client.request_in(DELETE_TOPICS_VERSION, delete)?;
        create(&mut client, &topic, &replicas)
    });
    Ok(match recreated {
        Ok(()) => (at, format!("killed, and topic {topic} deleted and created again")),
        Err(error) => (at, format!("killed; recreating topic {topic} failed: {error}")),
    })
}

fn connect(address: SocketAddr) -> Result<Client, ClientError> {
    Client::connect(&address.to_string(), TIMEOUT)
}

fn create(client: &mut Client, topic: &str, replicas: &[BrokerId]) -> Result<(), ClientError> {
    let replicas = replicas.iter().map(|id| id.0.into()).collect();
    let topic = CreatableTopic::default()
        .with_name(TopicName(topic.to_owned().into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)]);
    client.create_topics(vec![topic])
}

/// Produces one record to partition 0 of `topic` with `acks=all`, and returns whether it was
/// acknowledged.
fn produce(leader: SocketAddr, topic: &str) -> bool {
    let mut batch = BatchBuilder::default();
    batch.start(0);
    batch.push(0, None, b"to be deleted");
    let partitions = vec![ProducePartition { partition: PartitionId(0), records: batch.finish() }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: Acks::All.to_wire(),
        timeout_ms: millis(TIMEOUT),
        topics: vec![ProduceTopic { name: topic.to_owned().into(), partitions }],
        wants_stamps: false,
    };
    let response =
        connect(leader).and_then(|mut client| client.request_in(PRODUCE_VERSION, request));
    let Ok(response) = response else { return false };
    response
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|partition| partition.error == ErrorCode::None)
}
