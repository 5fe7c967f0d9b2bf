//! Reads and writes the file `journal-link`, which ties a log's directory to its entries in a
//! journal. It has four lines: the version, the shard, the journal's id and the log's id.
//!
//! The link is durable before the log's first entry is written, and a start drops the entries of
//! every log without a link. A log is therefore deleted by removing its directory alone.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::format::LogId;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::checkpoint::{self, Lines};
use crate::cluster::storage::segment::{list_names, remove_if_there};

pub(in crate::cluster::storage) const FILE: &str = "journal-link";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Link {
    pub(in crate::cluster::storage) shard: usize,
    pub(super) journal: u64,
    pub(in crate::cluster::storage) log: LogId,
}

impl Link {
    /// Returns the link of the log in `directory`, or `None` if its batches are all in its
    /// segments.
    pub(in crate::cluster::storage) fn load(
        directory: &Path,
    ) -> Result<Option<Link>, StorageError> {
        let path = directory.join(FILE);
        let Some(text) = checkpoint::read(&path)? else { return Ok(None) };
        let mut lines = Lines::new(&path, &text);
        lines.literal("0")?;
        Ok(Some(Link {
            shard: lines.next_with("a shard", checkpoint::number)?,
            journal: lines.next_with("a journal's id", checkpoint::number)?,
            log: LogId(lines.next_with("a log's id", checkpoint::number)?),
        }))
    }

    /// Returns the directories in `data_directory` that have a link, each with that link. Fails if
    /// two have the same link, because deleting or moving either would take the other's batches.
    pub(super) fn list(data_directory: &Path) -> Result<Vec<(PathBuf, Link)>, StorageError> {
        let mut links: Vec<(PathBuf, Link)> = Vec::new();
        for name in list_names(data_directory)? {
            let directory = data_directory.join(&name);
            if name.ends_with(|last: char| last.is_ascii_digit()) && directory.is_dir() {
                links.extend(Link::load(&directory)?.map(|link| (directory, link)));
            }
        }
        let mut owners = BTreeMap::new();
        for (directory, link) in &links {
            if let Some(first) = owners.insert((link.shard, link.journal, link.log), directory) {
                return Err(StorageError::Config(format!(
                    "{} and {} have the same {FILE}; move the copy out of the data directory",
                    first.display(),
                    directory.display()
                )));
            }
        }
        Ok(links)
    }

    /// Writes the link, which is durable once the directory is synced.
    pub(in crate::cluster::storage) fn store(&self, directory: &Path) -> Result<(), StorageError> {
        let text = format!("0\n{}\n{:020}\n{}\n", self.shard, self.journal, self.log.0);
        checkpoint::replace(&directory.join(FILE), text.as_bytes())
    }

    /// Durably removes the link of the log in `directory`.
    pub(super) fn remove(directory: &Path) -> Result<(), StorageError> {
        remove_if_there(&directory.join(FILE))?;
        device::sync_directory(directory)
    }
}
