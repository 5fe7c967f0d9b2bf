//! Keeps a log's most recent batches in memory. Segment writes and most reads are served from
//! there.

pub(super) mod aligned;
pub(super) mod spliced;
pub(super) mod tail;
pub(super) mod tail_chunk;
