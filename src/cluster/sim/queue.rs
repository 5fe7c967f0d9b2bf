//! An event queue in virtual time. Events at the same time keep their insertion order.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// The virtual clock and the pending events.
#[derive(Debug)]
pub struct Queue<E> {
    now: MonotonicTime,
    events: BTreeMap<(MonotonicTime, u64), E>,
    scheduled_count: u64,
}

impl<E> Queue<E> {
    /// Creates an empty queue at time zero.
    pub fn new() -> Queue<E> {
        Queue { now: MonotonicTime::ZERO, events: BTreeMap::new(), scheduled_count: 0 }
    }

    /// Returns the time of the current event.
    pub fn now(&self) -> MonotonicTime {
        self.now
    }

    /// Schedules `event` after `delay`.
    pub fn add(&mut self, delay: Duration, event: E) {
        self.add_at(self.now.plus(delay), event);
    }

    /// Schedules `event` for `at`, or now if that has passed.
    pub fn add_at(&mut self, at: MonotonicTime, event: E) {
        self.scheduled_count += 1;
        self.events.insert((at.max(self.now), self.scheduled_count), event);
    }

    /// Advances the clock to the next event and returns it.
    pub fn advance(&mut self) -> Option<E> {
        let ((at, _), event) = self.events.pop_first()?;
        self.now = at;
        Some(event)
    }
}
