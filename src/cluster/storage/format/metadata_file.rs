//! Writes the file that holds a broker's copy of the cluster metadata. `shard::metadata_copy`
//! defines its encoding.
//!
//! An append reaches the page cache at once, so it survives a crash of the process. Its sync
//! follows in the background, because a change of leader must not wait for the disk.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::checkpoint;
use crate::cluster::storage::background::queue::{Executor, Queue};
use crate::cluster::storage::disk::{device, reserve};
use crate::cluster::storage::{Preparer, StorageError};

pub(crate) const METADATA_COPY_FILE: &str = "metadata-copy";
/// The name that a broker's copy of the metadata gets once the broker's logs have turned out to be
/// newer than that copy.
pub(crate) const OUTDATED_METADATA_FILE: &str = "metadata-copy.outdated";

/// The appended bytes after which the file is replaced by a snapshot. Replacing blocks, so it is
/// rare: the value is that of Kafka's `metadata.log.max.record.bytes.between.snapshots`.
const APPENDED_BYTES_MAX: usize = 20 << 20;

#[derive(Debug)]
struct Syncs {
    file: Arc<File>,
    path: PathBuf,
}

impl Executor for Syncs {
    type Task = ();
    type Done = ();

    fn execute(&mut self, (): ()) -> Result<(), StorageError> {
        device::sync_data(&self.file).map_err(StorageError::io("sync the metadata", &self.path))
    }
}

pub(crate) struct MetadataFile {
    file: Arc<File>,
    syncs: Arc<Queue<Syncs>>,
    appended_bytes: usize,
}

impl MetadataFile {
    /// Durably replaces the file in `directory` with `bytes`. The call blocks.
    pub(crate) fn replace(
        directory: &Path,
        bytes: &[u8],
        preparer: &Preparer,
    ) -> Result<MetadataFile, StorageError> {
        let path = directory.join(METADATA_COPY_FILE);
        checkpoint::replace(&path, bytes)?;
        device::sync_directory(directory)?;
        let opened = OpenOptions::new().append(true).open(&path);
        let file = Arc::new(opened.map_err(StorageError::io("open the metadata", &path))?);
        let syncs = preparer.queue(Syncs { file: Arc::clone(&file), path }, None);
        Ok(MetadataFile { file, syncs, appended_bytes: 0 })
    }

    /// Appends `bytes`, and queues a sync. Returns `false` if the file has to be replaced instead:
    /// it is too long, a write or sync has failed, or the disk is so full that the append would
    /// take space from the file `disk-reserve`.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> bool {
        self.appended_bytes += bytes.len();
        let is_appended = self.appended_bytes <= APPENDED_BYTES_MAX
            && reserve::replenish()
            && std::iter::from_fn(|| self.syncs.take_result()).all(|synced| synced.is_ok())
            && self.file.write_all(bytes).is_ok();
        // Keep at most one sync waiting, since it covers all earlier appends.
        self.syncs.cancel();
        self.syncs.push(());
        is_appended
    }
}
