//! Replaces the checkpoints and indexes of a recycling log without freeing their blocks. On a file
//! system mounted with `discard`, even one freed block holds up the drive.
//!
//! A checkpoint has a spare, which is overwritten and then exchanges its name with it. An index
//! overwrites that of an expired segment. Spares have temporary names, so recovery removes them.
//!
//! A block is still freed if the new version is at least a block shorter, if the file system cannot
//! exchange two names (RENAME_EXCHANGE), or if more than one sector is replaced without a sync.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::segment::remove_if_there;

pub(in crate::cluster::storage) const SPARE_SUFFIX: &str = ".spare.tmp";

/// The size of a sector in bytes, which a device writes either whole or not at all.
const SECTOR_BYTES: usize = 512;

type Exchange = fn(&Path, &Path) -> io::Result<()>;

#[derive(Debug)]
pub(super) struct SmallFiles {
    /// The function that atomically exchanges two file names; `None` if the log does not recycle
    /// its segment files.
    exchange: Option<Exchange>,
    checkpoints: Vec<PathBuf>,
    indexes: Vec<PathBuf>,
}

impl SmallFiles {
    pub(super) fn new(recycles: bool) -> SmallFiles {
        let exchange: Exchange =
            |one, other| Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?);
        let exchange = recycles.then_some(exchange);
        SmallFiles { exchange, checkpoints: Vec::new(), indexes: Vec::new() }
    }

    /// Replaces the file at `path` like [`checkpoint::replace`]. A log that recycles its files
    /// overwrites a spare file and exchanges the two names. The directory must be synced before
    /// `path` is replaced again: until then, a power loss can undo the exchange.
    pub(super) fn replace(&mut self, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        match self.exchange {
            Some(exchange) => self.replace_by_spare(path, bytes, device::sync_data, exchange),
            None => checkpoint::replace(path, bytes),
        }
    }

    /// Replaces the file at `path` like [`checkpoint::replace_unsynced`]. Contents longer than a
    /// sector go to a new file, because a torn mixture of two versions could pass for a valid one.
    pub(super) fn replace_unsynced(
        &mut self,
        path: &Path,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        let is_long = |path: &Path| {
            fs::metadata(path).is_ok_and(|metadata| metadata.len() > SECTOR_BYTES as u64)
        };
        match self.exchange {
            Some(exchange) if bytes.len() <= SECTOR_BYTES && !is_long(path) => {
                self.replace_by_spare(path, bytes, |_| Ok(()), exchange)
            }
            _ => checkpoint::replace_unsynced(path, bytes),
        }
    }

    fn replace_by_spare(
        &mut self,
        path: &Path,
        bytes: &[u8],
        sync: fn(&File) -> io::Result<()>,
        exchange: Exchange,
    ) -> Result<(), StorageError> {
        let spare = spare_path(path);
        if !self.checkpoints.contains(&spare) {
            self.checkpoints.push(spare.clone());
        }
        let write = || {
            sync(&overwrite(&spare, bytes)?)?;
            // The exchange fails for the file's first version, or if the file system does not
            // support it.
            exchange(&spare, path).or_else(|_| fs::rename(&spare, path))
        };
        reserve::with_space(path, space::is_full, write)
            .map_err(StorageError::io("replace the checkpoint", &spare))
    }

    /// Keeps the index file of a recycled segment under a temporary name for reuse, or removes it
    /// if it cannot be renamed.
    pub(super) fn retire_index(&mut self, path: &Path) -> Result<(), StorageError> {
        let spare = spare_path(path);
        if fs::rename(path, &spare).is_err() {
            return remove_if_there(path);
        }
        self.indexes.push(spare);
        Ok(())
    }

    /// Stores an index like [`checkpoint::replace`], reusing the file of an expired segment's index
    /// if there is one.
    pub(super) fn store_index(&mut self, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        let Some(spare) = self.indexes.pop() else { return checkpoint::replace(path, bytes) };
        let write = || {
            device::sync_data(&overwrite(&spare, bytes)?)?;
            fs::rename(&spare, path)
        };
        reserve::with_space(path, space::is_full, write)
            .map_err(StorageError::io("replace the checkpoint", &spare))
    }

    pub(super) fn remove_spares(&mut self) -> Result<(), StorageError> {
        let mut spares = self.checkpoints.drain(..).chain(self.indexes.drain(..));
        spares.try_for_each(|path| remove_if_there(&path))
    }
}

fn spare_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(SPARE_SUFFIX);
    name.into()
}

/// Overwrites the file at `path` in place with `bytes`. Creates a new file if it is missing, or if
/// a backup has a hard link to it.
pub(in crate::cluster::storage) fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<File> {
    if fs::metadata(path).is_ok_and(|metadata| metadata.nlink() > 1) {
        fs::remove_file(path)?;
    }
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.write_all_at(bytes, 0)?;
    if file.metadata()?.len() > bytes.len() as u64 {
        file.set_len(bytes.len() as u64)?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Replace = fn(&mut SmallFiles, &Path, &[u8]) -> Result<(), StorageError>;

    /// Replaces one file repeatedly with contents of the given `lengths`, and returns how many
    /// times that freed a file instead of reusing it.
    fn freed(mut files: SmallFiles, replace: Replace, lengths: &[usize]) -> usize {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut held) = (directory.path().join("state"), Vec::new());
        for (version, length) in (0..).zip(lengths) {
            let bytes = vec![version; *length];
            replace(&mut files, &path, &bytes).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
            held.push(File::open(&path).unwrap());
        }
        let freed = held.iter().filter(|file| file.metadata().unwrap().nlink() == 0).count();
        files.remove_spares().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        freed
    }

    #[test]
    fn a_checkpoint_frees_no_file_where_names_can_be_exchanged_and_works_elsewhere() {
        let lengths = [900, 10, 700, 20];
        assert_eq!(freed(SmallFiles::new(true), SmallFiles::replace, &lengths), 0);
        let refuse: Exchange = |_, _| Err(io::Error::from_raw_os_error(libc::EINVAL));
        let refusing = SmallFiles { exchange: Some(refuse), ..SmallFiles::new(true) };
        assert_eq!(freed(refusing, SmallFiles::replace, &lengths), 3);
    }

    #[test]
    fn only_a_single_sector_is_overwritten_without_a_sync() {
        assert_eq!(freed(SmallFiles::new(true), SmallFiles::replace_unsynced, &[512, 9, 70]), 0);
        assert_eq!(freed(SmallFiles::new(true), SmallFiles::replace_unsynced, &[9, 513, 70]), 2);
    }

    #[test]
    fn a_checkpoint_that_a_backup_links_to_is_not_overwritten() {
        let (directory, mut files) = (tempfile::tempdir().unwrap(), SmallFiles::new(true));
        let [path, backup] = ["state", "backup"].map(|name| directory.path().join(name));
        files.replace(&path, b"1").unwrap();
        fs::hard_link(&path, &backup).unwrap();
        files.replace(&path, b"2").unwrap();
        files.replace(&path, b"3").unwrap();
        assert_eq!([path, backup].map(|path| fs::read(path).unwrap()), [b"3", b"1"]);
    }
}
