//! The records of the metadata log and the cluster state built from them. Controllers and brokers
//! apply the same records to the same [`ClusterMetadata`].

mod cluster;
mod described;
mod lineage;
pub(crate) mod log_policy;
mod outdated;
mod page;
mod rebuild;
mod record;
mod registration;
mod snapshot;
mod timeline;
pub mod topic_config;
mod touched;

#[cfg(test)]
mod tests;

pub use cluster::{ApplyError, ClusterMetadata, TopicMetadata};
pub use described::{ConfigSource, DescribedConfig};
pub(crate) use lineage::Lineage;
pub use page::{PageRequest, PageTopic};
pub use record::{
    BrokerRegistrationChange, ConfigResource, DirectoryId, Endpoint, FeatureRange, IncarnationId,
    PartitionChange, Record, RegisterBroker,
};
pub use registration::{BrokerRegistration, PartitionRegistration};
pub(crate) use timeline::{MetadataMark, Timeline};
pub use topic_config::{ConfigError, TopicConfig};
pub use touched::Touched;

/// The feature that enables eligible leader replicas. Level 0 is off, 1 remembers the last leader,
/// and 2 all last known ELR members, as KIP-966 specifies.
pub const ELR_FEATURE: &str = "eligible.leader.replicas.version";
/// Feature that every broker must list in its registration.
pub const METADATA_VERSION_FEATURE: &str = "metadata.version";
/// The `metadata.version` of a new metadata log: that of Kafka 4.1, whose record formats it uses.
pub const METADATA_VERSION: i16 = 27;
/// Highest level of [`ELR_FEATURE`].
pub const ELR_LEVEL_MAX: i16 = 2;

/// Returns the features that an ackmark broker lists in its registration.
pub fn supported_features() -> Vec<FeatureRange> {
    let range = |name: &str, min, max| FeatureRange { name: name.to_owned(), min, max };
    vec![
        range(METADATA_VERSION_FEATURE, METADATA_VERSION, METADATA_VERSION),
        range(ELR_FEATURE, 0, ELR_LEVEL_MAX),
    ]
}
