//! Fetch (1): reads batches; a follower's fetch also acknowledges.

mod flat;
mod objects;
mod request;
mod response;
mod stream;

pub(crate) use flat::{
    FetchParams, FetchResponseTopics, FetchTopics, FetchedTopics, FlatFetch, decode_fetch_response,
};
pub use request::{
    FetchPartition, FetchRequest, FetchTopic, FetchingReplica, ForgottenTopic, TopicRef,
    encode_fetch_request,
};
pub use response::{
    FetchPartitionResponse, FetchResponse, FetchTopicResponse, encode_fetch_response,
};
pub(crate) use stream::streamed_after;

use super::prelude::*;

pub(super) type Request = FetchRequest;
pub(super) type Response = FetchResponse;

/// Controllers serve only version 17, which is enough because the metadata log is always fetched
/// with topic ids and replica state.
pub(super) const SPEC: Spec = Spec::new(1, versions(4, 17), 12, Served::ControllerFrom(17));

#[cfg(test)]
pub(super) mod samples {
    pub(in crate::kafka::wire) use crate::kafka::wire::tests::hot_samples::{
        fetch_request as request, fetch_response as response,
    };
}
