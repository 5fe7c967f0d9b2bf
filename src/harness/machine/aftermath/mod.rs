//! Waits between measurements until the disk stalls caused by freeing files or memory are over.
//!
//! A disk may stall while it discards deleted files, and a virtual disk may stall while its
//! hypervisor reclaims freed memory. Code that frees either calls [`note`]. [`rest`] then cools
//! down until small writes show that the stalls have ended. The state is global, because all runs
//! of a process share one machine.

mod quiet;

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use self::quiet::Writes;
use super::balloon::reports_free_pages;
use super::filesystem::{evict, for_each_file, write_back};
use super::probes::scratch::trial_path;
use super::text;
use crate::config::host_limits;

/// The least amount of freed files or memory after which the harness waits for disk stalls to end
/// (a cool-down), in bytes. Freeing 1 GiB stalls a virtual disk for 200 ms, so this amount causes
/// about the shortest stall that a cool-down detects.
const DISTURBING_BYTES: u64 = 128 << 20;
/// The stall-free time that ends a cool-down in a virtual machine that returns freed pages to its
/// hypervisor (free page reporting). Linux reports them in bursts 2 s apart, so a longer gap means
/// that the last burst is over.
const QUIET_WITH_REPORTING: Duration = Duration::from_millis(2_200);
/// The stall-free time that ends a cool-down on a machine that does not return freed pages to a
/// hypervisor. It can be short because discards begin with the sync that follows a deletion. The
/// value is a convention.
const QUIET: Duration = Duration::from_millis(500);
/// The longest time after files or memory were freed for which a cool-down waits. Later stalls are
/// attributed to the disk itself. The value is a convention.
pub(crate) const COOL_DOWN_MAX: Duration = Duration::from_secs(15);
const WRITE_INTERVAL: Duration = Duration::from_millis(25);
/// Large logs stay in the page cache after a load only if the free memory is at least this multiple
/// of their size: see `release_cache`.
const SPARE_MEMORY_FACTOR: u64 = 3;

/// The time at which at least `DISTURBING_BYTES` were last freed, or `None` if a cool-down has
/// since seen the stalls end.
static FREED_AT: Mutex<Option<Instant>> = Mutex::new(None);

fn freed_at() -> MutexGuard<'static, Option<Instant>> {
    FREED_AT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records that `bytes` of files or memory were just freed, so that a cool-down follows if the
/// amount is large.
pub(crate) fn note(bytes: u64) {
    if bytes >= DISTURBING_BYTES {
        *freed_at() = Some(Instant::now());
    }
}

/// Returns the total size of the readable files below `folder`, in bytes.
pub(crate) fn file_bytes(folder: &Path) -> u64 {
    let mut bytes = 0;
    let _ =
        for_each_file(folder, &mut |file| file.metadata().map(|metadata| bytes += metadata.len()));
    bytes
}

/// Drops the logs below `folders` from the page cache.
///
/// Large logs stay cached if the hypervisor reclaims free pages and memory is ample. Dropping them
/// would then stall the disk, and the next load would reuse their pages, which are faster to fill
/// than the fresh pages that the previous load got.
pub(crate) fn release_cache(folders: &[impl AsRef<Path>]) {
    let bytes: u64 = folders.iter().map(|folder| file_bytes(folder.as_ref())).sum();
    let is_ample = || unlimited_free_bytes() >= Some(SPARE_MEMORY_FACTOR * bytes);
    if bytes >= DISTURBING_BYTES && reports_free_pages() && is_ample() {
        return;
    }
    for folder in folders {
        // Ignore errors, since eviction is only a hint to the kernel.
        let _ = evict(folder.as_ref());
    }
    note(bytes);
}

/// Returns the machine's free memory in bytes, or `None` if a limit restricts this process to less
/// than the machine's memory.
fn unlimited_free_bytes() -> Option<u64> {
    let meminfo = text::read("/proc/meminfo")?;
    let bytes = |key| {
        let kib: u64 = text::field(&meminfo, key)?.split(' ').next()?.parse().ok()?;
        Some(kib << 10)
    };
    bytes("MemFree").filter(|_| host_limits::memory_bytes() >= bytes("MemTotal"))
}

/// Returns how long a disk must be free of stalls for a cool-down to end. A remote host gets the
/// longer time, because its hypervisor is unknown.
pub(crate) fn quiet_time(is_remote: bool) -> Duration {
    if is_remote || reports_free_pages() { QUIET_WITH_REPORTING } else { QUIET }
}

/// Cools down after a large amount of files or memory was freed, and returns the time spent.
///
/// Waits until small synced writes in `directories` no longer stall, but at most for `allowed`.
/// With no directories, as for remote hosts, nothing can be observed, and the wait lasts for
/// `quiet_time`.
pub(crate) fn rest(directories: &[&Path], allowed: Duration, stop: &AtomicBool) -> Duration {
    let Some(freed) = *freed_at() else { return Duration::ZERO };
    let quiet = quiet_time(directories.is_empty());
    let allowed = allowed.min(COOL_DOWN_MAX.saturating_sub(freed.elapsed()));
    // Skip the cool-down if `allowed` is shorter than the stall-free period that it must observe
    // (`quiet`). So short a wait would end just as the stalls begin.
    if allowed < quiet {
        return Duration::ZERO;
    }
    let began = Instant::now();
    // Skip a directory that cannot be written. The next load reports that error.
    let files: Vec<_> =
        directories.iter().filter_map(|directory| unnamed_file(directory).ok()).collect();
    let mut writes = Writes::default();
    while began.elapsed() < allowed && !stop.load(Ordering::Relaxed) {
        thread::sleep(WRITE_INTERVAL);
        let sent = Instant::now();
        for file in &files {
            let _ = file.write_all_at(&[1; 4096], 0).and_then(|()| file.sync_data());
        }
        writes.add(began.elapsed(), sent.elapsed());
        if writes.quiet_for() >= quiet {
            freed_at().take_if(|latest| *latest == freed);
            break;
        }
    }
    began.elapsed()
}

/// Cools down like [`rest`] after an unsynced deletion. Syncs the file systems first, because the
/// discards begin only with that sync.
pub(crate) fn cool_down_after_deletion(
    directories: &[&Path],
    allowed: Duration,
    stop: &AtomicBool,
) {
    if freed_at().is_some() && allowed >= quiet_time(false) && !stop.load(Ordering::Relaxed) {
        directories.iter().for_each(|directory| _ = write_back(directory));
        rest(directories, allowed, stop);
    }
}

fn unnamed_file(directory: &Path) -> io::Result<File> {
    let path = trial_path(directory);
    let file = File::create_new(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
