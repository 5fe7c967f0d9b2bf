//! The API versions that the driver speaks, and its fetch requests and responses.
//!
//! Leaves the bytes to `wire`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::measure::evidence::Throttle;
use crate::protocol::fetch_session::Ask;
use crate::types::{ErrorCode, Offset};
use crate::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchResponse, FetchTopic, Response, TopicRef,
    VersionRange,
};

use super::CLIENT_ID;

/// Versions that name topics; from 9 on they have tagged fields for [`crate::types::BrokerStamps`].
pub const PRODUCE: VersionRange = VersionRange { min: 3, max: 12 };

/// From 12 on they have tagged fields for the high watermark's trace, from 13 on this product's brokers
/// keep fetch sessions.
pub const FETCH: VersionRange = VersionRange { min: 4, max: 17 };

/// The versions in which a cluster is spoken to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// Of Produce.
    pub produce: i16,
    /// Of Fetch.
    pub fetch: i16,
}

/// Bytes of one partition a fetch asks for: Kafka's own default, and sixteen batches of 64 KiB.
const FETCH_PARTITION_BYTES_MAX: i32 = 1 << 20;

/// Bytes a fetch asks for over all partitions: well below any frame limit.
const FETCH_BYTES_MAX: i32 = 32 << 20;

/// An answer that is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// The frame of a consumer's fetch request, with the high watermark's trace. The answer may wait for
/// `max_wait`, unless it is to open a session.
pub fn fetch(
    correlation_id: i32,
    version: i16,
    topic: &TopicRef,
    max_wait: Duration,
    ask: &Ask<'_, Offset>,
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

/// Reads the answer to a [`fetch`] request of this `version`, with its correlation id.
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

/// Whether an error says that a fetch session has to begin anew.
pub fn says_session_is_over(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch)
}

/// Whether an error says that the partition's leader is not, or no longer, this broker.
pub fn says_leader_moved(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::KafkaStorageError
    )
}
