//! Counts the writes and syncs that a broker's threads begin and finish, so that another thread can
//! tell a hung drive from an idle or a slow one. A thread counts once it is attached.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    static ATTACHED: RefCell<Vec<Arc<DriveActivity>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Debug, Default)]
pub(crate) struct DriveActivity {
    begun: AtomicU64,
    finished: AtomicU64,
}

/// The activity at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) finished: u64,
    pub(crate) has_outstanding: bool,
}

impl DriveActivity {
    /// Counts the calling thread's operations from now on.
    pub(crate) fn attach(self: Arc<Self>) {
        ATTACHED.with_borrow_mut(|attached| attached.push(self));
    }

    pub(crate) fn read(&self) -> Reading {
        let finished = self.finished.load(Ordering::Relaxed);
        Reading { finished, has_outstanding: self.begun.load(Ordering::Relaxed) > finished }
    }
}

pub(in crate::cluster::storage) fn begin() {
    increment(|counts| &counts.begun);
}

/// An operation has ended, with or without an error.
pub(crate) fn finish() {
    increment(|counts| &counts.finished);
}

fn increment(counter: impl Fn(&DriveActivity) -> &AtomicU64) {
    ATTACHED.with_borrow(|attached| {
        for counts in attached {
            counter(counts).fetch_add(1, Ordering::Relaxed);
        }
    });
}

/// Counts a blocking operation. It may contain others, whose ends then show its progress.
pub(in crate::cluster::storage) fn count<T>(operation: impl FnOnce() -> T) -> T {
    begin();
    let result = operation();
    finish();
    result
}
