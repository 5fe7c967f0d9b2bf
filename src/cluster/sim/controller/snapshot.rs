//! A snapshot of the metadata log, served as the real controller serves it. A fetch at offset 0
//! gets the whole snapshot, and a fetch at any other offset that the snapshot covers is out of
//! range.

use bytes::Bytes;

use crate::cluster::sim::scenarios;
use crate::cluster::sim::stats::Stats;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{ErrorCode, LeaderEpoch, Offset};
use crate::kafka::wire;

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    /// The snapshot's end offset, from which the log is retained; `None` without a snapshot.
    end: Option<Offset>,
    batches: Vec<Bytes>,
    pub(super) stats: Stats,
}

impl Snapshot {
    pub(super) fn take(&mut self, metadata: &ClusterMetadata) {
        let batch = |(offset, record)| {
            wire::encode_metadata_batch(std::slice::from_ref(&record), offset, LeaderEpoch(0), 0)
        };
        self.end = Some(metadata.end_offset());
        self.batches = metadata.to_records().into_iter().map(batch).collect();
    }

    pub(super) fn discard(&mut self) {
        self.end = None;
    }

    /// Returns the response to a fetch at `from`; `None` if the log still has that offset.
    pub(super) fn fetch(&mut self, from: Offset) -> Option<Result<Vec<Bytes>, ErrorCode>> {
        self.end.filter(|end| from < *end)?;
        if from > Offset::ZERO {
            self.stats.add(scenarios::FETCH_BEHIND_SNAPSHOT, 1);
            return Some(Err(ErrorCode::OffsetOutOfRange));
        }
        self.stats.add(scenarios::SNAPSHOT_SERVED, 1);
        Some(Ok(self.batches.clone()))
    }
}
