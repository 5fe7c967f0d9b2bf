//! Where a broker's journals are.
//!
//! By default they are in `journal` within the data directory. Elsewhere they get a directory with
//! a random name, and the data directory's `journal-location` (version, path) points to it. So
//! they are found after the setting has changed, and are never replayed into another broker's logs.

use std::fs;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::file::JournalFile;
use crate::storage::checkpoint::{self, Lines};
use crate::storage::open::make_directory;
use crate::storage::segment::{list_names, remove_if_there};
use crate::storage::{StorageError, device, versions};

const LOCATION_FILE: &str = "journal-location";
const DEFAULT_DIRECTORY: &str = "journal";
const SUFFIX: &str = ".journal";

/// The directory that the last start used, or would have.
fn current(data_directory: &Path) -> Result<PathBuf, StorageError> {
    let path = data_directory.join(LOCATION_FILE);
    versions::check_text(&path)?;
    let Some(text) = checkpoint::read(&path)? else {
        return Ok(data_directory.join(DEFAULT_DIRECTORY));
    };
    let mut lines = Lines::new(&path, &text);
    lines.literal("0")?;
    let expected = "an existing directory: mount the journal's device, or delete this file to start \
                    without the records that only the journal holds";
    lines.next_with(expected, |line| Some(PathBuf::from(line)).filter(|path| path.is_dir()))
}

/// The journals that the last start left.
pub(super) fn existing(data_directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let directory = current(data_directory)?;
    let names = list_names(&directory)?.into_iter().filter(|name| name.ends_with(SUFFIX));
    Ok(names.map(|name| directory.join(name)).collect())
}

/// Refuses journals of a newer format; changes nothing.
pub(in crate::storage) fn check_versions(data_directory: &Path) -> Result<(), StorageError> {
    existing(data_directory)?.iter().try_for_each(|path| JournalFile::open(path).map(drop))
}

/// Paths for `count` journals below `parent`, or in the data directory. Removes all others, which
/// must have been replayed.
pub(in crate::storage) fn assign(
    data_directory: &Path,
    parent: Option<&Path>,
    count: usize,
) -> Result<Vec<PathBuf>, StorageError> {
    let (old, default) = (current(data_directory)?, data_directory.join(DEFAULT_DIRECTORY));
    let directory = match parent.filter(|_| count > 0) {
        None => default.clone(),
        Some(parent) => {
            let absolute = std::path::absolute(parent);
            let parent = absolute.map_err(StorageError::io("resolve the path", parent))?;
            match old.parent() == Some(&parent) {
                true => old.clone(),
                false => parent.join(format!("journal-{}", Uuid::new_v4().simple())),
            }
        }
    };
    let path = |shard| directory.join(format!("shard-{shard}{SUFFIX}"));
    let paths: Vec<PathBuf> = (0..count).map(path).collect();
    for unused in existing(data_directory)?.iter().filter(|path| !paths.contains(path)) {
        remove_if_there(unused)?;
    }
    if count > 0 {
        make_directory(&directory)?;
    }
    if directory != old {
        let location = data_directory.join(LOCATION_FILE);
        if directory == default {
            remove_if_there(&location)?;
        } else {
            checkpoint::replace(&location, format!("0\n{}\n", directory.display()).as_bytes())?;
        }
        device::sync_directory(data_directory)?;
    }
    if directory != old || count == 0 {
        // Stays if it holds anything else.
        let _ = fs::remove_dir(old);
    }
    Ok(paths)
}
