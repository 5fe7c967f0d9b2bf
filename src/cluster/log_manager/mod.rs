//! Opens, deletes and closes one shard's logs in a broker's data directory, within the broker's
//! limits on open files and disk space. The broker process and the simulator both use this module
//! to implement the storage half of [`crate::cluster::shard::ShardEnv`].
//!
//! `log` adapts a partition log to the shard's `Log` trait, `stored_logs` tracks the logs that are
//! not open, `metadata_copy` stores the cluster metadata that the logs belong to, `superseded`
//! marks logs whose metadata is lost, and `capacity` counts open files.

mod capacity;
mod log;
mod metadata_copy;
mod stored_logs;
mod superseded;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

pub(crate) use self::capacity::{OpenReplicas, resources};
pub(crate) use self::log::Log;
use self::metadata_copy::MetadataCopy;
pub(crate) use self::metadata_copy::earlier_run;
use self::stored_logs::StoredLogs;
use crate::cluster::shard::{self, HostError, Opened};
use crate::cluster::storage::{self, Recovery, ShardStorage, StorageError};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::{VouchedLog, is_damaged_epoch};
use crate::kafka::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset, TopicPartition};
use crate::runtime::engine::{Io, OperationId};

/// The shortest pause before retrying an operation that failed for lack of file descriptors or disk
/// space.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause before a retry is at least this multiple of the failed attempt's duration, because an
/// attempt may scan a log and blocks the shard meanwhile.
const RETRY_PAUSE_FACTOR: u32 = 10;

