//! Reads which operations the ACLs allow a user on a topic or on the cluster, as the cluster
//! reports them (KIP-430).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};

use super::blocking::{Client, ClientError};
use crate::kafka::wire::ApiKey;

const METADATA_VERSION: i16 = 12;
/// The first and the last version of Metadata that report the permissions on the cluster.
const CLUSTER_VERSIONS: [i16; 2] = [8, 10];

/// An ACL operation. Each variant's value is Kafka's code for it, which is also its bit position in
/// the field of authorized operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read = 3,
    Write = 4,
    Delete = 6,
    Describe = 8,
    DescribeConfigs = 10,
}

/// A user's permissions on a topic. The default denies nothing, and is used if the cluster does not
/// report permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Permissions {
    denied: i32,
}

impl Permissions {
    pub(crate) fn of(topic: &MetadataResponseTopic) -> Permissions {
        // Read, Write and Delete each imply Describe, so a user who may not describe the topic has
        // none of them.
        if topic.error_code == ResponseError::TopicAuthorizationFailed.code() {
            return Permissions { denied: !0 };
        }
        match topic.topic_authorized_operations {
            allowed @ 1.. => Permissions { denied: !allowed },
            _ => Permissions::default(),
        }
    }

    pub(crate) fn without(self, operation: Operation) -> Permissions {
        Permissions { denied: self.denied | 1 << operation as i32 }
    }

    /// Returns whether the cluster reported the permissions. No operation uses the sign bit, so
    /// that bit of `denied` is set exactly if they were reported.
    pub(super) fn are_known(self) -> bool {
        self.denied < 0
    }

    pub(crate) fn lacks(self, operation: Operation) -> bool {
        self.without(operation) == self
    }
}

impl Client {
    /// Returns the user's permissions on `topic`, which need not exist and is not created.
    pub(super) fn permissions(&mut self, topic: &str) -> Result<Permissions, ClientError> {
        let named =
            MetadataRequestTopic::default().with_name(Some(TopicName(topic.to_owned().into())));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![named]))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let response = self.request(METADATA_VERSION, request)?;
        Ok(response.topics.first().map(Permissions::of).unwrap_or_default())
    }

    /// Returns whether the cluster confirms that the user has Describe on the cluster.
    pub(super) fn may_describe_cluster(&mut self) -> Result<bool, ClientError> {
        let [first, last] = CLUSTER_VERSIONS;
        if self.version(ApiKey::Metadata, last)? < Some(first) {
            return Ok(false);
        }
        let request = MetadataRequest::default()
            .with_topics(Some(Vec::new()))
            .with_include_cluster_authorized_operations(true);
        let allowed = self.request(last, request)?.cluster_authorized_operations;
        Ok(allowed > 0 && allowed & (1 << Operation::Describe as i32) != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_right_is_missing_only_if_the_cluster_says_so() {
        for (error, operations, expected) in [
            (0, 0b1_0001_0000, [true, false, false]),
            (3, 0b1_0000_1000, [false, true, false]),
            (29, i32::MIN, [true; 3]),
            (0, i32::MIN, [false; 3]),
            (3, 0, [false; 3]),
        ] {
            let topic = MetadataResponseTopic::default()
                .with_error_code(error)
                .with_topic_authorized_operations(operations);
            let asked = [Operation::Read, Operation::Write, Operation::Describe];
            assert_eq!(
                asked.map(|operation| Permissions::of(&topic).lacks(operation)),
                expected,
                "{topic:?}"
            );
        }
    }
}
