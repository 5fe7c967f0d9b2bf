//! Deprecated accessors that the broker no longer uses. They remain because they are part of the
//! released API.

use super::PartitionLog;
use crate::kafka::types::{LeaderEpoch, Offset};

impl PartitionLog {
    /// Returns the alignment of writes to a segment, in bytes.
    #[deprecated(note = "use `DirectIo::block_bytes`")]
    pub fn block_bytes(&self) -> usize {
        self.segments.spec.block_bytes
    }

    /// Returns each leader epoch in the log with its first offset.
    #[deprecated(note = "use `Contents::epochs`")]
    pub fn leader_epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.contents.epochs
    }

    /// Returns the first offset that is served from memory.
    #[deprecated(note = "`read` reports whether it needs the disk")]
    pub fn memory_start_offset(&self) -> Offset {
        self.writes.tail.start_offset()
    }
}
