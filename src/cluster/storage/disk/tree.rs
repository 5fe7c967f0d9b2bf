//! Removes a directory tree without entering what is mounted in it.

use std::ffi::OsStr;
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, openat, unlinkat};
use rustix::io::Errno;

/// Removes `path` and everything below it, and follows no symbolic link. A mount point is an error,
/// and stays with its contents; the rest is still removed. A missing `path` is no error.
pub(crate) fn remove_tree(path: impl AsRef<Path>) -> io::Result<()> {
    remove_at(CWD, path.as_ref().as_os_str(), path.as_ref())
}

/// Removes `name` in `parent` recursively. It tries rmdir(2) first, whose error tells a mount point
/// from a directory with entries; comparing device numbers would miss a bind mount.
fn remove_at(parent: BorrowedFd<'_>, name: &OsStr, path: &Path) -> io::Result<()> {
    let removed = match unlinkat(parent, name, AtFlags::REMOVEDIR) {
        Err(Errno::NOTDIR) => unlinkat(parent, name, AtFlags::empty()),
        Err(Errno::NOTEMPTY | Errno::EXIST) => {
            empty(parent, name, path)?;
            unlinkat(parent, name, AtFlags::REMOVEDIR)
        }
        removed => removed,
    };
    match removed {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::BUSY) => {
            let what = format!("{} is a mount point or in use", path.display());
            Err(io::Error::new(io::ErrorKind::ResourceBusy, what))
        }
        Err(error) => Err(error.into()),
    }
}

fn empty(parent: BorrowedFd<'_>, name: &OsStr, path: &Path) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut directory = Dir::new(openat(parent, name, flags, Mode::empty())?)?;
    let mut outcome = Ok(());
    while let Some(entry) = directory.read().transpose()? {
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            outcome = outcome.and(remove_at(directory.fd()?, name, &path.join(name)));
        }
    }
    outcome
}
