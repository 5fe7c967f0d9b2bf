//! Where probes put their files: one folder inside the probed directory, gone afterwards.

use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use crate::harness::machine::owned_folder::OwnedFolder;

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
        let path = directory.join(format!("ackmark-probe-{}", suffix()));
        match OwnedFolder::create(path) {
            Ok(folder) => Ok(Scratch { folder }),
            Err(source) => Err(ScratchError { directory: directory.to_owned(), source }),
        }
    }

    /// The folder.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.folder.release();
    }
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
