//! Computes the latency that fsync adds to a p50, and how certain that difference is. Also detects
//! when the added time is mostly a wait for a CPU, and so says little about the disk.

use super::Findings;
use super::latency::{Load, Writer};
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};
use crate::studies::shared::estimate::Estimate;

/// The mean number of syncs for which a record waits: half of the sync that is under way, and then
/// its own.
const SYNCS_PER_RECORD: f64 = 1.5;

/// The p50 of one writer (a producer, or plain writes without brokers) at one load, in the
/// durability modes `fsync` and `page-cache`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FsyncCost {
    pub(crate) synced_ms: f64,
    pub(crate) cached_ms: f64,
    pub(crate) certainty: Certainty,
}

/// How certain the difference between the two p50s is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    Measured,
    /// fsync is certainly slower, but another survey may find a much larger or smaller difference.
    Rough,
    /// The difference is within the noise.
    Undecided,
    /// There were too few short repeats to estimate the noise, and the difference is too small to
    /// be trusted without that estimate.
    TooFewSlices,
    /// fsync was significantly faster, so something else must have delayed the writes to the page
    /// cache.
    Impossible,
}

impl Certainty {
    /// Judges the `ratio` of fsync's p50 to the page cache's. `is_uncertain` says whether either p50
    /// is uncertain.
    fn of(ratio: Estimate, is_uncertain: bool) -> Certainty {
        let (low, high) = ratio.ratio_bounds();
        if high < 1.0 {
            Certainty::Impossible
        } else if low <= 1.0 && ratio.range.is_none() {
            Certainty::TooFewSlices
        } else if low <= 1.0 {
            Certainty::Undecided
        } else if is_uncertain || ratio.range.is_none() {
            Certainty::Rough
        } else {
            Certainty::Measured
        }
    }
}

impl FsyncCost {
    /// Returns the milliseconds that fsync adds to the p50, if the measurements show that it adds
    /// anything.
    pub(crate) fn added_ms(self) -> Option<f64> {
        matches!(self.certainty, Certainty::Measured | Certainty::Rough)
            .then_some(self.synced_ms - self.cached_ms)
    }
}

/// The evidence on whether fsync's added latency is a wait for a CPU. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
struct CpuWait {
    added: f64,
    /// What fsync adds to the same writes without brokers.
    added_to_plain: f64,
    /// The fraction of the time in the `fsync` measurements during which some thread was waiting
    /// for a CPU.
    queued_share: f64,
}

impl CpuWait {
    /// Returns whether the disk explains less than half of the added latency, and threads were
    /// waiting for a CPU most of the time.
    fn is_mostly_cpu_wait(self) -> bool {
        let of_drive = SYNCS_PER_RECORD * self.added_to_plain;
        of_drive < self.added / 2.0 && self.queued_share > 0.5
    }
}

impl Findings {
    pub(crate) fn fsync_cost(&self, load: Load, writer: Writer) -> Option<FsyncCost> {
        let with_fsync = self.latency(load, Fsync, writer)?;
        let (synced, cached) = (with_fsync.p50?, self.latency(load, PageCache, writer)?.p50?);
        Some(FsyncCost {
            synced_ms: synced.value(),
            cached_ms: cached.value(),
            certainty: Certainty::of(
                with_fsync.ratio?.estimate,
                synced.is_uncertain() || cached.is_uncertain(),
            ),
        })
    }

    pub(crate) fn is_fsync_waiting_for_cpus(&self, load: Load) -> bool {
        self.cpu_wait(load).is_some_and(CpuWait::is_mostly_cpu_wait)
    }

    fn cpu_wait(&self, load: Load) -> Option<CpuWait> {
        // If the writes without brokers were faster with fsync, they were disturbed, and cannot
        // show that the disk is fast.
        let plain = self.fsync_cost(load, Writer::Bare)?;
        let plain = Some(plain).filter(|cost| cost.certainty != Certainty::Impossible)?;
        Some(CpuWait {
            added: self.fsync_cost(load, Acks::All.into())?.added_ms()?,
            added_to_plain: (plain.synced_ms - plain.cached_ms).max(0.0),
            queued_share: self.latency(load, Fsync, Acks::All)?.queued_share?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpus_are_named_only_if_they_had_a_queue_and_the_drive_explains_little() {
        let in_memory = CpuWait { added: 9.0, added_to_plain: 0.3, queued_share: 0.7 };
        assert!(in_memory.is_mostly_cpu_wait());
        assert!(!CpuWait { queued_share: 0.2, ..in_memory }.is_mostly_cpu_wait());
        assert!(!CpuWait { added_to_plain: 5.0, ..in_memory }.is_mostly_cpu_wait());
    }

    #[test]
    fn a_difference_is_stated_only_beyond_its_noise() {
        for (value, range, expected) in [
            (1.3, Some((1.2, 1.4)), Certainty::Measured),
            (1.3, Some((0.92, 1.8)), Certainty::Measured),
            (1.3, Some((0.88, 1.9)), Certainty::Undecided),
            (0.9, Some((0.7, 1.15)), Certainty::Undecided),
            (0.5, Some((0.4, 0.6)), Certainty::Impossible),
            (2.1, None, Certainty::Rough),
            (1.9, None, Certainty::TooFewSlices),
            (1.0, None, Certainty::TooFewSlices),
            (0.39 / 50.0, None, Certainty::Impossible),
        ] {
            let ratio = Estimate { value, range, rounds: 1 };
            assert_eq!(Certainty::of(ratio, false), expected, "{ratio:?}");
        }
    }
}
