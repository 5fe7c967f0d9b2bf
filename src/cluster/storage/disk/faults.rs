//! Faults of a disk on demand: what the writes and syncs of all logs of a process are told instead of
//! going to the device, switched while the process runs. Absent unless asked for: then a commit
//! group costs one look at a pointer that is not there.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use crate::kafka::types::Sync;
use crate::runtime::engine::Write;

/// What goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Nothing.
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

/// The switches.
#[derive(Debug, Default)]
pub struct DiskFaults {
    fault: AtomicU8,
    sync_delay_us: AtomicU64,
    is_hung: AtomicBool,
    /// Whether a hang spares the writes into the page cache.
    spares_page_cache: AtomicBool,
}

impl DiskFaults {
    /// How often a hung write looks whether it may complete.
    pub(crate) const HUNG_POLL: Duration = Duration::from_millis(10);

    /// From now on this goes wrong.
    pub fn set(&self, fault: DiskFault) {
        let index = FAULTS.iter().position(|known| *known == fault).unwrap_or(0);
        self.fault.store(index as u8, Ordering::Relaxed);
    }

    /// From now on every sync takes so much longer.
    pub fn slow_down(&self, by: Duration) {
        let us = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.sync_delay_us.store(us, Ordering::Relaxed);
    }

    /// What every sync takes longer; `None` if nothing.
    pub fn sync_delay(&self) -> Option<Duration> {
        let us = self.sync_delay_us.load(Ordering::Relaxed);
        (us > 0).then(|| Duration::from_micros(us))
    }

    /// While this is set, no commit completes.
    pub(crate) fn set_hung(&self, is_hung: bool) {
        self.spares_page_cache.store(false, Ordering::Relaxed);
        self.is_hung.store(is_hung, Ordering::Relaxed);
    }

    /// From now on no sync or direct write of a commit completes, but writes into the page cache do.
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

    /// Blocks for as long as the faults delay an inline write.
    pub(in crate::cluster::storage) fn block(&self, is_synced: bool) {
        if let Some(delay) = self.sync_delay().filter(|_| is_synced) {
            thread::sleep(delay);
        }
        while self.is_hung() {
            thread::sleep(DiskFaults::HUNG_POLL);
        }
    }

    /// What the device would say to a sync of a whole file, if not what it says.
    pub(in crate::cluster::storage) fn sync_refusal(&self) -> Option<io::Error> {
        let fault = FAULTS[usize::from(self.fault.load(Ordering::Relaxed)) % FAULTS.len()];
        (fault == DiskFault::SyncError).then(|| io::Error::from_raw_os_error(libc::EIO))
    }

    /// What the device would say to `write`, if not what it says.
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
