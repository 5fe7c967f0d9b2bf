//! What `page-cache-flush` has written and not synced.

use crate::kafka::types::{MonotonicTime, Offset};

/// Progress of the syncs of `page-cache-flush`.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Flushing {
    /// Everything below was covered by a sync that was issued.
    pub(in crate::cluster::storage) sync_issued_offset: Offset,
    /// Segment that the data since then is in.
    pub(in crate::cluster::storage) segment: Offset,
    /// When the oldest data since then was written.
    pub(in crate::cluster::storage) unsynced_since: Option<MonotonicTime>,
}

impl Flushing {
    pub(in crate::cluster::storage) fn new(segment: Offset, synced_offset: Offset) -> Flushing {
        Flushing { sync_issued_offset: synced_offset, segment, unsynced_since: None }
    }

    /// The log was cut or restarted: what is left is synced.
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
