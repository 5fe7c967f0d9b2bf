//! Takes over the journals that the previous process left, before any log is opened.
//!
//! A journal continues if this process assigns the logs to the same shards. Otherwise its logs move
//! into their segments. Every step can be repeated, so a crash is followed by the same start.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::NewJournal;
use super::catalog::{Catalog, DataFile, Sharding};
use super::files::{DIRECTORY, JournalFiles, list_shards};
use super::format::{LogId, Mark};
use super::home::Home;
use super::link::Link;
use super::recovery::{doubtful_files, first_corrupt, replay, was_next_durable};
use super::store::Store;
use super::upkeep::Upkeep;
use crate::cluster::storage::disk::{device, space};
use crate::cluster::storage::format::checkpoint::TEMPORARY_SUFFIX;
use crate::cluster::storage::open::make_directory;
use crate::cluster::storage::segment::{list_names, remove_if_there};
use crate::cluster::storage::{CLEAN_STOP_FILE, Preparer, StorageError, topic_of};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;

/// The files of all shards' journals, one of each, take at most the disk's size divided by this, so
/// that a small disk is not filled by the space that the journals keep in addition to their
/// batches.
const DISK_DIVISOR: u64 = 64;
/// The size in bytes below which a small disk does not push a journal's files.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// The number of files that a journal frees at a time while its logs move into segments. Each step
/// costs a sync for each log, and needs this much more space.
const MOVED_FILES: usize = 8;

pub(in crate::cluster::storage) struct Takeover<'a> {
    pub(in crate::cluster::storage) data_directory: &'a Path,
    pub(in crate::cluster::storage) config: &'a LogConfig,
    pub(in crate::cluster::storage) storage: &'a StorageConfig,
    pub(in crate::cluster::storage) preparer: &'a Preparer,
    /// How this process assigns logs to journals; `None` if it uses no journal.
    pub(in crate::cluster::storage) sharding: Option<Sharding>,
    /// The list that receives a warning for each damage found. The last stop then counts as
    /// unclean.
    pub(in crate::cluster::storage) damages: &'a mut Vec<String>,
}

/// The recovered journals that continue, by shard.
pub(in crate::cluster::storage) struct Continued(BTreeMap<usize, Upkeep>);

/// The directories of a journal's logs.
type Directories = BTreeMap<LogId, PathBuf>;

