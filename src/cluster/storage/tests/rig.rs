//! A test fixture: a shard's storage without threads, whose test completes writes and runs
//! background jobs itself. Logs are called only when a broker would call them, so a lost wake-up
//! shows as a stuck log.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crossbeam::channel::Receiver;

use super::bench::config;
use super::disk::Disk;
use crate::cluster::storage::background::queue::Job;
use crate::cluster::storage::simulated::{append_as_fetched, append_as_received};
use crate::cluster::storage::{
    PartitionLog, Preparer, Read, ShardStorage, StorageError, StorageOptions, topic_of,
};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{
    BrokerId, DurabilityMode, LeaderEpoch, LogLayout, Offset, PartitionId, ProducerEpoch,
    ProducerId, TopicId, TopicPartition,
};
use crate::runtime::engine::OperationId;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) log: LogConfig,
    pub(super) storage: StorageConfig,
    pub(super) shards: usize,
    pub(super) logs: usize,
}

impl Settings {
    /// Returns settings with segments and journal files so small that a few batches fill one.
    pub(super) fn small(mode: DurabilityMode, layout: LogLayout) -> Settings {
        let (segment_bytes, message_bytes_max) = (12 << 10, 8 << 10);
        Settings {
            log: LogConfig { segment_bytes, message_bytes_max, memory_bytes: 1, ..config(mode) },
            storage: StorageConfig {
                layout,
                journal_file_bytes: 16 << 10,
                ..StorageConfig::default()
            },
            shards: 1,
            logs: 2,
        }
    }
}

/// Builds the batch of two records that [`Rig::append`] stores at `offset`.
pub(super) fn batch(offset: i64, epoch: LeaderEpoch, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.start(1000 + offset);
    builder.push(0, None, value);
    builder.push(0, None, b"");
    let mut batch =
        builder.finish_sequenced(ProducerId(1), ProducerEpoch(0), offset as i32).to_vec();
    record::stamp(&mut batch, Offset(offset), epoch);
    batch
}

pub(super) struct Replica {
    pub(super) id: TopicPartition,
    pub(super) log: PartitionLog,
    next_operation: u64,
}

pub(super) struct Rig {
    root: PathBuf,
    config: LogConfig,
    pub(super) storage: ShardStorage,
    pub(super) damages: Vec<String>,
    pub(super) disk: Disk,
    pub(super) replicas: Vec<Replica>,
    /// Whether batches stay in their receive buffers, as large ones do, instead of being copied.
    pub(super) splices: bool,
    opened: u64,
    scheduled: Receiver<Arc<dyn Job>>,
    pub(super) jobs: Vec<Arc<dyn Job>>,
}

impl Rig {
    /// Opens a broker's storage in `root`, and returns a fixture for the last of its shards.
    pub(super) fn start(root: &Path, settings: &Settings) -> Rig {
        Rig::with_pool(root, settings, 0)
    }

    pub(super) fn with_pool(root: &Path, settings: &Settings, pool_bytes: usize) -> Rig {
        Rig::try_start(root, settings, pool_bytes).unwrap()
    }

    pub(super) fn try_start(
        root: &Path,
        settings: &Settings,
        pool_bytes: usize,
    ) -> Result<Rig, StorageError> {
        let (preparer, scheduled) = Preparer::manual();
        let options = StorageOptions {
            broker: BrokerId(0),
            data_directory: root,
            log: &settings.log,
            storage: &settings.storage,
            shards: settings.shards,
            pool_bytes,
            preparer: &preparer,
        };
        let (mut shards, damages) = options.open()?;
        let mut rig = Rig {
            root: root.to_path_buf(),
            config: settings.log,
            storage: shards.pop().unwrap(),
            damages,
            disk: Disk::default(),
            replicas: Vec::new(),
            splices: false,
            opened: 0,
            scheduled,
            jobs: Vec::new(),
        };
        for index in 0..settings.logs {
            let topic = topic_of(&rig.directory(index)).unwrap_or(TopicId([1; 16]));
            let replica = rig.open(index, topic);
            rig.replicas.push(replica);
        }
        Ok(rig)
    }

    pub(super) fn directory(&self, index: usize) -> PathBuf {
        self.root.join(format!("topic-{index}"))
    }

    pub(super) fn open(&mut self, index: usize, topic: TopicId) -> Replica {
        let id = TopicPartition { topic, partition: PartitionId(index as i32) };
        let directory = self.directory(index);
        let (log, _) = self.storage.open_log(id, &directory, &self.config, &mut self.disk).unwrap();
        self.opened += 1;
        Replica { id, log, next_operation: self.opened << 32 }
    }

    pub(super) fn recreate(&mut self, index: usize, topic: TopicId) {
        self.storage.delete_log(&mut self.replicas[index].log, &mut self.disk);
        self.replicas[index] = self.open(index, topic);
    }

