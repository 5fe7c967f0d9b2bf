//! What an idempotent producer keeps of one partition, so that a batch that is sent again is in the
//! log once.
//!
//! It never sends records again under another sequence: whether they are in the log is then
//! anybody's guess. Where the log has lost acknowledged batches, and so refuses what follows them,
//! the batches at hand have failed and the next ones begin a new epoch.

use crate::types::{ErrorCode, ProducerEpoch, ProducerId};

/// Batches of a partition that may be unanswered: brokers remember no more (as Kafka's).
const IN_FLIGHT_MAX: usize = 5;

/// Refusals in a row that mean a loss. A leader that was deposed may refuse too: at most five
/// answers come between two pauses of 20 ms, so this takes two seconds.
const REFUSALS_MAX: u32 = 500;

/// See the module.
#[derive(Debug)]
pub struct Sequence {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: i32,
    in_flight: usize,
    refusals: u32,
}

impl Sequence {
    /// Of producer `id`, which has sent nothing yet.
    pub(super) fn new(id: ProducerId) -> Sequence {
        Sequence { id, epoch: ProducerEpoch(0), next: 0, in_flight: 0, refusals: 0 }
    }

    /// Whose batch comes next, and its first sequence number; it has so many records.
    pub fn take(&mut self, record_count: i32) -> (ProducerId, ProducerEpoch, i32) {
        if self.has_lost() {
            let epoch = ProducerEpoch(self.epoch.0 + 1);
            *self = Sequence { epoch, ..Sequence::new(self.id) };
        }
        let base_sequence = self.next;
        self.next = self.next.wrapping_add(record_count) & i32::MAX;
        (self.id, self.epoch, base_sequence)
    }

    /// Whether another batch may leave: after a loss, once nothing is out.
    pub(super) fn has_room(&self) -> bool {
        match self.has_lost() {
            true => self.in_flight == 0,
            false => self.in_flight < IN_FLIGHT_MAX,
        }
    }

    pub(super) fn sent(&mut self) {
        self.in_flight += 1;
    }

    /// A batch is not out any more; `error` is the broker's, if it answered.
    pub(super) fn ended(&mut self, error: Option<ErrorCode>) {
        self.in_flight -= 1;
        match error {
            Some(ErrorCode::None) => self.refusals = 0,
            Some(ErrorCode::OutOfOrderSequenceNumber) => self.refusals += 1,
            _ => {}
        }
    }

    /// Whether acknowledged batches are missing in the log: none of those at hand will be appended.
    pub(super) fn has_lost(&self) -> bool {
        self.refusals > REFUSALS_MAX
    }
}
