//! Assigns an idempotent producer's sequence numbers, which let brokers deduplicate retries.
//!
//! Records that may be in the log are never resent under a new number, which could duplicate them.
//! If the log has lost acknowledged batches and rejects their successors, the pending batches fail
//! and a new epoch begins.

use crate::kafka::types::{ErrorCode, ProducerEpoch, ProducerId};

/// The most batches in flight per partition. A Kafka broker remembers only a producer's last five
/// batches in each partition, and cannot recognise the retry of an older one as a duplicate.
/// ackmark's brokers remember six (`BATCHES_KEPT`).
const IN_FLIGHT_MAX: usize = 5;

/// The number of OUT_OF_ORDER_SEQUENCE_NUMBER errors without a success after which the log is
/// assumed to have lost batches.
///
/// A deposed leader may return some of these errors too, so the limit is set to take two seconds to
/// reach, with five batches in flight that are retried every 20 ms.
const OUT_OF_ORDER_ERRORS_MAX: u32 = 500;

/// The sequence state of one partition.
#[derive(Debug)]
pub struct Sequence {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: i32,
    in_flight: usize,
    out_of_order_errors: u32,
    /// Whether a batch of this epoch has been acknowledged, and none has been rejected as too large
    /// since. Until then only one batch may be in flight.
    is_ready: bool,
    /// The earliest batch that failed permanently, identified by the number of its first record
    /// among all records of the load. The broker accepts no later batch of this epoch.
    gap: Option<u64>,
}

impl Sequence {
    pub(super) fn new(id: ProducerId) -> Sequence {
        Sequence {
            id,
            epoch: ProducerEpoch(0),
            next: 0,
            in_flight: 0,
            out_of_order_errors: 0,
            is_ready: false,
            gap: None,
        }
    }

    /// Reserves `record_count` sequence numbers. Returns the producer id, the epoch and the first
    /// number.
    pub fn take(&mut self, record_count: i32) -> (ProducerId, ProducerEpoch, i32) {
        if self.has_lost() {
            self.begin_epoch();
        }
        let base_sequence = self.next;
        self.next = self.next.wrapping_add(record_count) & i32::MAX;
        (self.id, self.epoch, base_sequence)
    }

    /// Returns whether another batch may be sent. After the log has lost acknowledged batches, or a
    /// batch has failed permanently, all batches in flight must complete first.
    ///
    /// The first batch of an epoch is sent alone. A newly created partition may refuse the first
    /// batch and accept the second, after which every retry of the first would be out of order.
    pub(super) fn has_room(&self) -> bool {
        match self.has_lost() || !self.is_ready || self.gap.is_some() {
            true => self.in_flight == 0,
            false => self.in_flight < IN_FLIGHT_MAX,
        }
    }

    pub(super) fn begin_epoch(&mut self) {
        assert_eq!(self.in_flight, 0, "an epoch begins only when no batch is in flight");
        let epoch = ProducerEpoch(self.epoch.0.saturating_add(1));
        *self = Sequence { epoch, ..Sequence::new(self.id) };
    }

    pub(super) fn give_up(&mut self, first_record: u64) {
        self.gap = Some(self.gap.map_or(first_record, |gap| gap.min(first_record)));
    }

    /// Returns whether nothing is in flight, and a permanently failed batch has left a gap before
    /// the batch that begins with `next_record`.
    pub(super) fn is_stuck_before(&self, next_record: u64) -> bool {
        self.in_flight == 0 && self.gap.is_some_and(|gap| gap < next_record)
    }

    pub(super) fn sent(&mut self) {
        debug_assert!(self.has_room(), "a broker can deduplicate every batch in flight");
        self.in_flight += 1;
    }

    /// Records that a batch is no longer in flight. `error` is the broker's code, or `None` if
    /// there was no response.
    pub(super) fn ended(&mut self, error: Option<ErrorCode>) {
        self.in_flight -= 1;
        match error {
            Some(ErrorCode::None) => (self.out_of_order_errors, self.is_ready) = (0, true),
            Some(ErrorCode::OutOfOrderSequenceNumber) => self.out_of_order_errors += 1,
            // The halves of the split batch may be too large as well, and would make any batch that
            // follows them fail.
            Some(ErrorCode::MessageTooLarge) => self.is_ready = false,
            _ => {}
        }
    }

    /// Returns whether more than `OUT_OF_ORDER_ERRORS_MAX` batches were refused as out of order
    /// since the last success. The log is then assumed to have lost acknowledged batches, so no
    /// pending batch can be appended.
    pub(super) fn has_lost(&self) -> bool {
        self.out_of_order_errors > OUT_OF_ORDER_ERRORS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_batch_follows_the_first_until_the_partition_has_taken_it() {
        let mut sequence = Sequence::new(ProducerId(1));
        for response in [Some(ErrorCode::UnknownTopicOrPartition), None, Some(ErrorCode::None)] {
            assert!(sequence.has_room());
            sequence.sent();
            assert!(!sequence.has_room());
            sequence.ended(response);
        }
        sequence.sent();
        assert!(sequence.has_room());
    }
}
