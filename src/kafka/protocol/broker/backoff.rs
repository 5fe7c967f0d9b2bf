//! The exponential backoff between a replica's handovers. Replicas that all have the same fault
//! would otherwise pass leadership around as fast as a client retries.

use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// Kafka's default `retry.backoff.ms`.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Kafka's default `replica.lag.time.max.ms`.
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Backoff {
    until: MonotonicTime,
    next: Duration,
}

impl Backoff {
    pub(super) const NONE: Backoff = Backoff { until: MonotonicTime::ZERO, next: PAUSE_MIN };

    /// Whether a notice may be sent now. If so, the next pause begins. A fault that was absent for
    /// the longest pause counts as a new one.
    pub(super) fn admits(&mut self, now: MonotonicTime) -> bool {
        if now < self.until {
            return false;
        }
        let pause = if now.since(self.until) > PAUSE_MAX { PAUSE_MIN } else { self.next };
        *self = Backoff { until: now.plus(pause), next: PAUSE_MAX.min(pause * 2) };
        true
    }
}
