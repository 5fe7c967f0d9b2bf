//! The requests of the [`MetadataClient`].

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::MetadataClient;
use crate::client::versions;
use crate::driver::CLIENT_ID;
use crate::wire::{self, ApiKey, Request};

/// The first version of Metadata that reports authorized operations (KIP-430).
const METADATA_WITH_OPERATIONS: i16 = 8;

impl MetadataClient {
    pub(super) fn request(&self, api: ApiKey) -> Request {
        match api {
            ApiKey::ApiVersions if self.agreed.api_versions == 0 => {
                Request::ApiVersions(ApiVersionsRequest::default())
            }
            ApiKey::ApiVersions => versions::request(CLIENT_ID),
            ApiKey::CreateTopics => Request::CreateTopics(self.create_request()),
            ApiKey::InitProducerId => Request::InitProducerId(
                InitProducerIdRequest::default()
                    .with_transactional_id(None)
                    .with_producer_id((-1).into())
                    .with_producer_epoch(-1),
            ),
            _ => {
                let topic = MetadataRequestTopic::default()
                    .with_name(Some(TopicName(self.topic.name.clone())));
                let wants_operations =
                    self.wants_operations && self.agreed.metadata >= METADATA_WITH_OPERATIONS;
                let request = MetadataRequest::default()
                    .with_topics(Some(vec![topic]))
                    .with_include_topic_authorized_operations(wants_operations);
                Request::Metadata(request.with_allow_auto_topic_creation(false))
            }
        }
    }

    fn create_request(&self) -> CreateTopicsRequest {
        let configs = self.topic.configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_value(Some(StrBytes::from_string(value.clone())))
        });
        let topic = CreatableTopic::default()
            .with_name(TopicName(self.topic.name.clone()))
            .with_num_partitions(self.topic.partitions)
            .with_replication_factor(self.topic.replication_factor)
            .with_configs(configs.collect());
        let timeout_ms = wire::millis(self.request_timeout);
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms)
    }
}
