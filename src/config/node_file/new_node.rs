//! Writes the minimal configuration file for a new node that an operator will maintain.

use std::net::SocketAddr;
use std::path::Path;

use super::{ConfigError, File, joined, path, voters_text};
use crate::config::keys::replication::load::FlushTable;
use crate::config::node::OffsetsTopicConfig;
use crate::config::units::Scalar;
use crate::kafka::types::{BrokerId, DurabilityMode};

/// The settings that a new node's file must have. All others have defaults.
#[derive(Clone, Copy, Debug)]
pub struct NewNode<'a> {
    /// The node's id (`node.id`).
    pub node_id: BrokerId,
    /// The cluster id, which all nodes of the cluster share.
    pub cluster_id: &'a str,
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The data directory, relative to the file's folder.
    pub data_dir: &'a Path,
}

impl NewNode<'_> {
    /// Returns the text of a broker's file, for a cluster of `brokers` brokers.
    ///
    /// # Errors
    /// As [`BrokerConfig::to_toml`](crate::config::node::BrokerConfig::to_toml).
    pub fn broker(
        &self,
        controllers: &[SocketAddr],
        brokers: usize,
        durability: DurabilityMode,
    ) -> Result<String, ConfigError> {
        let mut file = self.head()?;
        file.text("controllers", Some(joined(controllers.iter())));
        file.text("log.durability", Some(durability.name()));
        if let DurabilityMode::PageCacheFlush(flush) = durability {
            file.all("log.flush_", FlushTable::of(flush).written());
        }
        let offsets_topic = OffsetsTopicConfig::plain();
        if brokers < offsets_topic.replication_factor {
            let min_isr = offsets_topic.min_isr.min(brokers);
            file.add("offsets_topic.replication_factor", Scalar::Integer(brokers as i64));
            file.add("offsets_topic.min_isr", Scalar::Integer(min_isr as i64));
        }
        file.toml()
    }

    /// Returns the text of a controller's file. Empty `voters` make it the only controller.
    ///
    /// # Errors
    /// As [`ControllerConfig::to_toml`](crate::config::node::ControllerConfig::to_toml).
    pub fn controller(&self, voters: &[(BrokerId, SocketAddr)]) -> Result<String, ConfigError> {
        let mut file = self.head()?;
        file.text("voters", voters_text(voters));
        file.toml()
    }

    fn head(&self) -> Result<File, ConfigError> {
        let mut file = File::default();
        file.add("node_id", Scalar::Integer(self.node_id.0.into()));
        file.text("cluster_id", Some(self.cluster_id));
        file.text("listen", Some(self.listen));
        file.text("data_dir", Some(path(self.data_dir)?));
        Ok(file)
    }
}
