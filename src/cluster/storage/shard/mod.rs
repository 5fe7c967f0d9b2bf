//! The storage of one shard (a broker's event-loop thread). Appends are queued in each log, and
//! their writes are started here.
//!
//! After each batch of events the shard calls [`ShardStorage::start_writes`] for every log it has
//! changed, then [`ShardStorage::commit`], and repeats both for the logs that `commit` names.

mod checkpoints;
mod deletions;
mod file_system;
mod startup;

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};

use self::checkpoints::{Checkpoints, LOGS_PER_SHARED_SYNC, Progress, Step};
use self::deletions::{Deletion, Deletions};
use self::file_system::FileSystemSyncs;
use self::startup::{Started, Startup};
use super::background::queue::{Notifier, lock};
use super::disk::allocation::SegmentSpec;
use super::disk::device;
use super::format::trailer::Key;
use super::journal::{Change, Entry, Journal};
use super::memory::aligned::Pool;
use super::memory::tail::SPLICED_BYTES_MIN;
use super::open::{LogOptions, segment_spec};
use super::{PartitionLog, Preparer, Recovery, StorageError, validate};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::types::{
    BrokerId, DurabilityMode, MonotonicTime, Offset, PartitionId, Preparation, TopicPartition,
    WriteBack,
};
use crate::runtime::engine::write_back_pace::WriteBackPace;
use crate::runtime::engine::{FrameBuffer, Io, OperationId};

/// The bytes that fallocate reserves for a log's first records.
const FIRST_ALLOCATION_BYTES: u64 = 1 << 20;

/// The time without a new entry after which a journal is checkpointed, so that the logs' own
/// segment files hold all its records.
const IDLE: Duration = Duration::from_millis(500);

/// The parameters for opening a broker's storage.
pub(crate) struct StorageOptions<'a> {
    pub(crate) broker: BrokerId,
    pub(crate) data_directory: &'a Path,
    /// The broker's default log configuration. Logs with another durability mode do not use the
    /// journal.
    pub(crate) log: &'a LogConfig,
    pub(crate) storage: &'a StorageConfig,
    pub(crate) shards: usize,
    /// The bytes of memory for recent batches that each shard prefaults before it serves.
    pub(crate) pool_bytes: usize,
    pub(crate) preparer: &'a Preparer,
}

impl StorageOptions<'_> {
    /// Replays the journals, and returns each shard's storage with a warning for each damage found.
    /// The call blocks.
    ///
    /// On a full disk the start is left incomplete. [`ShardStorage::open_log`] then tries again,
    /// and fails while the disk stays full.
    pub(crate) fn open(&self) -> Result<(Vec<ShardStorage>, Vec<String>), StorageError> {
        let startup = Arc::new(Mutex::new(Startup::begin(self)?));
        let shard = |index: usize| {
            let (notify, notified) = unbounded();
            let mut shard = ShardStorage {
                broker: self.broker,
                config: self.storage.clone(),
                mode: self.log.durability,
                startup: Some((Arc::clone(&startup), index)),
                started: Started::default(),
                preparer: self.preparer.clone(),
                pool: Arc::new(Pool::new(self.pool_bytes)),
                notify,
                notified,
                journal: None,
                shared_syncs: None,
                awaiting: VecDeque::new(),
                checkpoints: Checkpoints::default(),
                deletions: None,
                idle_at: None,
                failure: None,
            };
            shard.take_started();
            shard
        };
        let shards = (0..self.shards).map(shard).collect();
        let warnings = lock(&startup).take_warnings();
        Ok((shards, warnings))
    }
}

#[derive(Debug)]
pub(crate) struct ShardStorage {
    broker: BrokerId,
    config: StorageConfig,
    mode: DurabilityMode,
    /// The shared start-up state and this shard's index, until the start is complete.
    startup: Option<(Arc<Mutex<Startup>>, usize)>,
    /// What the start-up prepared for this shard. Its files become `journal` and `shared_syncs`
    /// only when the first log is opened, since they need the event loop.
    started: Started,
    preparer: Preparer,
    pool: Arc<Pool>,
    /// The channel on which background threads name the logs that have finished tasks.
    notify: Sender<TopicPartition>,
    notified: Receiver<TopicPartition>,
    journal: Option<Journal>,
    shared_syncs: Option<FileSystemSyncs>,
    /// The logs that wait for a journal write to become durable, each with that write's sequence
    /// number, in ascending order.
    awaiting: VecDeque<(u64, TopicPartition)>,
    checkpoints: Checkpoints,
    /// The background deletions; `None` until the first log is deleted.
    deletions: Option<Deletions>,
    /// The time at which the journal will have had no new entry for `IDLE`, and is checkpointed;
    /// `None` if that time has passed.
    idle_at: Option<MonotonicTime>,
    /// The first error of a journal completion, which the next `commit` returns.
    failure: Option<StorageError>,
}

