//! A topic that several cells load one after the other, so that only the first creates its logs.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use crate::kafka::types::Offset;

/// The state that a cell passes to the next one on the same topic.
#[derive(Debug, Default)]
pub(crate) struct StandingTopic {
    exists: AtomicBool,
    /// Where the consumers of the next cell start, by partition.
    end_offsets: Vec<AtomicI64>,
}

impl StandingTopic {
    pub(crate) fn new(partitions: u32) -> StandingTopic {
        let end_offsets = (0..partitions).map(|_| AtomicI64::new(0)).collect();
        StandingTopic { exists: AtomicBool::new(false), end_offsets }
    }

    /// A topic that an earlier run has loaded up to these offsets.
    pub(crate) fn ending_at(offsets: &[i64]) -> StandingTopic {
        let end_offsets = offsets.iter().copied().map(AtomicI64::new).collect();
        StandingTopic { exists: AtomicBool::new(true), end_offsets }
    }

    pub(super) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    pub(super) fn end_offset(&self, partition: usize) -> Offset {
        Offset(self.end_offsets.get(partition).map_or(0, |end| end.load(Ordering::Relaxed)))
    }

    /// Records the end of one thread's load. `end_offsets` is empty if it does not consume.
    pub(super) fn advance(&self, end_offsets: impl Iterator<Item = Offset>) {
        self.exists.store(true, Ordering::Relaxed);
        for (known, end) in self.end_offsets.iter().zip(end_offsets) {
            known.fetch_max(end.0, Ordering::Relaxed);
        }
    }
}
