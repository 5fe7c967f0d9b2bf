//! Decides which process removes a run's folder on a remote host after the harness has
//! disconnected.
//!
//! Every node supervisor (`ackmark keep`) and monitor holds a shared lock, the lease, on a file in
//! the folder while it is connected. A process that loses its connection removes the folder only if
//! it gets the exclusive lock, and so never while another process is still connected.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::harness::machine::owned_folder::remove_tree;

const FILE: &str = "lease";

/// A shared lock that prevents the removal of the run's folder until it is dropped.
#[derive(Debug)]
pub(in crate::harness::deployment) struct Lease {
    _locked: File,
}

impl Lease {
    /// Takes a lease on `folder`. Fails if the folder has been removed, or if the file system does
    /// not support locks.
    pub(in crate::harness::deployment) fn take(folder: &Path) -> io::Result<Lease> {
        let locked = || -> io::Result<Lease> {
            let file = open(folder, true)?;
            file.lock_shared()?;
            match is_current(&file, folder) {
                true => Ok(Lease { _locked: file }),
                false => Err(io::ErrorKind::NotFound.into()),
            }
        };
        locked().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot lock {}: {error}", folder.display()))
        })
    }
}

/// Removes `folder` unless a process holds a `Lease` on it.
pub(in crate::harness::deployment) fn remove_if_unused(folder: &Path) {
    remove(folder, |file| file.try_lock().is_ok());
}

/// Waits until no process holds a `Lease` on `folder`, and removes it.
pub(in crate::harness::deployment) fn remove_once_unused(folder: &Path) {
    remove(folder, |file| file.lock().is_ok());
}

fn remove(folder: &Path, lock: fn(&File) -> bool) {
    let Ok(file) = open(folder, false) else { return };
    if lock(&file) && is_current(&file, folder) {
        // Rename the folder first, because deleting is slow and a harness that reconnects creates
        // the folder again.
        let aside = folder.with_extension("deleted");
        // Ignore errors. Anything that is left behind can be identified by the run's name in its
        // path.
        let _ = remove_tree(fs::rename(folder, &aside).map_or(folder, |()| &aside));
    }
}

fn open(folder: &Path, create: bool) -> io::Result<File> {
    File::options().read(true).write(true).create(create).truncate(false).open(folder.join(FILE))
}

/// Whether `file` is still the lock file of `folder`. It is not if the folder was removed, and
/// perhaps created again, after `file` was opened.
fn is_current(file: &File, folder: &Path) -> bool {
    let inodes = [file.metadata(), fs::metadata(folder.join(FILE))]
        .map(|metadata| Some(metadata.ok()?.ino()));
    inodes[0].is_some() && inodes[0] == inodes[1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_removed_with_its_last_lease_whatever_it_holds() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("run");
        fs::create_dir_all(folder.join("nodes/stopped")).unwrap();
        let [first, second] = [(); 2].map(|()| Lease::take(&folder).unwrap());
        drop(first);
        remove_if_unused(&folder);
        assert!(folder.join("nodes/stopped").exists());
        drop(second);
        remove_once_unused(&folder);
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
        assert!(Lease::take(&folder).is_err());
    }
}
