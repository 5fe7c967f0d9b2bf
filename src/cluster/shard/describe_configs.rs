//! DescribeConfigs: each config with its value, source and synonyms. Kafka's tools treat a missing
//! source or default as an error.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::describe::absent_topic;
use super::state::Shard;
use crate::kafka::protocol::metadata::{ConfigSource, DescribedConfig, log_policy, topic_config};
use crate::kafka::types::{DurabilityMode, ErrorCode};
use crate::kafka::wire::config_numbers::{
    BROKER, DEFAULT, NODE_FILE, SET_FOR_CLUSTER, SET_FOR_TOPIC, TOPIC,
};

/// Kafka's `ConfigType` ids.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const INT: i8 = 3;
const LONG: i8 = 5;
const LIST: i8 = 7;

/// Kafka's broker-level names for two settings of the broker's configuration file.
const BROKER_MESSAGE_BYTES_MAX: &str = "message.max.bytes";
const BROKER_SEGMENT_BYTES: &str = "log.segment.bytes";

impl Shard {
    pub(super) fn describe_configs(
        &self,
        request: &DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let results = request.resources.iter().map(|resource| {
            let result = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            match self.configs_of(resource) {
                Ok(mut configs) => {
                    if let Some(keys) = &resource.configuration_keys
                        && !keys.is_empty()
                    {
                        configs.retain(|config| keys.contains(&config.name));
                    }
                    if !request.include_synonyms {
                        configs.iter_mut().for_each(|config| config.synonyms.clear());
                    }
                    result.with_configs(configs)
                }
                Err((error, message)) => {
                    result.with_error_code(error.code()).with_error_message(Some(message.into()))
                }
            }
        });
        DescribeConfigsResponse::default().with_results(results.collect())
    }

    fn configs_of(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, (ErrorCode, String)> {
        let own = self.config.node_id.to_string();
        let topic = match (resource.resource_type, resource.resource_name.as_str()) {
            (TOPIC, name) if self.metadata.topic_id(name).is_none() => {
                let message = format!("there is no topic {name:?}");
                return Err((absent_topic(name), message));
            }
            (TOPIC, name) => Some(name),
            (BROKER, name) if name.is_empty() || name == own => None,
            (BROKER, name) => {
                let message = format!("broker {name}: this is broker {own}");
                return Err((ErrorCode::InvalidRequest, message));
            }
            (other, _) => {
                let message =
                    format!("resource type {other}: must be {TOPIC} (topic) or {BROKER} (broker)");
                return Err((ErrorCode::InvalidRequest, message));
            }
        };
        let mut configs = self.metadata.described_configs(topic);
        configs.extend(self.metadata.described_log_configs(topic));
        if topic.is_none() {
            let by_broker_name = [BROKER_MESSAGE_BYTES_MAX, BROKER_SEGMENT_BYTES];
            configs.extend(by_broker_name.map(|key| DescribedConfig { key, values: Vec::new() }));
        }
        let described = configs.into_iter().map(|config| {
            let of_file = self.value_of_file(config.key);
            describe(config, of_file)
        });
        let is_default_of_all = topic.is_none() && resource.resource_name.is_empty();
        Ok(described
            .filter(|config| !is_default_of_all || config.config_source == SET_FOR_CLUSTER)
            .collect())
    }

    /// Returns the value that this broker's configuration file gives the Kafka config `key`, or
    /// `None` if the file has no such setting.
    fn value_of_file(&self, key: &str) -> Option<String> {
        use log_policy::{FLUSH_MESSAGES, FLUSH_MS, MESSAGE_BYTES_MAX, SEGMENT_BYTES};
        let log = &self.config.log;
        Some(match (key, log.durability) {
            (MESSAGE_BYTES_MAX | BROKER_MESSAGE_BYTES_MAX, _) => log.message_bytes_max.to_string(),
            (SEGMENT_BYTES | BROKER_SEGMENT_BYTES, _) => log.segment_bytes.to_string(),
            (FLUSH_MESSAGES, DurabilityMode::PageCacheFlush(flush)) => flush.messages.to_string(),
            (FLUSH_MS, DurabilityMode::PageCacheFlush(flush)) => {
                flush.interval.as_millis().to_string()
            }
            (FLUSH_MESSAGES, mode) if mode.is_synced() => "1".to_owned(),
            (FLUSH_MESSAGES | FLUSH_MS, _) => i64::MAX.to_string(),
            _ => return None,
        })
    }
}

fn describe(config: DescribedConfig, of_file: Option<String>) -> DescribeConfigsResourceResult {
    let DescribedConfig { key, values } = config;
    let values = values.into_iter().map(|(source, value)| match source {
        ConfigSource::Topic => (SET_FOR_TOPIC, value),
        ConfigSource::Cluster => (SET_FOR_CLUSTER, value),
        ConfigSource::Default => (DEFAULT, value),
    });
    let synonyms: Vec<DescribeConfigsSynonym> = values
        .chain(of_file.map(|value| (NODE_FILE, value)))
        .map(|(source, value)| {
            DescribeConfigsSynonym::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
                .with_source(source)
        })
        .collect();
    let effective = synonyms.first().cloned().unwrap_or_default();
    DescribeConfigsResourceResult::default()
        .with_name(key.into())
        .with_value(effective.value)
        .with_read_only(matches!(key, BROKER_MESSAGE_BYTES_MAX | BROKER_SEGMENT_BYTES))
        .with_config_source(effective.source)
        .with_config_type(match key {
            topic_config::MIN_ISR
            | log_policy::MESSAGE_BYTES_MAX
            | log_policy::SEGMENT_BYTES
            | BROKER_MESSAGE_BYTES_MAX
            | BROKER_SEGMENT_BYTES => INT,
            log_policy::RETENTION_MS
            | log_policy::RETENTION_BYTES
            | log_policy::LOCAL_RETENTION_MS
            | log_policy::SEGMENT_MS
            | log_policy::FLUSH_MESSAGES
            | log_policy::FLUSH_MS => LONG,
            log_policy::CLEANUP_POLICY => LIST,
            topic_config::UNCLEAN_ELECTION => BOOLEAN,
            _ => STRING,
        })
        .with_synonyms(synonyms)
}
