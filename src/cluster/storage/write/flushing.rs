//! Tracks the records that a `page-cache-flush` log has written but not yet synced.

use crate::kafka::types::{MonotonicTime, Offset};

/// The progress of a `page-cache-flush` log's syncs.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Flushing {
    /// The offset below which all records are covered by an issued sync.
    pub(in crate::cluster::storage) sync_issued_offset: Offset,
    /// The base offset of the segment that holds the unsynced records.
    pub(in crate::cluster::storage) segment: Offset,
    /// The time at which the oldest unsynced record was written, if there is one.
    pub(in crate::cluster::storage) unsynced_since: Option<MonotonicTime>,
}

impl Flushing {
    pub(in crate::cluster::storage) fn new(segment: Offset, synced_offset: Offset) -> Flushing {
        Flushing { sync_issued_offset: synced_offset, segment, unsynced_since: None }
    }

    /// Resets the state after a truncation or restart, which leaves the log synced up to
    /// `synced_offset`.
    pub(in crate::cluster::storage) fn cut(&mut self, segment: Offset, synced_offset: Offset) {
        self.sync_issued_offset = synced_offset;
        self.segment = segment;
        self.unsynced_since = None;
    }

    pub(in crate::cluster::storage) fn issued(&mut self, offset: Offset) {
        self.sync_issued_offset = offset;
        self.unsynced_since = None;
    }
}
