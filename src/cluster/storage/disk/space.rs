//! Free disk space. Files are created in the background, where a failure ends the broker, so a log
//! is admitted only if its first files will fit, and reservations leave space for those.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{StatVfs, fstatvfs, statvfs};

use super::substitute;

/// Directory, two small files and a segment, and two blocks for the file system's own records.
const BLOCKS_PER_LOG: u64 = 6;
const INODES_PER_LOG: u64 = 4;
/// Logs that other shards may admit at the same moment.
const RACING_LOGS: u64 = 8;
/// Reservations leave this much, or a quarter of a smaller file system, to appends and small files.
const HEADROOM_BYTES: u64 = 64 << 20;
/// A disk with this much free space is not running out, however much it had.
const AMPLE_BYTES: u64 = 64 << 30;
/// A process's allowances share 1/32 of the free space. Those of three brokers then fit into the
/// tenth that a run's space check leaves spare.
const ALLOWANCE_DIVISOR: u64 = 32;

static ALLOWED_BYTES: AtomicU64 = AtomicU64::new(0);
static PROMISED_LOGS: AtomicU64 = AtomicU64::new(0);
static PROMISED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Space for a log that was admitted and is not on disk yet. Counted for the whole process.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Promise {
    /// Of a first segment that is written in full.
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

/// Space that a log may reserve although it may never write it. Counted for the whole process.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Allowance {
    total: &'static AtomicU64,
    bytes: u64,
}

impl Allowance {
    /// `None` if the file system of `file` cannot spare `bytes`.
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

/// What may still be written to the file system of `file`; `None` if unknown or unlimited.
pub(in crate::cluster::storage) fn available_bytes(file: &File) -> Option<u64> {
    if let Some(disk) = substitute::current() {
        return disk.available_bytes();
    }
    let space = fstatvfs(file).ok().filter(|space| space.f_blocks > 0)?;
    Some(space.f_bavail.saturating_mul(space.f_frsize))
}

/// Whether `bytes` are free beside what was promised. A file system without a limit states a size
/// of zero.
pub(in crate::cluster::storage) fn fits(space: &StatVfs, bytes: u64) -> bool {
    let logs = PROMISED_LOGS.load(Ordering::Relaxed) + RACING_LOGS;
    let promised = PROMISED_BYTES.load(Ordering::Relaxed) + logs * BLOCKS_PER_LOG * space.f_frsize;
    let has_blocks = space.f_bavail.saturating_mul(space.f_frsize) >= promised + bytes;
    let has_inodes = space.f_favail >= logs * INODES_PER_LOG;
    (has_blocks || space.f_blocks == 0) && (has_inodes || space.f_files == 0)
}

/// Whether `parent` takes another log, and `bytes` more.
pub(in crate::cluster::storage) fn admits_log(parent: &Path, bytes: u64) -> bool {
    if let Some(disk) = substitute::current() {
        return disk.check_space().is_ok();
    }
    statvfs(parent).ok().is_none_or(|space| fits(&space, bytes))
}

/// Whether the first `bytes` of `file` may be reserved. A reservation that fails can keep what it
/// got, which is all that was free.
pub(in crate::cluster::storage) fn may_reserve(file: &File, bytes: u64) -> bool {
    let (Ok(space), Ok(metadata)) = (fstatvfs(file), file.metadata()) else { return true };
    let headroom = HEADROOM_BYTES.min(space.f_blocks.saturating_mul(space.f_frsize) / 4);
    fits(&space, bytes.saturating_sub(allocated_bytes(&metadata)) + headroom)
}

/// Fails at once where writing `bytes` to `file` would fill the disk and then fail.
pub(in crate::cluster::storage) fn require(file: &File, bytes: u64) -> io::Result<()> {
    match fstatvfs(file) {
        Ok(space) if free_bytes(&space) < bytes => Err(no_space()),
        _ => Ok(()),
    }
}

/// What `directory` could hold if it were emptied, and `other` too; `None` if unknown.
pub(in crate::cluster::storage) fn attainable_bytes(directory: &Path, other: &Path) -> Option<u64> {
    let device = fs::metadata(directory).ok()?.dev();
    let own = if directory.starts_with(other) { 0 } else { used_bytes(directory, device) };
    let used = own + used_bytes(other, device);
    Some(free_bytes(&statvfs(directory).ok()?).saturating_add(used))
}

pub(in crate::cluster::storage) fn no_space() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOSPC)
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// With the blocks that only root may use.
fn free_bytes(space: &StatVfs) -> u64 {
    if space.f_blocks == 0 { u64::MAX } else { space.f_bfree.saturating_mul(space.f_frsize) }
}

fn allocated_bytes(metadata: &fs::Metadata) -> u64 {
    metadata.blocks() * 512
}

/// Of the files on `device` below `directory`.
fn used_bytes(directory: &Path, device: u64) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used_bytes(&entry.path(), device),
        Ok(metadata) if metadata.dev() == device => allocated_bytes(&metadata),
        _ => 0,
    };
    entries.map(size).sum()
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
