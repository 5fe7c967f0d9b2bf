//! The steps before a broker's first log is opened: checking O_DIRECT, replaying the previous
//! process's journals, and creating new ones.
//!
//! Each step writes to disk. On a full disk the broker starts without them and serves no log,
//! because only the controllers know which topics were deleted and can free space. The first shard
//! that opens a log tries again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::StorageOptions;
use super::file_system::FileSystem;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::journal::NewJournal;
use crate::cluster::storage::journal::location::Location;
use crate::cluster::storage::journal::replay::Replay;
use crate::cluster::storage::{Preparer, StorageError, delete, error};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::types::{LogLayout, MonotonicTime, TopicPartition};

/// The shortest pause between two attempts to complete a start-up on a full disk, unless a log was
/// deleted meanwhile. Without it, a shard would try again for each of thousands of logs.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the storage's start-up has prepared for one shard (a broker's event-loop thread), such as
/// its journal file.
#[derive(Debug, Default)]
pub(super) struct Started {
    pub(super) direct_block_bytes: Option<usize>,
    pub(super) journal: Option<NewJournal>,
    pub(super) file_system: Option<FileSystem>,
}

/// The state of the start-up, which all shards share.
#[derive(Debug)]
pub(super) struct Startup {
    data_directory: PathBuf,
    log: LogConfig,
    storage: StorageConfig,
    shards: usize,
    preparer: Preparer,
    /// The result for each shard; `None` until an attempt has succeeded.
    started: Option<Vec<Started>>,
    retry_at: Option<MonotonicTime>,
    /// The logs that were deleted while a full disk delayed the start-up. Their journal entries are
    /// not replayed.
    deleted: BTreeSet<TopicPartition>,
    /// The warnings that were already returned, so that a later attempt does not repeat them.
    reported: BTreeSet<String>,
    warnings: Vec<String>,
}

impl Startup {
    /// Makes the first attempt to replay the old journals and create the new ones. A full disk is
    /// only a warning, and the attempt is repeated later.
    pub(super) fn begin(options: &StorageOptions<'_>) -> Result<Startup, StorageError> {
        let mut startup = Startup {
            data_directory: options.data_directory.to_path_buf(),
            log: *options.log,
            storage: options.storage.clone(),
            shards: options.shards,
            preparer: options.preparer.clone(),
            started: None,
            retry_at: None,
            deleted: BTreeSet::new(),
            reported: BTreeSet::new(),
            warnings: Vec::new(),
        };
        delete::remove_leftovers(options.data_directory)?;
        startup.location()?.remove_temporary_files()?;
        match startup.attempt() {
            Ok(started) => startup.started = Some(started),
            Err(full) if full.is_disk_full() => startup.warnings.push(format!(
                "{}; trying again once the logs of deleted topics are removed",
                error::chain(&full)
            )),
            Err(error) => return Err(error),
        }
        Ok(startup)
    }

    /// Takes the result for `shard`, once an attempt has succeeded.
    pub(super) fn take(&mut self, shard: usize) -> Option<Started> {
        self.started.as_mut()?.get_mut(shard).map(std::mem::take)
    }

    /// Tries again to replay and create the journals, unless that has succeeded. Within
    /// `RETRY_PAUSE` of the last retry, it fails at once as on a full disk.
    pub(super) fn retry(&mut self, now: MonotonicTime) -> Result<(), StorageError> {
        if self.started.is_some() {
            return Ok(());
        }
        if self.retry_at.is_some_and(|at| now < at) {
            return Err(StorageError::io("open the logs", &self.data_directory)(space::no_space()));
        }
        self.retry_at = Some(now.plus(RETRY_PAUSE));
        self.started = Some(self.attempt()?);
        Ok(())
    }

    pub(super) fn forget_log(&mut self, id: TopicPartition) {
        self.deleted.insert(id);
        self.retry_at = None;
    }

    pub(super) fn take_warnings(&mut self) -> Vec<String> {
        self.warnings.drain(..).filter(|warning| self.reported.insert(warning.clone())).collect()
    }

    fn location(&self) -> Result<Location, StorageError> {
        Location::find(&self.data_directory, self.storage.journal_directory.as_deref())
    }

    fn attempt(&mut self) -> Result<Vec<Started>, StorageError> {
        let (location, mode) = (self.location()?, self.log.durability);
        let data_directory = self.data_directory.as_path();
        let check_direct =
            || mode.is_direct().then(|| device::block_bytes(data_directory, mode)).transpose();
        // If O_DIRECT is needed but unavailable, fail before anything is changed. If the check only
        // failed on a full disk, continue, since the next steps may free space.
        let checked = match check_direct() {
            Err(error) if !error.is_disk_full() => return Err(error),
            checked => checked,
        };
        let (config, preparer, warnings) = (&self.log, &self.preparer, &mut self.warnings);
        Replay { data_directory, config, preparer, warnings }.run(&location, &self.deleted)?;
        let is_journaled = self.storage.layout.under(mode) == LogLayout::Journal;
        let count = if is_journaled { self.shards } else { 0 };
        let paths = location.assign(count, &mut self.warnings)?;
        let direct_block_bytes = checked.or_else(|_| {
            reserve::with_space(data_directory, StorageError::is_disk_full, check_direct)
        })?;
        let shard = |index: usize| {
            let journal = paths.get(index).map(|path| self.create_journal(path)).transpose()?;
            let file_system = if is_journaled { FileSystem::open(data_directory)? } else { None };
            Ok(Started { direct_block_bytes, journal, file_system })
        };
        (0..self.shards).map(shard).collect()
    }

    /// Creates the journal at `path`. If the journals would not fit even with every log deleted,
    /// that is reported as a configuration error and not as a full disk.
    fn create_journal(&self, path: &Path) -> Result<NewJournal, StorageError> {
        let (bytes, shards) = (self.storage.journal_bytes, self.shards);
        let created = NewJournal::create(path, &self.data_directory, &self.storage, &self.log);
        let directory = path.parent().unwrap_or(path);
        if created.as_ref().is_err_and(StorageError::is_disk_full)
            && let Some(attainable) = space::attainable_bytes(directory, &self.data_directory)
            && attainable / (shards as u64) < bytes
        {
            let location = self.location()?;
            location.remove_markers()?;
            location.assign(0, &mut Vec::new())?;
            return Err(StorageError::Config(format!(
                "journal_bytes = {bytes} with shards = {shards}: the disk of {} has space for {} \
                 bytes per shard; lower journal_bytes, or set journal_directory to a larger disk",
                directory.display(),
                attainable / shards as u64
            )));
        }
        created
    }
}
