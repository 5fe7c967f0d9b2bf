//! A broker's object store failures since it started.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// The key under which a broker's status reports its failed object store requests. `LAST_ERROR` is
/// the key of the last error, and `FALLBACK_BYTES` that of the bytes that were sent to followers
/// directly instead of through the store.
pub(crate) const FAILURES: &str = "store.failures";
pub(crate) const LAST_ERROR: &str = "store.last_error";
pub(crate) const FALLBACK_BYTES: &str = "store.fallback_bytes";

/// The counts of object store failures, shared by all shards and the store's thread.
#[derive(Debug, Default)]
pub(crate) struct StoreHealth {
    failures: AtomicU64,
    last_error: Mutex<String>,
    fallback_bytes: AtomicU64,
}

impl StoreHealth {
    /// Counts a failed attempt of a PUT or GET, and remembers its `error`.
    pub(crate) fn failed(&self, error: String) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = error;
    }

    /// Counts `bytes` of record batches that were sent directly to a follower instead of through
    /// the store.
    pub(crate) fn fell_back(&self, bytes: usize) {
        self.fallback_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn status(&self) -> [(&'static str, String); 3] {
        [
            (FAILURES, self.failures.load(Ordering::Relaxed).to_string()),
            (LAST_ERROR, self.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()),
            (FALLBACK_BYTES, self.fallback_bytes.load(Ordering::Relaxed).to_string()),
        ]
    }
}
