//! Deletes logs. A log's directory is renamed first, so that a crash never leaves a partial log
//! under its name.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::background::preparer::PREPARED_SUFFIX;
use super::disk::allocation::release_reservation;
use super::disk::{device, space};
use super::format::checkpoint::TEMPORARY_SUFFIX;
use super::segment::{list_names, list_segments, remove_if_there, remove_segment, segment_path};
use super::{PartitionLog, StorageError, remove_tree};
use crate::runtime::engine::Io;

/// The suffix of a directory that is being removed. It cannot clash with a partition's directory,
/// whose name ends in digits.
const DELETED_SUFFIX: &str = ".deleted-log";

impl PartitionLog {
    /// Deletes the log and its directory, including appends that are not durable. No operation of
    /// the log may be in flight.
    ///
    /// # Errors
    /// [`StorageError::Io`], in which case files may be left.
    pub fn delete(mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        if self.is_deleted {
            return Ok(());
        }
        self.segments.close(io);
        self.segments.abandon();
        remove_directory(self.directory())
    }
}

/// Removes the log in `directory`, if there is one. A crash leaves either the whole log or none.
pub(super) fn remove_log(directory: &Path) -> Result<(), StorageError> {
    let renamed = rename_deleted(directory)?;
    device::sync_parent(directory)?;
    remove_directory(&renamed)
}

/// Frees the disk space that a killed process preallocated for a log that will not be opened.
/// Errors are ignored, since they only waste that space.
pub(crate) fn release_reservations(directory: &Path) {
    let segments = list_segments(directory).unwrap_or_default().into_iter();
    let names = list_names(directory).unwrap_or_default().into_iter();
    let prepared = names.filter(|name| name.ends_with(PREPARED_SUFFIX));
    let prepared = prepared.map(|name| directory.join(name));
    for path in segments.map(|segment| segment_path(directory, segment)).chain(prepared) {
        if let Ok(file) = device::open_segment(&path, false, false) {
            let _ = release_reservation(&file);
        }
    }
}

/// Renames the directory of a log that is not open, durably.
pub(crate) fn move_log(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let mut parents = [to, from].into_iter().filter_map(Path::parent);
    parents.try_for_each(|parent| device::sync_all(&File::open(parent)?))
}

/// Renames `directory` for deletion, and returns the new path, which the caller removes once the
/// parent has been synced.
///
/// On a full disk the rename may fail. Segments are then removed until it succeeds, newest first,
/// so that a crash leaves a shorter but valid log.
pub(super) fn rename_deleted(directory: &Path) -> Result<PathBuf, StorageError> {
    let renamed = directory.with_file_name(format!("{}{DELETED_SUFFIX}", Uuid::new_v4().simple()));
    loop {
        match fs::rename(directory, &renamed) {
            Err(error) if space::is_full(&error) => match list_segments(directory)?.pop() {
                Some(last) => remove_segment(&segment_path(directory, last))?,
                None => return remove_directory(directory).map(|()| renamed),
            },
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(StorageError::io("delete", directory)(error));
            }
            _ => return Ok(renamed),
        }
    }
}

/// Finishes the log deletions that a crash interrupted, and removes any temporary files left from
/// testing the disk for direct I/O.
pub(super) fn remove_leftovers(data_directory: &Path) -> Result<(), StorageError> {
    // Sync before removing the renamed directories, because a killed process may not have made the
    // renames durable.
    device::sync_directory(data_directory)?;
    for name in list_names(data_directory)? {
        if name.ends_with(DELETED_SUFFIX) {
            remove_directory(&data_directory.join(name))?;
        } else if name.starts_with(device::TRIAL_PREFIX) && name.ends_with(TEMPORARY_SUFFIX) {
            remove_if_there(&data_directory.join(name))?;
        }
    }
    Ok(())
}

pub(super) fn remove_directory(directory: &Path) -> Result<(), StorageError> {
    // Try twice, because the thread that prepares segment files may create one more while the first
    // pass runs.
    match remove_tree(directory).or_else(|_| remove_tree(directory)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StorageError::io("delete", directory)(error))
        }
        _ => Ok(()),
    }
}