impl Takeover<'_> {
    /// Recovers the journals, and dissolves those that cannot continue.
    pub(in crate::cluster::storage) fn recover_all(&mut self) -> Result<Continued, StorageError> {
        let mut links: BTreeMap<usize, Vec<(PathBuf, Link)>> = BTreeMap::new();
        for (directory, link) in Link::list(self.data_directory)? {
            links.entry(link.shard).or_default().push((directory, link));
        }
        let mut shards = list_shards(self.data_directory)?;
        shards.extend(links.keys());
        // All journals are recovered first, so that a full disk cannot hide the damage of one.
        let mut recovered = Vec::new();
        for shard in shards {
            recovered.extend(self.recover(shard, links.remove(&shard).unwrap_or_default())?);
        }
        let mut kept = BTreeMap::new();
        for (upkeep, directories) in recovered {
            if self.sharding == Some(upkeep.store.lock().catalog.sharding) {
                kept.insert(upkeep.store.shard, upkeep);
            } else {
                self.dissolve(upkeep, &directories)?;
            }
        }
        Ok(Continued(kept))
    }

    /// Returns one journal for each shard, or none if this process uses no journal. In the direct
    /// modes, `direct_block_bytes` is the alignment of writes.
    pub(in crate::cluster::storage) fn begin_all(
        &self,
        Continued(mut kept): Continued,
        direct_block_bytes: Option<usize>,
    ) -> Result<Vec<NewJournal>, StorageError> {
        // Write whole blocks in `fsync` mode too, because a partial overwrite of an uncached page
        // reads it first.
        let block_bytes = direct_block_bytes
            .unwrap_or_else(|| device::overwrite_block_bytes(self.data_directory));
        let Some(sharding) = self.sharding else {
            // The directory stays if it holds anything else.
            let _ = fs::remove_dir(self.data_directory.join(DIRECTORY));
            return Ok(Vec::new());
        };
        let begin = |shard| match kept.remove(&shard) {
            Some(upkeep) => self.begin(upkeep, block_bytes),
            None => self.begin(self.create(shard, sharding)?, block_bytes),
        };
        (0..sharding.shards).map(begin).collect()
    }

    /// Recovers the journal of `shard`, to which the logs `links` refer. Removes it if it has no
    /// log.
    fn recover(
        &mut self,
        shard: usize,
        links: Vec<(PathBuf, Link)>,
    ) -> Result<Option<(Upkeep, Directories)>, StorageError> {
        let files = JournalFiles::new(self.data_directory, shard);
        let loaded = if links.is_empty() { None } else { files.load_checkpoint()? };
        let id = loaded.as_ref().map(|(catalog, _)| catalog.id);
        let (own, lost): (Vec<_>, Vec<_>) =
            links.into_iter().partition(|(_, link)| Some(link.journal) == id);
        for (directory, link) in &lost {
            self.report(format!(
                "{}: the journal of {} is missing or was replaced; acknowledged records that only \
                 it held are lost unless another replica has them",
                files.checkpoints()[0].display(),
                directory.display()
            ))?;
            if own.is_empty() && !files.list()?.is_empty() {
                files.set_aside(link.journal)?;
            }
            Link::remove(directory)?;
        }
        let Some((mut catalog, valid_copy)) = loaded.filter(|_| !own.is_empty()) else {
            if files.directory().parent().is_some_and(Path::exists) {
                files.remove()?;
            }
            return Ok(None);
        };
        settle(&files, &catalog, valid_copy)?;
        let doubtful = doubtful_files(&files, &catalog)?;
        replay(&files, &mut catalog)?;
        if !catalog.is_closed && was_next_durable(&files, &catalog)? {
            self.keep_unreplayed(&files, &mut catalog)?;
        }
        let mut directories = Directories::new();
        for (directory, link) in own {
            catalog.next_log = catalog.next_log.max(LogId(link.log.0 + 1));
            match catalog.logs.contains_key(&link.log) {
                true => _ = directories.insert(link.log, directory),
                // The log had no durable entry yet.
                false => Link::remove(&directory)?,
            }
        }
        catalog.logs.retain(|id, _| directories.contains_key(id));
        self.drop_corrupt(&files, &mut catalog, &directories, &doubtful)?;
        Ok(Some((self.upkeep(shard, files, catalog, valid_copy)?, directories)))
    }

    /// Reports the corrupt group at the catalog's end, and keeps the groups after it from being
    /// overwritten.
    fn keep_unreplayed(
        &mut self,
        files: &JournalFiles,
        catalog: &mut Catalog,
    ) -> Result<(), StorageError> {
        let (end, path) = (catalog.end, files.data(catalog.end.file));
        self.report(format!(
            "{}: group {} was durable and is corrupt; later records are not replayed; the files \
             are kept in {}",
            path.display(),
            end.sequence,
            files.set_aside(catalog.id)?.display()
        ))?;
        // The journal continues in this file, which it now shares with a hard link.
        let length = fs::metadata(&path).map_or(0, |metadata| metadata.len());
        catalog.advance(Mark { position: end.position.max(length), ..end });
        Ok(())
    }

    /// Ends each log before its first batch in the `doubtful` files that is not intact.
    fn drop_corrupt(
        &mut self,
        files: &JournalFiles,
        catalog: &mut Catalog,
        directories: &Directories,
        doubtful: &BTreeSet<u64>,
    ) -> Result<(), StorageError> {
        for (id, log) in &mut catalog.logs {
            let Some((offset, number)) = first_corrupt(files, *id, log, doubtful)? else {
                continue;
            };
            let mut damage = format!(
                "{}: damaged: {} ends at offset {offset} instead of {}",
                files.data(number).display(),
                directories[id].display(),
                log.end()
            );
            if number < catalog.end.file {
                damage +=
                    &format!("; the files are kept in {}", files.set_aside(catalog.id)?.display());
            }
            self.report(damage)?;
            log.truncate(offset);
        }
        Ok(())
    }

    fn report(&mut self, damage: String) -> Result<(), StorageError> {
        self.damages.push(damage);
        self.forget_clean_stop()
    }

    /// Removes the broker's clean shutdown marker, before the logs change that it describes.
    fn forget_clean_stop(&self) -> Result<(), StorageError> {
        let marker = self.data_directory.join(CLEAN_STOP_FILE);
        match marker.exists() {
            true => remove_if_there(&marker).and_then(|()| device::sync_parent(&marker)),
            false => Ok(()),
        }
    }

    /// Moves the logs of a journal into their segments, oldest files first, and removes it.
    fn dissolve(
        &mut self,
        mut upkeep: Upkeep,
        directories: &Directories,
    ) -> Result<(), StorageError> {
        self.forget_clean_stop()?;
        let store = Arc::clone(&upkeep.store);
        let mut homes = Vec::new();
        for (id, directory) in directories {
            match topic_of(directory) {
                Some(topic_id) => homes.push(Home::new(*id, directory, topic_id)),
                None => self.abandon(&store, *id, directory)?,
            }
        }
        let mut numbers: Vec<u64> = store.lock().catalog.files.keys().copied().collect();
        numbers.pop();
        for step in numbers.chunks(MOVED_FILES) {
            // This frees the files of the previous step, and at first the spare ones.
            upkeep.checkpoint()?;
            upkeep.remove_spares(0, true)?;
            for home in &homes {
                let shared = store.lock();
                let extents = shared.catalog.logs[&home.id].extents.iter();
                let last = extents.take_while(|extent| extent.file <= step[step.len() - 1]).last();
                let until = last.map(|extent| extent.offsets.end);
                drop(shared);
                until.map_or(Ok(()), |until| home.copy(&store, until))?;
            }
        }
        for home in homes {
            if let Some(end) = home.detach(&store)? {
                self.report(format!(
                    "{}: damaged: the log ends at offset {end}; the journal's files are kept in {}",
                    directories[&home.id].display(),
                    store.files.set_aside(store.id)?.display()
                ))?;
            }
        }
        store.files.remove()
    }

    /// Unlinks a log whose directory names no topic, so that its batches cannot be copied there.
    fn abandon(&mut self, store: &Store, id: LogId, directory: &Path) -> Result<(), StorageError> {
        if !store.lock().catalog.logs[&id].extents.is_empty() {
            self.report(format!(
                "{}: damaged: it names no topic; the journal's files are kept in {}",
                directory.display(),
                store.files.set_aside(store.id)?.display()
            ))?;
        }
        Link::remove(directory).map(|()| store.forget(id))
    }

    fn create(&self, shard: usize, sharding: Sharding) -> Result<Upkeep, StorageError> {
        let files = JournalFiles::new(self.data_directory, shard);
        make_directory(files.directory())?;
        let catalog = Catalog {
            id: random_id(),
            generation: 0,
            incarnation: 0,
            block_bytes: 1,
            sharding,
            next_log: LogId(0),
            is_closed: false,
            end: Mark::default(),
            files: BTreeMap::new(),
            logs: BTreeMap::new(),
            uncovered_bytes: 0,
        };
        self.upkeep(shard, files, catalog, 1)
    }

    fn upkeep(
        &self,
        shard: usize,
        files: JournalFiles,
        catalog: Catalog,
        valid_copy: usize,
    ) -> Result<Upkeep, StorageError> {
        let shards = catalog.sharding.shards as u64;
        let fitting = space::size_bytes(self.data_directory) / DISK_DIVISOR / shards;
        let fitting = (fitting - fitting % FILE_BYTES_MIN).max(FILE_BYTES_MIN);
        let store = Store::new(shard, files, catalog, *self.config, self.preparer.clone());
        Upkeep::new(store, self.storage.journal_file_bytes.min(fitting), valid_copy)
    }

    /// Begins a new incarnation of a journal at its recovered end.
    fn begin(&self, mut upkeep: Upkeep, block_bytes: usize) -> Result<NewJournal, StorageError> {
        let mut shared = upkeep.store.lock();
        let (catalog, incarnation) = (&mut shared.catalog, random_id());
        let position = device::align_up(catalog.end.position, block_bytes);
        let end = Mark { sequence: 0, file: catalog.end.file, position };
        (catalog.incarnation, catalog.block_bytes) = (incarnation, block_bytes);
        (catalog.end, catalog.is_closed) = (end, false);
        catalog.files.insert(end.file, DataFile { data_bytes: position, check: None });
        drop(shared);
        let file = upkeep.open(end.file, position)?;
        upkeep.checkpoint()?;
        let group_commit = self.storage.group_commit;
        Ok(NewJournal { upkeep, file, end, incarnation, block_bytes, group_commit })
    }
}

/// Makes durable what a killed process may have left only in the page cache, before anything relies
/// on it, and removes that process's temporary files.
fn settle(files: &JournalFiles, catalog: &Catalog, valid_copy: usize) -> Result<(), StorageError> {
    let path = &files.checkpoints()[valid_copy];
    let synced = File::open(path).and_then(|file| device::sync_data(&file));
    synced.map_err(StorageError::io("sync the journal", path))?;
    make_directory(files.directory())?;
    device::sync_parent(files.directory())?;
    for name in
        list_names(files.directory())?.iter().filter(|name| name.ends_with(TEMPORARY_SUFFIX))
    {
        remove_if_there(&files.directory().join(name))?;
    }
    for number in files.list()?.into_iter().filter(|number| *number >= catalog.end.file) {
        files.sync(number)?;
        // Pages whose write-back failed remain as clean, so the replay must read the device.
        files.open(number)?.iter().for_each(device::drop_clean_pages);
    }
    Ok(())
}

fn random_id() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}
