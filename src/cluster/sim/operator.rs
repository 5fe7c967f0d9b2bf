//! Builds the operator's requests to the controller.

use super::clients::{TOPIC, TOPIC_NAME};
use super::options::Options;
use super::random::Random;
use crate::kafka::protocol::controller::{
    AlterConfigs, CreateTopics, ElectLeaders, ElectionKind, NewTopic, PartitionName, Reassignment,
    Request, ResourceChanges, UpdateFeatures,
};
use crate::kafka::protocol::metadata::{
    ClusterMetadata, ConfigResource, ELR_FEATURE, log_policy, topic_config,
};
use crate::kafka::types::{BrokerId, PartitionId, Republish, TopicId, TopicPartition};

/// Creates the topic under load, with a replica of every partition on each of `brokers`.
pub fn create_topic(options: &Options, id: TopicId, brokers: &[BrokerId]) -> Request {
    let count = brokers.len();
    let replicas = |partition: usize| -> Vec<BrokerId> {
        (0..count).map(|index| brokers[(partition + index) % count]).collect()
    };
    let assignments = partitions(options).enumerate().map(|(n, id)| (id.partition, replicas(n)));
    let topic = NewTopic {
        name: TOPIC_NAME.to_owned(),
        id,
        partition_count: None,
        replication_factor: None,
        assignments: assignments.collect(),
        configs: topic_configs(options),
    };
    Request::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
}

/// Returns the partitions of the topic under load.
pub fn partitions(options: &Options) -> impl Iterator<Item = TopicPartition> + use<> {
    let count = i32::try_from(options.partition_count).unwrap_or(1);
    (0..count).map(|index| TopicPartition { topic: TOPIC, partition: PartitionId(index) })
}

fn topic_configs(options: &Options) -> Vec<(String, Option<String>)> {
    let republish = Some(options.republish).filter(|republish| *republish != Republish::Minimal);
    let values = [
        (topic_config::MIN_ISR, Some(options.min_isr.to_string())),
        (topic_config::UNCLEAN_ELECTION, Some(options.unclean_election.to_string())),
        (topic_config::ISR_WAIT, Some(options.isr_wait.name().to_owned())),
        (topic_config::ISR_EXPAND, Some(options.isr_expand.name().to_owned())),
        (topic_config::HWM_GATE, options.hwm_gate.map(|gate| gate.name().to_owned())),
        (
            topic_config::UNCLEAN_RECOVERY,
            options.unclean_recovery.map(|strategy| strategy.to_string()),
        ),
        (topic_config::REPUBLISH, republish.map(|republish| republish.name().to_owned())),
        (
            log_policy::RETENTION_BYTES,
            options.clients.retention.bytes.map(|bytes| bytes.to_string()),
        ),
        (log_policy::RETENTION_MS, options.clients.retention.ms.map(|ms| ms.to_string())),
    ];
    let given = values.into_iter().filter(|(_, value)| value.is_some());
    given.map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Chooses the kind of election that the simulated operator requests for partitions without a
/// leader.
pub fn choose(random: &mut Random, options: &Options, metadata: &ClusterMetadata) -> ElectionKind {
    if metadata.feature(ELR_FEATURE) < 2 || !options.controller.unclean_recovery_manager {
        return ElectionKind::Unclean;
    }
    match if options.faults.designates { 3 } else { random.below(4) } {
        0 => ElectionKind::Unclean,
        1 => ElectionKind::LongestLogBalanced,
        2 => ElectionKind::LongestLogProactive,
        _ => {
            // Designate each partition's first replica in the current metadata: the new leader must
            // be a replica, and reassignments change those.
            let first = metadata
                .partitions()
                .filter_map(|(_, partition)| partition.replicas.first().copied());
            ElectionKind::Designated(first.collect())
        }
    }
}

/// Requests an election in every eligible partition.
pub fn elect(kind: ElectionKind) -> Request {
    Request::ElectLeaders(ElectLeaders { kind, partitions: None })
}

/// Changes the topic's min ISR.
pub fn change_min_isr(min_isr: usize) -> Request {
    let changes = vec![(topic_config::MIN_ISR.to_owned(), Some(min_isr.to_string()))];
    let resource = ConfigResource::Topic(TOPIC_NAME.to_owned());
    let resources = vec![ResourceChanges { resource, changes }];
    Request::AlterConfigs(AlterConfigs { resources, validate_only: false })
}

/// Changes the ELR feature level.
pub fn change_level(metadata: &ClusterMetadata, level: i16) -> Request {
    let known = metadata.feature(ELR_FEATURE);
    Request::UpdateFeatures(UpdateFeatures::single(ELR_FEATURE, known, level))
}

/// Reassigns a partition to `target`; `None` cancels its reassignment.
pub fn reassign(partition: PartitionId, target: Option<Vec<BrokerId>>) -> Request {
    let partition = PartitionName { topic: TOPIC_NAME.to_owned(), partition };
    Request::Reassign(vec![Reassignment { partition, target }])
}
