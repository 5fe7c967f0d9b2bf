//! Background threads that continuously sync the brokers' files, as the kernel's write-back would
//! under a sustained load.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::runtime::engine::affinity;
use crate::runtime::measure::threads::Periodic;

/// The pause between two passes over the files.
const PAUSE: Duration = Duration::from_millis(20);
pub(super) const THREADS_PER_FOLDER_MAX: usize = 16;

/// Starts the flusher threads. Each folder gets one thread for every two CPUs, up to
/// `THREADS_PER_FOLDER_MAX`, and its logs are divided among those threads.
pub(crate) fn start(folders: impl IntoIterator<Item = PathBuf>) -> io::Result<Periodic> {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let count = (cpus / 2).clamp(1, THREADS_PER_FOLDER_MAX);
    let mut threads = Periodic::default();
    for folder in folders {
        for rank in 0..count {
            let folder = folder.clone();
            threads.add("write-back", PAUSE, move |_| {
                affinity::spread_if_isolated();
                entries(&folder).iter().skip(rank).step_by(count).for_each(|log| flush(log));
            })?;
        }
    }
    Ok(threads)
}

/// Syncs every file at or below `path` from this thread, so that the I/O limits of this process's
/// cgroup apply.
///
/// Errors are ignored because brokers rename files meanwhile. `samplers::monitor` detects failed
/// writes separately, with syncfs(2).
fn flush(path: &Path) {
    if path.is_dir() {
        entries(path).iter().for_each(|entry| flush(entry));
    } else {
        let _ = File::open(path).and_then(|file| file.sync_data());
    }
}

/// Returns the paths in `folder`. They are sorted, so that the logs of one topic are adjacent and
/// are thus assigned to different threads.
pub(super) fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
