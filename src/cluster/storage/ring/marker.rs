//! Marks each journal that may hold records with an empty file in the data directory, named after
//! the journal and its incarnation.
//!
//! The marker reveals a journal that is missing, or is not the one that belongs to these logs.
//! Because it has no contents, it can be created on a full disk.

use std::path::{Path, PathBuf};

use crate::cluster::storage::StorageError;
use crate::cluster::storage::segment::{list_names, remove_if_there};

const SUFFIX: &str = ".in-use";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Marker(PathBuf);

impl Marker {
    pub(super) fn new(data_directory: &Path, journal: &Path, incarnation: u64) -> Marker {
        let name = journal.file_name().unwrap_or_default().to_string_lossy();
        Marker(data_directory.join(format!("{name}.{incarnation:016x}{SUFFIX}")))
    }

    pub(super) fn list(data_directory: &Path) -> Result<Vec<Marker>, StorageError> {
        let names = list_names(data_directory)?.into_iter().filter(|name| name.ends_with(SUFFIX));
        Ok(names.map(|name| Marker(data_directory.join(name))).collect())
    }

    /// Returns the path that this marker's journal has in `directory`.
    pub(super) fn journal(&self, directory: &Path) -> PathBuf {
        directory.join(self.0.with_extension("").file_stem().unwrap_or_default())
    }

    /// Removes the marker, which is durable once the directory is synced. A marker that is left
    /// beside its closed journal does no harm.
    pub(super) fn remove(&self) -> Result<(), StorageError> {
        remove_if_there(&self.0)
    }
}
