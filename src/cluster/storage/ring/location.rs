//! Finds a broker's rings, and decides whether they are its own.
//!
//! By default they are in `journal` within the data directory. Under `journal_directory` they get a
//! subdirectory with a random name. The data directory's file `journal-location` points to it, so
//! the journals are found after the setting has changed. Its file `owner` points back, so a copy of
//! the data directory does not take them over. Both files hold a version and a path.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::format::VERSION;
use super::marker::Marker;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::checkpoint::{self, Lines, TEMPORARY_SUFFIX};
use crate::cluster::storage::format::versions;
use crate::cluster::storage::journal::checkpoint::version;
use crate::cluster::storage::journal::files::DIRECTORY;
use crate::cluster::storage::segment::{list_names, remove_if_there};

const LOCATION_FILE: &str = "journal-location";
const OWNER_FILE: &str = "owner";
const SUFFIX: &str = ".journal";

/// The owner of a directory of journals. Only the owner may change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    ThisBroker,
    /// The journals belong to another broker, whose data directory was copied to make this
    /// broker's.
    Another,
    /// The owner is unknown: the journals' directory has no `owner` file, as early releases wrote
    /// none, and is not in the configured `journal_directory`.
    Unknown,
}

/// The location of the journals that the previous process left.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Location {
    data_directory: PathBuf,
    /// The setting `journal_directory`, as an absolute path.
    parent: Option<PathBuf>,
    /// The path in the file `journal-location`, if that exists.
    stored: Option<PathBuf>,
    pub(super) directory: PathBuf,
    pub(super) owner: Owner,
}

impl Location {
    /// Finds the journals without changing anything. Journals that were copied or moved to `parent`
    /// are found there.
    pub(in crate::cluster::storage) fn find(
        data_directory: &Path,
        parent: Option<&Path>,
    ) -> Result<Location, StorageError> {
        let file = data_directory.join(LOCATION_FILE);
        let mut location = Location {
            data_directory: data_directory.to_path_buf(),
            parent: parent.map(absolute).transpose()?,
            stored: load_path(&file)?,
            directory: data_directory.join(DIRECTORY),
            owner: Owner::ThisBroker,
        };
        let Some(stored) = location.stored.clone() else { return Ok(location) };
        let copied = location.parent.as_ref().zip(stored.file_name());
        let copied = copied.map(|(parent, name)| parent.join(name)).filter(|path| path.is_dir());
        let is_own = stored.is_dir() && location.owner_of(&stored) == Owner::ThisBroker;
        location.directory = copied.filter(|_| !is_own).unwrap_or(stored);
        location.owner = location.owner_of(&location.directory);
        if location.directory.is_dir() {
            return Ok(location);
        }
        let problem = format!(
            "`{}` is not an existing directory: mount the journal's device, or delete this file to \
             start without the records that only the journal holds",
            location.directory.display()
        );
        Err(StorageError::Checkpoint { path: file, line: 2, problem })
    }

    /// Returns the owner of the journals in `directory`. The data directory named in `owner` loses
    /// its claim if it was moved, or no longer points to `directory`.
    fn owner_of(&self, directory: &Path) -> Owner {
        let Ok(Some(owner)) = load_path(&directory.join(OWNER_FILE)) else {
            return if self.is_in_parent(directory) { Owner::ThisBroker } else { Owner::Unknown };
        };
        let claimed = load_path(&owner.join(LOCATION_FILE)).ok().flatten();
        let is_claimed = claimed.is_some_and(|claimed| is_same(&claimed, directory));
        match is_claimed && !is_same(&owner, &self.data_directory) {
            true => Owner::Another,
            false => Owner::ThisBroker,
        }
    }

    fn is_in_parent(&self, directory: &Path) -> bool {
        self.parent.as_deref().zip(directory.parent()).is_some_and(|(a, b)| is_same(a, b))
    }

    fn files(&self, suffix: &str) -> Result<Vec<PathBuf>, StorageError> {
        let names = list_names(&self.directory)?.into_iter().filter(|name| name.ends_with(suffix));
        Ok(names.map(|name| self.directory.join(name)).collect())
    }

    /// Returns the rings. The checkpoint of a later journal has the same name, but a newer version
    /// and a directory beside it.
    pub(super) fn journals(&self) -> Result<Vec<PathBuf>, StorageError> {
        let mut paths = self.files(SUFFIX)?;
        paths.retain(|path| {
            version(&versions::head(path)) <= Some(VERSION) && !path.with_extension("").is_dir()
        });
        Ok(paths)
    }

    /// Refuses an `owner` file of a newer format; changes nothing.
    pub(in crate::cluster::storage) fn check_versions(&self) -> Result<(), StorageError> {
        versions::check_text(&self.directory.join(OWNER_FILE))
    }

    /// Removes the temporary journal files that an interrupted start left, if this broker owns the
    /// journals.
    pub(in crate::cluster::storage) fn remove_temporary_files(&self) -> Result<(), StorageError> {
        if self.owner != Owner::ThisBroker {
            return Ok(());
        }
        self.files(TEMPORARY_SUFFIX)?.iter().try_for_each(|path| remove_if_there(path))
    }

    /// Durably removes the journals' `.in-use` marker files from the data directory. Their absence
    /// tells the next start that no journal holds records.
    pub(in crate::cluster::storage) fn remove_markers(&self) -> Result<(), StorageError> {
        let markers = Marker::list(&self.data_directory)?;
        markers.iter().try_for_each(Marker::remove)?;
        if markers.is_empty() { Ok(()) } else { device::sync_directory(&self.data_directory) }
    }

    /// Removes this broker's rings, which must have been replayed, and the pointer to them.
    pub(in crate::cluster::storage) fn retire(
        &self,
        warnings: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        let is_own = self.owner == Owner::ThisBroker;
        if is_own {
            self.journals()?.iter().try_for_each(|path| remove_if_there(path))?;
        }
        if self.stored.is_some() {
            let file = self.data_directory.join(LOCATION_FILE);
            remove_if_there(&file)?;
            device::sync_parent(&file)?;
        }
        if is_own {
            remove_empty(&self.directory);
        } else {
            warnings.push(format!(
                "{}: left as it is, since it {} to the data directory of which this one is a copy; \
                 this broker no longer uses it",
                self.directory.display(),
                if self.owner == Owner::Another { "belongs" } else { "may belong" },
            ));
        }
        Ok(())
    }
}

/// Removes a directory of journals if it holds nothing but its `owner` file.
fn remove_empty(directory: &Path) {
    if list_names(directory).is_ok_and(|names| names.iter().all(|name| name == OWNER_FILE)) {
        let _ = fs::remove_file(directory.join(OWNER_FILE));
        let _ = fs::remove_dir(directory);
    }
}

fn load_path(file: &Path) -> Result<Option<PathBuf>, StorageError> {
    versions::check_text(file)?;
    let Some(text) = checkpoint::read(file)? else { return Ok(None) };
    let mut lines = Lines::new(file, &text);
    lines.literal("0")?;
    lines.next_with("a path", |line| Some(PathBuf::from(line))).map(Some)
}

fn absolute(path: &Path) -> Result<PathBuf, StorageError> {
    std::path::absolute(path).map_err(StorageError::io("resolve the path", path))
}

/// Returns whether `a` and `b` both exist and are the same file.
fn is_same(a: &Path, b: &Path) -> bool {
    let identity =
        |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    identity(a).is_some_and(|first| Some(first) == identity(b))
}
