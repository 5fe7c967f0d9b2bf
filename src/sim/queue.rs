//! Virtual time: events in the order of their times, those of one instant in the order in which
//! they were scheduled.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::MonotonicTime;

/// Now, and what is to come.
#[derive(Debug)]
pub struct Queue<E> {
    now: MonotonicTime,
    events: BTreeMap<(MonotonicTime, u64), E>,
    scheduled_count: u64,
}

impl<E> Queue<E> {
    /// Time begins, and nothing is to happen.
    pub fn new() -> Queue<E> {
        Queue { now: MonotonicTime::ZERO, events: BTreeMap::new(), scheduled_count: 0 }
    }

    /// The time of the event at hand.
    pub fn now(&self) -> MonotonicTime {
        self.now
    }

    /// Has an event happen after `delay`.
    pub fn add(&mut self, delay: Duration, event: E) {
        self.add_at(self.now.plus(delay), event);
    }

    /// Has an event happen then, or now if that is past.
    pub fn add_at(&mut self, at: MonotonicTime, event: E) {
        self.scheduled_count += 1;
        self.events.insert((at.max(self.now), self.scheduled_count), event);
    }

    /// Goes on to the next event, if there is one.
    pub fn advance(&mut self) -> Option<E> {
        let ((at, _), event) = self.events.pop_first()?;
        self.now = at;
        Some(event)
    }
}
