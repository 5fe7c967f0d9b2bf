//! The state of a journal that its event loop shares with the background threads.
//!
//! The event loop only queues the entries that have become durable. Whichever thread needs the
//! catalog next applies them, so no write waits for a read, a copy or a checkpoint.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use super::catalog::{Catalog, LogState, Record};
use super::files::JournalFiles;
use super::format::{LogId, Mark};
use super::home::Home;
use super::link::Link;
use crate::cluster::storage::background::queue::lock;
use crate::cluster::storage::{Preparer, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::types::Offset;

/// What the event loop has queued for the catalog.
#[derive(Debug, Default)]
struct Inbox {
    created: Vec<Arc<Home>>,
    records: Vec<Record>,
    /// The end of the last durable group in each file that `records` came from.
    ends: Vec<Mark>,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) catalog: Catalog,
    /// The directories of the logs that this process has opened.
    pub(super) homes: BTreeMap<LogId, Arc<Home>>,
    /// An empty inbox, which takes the place of the full one so that neither is allocated again.
    spare: Inbox,
}

/// Lock order: a [`Home`], `readers`, `shared`, `inbox`.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Store {
    pub(in crate::cluster::storage) shard: usize,
    pub(super) id: u64,
    pub(super) files: JournalFiles,
    pub(super) config: LogConfig,
    pub(super) preparer: Preparer,
    /// A lock that reads share from their look-up to their end, so that no file is reused under
    /// one.
    readers: RwLock<()>,
    shared: Mutex<Shared>,
    inbox: Mutex<Inbox>,
    next_log: AtomicU64,
    /// Whether space may have become free without a journal entry.
    has_garbage: AtomicBool,
}

impl Store {
    pub(super) fn new(
        shard: usize,
        files: JournalFiles,
        catalog: Catalog,
        config: LogConfig,
        preparer: Preparer,
    ) -> Arc<Store> {
        Arc::new(Store {
            shard,
            id: catalog.id,
            files,
            config,
            preparer,
            next_log: AtomicU64::new(catalog.next_log.0),
            readers: RwLock::default(),
            shared: Mutex::new(Shared { catalog, homes: BTreeMap::new(), spare: Inbox::default() }),
            inbox: Mutex::default(),
            has_garbage: AtomicBool::new(true),
        })
    }

    /// Locks the catalog, after applying all entries that are durable.
    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        let mut shared = lock(&self.shared);
        let Shared { catalog, homes, spare } = &mut *shared;
        std::mem::swap(spare, &mut *lock(&self.inbox));
        for home in spare.created.drain(..) {
            catalog.logs.insert(home.id, LogState::starting_at(Offset::ZERO));
            homes.insert(home.id, home);
        }
        spare.records.drain(..).for_each(|record| catalog.apply(&record));
        spare.ends.drain(..).for_each(|end| catalog.advance(end));
        catalog.next_log = LogId(self.next_log.load(Ordering::Relaxed));
        shared
    }

    /// Queues the `records` of the durable group that ends at `end`. Returns how many records wait.
    pub(super) fn publish(&self, records: &mut Vec<Record>, end: Mark) -> usize {
        let mut inbox = lock(&self.inbox);
        inbox.records.append(records);
        inbox.ends.pop_if(|last| last.file == end.file);
        inbox.ends.push(end);
        inbox.records.len()
    }

    pub(in crate::cluster::storage) fn new_log_id(&self) -> LogId {
        LogId(self.next_log.fetch_add(1, Ordering::Relaxed))
    }

    pub(in crate::cluster::storage) fn link(&self, log: LogId) -> Link {
        Link { shard: self.shard, journal: self.id, log }
    }

    /// Adds the new, empty log of `home` without blocking.
    pub(in crate::cluster::storage) fn create(&self, home: Arc<Home>) {
        lock(&self.inbox).created.push(home);
    }

    /// Drops the batches of a log whose link is durably gone.
    pub(in crate::cluster::storage) fn forget(&self, log: LogId) {
        let mut shared = self.lock();
        let forgotten = (shared.catalog.logs.remove(&log), shared.homes.remove(&log));
        drop(shared);
        drop(forgotten);
        self.note_garbage();
    }

    pub(super) fn note_garbage(&self) {
        self.has_garbage.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_garbage(&self) -> bool {
        self.has_garbage.load(Ordering::Relaxed) && self.has_garbage.swap(false, Ordering::Relaxed)
    }

    pub(super) fn begin_read(&self) -> RwLockReadGuard<'_, ()> {
        self.readers.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until the reads that have begun have ended.
    pub(super) fn await_reads(&self) {
        drop(self.readers.write());
    }

    /// Makes the entries in the catalog survive a power loss, before another file relies on them.
    /// Only the mode `direct` needs a sync for that.
    pub(super) fn secure_entries(&self) -> Result<(), StorageError> {
        if self.config.durability.is_synced() {
            return Ok(());
        }
        let unchecked = self.lock().catalog.unchecked_files();
        unchecked.into_iter().try_for_each(|number| self.files.sync(number))
    }
}
