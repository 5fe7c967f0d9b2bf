//! Watches the free space of a local run's volumes, so that the run never takes the space that
//! another program, such as a running Kafka, is writing into. `rule` makes the decision.

mod footprint;
mod rule;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use self::footprint::Overhead;
use self::rule::Usage;
use super::system_calls::file_system_status;
use super::{filesystem, owned_folder};
use crate::runtime::measure::threads;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Another program needs the free space of a volume that a run was using.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "stopped to leave the free space of {} to other programs, which wrote {} MB there during the \
     run while only {} MB were left; use a volume with more free space, or one that nothing else \
     writes to",
    directory.display(),
    others_bytes.div_ceil(1_000_000),
    free_bytes / 1_000_000
)]
pub struct Crowded {
    directory: PathBuf,
    others_bytes: u64,
    free_bytes: u64,
}

/// Runs `work`, and sets `stop` if another program needs the space of `directories`. Returns that
/// reason with the result of `work`.
///
/// Afterwards `stop` is cleared again unless it was already set, so that it still tells the caller
/// whether the user interrupted the run.
///
/// # Errors
/// The watching thread cannot be started.
pub(crate) fn stopping<T>(
    directories: &[PathBuf],
    stop: &AtomicBool,
    work: impl FnOnce() -> T,
) -> io::Result<(T, Option<Crowded>)> {
    let mut reason = None;
    let give_way = |crowded| reason = (!stop.swap(true, Ordering::Relaxed)).then_some(crowded);
    let outcome = watching(directories, give_way, work)?;
    if reason.is_some() {
        stop.store(false, Ordering::Relaxed);
    }
    Ok((outcome, reason))
}

/// Runs `work`, and calls `give_way` on another thread if another program needs the space of
/// `directories`. A file system that does not report its space is not watched.
///
/// # Errors
/// The watching thread cannot be started.
pub(crate) fn watching<T>(
    directories: &[PathBuf],
    give_way: impl FnOnce(Crowded) + Send,
    work: impl FnOnce() -> T,
) -> io::Result<T> {
    let mut volumes: Vec<_> = directories.iter().filter_map(|path| Volume::at(path)).collect();
    if volumes.is_empty() {
        return Ok(work());
    }
    let began = Instant::now();
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        let watch = move || {
            while ended.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let found = volumes.iter_mut().find_map(|volume| volume.poll(began.elapsed()));
                if let Some(crowded) = found {
                    return give_way(crowded);
                }
            }
        };
        threads::start_in(scope, "free space", watch)?;
        Ok(work())
    })
}

/// Identifies the free space that a file draws on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pool {
    /// The file system type's magic number.
    magic: u64,
    /// The device, or `None` for a type whose subvolumes, datasets or exports have their own device
    /// numbers although they share their space.
    device: Option<(u32, u32)>,
    frees_late: bool,
}

impl Pool {
    fn of(path: &Path) -> Option<Pool> {
        let magic = file_system_status(path).ok()?.magic;
        let (device, frees_late) = match filesystem::kind_of(magic) {
            Some(("ext2/ext3/ext4" | "xfs" | "f2fs" | "tmpfs", _)) => {
                (filesystem::device_number(path), false)
            }
            Some((_, filesystem::StorageClass::Overlay)) => (None, false),
            _ => (None, true),
        };
        Some(Pool { magic, device, frees_late })
    }

    /// Returns the space that this process's folders and its open files without a name, such as a
    /// precondition's ballast, occupy in this pool.
    fn own_bytes(self, overhead: Overhead) -> u64 {
        let is_here = |path: &Path| Pool::of(path) == Some(self);
        let folders = owned_folder::outermost().into_iter().filter(|folder| is_here(folder));
        let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
        let unnamed = open.filter_map(|descriptor| {
            let file = fs::metadata(descriptor.path()).ok()?;
            (file.nlink() == 0 && is_here(&descriptor.path())).then(|| 512 * file.blocks())
        });
        let footprint = |file: &fs::Metadata| overhead.footprint(file);
        folders.map(|folder| owned_folder::bytes_below(&folder, &footprint)).chain(unnamed).sum()
    }
}

struct Volume<'a> {
    directory: &'a Path,
    pool: Pool,
    overhead: Overhead,
    usage: Usage,
}

impl Volume<'_> {
    fn at(directory: &Path) -> Option<Volume<'_>> {
        let pool = Pool::of(directory)?;
        let usage = Usage::new(file_system_status(directory).ok()?.free_bytes, pool.frees_late);
        let block_bytes = rustix::fs::statvfs(directory).ok()?.f_frsize;
        let overhead = Overhead::of(filesystem::kind_of(pool.magic), block_bytes);
        Some(Volume { directory, pool, overhead, usage })
    }

    fn poll(&mut self, now: Duration) -> Option<Crowded> {
        // The free space is read first, so that what the run writes meanwhile counts as its own.
        let free_bytes = file_system_status(self.directory).ok()?.free_bytes;
        let own_bytes = || self.pool.own_bytes(self.overhead);
        self.usage.must_give_way(now, free_bytes, own_bytes).then(|| Crowded {
            directory: self.directory.to_owned(),
            others_bytes: self.usage.taken_by_others(free_bytes),
            free_bytes,
        })
    }
}
