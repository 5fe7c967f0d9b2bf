//! Accounts for free disk space. Files are created in the background, where a failure ends the
//! broker, so a new log is admitted only if its first files will fit, and preallocation leaves
//! space for those.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{StatVfs, fstatvfs, statvfs};

use super::substitute;

/// The file system blocks that a new log needs: one each for its directory, two small files and a
/// segment, and two for the file system's own metadata.
const BLOCKS_PER_LOG: u64 = 6;
const INODES_PER_LOG: u64 = 4;
/// The number of extra logs for which space is left, because other shards may admit logs at the
/// same moment.
const RACING_LOGS: u64 = 8;
/// The bytes that preallocation leaves free for appends and small files. On a small file system it
/// leaves a quarter of the size instead.
const HEADROOM_BYTES: u64 = 64 << 20;
/// The free bytes at which a disk never counts as running out, however much more it had before.
const AMPLE_BYTES: u64 = 64 << 30;
/// The whole-segment preallocations of a process together take at most the free disk space divided
/// by this. Those of three brokers then fit into the margin of a tenth that a benchmark run's check
/// of disk space adds.
const ALLOWANCE_DIVISOR: u64 = 32;

static ALLOWED_BYTES: AtomicU64 = AtomicU64::new(0);
static PROMISED_LOGS: AtomicU64 = AtomicU64::new(0);
static PROMISED_BYTES: AtomicU64 = AtomicU64::new(0);

/// An RAII claim on the space for a log that was admitted but is not on disk yet. Claims are
/// totalled for the whole process.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Promise {
    /// The size in bytes of the log's first segment if that is zero-filled, and otherwise 0.
    bytes: u64,
}

impl Promise {
    pub(in crate::cluster::storage) fn new(bytes: u64) -> Promise {
        PROMISED_LOGS.fetch_add(1, Ordering::Relaxed);
        PROMISED_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Promise { bytes }
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        PROMISED_LOGS.fetch_sub(1, Ordering::Relaxed);
        PROMISED_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// An RAII claim on space that a log preallocates although it may never write it. Claims are
/// totalled for the whole process.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Allowance {
    total: &'static AtomicU64,
    bytes: u64,
}

impl Allowance {
    /// Claims `bytes` on the file system of `file`. Returns `None` if it cannot spare them.
    pub(in crate::cluster::storage) fn take(file: &File, bytes: u64) -> Option<Allowance> {
        Allowance::take_from(&ALLOWED_BYTES, available_bytes(file)?, bytes)
    }

    fn take_from(total: &'static AtomicU64, available_bytes: u64, bytes: u64) -> Option<Allowance> {
        let taken_bytes = total.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let allowance = Allowance { total, bytes };
        (taken_bytes <= available_bytes / ALLOWANCE_DIVISOR).then_some(allowance)
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Tells from a log's readings of the free space whether its disk is running out. A log does not
/// know how many others share the disk, so the threshold is half of its highest reading.
#[derive(Debug, Default)]
pub(in crate::cluster::storage) struct Gauge {
    highest_bytes: u64,
}

impl Gauge {
    pub(in crate::cluster::storage) fn is_low(&mut self, available_bytes: u64) -> bool {
        self.highest_bytes = self.highest_bytes.max(available_bytes);
        available_bytes < AMPLE_BYTES.min(self.highest_bytes / 2)
    }
}

/// Returns the bytes that may still be written to the file system of `file`, or `None` if that is
/// unknown or unlimited.
pub(in crate::cluster::storage) fn available_bytes(file: &File) -> Option<u64> {
    if let Some(disk) = substitute::current() {
        return disk.available_bytes();
    }
    let space = fstatvfs(file).ok().filter(|space| space.f_blocks > 0)?;
    Some(space.f_bavail.saturating_mul(space.f_frsize))
}

/// Returns whether `bytes` are free in addition to the space claimed for new logs that are not on
/// disk yet. A file system without a limit reports a size of zero, and always has room.
pub(in crate::cluster::storage) fn fits(space: &StatVfs, bytes: u64) -> bool {
    let logs = PROMISED_LOGS.load(Ordering::Relaxed) + RACING_LOGS;
    let promised = PROMISED_BYTES.load(Ordering::Relaxed) + logs * BLOCKS_PER_LOG * space.f_frsize;
    let has_blocks = space.f_bavail.saturating_mul(space.f_frsize) >= promised + bytes;
    let has_inodes = space.f_favail >= logs * INODES_PER_LOG;
    (has_blocks || space.f_blocks == 0) && (has_inodes || space.f_files == 0)
}

/// Returns whether the file system of `parent` has space for another log, plus `bytes`.
pub(in crate::cluster::storage) fn admits_log(parent: &Path, bytes: u64) -> bool {
    if let Some(disk) = substitute::current() {
        return disk.check_space().is_ok();
    }
    statvfs(parent).ok().is_none_or(|space| fits(&space, bytes))
}

/// Returns whether there is space to preallocate the first `bytes` of `file`. This is checked
/// first, because a failed fallocate can keep all the space that was free.
pub(in crate::cluster::storage) fn may_reserve(file: &File, bytes: u64) -> bool {
    let (Ok(space), Ok(metadata)) = (fstatvfs(file), file.metadata()) else { return true };
    let headroom = HEADROOM_BYTES.min(space.f_blocks.saturating_mul(space.f_frsize) / 4);
    fits(&space, bytes.saturating_sub(allocated_bytes(&metadata)) + headroom)
}

/// Fails with `ENOSPC` if `bytes` would not fit into the file system of `file`, so that the caller
/// does not fill the disk before it fails.
pub(in crate::cluster::storage) fn require(file: &File, bytes: u64) -> io::Result<()> {
    match fstatvfs(file) {
        Ok(space) if free_bytes(&space) < bytes => Err(no_space()),
        _ => Ok(()),
    }
}

/// Returns the size in bytes of the file system of `path`, or `u64::MAX` if it has no known limit.
pub(in crate::cluster::storage) fn size_bytes(path: &Path) -> u64 {
    let space = statvfs(path).ok().filter(|space| space.f_blocks > 0);
    space.map_or(u64::MAX, |space| space.f_blocks.saturating_mul(space.f_frsize))
}

pub(in crate::cluster::storage) fn no_space() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOSPC)
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns the free bytes of a file system, including the blocks that only root may use.
fn free_bytes(space: &StatVfs) -> u64 {
    if space.f_blocks == 0 { u64::MAX } else { space.f_bfree.saturating_mul(space.f_frsize) }
}

fn allocated_bytes(metadata: &fs::Metadata) -> u64 {
    metadata.blocks() * 512
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowances_share_a_small_part_of_the_free_space_until_they_are_dropped() {
        static TOTAL: AtomicU64 = AtomicU64::new(0);
        let take = |bytes| Allowance::take_from(&TOTAL, 3_200, bytes);
        let first = take(60).unwrap();
        assert!(take(41).is_none());
        let _second = take(40).expect("a refusal takes nothing");
        assert!(take(1).is_none());
        drop(first);
        assert!(take(60).is_some());
    }
}
