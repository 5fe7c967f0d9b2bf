//! The gauges and counters of all replicas of a shard.

use std::ops::{AddAssign, SubAssign};

use crate::kafka::protocol::partition::Partition;
use crate::kafka::protocol::partition::high_watermark::{HighWatermark, Hold};

/// The metrics of a shard's replicas. The gauges cover the current replicas, and the three ISR
/// counters also include deleted ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of replicas.
    pub replicas: u64,
    /// The number of replicas that lead their partition.
    pub leaders: u64,
    /// The number of leaders whose ISR is below min ISR.
    pub under_min_isr: u64,
    /// The number of leaders with a pending ISR proposal.
    pub isr_pending: u64,
    /// The number of leaders with records that cannot be committed because the ISR is below min
    /// ISR.
    pub stalled: u64,
    /// Committed ISR expansions.
    pub isr_expands: u64,
    /// Committed ISR shrinks.
    pub isr_shrinks: u64,
    /// ISR proposals that failed.
    pub isr_failed_updates: u64,
}

impl Tally {
    /// Returns the tally of the single replica whose state machine is `machine`.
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

    /// Returns only the gauges, with the counters set to zero.
    pub(super) fn gauges(self) -> Tally {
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

/// Returns whether the leader has uncommitted records and its high watermark is held because the
/// ISR is below min ISR.
fn is_stalled(machine: &Partition) -> bool {
    let decision = machine.high_watermark_decision();
    let is_held = matches!(decision, Some(HighWatermark::Hold(Hold::UnderMinIsr { .. })));
    is_held && machine.high_watermark() < machine.log_end_offset()
}