/// Writes a line to the broker's log.
pub(crate) type Warn = fn(fmt::Arguments<'_>);

pub(crate) struct LogManager {
    config: Arc<BrokerConfig>,
    storage: ShardStorage,
    stored: StoredLogs,
    metadata: MetadataCopy,
    /// Whether the data directory had no usable copy of the cluster metadata, so that the broker
    /// may not notice that the controllers were restored from a backup.
    pub(crate) is_unverified: bool,
    /// The current leader epoch, according to the metadata, of the partition whose log is opened
    /// next. A higher epoch in that log may be damage.
    expected_epoch: LeaderEpoch,
    /// The broker-wide counts of the replicas that are open and of those that could not be opened,
    /// which all shards share.
    open: OpenReplicas,
    /// The replicas that could not be opened for lack of file descriptors or disk space.
    unserved: BTreeSet<TopicPartition>,
    /// The earliest time at which the `unserved` replicas, and moves to `stray/` that a full disk
    /// prevented, are tried again.
    retry_at: Option<MonotonicTime>,
    warn: Warn,
}

impl LogManager {
    pub(crate) fn new(
        config: Arc<BrokerConfig>,
        storage: ShardStorage,
        open: OpenReplicas,
        warn: Warn,
    ) -> LogManager {
        let stored = StoredLogs::new(&config.data_dir, storage.journals.clone(), warn);
        LogManager {
            config,
            storage,
            stored,
            metadata: MetadataCopy::Inherited,
            is_unverified: false,
            expected_epoch: LeaderEpoch(i32::MAX),
            open,
            unserved: BTreeSet::new(),
            retry_at: None,
            warn,
        }
    }

    pub(crate) fn open_replicas(&self) -> &OpenReplicas {
        &self.open
    }

    /// Returns whether [`LogManager::open_log`] would recover stored files instead of creating a
    /// log.
    pub(crate) fn has_log_to_recover(&self, id: TopicPartition, name: &str) -> bool {
        self.log_directory(id, name).exists() || self.stored.has_stray_to_restore(id)
    }

    /// Returns the directory of the partition `id` of the topic `name`.
    fn log_directory(&self, id: TopicPartition, name: &str) -> PathBuf {
        self.config.data_dir.join(format!("{name}-{}", id.partition))
    }

    /// Opens or creates the log of partition `id`. Returns `Opened::NotServed` if file descriptors
    /// or disk space ran out, which affects only this partition. Any other error means that the
    /// stored data cannot be trusted.
    pub(crate) fn open_log(
        &mut self,
        id: TopicPartition,
        name: &str,
        io: &mut dyn Io,
    ) -> Result<Opened<Log>, StorageError> {
        let began = io.now();
        if self.retry_at.is_some_and(|at| began < at) && self.unserved.contains(&id) {
            return Ok(Opened::NotServed);
        }
        if self.is_superseded(id) {
            // A superseded log was written before the cluster's metadata was rebuilt. The current
            // metadata does not know all of its epochs, so a higher epoch is no sign of damage.
            self.expected_epoch = LeaderEpoch(i32::MAX);
        }
        // Opening a log blocks the shard, so submit the queued responses first.
        io.submit_now();
        let directory = self.log_directory(id, name);
        let config = match name {
            OFFSETS_TOPIC => self.config.offsets_log(),
            _ => self.config.log,
        };
        let opened = self
            .prepare_to_open(id, &directory, began)
            .and_then(|()| self.storage.open_log(id, &directory, &config, io));
        let (mut log, recovery) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                self.pause(began, io.now());
                return self.not_served(id, &directory, error);
            }
        };
        if self.forget_unserved(id) {
            (self.warn)(format_args!("{}: opened, and served from now on", directory.display()));
        }
        self.report_truncation(&directory, &recovery);
        log.set_compacted(name == OFFSETS_TOPIC);
        let mut log = Log::new(log, config, self.open.clone(), self.warn);
        if self.is_unverified {
            log.unverified_end = recovery.log_end_offset;
        }
        self.drop_damaged_epoch(&mut log, io)?;
        Ok(Opened::Log(log))
    }

    pub(crate) fn expect_epoch(&mut self, current: LeaderEpoch) {
        self.expected_epoch = current;
    }

    /// Truncates a log before a batch whose leader epoch is damaged, as recovery does before a bad
    /// checksum. Otherwise the high epoch would make the log win an unclean recovery, or suggest
    /// that the controllers were restored from a backup.
    fn drop_damaged_epoch(&self, log: &mut Log, io: &mut dyn Io) -> Result<(), StorageError> {
        let Some(lone) = log.log.lone_epoch() else { return Ok(()) };
        if lone.is_contradicted
            || is_damaged_epoch(lone.epoch, self.expected_epoch, !self.is_unverified)
        {
            (self.warn)(format_args!(
                "{}: damaged: leader epoch {} at offset {} is out of order; the log ends before it",
                log.log.directory().display(),
                lone.epoch,
                lone.offset
            ));
            let unverified_end =
                std::mem::replace(&mut log.unverified_end, log.log.log_end_offset());
            log.unverified_end = shard::Log::truncate(log, io, lone.offset)?.min(unverified_end);
        }
        Ok(())
    }

    /// Prepares to open a log: finishes a start-up that a full disk delayed, readies `directory`
    /// (which may move the log back from `stray/`), and checks that a file descriptor is available.
    fn prepare_to_open(
        &mut self,
        id: TopicPartition,
        directory: &Path,
        now: MonotonicTime,
    ) -> Result<(), StorageError> {
        self.finish_start(now)?;
        self.stored.claim(id, directory)?;
        storage::doubt_epochs_above(directory, self.expected_epoch)?;
        self.open.check_descriptors().map_err(|source| StorageError::Io {
            action: "open the log",
            path: directory.to_owned(),
            source,
        })
    }

    /// Completes the storage's start-up, including the journal's replay, if a full disk delayed it.
    fn finish_start(&mut self, now: MonotonicTime) -> Result<(), StorageError> {
        let mut warnings = Vec::new();
        let started = self.storage.finish_start(now, &mut warnings);
        warnings.iter().for_each(|warning| (self.warn)(format_args!("{warning}")));
        started
    }

    fn pause(&mut self, began: MonotonicTime, now: MonotonicTime) {
        self.retry_at = Some(now.plus(RETRY_PAUSE.max(now.since(began) * RETRY_PAUSE_FACTOR)));
    }

    fn not_served(
        &mut self,
        id: TopicPartition,
        directory: &Path,
        error: StorageError,
    ) -> Result<Opened<Log>, StorageError> {
        let is_new = self.unserved.insert(id);
        if is_new {
            self.open.add_unserved();
        }
        self.stored.release(id, directory);
        let Some(remedy) = capacity::remedy(&error) else { return Err(error) };
        if is_new {
            (self.warn)(format_args!("{}: not served: {error}: {remedy}", directory.display()));
        }
        Ok(Opened::NotServed)
    }

    /// Removes `id` from the replicas that could not be opened for lack of file descriptors or disk
    /// space, and returns whether it was among them.
    fn forget_unserved(&mut self, id: TopicPartition) -> bool {
        let was_unserved = self.unserved.remove(&id);
        if was_unserved {
            self.open.remove_unserved();
        }
        was_unserved
    }

    fn report_truncation(&self, directory: &Path, recovery: &Recovery) {
        if recovery.truncated_bytes > 0 {
            (self.warn)(format_args!(
                "{}: scanned {} bytes, {} batches, cut off {} bytes{}; log end offset {}",
                directory.display(),
                recovery.scanned_bytes,
                recovery.batches,
                recovery.truncated_bytes,
                if recovery.hole { " (valid batches followed the first invalid one)" } else { "" },
                recovery.log_end_offset,
            ));
        }
    }

    pub(crate) fn start_writes(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.storage.start_writes(id, &mut log.log, io, next_operation)
    }

    #[inline]
    pub(crate) fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        if self.retry_at.is_some() || self.stored.has_postponed() {
            self.retry(io)?;
        }
        self.storage.commit(io, ready)
    }

    /// Retries moving the logs to `stray/` that a full disk kept in place, and sets the time of the
    /// next retry. Replicas that could not be opened only need that time to be set, because the
    /// event loop itself retries them before each commit.
    fn retry(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        let began = io.now();
        if self.retry_at.is_some_and(|at| began < at) {
            return Ok(());
        }
        if self.stored.has_postponed() {
            match self.finish_start(began).and_then(|()| self.stored.set_postponed_aside()) {
                Err(error) if capacity::remedy(&error).is_none() => return Err(error),
                _ => {}
            }
        }
        self.retry_at = None;
        if self.stored.has_postponed() || !self.unserved.is_empty() {
            self.pause(began, io.now());
        }
        Ok(())
    }

    pub(crate) fn shard_storage(&self) -> &ShardStorage {
        &self.storage
    }

    /// Returns the time by which the shard must call `commit`, even if no event arrives.
    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.storage.deadline().into_iter().chain(self.retry_at).min()
    }

    /// Handles the completion of a journal write, which is an operation for which
    /// [`ShardStorage::owns`] is true.
    pub(crate) fn written(&mut self, operation: OperationId, result: io::Result<()>) {
        self.storage.written(operation, result);
    }

    pub(crate) fn begin_delete(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        self.stored.retire_if_superseded(id)?;
        if self.stored.is_postponed(id) {
            ShardStorage::abandon_log(&mut log.log, io);
        } else {
            self.storage.delete_log(&mut log.log, io);
        }
        Ok(())
    }

    pub(crate) fn stored_logs(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        self.stored.scan(is_own)
    }

    pub(crate) fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.forget_unserved(id);
        if self.stored.is_postponed(id) {
            return Ok(());
        }
        if self.is_superseded(id) && self.storage.awaits_space() {
            return self.set_stored_log_aside(id);
        }
        self.stored.retire_if_superseded(id)?;
        if self.stored.is_postponed(id) {
            return Ok(());
        }
        self.storage.forget_log(id);
        self.stored.delete(id)
    }

    pub(crate) fn adding_replica(&mut self, id: TopicPartition, metadata_end: Offset) {
        self.stored.adding(id, metadata_end);
    }

    pub(crate) fn last_replica_added_at(&self) -> Offset {
        self.stored.last_added_at()
    }

    pub(crate) fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        if self.storage.awaits_space() {
            // The journal has not been replayed yet, and may still hold records of this log.
            self.stored.postpone(id);
            return Ok(());
        }
        self.stored.set_aside(id)
    }

    pub(crate) fn yield_logs(
        &mut self,
        keeps: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), HostError> {
        if self.storage.awaits_space() {
            let what = format!(
                "{}: cannot replay the journal before the logs move to stray/",
                self.config.data_dir.display()
            );
            return Err(HostError::Place { what, source: io::ErrorKind::StorageFull.into() });
        }
        self.stored.yield_all(keeps)
    }

    pub(crate) fn is_superseded(&self, id: TopicPartition) -> bool {
        self.stored.superseded.contains(id)
    }

    pub(crate) fn adopt_log(&mut self, id: TopicPartition) -> Result<(), StorageError> {
        self.stored.superseded.take(id).map_or(Ok(()), |directory| superseded::unmark(&directory))
    }

    pub(crate) fn close_logs(
        &mut self,
        mut logs: Vec<(TopicPartition, Log)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        self.retry_at = None;
        let closed = storage::close_all(logs.iter_mut().map(|(_, log)| &mut log.log), io);
        let vouched = logs.iter().zip(closed).map(|((id, Log { log, .. }), closed)| {
            Ok(VouchedLog {
                directory: log.directory().file_name().unwrap_or_default().to_string_lossy().into(),
                id: *id,
                log_end_offset: log.log_end_offset(),
                last_epoch: log.contents().epochs.last().map(|(epoch, _)| *epoch),
                files: closed?,
            })
        });
        let mut vouched: Vec<_> = vouched.collect();
        // If the broker started on a full disk and has opened no log since, an earlier release's
        // ring is still not replayed. Replay it now, because the next
        // process would not know which logs this one has deleted.
        match self.finish_start(io.now()) {
            Err(error) if capacity::remedy(&error).is_some() => self.open.add_unserved(),
            started => vouched.extend(started.err().map(Err)),
        }
        // Close the journal only if nothing has failed so far. Otherwise the next start replays
        // its last entries.
        if vouched.iter().all(Result::is_ok) {
            vouched.extend(self.storage.close(io).err().map(Err));
        }
        vouched
    }
}
