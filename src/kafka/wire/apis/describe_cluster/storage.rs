//! A broker's storage counters, in a tagged field that Kafka's brokers skip.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::kafka::types::MonotonicTime;

/// In the request a uint64: from when on, by the broker's clock, events are wanted. In the response
/// a JSON object.
const STORAGE: i32 = 10_030;

/// A request for the counters, and for the events from `since` on.
pub(crate) fn storage_request(since: MonotonicTime) -> DescribeClusterRequest {
    let since = Bytes::copy_from_slice(&since.0.to_be_bytes());
    DescribeClusterRequest::default().with_unknown_tagged_field(STORAGE, since)
}

/// Adds the `report` to `response` if `request` asks for one.
pub(crate) fn with_storage_report(
    response: DescribeClusterResponse,
    request: &DescribeClusterRequest,
    report: impl FnOnce(MonotonicTime) -> Option<Vec<u8>>,
) -> DescribeClusterResponse {
    let field = request.unknown_tagged_fields.get(&STORAGE);
    let since = field.and_then(|field| <[u8; 8]>::try_from(&field[..]).ok());
    match since.and_then(|since| report(MonotonicTime(u64::from_be_bytes(since)))) {
        Some(report) => response.with_unknown_tagged_field(STORAGE, report.into()),
        None => response,
    }
}

/// The report in `response`, if there is one.
pub(crate) fn storage_report(response: &DescribeClusterResponse) -> Option<&Bytes> {
    response.unknown_tagged_fields.get(&STORAGE)
}
