//! The blocking work of a journal, which runs in order on a background thread: it prepares data
//! files, indexes full ones, stores checkpoints, and frees space.
//!
//! A file is freed in this order, so that a crash at any point loses nothing:
//!
//! 1. Any batches that are still live in it are copied to their logs' segments, and synced there.
//! 2. A checkpoint that neither lists the file nor precedes its last entry is stored twice.
//! 3. The reads that may have looked up a batch in the file end.
//! 4. The file is renamed for its next use, or removed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use super::catalog::{Extent, LogState, Places};
use super::checkpoint;
use super::index::IndexPart;
use super::policy::Usage;
use super::store::Store;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::background::queue::Executor;
use crate::cluster::storage::disk::allocation::allocate_journal;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::segment::remove_if_there;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// A busy journal stores a checkpoint once that covers or frees this many times its own size. With
/// its two copies, checkpoints then add at most 3 % to the bytes written. It does so sooner if the
/// dead files would take the journal beyond its limit on space.
const BUSY_CHECKPOINT_FACTOR: u64 = 64;
/// The same factor for an idle journal, whose checkpoint delays no append and shortens a recovery.
const IDLE_CHECKPOINT_FACTOR: u64 = 4;
/// An idle journal's checkpoint also covers at least a file's size divided by this.
const IDLE_CHECKPOINT_DIVISOR: u64 = 64;
/// The bytes that are allocated for the next entries even on a full disk, because retention must
/// write an entry before it can free a file.
const MARGIN_BYTES_MAX: u64 = 256 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    NextFile,
    /// Syncs the entries that have been written, in the mode `direct`.
    Secure,
    /// Does one bounded round of the work that frees space and shortens a recovery.
    Tidy {
        is_idle: bool,
    },
}

#[derive(Debug)]
pub(super) enum Done {
    /// The next file, or the error of a full disk.
    NextFile(Result<ReadyFile, StorageError>),
    Secured,
    Tidied(Rest),
}

/// What remains after a round of tidying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    Nothing,
    MoreCopies,
    /// The disk was full, so the round must be repeated later.
    Postponed,
}

/// A data file that can take groups.
#[derive(Debug)]
pub(super) struct ReadyFile {
    pub(super) file: File,
    /// The byte position that groups should not pass.
    pub(super) limit: u64,
    pub(super) is_reused: bool,
}

#[derive(Debug)]
pub(super) struct Upkeep {
    pub(super) store: Arc<Store>,
    pub(super) file_bytes: u64,
    /// The copy of the checkpoint that is overwritten next. The other one is valid and durable.
    next_copy: usize,
    checkpoint_bytes: u64,
    next_file: u64,
    /// The files that have left the catalog, but that a stored checkpoint may still list.
    released: Vec<u64>,
    spares: Vec<u64>,
}

impl Executor for Upkeep {
    type Task = Task;
    type Done = Done;

    fn execute(&mut self, task: Task) -> Result<Done, StorageError> {
        match task {
            Task::NextFile => match self.prepare_next() {
                Err(error) if !error.is_disk_full() => Err(error),
                prepared => Ok(Done::NextFile(prepared)),
            },
            Task::Secure => self.store.secure_entries().map(|()| Done::Secured),
            Task::Tidy { is_idle } => self.tidy(is_idle).map(Done::Tidied),
        }
    }
}

impl Upkeep {
    /// Takes over a recovered journal, whose checkpoint was loaded from the copy `valid_copy`.
    pub(super) fn new(
        store: Arc<Store>,
        file_bytes: u64,
        valid_copy: usize,
    ) -> Result<Upkeep, StorageError> {
        let mut spares = store.files.list()?;
        let shared = store.lock();
        spares.retain(|number| !shared.catalog.files.contains_key(number));
        let next_file = shared.catalog.end.file + 1;
        drop(shared);
        Ok(Upkeep {
            store,
            file_bytes,
            next_copy: valid_copy ^ 1,
            checkpoint_bytes: 0,
            next_file,
            // The other copy of the checkpoint may be older, and list these files.
            released: spares,
            spares: Vec::new(),
        })
    }

    /// Opens the data file `number`, creating it if necessary, for groups from byte `position` on.
    pub(super) fn open(&self, number: u64, position: u64) -> Result<ReadyFile, StorageError> {
        let path = self.store.files.data(number);
        let is_reused = path.exists();
        let file =
            device::open_segment(&path, !is_reused, self.store.config.durability.is_direct())?;
        let margin = position..position + MARGIN_BYTES_MAX.min(self.file_bytes / 4);
        let limit = self.file_bytes.max(margin.end);
        let allocated = allocate_journal(&file, &path, limit, margin);
        allocated.map_err(StorageError::io("prepare the journal", &path))?;
        // Direct writes would have to evict cached pages, and the large folios that a recovery has
        // read would slow down small syncs. A reused file's pages spare buffered writes some work.
        if position > 0 || self.store.config.durability.is_direct() {
            device::drop_clean_pages(&file);
        }
        device::sync_directory(self.store.files.directory())?;
        let is_reused = is_reused && device::written_bytes(&path) > position;
        Ok(ReadyFile { file, limit, is_reused })
    }

