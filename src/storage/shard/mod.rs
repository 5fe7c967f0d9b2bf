//! The storage that a shard owns: appends are queued per log and committed here.
//!
//! After each batch of events the shard calls [`ShardStorage::start_writes`] for every log it has
//! changed, then [`ShardStorage::commit`], and repeats both for the logs that `commit` names.

mod checkpoints;
mod deletions;
mod file_system;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};

use self::checkpoints::{Checkpoints, LOGS_PER_SHARED_SYNC, Progress, Step};
use self::deletions::Deletions;
use self::file_system::{FileSystem, FileSystemSyncs};
use super::aligned::Pool;
use super::allocation::SegmentSpec;
use super::journal::{Change, Entry, Journal, NewJournal, location, replay};
use super::open::{LogOptions, segment_spec};
use super::queue::Notifier;
use super::{PartitionLog, Preparer, Recovery, StorageError, delete, device, validate};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::engine::{Io, OperationId};
use crate::types::{DurabilityMode, LogLayout, MonotonicTime, Offset, Preparation, TopicPartition};

/// What fallocate reserves for a log's first records.
const FIRST_ALLOCATION_BYTES: u64 = 1 << 20;

/// A journal without a new entry for this long is checkpointed, so that the segments are complete.
const IDLE: Duration = Duration::from_millis(500);

/// What a broker's storage is opened with.
pub(crate) struct StorageOptions<'a> {
    pub(crate) data_directory: &'a Path,
    /// Logs of another durability mode do not use the journal.
    pub(crate) log: &'a LogConfig,
    pub(crate) storage: &'a StorageConfig,
    pub(crate) shards: usize,
    /// Memory for recent batches that each shard touches before it serves.
    pub(crate) pool_bytes: usize,
    pub(crate) preparer: &'a Preparer,
}

impl StorageOptions<'_> {
    /// Replays the journals and gives each shard's storage, with a line for each damage found.
    /// Blocks.
    pub(crate) fn open(&self) -> Result<(Vec<ShardStorage>, Vec<String>), StorageError> {
        let StorageOptions { data_directory, log, storage, shards, preparer, .. } = *self;
        let mode = log.durability;
        let direct_block_bytes =
            mode.is_direct().then(|| device::block_bytes(data_directory, mode)).transpose()?;
        delete::remove_leftovers(data_directory)?;
        let damages = replay::replay_all(data_directory, log, preparer)?;
        let count = if storage.layout.under(mode) == LogLayout::Journal { shards } else { 0 };
        let paths = location::assign(data_directory, storage.journal_directory.as_deref(), count)?;
        let shard = |index: usize| {
            let create =
                |path: &std::path::PathBuf| NewJournal::create(path, storage.journal_bytes, log);
            let (notify, notified) = unbounded();
            Ok(ShardStorage {
                config: storage.clone(),
                mode,
                direct_block_bytes,
                preparer: preparer.clone(),
                pool: Arc::new(Pool::new(self.pool_bytes)),
                notify,
                notified,
                new_journal: paths.get(index).map(create).transpose()?,
                journal: None,
                file_system: if count > 0 { FileSystem::open(data_directory)? } else { None },
                shared_syncs: None,
                awaiting: VecDeque::new(),
                checkpoints: Checkpoints::default(),
                deletions: Deletions::default(),
                idle_at: None,
                failure: None,
            })
        };
        Ok(((0..shards).map(shard).collect::<Result<_, StorageError>>()?, damages))
    }
}

