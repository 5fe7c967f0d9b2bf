//! The steps before a broker's first log is opened: checking O_DIRECT, and taking over the
//! previous process's journals.
//!
//! Each step writes to disk. On a full disk the broker starts without them and serves no log,
//! because only the controllers know which topics were deleted and can free space. The first shard
//! that opens a log tries again.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use super::StorageOptions;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::journal::NewJournal;
use crate::cluster::storage::journal::catalog::Sharding;
use crate::cluster::storage::journal::startup::Takeover;
use crate::cluster::storage::ring::location::Location;
use crate::cluster::storage::ring::replay::Replay;
use crate::cluster::storage::{Journals, Preparer, StorageError, delete, error};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::types::{LogLayout, MonotonicTime, TopicPartition};

/// The shortest pause between two attempts to complete a start-up on a full disk, unless a log was
/// deleted meanwhile. Without it, a shard would try again for each of thousands of logs.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the storage's start-up has prepared for one shard (a broker's event-loop thread), such as
/// its journal.
#[derive(Debug, Default)]
pub(super) struct Started {
    pub(super) direct_block_bytes: Option<usize>,
    pub(super) journal: Option<NewJournal>,
}

/// The state of the start-up, which all shards share.
#[derive(Debug)]
pub(super) struct Startup {
    data_directory: PathBuf,
    log: LogConfig,
    storage: StorageConfig,
    shards: usize,
    preparer: Preparer,
    pub(super) journals: Journals,
    /// Whether a damaged journal has lost records.
    pub(super) has_lost_records: bool,
    /// The result for each shard; `None` until an attempt has succeeded.
    started: Option<Vec<Started>>,
    retry_at: Option<MonotonicTime>,
    /// The logs that were deleted while a full disk delayed the start-up. Their entries in an
    /// earlier release's ring are not replayed.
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
            journals: Journals::default(),
            has_lost_records: false,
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
        location.retire(&mut self.warnings)?;
        let is_journaled = self.storage.layout.under(mode) == LogLayout::Journal;
        let sharding =
            Sharding { shards: self.shards, stripe_brokers: self.storage.stripe_brokers };
        let (sharding, storage) = (is_journaled.then_some(sharding), &self.storage);
        let damages = &mut Vec::new();
        let mut takeover =
            Takeover { data_directory, config, storage, preparer, sharding, damages };
        let recovered = takeover.recover_all();
        let journals = recovered.and_then(|recovered| {
            let direct_block_bytes = checked.or_else(|_| {
                reserve::with_space(data_directory, StorageError::is_disk_full, check_direct)
            })?;
            Ok((takeover.begin_all(recovered, direct_block_bytes)?, direct_block_bytes))
        });
        self.has_lost_records |= !damages.is_empty();
        self.warnings.append(damages);
        let (journals, direct_block_bytes) = journals?;
        self.journals.set(&journals);
        let mut journals = journals.into_iter();
        let shard = |_| Started { direct_block_bytes, journal: journals.next() };
        Ok((0..self.shards).map(shard).collect())
    }
}
