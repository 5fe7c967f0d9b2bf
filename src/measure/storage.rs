//! What the logs of a process have done to the disk.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};

use super::clock;
use crate::types::MonotonicTime;

/// Older marks are dropped; their counters remain.
const MARKS_MAX: usize = 4096;

/// A count that only grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counter {
    /// Syncs and synced writes of commit groups.
    Syncs,
    /// Records in commit groups.
    Records,
    /// Bytes of batches written to segments.
    PayloadBytes,
    /// Zeros that fill direct writes to segments up to the block.
    PaddingBytes,
    /// Bytes written to journals, headers and padding included.
    JournalBytes,
    /// Zeros written to prepare segments.
    ZeroFillBytes,
    /// Segments rolled.
    Rolls,
    /// Journal checkpoints completed.
    Checkpoints,
    /// Segments deleted by retention.
    Deletions,
    /// Rolls at which the next segment's file was not ready.
    SegmentWaits,
    /// Times a full journal held appends back.
    JournalWaits,
}

const COUNTERS: usize = Counter::JournalWaits as usize + 1;

/// Counters, and when the rare events among them happened.
#[derive(Debug, Default)]
pub(crate) struct StorageCounters {
    counts: [AtomicU64; COUNTERS],
    marks: Mutex<VecDeque<(MonotonicTime, Counter)>>,
}

impl StorageCounters {
    /// Those of this process.
    pub(crate) fn global() -> &'static StorageCounters {
        static GLOBAL: LazyLock<StorageCounters> = LazyLock::new(StorageCounters::default);
        &GLOBAL
    }

    pub(crate) fn add(&self, counter: Counter, amount: u64) {
        self.counts[counter as usize].fetch_add(amount, Ordering::Relaxed);
    }

    /// Counts a roll, checkpoint or deletion, and notes its time.
    pub(crate) fn mark(&self, counter: Counter) {
        self.add(counter, 1);
        let mut marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((clock::now(), counter));
    }
}
