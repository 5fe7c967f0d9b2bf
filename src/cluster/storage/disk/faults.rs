//! Injects disk faults into a running process: the writes and syncs of all its logs can be made to
//! fail, slow down or hang. Without fault injection, a commit group pays only for one check of an
//! `Option`.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use crate::kafka::types::Sync;
use crate::runtime::engine::Write;

/// An error that is injected into disk operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// No error is injected.
    None,
    /// Writes fail with ENOSPC.
    Full,
    /// Writes fail with EIO.
    WriteError,
    /// Syncs fail with EIO; what was written stays in the page cache.
    SyncError,
}

const FAULTS: [DiskFault; 4] =
    [DiskFault::None, DiskFault::Full, DiskFault::WriteError, DiskFault::SyncError];

/// The disk faults that are currently injected into a process. They can be changed from any thread.
#[derive(Debug, Default)]
pub struct DiskFaults {
    fault: AtomicU8,
    sync_delay_us: AtomicU64,
    is_hung: AtomicBool,
    /// Whether a hang spares the writes into the page cache.
    spares_page_cache: AtomicBool,
}

impl DiskFaults {
    /// The interval at which a hung write checks whether the hang has ended.
    pub(crate) const HUNG_POLL: Duration = Duration::from_millis(10);

    /// Injects `fault` from now on, in place of the previous one.
    pub fn set(&self, fault: DiskFault) {
        let index = FAULTS.iter().position(|known| *known == fault).unwrap_or(0);
        self.fault.store(index as u8, Ordering::Relaxed);
    }

    /// Adds the delay `by` to every sync from now on.
    pub fn slow_down(&self, by: Duration) {
        let us = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.sync_delay_us.store(us, Ordering::Relaxed);
    }

    /// Returns the delay that is added to every sync, or `None` if there is none.
    pub fn sync_delay(&self) -> Option<Duration> {
        let us = self.sync_delay_us.load(Ordering::Relaxed);
        (us > 0).then(|| Duration::from_micros(us))
    }

    /// Starts or ends a hang, during which no commit completes.
    pub(crate) fn set_hung(&self, is_hung: bool) {
        self.spares_page_cache.store(false, Ordering::Relaxed);
        self.is_hung.store(is_hung, Ordering::Relaxed);
    }

    /// Starts a hang in which no sync or direct write of a commit completes, but writes into the
    /// page cache do.
    pub(crate) fn hang_device(&self) {
        self.spares_page_cache.store(true, Ordering::Relaxed);
        self.is_hung.store(true, Ordering::Relaxed);
    }

    pub(in crate::cluster::storage) fn spares_page_cache(&self) -> bool {
        self.spares_page_cache.load(Ordering::Relaxed)
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Relaxed)
    }

    /// Blocks the calling thread for as long as the injected faults delay a write on it: for the
    /// sync delay if `is_synced`, and until any hang ends.
    pub(in crate::cluster::storage) fn block(&self, is_synced: bool) {
        if let Some(delay) = self.sync_delay().filter(|_| is_synced) {
            thread::sleep(delay);
        }
        while self.is_hung() {
            thread::sleep(DiskFaults::HUNG_POLL);
        }
    }

    /// Returns the injected error for a sync of a whole file, if there is one.
    pub(in crate::cluster::storage) fn sync_refusal(&self) -> Option<io::Error> {
        let fault = FAULTS[usize::from(self.fault.load(Ordering::Relaxed)) % FAULTS.len()];
        (fault == DiskFault::SyncError).then(|| io::Error::from_raw_os_error(libc::EIO))
    }

    /// Returns the injected error for `write`, if there is one.
    pub(crate) fn refusal(&self, write: &Write) -> Option<io::Error> {
        let fault = FAULTS[usize::from(self.fault.load(Ordering::Relaxed)) % FAULTS.len()];
        let errno = match fault {
            DiskFault::None => return None,
            DiskFault::Full if !write.data.is_empty() => libc::ENOSPC,
            DiskFault::WriteError if !write.data.is_empty() => libc::EIO,
            DiskFault::SyncError if write.sync != Sync::None => libc::EIO,
            _ => return None,
        };
        Some(io::Error::from_raw_os_error(errno))
    }
}
