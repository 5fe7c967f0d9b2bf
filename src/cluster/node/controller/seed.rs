//! Generates the data directory of a long-running controller, to benchmark startup.

use std::path::{Path, PathBuf};

use super::metadata_log::MetadataLogError;
use super::raft::seed_snapshot;
use crate::cluster::node::data_directory::{self, DataDirectoryError, Owner};
use crate::kafka::protocol::metadata::{
    ClusterMetadata, METADATA_VERSION, METADATA_VERSION_FEATURE, PartitionRegistration, Record,
};
use crate::kafka::types::{BrokerId, Offset, PartitionId, TopicId, TopicPartition};

/// The replicas of every partition.
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// Why the directory could not be generated.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// A file cannot be written.
    #[error(transparent)]
    Log(#[from] MetadataLogError),
    /// The directory is in use or belongs to another node.
    #[error(transparent)]
    DataDirectory(#[from] DataDirectoryError),
}

/// Creates a data directory for the controller `node`, with a snapshot of `partitions` partitions:
/// a hundred per topic, with three replicas each. Returns the snapshot's path.
///
/// # Errors
/// [`SeedError::Log`], [`SeedError::DataDirectory`].
pub fn seed(
    data_dir: &Path,
    cluster_id: &str,
    node: BrokerId,
    partitions: usize,
) -> Result<PathBuf, SeedError> {
    const PARTITIONS_PER_TOPIC: usize = 100;
    let mut metadata = ClusterMetadata::default();
    let mut write = |record: Record| {
        let offset = metadata.end_offset();
        // This cannot fail, since each topic's record precedes its partitions.
        let applied = metadata.apply(offset, &record);
        debug_assert!(applied.is_ok(), "{applied:?}");
    };
    let name = METADATA_VERSION_FEATURE.to_owned();
    write(Record::FeatureLevel { name, level: METADATA_VERSION });
    for number in 0..partitions {
        let topic = TopicId(
            (number / PARTITIONS_PER_TOPIC + 1000)
                .to_be_bytes()
                .repeat(2)
                .try_into()
                .unwrap_or_default(),
        );
        let index = number % PARTITIONS_PER_TOPIC;
        if index == 0 {
            write(Record::Topic { name: format!("topic-{number}"), id: topic });
        }
        let partition = PartitionId(i32::try_from(index).unwrap_or(i32::MAX));
        let leader = Some(BROKERS[number % BROKERS.len()]);
        let created = PartitionRegistration { leader, ..PartitionRegistration::created(&BROKERS) };
        write(Record::Partition(TopicPartition { topic, partition }, created));
    }
    debug_assert!(metadata.end_offset() > Offset::ZERO);
    data_directory::claim(data_dir, Owner { role: "controller", node, cluster_id })?;
    Ok(seed_snapshot(data_dir, &[node], &metadata)?)
}
