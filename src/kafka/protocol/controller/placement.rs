//! Replica placement for new partitions, determined by the metadata alone.

use std::collections::BTreeMap;

use super::{NewTopic, Refusal};
use crate::kafka::protocol::metadata::{
    BrokerRegistration, ClusterMetadata, DirectoryId, PartitionRegistration,
};
use crate::kafka::types::{BrokerId, ErrorCode, PartitionId};

/// The partition limit of a new topic, so that one request cannot fill memory or the log.
pub(super) const PARTITION_COUNT_MAX: i32 = 10_000;

/// Replicas of each partition, in order of partition ids.
pub(super) type Assignment = Vec<Vec<BrokerId>>;

pub(super) fn assignment(
    metadata: &ClusterMetadata,
    topic: &NewTopic,
) -> Result<Assignment, Refusal> {
    let counted = topic.partition_count.is_some() || topic.replication_factor.is_some();
    match (topic.assignments.is_empty(), counted) {
        (true, _) => place(metadata, topic.partition_count, topic.replication_factor),
        (false, false) => check_assignment(metadata, &topic.assignments),
        (false, true) => Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "partitions and replication factor must be -1 where replicas are assigned",
        )),
    }
}

pub(super) fn new_partition(
    metadata: &ClusterMetadata,
    replicas: &[BrokerId],
) -> PartitionRegistration {
    let isr: Vec<BrokerId> =
        replicas.iter().copied().filter(|&replica| metadata.is_active(replica)).collect();
    PartitionRegistration {
        directories: replicas.iter().map(|&replica| only_directory(metadata, replica)).collect(),
        leader: isr.first().copied(),
        isr,
        ..PartitionRegistration::created(replicas)
    }
}

/// Returns the broker's log directory if it has only one. Otherwise returns `UNASSIGNED`, and the
/// broker chooses later.
fn only_directory(metadata: &ClusterMetadata, broker: BrokerId) -> DirectoryId {
    match metadata.broker(broker).map(|known| known.log_dirs.as_slice()) {
        Some(&[directory]) => directory,
        Some(_) | None => DirectoryId::UNASSIGNED,
    }
}

/// Places replicas round-robin on the active brokers. The first broker depends on the cluster's
/// partition count, so that the leaders of single-partition topics are spread too.
fn place(
    metadata: &ClusterMetadata,
    partition_count: Option<i32>,
    replication_factor: Option<i16>,
) -> Result<Assignment, Refusal> {
    let active = alternating_racks(metadata);
    let partition_count = partition_count.unwrap_or(1);
    if !(1..=PARTITION_COUNT_MAX).contains(&partition_count) {
        let message = format!("partitions = {partition_count}: must be 1 to {PARTITION_COUNT_MAX}");
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    let replication_factor = replication_factor.unwrap_or(1);
    let replicas = usize::try_from(replication_factor).unwrap_or(0);
    if replicas == 0 || replicas > active.len() {
        let message = format!(
            "replication factor = {replication_factor}: must be 1 to the number of active \
             brokers, {} now",
            active.len()
        );
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let start = metadata.partitions().count();
    let replicas_of = |partition: usize| spread(&active, start + partition, replicas);
    Ok((0..usize::try_from(partition_count).unwrap_or(0)).map(replicas_of).collect())
}

/// Returns the active brokers ordered by alternating racks: the first of each rack, then the second
/// of each, and so on. Brokers without a rack count as one rack, as in Kafka.
fn alternating_racks(metadata: &ClusterMetadata) -> Vec<&BrokerRegistration> {
    let mut sizes: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    let mut ranked = BTreeMap::new();
    for broker in metadata.brokers().filter(|broker| broker.is_active()) {
        let rank = sizes.entry(broker.rack.as_deref()).or_default();
        ranked.insert((*rank, broker.id), broker);
        *rank += 1;
    }
    ranked.into_values().collect()
}

/// Picks `count` brokers from position `first` on, each time from a least used rack.
fn spread(brokers: &[&BrokerRegistration], first: usize, count: usize) -> Vec<BrokerId> {
    let mut left = brokers.to_vec();
    left.rotate_left(first % brokers.len());
    let mut used: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    let next = || {
        let index = (0..left.len()).min_by_key(|&index| used.get(&left[index].rack.as_deref()))?;
        let broker = left.remove(index);
        *used.entry(broker.rack.as_deref()).or_default() += 1;
        Some(broker.id)
    };
    std::iter::from_fn(next).take(count).collect()
}

fn check_assignment(
    metadata: &ClusterMetadata,
    partitions: &[(PartitionId, Vec<BrokerId>)],
) -> Result<Assignment, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, message);
    let mut sorted = partitions.to_vec();
    sorted.sort();
    if !sorted.iter().map(|(id, _)| id.0).eq(0..i32::try_from(sorted.len()).unwrap_or(0)) {
        return Err(invalid("assigned partitions must be 0, 1, 2 and so on".to_owned()));
    }
    let replication_factor = sorted[0].1.len();
    for (partition, replicas) in &sorted {
        check_replicas(metadata, replicas)
            .map_err(|message| invalid(format!("replicas of partition {partition}: {message}")))?;
        if replicas.len() != replication_factor {
            return Err(invalid(format!(
                "partition {partition} has {} replicas, partition 0 has {replication_factor}",
                replicas.len()
            )));
        }
        if !replicas.iter().any(|&replica| metadata.is_active(replica)) {
            let message = format!("no replica of partition {partition} is on an active broker");
            return Err(invalid(message));
        }
    }
    Ok(sorted.into_iter().map(|(_, replicas)| replicas).collect())
}