#[derive(Debug)]
pub(crate) struct ShardStorage {
    config: StorageConfig,
    mode: DurabilityMode,
    direct_block_bytes: Option<usize>,
    preparer: Preparer,
    pool: Arc<Pool>,
    /// Logs with finished background tasks.
    notify: Sender<TopicPartition>,
    notified: Receiver<TopicPartition>,
    /// Becomes `journal` with the first log, when the event loop is known.
    new_journal: Option<NewJournal>,
    journal: Option<Journal>,
    /// Becomes `shared_syncs` likewise.
    file_system: Option<FileSystem>,
    shared_syncs: Option<FileSystemSyncs>,
    /// Logs that wait for a journal group, in the order of the groups.
    awaiting: VecDeque<(u64, TopicPartition)>,
    checkpoints: Checkpoints,
    deletions: Deletions,
    /// When the journal counts as idle; `None` if it does.
    idle_at: Option<MonotonicTime>,
    /// Of a completion; reported by the next commit.
    failure: Option<StorageError>,
}

impl ShardStorage {
    /// Opens the log of `id`. Blocks only to recover an existing directory, or to zero-fill a first
    /// segment.
    pub(crate) fn open_log(
        &mut self,
        id: TopicPartition,
        directory: &Path,
        config: &LogConfig,
        io: &mut dyn Io,
    ) -> Result<(PartitionLog, Recovery), StorageError> {
        validate(config)?;
        if let Some(journal) = self.new_journal.take() {
            self.journal = Some(journal.start(&self.preparer, io));
        }
        if let Some(file_system) = self.file_system.take() {
            self.shared_syncs = Some(file_system.start(&self.preparer, io.waker()));
            self.checkpoints.logs_per_shared_sync = Some(LOGS_PER_SHARED_SYNC);
        }
        let spec = self.segment_spec(directory, config)?;
        let options = LogOptions {
            directory,
            topic_id: id.topic,
            config,
            spec,
            preparer: &self.preparer,
            notifier: Some(Notifier { log: Some((id, self.notify.clone())), waker: io.waker() }),
            pool: Some(Arc::clone(&self.pool)),
            is_journaled: self.journal.is_some() && config.durability == self.mode,
        };
        if self.deletions.contains(directory) {
            self.deletions.await_directory(directory, id);
            let mut log = options.without_files();
            log.segments.background.awaits_directory = true;
            return Ok((log, Recovery::of_nothing()));
        }
        let (mut log, recovery) = options.open()?;
        if log.has_files() && log.journaled.is_none() {
            // Here the limit on open files costs one partition; at a write it would end the broker.
            log.segments.active_mut().open(io, spec.direct)?;
        }
        Ok((log, recovery))
    }

    fn segment_spec(
        &mut self,
        directory: &Path,
        config: &LogConfig,
    ) -> Result<SegmentSpec, StorageError> {
        let mode = config.durability;
        let block_bytes = match self.direct_block_bytes {
            _ if !mode.is_direct() => 1,
            Some(known) => known,
            None => {
                let checked = device::block_bytes(directory.parent().unwrap_or(directory), mode)?;
                *self.direct_block_bytes.insert(checked)
            }
        };
        let spec = segment_spec(config, self.config.segment_preparation(mode), block_bytes);
        Ok(SegmentSpec {
            allocation_bytes_min: FIRST_ALLOCATION_BYTES,
            defers_syncs: mode == DurabilityMode::Direct,
            recycles: spec.preparation == Preparation::Recycle,
            ..spec
        })
    }

    /// Queues what `log` has appended, and takes in what has finished for it. Gives its new durable
    /// offset if that moved.
    pub(crate) fn start_writes(
        &mut self,
        id: TopicPartition,
        log: &mut PartitionLog,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        if log.is_deleted {
            return Ok(None);
        }
        if log.segments.background.awaits_directory {
            log.segments.background.awaits_directory = self.deletions.contains(log.directory());
        }
        let Some(journal) = self.journal.as_mut().filter(|_| log.journaled.is_some()) else {
            return log.start_writes(io, next_operation);
        };
        log.health.check()?;
        log.poll_background()?;
        let before = log.durable_offset();
        if let Some(sequence) = log.append_to_journal(journal)? {
            self.awaiting.push_back((sequence, id));
            self.checkpoints.journaled(id, sequence);
        }
        log.follow_journal(journal.durable().sequence);
        let is_syncing = log.journaled.as_ref().is_some_and(|log| log.is_syncing);
        if self.checkpoints.wants_sync(id, is_syncing) {
            let shared = self.checkpoints.sharing().and(self.shared_syncs.as_ref());
            log.sync_for_checkpoint(shared.map(|syncs| syncs.device));
        }
        Ok(Some(log.durable_offset()).filter(|durable| *durable > before))
    }

