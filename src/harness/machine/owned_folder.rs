//! Temporary folders that a later run can remove if their owner was killed.
//!
//! The owner holds a lock on a marker file in the folder. The kernel releases the lock however the
//! process ends, and unlike a process id, a lock means the same in every container. The marker
//! records the folder's name and its own inode number, so a folder that the user renamed or copied
//! is never mistaken for a leftover.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use super::filesystem::{StorageClass, kind_of};
use super::host_facts::kernel_id;
use super::system_calls;
pub(crate) use crate::cluster::storage::remove_tree;
use crate::config::log_dirs;

const PREFIX: &str = "ackmark-";
const MARKER: &str = ".ackmark-owner";
/// The most bytes that are read from a marker file. This is ample for its contents: one file name,
/// an inode number and a boot id.
const MARKER_BYTES_MAX: u64 = 1024;

/// The paths of this process's [`OwnedFolder`]s.
static OWNED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

fn owned() -> MutexGuard<'static, Vec<PathBuf>> {
    OWNED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the folders that this process owns, except those inside another of them.
pub(super) fn outermost() -> Vec<PathBuf> {
    let all = owned();
    let is_inner = |path: &Path| all.iter().any(|outer| outer != path && path.starts_with(outer));
    all.iter().filter(|path| !is_inner(path)).cloned().collect()
}

/// A folder that other runs leave alone while this value lives.
#[derive(Debug)]
pub(crate) struct OwnedFolder {
    path: PathBuf,
    /// The locked marker file, or `None` if it could not be created, as on a file system without
    /// locks. Other runs never remove a folder that has no valid marker.
    marker: Option<File>,
}

impl OwnedFolder {
    pub(crate) fn create(path: PathBuf) -> io::Result<OwnedFolder> {
        log_dirs::create_outside(&path)?;
        owned().push(path.clone());
        Ok(OwnedFolder { marker: mark(&path).ok(), path })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the folder with its contents.
    pub(crate) fn release(&mut self) {
        // After a failure the marker remains, so the next run tries again and reports it.
        let _ = remove(&self.path, self.marker.take());
        owned().retain(|path| *path != self.path);
    }
}

/// A temporary folder whose owner has exited. This value holds the lock on the folder's marker file
/// (`.ackmark-owner`), so that no other run claims the folder.
#[derive(Debug)]
pub(crate) struct Leftover {
    pub(crate) path: PathBuf,
    marker: File,
}

impl Leftover {
    /// Finds and locks the abandoned folders directly inside `directory`, without modifying them.
    pub(crate) fn all_in(directory: &Path) -> Vec<Leftover> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .filter(|entry| !is_mount_point(&entry.path()))
            .filter_map(|entry| Leftover::claim(entry.path()))
            .collect()
    }

    fn claim(path: PathBuf) -> Option<Leftover> {
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        let open = |writes| {
            File::options().read(true).write(writes).custom_flags(flags).open(path.join(MARKER))
        };
        // Try to open for writing first, which an exclusive lock on NFS requires. Another user's
        // marker can only be opened for reading.
        let marker = open(true).or_else(|_| open(false)).ok()?;
        let text = io::read_to_string((&marker).take(MARKER_BYTES_MAX)).ok()?;
        let kernel = text.strip_prefix(&identity(&path, &marker).ok()?)?;
        // Skip a folder that another kernel created on a file system that is not known to be local,
        // because a network file system may not show another machine's locks.
        if kernel.trim_end() != kernel_id() && !is_local(&path) {
            return None;
        }
        marker.try_lock().ok()?;
        (marker.metadata().ok()?.nlink() > 0).then_some(Leftover { path, marker })
    }

    /// Returns the disk space that the folder occupies, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        bytes_below(&self.path, &|metadata| 512 * metadata.blocks())
    }

    pub(crate) fn remove(self) -> io::Result<()> {
        remove(&self.path, Some(self.marker))
    }
}

