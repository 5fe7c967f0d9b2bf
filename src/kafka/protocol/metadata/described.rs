//! Topic settings with their value at each level, for DescribeConfigs.

use super::{ClusterMetadata, ConfigResource, ELR_FEATURE, TopicConfig, log_policy, topic_config};

/// The level at which a value was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// The value was set for the topic.
    Topic,
    /// The value was set for the cluster.
    Cluster,
    /// The built-in default.
    Default,
}

/// A setting with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// The setting's name.
    pub key: &'static str,
    /// The effective value, then those it overrides.
    pub values: Vec<(ConfigSource, String)>,
}

impl ClusterMetadata {
    /// Returns every setting of `topic`, or the cluster-wide defaults if `None`.
    pub fn described_configs(&self, topic: Option<&str>) -> Vec<DescribedConfig> {
        let topic = topic.map(|name| ConfigResource::Topic(name.to_owned()));
        let sources =
            [(ConfigSource::Topic, topic), (ConfigSource::Cluster, Some(ConfigResource::Cluster))];
        let set = |key: &str| {
            let values = sources.iter().filter_map(|(source, resource)| {
                let value = self.configs(resource.as_ref()?).find(|(name, _)| *name == key)?.1;
                Some((*source, value.to_owned()))
            });
            values.collect::<Vec<_>>()
        };
        let compat = set(topic_config::COMPAT);
        let compat = compat.first().and_then(|(_, value)| topic_config::compat(value));
        let unset = TopicConfig::unset(compat, self.feature(ELR_FEATURE)).values();
        let described = unset.into_iter().map(|(key, default)| {
            let mut values = set(key);
            values.push((ConfigSource::Default, default));
            DescribedConfig { key, values }
        });
        described.collect()
    }

    /// Returns the log settings (retention, segments, flushes) of `topic`, or the cluster-wide ones
    /// if `None`. A setting whose default comes from the broker's configuration file has no default
    /// entry.
    pub(crate) fn described_log_configs(&self, topic: Option<&str>) -> Vec<DescribedConfig> {
        let fixed = log_policy::fixed(topic.unwrap_or_default());
        let topic = topic.map(|name| ConfigResource::Topic(name.to_owned()));
        let described = log_policy::KEYS.map(|(key, default)| {
            let values = match fixed.iter().find(|(name, _)| *name == key) {
                Some(&(_, value)) => vec![(ConfigSource::Default, Some(value))],
                None => vec![
                    (
                        ConfigSource::Topic,
                        topic.as_ref().and_then(|resource| self.config(resource, key)),
                    ),
                    (ConfigSource::Cluster, self.config(&ConfigResource::Cluster, key)),
                    (ConfigSource::Default, default),
                ],
            };
            let set =
                values.into_iter().filter_map(|(source, value)| Some((source, value?.to_owned())));
            DescribedConfig { key, values: set.collect() }
        });
        described.into()
    }
}
