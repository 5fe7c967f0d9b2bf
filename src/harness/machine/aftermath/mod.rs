//! Keeps what one measurement frees from disturbing the next.
//!
//! A drive may stall while it discards deleted files, and a virtual one while its hypervisor takes
//! freed memory back. Whoever frees either says so with [`note`], and [`rest`] waits until small
//! writes show that the stalls are over. The account is the process's, as all its runs share a machine.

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

/// Freeing less needs no rest. Derived: a GiB stalls a virtual disk for 200 ms, and so this much for
/// about the shortest stall that a rest can see.
const DISTURBING_BYTES: u64 = 128 << 20;
/// Cited: Linux reports freed pages in bursts that are 2 s apart. A longer quiet time follows the last.
const QUIET_WITH_REPORTING: Duration = Duration::from_millis(2_200);
/// Discards begin with the sync that follows a deletion. The value is a convention.
const QUIET: Duration = Duration::from_millis(500);
/// A drive that still stalls so long after an event does that by itself. The value is a convention.
pub(crate) const REST_MAX: Duration = Duration::from_secs(15);
const WRITE_INTERVAL: Duration = Duration::from_millis(25);
/// Files stay in the page cache while the free memory would hold them so many times over.
const SPARE_MEMORY_FACTOR: u64 = 3;

/// When a disturbing amount was last freed, unless a rest has seen the end of its stalls.
static FREED_AT: Mutex<Option<Instant>> = Mutex::new(None);

fn freed_at() -> MutexGuard<'static, Option<Instant>> {
    FREED_AT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Files or memory of this size have just been freed.
pub(crate) fn note(bytes: u64) {
    if bytes >= DISTURBING_BYTES {
        *freed_at() = Some(Instant::now());
    }
}

/// The length of the files below `folder` that can be read.
pub(crate) fn file_bytes(folder: &Path) -> u64 {
    let mut bytes = 0;
    let _ = for_each_file(folder, &mut |file| file.metadata().map(|it| bytes += it.len()));
    bytes
}

/// Drops the buffered logs below `folders` from the page cache. Where that would stall the disk and
/// give the next load faster memory than this one had, they stay as long as memory is ample.
pub(crate) fn release_cache(folders: &[impl AsRef<Path>]) {
    let bytes: u64 = folders.iter().map(|folder| file_bytes(folder.as_ref())).sum();
    let is_ample = || unlimited_free_bytes() >= Some(SPARE_MEMORY_FACTOR * bytes);
    if bytes >= DISTURBING_BYTES && reports_free_pages() && is_ample() {
        return;
    }
    for folder in folders {
        // This is only a hint to the kernel.
        let _ = evict(folder.as_ref());
    }
    note(bytes);
}

/// The machine's free memory; `None` if this process may use only a part of the machine's.
fn unlimited_free_bytes() -> Option<u64> {
    let meminfo = text::read("/proc/meminfo")?;
    let bytes = |key| {
        let kib: u64 = text::field(&meminfo, key)?.split(' ').next()?.parse().ok()?;
        Some(kib << 10)
    };
    bytes("MemFree").filter(|_| host_limits::memory_bytes() >= bytes("MemTotal"))
}

/// How long a drive must not stall before a rest ends. Other hosts may have any hypervisor.
pub(crate) fn quiet_time(is_remote: bool) -> Duration {
    if is_remote || reports_free_pages() { QUIET_WITH_REPORTING } else { QUIET }
}

/// If much was freed, waits for at most `allowed` until the drives of `directories` are quiet, and
/// returns how long that took. Without directories, as for other hosts, it waits for one quiet time.
pub(crate) fn rest(directories: &[&Path], allowed: Duration, stop: &AtomicBool) -> Duration {
    let Some(freed) = *freed_at() else { return Duration::ZERO };
    let quiet = quiet_time(directories.is_empty());
    let allowed = allowed.min(REST_MAX.saturating_sub(freed.elapsed()));
    // A shorter rest would end just as the stalls begin.
    if allowed < quiet {
        return Duration::ZERO;
    }
    let began = Instant::now();
    // The load that follows reports a directory that takes no writes.
    let files = Vec::from_iter(directories.iter().filter_map(|it| unnamed_file(it).ok()));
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

/// As [`rest`], after a deletion that has not been synced. Its discards begin only with that sync.
pub(crate) fn rest_after_deletion(directories: &[&Path], allowed: Duration, stop: &AtomicBool) {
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
