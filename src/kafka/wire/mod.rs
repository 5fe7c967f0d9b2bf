//! Encodes and decodes Kafka messages, checking every length and count first.
//!
//! `apis` has one file per API, with its versions, its server and its messages. `frame` handles
//! headers; `Reader` checks each primitive against the remaining bytes, and `Writer` passes
//! payloads through without copying. Produce, Fetch and the KIP-966 messages that the schema crate
//! lacks have their own codecs. All others use the schema crate, after a bounds check (`bounds`,
//! `shapes`), because its decoders trust their input. Brokers use Produce and Fetch through `flat`,
//! which does not allocate.
//!
//! No input panics, and no allocation is sized by the input. The engine strips the length prefix
//! from frames.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

#[macro_use]
mod shapes;

mod api;
mod apis;
mod body;
mod bounds;
mod by_topic;
pub mod config_numbers;
mod embedded_protocol;
mod error;
mod fields;
mod first_records;
mod flat;
mod frame;
mod group_record;
mod head;
mod metadata_record;
mod object_event;
mod reader;
mod stamps;
pub(crate) mod status;
mod writer;

pub use api::{Listener, VersionRange};
pub(crate) use apis::forwarded;
pub use apis::{
    ApiKey, ElectLeadersOutcome, ElectLeadersRequest, ElectLeadersResponse, ElectLeadersTopic,
    ElectLeadersTopicResponse, FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse,
    FetchTopic, FetchTopicResponse, FetchingReplica, ForgottenTopic, ProducePartition,
    ProducePartitionResponse, ProduceRequest, ProduceResponse, ProduceTopic, ProduceTopicResponse,
    QUORUM_VOTER_CLIENT_ID, ReplicaLogInfo, ReplicaLogInfoRequest, ReplicaLogInfoResponse, Request,
    Response, TopicRef, api_versions_response, ask_clock, ask_traffic, asks_traffic, damaged,
    encode_fetch_request, encode_fetch_response, encode_produce_request, encode_produce_response,
    is_joined, latest_offset_request, resources, session_timeout, set_damaged, tell_clock,
    tell_traffic, told_clock, told_traffic, with_joined, with_resources, with_session_timeout,
};
pub(crate) use apis::{
    FetchParams, FetchResponseTopics, FetchTopics, FetchedTopics, FlatFetch, FlatProduce,
    ProduceParams, ProduceResults, TypedRequest, decode_fetch_response, decode_produce_response,
    storage_report, storage_request, streamed_after, with_storage_report,
};
pub(crate) use bounds::RESPONSE_BYTES_MAX;
pub(crate) use by_topic::ByTopic;
pub(crate) use embedded_protocol::subscribed_topics;
pub use embedded_protocol::{
    encode_assignment, encode_subscription, read_assignment, read_subscription,
};
#[cfg(test)]
pub use error::Problem;
pub use error::WireError;
pub use fields::{CurrentLeader, millis};
pub(crate) use first_records::{fetched_records_at, produced_records_at};
pub(crate) use flat::{Decoded, FrameEncoder, RequestDecoder};
pub use frame::{encode_request, encode_response, parse_request, parse_response};
#[cfg(test)]
pub use group_record::GroupRecordError;
pub use group_record::{decode_group_record, encode_group_record};
pub use head::RequestHead;
#[cfg(any(test, feature = "internals"))]
pub use head::correlation_id;
pub use metadata_record::{
    MetadataRecordError, decode_metadata_record, encode_metadata_batch, encode_metadata_record,
};
pub use object_event::{decode_object_event, encode_object_event};
pub use reader::ELEMENTS_MAX;
pub use stamps::HighWatermarkTrace;

#[cfg(test)]
mod tests;
