//! Changes dynamic settings of a topic or the cluster.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, UpdateFeaturesRequest};

use super::blocking::{Client, ClientError, accepted};
use crate::kafka::wire::config_numbers::{BROKER, TOPIC};

const VERSION: i16 = 1;
const UPDATE_FEATURES_VERSION: i16 = 2;
/// The upgrade types of UpdateFeatures. An unsafe downgrade may lose metadata.
const UPGRADE: i8 = 1;
const UNSAFE_DOWNGRADE: i8 = 3;
const DELETE: i8 = 1;

/// The resource that settings belong to.
#[derive(Clone, Copy, Debug)]
pub enum Whose<'a> {
    /// One topic.
    Topic(&'a str),
    /// The cluster-wide defaults for all topics.
    Cluster,
}

impl<'a> Whose<'a> {
    /// Returns the resource's type and name, as Kafka's config requests encode them.
    pub(super) fn resource(self) -> (i8, &'a str) {
        match self {
            Whose::Topic(name) => (TOPIC, name),
            Whose::Cluster => (BROKER, ""),
        }
    }
}

impl Client {
    /// Sets and deletes settings atomically.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the change was rejected. After other errors it may still be
    /// applied.
    pub fn alter_settings(
        &mut self,
        whose: Whose<'_>,
        set: &[(String, String)],
        delete: &[String],
    ) -> Result<(), ClientError> {
        let (resource_type, name) = whose.resource();
        let set = set.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(key.clone().into())
                .with_value(Some(value.clone().into()))
        });
        let delete = delete.iter().map(|key| {
            AlterableConfig::default()
                .with_name(key.clone().into())
                .with_config_operation(DELETE)
                .with_value(None)
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name.to_owned().into())
            .with_configs(set.chain(delete).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.request(VERSION, request)?;
        let what = match whose {
            Whose::Topic(name) => format!("alter topic {name}"),
            Whose::Cluster => "alter the cluster's defaults".to_owned(),
        };
        response.responses.iter().try_for_each(|outcome| {
            accepted(&what, outcome.error_code, outcome.error_message.as_deref())
        })
    }

    /// Finalizes a feature at `level`. With `is_downgrade` this is an unsafe downgrade.
    ///
    /// # Errors
    /// As [`Client::alter_settings`].
    pub fn set_feature(
        &mut self,
        feature: &str,
        level: i16,
        is_downgrade: bool,
    ) -> Result<(), ClientError> {
        let update = FeatureUpdateKey::default()
            .with_feature(feature.to_owned().into())
            .with_max_version_level(level)
            .with_upgrade_type(if is_downgrade { UNSAFE_DOWNGRADE } else { UPGRADE });
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let response = self.request(UPDATE_FEATURES_VERSION, request)?;
        let what = format!("finalize {feature} at level {level}");
        accepted(&what, response.error_code, response.error_message.as_deref())
    }
}
