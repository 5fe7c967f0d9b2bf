//! Marks the logs that were written before the cluster's metadata was rebuilt. The mark is a file,
//! because the broker may restart before the leader election that decides whether the log is kept.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::cluster::storage::{self, StorageError};
use crate::kafka::types::TopicPartition;

/// The name of the empty file that marks a log as written before the cluster's metadata was
/// rebuilt.
const MARK_FILE: &str = "superseded";

/// The directories of one shard's logs, open or not, that were written before the cluster's
/// metadata was rebuilt.
#[derive(Default)]
pub(super) struct SupersededLogs(BTreeMap<TopicPartition, PathBuf>);

impl SupersededLogs {
    pub(super) fn add_if_marked(&mut self, id: TopicPartition, directory: &Path) {
        if directory.join(MARK_FILE).exists() {
            self.0.insert(id, directory.to_owned());
        }
    }

    pub(super) fn contains(&self, id: TopicPartition) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn directory(&self, id: TopicPartition) -> Option<PathBuf> {
        self.0.get(&id).cloned()
    }

    /// Removes the log of `id` from this set, and returns its directory if it was in it. The marker
    /// file stays.
    pub(super) fn take(&mut self, id: TopicPartition) -> Option<PathBuf> {
        self.0.remove(&id)
    }
}

pub(super) fn mark(directory: &Path) -> Result<(), StorageError> {
    let (action, path) = ("mark the log as superseded", directory.join(MARK_FILE));
    fs::File::create(&path).map_err(|source| StorageError::Io { action, path, source })?;
    storage::sync_directory(directory)
}

pub(super) fn unmark(directory: &Path) -> Result<(), StorageError> {
    let (action, path) = ("remove the mark", directory.join(MARK_FILE));
    fs::remove_file(&path).map_err(|source| StorageError::Io { action, path, source })?;
    storage::sync_directory(directory)
}