impl ShardStorage {
    fn take_started(&mut self) {
        let started = self.startup.as_ref().and_then(|(startup, index)| lock(startup).take(*index));
        if let Some(started) = started {
            (self.startup, self.started) = (None, started);
        }
    }

    pub(crate) fn preparer(&self) -> &Preparer {
        &self.preparer
    }

    /// Returns a function that leases pool memory to receive a frame into, so that logs can keep
    /// its batches without a copy. That function takes the byte range of the frame's first records
    /// and the length to lease, and returns `None` if the records are too short or the pool has no
    /// room.
    pub(crate) fn frame_memory(
        &self,
    ) -> impl Fn(Range<usize>, usize) -> Option<Box<dyn FrameBuffer>> + use<> {
        let pool = Arc::clone(&self.pool);
        move |records, length| {
            if records.len() < SPLICED_BYTES_MIN {
                return None;
            }
            Some(Box::new(pool.lease(length, records.start)?))
        }
    }

    /// Returns whether a full disk has kept the start-up from completing. Logs may then lack
    /// records that a journal holds.
    pub(crate) fn awaits_space(&self) -> bool {
        self.startup.is_some()
    }

    /// Completes a start-up that a full disk delayed, and pushes a warning for each damage found.
    /// The call blocks.
    pub(crate) fn finish_start(
        &mut self,
        now: MonotonicTime,
        warnings: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        if let Some((startup, _)) = &self.startup {
            let mut startup = lock(startup);
            let retried = startup.retry(now);
            warnings.extend(startup.take_warnings());
            retried?;
        }
        self.take_started();
        Ok(())
    }

