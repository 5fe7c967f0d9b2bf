//! Syncs the file system of the data directory, in place of a sync for each of many logs.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cluster::storage::background::queue::{Executor, Notifier, Queue};
use crate::cluster::storage::disk::device;
use crate::cluster::storage::{Preparer, StorageError};
use crate::runtime::engine::Waker;

/// The `statfs` types of ext4, XFS, btrfs and tmpfs, where syncfs(2) guarantees as much as an
/// fsync(2) of every file. On others, such as FUSE, it may not reach the device.
const SUPPORTED: [u64; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994];

#[derive(Debug)]
pub(super) struct FileSystem {
    path: PathBuf,
    /// The open data directory. syncfs(2) on it reports the write-back errors since it was opened.
    directory: File,
    device: u64,
}

impl FileSystem {
    /// Opens the file system that holds `path`. Returns `None` if its type is not supported.
    pub(super) fn open(path: &Path) -> Result<Option<FileSystem>, StorageError> {
        let open = || -> io::Result<_> {
            let directory = File::open(path)?;
            let kind = rustix::fs::fstatfs(&directory)?.f_type.cast_unsigned();
            let (path, device) = (path.to_path_buf(), directory.metadata()?.dev());
            Ok(SUPPORTED.contains(&kind).then_some(FileSystem { path, directory, device }))
        };
        open().map_err(StorageError::io("identify the file system", path))
    }

    pub(super) fn start(self, preparer: &Preparer, waker: Waker) -> FileSystemSyncs {
        let device = self.device;
        let queue = preparer.queue(self, Some(Notifier { log: None, waker }));
        FileSystemSyncs { device, queue, is_running: false }
    }
}

impl Executor for FileSystem {
    type Task = ();
    type Done = ();

    fn execute(&mut self, (): ()) -> Result<(), StorageError> {
        device::sync_file_system(&self.directory)
            .map_err(StorageError::io("sync the file system", &self.path))
    }
}

/// The event loop's handle for syncing the file system in the background, one sync at a time.
#[derive(Debug)]
pub(super) struct FileSystemSyncs {
    pub(super) device: u64,
    queue: Arc<Queue<FileSystem>>,
    is_running: bool,
}

impl FileSystemSyncs {
    pub(super) fn begin(&mut self) {
        self.is_running = true;
        self.queue.push(());
    }

    /// Returns whether a sync is still running, or the error if it has failed.
    pub(super) fn poll(&mut self) -> Result<bool, StorageError> {
        if self.queue.take_result().transpose()?.is_some() {
            self.is_running = false;
        }
        Ok(self.is_running)
    }
}
