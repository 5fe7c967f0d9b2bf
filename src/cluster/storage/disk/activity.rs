//! Publishes which disk operations a broker's acknowledgements are waiting for, so that another
//! thread can tell a hung disk from an idle or a slow one. [`super::watch`] makes that decision.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use crate::cluster::storage::background::queue::lock;

/// The value of a [`Slot`] whose owner is not waiting.
const NOT_WAITING: u64 = 0;

thread_local! {
    static ATTACHED: RefCell<Option<Arc<DiskActivity>>> = const { RefCell::new(None) };
}

/// Identifies one uninterrupted wait. A waiter that makes progress gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaitId {
    pub(super) waiter: u64,
    pub(super) sequence: u64,
}

/// The waits and completed operations of one broker.
#[derive(Debug, Default)]
pub(crate) struct DiskActivity {
    /// The published state of each log, journal and event loop that may wait for a disk. The lock
    /// is taken to register one and by the hung-disk check, but never on the write path.
    slots: Mutex<Vec<Weak<Slot>>>,
    next_waiter: AtomicU64,
    completions: AtomicU64,
}

/// The part of a [`Waiter`] that other threads read.
#[derive(Debug)]
struct Slot {
    waiter: u64,
    sequence: AtomicU64,
}

impl DiskActivity {
    /// Directs the calling thread's [`count_completion`] calls to this broker.
    pub(crate) fn attach(self: Arc<Self>) {
        ATTACHED.set(Some(self));
    }

    /// Registers a log, a journal or an event loop as something that may wait for the disk, until
    /// the result is dropped.
    pub(crate) fn waiter(&self) -> Waiter {
        let waiter = self.next_waiter.fetch_add(1, Ordering::Relaxed);
        let slot = Arc::new(Slot { waiter, sequence: AtomicU64::new(NOT_WAITING) });
        let mut slots = lock(&self.slots);
        if slots.len() == slots.capacity() {
            slots.retain(|slot| slot.strong_count() > 0);
        }
        slots.push(Arc::downgrade(&slot));
        Waiter { slot, last_sequence: NOT_WAITING, is_waiting: false }
    }

    /// Returns the waits that are in progress.
    pub(crate) fn waits(&self) -> Vec<WaitId> {
        let wait_in = |slot: Arc<Slot>| {
            let sequence = slot.sequence.load(Ordering::Relaxed);
            let wait = WaitId { waiter: slot.waiter, sequence };
            (sequence != NOT_WAITING).then_some(wait)
        };
        lock(&self.slots).iter().filter_map(Weak::upgrade).filter_map(wait_in).collect()
    }

    /// Returns how many syncs and direct writes the broker has completed.
    pub(crate) fn completions(&self) -> u64 {
        self.completions.load(Ordering::Relaxed)
    }
}

/// A handle by which a log, a journal or an event loop tells the hung-disk check whether
/// acknowledgements are waiting for its disk operations. A change costs one atomic store.
#[derive(Debug)]
pub(crate) struct Waiter {
    slot: Arc<Slot>,
    last_sequence: u64,
    is_waiting: bool,
}

impl Waiter {
    /// Begins a new wait, which replaces the current one.
    pub(crate) fn restart(&mut self) {
        self.last_sequence += 1;
        self.is_waiting = true;
        self.slot.sequence.store(self.last_sequence, Ordering::Relaxed);
    }

    /// Ends the current wait, if there is one.
    pub(crate) fn end(&mut self) {
        if std::mem::take(&mut self.is_waiting) {
            self.slot.sequence.store(NOT_WAITING, Ordering::Relaxed);
        }
    }

    /// Begins or ends a wait, according to `is_waiting`. A wait that is already in progress keeps
    /// its id, and so its age.
    pub(crate) fn set(&mut self, is_waiting: bool) {
        if !is_waiting {
            self.end();
        } else if !self.is_waiting {
            self.restart();
        }
    }
}

/// Counts a completed sync or direct write. Writes into the page cache must not be counted, since
/// they also complete while the device is hung.
pub(in crate::cluster::storage) fn count_completion() {
    ATTACHED.with_borrow(|attached| {
        if let Some(activity) = attached {
            activity.completions.fetch_add(1, Ordering::Relaxed);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_keeps_its_id_until_it_ends_or_restarts() {
        let activity = DiskActivity::default();
        let mut waiter = activity.waiter();
        assert_eq!(activity.waits(), []);
        waiter.set(true);
        let first = activity.waits();
        waiter.set(true);
        assert_eq!((activity.waits(), first.len()), (first.clone(), 1));
        waiter.set(false);
        assert_eq!(activity.waits(), []);
        waiter.set(true);
        let second = activity.waits();
        waiter.restart();
        assert!(first != second && second != activity.waits());
        drop(waiter);
        assert_eq!(activity.waits(), []);
    }

    #[test]
    fn dropped_waiters_do_not_accumulate() {
        let activity = DiskActivity::default();
        (0..1000).for_each(|_| drop(activity.waiter()));
        assert!(lock(&activity.slots).len() < 10);
    }
}
