//! The Kafka APIs that ackmark speaks.
//!
//! Each API has one file or folder with its key and versions, the listener that serves it, and its
//! messages' shapes and codecs. The table at the end of this file lists them, and generates
//! [`ApiKey`], [`Request`], [`Response`] and the code that dispatches on the API.

mod allocate_producer_ids;
mod alter_partition;
mod alter_partition_reassignments;
mod api_versions;
mod broker_heartbeat;
mod broker_registration;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_topics;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod elect_leaders;
mod fetch;
mod find_coordinator;
mod get_replica_log_info;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod sasl_authenticate;
mod sasl_handshake;
mod sync_group;
mod update_features;

pub use api_versions::api_versions_response;
pub use broker_heartbeat::{resources, with_resources};
pub use broker_registration::{damaged, set_damaged};
pub use consumer_group_heartbeat::{session_timeout, with_session_timeout};
pub use describe_cluster::{
    ask_clock, ask_traffic, asks_traffic, tell_clock, tell_traffic, told_clock, told_traffic,
};
pub(crate) use describe_cluster::{storage_report, storage_request, with_storage_report};
pub use describe_quorum::QUORUM_VOTER_CLIENT_ID;
pub use elect_leaders::{
    ElectLeadersOutcome, ElectLeadersRequest, ElectLeadersResponse, ElectLeadersTopic,
    ElectLeadersTopicResponse,
};
pub(crate) use fetch::{
    FetchParams, FetchResponseTopics, FetchTopics, FetchedTopics, FlatFetch, decode_fetch_response,
    streamed_after,
};
pub use fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
    FetchTopicResponse, FetchingReplica, ForgottenTopic, TopicRef, encode_fetch_request,
    encode_fetch_response,
};
pub use get_replica_log_info::{ReplicaLogInfo, ReplicaLogInfoRequest, ReplicaLogInfoResponse};
pub use heartbeat::{is_joined, with_joined};
pub use list_offsets::latest_offset_request;
pub(crate) use produce::{FlatProduce, ProduceParams, ProduceResults, decode_produce_response};
pub use produce::{
    ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceResponse, ProduceTopic,
    ProduceTopicResponse, encode_produce_request, encode_produce_response,
};

use super::api::Spec;
use super::body::{Body, Encoder, Message};
use super::error::WireError;

/// The imports that all API files share.
mod prelude {
    pub(super) use crate::kafka::wire::api::{Served, Spec, versions};
    pub(super) use crate::kafka::wire::body::{Body, Encoder, Message};
    pub(super) use crate::kafka::wire::bounds::Shape::{Array, NullableStruct, String, Struct};
    pub(super) use crate::kafka::wire::bounds::{Field, NEWEST, Shape, Tag};
    pub(super) use crate::kafka::wire::error::{Problem, WireError};
    pub(super) use crate::kafka::wire::reader::Reader;
    pub(super) use crate::kafka::wire::shapes::{BOOL, BYTES, F64, I8, I16, I32, I64, UUID};
    pub(super) use crate::kafka::wire::writer::Writer;
}

/// Ties the body of a request to the body of its response.
pub(crate) trait TypedRequest {
    type Response;

    fn into_request(self) -> Request;

    /// Returns `None` if `response` belongs to another API.
    fn response_body(response: Response) -> Option<Self::Response>;
}

