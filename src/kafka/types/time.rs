//! The type of a point in time on the host's monotonic clock.

use std::time::Duration;

/// Nanoseconds of `CLOCK_MONOTONIC`. Comparable across processes of one host and boot, never
/// across hosts. Only `measure::clock` makes one from the real clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonotonicTime(pub u64);

impl MonotonicTime {
    /// The clock's origin: earlier than anything that happened.
    pub const ZERO: MonotonicTime = MonotonicTime(0);

    /// Returns this time plus `duration`, saturating.
    #[inline]
    pub fn plus(self, duration: Duration) -> MonotonicTime {
        MonotonicTime(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time passed since `earlier`; zero if `earlier` is later.
    #[inline]
    pub fn since(self, earlier: MonotonicTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the earliest of the deadlines that are set.
    #[inline(always)]
    pub(crate) fn earliest<const N: usize>(times: [Option<Self>; N]) -> Option<Self> {
        let (mut earliest, mut is_any) = (u64::MAX, false);
        for time in &times {
            earliest = earliest.min(time.map_or(u64::MAX, |time| time.0));
            is_any |= time.is_some();
        }
        is_any.then_some(MonotonicTime(earliest))
    }
}
