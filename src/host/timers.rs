//! When each of many wants to be looked at again: the next is found without looking at all of them.

use std::collections::BTreeSet;

use crate::types::MonotonicTime;

/// A due time for each key, which its owner keeps too: as `known`. One that has moved back stays until it
/// has come, since most do so again and again before that.
#[derive(Debug)]
pub(super) struct Timers<K>(BTreeSet<(MonotonicTime, K)>);

impl<K> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers(BTreeSet::new())
    }
}

impl<K: Copy + Ord> Timers<K> {
    /// `key` is to be looked at by `due`.
    pub(super) fn set(&mut self, key: K, known: &mut Option<MonotonicTime>, due: MonotonicTime) {
        if known.is_none_or(|known| due < known) {
            self.forget(key, known.replace(due));
            self.0.insert((due, key));
        }
    }

    /// `key` is gone.
    pub(super) fn forget(&mut self, key: K, known: Option<MonotonicTime>) {
        if let Some(known) = known {
            self.0.remove(&(known, key));
        }
    }

    /// When [`Timers::take`] has something.
    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.0.first().map(|(due, _)| *due)
    }

    /// A key whose time has come by `now`; its owner knows of none from now on.
    pub(super) fn take(&mut self, now: MonotonicTime) -> Option<K> {
        let &(_, key) = self.0.first().filter(|(due, _)| *due <= now)?;
        self.0.pop_first();
        Some(key)
    }
}
