//! Tells whether what fsync adds to a p50 is mostly a wait for a CPU, and so says little of the drive.

use super::Findings;
use super::latency::{Load, Writer};
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};

/// Derived: a record waits for half of a sync that is under way on average, and then for its own.
const SYNCS_PER_RECORD: f64 = 1.5;

/// Times are in ms.
#[derive(Clone, Copy, Debug)]
struct Cost {
    added: f64,
    /// What fsync adds to the same writes without brokers.
    added_to_plain: f64,
    /// The share of fsync's slices in which some thread was queued for a CPU.
    queued_share: f64,
}

impl Cost {
    /// The drive must explain less than half of it, and the CPUs must have had a queue most of the time.
    fn is_mostly_cpu_wait(self) -> bool {
        let of_drive = SYNCS_PER_RECORD * self.added_to_plain.max(0.0);
        of_drive < self.added / 2.0 && self.queued_share > 0.5
    }
}

impl Findings {
    pub(in crate::survey) fn is_fsync_waiting_for_cpus(&self, load: Load) -> bool {
        self.cost_of_fsync(load).is_some_and(Cost::is_mostly_cpu_wait)
    }

    fn cost_of_fsync(&self, load: Load) -> Option<Cost> {
        let added = |writer: Writer| {
            let p50 = |mode| Some(self.latency(load, mode, writer)?.p50?.value());
            Some(p50(Fsync)? - p50(PageCache)?)
        };
        Some(Cost {
            added: added(Acks::All.into())?,
            added_to_plain: added(Writer::Bare)?,
            queued_share: self.latency(load, Fsync, Acks::All)?.queued_share?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpus_are_named_only_if_they_had_a_queue_and_the_drive_explains_little() {
        let in_memory = Cost { added: 9.0, added_to_plain: 0.3, queued_share: 0.7 };
        assert!(in_memory.is_mostly_cpu_wait());
        assert!(!Cost { queued_share: 0.2, ..in_memory }.is_mostly_cpu_wait());
        assert!(!Cost { added_to_plain: 5.0, ..in_memory }.is_mostly_cpu_wait());
        assert!(!Cost { added: -0.1, added_to_plain: -0.2, ..in_memory }.is_mostly_cpu_wait());
    }
}
