//! Injects disk faults into a running process: the writes and syncs of all its logs can be made to
//! fail, slow down or hang. Without fault injection, a commit group pays only for one check of an
//! `Option`.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use crate::kafka::types::{MonotonicTime, Sync};
use crate::runtime::engine::Write;
use crate::runtime::measure::clock;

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
    /// The time that a throttled disk needs for each MB, or 0 if it is not throttled.
    write_us_per_mb: AtomicU64,
    /// The time at which a throttled disk will have written everything that was submitted.
    written_at_ns: AtomicU64,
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

    /// Lets the disk take `per_mb` for each MB from now on. Zero ends the throttling, and with it the
    /// wait of every write.
    pub(crate) fn throttle(&self, per_mb: Duration) {
        let us = u64::try_from(per_mb.as_micros()).unwrap_or(u64::MAX);
        self.write_us_per_mb.store(us, Ordering::Relaxed);
        self.written_at_ns.store(0, Ordering::Relaxed);
    }

    pub(crate) fn is_throttled(&self) -> bool {
        self.write_us_per_mb.load(Ordering::Relaxed) > 0
    }

    /// Queues a write of `bytes` that is submitted at `now` behind the earlier writes of all shards.
    pub(crate) fn queue_write(&self, bytes: usize, now: MonotonicTime) {
        let us_per_mb = self.write_us_per_mb.load(Ordering::Relaxed);
        let takes_ns = us_per_mb.saturating_mul(bytes as u64) / 1_000;
        self.written_at_ns.fetch_max(now.0, Ordering::Relaxed);
        self.written_at_ns.fetch_add(takes_ns, Ordering::Relaxed);
    }

    /// Returns the time at which the writes that are queued now complete, if the disk is throttled.
    pub(crate) fn written_at(&self) -> Option<MonotonicTime> {
        self.is_throttled().then(|| MonotonicTime(self.written_at_ns.load(Ordering::Relaxed)))
    }

    /// Returns how long a write that completes at `written_at` waits at `now` before it checks again
    /// whether the disk is still throttled. Returns `None` if the write is complete.
    pub(crate) fn write_wait(
        &self,
        written_at: Option<MonotonicTime>,
        now: MonotonicTime,
    ) -> Option<Duration> {
        let written_at = written_at.filter(|at| *at > now && self.is_throttled())?;
        Some(written_at.since(now).min(DiskFaults::HUNG_POLL))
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
    /// sync delay if `is_synced`, until a throttled disk has written it, and until any hang ends.
    pub(in crate::cluster::storage) fn block(&self, is_synced: bool) {
        if let Some(delay) = self.sync_delay().filter(|_| is_synced) {
            thread::sleep(delay);
        }
        let written_at = self.written_at();
        while let Some(wait) = self.write_wait(written_at, clock::now()) {
            thread::sleep(wait);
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
