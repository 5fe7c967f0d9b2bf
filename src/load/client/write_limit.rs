//! Stops a run when its producers have sent a set number of bytes. Another thread can adjust the
//! limit while the run goes on.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

#[derive(Debug)]
pub(crate) struct WriteLimit {
    sent_bytes: AtomicU64,
    sent_bytes_max: AtomicU64,
    is_reached: AtomicBool,
    /// The run's stop flag, which is set when the limit is reached.
    stop: Arc<AtomicBool>,
}

impl WriteLimit {
    /// Creates a limit that allows any number of bytes until `set` is called.
    pub(crate) fn new(stop: Arc<AtomicBool>) -> WriteLimit {
        WriteLimit {
            sent_bytes: AtomicU64::new(0),
            sent_bytes_max: AtomicU64::new(u64::MAX),
            is_reached: AtomicBool::new(false),
            stop,
        }
    }

    pub(crate) fn set(&self, sent_bytes_max: u64) {
        self.sent_bytes_max.store(sent_bytes_max, Relaxed);
        self.count(0);
    }

    pub(crate) fn count(&self, bytes: u64) {
        if self.sent_bytes.fetch_add(bytes, Relaxed) + bytes >= self.sent_bytes_max.load(Relaxed) {
            self.stop.store(true, Relaxed);
            self.is_reached.store(true, Relaxed);
        }
    }

    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Relaxed)
    }

    /// Returns whether the limit has ever been reached. Raising the limit afterwards does not
    /// change that.
    pub(crate) fn is_reached(&self) -> bool {
        self.is_reached.load(Relaxed)
    }
}
