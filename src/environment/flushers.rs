//! Writes files back all along, as the kernel would under a lasting load.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::measure::threads::Periodic;

/// Between two passes over the files.
const PAUSE: Duration = Duration::from_millis(20);

/// One thread per folder.
pub(crate) fn start(folders: impl IntoIterator<Item = PathBuf>) -> io::Result<Periodic> {
    let mut threads = Periodic::default();
    for folder in folders {
        threads.add("write-back", PAUSE, move |_| flush(&folder))?;
    }
    Ok(threads)
}

/// Syncs each file from this thread, so that the limits of our control group apply. Errors are
/// ignored: files are renamed meanwhile, and the caller ends with syncfs(2).
pub(crate) fn flush(folder: &Path) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            flush(&path);
        } else {
            let _ = File::open(&path).and_then(|file| file.sync_data());
        }
    }
}
