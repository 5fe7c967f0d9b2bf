//! What the batches of a log add up to: where it ends, its leader epochs, its idempotent producers.

use crate::kafka::record::{self, BatchHeader, Producers};
use crate::kafka::types::{LeaderEpoch, Offset};

use super::StorageError;

/// See the module.
#[derive(Debug)]
pub struct Contents {
    /// Offset the next record gets.
    pub log_end_offset: Offset,
    /// Every leader epoch that has batches here, with the base offset of its first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Up to the log end offset.
    pub producers: Producers,
}

impl Contents {
    /// Of an empty log that begins at `at`.
    pub fn starting_at(at: Offset) -> Contents {
        Contents { log_end_offset: at, epochs: Vec::new(), producers: Producers::starting_at(at) }
    }

    /// Whether a batch is what the caller says and may come next; gives its header.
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

    /// Adds a batch that was checked.
    pub fn append(&mut self, header: &BatchHeader, end_offset: Offset, leader_epoch: LeaderEpoch) {
        let base_offset = self.log_end_offset;
        if self.latest_epoch().is_none_or(|latest| latest < leader_epoch) {
            self.epochs.push((leader_epoch, base_offset));
        }
        self.producers.append(header, base_offset);
        self.log_end_offset = end_offset;
    }

    /// The batches from `end` on are no more.
    pub fn truncate(&mut self, end: Offset) {
        self.epochs.retain(|(_, start)| *start < end);
        self.producers.truncate(end);
        self.log_end_offset = end;
    }

    fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }
}
