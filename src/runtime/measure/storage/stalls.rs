//! Detects stalls of an event loop: iterations so long that frames waited unread.
//!
//! The stage timestamps of a batch include the time at which each of its frames was read, to the
//! nanosecond. The times of the first socket reads after a stall are recorded here, so that
//! matching the two identifies the batches that this loop delayed, without any additional bytes per
//! request.
//!
//! Hot path: two clock readings per iteration; a lock only for the first reads after a stall.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Counter, StorageCounters};
use crate::kafka::types::MonotonicTime;

/// The length from which an iteration of an event loop counts as a stall, whether it blocked,
/// computed or was preempted.
const STALL_MIN: Duration = Duration::from_millis(1);
/// The number of reads after a stall that are recorded, since it may take that many to work off
/// what arrived during it.
const READS_AFTER_STALL: u8 = 8;
/// The number of an event loop's latest stalls that are remembered. One socket read can be
/// attributed to at most this many.
const RECENT_STALLS: usize = 4;

/// A read at `read_ns` that followed a stall of the same event loop, which lasted from `from_ns` to
/// `until_ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StalledRead {
    pub(crate) read_ns: u64,
    pub(crate) from_ns: u64,
    pub(crate) until_ns: u64,
}

#[derive(Clone, Copy, Default)]
struct Stall {
    from_ns: u64,
    until_ns: u64,
    reads_left: u8,
}

/// Detects the stalls of one event loop.
pub(crate) struct StallDetector<'a> {
    counters: &'a StorageCounters,
    iteration_began: Option<MonotonicTime>,
    last_read: MonotonicTime,
    recent: [Stall; RECENT_STALLS],
}

impl<'a> StallDetector<'a> {
    pub(crate) fn new(counters: &'a StorageCounters) -> StallDetector<'a> {
        StallDetector {
            counters,
            iteration_began: None,
            last_read: MonotonicTime::ZERO,
            recent: Default::default(),
        }
    }

    /// Notes that the loop is working. The first call after an iteration has ended begins the next
    /// one.
    pub(crate) fn working(&mut self, now: impl FnOnce() -> MonotonicTime) {
        self.iteration_began.get_or_insert_with(now);
    }

    /// Notes that a frame was read at `at`, and records the read if it closely follows a stall.
    pub(crate) fn read(&mut self, at: MonotonicTime) {
        if std::mem::replace(&mut self.last_read, at) == at {
            return;
        }
        for stall in self.recent.iter_mut().filter(|stall| stall.reads_left > 0) {
            stall.reads_left -= 1;
            let Stall { from_ns, until_ns, .. } = *stall;
            self.counters.add_stalled_read(StalledRead { read_ns: at.0, from_ns, until_ns });
        }
    }

    /// Ends the iteration, as the loop returns to polling, and counts it as a stall if it took too
    /// long.
    pub(crate) fn iteration_ended(&mut self, now: MonotonicTime) {
        if let Some(began) = self.iteration_began.take()
            && now.since(began) >= STALL_MIN
        {
            self.counters.add(Counter::Stalls, 1);
            self.counters.add(Counter::StallNs, now.0 - began.0);
            self.recent.rotate_right(1);
            self.recent[0] =
                Stall { from_ns: began.0, until_ns: now.0, reads_left: READS_AFTER_STALL };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{LogLayout, Preparation};

    #[test]
    fn long_iterations_count_and_sleep_does_not() {
        let counters = StorageCounters::default();
        let mut detector = StallDetector::new(&counters);
        for (from_us, until_us) in [(10, 900), (50_000, 53_000)]
            .into_iter()
            .chain((0..20).map(|n| (53_010 + n, 53_010 + n)))
        {
            let from = MonotonicTime(from_us * 1_000);
            detector.working(|| from);
            detector.read(from);
            detector.read(from);
            detector.iteration_ended(MonotonicTime(until_us * 1_000));
        }
        assert_eq!([Counter::Stalls, Counter::StallNs].map(|c| counters.get(c)), [1, 3_000_000]);
        let reads = |since| {
            counters
                .report(MonotonicTime(since), LogLayout::Segments, Preparation::Growing)
                .stalled_reads
        };
        let first = StalledRead { read_ns: 53_010_000, from_ns: 50_000_000, until_ns: 53_000_000 };
        assert_eq!((reads(0)[0], reads(0).len(), reads(53_017_000).len()), (first, 8, 1));
    }
}
