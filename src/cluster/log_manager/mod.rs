//! One shard's logs in a broker's data directory: opening, deleting and closing them within the
//! broker's limits. The broker's process and the simulator both implement the storage half of
//! [`crate::cluster::shard::ShardEnv`] with it.
//!
//! `log` adapts a partition log to the host, `stored_logs` keeps those that are not open,
//! `metadata_copy` the metadata that they belong to, `superseded` marks those whose metadata is lost,
//! and `capacity` counts open files.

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

/// Between attempts at what a limit has prevented.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// An attempt may scan a log and blocks the shard, so the pause is at least this many times as long.
const PAUSE_PER_ATTEMPT: u32 = 10;

/// Writes a line to the broker's log.
pub(crate) type Warn = fn(fmt::Arguments<'_>);

pub(crate) struct LogManager {
    config: Arc<BrokerConfig>,
    storage: ShardStorage,
    stored: StoredLogs,
    metadata: MetadataCopy,
    /// The directory had no copy of the metadata, so a restore may go unnoticed.
    pub(crate) is_unverified: bool,
    /// The leader epoch of the partition that is opened next.
    expected_epoch: LeaderEpoch,
    /// Of all shards.
    open: OpenReplicas,
    /// Replicas that a limit has kept from being opened.
    unserved: BTreeSet<TopicPartition>,
    /// None of those is tried again before.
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
        let (stored, unserved) = (StoredLogs::new(&config.data_dir, warn), BTreeSet::new());
        LogManager {
            config,
            storage,
            stored,
            metadata: MetadataCopy::Inherited,
            is_unverified: false,
            expected_epoch: LeaderEpoch(i32::MAX),
            open,
            unserved,
            retry_at: None,
            warn,
        }
    }

    pub(crate) fn open_replicas(&self) -> &OpenReplicas {
        &self.open
    }

    /// Whether [`LogManager::open_log`] would recover stored files instead of creating a log.
    pub(crate) fn has_log_to_recover(&self, id: TopicPartition, name: &str) -> bool {
        self.log_directory(id, name).exists() || self.stored.has_stray_to_restore(id)
    }

    /// Returns the directory of the partition `id` of the topic `name`.
    fn log_directory(&self, id: TopicPartition, name: &str) -> PathBuf {
        self.config.data_dir.join(format!("{name}-{}", id.partition))
    }

    /// Where a limit is reached, one partition is not served, and the others are; any other error
    /// means that what is stored cannot be trusted.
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
            // The metadata does not know all its epochs, so a later one is no sign of damage.
            self.expected_epoch = LeaderEpoch(i32::MAX);
        }
        // Opening blocks, and responses must not wait for it.
        io.submit_now();
        let directory = self.log_directory(id, name);
        let config = match name {
            OFFSETS_TOPIC => self.config.offsets_log(),
            _ => self.config.log,
        };
        let opened = self
            .before_open(id, &directory, began)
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

    /// Ends a log before a batch whose leader epoch is damaged, as recovery does before a bad
    /// checksum. With that epoch the log would win an unclean recovery, or pass for a sign of a restore.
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

    /// Clears the way for the log.
    fn before_open(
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

    /// Completes a start that a full disk held up.
    fn finish_start(&mut self, now: MonotonicTime) -> Result<(), StorageError> {
        let mut warnings = Vec::new();
        let started = self.storage.finish_start(now, &mut warnings);
        warnings.iter().for_each(|warning| (self.warn)(format_args!("{warning}")));
        started
    }

    fn pause(&mut self, began: MonotonicTime, now: MonotonicTime) {
        self.retry_at = Some(now.plus(RETRY_PAUSE.max(now.since(began) * PAUSE_PER_ATTEMPT)));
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

    /// Gives whether `id` was unserved.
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
                if recovery.hole { " (valid batches lay behind the first bad one)" } else { "" },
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

    /// Sets aside what a full disk has postponed. The host tries the unserved replicas before each
    /// commit, so they only need the next deadline.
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

    /// When the shard is to end a batch of events, even an empty one.
    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.storage.deadline().into_iter().chain(self.retry_at).min()
    }

    /// Takes a completion that [`ShardStorage::owns`].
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
        self.storage.delete_log(id, &mut log.log, io)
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
        self.stored.retire_if_superseded(id)?;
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
            // The journal may still hold records of it.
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
        // A start on a full disk has not replayed the journal unless a log was opened since. The next
        // process would replay it, without knowing which logs this one has deleted.
        match self.finish_start(io.now()) {
            Err(error) if capacity::remedy(&error).is_some() => self.open.add_unserved(),
            started => vouched.extend(started.err().map(Err)),
        }
        // After any failure the journal keeps its entries for the next start.
        if vouched.iter().all(Result::is_ok) {
            vouched.extend(self.storage.close(io).err().map(Err));
        }
        vouched
    }
}