    fn prepare_next(&mut self) -> Result<ReadyFile, StorageError> {
        let (files, number) = (&self.store.files, self.next_file);
        let path = files.data(number);
        self.spares.retain(|spare| *spare != number);
        // A damaged journal may lack a file that it has freed.
        let mut spares = std::iter::from_fn(|| self.spares.pop()).map(|spare| files.data(spare));
        if !path.exists()
            && let Some(spare) = spares.find(|spare| spare.exists())
        {
            let renamed = reserve::with_space(&path, space::is_full, || fs::rename(&spare, &path));
            renamed.map_err(StorageError::io("reuse the journal's file", &spare))?;
        }
        if fs::metadata(&path).is_ok_and(|metadata| metadata.nlink() > 1) {
            // A backup has a hard link to the file.
            remove_if_there(&path)?;
        }
        let ready = self.open(number, 0)?;
        self.next_file += 1;
        Ok(ready)
    }

    /// Does one round of tidying. A step that finds the disk full does not end the round, because
    /// the later steps may free space.
    fn tidy(&mut self, is_idle: bool) -> Result<Rest, StorageError> {
        let is_tight = reserve::is_short() || !self.has_space(2 * self.file_bytes);
        let (mut usage, mut is_full, mut has_copied) = (self.usage(), false, false);
        if is_tight {
            unless_full(self.remove_spares(0, true), &mut is_full)?;
        }
        let live_bytes = usage.live_bytes();
        if is_tight || usage.is_excessive() {
            has_copied = unless_full(self.copy(&usage), &mut is_full)? == Some(true);
            usage = self.usage();
        }
        if self.is_checkpoint_due(&usage, is_idle, is_tight || is_full || has_copied) {
            unless_full(self.checkpoint(), &mut is_full)?;
        }
        let is_urgent = is_tight || is_full;
        let kept = if is_urgent { 0 } else { usage.spares_max() };
        unless_full(self.remove_spares(kept, is_urgent), &mut is_full)?;
        let homes: Vec<_> = self.store.lock().homes.values().cloned().collect();
        for home in homes {
            unless_full(home.trim(&self.store), &mut is_full)?;
        }
        Ok(match (is_full, has_copied && usage.live_bytes() < live_bytes) {
            (true, _) => Rest::Postponed,
            (false, true) => Rest::MoreCopies,
            (false, false) => Rest::Nothing,
        })
    }

    fn has_space(&self, bytes: u64) -> bool {
        space::admits_log(self.store.files.directory(), bytes)
    }

    /// Copies the next batches towards freeing a file, and returns whether there were any.
    fn copy(&self, usage: &Usage) -> Result<bool, StorageError> {
        let store = &*self.store;
        let plan = |takes_extra: bool| {
            let shared = store.lock();
            let is_open = |id| shared.homes.get(&id).is_some_and(|home| !home.is_doomed());
            let copies = usage.copies(&shared.catalog, is_open, takes_extra);
            let home = |(id, until): &(_, _)| Some((Arc::clone(shared.homes.get(id)?), *until));
            let homes: Vec<_> = copies.logs.iter().filter_map(home).collect();
            (homes, copies.needed_bytes(self.file_bytes))
        };
        let (mut homes, mut needed) = plan(true);
        if homes.is_empty() {
            return Ok(false);
        }
        let directory = store.files.directory();
        if !self.has_space(needed) {
            (homes, needed) = plan(false);
            // Filling the disk even briefly could fail an append, which ends the broker. That risk
            // is taken only for a copy that the file `disk-reserve` can make room for.
            if !self.has_space(needed) && !reserve::holds(directory, needed) {
                return Err(StorageError::io("free the journal", directory)(space::no_space()));
            }
        }
        let copy_all = || homes.iter().try_for_each(|(home, until)| home.copy(store, *until));
        let mut copied = copy_all();
        if copied.as_ref().is_err_and(StorageError::is_disk_full)
            && reserve::release(directory, needed)
        {
            copied = copy_all();
        }
        copied.map(|()| true)
    }

    fn usage(&self) -> Usage {
        Usage::of(&self.store.lock().catalog, self.file_bytes)
    }

    fn is_checkpoint_due(&self, usage: &Usage, is_idle: bool, needs_space: bool) -> bool {
        let freed_bytes = (usage.dead.len() + self.released.len()) as u64 * self.file_bytes;
        let shared = self.store.lock();
        let gain = shared.catalog.uncovered_bytes + freed_bytes;
        if is_idle {
            let least = self.file_bytes / IDLE_CHECKPOINT_DIVISOR;
            return freed_bytes > 0
                || gain >= least.max(IDLE_CHECKPOINT_FACTOR * self.checkpoint_bytes);
        }
        let is_worthwhile = gain >= BUSY_CHECKPOINT_FACTOR * self.checkpoint_bytes;
        let is_urgent = needs_space || usage.is_excessive_with(freed_bytes);
        let has_full_file = shared.catalog.unchecked_files().len() > 1;
        (freed_bytes > 0 && (is_urgent || is_worthwhile)) || (has_full_file && is_worthwhile)
    }

