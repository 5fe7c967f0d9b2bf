//! Temporary folders for the probes' files, which are created inside the probed directory and
//! removed afterwards.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{Access, access};

use crate::harness::machine::owned_folder::{self, OwnedFolder};

/// The start of the name of every scratch folder.
pub(crate) const NAME_PREFIX: &str = "ackmark-probe-";

/// The paths of this process's scratch folders that still exist.
static EXISTING: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// The number of attempts to remove a folder at exit. An attempt may fail because other threads are
/// still creating files in the folder.
const REMOVAL_ATTEMPTS: usize = 3;

/// A temporary folder that is removed with its contents when this value is dropped.
#[derive(Debug)]
pub struct Scratch {
    folder: OwnedFolder,
}

/// A scratch folder could not be created.
#[derive(Debug, thiserror::Error)]
#[error("{}: cannot create a temporary folder for the measurement", directory.display())]
pub struct ScratchError {
    /// The directory that was to hold the folder.
    pub directory: PathBuf,
    /// The underlying I/O error.
    #[source]
    pub source: io::Error,
}

impl Scratch {
    /// Creates the folder `ackmark-probe-PID-N` inside `directory`, where `N` is random.
    pub fn create(directory: &Path) -> Result<Scratch, ScratchError> {
        let path = directory.join(format!("{NAME_PREFIX}{}", suffix()));
        let mut existing = existing();
        let folder = OwnedFolder::create(path)
            .map_err(|source| ScratchError { directory: directory.to_owned(), source })?;
        existing.push(folder.path().to_owned());
        Ok(Scratch { folder })
    }

    /// Returns the folder's path.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.folder.release();
        existing().retain(|path| path != self.path());
    }
}

fn existing() -> MutexGuard<'static, Vec<PathBuf>> {
    EXISTING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Removes every scratch folder of this process, which must exit next. Returns the errors.
///
/// From then on, any thread that creates or drops a [`Scratch`] blocks. Such a thread therefore
/// neither leaves a new folder behind nor reports the loss of its files as a disk failure.
pub(crate) fn remove_all_before_exit() -> Vec<String> {
    let existing = existing();
    let failure = |path: &PathBuf| {
        // Delete the marker file last, so that a later run can finish the removal if this process
        // is killed during it.
        let remove = || owned_folder::clear(path).and_then(|()| owned_folder::remove_tree(path));
        let outcome = (1..REMOVAL_ATTEMPTS).fold(remove(), |last, _| last.or_else(|_| remove()));
        outcome.err().map(|error| format!("cannot remove {}: {error}", path.display()))
    };
    let failures = existing.iter().filter_map(failure).collect();
    std::mem::forget(existing);
    failures
}

/// Checks that this process may create files in `directory`, without creating one.
pub(crate) fn require_writable(directory: &Path) -> io::Result<()> {
    Ok(access(directory.join("."), Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Returns a unique path in `directory` for a small trial file, which the caller must remove at
/// once.
pub(in crate::harness::machine) fn trial_path(directory: &Path) -> PathBuf {
    directory.join(format!(".ackmark-trial-{}", suffix()))
}

/// Returns a unique suffix for a name: the process id, followed by a random number because
/// processes in different containers may have the same id.
fn suffix() -> String {
    format!("{}-{}", std::process::id(), rand::random::<u32>())
}
