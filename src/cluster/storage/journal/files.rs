//! Names, lists and checks the files of one shard's journal. All calls block.
//!
//! | path in `journal` | contents |
//! |---|---|
//! | `shard-N.journal`, `shard-N.copy` | two copies of the checkpoint |
//! | `shard-N/NUMBER.data` | a data file, or a spare one if the checkpoint does not list it |
//!
//! The copies are overwritten in place, one after the other. One of them therefore survives both a
//! power loss and the corruption of the other.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::catalog::{Catalog, FileCheck};
use super::checkpoint;
use crate::cluster::storage::background::small_files::overwrite;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::format::versions;
use crate::cluster::storage::open::make_directory;
use crate::cluster::storage::recovery::stored_files::crc_of;
use crate::cluster::storage::segment::{list_names, remove_if_there};
use crate::cluster::storage::{StorageError, delete};

/// The subdirectory of the data directory that holds the journals.
pub(crate) const DIRECTORY: &str = "journal";
const PREFIX: &str = "shard-";
const CHECKPOINT_EXTENSIONS: [&str; 2] = ["journal", "copy"];
const DATA_SUFFIX: &str = ".data";
/// The bytes before and after the end of a data file's groups that its [`FileCheck`] covers.
const CHECKED_BYTES: u64 = 32 << 10;

/// The directory of a journal's data files, beside which its checkpoint lies.
#[derive(Clone, Debug)]
pub(super) struct JournalFiles(PathBuf);

/// Returns the shards that have any file of a journal in `data_directory`.
pub(super) fn list_shards(data_directory: &Path) -> Result<BTreeSet<usize>, StorageError> {
    let names = list_names(&data_directory.join(DIRECTORY))?;
    let shard = |name: &String| name.strip_prefix(PREFIX)?.split('.').next()?.parse().ok();
    Ok(names.iter().filter_map(shard).collect())
}

/// Refuses journals of a newer format; changes nothing.
pub(in crate::cluster::storage) fn check_versions(
    data_directory: &Path,
) -> Result<(), StorageError> {
    for shard in list_shards(data_directory)? {
        for path in JournalFiles::new(data_directory, shard).checkpoints() {
            let found = checkpoint::version(&versions::head(&path));
            versions::check(&path, "journal", found, checkpoint::VERSION)?;
        }
    }
    Ok(())
}

impl JournalFiles {
    pub(super) fn new(data_directory: &Path, shard: usize) -> JournalFiles {
        JournalFiles(data_directory.join(DIRECTORY).join(format!("{PREFIX}{shard}")))
    }

    pub(super) fn directory(&self) -> &Path {
        &self.0
    }

    pub(super) fn checkpoints(&self) -> [PathBuf; 2] {
        CHECKPOINT_EXTENSIONS.map(|extension| self.0.with_extension(extension))
    }

    pub(super) fn data(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number:020}{DATA_SUFFIX}"))
    }

    /// Returns the numbers of the data files, in ascending order.
    pub(super) fn list(&self) -> Result<Vec<u64>, StorageError> {
        let number = |name: &String| name.strip_suffix(DATA_SUFFIX)?.parse().ok();
        Ok(list_names(&self.0)?.iter().filter_map(number).collect())
    }

    /// Opens a data file for reading. Returns `None` if it is missing.
    pub(super) fn open(&self, number: u64) -> Result<Option<File>, StorageError> {
        let path = self.data(number);
        match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some).map_err(StorageError::io("open the journal", &path)),
        }
    }

    pub(super) fn sync(&self, number: u64) -> Result<(), StorageError> {
        let Some(file) = self.open(number)? else { return Ok(()) };
        device::sync_data(&file).map_err(StorageError::io("sync the journal", &self.data(number)))
    }

    /// Computes the check of a data file whose groups end at byte `data_bytes`, and whose index
    /// ends at `used_bytes`. Returns `None` if the file is missing or shorter.
    pub(super) fn check(
        &self,
        number: u64,
        data_bytes: u64,
        used_bytes: u64,
    ) -> Result<Option<FileCheck>, StorageError> {
        let path = self.data(number);
        if !fs::metadata(&path).is_ok_and(|metadata| metadata.len() >= used_bytes) {
            return Ok(None);
        }
        let end = used_bytes.min(data_bytes + CHECKED_BYTES);
        let crc = crc_of(&path, data_bytes.saturating_sub(CHECKED_BYTES)..end)?;
        Ok(Some(FileCheck { used_bytes, crc }))
    }

    /// Returns the newest valid checkpoint and the index of its copy, or `None` if both copies are
    /// missing.
    pub(super) fn load_checkpoint(&self) -> Result<Option<(Catalog, usize)>, StorageError> {
        let (mut valid, mut found) = (Vec::new(), None);
        for (copy, path) in self.checkpoints().into_iter().enumerate() {
            let bytes = match fs::read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read.map_err(StorageError::io("read the journal", &path))?,
            };
            valid.extend(checkpoint::decode(&bytes).map(|catalog| (catalog, copy)));
            found.get_or_insert(path);
        }
        match (valid.into_iter().max_by_key(|(catalog, _)| catalog.generation), found) {
            (None, Some(path)) => Err(StorageError::Config(format!(
                "{}: the journal's checkpoint and its copy are corrupt; remove both to start \
                 without the records that this journal holds",
                path.display()
            ))),
            (newest, _) => Ok(newest),
        }
    }

    /// Durably overwrites one copy of the checkpoint.
    pub(super) fn store_checkpoint(&self, copy: usize, bytes: &[u8]) -> Result<(), StorageError> {
        let path = &self.checkpoints()[copy];
        let keeps_name = fs::metadata(path).is_ok_and(|metadata| metadata.nlink() == 1);
        let write = || device::sync_data(&overwrite(path, bytes)?);
        reserve::with_space(path, space::is_full, write)
            .map_err(StorageError::io("write the journal's checkpoint", path))?;
        if keeps_name { Ok(()) } else { device::sync_parent(path) }
    }

    /// Keeps hard links to all files of a damaged journal, whose intact batches would otherwise be
    /// overwritten. Returns the directory of the links.
    pub(super) fn set_aside(&self, id: u64) -> Result<PathBuf, StorageError> {
        let aside = self.0.with_file_name(format!("{id:016x}.set-aside"));
        make_directory(&aside)?;
        let data = self.list()?.into_iter().map(|number| self.data(number));
        for path in data.chain(self.checkpoints()) {
            match fs::hard_link(&path, aside.join(path.file_name().unwrap_or_default())) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::AlreadyExists) => {}
                linked => linked.map_err(StorageError::io("set the journal aside", &path))?,
            }
        }
        device::sync_directory(&aside).map(|()| aside)
    }

    /// Removes the journal, to which no log may link.
    pub(super) fn remove(&self) -> Result<(), StorageError> {
        self.checkpoints().iter().try_for_each(|path| remove_if_there(path))?;
        // The directory goes last, because it tells a torn checkpoint from a corrupt ring.
        device::sync_parent(&self.0)?;
        delete::remove_directory(&self.0)
    }
}
