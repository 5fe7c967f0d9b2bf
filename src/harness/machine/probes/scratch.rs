//! Where probes put their files: one folder inside the probed directory, gone afterwards.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{Access, access};

use crate::harness::machine::owned_folder::{self, OwnedFolder};

/// The start of the name of every scratch folder.
pub(crate) const NAME_PREFIX: &str = "ackmark-probe-";

/// The folders of this process that still exist.
static EXISTING: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// How often a removal is tried while other threads may still create files in the folder.
const REMOVAL_ATTEMPTS: usize = 3;

/// A folder that is removed with all it holds when this value goes, on success and on error.
#[derive(Debug)]
pub struct Scratch {
    folder: OwnedFolder,
}

/// The folder could not be made.
#[derive(Debug, thiserror::Error)]
#[error("{}: cannot make a folder for measuring in it", directory.display())]
pub struct ScratchError {
    /// The directory that was to hold the folder.
    pub directory: PathBuf,
    /// Why.
    #[source]
    pub source: io::Error,
}

impl Scratch {
    /// Makes `ackmark-probe-PID-N` inside `directory`.
    pub fn create(directory: &Path) -> Result<Scratch, ScratchError> {
        let path = directory.join(format!("{NAME_PREFIX}{}", suffix()));
        let mut existing = existing();
        let folder = OwnedFolder::create(path)
            .map_err(|source| ScratchError { directory: directory.to_owned(), source })?;
        existing.push(folder.path().to_owned());
        Ok(Scratch { folder })
    }

    /// The folder.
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
/// From then on, a thread that creates or drops a [`Scratch`] blocks. It therefore neither leaves a
/// new folder behind nor reports the loss of its files as a failure of the disk.
pub(crate) fn remove_all_before_exit() -> Vec<String> {
    let existing = existing();
    let failure = |path: &PathBuf| {
        // The marker goes last, so that a later run can finish a removal that was killed.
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

/// A name for one small file in `directory` that its maker removes at once.
pub(in crate::harness::machine) fn trial_path(directory: &Path) -> PathBuf {
    directory.join(format!(".ackmark-trial-{}", suffix()))
}

/// Processes in different containers may have the same id, so a random number follows it.
fn suffix() -> String {
    format!("{}-{}", std::process::id(), rand::random::<u32>())
}
