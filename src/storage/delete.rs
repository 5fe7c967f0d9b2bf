//! Deleting a log. Its directory is renamed first, so a crash never leaves part of a log.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use uuid::Uuid;

use super::segment::list_names;
use super::{PartitionLog, StorageError, device};
use crate::engine::Io;

/// Suffix of a directory that is being removed. A partition's directory ends in digits.
const DELETED_SUFFIX: &str = ".deleted-log";

impl PartitionLog {
    /// Deletes the log with its directory, whatever was not durable included. Called with nothing in
    /// flight.
    ///
    /// Errors: [`StorageError::Io`]; files may be left then.
    pub fn delete(mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        if self.is_deleted {
            return Ok(());
        }
        self.segments.close(io);
        self.segments.abandon();
        remove_directory(self.directory())
    }
}

/// Removes the log in `directory`, if there is one; atomic under a crash.
pub(crate) fn remove_log(directory: &Path) -> Result<(), StorageError> {
    let renamed = directory.with_file_name(format!("{}{DELETED_SUFFIX}", Uuid::new_v4().simple()));
    match fs::rename(directory, &renamed) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(StorageError::io("delete", directory)(error));
        }
        _ => device::sync_parent(directory)?,
    }
    remove_directory(&renamed)
}

/// Finishes the deletions that a crash interrupted.
pub(super) fn remove_leftovers(data_directory: &Path) -> Result<(), StorageError> {
    // After a killed process the renames may not be durable yet.
    device::sync_directory(data_directory)?;
    let names = list_names(data_directory)?;
    let mut leftovers = names.iter().filter(|name| name.ends_with(DELETED_SUFFIX));
    leftovers.try_for_each(|name| remove_directory(&data_directory.join(name)))
}

fn remove_directory(directory: &Path) -> Result<(), StorageError> {
    // The preparer may create one more file while the first pass runs.
    match fs::remove_dir_all(directory).or_else(|_| fs::remove_dir_all(directory)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StorageError::io("delete", directory)(error))
        }
        _ => Ok(()),
    }
}
