//! Deleting the front of a log.

use crate::types::Offset;

/// What retention needs to know of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentSummary {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset after its last record.
    pub end_offset: Offset,
    /// Bytes used; preallocated space does not count.
    pub bytes: u64,
    /// The largest record timestamp, or the time of the last write if the records have none.
    pub largest_timestamp_ms: i64,
}
