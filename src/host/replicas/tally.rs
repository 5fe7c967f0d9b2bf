//! What metrics say of all replicas of a shard together. Only those that took an input since the last look
//! are looked at again.

use std::ops::{AddAssign, SubAssign};

use super::Replicas;
use crate::host::env::Log;
use crate::protocol::partition::Partition;
use crate::protocol::partition::high_watermark::{HighWatermark, Hold};

/// Replicas by what they are now; then what they did since they were opened, which stays when they go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All.
    pub replicas: u64,
    /// Those that lead.
    pub leaders: u64,
    /// Those that lead under min ISR.
    pub under_min_isr: u64,
    /// Those that lead and have an ISR proposal out.
    pub isr_pending: u64,
    /// Those that lead, and whose records wait for min ISR.
    pub stalled: u64,
    /// Committed ISR expansions.
    pub isr_expands: u64,
    /// Committed ISR shrinks.
    pub isr_shrinks: u64,
    /// ISR proposals that failed.
    pub isr_failed_updates: u64,
}

/// What there is to say of a shard's replicas.
pub(in crate::host) fn tally<L: Log>(replicas: &mut Replicas<L>) -> Tally {
    replicas.overview.tally(&mut replicas.slots)
}

impl Tally {
    /// Of one replica.
    pub(super) fn of(machine: &Partition) -> Tally {
        let counters = machine.isr_counters();
        Tally {
            replicas: 1,
            leaders: machine.is_leader().into(),
            under_min_isr: machine.is_under_min_isr().into(),
            isr_pending: machine.is_isr_pending().into(),
            stalled: is_stalled(machine).into(),
            isr_expands: counters.expands,
            isr_shrinks: counters.shrinks,
            isr_failed_updates: counters.failed_updates,
        }
    }

    /// Without what stays when the replica goes.
    pub(super) fn of_now(self) -> Tally {
        Tally { isr_expands: 0, isr_shrinks: 0, isr_failed_updates: 0, ..self }
    }

    fn each(&mut self) -> [&mut u64; 8] {
        [
            &mut self.replicas,
            &mut self.leaders,
            &mut self.under_min_isr,
            &mut self.isr_pending,
            &mut self.stalled,
            &mut self.isr_expands,
            &mut self.isr_shrinks,
            &mut self.isr_failed_updates,
        ]
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, mut other: Tally) {
        self.each().into_iter().zip(other.each()).for_each(|(own, other)| *own += *other);
    }
}

impl SubAssign for Tally {
    fn sub_assign(&mut self, mut other: Tally) {
        self.each().into_iter().zip(other.each()).for_each(|(own, other)| *own -= *other);
    }
}

/// Records wait, and what they wait for is a larger ISR.
fn is_stalled(machine: &Partition) -> bool {
    let decision = machine.high_watermark_decision();
    let is_held = matches!(decision, Some(HighWatermark::Hold(Hold::UnderMinIsr { .. })));
    is_held && machine.high_watermark() < machine.log_end_offset()
}
