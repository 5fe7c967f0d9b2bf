//! The state of an idempotent producer in a log: its newest batches.

use super::{Offset, ProducerEpoch};

/// The number of a producer's batches that are remembered. This is one more than a producer may
/// have in flight (five, as in Kafka), so that the batch before those is still known if all five
/// are truncated.
const BATCHES_KEPT: usize = 6;

/// An idempotent producer's batch, with its position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SequencedBatch {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The sequence number of the batch's first record.
    pub base_sequence: i32,
    /// The number of records in the batch; at least 1.
    pub record_count: i32,
    /// The epoch of the producer that sent the batch.
    pub epoch: ProducerEpoch,
}

/// The placeholder for unused slots.
const NO_BATCH: SequencedBatch = SequencedBatch {
    base_offset: Offset::ZERO,
    base_sequence: 0,
    record_count: 0,
    epoch: ProducerEpoch(0),
};

impl SequencedBatch {
    /// Returns the offset after the batch's last record.
    pub fn end_offset(&self) -> Offset {
        self.base_offset.plus(self.record_count.into())
    }

    /// Returns the sequence number after the batch's last record. It wraps to 0 after `i32::MAX`.
    pub fn next_sequence(&self) -> i32 {
        self.base_sequence.wrapping_add(self.record_count) & i32::MAX
    }
}

/// The newest batches of one producer in one log, oldest first.
///
/// Invariant: offsets grow, epochs do not fall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LastBatches {
    batches: [SequencedBatch; BATCHES_KEPT],
    count: u8,
    /// Epoch of the newest batch that is too old to be remembered, if any.
    older: Option<ProducerEpoch>,
}

impl LastBatches {
    /// Creates an empty list. `older` is the epoch of the newest batch that is too old to be
    /// remembered, if any.
    pub fn after(older: Option<ProducerEpoch>) -> LastBatches {
        LastBatches { batches: [NO_BATCH; BATCHES_KEPT], count: 0, older }
    }

    /// Returns the remembered batches. Empty if they were all truncated and only older ones remain.
    pub fn batches(&self) -> &[SequencedBatch] {
        &self.batches[..self.count.into()]
    }

    /// Returns the producer epoch of the newest remembered batch. If none is remembered, returns
    /// that of the newest batch that was too old to be remembered, if any.
    pub fn epoch(&self) -> Option<ProducerEpoch> {
        self.batches().last().map(|batch| batch.epoch).or(self.older)
    }

    /// Returns the epoch of the newest batch that is too old to be remembered, if any.
    pub fn older(&self) -> Option<ProducerEpoch> {
        self.older
    }

    /// Records the producer's next batch.
    pub fn push(&mut self, batch: SequencedBatch) {
        if usize::from(self.count) == BATCHES_KEPT {
            self.older = Some(self.batches[0].epoch);
            self.batches.rotate_left(1);
        } else {
            self.count += 1;
        }
        self.batches[usize::from(self.count) - 1] = batch;
    }

    /// Forgets the batches past offset `end` after a truncation. Returns whether the log still has
    /// batches of this producer.
    pub fn truncate(&mut self, end: Offset) -> bool {
        let kept = self.batches().partition_point(|batch| batch.end_offset() <= end);
        self.batches[kept..].fill(NO_BATCH);
        self.count = kept as u8;
        kept > 0 || self.older.is_some()
    }
}

/// A producer's state in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KnownProducer {
    /// The log never had a batch from this producer.
    New,
    /// The log may have had batches from this producer that were deleted or have expired.
    Forgotten,
    /// The producer's latest batches.
    Known(LastBatches),
}