    /// Writes the journal, and pushes the logs that have news to `ready`.
    pub(crate) fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        self.failure.take().map_or(Ok(()), Err)?;
        ready.extend(self.notified.try_iter());
        let Some(journal) = &mut self.journal else { return self.deletions.advance(0, ready) };
        journal.submit(io)?;
        let (now, durable) = (io.now(), journal.durable());
        self.idle_at = match self.awaiting.is_empty() {
            true => self.idle_at.filter(|at| *at > now),
            false => Some(now.plus(IDLE)),
        };
        let done = self.awaiting.partition_point(|(sequence, _)| *sequence < durable.sequence);
        ready.extend(self.awaiting.drain(..done).map(|(_, id)| id));
        self.deletions.advance(durable.sequence, ready)?;
        let progress = Progress {
            stored: journal.checkpoint(),
            durable,
            usage: if self.idle_at.is_some() { journal.usage() } else { 1.0 },
            is_deleting: self.deletions.is_busy(),
            is_syncing_file_system: self
                .shared_syncs
                .as_mut()
                .map_or(Ok(false), FileSystemSyncs::poll)?,
        };
        match self.checkpoints.advance(progress, ready) {
            Some(Step::Store(mark)) => journal.store_checkpoint(mark),
            Some(Step::SyncFileSystem) => {
                self.shared_syncs.iter_mut().for_each(FileSystemSyncs::begin)
            }
            None => {}
        }
        Ok(())
    }

    /// Lets tests with few logs share syncs.
    #[cfg(test)]
    pub(super) fn share_syncs_among(&mut self, logs: usize) {
        self.checkpoints.logs_per_shared_sync = self.shared_syncs.as_ref().map(|_| logs);
    }

    /// When [`ShardStorage::commit`] is wanted without any event.
    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.idle_at
    }

    /// Whether a completion is for [`ShardStorage::written`] and not for a log.
    pub(crate) fn owns(operation: OperationId) -> bool {
        Journal::owns(operation)
    }

    pub(crate) fn written(&mut self, operation: OperationId, result: io::Result<()>) {
        if let Some(journal) = &mut self.journal
            && let Err(error) = journal.written(operation, result)
        {
            self.failure.get_or_insert(error);
        }
    }

    /// Deletes `log` in the background. It only takes the completions of its writes from now on, and
    /// a new log may be opened in its directory at once.
    pub(crate) fn delete_log(
        &mut self,
        id: TopicPartition,
        log: &mut PartitionLog,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        log.segments.close(io);
        log.segments.background.forget_held();
        log.is_deleted = true;
        if !log.has_files() {
            return Ok(());
        }
        let mut sequence = None;
        if let (Some(journal), Some(journaled)) = (&mut self.journal, &log.journaled) {
            let (topic_id, name) = (id.topic, journaled.name.as_str());
            let entry = Entry { topic_id, name, change: Change::Delete, batch: &[] };
            sequence = Some(journal.append(&entry)?);
            self.checkpoints.deleted(id);
        }
        self.deletions.push(log.directory(), Arc::clone(&log.segments.background.queue), sequence);
        log.segments.background.wake();
        Ok(())
    }

    /// Finishes deletions and empties the journal. Blocks. Every log must have been closed without
    /// an error.
    pub(crate) fn close(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.idle_at = None;
        self.deletions.finish()?;
        self.journal.take().map_or(Ok(()), |journal| journal.close(io))
    }
}
