//! The API versions that the load generator supports, and its fetch requests and responses.
//!
//! `wire` does the encoding.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::kafka::protocol::fetch_session::SessionRequest;
use crate::kafka::types::{ErrorCode, Offset};
use crate::kafka::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchResponse, FetchTopic, Response, TopicRef,
    VersionRange,
};
use crate::load::client::errors::{Reaction, reaction};
use crate::runtime::measure::evidence::Throttle;

use super::CLIENT_ID;

/// The supported Produce versions, all of which identify topics by name. From version 9 on,
/// responses can carry [`crate::kafka::types::BrokerStamps`].
pub const PRODUCE: VersionRange = VersionRange { min: 3, max: 12 };

/// The supported Fetch versions. From version 12 on, ackmark's brokers can report when the high
/// watermark advanced, and from 13 on, they keep fetch sessions.
pub const FETCH: VersionRange = VersionRange { min: 4, max: 17 };

/// The API versions negotiated with a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The Produce version.
    pub produce: i16,
    /// The Fetch version.
    pub fetch: i16,
}

/// The most bytes that a fetch requests from one partition. This is the default of Kafka's
/// `max.partition.fetch.bytes`, and holds sixteen batches of 64 KiB.
const FETCH_PARTITION_BYTES_MAX: i32 = 1 << 20;

/// The most bytes that a fetch requests from all partitions together, which is well below the limit
/// on a frame's size.
const FETCH_BYTES_MAX: i32 = 32 << 20;

/// A response could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// Encodes a consumer's fetch request, which also asks for the times at which the high watermark
/// advanced. The broker may wait for `max_wait`, unless the request opens a session.
pub fn fetch(
    correlation_id: i32,
    version: i16,
    topic: &TopicRef,
    max_wait: Duration,
    ask: &SessionRequest<'_, Offset>,
) -> Bytes {
    let partitions = ask
        .fetches
        .iter()
        .map(|(of, from)| FetchPartition::plain(of.partition, *from, FETCH_PARTITION_BYTES_MAX));
    let partitions: Vec<_> = partitions.collect();
    let topics = (!partitions.is_empty()).then(|| FetchTopic { topic: topic.clone(), partitions });
    let max_wait_ms = if ask.is_first { 0 } else { wire::millis(max_wait) };
    let (session_id, session_epoch) = ask.session;
    let request = FetchRequest {
        session_id,
        session_epoch,
        trace_high_watermark: true,
        ..FetchRequest::plain(max_wait_ms, FETCH_BYTES_MAX, topics.into_iter().collect())
    };
    wire::encode_fetch_request(correlation_id, CLIENT_ID, version, &request)
}

/// Decodes the response to a [`fetch`], and returns it with its correlation id.
pub fn read_fetch(
    version: i16,
    frame: BytesMut,
    throttle: &mut Throttle,
) -> Result<(i32, FetchResponse), Malformed> {
    let frame = frame.freeze();
    throttle.record(FetchResponse::throttle_time_ms(version, &frame).ok_or(Malformed)?);
    match wire::parse_response(ApiKey::Fetch, version, frame) {
        Ok((correlation_id, Response::Fetch(response))) => Ok((correlation_id, response)),
        Ok(_) | Err(_) => Err(Malformed),
    }
}

/// Returns whether `error` requires a new fetch session.
pub fn says_session_is_over(error: ErrorCode) -> bool {
    reaction(error) == Reaction::NewSession
}

/// Returns whether `error` suggests that this broker is not, or no longer, the partition's leader.
pub fn says_leader_moved(error: ErrorCode) -> bool {
    reaction(error) == Reaction::RefreshMetadata
}
