//! The storage of one shard (a broker's event-loop thread). Appends are queued in each log, and
//! their writes are started here.
//!
//! After each batch of events the shard calls [`ShardStorage::start_writes`] for every log it has
//! changed, then [`ShardStorage::commit`], and repeats both for the logs that `commit` names.

mod deletions;
mod startup;

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use crossbeam::channel::{Receiver, Sender, unbounded};

use self::deletions::{Deletion, Deletions};
use self::startup::{Started, Startup};
use super::background::queue::{Notifier, lock};
use super::disk::allocation::SegmentSpec;
use super::disk::device;
use super::format::trailer::Key;
use super::journal::Journal;
use super::journal::link::Link;
use super::memory::aligned::Pool;
use super::memory::tail::SPLICED_BYTES_MIN;
use super::open::{LogOptions, segment_spec};
use super::{FinishedRead, Journals, PartitionLog, Preparer, Recovery, StorageError, validate};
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
    /// Recovers the journals, and returns each shard's storage with a warning for each damage
    /// found. The call blocks.
    ///
    /// On a full disk the start is left incomplete. [`ShardStorage::open_log`] then tries again,
    /// and fails while the disk stays full.
    pub(crate) fn open(&self) -> Result<(Vec<ShardStorage>, Vec<String>), StorageError> {
        let startup = Arc::new(Mutex::new(Startup::begin(self)?));
        let journals = lock(&startup).journals.clone();
        let has_lost_records = lock(&startup).has_lost_records;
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
                journals: journals.clone(),
                has_lost_records,
                awaiting: VecDeque::new(),
                deletions: None,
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
    /// What the start-up prepared for this shard. Its journal becomes `journal` on the event loop.
    started: Started,
    preparer: Preparer,
    pool: Arc<Pool>,
    /// The channel on which background threads name the logs that have finished tasks.
    notify: Sender<TopicPartition>,
    notified: Receiver<TopicPartition>,
    journal: Option<Journal>,
    pub(crate) journals: Journals,
    /// Whether the start-up found that a damaged journal has lost records.
    pub(crate) has_lost_records: bool,
    /// The logs that wait for a journal write to become durable, each with that write's sequence
    /// number, in ascending order.
    awaiting: VecDeque<(u64, TopicPartition)>,
    /// The background deletions; `None` until the first log is deleted.
    deletions: Option<Deletions>,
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
        self.start_journal(io);
        let is_journaled = self.journal.is_some() && config.durability == self.mode;
        let spec = match is_journaled {
            true => SegmentSpec { direct: false, ..segment_spec(config, Preparation::Growing, 1) },
            false => self.segment_spec(id.partition, directory, config)?,
        };
        let reader = self.journal.as_ref().filter(|_| is_journaled).map(|journal| &journal.reader);
        let options = LogOptions {
            directory,
            topic_id: id.topic,
            config,
            spec,
            preparer: &self.preparer,
            notifier: Some(Notifier { log: Some((id, self.notify.clone())), waker: io.waker() }),
            pool: Some(Arc::clone(&self.pool)),
            is_copy: false,
        };
        if let Some(deletions) =
            self.deletions.as_mut().filter(|deletions| deletions.contains(directory))
        {
            let mut log = match reader {
                Some(reader) => options.new_journaled(reader),
                None => options.without_files(),
            };
            log.writes.set_group_commit(self.config.group_commit);
            log.segments.background.awaits_directory = true;
            deletions.await_directory(directory, id);
            return Ok((log, Recovery::of_nothing()));
        }
        let shard = reader.map(|reader| reader.store.shard);
        if Link::load(directory)?.is_some_and(|link| Some(link.shard) != shard) {
            self.journals.detach(directory)?;
        }
        let (mut log, recovery) = match reader {
            Some(reader) => options.open_journaled(reader)?,
            None => options.open()?,
        };
        log.writes.set_group_commit(self.config.group_commit);
        if log.has_files() && log.journaled.is_none() {
            // Open the segment now, when reaching the open-file limit leaves only this partition
            // unserved. Reaching it at a write would end the broker.
            log.segments.active_mut().open(io, spec.direct)?;
        }
        Ok((log, recovery))
    }

    #[inline]
    fn start_journal(&mut self, io: &mut dyn Io) {
        if self.started.journal.is_some() {
            self.journal = self.started.journal.take().map(|journal| journal.start(io));
        }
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
            reserves_whole: !(mode.is_synced() || mode.is_direct())
                && matches!(preparation, Preparation::Fallocate | Preparation::Recycle),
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
        if let Some(sequence) = log.append_to_journal(journal) {
            debug_assert!(self.awaiting.back().is_none_or(|(last, _)| *last <= sequence));
            self.awaiting.push_back((sequence, id));
        }
        log.follow_journal(journal.durable_sequence());
        Ok(Some(log.durable_offset()).filter(|durable| *durable > before))
    }

    /// Submits the journal's writes, and advances its upkeep and deletions. Pushes the logs that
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
        self.deletions.as_mut().map_or(Ok(()), |deletions| deletions.advance(ready))?;
        self.start_journal(io);
        let Some(journal) = &mut self.journal else { return Ok(()) };
        journal.submit(io)?;
        let durable = journal.durable_sequence();
        let done = self.awaiting.partition_point(|(sequence, _)| *sequence < durable);
        ready.extend(self.awaiting.drain(..done).map(|(_, id)| id));
        Ok(())
    }

    /// Returns the time at which [`ShardStorage::commit`] must be called even if no event arrives.
    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.journal.as_ref()?.deadline()
    }

    /// Takes the result of a journaled log's disk read. Such reads run on background threads, which
    /// wake the event loop instead of sending it an event.
    #[inline]
    pub(crate) fn take_read(&self) -> Option<FinishedRead> {
        self.journal.as_ref()?.take_read()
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

    /// Stops writing `log`, and leaves its directory and its batches in the journal as they are. From
    /// now on it only accepts the completions of its writes.
    pub(crate) fn abandon_log(log: &mut PartitionLog, io: &mut dyn Io) {
        log.segments.close(io);
        log.segments.background.forget_held();
        log.is_deleted = true;
        log.writes.waiter.end();
    }

    /// Deletes `log` in the background. From now on it only accepts the completions of its writes,
    /// and a new log may be opened in its directory at once.
    pub(crate) fn delete_log(&mut self, log: &mut PartitionLog, io: &mut dyn Io) {
        ShardStorage::abandon_log(log, io);
        if !log.has_files() {
            return;
        }
        let journaled = log.journaled.as_ref();
        let journal = journaled.map(|log| (Arc::clone(&log.reader.store), Arc::clone(&log.home)));
        let (directory, background) = (log.directory().to_path_buf(), &log.segments.background);
        let deletion = Deletion { directory, queue: Arc::clone(&background.queue), journal };
        let first = || Deletions::new(&self.preparer, io.waker());
        self.deletions.get_or_insert_with(first).push(deletion);
        background.wake();
    }

    /// Finishes the deletions and closes the journal. The call blocks. Every log must have been
    /// closed without an error.
    pub(crate) fn close(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.deletions.as_mut().map_or(Ok(()), Deletions::finish)?;
        self.started.journal.take().map_or(Ok(()), |unused| unused.close())?;
        self.journal.take().map_or(Ok(()), |journal| journal.close(io))
    }
}