    /// Records that an unopened log is about to be removed, so that a delayed replay does not
    /// recreate it.
    pub(crate) fn forget_log(&mut self, id: TopicPartition) {
        if let Some((startup, _)) = &self.startup {
            lock(startup).forget_log(id);
        }
    }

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
        self.finish_start(io.now(), &mut Vec::new())?;
        if let Some(journal) = self.started.journal.take() {
            self.journal = Some(journal.start(&self.preparer, io));
        }
        if let Some(file_system) = self.started.file_system.take() {
            self.shared_syncs = Some(file_system.start(&self.preparer, io.waker()));
            self.checkpoints.logs_per_shared_sync = Some(LOGS_PER_SHARED_SYNC);
        }
        let spec = self.segment_spec(id.partition, directory, config)?;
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
        if let Some(deletions) =
            self.deletions.as_mut().filter(|deletions| deletions.contains(directory))
        {
            let mut log = options.without_files();
            log.writes.set_group_commit(self.config.group_commit);
            log.segments.background.awaits_directory = true;
            if deletions.await_directory(directory, id) {
                // Journal the deletion of the old log in this directory again: a checkpoint may
                // have dropped that entry, and the new log's entries must not be replayed into the
                // old log.
                self.journal_deletion(&log)?;
                log.segments.background.wake();
            }
            return Ok((log, Recovery::of_nothing()));
        }
        let (mut log, recovery) = options.open()?;
        log.writes.set_group_commit(self.config.group_commit);
        if log.has_files() && log.journaled.is_none() {
            // Open the segment now, when reaching the open-file limit leaves only this partition
            // unserved. Reaching it at a write would end the broker.
            log.segments.active_mut().open(io, spec.direct)?;
        }
        Ok((log, recovery))
    }

    fn segment_spec(
        &mut self,
        partition: PartitionId,
        directory: &Path,
        config: &LogConfig,
    ) -> Result<SegmentSpec, StorageError> {
        let mode = config.durability;
        let preparation = self.config.segment_preparation(mode);
        let recycles = preparation == Preparation::Recycle;
        let parent = directory.parent().unwrap_or(directory);
        let block_bytes = match self.started.direct_block_bytes {
            _ if !mode.is_direct() && recycles => device::overwrite_block_bytes(parent),
            _ if !mode.is_direct() => 1,
            Some(known) => known,
            None => {
                let checked = device::block_bytes(parent, mode)?;
                *self.started.direct_block_bytes.insert(checked)
            }
        };
        let is_paced =
            mode == DurabilityMode::PageCache && self.config.write_back == WriteBack::Paced;
        Ok(SegmentSpec {
            allocation_bytes_min: FIRST_ALLOCATION_BYTES,
            defers_syncs: mode == DurabilityMode::Direct,
            syncs_prepared_name: !matches!(
                mode,
                DurabilityMode::PageCache | DurabilityMode::Direct
            ),
            write_back_pace: is_paced.then(|| {
                WriteBackPace::of_replica(partition.0.unsigned_abs(), self.broker.0.unsigned_abs())
            }),
            trailer_key: recycles.then(Key::random),
            ..segment_spec(config, preparation, block_bytes)
        })
    }

    /// Queues the new appends of `log` for writing, and applies its finished operations. Returns
    /// its durable offset if that has advanced.
    #[inline]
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
            log.segments.background.awaits_directory = self
                .deletions
                .as_ref()
                .is_some_and(|deletions| deletions.contains(log.directory()));
        }
        let Some(journal) = self.journal.as_mut().filter(|_| log.journaled.is_some()) else {
            return log.start_writes(io, next_operation);
        };
        log.health.check()?;
        log.poll_background()?;
        journal.raise_depth(log.writes.groups_max);
        let before = log.durable_offset();
        if let Some(sequence) = log.append_to_journal(journal)? {
            debug_assert!(self.awaiting.back().is_none_or(|(last, _)| *last <= sequence));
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

    /// Submits the journal's writes, and advances checkpoints and deletions. Pushes the logs that
    /// need another `start_writes` to `ready`.
    #[inline]
    pub(crate) fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        self.failure.take().map_or(Ok(()), Err)?;
        if !self.notified.is_empty() {
            ready.extend(self.notified.try_iter());
        }
        let Some(journal) = &mut self.journal else {
            return self.deletions.as_mut().map_or(Ok(()), |deletions| deletions.advance(0, ready));
        };
        journal.submit(io)?;
        let (now, durable) = (io.now(), journal.durable());
        self.idle_at = match self.awaiting.is_empty() {
            true => self.idle_at.filter(|at| *at > now),
            false => Some(now.plus(IDLE)),
        };
        let done = self.awaiting.partition_point(|(sequence, _)| *sequence < durable.sequence);
        ready.extend(self.awaiting.drain(..done).map(|(_, id)| id));
        self.deletions
            .as_mut()
            .map_or(Ok(()), |deletions| deletions.advance(durable.sequence, ready))?;
        let progress = Progress {
            stored: journal.checkpoint(),
            durable,
            usage: if self.idle_at.is_some() { journal.usage() } else { 1.0 },
            is_deleting: self.deletions.as_ref().is_some_and(Deletions::has_urgent),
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

    /// Makes checkpoints sync the whole file system once for every `logs` logs, so that tests with
    /// few logs reach that path.
    #[cfg(test)]
    pub(super) fn share_syncs_among(&mut self, logs: usize) {
        self.checkpoints.logs_per_shared_sync = self.shared_syncs.as_ref().map(|_| logs);
    }

    /// Returns the time at which [`ShardStorage::commit`] must be called even if no event arrives.
    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.idle_at
    }

    /// Returns whether a completion is for [`ShardStorage::written`] and not for a log.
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

    /// Deletes `log` in the background. From now on it only accepts the completions of its writes,
    /// and a new log may be opened in its directory at once.
    pub(crate) fn delete_log(
        &mut self,
        id: TopicPartition,
        log: &mut PartitionLog,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        log.segments.close(io);
        log.segments.background.forget_held();
        log.is_deleted = true;
        log.writes.waiter.end();
        if !log.has_files() {
            return Ok(());
        }
        let sequence = self.journal_deletion(log)?;
        // The deletion is urgent if the journal has entries that the log's files lack: the files
        // must then be gone before a checkpoint drops those entries.
        let is_urgent = self.checkpoints.deleted(id);
        let (directory, background) = (log.directory().to_path_buf(), &log.segments.background);
        let deletion = Deletion { directory, queue: Arc::clone(&background.queue), sequence };
        let first = || Deletions::new(&self.preparer, io.waker());
        self.deletions.get_or_insert_with(first).push(deletion, is_urgent);
        background.wake();
        Ok(())
    }

    /// Journals the deletion of `log`, so that a replay removes its directory. Returns the sequence
    /// number of the journal write that carries the entry, or `None` if the log uses no journal.
    fn journal_deletion(&mut self, log: &PartitionLog) -> Result<Option<u64>, StorageError> {
        let (Some(journal), Some(journaled)) = (&mut self.journal, &log.journaled) else {
            return Ok(None);
        };
        let (topic_id, name) = (log.topic_id, journaled.name.as_str());
        journal.append(&Entry { topic_id, name, change: Change::Delete, batch: &[] }).map(Some)
    }

    /// Finishes the deletions and closes the journal. The call blocks. Every log must have been
    /// closed without an error.
    pub(crate) fn close(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.idle_at = None;
        self.deletions.as_mut().map_or(Ok(()), Deletions::finish)?;
        self.started.journal.take().map_or(Ok(()), |unused| unused.close())?;
        self.journal.take().map_or(Ok(()), |journal| journal.close(io))
    }
}
