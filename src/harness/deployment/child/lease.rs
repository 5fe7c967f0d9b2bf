//! Decides who removes a run's folder on a host once the driver is gone.
//!
//! Every keeper and monitor holds a shared lock in the folder while it is connected. One that loses
//! its connection removes the folder only under the exclusive lock, so never while another still
//! hears the driver.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::harness::machine::owned_folder::remove_tree;

const FILE: &str = "lease";

/// Keeps the folder until it is dropped.
#[derive(Debug)]
pub(in crate::harness::deployment) struct Lease {
    _locked: File,
}

impl Lease {
    /// Fails if the folder is gone, or the file system has no locks.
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

/// Removes `folder` unless it is leased.
pub(in crate::harness::deployment) fn remove_if_unused(folder: &Path) {
    remove(folder, |file| file.try_lock().is_ok());
}

/// Waits until `folder` is no longer leased, and removes it.
pub(in crate::harness::deployment) fn remove_once_unused(folder: &Path) {
    remove(folder, |file| file.lock().is_ok());
}

fn remove(folder: &Path, lock: fn(&File) -> bool) {
    let Ok(file) = open(folder, false) else { return };
    if lock(&file) && is_current(&file, folder) {
        // Deleting takes long, and a driver that comes back makes the folder again.
        let aside = folder.with_extension("deleted");
        // Anything that cannot be removed still carries the run's name.
        let _ = remove_tree(fs::rename(folder, &aside).map_or(folder, |()| &aside));
    }
}

fn open(folder: &Path, create: bool) -> io::Result<File> {
    File::options().read(true).write(true).create(create).truncate(false).open(folder.join(FILE))
}

/// False if the folder was removed, and perhaps made again, since `file` was opened.
fn is_current(file: &File, folder: &Path) -> bool {
    let inodes = [file.metadata(), fs::metadata(folder.join(FILE))].map(|it| Some(it.ok()?.ino()));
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
