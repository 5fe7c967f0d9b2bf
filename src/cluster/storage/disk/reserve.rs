//! `disk-reserve`: space that a broker holds back for the small files beside its segments.
//!
//! Deleting segments needs space first: the log start offset is stored before they go, and opening
//! or rolling a log writes indexes and checkpoints. When such a write finds the disk full, the
//! reserve shrinks to make room. The broker then takes no records until the reserve is whole again,
//! because an append that fails would end it before retention has freed anything.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use super::space;

const FILE: &str = "disk-reserve";
/// Indexes grow with their segments, so the reserve is a share of a segment, within these bounds.
const SEGMENT_SHARE: u64 = 16;
const BYTES_MIN: u64 = 1 << 20;
const BYTES_MAX: u64 = 32 << 20;
/// It takes no more than this share of a small disk.
const DISK_SHARE: u64 = 16;
/// Released for each further attempt of a write.
const STEP_BYTES: u64 = 128 << 10;

/// Of the process's broker. Standalone and simulated logs have none.
static RESERVE: OnceLock<Reserve> = OnceLock::new();

struct Reserve {
    directory: PathBuf,
    bytes: u64,
    is_short: AtomicBool,
    /// Held while the file changes its size.
    resizing: Mutex<()>,
}

/// Creates the reserve of a data directory, or takes over that of the last start. A file system
/// without fallocate gets none, nor does one that is nearly full already.
pub(crate) fn open(data_directory: &Path, segment_bytes: u64) -> io::Result<()> {
    let path = data_directory.join(FILE);
    let is_new = !path.exists();
    let file = open_file(data_directory)?;
    let disk = fstatvfs(&file)?;
    let bytes = (segment_bytes / SEGMENT_SHARE)
        .min(disk.f_blocks.saturating_mul(disk.f_frsize) / DISK_SHARE)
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

/// Whether some of the reserve is in use.
pub(crate) fn is_short() -> bool {
    RESERVE.get().is_some_and(|reserve| reserve.is_short.load(Ordering::Relaxed))
}

/// Makes the reserve whole if it is short. Returns `false` while the disk has no space for that.
pub(crate) fn replenish() -> bool {
    !is_short() || RESERVE.get().is_some_and(Reserve::replenish)
}

/// Runs `write`, which creates a small file at or below `path`. While it fails for lack of space,
/// repeats it with more and more of the reserve.
pub(crate) fn with_space<T, E>(
    path: &Path,
    is_full: fn(&E) -> bool,
    mut write: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let mut result = write();
    if result.as_ref().is_err_and(is_full)
        && let Some(reserve) = RESERVE.get().filter(|it| path.starts_with(&it.directory))
    {
        let _resizing = reserve.resizing.lock().unwrap_or_else(PoisonError::into_inner);
        // Another thread may have made room meanwhile.
        result = write();
        while result.as_ref().is_err_and(is_full) && reserve.shrink().is_ok() {
            result = write();
        }
    }
    result
}

/// The file is not kept open, so that an operator who deletes it gets its space.
fn open_file(directory: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(false).open(directory.join(FILE))
}

impl Reserve {
    fn shrink(&self) -> io::Result<()> {
        self.is_short.store(true, Ordering::Relaxed);
        let file = open_file(&self.directory)?;
        match file.metadata()?.len() {
            0 => return Err(space::no_space()),
            length => file.set_len(length.saturating_sub(STEP_BYTES))?,
        }
        // A journaling file system reuses blocks only once their release is committed.
        file.sync_all()
    }

    /// Runs on an event loop, so it does not wait for the lock.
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
