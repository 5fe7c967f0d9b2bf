//! Takes logs out of a broker's journals before their directories move or go.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use super::NewJournal;
use super::catalog::LogState;
use super::home::Home;
use super::link::Link;
use super::policy::copy_space;
use super::store::Store;
use crate::cluster::storage::disk::space;
use crate::cluster::storage::{StorageError, delete, topic_of};
use crate::config::storage::JOURNAL_FILE_BYTES;

/// A handle to the journals of all shards, which are known once the start-up is complete.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journals(Arc<OnceLock<Vec<Arc<Store>>>>);

impl Journals {
    pub(in crate::cluster::storage) fn set(&self, journals: &[NewJournal]) {
        self.0.get_or_init(|| journals.iter().map(|new| Arc::clone(&new.upkeep.store)).collect());
    }

    fn store_of(&self, link: Link) -> Option<&Store> {
        self.0.get()?.get(link.shard).map(Arc::as_ref).filter(|store| store.id == link.journal)
    }

    /// Copies the batches that a journal has of the log in `directory` into its segments, so that
    /// the directory holds the whole log. The log must not be written any more. The call blocks.
    /// If the copy would not fit, it fails as on a full disk and changes nothing.
    pub(crate) fn detach(&self, directory: &Path) -> Result<(), StorageError> {
        let Some(link) = Link::load(directory)? else { return Ok(()) };
        if self.0.get().is_none() {
            return Err(StorageError::io("read the journal", directory)(space::no_space()));
        }
        let Some((store, topic_id)) = self.store_of(link).zip(topic_of(directory)) else {
            return Link::remove(directory);
        };
        let shared = store.lock();
        let open = shared.homes.get(&link.log).cloned();
        let bytes = shared.catalog.logs.get(&link.log).map_or(0, LogState::journal_bytes);
        drop(shared);
        // Filling the disk even briefly could fail an append, which ends the broker.
        if bytes > 0 && !space::admits_log(directory, copy_space(bytes, 1, JOURNAL_FILE_BYTES)) {
            return Err(StorageError::io("copy the records", directory)(space::no_space()));
        }
        open.unwrap_or_else(|| Home::new(link.log, directory, topic_id)).detach(store).map(drop)
    }

    /// Removes the log in `directory`, which is not open. A crash leaves the whole log or none.
    pub(crate) fn remove_log(&self, directory: &Path) -> Result<(), StorageError> {
        let link = Link::load(directory).ok().flatten();
        delete::remove_log(directory)?;
        if let Some(link) = link
            && let Some(store) = self.store_of(link)
        {
            store.forget(link.log);
        }
        Ok(())
    }
}
