//! Timer queue ordered by deadline.

use std::collections::BTreeSet;

use crate::types::MonotonicTime;

/// At most one timer per key. The key's owner stores its deadline and passes it in as `current`.
///
/// Timers only move earlier. Most deadlines are postponed by every request, so it is cheaper to let
/// the timer fire and set it again.
#[derive(Debug)]
pub(super) struct Timers<K>(BTreeSet<(MonotonicTime, K)>);

impl<K> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers(BTreeSet::new())
    }
}

impl<K: Copy + Ord> Timers<K> {
    /// Makes the timer of `key` fire at `due` or earlier.
    pub(super) fn set(&mut self, key: K, current: &mut Option<MonotonicTime>, due: MonotonicTime) {
        if current.is_none_or(|current| due < current) {
            self.cancel(key, current.replace(due));
            self.0.insert((due, key));
        }
    }

    pub(super) fn cancel(&mut self, key: K, current: Option<MonotonicTime>) {
        if let Some(current) = current {
            self.0.remove(&(current, key));
        }
    }

    /// The earliest deadline.
    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.0.first().map(|(due, _)| *due)
    }

    /// Removes a timer that has expired. Its owner must reset `current`.
    pub(super) fn pop_due(&mut self, now: MonotonicTime) -> Option<K> {
        let &(_, key) = self.0.first().filter(|(due, _)| *due <= now)?;
        self.0.pop_first();
        Some(key)
    }
}