/// Deletes everything in `folder` except its marker file (`.ackmark-owner`) and mount points. A
/// folder that is gone counts as empty.
pub(crate) fn clear(folder: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    let mut outcome = Ok(());
    for entry in entries.flatten().filter(|entry| entry.file_name() != MARKER) {
        outcome = outcome.and(remove_tree(entry.path()));
    }
    outcome
}

/// Creates, locks and writes the marker file of `folder`. The lock is taken before the text is
/// written, so that the folder never looks abandoned while its owner is alive.
fn mark(folder: &Path) -> io::Result<File> {
    let mut marker = File::create_new(folder.join(MARKER))?;
    marker.try_lock()?;
    let text = format!("{}{}\n", identity(folder, &marker)?, kernel_id());
    marker.write_all(text.as_bytes())?;
    Ok(marker)
}

fn identity(folder: &Path, marker: &File) -> io::Result<String> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    Ok(format!("temporary folder {name}\ninode {}\nboot ", marker.metadata()?.ino()))
}

/// Removes `folder`. The marker is deleted last, so that a later run can finish the removal if this
/// process is killed during it.
fn remove(folder: &Path, marker: Option<File>) -> io::Result<()> {
    clear(folder)?;
    // Ignore the error, because removing the folder then fails too and reports it.
    let _ = fs::remove_file(folder.join(MARKER));
    // NFS and FUSE keep a deleted file in its folder for as long as it is open.
    drop(marker);
    remove_tree(folder)
}

fn is_local(path: &Path) -> bool {
    let kind = system_calls::file_system_status(path).ok().and_then(|status| kind_of(status.magic));
    kind.is_some_and(|(_, class)| class != StorageClass::Remote)
}

fn is_mount_point(path: &Path) -> bool {
    let status = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Returns the sum of `bytes_of` over all files and directories in `folder`.
pub(super) fn bytes_below(folder: &Path, bytes_of: &dyn Fn(&fs::Metadata) -> u64) -> u64 {
    if is_mount_point(folder) {
        return 0;
    }
    let of_entry = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        let below = if metadata.is_dir() { bytes_below(&entry.path(), bytes_of) } else { 0 };
        Some(bytes_of(&metadata) + below)
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(of_entry).sum()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Creates a marked folder without a lock, as a killed process would leave it.
    fn abandoned(path: PathBuf) -> PathBuf {
        fs::create_dir_all(&path).unwrap();
        mark(&path).unwrap().unlock().unwrap();
        fs::write(path.join("data"), "records").unwrap();
        path
    }

    #[test]
    fn only_a_marked_folder_without_an_owner_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        let _live = OwnedFolder::create(at("ackmark-run-live")).unwrap();
        fs::create_dir(at("ackmark-run-unmarked")).unwrap();
        fs::rename(abandoned(at("ackmark-run-old")), at("ackmark-run-renamed")).unwrap();
        let original = abandoned(at("other/ackmark-run-copied"));
        fs::create_dir(at("ackmark-run-copied")).unwrap();
        fs::copy(original.join(MARKER), at("ackmark-run-copied").join(MARKER)).unwrap();
        symlink(abandoned(at("other/ackmark-run-linked")), at("ackmark-run-linked")).unwrap();
        let dead = abandoned(at("ackmark-run-dead"));
        symlink(&original, dead.join("link")).unwrap();

        let [found] = <[Leftover; 1]>::try_from(Leftover::all_in(root.path())).unwrap();
        assert!(Leftover::all_in(root.path()).is_empty(), "one run removes it");
        found.remove().unwrap();
        assert!(!dead.exists() && original.join("data").exists());
    }

    #[test]
    fn a_cleared_folder_is_still_recognised() {
        let root = tempfile::tempdir().unwrap();
        let folder = abandoned(root.path().join("ackmark-probe-1"));
        clear(&folder).unwrap();
        assert!(!folder.join("data").exists());
        assert_eq!(Leftover::all_in(root.path()).len(), 1);
    }
}
