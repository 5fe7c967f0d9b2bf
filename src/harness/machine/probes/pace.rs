//! Paces a probe's operations at a fixed rate.

use std::thread;
use std::time::Duration;

use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// Wakes a thread at a steady rate. Ticks missed while it was busy are dropped, because a catch-up
/// burst would exceed the requested rate.
pub(crate) struct Pace {
    next: MonotonicTime,
    interval: Duration,
}

impl Pace {
    /// Creates a timer whose first tick is one interval from now. `rate_per_second` must be at
    /// least 1.
    pub(crate) fn new(rate_per_second: u32) -> Pace {
        let interval = Duration::from_secs(1) / rate_per_second;
        Pace { next: clock::now().plus(interval), interval }
    }

    /// Sleeps until the next tick, and returns how late the thread woke up.
    pub(crate) fn wait(&mut self) -> Duration {
        let now = clock::now();
        self.next = self.next.max(now);
        thread::sleep(self.next.since(now));
        let overshoot = clock::now().since(self.next);
        self.next = self.next.plus(self.interval);
        overshoot
    }

    /// Returns the number of ticks in `duration`, rounded, and at least 1.
    pub(in crate::harness::machine) fn ticks_in(&self, duration: Duration) -> u64 {
        let ticks = duration.as_secs_f64() / self.interval.as_secs_f64();
        (ticks.round() as u64).max(1)
    }
}