macro_rules! apis {
    ($($(#[$doc:meta])* $name:ident in $file:ident $(, forwarded $request:ident)?;)*) => {
        /// An API of the Kafka protocol that ackmark speaks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ApiKey {
            $($(#[$doc])* $name,)*
        }

        impl ApiKey {
            /// Every API.
            pub const ALL: &'static [ApiKey] = &[$(ApiKey::$name,)*];

            /// Returns Kafka's name for the API.
            pub fn name(self) -> &'static str {
                match self {
                    $(ApiKey::$name => stringify!($name),)*
                }
            }

            pub(super) fn spec(self) -> &'static Spec {
                const SPECS: &[Spec] = &[$($file::SPEC,)*];
                &SPECS[self as usize]
            }
        }

        /// A request of any API that ackmark speaks.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "each variant is the API of its name")]
        pub enum Request {
            $($name($file::Request),)*
            /// An ApiVersions request of a version that ackmark does not know. It is answered with
            /// UNSUPPORTED_VERSION in a version 0 body, and the connection is kept.
            UnsupportedApiVersions,
        }

        impl Request {
            /// Returns the request's API.
            pub fn api(&self) -> ApiKey {
                match self {
                    $(Request::$name(_) => ApiKey::$name,)*
                    Request::UnsupportedApiVersions => ApiKey::ApiVersions,
                }
            }

            /// Decodes a request of the API `body.api`.
            pub(super) fn read(body: &mut Body<'_>) -> Result<Request, WireError> {
                match body.api {
                    $(ApiKey::$name => Message::read(body).map(Request::$name),)*
                }
            }

            /// Encodes the request's body.
            ///
            /// # Panics
            /// For [`Request::UnsupportedApiVersions`].
            pub(super) fn write(&self, out: &mut Encoder) -> Result<(), WireError> {
                match self {
                    $(Request::$name(request) => request.write(out),)*
                    Request::UnsupportedApiVersions => {
                        panic!("nobody sends an unsupported version")
                    }
                }
            }
        }

        /// The requests that a broker passes on to the controller, as a pattern.
        macro_rules! forwarded {
            () => {
                $($(| $crate::kafka::wire::$request::$name(_))?)*
            };
        }
        pub(crate) use forwarded;

        /// A response of any API that ackmark speaks.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "each variant is the API of its name")]
        pub enum Response {
            $($name($file::Response),)*
        }

        impl Response {
            /// Returns the response's API.
            pub fn api(&self) -> ApiKey {
                match self {
                    $(Response::$name(_) => ApiKey::$name,)*
                }
            }

            /// Decodes a response of the API `body.api`.
            pub(super) fn read(body: &mut Body<'_>) -> Result<Response, WireError> {
                match body.api {
                    $(ApiKey::$name => Message::read(body).map(Response::$name),)*
                }
            }

            pub(super) fn write(&self, out: &mut Encoder) -> Result<(), WireError> {
                match self {
                    $(Response::$name(response) => response.write(out),)*
                }
            }
        }

        $(impl TypedRequest for $file::Request {
            type Response = $file::Response;

            fn into_request(self) -> Request {
                Request::$name(self)
            }

            fn response_body(response: Response) -> Option<Self::Response> {
                if let Response::$name(body) = response { Some(body) } else { None }
            }
        })*

        /// Returns a sample request of `api` that sets as many fields as `version` has.
        #[cfg(test)]
        pub(super) fn sample_request(api: ApiKey, version: i16) -> Request {
            match api {
                $(ApiKey::$name => Request::$name($file::samples::request(version)),)*
            }
        }

        /// Returns a sample response of `api` that sets as many fields as `version` has.
        #[cfg(test)]
        pub(super) fn sample_response(api: ApiKey, version: i16) -> Response {
            match api {
                $(ApiKey::$name => Response::$name($file::samples::response(version)),)*
            }
        }
    };
}

// Brokers pass a `forwarded` request on to the controller unchanged.
apis! {
    /// Appends batches.
    Produce in produce;
    /// Reads batches; a follower's fetch also acknowledges.
    Fetch in fetch;
    /// Looks up a partition's log start offset or latest offset.
    ListOffsets in list_offsets;
    /// Lists the brokers, the topics and their partitions' leaders.
    Metadata in metadata;
    /// Commits a group's offsets.
    OffsetCommit in offset_commit;
    /// Reads a group's committed offsets.
    OffsetFetch in offset_fetch;
    /// Finds the broker that coordinates a group.
    FindCoordinator in find_coordinator;
    /// A member takes part in its group's next generation.
    JoinGroup in join_group;
    /// A group member renews its session.
    Heartbeat in heartbeat;
    /// Members leave a group.
    LeaveGroup in leave_group;
    /// The group leader submits the assignment, and each member receives its part.
    SyncGroup in sync_group;
    /// Describes groups and their members.
    DescribeGroups in describe_groups;
    /// Lists the groups that one broker coordinates.
    ListGroups in list_groups;
    /// Negotiates the SASL mechanism.
    SaslHandshake in sasl_handshake;
    /// Lists the APIs and versions that a listener serves.
    ApiVersions in api_versions;
    /// Creates topics.
    CreateTopics in create_topics, forwarded Request;
    /// Deletes topics.
    DeleteTopics in delete_topics, forwarded Request;
    /// Gets an id for an idempotent producer.
    InitProducerId in init_producer_id;
    /// Finds the offset at which a leader epoch ends.
    OffsetForLeaderEpoch in offset_for_leader_epoch;
    /// Reads topic and broker settings.
    DescribeConfigs in describe_configs;
    /// Reports the size of each replica on disk.
    DescribeLogDirs in describe_log_dirs;
    /// One step of a SASL exchange.
    SaslAuthenticate in sasl_authenticate;
    /// Deletes groups.
    DeleteGroups in delete_groups;
    /// Requests leader elections. Version 3, with longest-log and designated elections, is
    /// KIP-966's.
    ElectLeaders in elect_leaders, forwarded Request;
    /// Changes single settings of topics and of the cluster.
    IncrementalAlterConfigs in incremental_alter_configs, forwarded Request;
    /// Starts or cancels partition reassignments.
    AlterPartitionReassignments in alter_partition_reassignments, forwarded Request;
    /// Lists the partition reassignments in progress.
    ListPartitionReassignments in list_partition_reassignments;
    /// Deletes a group's offsets.
    OffsetDelete in offset_delete;
    /// Describes the metadata log's voters and how far each has replicated it.
    DescribeQuorum in describe_quorum, forwarded Request;
    /// Proposes ISR changes to the controller.
    AlterPartition in alter_partition;
    /// Sets the cluster-wide version levels of features.
    UpdateFeatures in update_features, forwarded Request;
    /// Lists the brokers and the cluster id.
    DescribeCluster in describe_cluster;
    /// A broker registers with the controller.
    BrokerRegistration in broker_registration;
    /// A broker renews its session with the controller.
    BrokerHeartbeat in broker_heartbeat;
    /// Allocates a block of producer ids to a broker.
    AllocateProducerIds in allocate_producer_ids;
    /// A group member renews its session and receives its assignment (KIP-848).
    ConsumerGroupHeartbeat in consumer_group_heartbeat;
    /// Describes topics page by page, with their eligible leader replicas.
    DescribeTopicPartitions in describe_topic_partitions;
    /// Asks a broker where its replicas' logs end (KIP-966).
    GetReplicaLogInfo in get_replica_log_info;
    /// Raises log start offsets.
    DeleteRecords in delete_records;
    /// Lists the client quotas of a cluster that has any.
    DescribeClientQuotas in describe_client_quotas;
    /// Describes KIP-848 groups and their members.
    ConsumerGroupDescribe in consumer_group_describe;
    /// Reads the offsets of share groups (KIP-932).
    DescribeShareGroupOffsets in describe_share_group_offsets;
}