/// Checks that `replicas` is non-empty, distinct and registered.
pub(super) fn check_replicas(
    metadata: &ClusterMetadata,
    replicas: &[BrokerId],
) -> Result<(), String> {
    if replicas.is_empty() {
        return Err("must be at least one broker".to_owned());
    }
    for (index, replica) in replicas.iter().enumerate() {
        if replicas[..index].contains(replica) {
            return Err(format!("broker {replica} is named twice"));
        }
        if metadata.broker(*replica).is_none() {
            return Err(format!("broker {replica} is not registered"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::kafka::protocol::metadata::{IncarnationId, Record, RegisterBroker};
    use crate::kafka::types::{BrokerEpoch, Offset};

    /// Places as many partitions as there are brokers. Letter `i` of `racks` names the rack of
    /// broker `i`, and `-` means no rack.
    fn placed(racks: &str, factor: i16) -> Assignment {
        let mut metadata = ClusterMetadata::default();
        for (id, rack) in (0..).zip(racks.chars()) {
            let broker = RegisterBroker {
                rack: (rack != '-').then(|| rack.to_string()),
                fenced: false,
                ..RegisterBroker::new(BrokerId(id), IncarnationId([0; 16]), BrokerEpoch(1))
            };
            metadata.apply(Offset(id.into()), &Record::RegisterBroker(broker)).unwrap();
        }
        place(&metadata, Some(racks.len() as i32), Some(factor)).unwrap()
    }

    #[test]
    fn replicas_span_as_many_racks_as_possible_and_every_broker_leads() {
        for (racks, factor, spanned) in
            [("aabbcc", 3, 3), ("aaaabc", 3, 3), ("aaab", 3, 2), ("aabbcc", 5, 3), ("--aa", 2, 2)]
        {
            let placed = placed(racks, factor);
            for replicas in &placed {
                let used: BTreeSet<_> =
                    replicas.iter().map(|id| racks.as_bytes()[id.0 as usize]).collect();
                assert_eq!(used.len(), spanned, "{racks}: {replicas:?}");
                assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), factor as usize);
            }
            assert_eq!(
                placed.iter().map(|replicas| replicas[0]).collect::<BTreeSet<_>>().len(),
                racks.len()
            );
        }
    }

    #[test]
    fn equal_racks_get_equal_loads() {
        for racks in ["aabbcc", "abcabc", "------"] {
            let replicas = placed(racks, 3).concat();
            assert!(
                (0..6).all(|id| replicas.iter().filter(|broker| broker.0 == id).count() == 3),
                "{racks}"
            );
        }
    }
}
