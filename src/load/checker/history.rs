//! Records what the clients observed during a run: sends, acknowledgements and fetches.

use crate::kafka::types::{Offset, PartitionId};

use super::extents::Extents;
use super::numbers::Numbers;

/// The sends, acknowledgements and fetches that the clients observed during one run of the load,
/// for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The histories, indexed by partition.
    pub partitions: Vec<PartitionHistory>,
}

/// What clients observed in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionHistory {
    /// The number after that of the last record sent. Every record with a lower number was sent,
    /// and no other.
    pub sent_end: u64,
    /// Records that a non-idempotent producer retried, and that may thus be in the log twice.
    pub resent: Numbers,
    /// The acknowledged records, at the offsets that the Produce responses gave.
    pub acknowledged: Extents,
    /// The records that the consumer received, in the order of its fetches.
    pub seen: Extents,
    /// The high watermarks in the consumer's fetch responses.
    pub high_watermark: HighWatermarks,
}

/// Detects decreases in the high watermarks that a consumer receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HighWatermarks {
    last: Option<(u64, Offset)>,
    highest: Option<Offset>,
    /// The number of times that the high watermark decreased within one connection, and thus within
    /// one broker process.
    pub steps_back: u64,
    /// The high watermark before and after the first decrease within one connection.
    pub first_step_back: Option<(Offset, Offset)>,
    /// The number of connections whose first high watermark was below one that an earlier
    /// connection had received. This happens when a new leader's high watermark lags behind its
    /// predecessor's.
    pub lower_at_next_leader: u64,
}

impl HighWatermarks {
    /// Records a `high_watermark` received on the connection `source`.
    pub fn told(&mut self, source: u64, high_watermark: Offset) {
        match self.last {
            Some((before, from)) if before == source => {
                if high_watermark < from {
                    self.steps_back += 1;
                    self.first_step_back.get_or_insert((from, high_watermark));
                }
            }
            _ => {
                let is_lower = self.highest.is_some_and(|highest| high_watermark < highest);
                self.lower_at_next_leader += u64::from(is_lower);
            }
        }
        self.last = Some((source, high_watermark));
        self.highest = self.highest.max(Some(high_watermark));
    }
}

impl History {
    /// Creates an empty history.
    pub fn new(partitions: u32) -> History {
        History { partitions: vec![PartitionHistory::default(); partitions as usize] }
    }

    /// Converts a record's sequence number, which counts across all partitions of the cell, to its
    /// number within its partition.
    pub fn number(&self, sequence: u64) -> u64 {
        sequence / (self.partitions.len() as u64).max(1)
    }

    /// Records that a batch was sent. `again` marks a retry by a non-idempotent producer.
    pub fn sent(&mut self, partition: PartitionId, first_sequence: u64, records: u32, again: bool) {
        let number = self.number(first_sequence);
        let Some(history) = self.of(partition) else { return };
        let numbers = number..number + u64::from(records);
        history.sent_end = history.sent_end.max(numbers.end);
        if again {
            history.resent.insert(numbers);
        }
    }

    /// Records that a batch of `records` records was acknowledged with the base offset `offset`.
    pub fn acknowledged(
        &mut self,
        partition: PartitionId,
        first_sequence: u64,
        records: u32,
        offset: Offset,
    ) {
        let number = self.number(first_sequence);
        let Some(history) = self.of(partition) else { return };
        history.acknowledged.push(offset, number, u64::from(records));
    }

    /// Records that the consumer received a batch of `records` records with the base offset
    /// `offset`.
    pub fn seen(
        &mut self,
        partition: PartitionId,
        first_sequence: u64,
        records: u32,
        offset: Offset,
    ) {
        let number = self.number(first_sequence);
        let Some(history) = self.of(partition) else { return };
        history.seen.push(offset, number, u64::from(records));
    }

    /// Returns the history of `partition`, or `None` if there is no such partition.
    pub fn of(&mut self, partition: PartitionId) -> Option<&mut PartitionHistory> {
        self.partitions.get_mut(usize::try_from(partition.0).ok()?)
    }
}
