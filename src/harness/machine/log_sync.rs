//! Syncs the brokers' logs after a load, and records how fast each disk writes back their dirty
//! pages.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Instant;

use super::filesystem::for_each_file;
use super::samplers::dirty::{self, DirtyReading};
use super::samplers::monitor::Directory;
use super::system_calls::write_range_back;
use crate::runtime::measure::threads;
use crate::runtime::measure::write_back::{FinalSync, LogWriteBack};

/// The approximate number of pieces in which a large file is written back. Not even SIGKILL
/// interrupts a sync, so small pieces keep the run responsive. Several pieces are in flight at once
/// to keep the disk's queue full.
const PIECES: u64 = 32;
const PIECES_AHEAD: u64 = 2;
const PIECE_BYTES_MIN: u64 = 2 << 20;
const THREADS_PER_FOLDER_MAX: usize = 16;

/// A running sync of the brokers' logs. Dropping it abandons the file ranges whose write-back has
/// not been started yet.
pub(crate) struct LogSync {
    began: Instant,
    drives: Vec<DriveSync>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    is_abandoned: AtomicBool,
    error: OnceLock<String>,
}

#[derive(Default)]
struct DriveSync {
    place: Directory,
    folders: Vec<PathBuf>,
    workers: Vec<JoinHandle<()>>,
    readings: Vec<DirtyReading>,
    took_s: f64,
}

/// Returns the paths in `folder`. They are sorted, so that the logs of one topic are adjacent and
/// are thus assigned to different threads.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

impl LogSync {
    /// Starts syncing the brokers' data directories, `folders`. Threads of this process do the
    /// write-back, so the I/O limits of its cgroup apply.
    pub(crate) fn start(folders: Vec<PathBuf>) -> io::Result<LogSync> {
        let mut drives: Vec<DriveSync> = Vec::new();
        for folder in folders {
            let place = Directory::locate(&folder);
            match drives.iter_mut().find(|drive| drive.place.overlaps(&place)) {
                Some(drive) => drive.folders.push(folder),
                None => {
                    drives.push(DriveSync { place, folders: vec![folder], ..DriveSync::default() })
                }
            }
        }
        for drive in &mut drives {
            drive.readings.push(DirtyReading::take(&drive.folders, 0.0));
        }
        let mut sync = LogSync { began: Instant::now(), drives, shared: Arc::default() };
        for drive in &mut sync.drives {
            for logs in drive.folders.iter().map(|folder| entries(folder)) {
                for share in logs.chunks(logs.len().div_ceil(THREADS_PER_FOLDER_MAX).max(1)) {
                    let share = share.to_vec();
                    let shared = Arc::clone(&sync.shared);
                    let work = move || shared.sync_logs(&share);
                    drive.workers.push(threads::start("write-back", work)?);
                }
            }
        }
        Ok(sync)
    }

    /// Samples the dirty bytes of each disk that is still syncing, and returns the progress of all
    /// disks so far.
    pub(crate) fn poll(&mut self) -> LogWriteBack {
        for drive in self.drives.iter_mut().filter(|drive| !drive.workers.is_empty()) {
            drive.workers.retain(|worker| !worker.is_finished());
            drive.took_s = self.began.elapsed().as_millis() as f64 / 1e3;
            drive.readings.push(DirtyReading::take(&drive.folders, drive.took_s));
        }
        let drives = self.drives.iter().map(|drive| FinalSync {
            nodes: drive.folders.iter().filter_map(|folder| node_name(folder)).collect(),
            took_s: drive.took_s,
            has_ended: drive.workers.is_empty(),
            dirty_bytes: dirty::own_series(&drive.readings, self.drives.len() == 1),
        });
        LogWriteBack {
            drives: drives.collect(),
            unsynced_bytes: None,
            error: self.shared.error.get().cloned(),
        }
    }
}

impl Drop for LogSync {
    fn drop(&mut self) {
        self.shared.is_abandoned.store(true, Ordering::Relaxed);
    }
}

/// Returns the name of the broker that owns `folder`. On a remote host, this strips the cluster's
/// name from the start of the folder's name.
fn node_name(folder: &Path) -> Option<String> {
    let name = folder.file_name()?.to_str()?;
    Some(name[name.rfind("broker-").unwrap_or(0)..].to_owned())
}

impl Shared {
    /// Starts the write-back of all files of `logs` before it waits for any. With small segments, the
    /// disk's queue would otherwise be too short to reach its speed.
    fn sync_logs(&self, logs: &[PathBuf]) {
        for act in [Shared::start_file, Shared::sync_file] {
            logs.iter().for_each(|log| self.visit(log, act));
        }
    }

    fn visit(&self, log: &Path, act: fn(&Shared, &Path) -> io::Result<()>) {
        let synced = if log.is_dir() {
            for_each_file(log, &mut |path| act(self, path))
        } else {
            act(self, log)
        };
        if let Err(error) = synced
            && error.kind() != ErrorKind::NotFound
        {
            self.error.get_or_init(|| error.to_string());
        }
    }

    fn start_file(&self, path: &Path) -> io::Result<()> {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return Ok(());
        }
        match write_range_back(&File::open(path)?, 0, PIECES_AHEAD * PIECE_BYTES_MIN, false) {
            Err(error) if error.kind() == ErrorKind::Unsupported => Ok(()),
            started => started,
        }
    }

    /// Syncs a file, unless it is small and holds no records. A lasting load would not wait for a sync
    /// of each such file.
    fn sync_file(&self, path: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        if length <= PIECE_BYTES_MIN && !dirty::holds_records(path) {
            return Ok(());
        }
        let piece = (length / PIECES).max(PIECE_BYTES_MIN).next_multiple_of(PIECE_BYTES_MIN);
        for index in 0..=length / piece {
            if self.is_abandoned.load(Ordering::Relaxed) {
                return Ok(());
            }
            match write_range_back(&file, index * piece, piece, false) {
                Err(error) if error.kind() == ErrorKind::Unsupported => break,
                started => started?,
            }
            if let Some(earlier) = index.checked_sub(PIECES_AHEAD) {
                write_range_back(&file, earlier * piece, piece, true)?;
            }
        }
        file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn synced(folders: Vec<PathBuf>) -> LogWriteBack {
        let mut sync = LogSync::start(folders).unwrap();
        while sync
            .drives
            .iter()
            .flat_map(|drive| &drive.workers)
            .any(|worker| !worker.is_finished())
        {
            std::thread::yield_now();
        }
        sync.poll()
    }

    #[test]
    fn brokers_on_one_drive_are_synced_together_and_a_failed_sync_is_reported() {
        let root = tempfile::tempdir().unwrap();
        let folders = ["run-broker-1", "broker-2"].map(|name| root.path().join(name));
        for folder in &folders {
            std::fs::create_dir_all(folder.join("topic-0")).unwrap();
            std::fs::write(folder.join("topic-0/0.log"), vec![1; 7 << 20]).unwrap();
        }
        let LogWriteBack { drives, error, .. } = synced(folders.to_vec());
        assert_eq!((drives.len(), drives[0].has_ended, error), (1, true, None));
        assert_eq!(drives[0].nodes, ["broker-1", "broker-2"]);
        assert_eq!(dirty::of_segments(&folders), 0);

        std::os::unix::fs::symlink("/dev/null", folders[0].join("unsyncable.log")).unwrap();
        assert!(synced(folders.to_vec()).error.is_some());
    }
}