    /// Indexes the full files, stores a checkpoint, and frees the files that it no longer needs.
    pub(super) fn checkpoint(&mut self) -> Result<(), StorageError> {
        let store = Arc::clone(&self.store);
        let mut shared = store.lock();
        let dead = Usage::of(&shared.catalog, self.file_bytes).dead;
        shared.catalog.files.retain(|number, _| dead.binary_search(number).is_err());
        self.released.extend(dead);
        let (mut full, open) = (shared.catalog.unchecked_files(), shared.catalog.end.file);
        drop(shared);
        full.retain(|number| *number < open);
        // The entries must be durable first: an index overwrites whatever follows a file's groups.
        store.secure_entries()?;
        full.into_iter().try_for_each(|number| self.index(number))?;

        let mut shared = store.lock();
        (shared.catalog.generation, shared.catalog.uncovered_bytes) =
            (shared.catalog.generation + 1, 0);
        let bytes = checkpoint::encode(&shared.catalog);
        drop(shared);
        store.secure_entries()?;
        for _ in 0..2 {
            store.files.store_checkpoint(self.next_copy, &bytes)?;
            self.next_copy ^= 1;
        }
        self.checkpoint_bytes = bytes.len() as u64;
        StorageCounters::global().mark(Counter::Checkpoints);
        store.await_reads();
        self.spares.append(&mut self.released);
        Ok(())
    }

    /// Durably writes the index of the full file `number`, and drops its places from memory.
    fn index(&self, number: u64) -> Result<(), StorageError> {
        fn extent_in(log: &mut LogState, number: u64) -> Option<&mut Extent> {
            let at = log.extents.binary_search_by_key(&number, |extent| extent.file).ok()?;
            log.extents.get_mut(at)
        }
        let (store, mut index, mut indexed) = (&self.store, Vec::new(), BTreeMap::new());
        let mut shared = store.lock();
        let data_bytes = shared.catalog.files[&number].data_bytes;
        for (id, log) in &mut shared.catalog.logs {
            if let Some(Extent { places: Places::Held(places), .. }) = extent_in(log, number) {
                let position = u32::try_from(data_bytes + index.len() as u64);
                let position = position.expect("a data file and its index are below 4 GiB");
                let part = IndexPart::encode(places, position, &mut index);
                indexed.insert(*id, Places::Indexed(part));
            }
        }
        drop(shared);
        let path = store.files.data(number);
        let file = device::open_segment(&path, false, false)?;
        let write =
            || file.write_all_at(&index, data_bytes).and_then(|()| device::sync_data(&file));
        reserve::with_space(&path, space::is_full, write)
            .map_err(StorageError::io("index the journal", &path))?;
        let check = store.files.check(number, data_bytes, data_bytes + index.len() as u64)?;
        if store.config.durability.is_direct() {
            device::drop_clean_pages(&file);
        }
        let catalog = &mut store.lock().catalog;
        for (id, places) in indexed {
            if let Some(extent) = catalog.logs.get_mut(&id).and_then(|log| extent_in(log, number)) {
                extent.places = places;
            }
        }
        catalog.files.entry(number).or_default().check = check;
        Ok(())
    }

    /// Removes the spare files beyond `kept`. Unless that `is_urgent`, their space is freed
    /// gradually.
    pub(super) fn remove_spares(
        &mut self,
        kept: usize,
        is_urgent: bool,
    ) -> Result<(), StorageError> {
        while self.spares.len() > kept
            && let Some(spare) = self.spares.pop()
        {
            let path = self.store.files.data(spare);
            match is_urgent {
                true => remove_if_there(&path)?,
                false => self.store.preparer.reclaimer.remove(&path)?,
            }
        }
        Ok(())
    }

    /// Stores a last checkpoint, so that the next start reads no entries.
    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        self.store.secure_entries()?;
        let end = self.store.lock().catalog.end;
        let check = self.store.files.check(end.file, end.position, end.position)?;
        let mut shared = self.store.lock();
        shared.catalog.files.entry(end.file).or_default().check = check;
        shared.catalog.is_closed = true;
        drop(shared);
        self.checkpoint()
    }
}

/// Returns the value of a `step`, or sets `is_full` and returns `None` if it found the disk full.
fn unless_full<T>(
    step: Result<T, StorageError>,
    is_full: &mut bool,
) -> Result<Option<T>, StorageError> {
    match step {
        Err(error) if error.is_disk_full() => {
            *is_full = true;
            Ok(None)
        }
        step => step.map(Some),
    }
}
