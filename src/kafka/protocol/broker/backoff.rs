//! The exponential backoff between a replica's reports of a storage fault, each of which asks the
//! controller to move leadership or shrink the ISR. Replicas that all have the same fault would
//! otherwise pass leadership around as fast as a client retries.

use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// The first backoff, equal to Kafka's default `retry.backoff.ms`.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest backoff, equal to Kafka's default `replica.lag.time.max.ms`.
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Backoff {
    until: MonotonicTime,
    next: Duration,
}

impl Backoff {
    pub(super) const NONE: Backoff = Backoff { until: MonotonicTime::ZERO, next: PAUSE_MIN };

    /// Returns whether the fault may be reported to the controller now, and if so starts the next,
    /// doubled backoff. The backoff returns to `PAUSE_MIN` if the previous one ended more than
    /// `PAUSE_MAX` ago.
    pub(super) fn admits(&mut self, now: MonotonicTime) -> bool {
        if now < self.until {
            return false;
        }
        let pause = if now.since(self.until) > PAUSE_MAX { PAUSE_MIN } else { self.next };
        *self = Backoff { until: now.plus(pause), next: PAUSE_MAX.min(pause * 2) };
        true
    }
}
