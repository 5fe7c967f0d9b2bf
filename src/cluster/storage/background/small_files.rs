//! Replaces the checkpoints and indexes of an open log.
//!
//! A recycling log does so without freeing their blocks, because on a file system mounted with
//! `discard`, even one freed block holds up the drive. Its checkpoints each have a spare, which is
//! overwritten and then exchanges its name with the checkpoint. An index overwrites that of an
//! expired segment. Spares have temporary names, so recovery removes them.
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
use crate::cluster::storage::format::checkpoint::{self, TEMPORARY_SUFFIX};
use crate::cluster::storage::segment::remove_if_there;
use crate::runtime::engine::helper::start_write_back;

pub(in crate::cluster::storage) const SPARE_SUFFIX: &str = ".spare.tmp";

/// The size of a sector in bytes, which a device writes either whole or not at all.
const SECTOR_BYTES: usize = 512;

type Exchange = fn(&Path, &Path) -> io::Result<()>;

/// The new version of a file, under a temporary name.
///
/// On ext4, a sync of new blocks commits the file system's journal, and every buffered append waits
/// for that commit to update its file's modification time. Replacements that are all begun before
/// any file is synced share one commit.
#[derive(Debug)]
#[must_use]
pub(super) struct Replacement {
    path: PathBuf,
    temporary: PathBuf,
    bytes: Vec<u8>,
    exchange: Option<Exchange>,
    /// Whether the temporary file has the bytes. It is closed meanwhile, to spare descriptors.
    is_written: bool,
}

impl Replacement {
    fn new(path: &Path, temporary: PathBuf, bytes: Vec<u8>, exchange: Option<Exchange>) -> Self {
        Replacement { path: path.to_owned(), temporary, bytes, exchange, is_written: false }
    }

    /// Writes the temporary file and starts its write-back. After a failure, [`Self::finish`] tries
    /// again and reports the error.
    pub(super) fn begin(self) -> Replacement {
        let written = overwrite(&self.temporary, &self.bytes);
        let started = written.map(|file| start_write_back(&file, self.bytes.len() as u64));
        Replacement { is_written: started.is_ok(), ..self }
    }

    /// Syncs the new version and gives it the file's name, which is durable once the directory is
    /// synced.
    pub(super) fn finish(self) -> Result<(), StorageError> {
        self.finish_with(device::sync_data)
    }

    fn finish_with(self, sync: fn(&File) -> io::Result<()>) -> Result<(), StorageError> {
        let Replacement { path, temporary, bytes, exchange, mut is_written } = self;
        let write = || {
            sync(&match std::mem::take(&mut is_written) {
                true => OpenOptions::new().write(true).open(&temporary)?,
                false => overwrite(&temporary, &bytes)?,
            })?;
            // The exchange fails for the file's first version, or if the file system does not
            // support it.
            match exchange.map(|exchange| exchange(&temporary, &path)) {
                Some(Ok(())) => Ok(()),
                _ => fs::rename(&temporary, &path),
            }
        };
        reserve::with_space(&path, space::is_full, write)
            // The space of a partial file is freed if possible, and otherwise by the next recovery.
            .inspect_err(|_| drop(fs::remove_file(&temporary)))
            .map_err(StorageError::io("replace the checkpoint", &temporary))
    }
}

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

    /// Returns the replacement of the checkpoint at `path` with `bytes`. The directory must be synced
    /// before the next replacement of `path` begins: until then, a power loss can undo an exchange.
    pub(super) fn checkpoint(&mut self, path: &Path, bytes: Vec<u8>) -> Replacement {
        if self.exchange.is_none() {
            return Replacement::new(path, with_suffix(path, TEMPORARY_SUFFIX), bytes, None);
        }
        let spare = with_suffix(path, SPARE_SUFFIX);
        if !self.checkpoints.contains(&spare) {
            self.checkpoints.push(spare.clone());
        }
        Replacement::new(path, spare, bytes, self.exchange)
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
        if self.exchange.is_some() && bytes.len() <= SECTOR_BYTES && !is_long(path) {
            return self.checkpoint(path, bytes.to_vec()).finish_with(|_| Ok(()));
        }
        checkpoint::replace_unsynced(path, bytes)
    }

    /// Keeps the index file of a recycled segment under a temporary name for reuse, or removes it
    /// if it cannot be renamed.
    pub(super) fn retire_index(&mut self, path: &Path) -> Result<(), StorageError> {
        let spare = with_suffix(path, SPARE_SUFFIX);
        if fs::rename(path, &spare).is_err() {
            return remove_if_there(path);
        }
        self.indexes.push(spare);
        Ok(())
    }

    /// Returns the replacement of the index at `path` with `bytes`, which reuses the file of an
    /// expired segment's index if there is one.
    pub(super) fn index(&mut self, path: &Path, bytes: Vec<u8>) -> Replacement {
        let temporary = self.indexes.pop().unwrap_or_else(|| with_suffix(path, TEMPORARY_SUFFIX));
        Replacement::new(path, temporary, bytes, None)
    }

    pub(super) fn remove_spares(&mut self) -> Result<(), StorageError> {
        let mut spares = self.checkpoints.drain(..).chain(self.indexes.drain(..));
        spares.try_for_each(|path| remove_if_there(&path))
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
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

    fn replace(files: &mut SmallFiles, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        files.checkpoint(path, bytes.to_vec()).begin().finish()
    }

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
        assert_eq!(freed(SmallFiles::new(true), replace, &lengths), 0);
        let refuse: Exchange = |_, _| Err(io::Error::from_raw_os_error(libc::EINVAL));
        let refusing = SmallFiles { exchange: Some(refuse), ..SmallFiles::new(true) };
        assert_eq!(freed(refusing, replace, &lengths), 3);
    }

    #[test]
    fn a_replacement_that_could_not_begin_is_written_when_it_finishes() {
        let (root, mut files) = (tempfile::tempdir().unwrap(), SmallFiles::new(false));
        let (directory, bytes) = (root.path().join("log"), b"1".to_vec());
        let path = directory.join("state");
        assert!(files.checkpoint(&path, bytes.clone()).begin().finish().is_err());
        let begun = files.checkpoint(&path, bytes.clone()).begin();
        fs::create_dir(directory).unwrap();
        begun.finish().unwrap();
        assert_eq!(fs::read(path).unwrap(), bytes);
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
        replace(&mut files, &path, b"1").unwrap();
        fs::hard_link(&path, &backup).unwrap();
        replace(&mut files, &path, b"2").unwrap();
        replace(&mut files, &path, b"3").unwrap();
        assert_eq!([path, backup].map(|path| fs::read(path).unwrap()), [b"3", b"1"]);
    }
}
