//! A broker's storage counters, in a tagged field that Kafka's brokers skip.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::kafka::types::MonotonicTime;

/// The tag of the storage field. In the request it holds the time on the broker's clock from which
/// events are wanted (uint64). In the response it holds a JSON object.
const STORAGE: i32 = 10_030;

/// Returns a request for the counters, and for the events from `since` on.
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

/// Returns the report in `response`, if there is one.
pub(crate) fn storage_report(response: &DescribeClusterResponse) -> Option<&Bytes> {
    response.unknown_tagged_fields.get(&STORAGE)
}
