//! Tracks the state that follows from a log's batches: its end offset, its leader epochs and its
//! idempotent producers.

use crate::kafka::record::{self, BatchHeader, Producers};
use crate::kafka::types::{LeaderEpoch, Offset};

use super::StorageError;

/// The state that follows from a log's batches (end offset, leader epochs and producer state),
/// updated at each append and truncation.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The offset that the next record gets.
    pub log_end_offset: Offset,
    /// Every leader epoch that has batches in the log, with the base offset of its first batch.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The state of the idempotent producers at the log end offset.
    pub producers: Producers,
}

impl Contents {
    /// Creates the state of an empty log that begins at offset `at`.
    pub fn starting_at(at: Offset) -> Contents {
        Contents { log_end_offset: at, epochs: Vec::new(), producers: Producers::starting_at(at) }
    }

    /// Checks that `batch` has the stated offsets and leader epoch and may be appended next, and
    /// returns its header. With `stamp`, the batch need not carry its base offset and epoch yet.
    ///
    /// # Errors
    /// [`StorageError::NotContiguous`], [`StorageError::OlderEpoch`], [`StorageError::BadBatch`] or
    /// [`StorageError::BadSpan`].
    pub fn check(
        &self,
        batch: &[u8],
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<BatchHeader, StorageError> {
        let log_end_offset = self.log_end_offset;
        if base_offset != log_end_offset {
            return Err(StorageError::NotContiguous { base_offset, log_end_offset });
        }
        if let Some(latest) = self.latest_epoch().filter(|latest| *latest > leader_epoch) {
            return Err(StorageError::OlderEpoch { leader_epoch, latest });
        }
        let header = record::parse_batch(batch).map_err(StorageError::BadBatch)?;
        let records = i64::from(header.last_offset_delta) + 1;
        let is_stamped = header.base_offset == base_offset && header.leader_epoch == leader_epoch;
        let is_span = records > 0 && end_offset == base_offset.plus(records);
        if header.size_bytes != batch.len() || !is_span || !(stamp || is_stamped) {
            return Err(StorageError::BadSpan { base_offset, end_offset, records });
        }
        Ok(header)
    }

    /// Records the append of a batch that has passed `check`.
    pub fn append(&mut self, header: &BatchHeader, end_offset: Offset, leader_epoch: LeaderEpoch) {
        let base_offset = self.log_end_offset;
        if self.latest_epoch().is_none_or(|latest| latest < leader_epoch) {
            self.epochs.push((leader_epoch, base_offset));
        }
        self.producers.append(header, base_offset);
        self.log_end_offset = end_offset;
    }

    /// Records that the batches from offset `end` on were truncated.
    pub fn truncate(&mut self, end: Offset) {
        self.epochs.retain(|(_, start)| *start < end);
        self.producers.truncate(end);
        self.log_end_offset = end;
    }

    /// Forgets the leader epochs before the one that covers the batch at `first`.
    pub(super) fn forget_epochs_below(&mut self, first: Offset) {
        let started = self.epochs.partition_point(|(_, start)| *start <= first);
        self.epochs.drain(..started.saturating_sub(1));
    }

    fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }
}
