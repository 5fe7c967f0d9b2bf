//! Finds the oldest record of a partition that the group left unread when the load ended.

use std::net::SocketAddr;
use std::time::Duration;

use super::reader::Reader;
use crate::kafka::types::{ErrorCode, Offset, PartitionId, TopicId};
use crate::kafka::wire::{FetchPartition, FetchRequest, FetchTopic, TopicRef};
use crate::load::client::blocking::Client;

/// The last version of Fetch that identifies a topic by its name.
const FETCH_VERSION: i16 = 12;
/// The size limit of the fetch. A broker sends the first batch whole, and no other is needed.
const FETCH_BYTES_MAX: i32 = 1;

/// Returns the time, in nanoseconds of the monotonic clock, since which the record at `offset` has
/// been readable, or 0 if retention has already deleted it. Returns `None` if no such record is
/// committed, or if the partition's `leader` does not respond within `timeout`.
pub(crate) fn readable_since_ns(
    leader: SocketAddr,
    (topic, partition): (&str, PartitionId),
    offset: Offset,
    timeout: Duration,
) -> Option<u64> {
    let topic = TopicRef { name: topic.to_owned().into(), id: TopicId::ZERO };
    let partitions = vec![FetchPartition::plain(partition, offset, FETCH_BYTES_MAX)];
    let request = FetchRequest {
        trace_high_watermark: true,
        ..FetchRequest::plain(0, FETCH_BYTES_MAX, vec![FetchTopic { topic, partitions }])
    };
    let mut client = Client::connect(&leader.to_string(), timeout).ok()?;
    let response = client.request_in(FETCH_VERSION, request).ok()?;
    let fetched = response.topics.first()?.partitions.first()?;
    if fetched.error == ErrorCode::OffsetOutOfRange {
        return (fetched.log_start_offset? > offset).then_some(0);
    }
    let mut reader = Reader::new(offset, 0);
    reader.take(partition.0.unsigned_abs(), fetched);
    reader.next().map(|batch| batch.visible_ns.unwrap_or(batch.due_ns))
}