    /// Appends a batch of two records to log `index`, and returns its bytes as stored.
    pub(super) fn append(&mut self, index: usize, epoch: LeaderEpoch, value: &[u8]) -> Vec<u8> {
        self.append_all(index, epoch, &[value]).remove(0)
    }

    /// Appends one batch per value, like [`Rig::append`]. With `splices`, several batches arrive in
    /// one buffer, as from a fetch.
    pub(super) fn append_all(
        &mut self,
        index: usize,
        epoch: LeaderEpoch,
        values: &[&[u8]],
    ) -> Vec<Vec<u8>> {
        let log = &mut self.replicas[index].log;
        let batch = |(value, offset): (&&[u8], i64)| batch(offset, epoch, value);
        let batches: Vec<_> =
            values.iter().zip((log.log_end_offset().0..).step_by(2)).map(batch).collect();
        let is_run = self.splices && batches.len() > 1;
        let spliced = if is_run { append_as_fetched(log, &batches.concat()).unwrap() } else { 0 };
        let append = if self.splices { append_as_received } else { PartitionLog::append };
        for batch in &batches[spliced..] {
            let end = log.log_end_offset();
            append(log, batch, end, end.plus(2), epoch, false).unwrap();
        }
        batches
    }

    /// Starts writes and commits, as a shard does after a batch of events that changed the logs
    /// `changed`.
    pub(super) fn turn(&mut self, changed: impl IntoIterator<Item = usize>) {
        self.try_turn(changed).unwrap();
    }

    pub(super) fn try_turn(
        &mut self,
        changed: impl IntoIterator<Item = usize>,
    ) -> Result<(), StorageError> {
        let mut ready: Vec<_> = changed.into_iter().map(|index| self.replicas[index].id).collect();
        loop {
            for Replica { id, log, next_operation } in &mut self.replicas {
                if ready.contains(id) {
                    self.storage.start_writes(*id, log, &mut self.disk, next_operation)?;
                    log.check_invariants();
                }
            }
            ready.clear();
            self.storage.commit(&mut self.disk, &mut ready)?;
            if ready.is_empty() {
                self.jobs.extend(self.scheduled.try_iter());
                return Ok(());
            }
        }
    }

    /// Completes the pending write at index `at`, and returns the index of its log, if it is not
    /// the journal's.
    pub(super) fn complete(&mut self, at: usize) -> Option<usize> {
        let (operation, result) = self.disk.complete(at);
        if ShardStorage::owns(operation) {
            self.storage.written(operation, result);
            return None;
        }
        let owns = |replica: &Replica| replica.next_operation >> 32 == operation.0 >> 32;
        let index = self.replicas.iter().position(owns)?;
        self.replicas[index].log.written(operation, result).unwrap();
        Some(index)
    }

    /// Completes all writes without running any background job.
    pub(super) fn complete_all(&mut self) {
        while !self.disk.pending.is_empty() {
            let changed = self.complete(0);
            self.turn(changed);
        }
    }

    /// Runs all writes and background jobs to their end, and asserts that every append is durable.
    pub(super) fn settle(&mut self) {
        self.turn(None);
        self.complete_all();
        while let Some(job) = self.jobs.pop() {
            job.run();
            self.turn(None);
            self.complete_all();
        }
        for Replica { log, .. } in &self.replicas {
            assert_eq!(log.durable_offset(), log.log_end_offset());
            assert_eq!((log.undurable_bytes(), log.in_flight()), (0, 0));
        }
    }

    /// Settles, and lets so much time pass that the journal is tidied as an idle one.
    pub(super) fn idle(&mut self) {
        self.settle();
        self.disk.now += 1_000_000_000;
        self.settle();
    }

    pub(super) fn close(mut self) {
        for replica in &mut self.replicas {
            replica.log.close(&mut self.disk).unwrap();
        }
        self.storage.close(&mut self.disk).unwrap();
    }

    /// Reads all batches of log `index`, from its start offset on.
    pub(super) fn read(&mut self, index: usize) -> Result<Vec<u8>, StorageError> {
        let log = &self.replicas[index].log;
        let (mut from, end, mut out) = (log.log_start_offset(), log.log_end_offset(), Vec::new());
        while from < end {
            let next: Offset = match log.read(from, end, 1 << 20, &mut out)? {
                Read::Memory { end_offset } => end_offset,
                Read::Disk(read) => {
                    self.jobs.extend(self.scheduled.try_iter());
                    assert!(log.submit_read(&mut self.disk, OperationId(0), &read));
                    self.scheduled.try_iter().for_each(Job::run);
                    let bytes = match self.storage.take_read() {
                        Some((_, result)) => result.unwrap().freeze(),
                        None => self.disk.take_read(OperationId(0)),
                    };
                    log.complete_disk_read(&read, bytes, &mut out)?
                }
            };
            assert!(next > from, "nothing at {from}");
            from = next;
        }
        Ok(out.concat())
    }
}
