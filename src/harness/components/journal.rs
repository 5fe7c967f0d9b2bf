//! Benchmarks the journal with synced appends to many logs, without network or replication.
//!
//! Checkpoints run as in a broker. `benches/raft_engine` compares the result with `raft-engine`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;

use crate::cluster::storage::{PartitionLog, Preparer, ShardStorage, StorageError, StorageOptions};
use crate::config::log_dirs;
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{
    BrokerId, CommitRoute, DurabilityMode, LeaderEpoch, LogLayout, MonotonicTime, PartitionId,
    TopicId, TopicPartition,
};
use crate::runtime::engine::{self, App, Event, Io, Limits, LoopOptions};

const LOGS: usize = 1000;
const VALUE_BYTES: usize = 1024;
/// The unmeasured time at the start, during which the logs' directories are created.
const WARM_UP: Duration = Duration::from_secs(2);

/// The configuration of every log. With the inline commit route, the writing thread makes the write
/// and sync system calls itself, as a caller of `raft-engine` does.
const CONFIG: LogConfig = LogConfig {
    durability: DurabilityMode::Fsync,
    commit_route: CommitRoute::Inline,
    commit_pipeline_depth: 1,
    segment_bytes: 64 << 20,
    memory_bytes: 64 << 10,
    message_bytes_max: 1 << 20,
};

/// Returns the durable appends per second, measured with `concurrency` appends outstanding.
/// `directory` must not exist, and is removed afterwards.
pub(crate) fn run(
    directory: &Path,
    concurrency: u64,
    duration: Duration,
) -> Result<f64, Box<dyn Error>> {
    log_dirs::create_outside(directory)?;
    let measured = measure(directory, concurrency, duration);
    std::fs::remove_dir_all(directory)?;
    measured
}

fn measure(directory: &Path, concurrency: u64, duration: Duration) -> Result<f64, Box<dyn Error>> {
    let options = StorageOptions {
        broker: BrokerId(0),
        data_directory: directory,
        log: &CONFIG,
        storage: &StorageConfig { layout: LogLayout::Journal, ..StorageConfig::default() },
        shards: 1,
        pool_bytes: 256 << 20,
        preparer: &Preparer::start()?,
    };
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, None, &[0xa5; VALUE_BYTES]);
    let writer = Writer {
        directory: directory.to_path_buf(),
        storage: options.open()?.0.remove(0),
        logs: Vec::new(),
        batch: builder.finish(),
        concurrency,
        duration,
        started: MonotonicTime::ZERO,
        appended: 0,
        durable: 0,
        durable_in_warm_up: 0,
        outcome: None,
    };
    let limits = Limits { frame_bytes_max: 0, half_frame_idle_max: WARM_UP };
    let writer = engine::uring::run(writer, limits, LoopOptions::default())?;
    Ok(writer.outcome.ok_or("the event loop ended early")??)
}

struct Writer {
    directory: PathBuf,
    storage: ShardStorage,
    logs: Vec<PartitionLog>,
    batch: Bytes,
    concurrency: u64,
    duration: Duration,
    started: MonotonicTime,
    appended: u64,
    durable: u64,
    durable_in_warm_up: u64,
    outcome: Option<Result<f64, StorageError>>,
}

fn id_of(index: usize) -> TopicPartition {
    TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(index as i32) }
}

impl Writer {
    /// Appends and commits in a loop. Returns the durable appends per second once the measurement
    /// is over, or `None` if a commit made no progress and the writer must wait for the next event.
    fn write(&mut self, io: &mut dyn Io) -> Result<Option<f64>, StorageError> {
        for index in self.logs.len()..LOGS {
            let directory = self.directory.join(format!("log-{index}"));
            self.logs.push(self.storage.open_log(id_of(index), &directory, &CONFIG, io)?.0);
        }
        let mut ready = Vec::new();
        loop {
            match io.now().since(self.started).checked_sub(WARM_UP) {
                None => self.durable_in_warm_up = self.durable,
                Some(measured) if measured >= self.duration => {
                    let appends = self.durable - self.durable_in_warm_up;
                    return Ok(Some(appends as f64 / measured.as_secs_f64()));
                }
                Some(_) => {}
            }
            while self.appended - self.durable < self.concurrency {
                let index = self.appended as usize % LOGS;
                let end = self.logs[index].log_end_offset();
                self.logs[index].append(&self.batch, end, end.plus(1), LeaderEpoch(0), true)?;
                self.appended += 1;
                self.poll(id_of(index), io)?;
            }
            self.storage.commit(io, &mut ready)?;
            if ready.is_empty() {
                return Ok(None);
            }
            ready.drain(..).try_for_each(|id| self.poll(id, io))?;
        }
    }

    fn poll(&mut self, id: TopicPartition, io: &mut dyn Io) -> Result<(), StorageError> {
        let log = &mut self.logs[id.partition.0 as usize];
        let before = log.durable_offset();
        self.storage.start_writes(id, log, io, &mut 0)?;
        self.durable += log.durable_offset().0.abs_diff(before.0);
        Ok(())
    }
}

impl App for Writer {
    fn start(&mut self, io: &mut dyn Io) {
        self.started = io.now();
    }

    /// Ignores the event: writes and syncs are blocking calls (`CommitRoute::Inline`) without I/O
    /// completions, and `on_batch_end` resumes writing after a wake-up.
    fn on_event(&mut self, _: &mut dyn Io, _: Event) {}

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.outcome = self.write(io).transpose();
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    fn is_finished(&self) -> bool {
        self.outcome.is_some()
    }
}
