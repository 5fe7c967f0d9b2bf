//! Manages the file `disk-reserve`: space that a broker holds back for the small files beside its
//! segments.
//!
//! Deleting segments needs space first, because the log start offset is stored before they are
//! removed. Opening or rolling a log also writes indexes and checkpoints. When such a write finds
//! the disk full, the reserve shrinks to make room. The broker then rejects records until the
//! reserve is complete again, because a failed append would end the broker before retention has
//! freed anything.
//!
//! A journal also needs space first, to copy the last live batches out of a file.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use super::space;

const FILE: &str = "disk-reserve";
/// The size of the file `disk-reserve` is the segment size divided by this, because indexes grow
/// with their segments. It is also limited by `DISK_DIVISOR`, and clamped to
/// `BYTES_MIN..=BYTES_MAX`.
const SEGMENT_DIVISOR: u64 = 16;
const BYTES_MIN: u64 = 1 << 20;
const BYTES_MAX: u64 = 32 << 20;
/// The file `disk-reserve` takes at most the disk's size divided by this, but no less than
/// `BYTES_MIN`.
const DISK_DIVISOR: u64 = 16;
/// The bytes by which the file `disk-reserve` shrinks before each further attempt of a write that
/// found the disk full.
const STEP_BYTES: u64 = 128 << 10;

/// The reserved disk space of this process's broker. Logs outside a broker and simulated logs have
/// none.
static RESERVE: OnceLock<Reserve> = OnceLock::new();

struct Reserve {
    directory: PathBuf,
    bytes: u64,
    is_short: AtomicBool,
    /// A lock that is held while the file is resized.
    resizing: Mutex<()>,
}

/// Creates the file `disk-reserve` in a data directory, or takes over that of the last start. Fails
/// and leaves no file if the file system lacks fallocate, or is too full for a new one.
pub(crate) fn open(data_directory: &Path, segment_bytes: u64) -> io::Result<()> {
    let path = data_directory.join(FILE);
    let is_new = !path.exists();
    let file = open_file(data_directory)?;
    let disk = fstatvfs(&file)?;
    let bytes = (segment_bytes / SEGMENT_DIVISOR)
        .min(disk.f_blocks.saturating_mul(disk.f_frsize) / DISK_DIVISOR)
        .clamp(BYTES_MIN, BYTES_MAX);
    let is_short = match fill(&file, bytes) {
        Err(error) if is_new || !space::is_full(&error) => {
            return fs::remove_file(path).and(Err(error));
        }
        filled => AtomicBool::new(filled.is_err()),
    };
    let directory = data_directory.to_owned();
    RESERVE.get_or_init(|| Reserve { directory, bytes, is_short, resizing: Mutex::new(()) });
    Ok(())
}

/// Returns whether the file `disk-reserve` is below its full size, because the disk was full.
pub(crate) fn is_short() -> bool {
    RESERVE.get().is_some_and(|reserve| reserve.is_short.load(Ordering::Relaxed))
}

/// Restores the file `disk-reserve` to its full size if it has shrunk. Returns `false` while the
/// disk has no space for that, or another thread is resizing it.
pub(crate) fn replenish() -> bool {
    !is_short() || RESERVE.get().is_some_and(Reserve::replenish)
}

/// Runs `write`, which creates a small file at or below `path`. While it fails for lack of space,
/// shrinks the file `disk-reserve` and tries again, until that file is empty.
pub(crate) fn with_space<T, E>(
    path: &Path,
    is_full: fn(&E) -> bool,
    mut write: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let mut result = write();
    if result.as_ref().is_err_and(is_full)
        && let Some(reserve) = reserve_of(path)
    {
        let _resizing = reserve.resizing.lock().unwrap_or_else(PoisonError::into_inner);
        // Retry before shrinking the reserve, since another thread may have made room while this
        // one waited for the lock.
        result = write();
        while result.as_ref().is_err_and(is_full) && reserve.shrink(STEP_BYTES).is_ok() {
            result = write();
        }
    }
    result
}

/// Returns whether the file `disk-reserve` could free `bytes` for files at or below `path`.
pub(in crate::cluster::storage) fn holds(path: &Path, bytes: u64) -> bool {
    let file = reserve_of(path).and_then(|reserve| fs::metadata(reserve.directory.join(FILE)).ok());
    file.is_some_and(|file| file.len() >= bytes)
}

/// Shrinks the file `disk-reserve` by `bytes` if it [`holds`] them, and returns whether it did.
pub(in crate::cluster::storage) fn release(path: &Path, bytes: u64) -> bool {
    let Some(reserve) = reserve_of(path) else { return false };
    let _resizing = reserve.resizing.lock().unwrap_or_else(PoisonError::into_inner);
    holds(path, bytes) && reserve.shrink(bytes).is_ok()
}

fn reserve_of(path: &Path) -> Option<&'static Reserve> {
    RESERVE.get().filter(|reserve| path.starts_with(&reserve.directory))
}

/// Opens the reserve's file. It is not kept open, so that an operator who deletes it gets its space
/// back.
fn open_file(directory: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(false).open(directory.join(FILE))
}

impl Reserve {
    fn shrink(&self, bytes: u64) -> io::Result<()> {
        self.is_short.store(true, Ordering::Relaxed);
        let file = open_file(&self.directory)?;
        match file.metadata()?.len() {
            0 => return Err(space::no_space()),
            length => file.set_len(length.saturating_sub(bytes))?,
        }
        // A journaling file system reuses blocks only once their release is committed.
        file.sync_all()
    }

    /// Tries to restore the reserve's full size, and returns whether it did. This runs on an event
    /// loop, so it does not wait for the lock.
    #[cold]
    fn replenish(&self) -> bool {
        let Ok(_resizing) = self.resizing.try_lock() else { return false };
        let is_whole = open_file(&self.directory).and_then(|file| fill(&file, self.bytes)).is_ok();
        self.is_short.store(!is_whole, Ordering::Relaxed);
        is_whole
    }
}

/// Extends the file to `bytes`, if that leaves space for appends.
fn fill(file: &File, bytes: u64) -> io::Result<()> {
    let missing = bytes.saturating_sub(file.metadata()?.len());
    if missing > 0 && !space::fits(&fstatvfs(file)?, missing + BYTES_MIN) {
        return Err(space::no_space());
    }
    Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?)
}
