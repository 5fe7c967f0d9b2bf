//! Writes files back all along, as the kernel would under a lasting load.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::runtime::engine::affinity;
use crate::runtime::measure::threads::Periodic;

/// The pause between two passes over the files.
const PAUSE: Duration = Duration::from_millis(20);
pub(super) const THREADS_PER_FOLDER_MAX: usize = 16;

/// Divides the logs in each folder among a thread for every two CPUs.
pub(crate) fn start(folders: impl IntoIterator<Item = PathBuf>) -> io::Result<Periodic> {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let count = (cpus / 2).clamp(1, THREADS_PER_FOLDER_MAX);
    let mut threads = Periodic::default();
    for folder in folders {
        for rank in 0..count {
            let folder = folder.clone();
            threads.add("write-back", PAUSE, move |_| {
                affinity::spread_if_isolated();
                entries(&folder).iter().skip(rank).step_by(count).for_each(|it| flush(it));
            })?;
        }
    }
    Ok(threads)
}

/// Syncs each file from this thread, so that the limits of our control group apply. Files are renamed
/// meanwhile, so errors are left to the host's monitor, which hears of every failed write.
fn flush(path: &Path) {
    if path.is_dir() {
        entries(path).iter().for_each(|it| flush(it));
    } else {
        let _ = File::open(path).and_then(|file| file.sync_data());
    }
}

/// Sorted, so that the logs of a topic follow each other and go to different threads.
pub(super) fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths
}
