//! Measures the log writer for the comparison with fio, by appending one batch at a time to one
//! partition log under either engine.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;

use crate::cluster::storage::{PartitionLog, Preparer, StorageError};
use crate::config::node::LogConfig;
use crate::harness::machine::{Samples, drop_cached};
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{
    CommitRoute, DurabilityMode, Engine, LeaderEpoch, MonotonicTime, Offset, Preparation, TopicId,
};
use crate::runtime::engine::{self, App, EngineError, Event, Io, Limits, LoopOptions};
use crate::runtime::measure::threads;

use super::Side;

/// The parameters of one measurement.
pub(super) struct Job<'a> {
    /// The log's directory. It must not exist yet, and is removed afterwards.
    pub folder: &'a Path,
    pub engine: Engine,
    pub mode: DurabilityMode,
    pub route: CommitRoute,
    /// The size of one batch, in bytes.
    pub write_bytes: usize,
    /// The bytes after which the log is emptied and filled again. Emptying it does not count as
    /// measured time.
    pub pass_bytes: u64,
    /// The length of the measurement.
    pub duration: Duration,
}

/// The log writer's measurement failed.
#[derive(Debug, thiserror::Error)]
pub enum WriterError {
    /// The engine could not run.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The log could not be written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log's pages could not be dropped from the page cache between two passes.
    #[error("{}: cannot drop the log from the page cache", path.display())]
    Drop {
        /// The log's directory.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The thread for the log writer's event loop could not be spawned.
    #[error(transparent)]
    Thread(io::Error),
    /// The thread of the log writer's event loop ended without a result.
    #[error("the shard's thread panicked")]
    Panicked,
    /// No write completed in the allotted time.
    #[error("{0}: no write completed during the measurement")]
    NoWrite(DurabilityMode),
}

/// The length of the warm-up in the direct and syncing modes, whose latency is steady after a few
/// writes. The page-cache mode instead warms up by filling the log once, so that the measured
/// writes reuse freed memory pages, as fio's do.
const WARM_UP_DURATION: Duration = Duration::from_millis(100);

/// The size of the log's memory buffer in the page-cache mode, in bytes. Without fetches the buffer
/// holds only the write in flight, so it can stay in the CPU cache, as fio's single buffer does.
const MEMORY_BYTES_BUFFERED: usize = 256 << 10;
/// The size of the log's memory buffer in the modes that write to the device, in bytes. At this
/// size the buffer's chunks are large enough that no write is split.
const MEMORY_BYTES_DEVICE: usize = 4 << 20;

/// The initial capacity of the list of latencies, which is enough for more than a second of
/// page-cache writes.
const LATENCY_COUNT: usize = 1 << 20;

/// Runs the log writer on a thread of its own.
pub(super) fn measure(job: &Job<'_>) -> Result<Side, WriterError> {
    let limits = Limits { frame_bytes_max: 1 << 20, half_frame_idle_max: Duration::from_secs(1) };
    let writer = Writer::new(job, Preparer::start()?);
    let engine = job.engine;
    let run = move || engine::run(engine, writer, limits, LoopOptions::default());
    let thread = threads::start("log-writer", run).map_err(WriterError::Thread)?;
    let writer = thread.join().map_err(|_| WriterError::Panicked)??;
    if let Some(error) = writer.error {
        return Err(error);
    }
    let iops = writer.latencies.len() as f64 / writer.measured.as_secs_f64();
    let samples: Samples = writer.latencies.into_iter().collect();
    let p50_ns = samples.median_ns().ok_or(WriterError::NoWrite(job.mode))?;
    Ok(Side { iops, p50_ns, p99_ns: samples.p99_ns() })
}

/// The application that the event loop runs, which appends batches and records their latencies.
struct Writer {
    folder: PathBuf,
    config: LogConfig,
    preparer: Preparer,
    log: Option<PartitionLog>,
    batch: Bytes,
    pass_bytes: u64,
    duration: Duration,
    next_operation: u64,
    /// Whether the log is being filled for the first time, which is an unmeasured warm-up.
    is_warm_up: bool,
    pass_started: MonotonicTime,
    /// When the previous batch became durable, or the pass began. Each latency starts here, so it
    /// includes all work between batches and needs only one clock read.
    append_started: MonotonicTime,
    /// The total time of the completed passes, without the warm-up. A pass is one filling of the
    /// empty log.
    measured: Duration,
    latencies: Vec<Duration>,
    is_finished: bool,
    error: Option<WriterError>,
}

impl Writer {
    fn new(job: &Job<'_>, preparer: Preparer) -> Writer {
        Writer {
            folder: job.folder.to_owned(),
            config: LogConfig {
                durability: job.mode,
                commit_route: job.route,
                commit_pipeline_depth: 1,
                // The log prepares its next segment once the current one is half full. Make
                // segments more than twice the bytes written before the log is emptied, so that no
                // preparation runs during the writes, as with fio.
                segment_bytes: 2 * job.pass_bytes + (1 << 20),
                memory_bytes: match job.mode {
                    DurabilityMode::PageCache => MEMORY_BYTES_BUFFERED,
                    _ => MEMORY_BYTES_DEVICE,
                },
                message_bytes_max: 1 << 20,
            },
            preparer,
            log: None,
            batch: batch_of(job.write_bytes),
            pass_bytes: job.pass_bytes,
            duration: job.duration,
            next_operation: 0,
            is_warm_up: true,
            pass_started: MonotonicTime::ZERO,
            append_started: MonotonicTime::ZERO,
            measured: Duration::ZERO,
            latencies: touched(LATENCY_COUNT),
            is_finished: false,
            error: None,
        }
    }

    /// Keeps one batch in flight, and loops while writes complete inline.
    fn advance(&mut self, io: &mut dyn Io) -> Result<(), WriterError> {
        let Some(mut log) = self.log.take() else { return Ok(()) };
        while log.in_flight() == 0 {
            if self.is_pass_over(&log) {
                self.end_pass();
                if self.is_finished {
                    return Ok(log.delete(io)?);
                }
                log.truncate(io, Offset::ZERO)?;
                self.drop_page_cache()?;
                self.start_pass(io);
            }
            let base = log.log_end_offset();
            log.append(&self.batch, base, base.plus(1), LeaderEpoch(0), true)?;
            if log.start_writes(io, &mut self.next_operation)?.is_some() {
                self.note_durable(io);
            }
        }
        self.log = Some(log);
        Ok(())
    }

    fn is_pass_over(&self, log: &PartitionLog) -> bool {
        let written = log.log_end_offset().0.unsigned_abs() * self.batch.len() as u64;
        let elapsed = self.append_started.since(self.pass_started);
        written >= self.pass_bytes || elapsed >= self.time_left()
    }

    fn time_left(&self) -> Duration {
        match (self.is_warm_up, super::is_page_cache(self.config.durability)) {
            (true, true) => Duration::MAX,
            (true, false) => WARM_UP_DURATION,
            (false, _) => self.duration.saturating_sub(self.measured),
        }
    }

    fn start_pass(&mut self, io: &mut dyn Io) {
        self.pass_started = io.now();
        self.append_started = self.pass_started;
    }

    fn end_pass(&mut self) {
        if self.is_warm_up {
            self.is_warm_up = false;
        } else {
            self.measured += self.append_started.since(self.pass_started);
            self.is_finished = self.measured >= self.duration;
        }
    }

    fn note_durable(&mut self, io: &mut dyn Io) {
        let now = io.now();
        if !self.is_warm_up {
            self.latencies.push(now.since(self.append_started));
        }
        self.append_started = now;
    }

    /// Drops the log from the page cache in the direct modes. A truncation may fill the file with
    /// zeros through the page cache, and each direct write would then have to evict a page.
    fn drop_page_cache(&self) -> Result<(), WriterError> {
        if !self.config.durability.is_direct() {
            return Ok(());
        }
        drop_cached(&self.folder)
            .map_err(|source| WriterError::Drop { path: self.folder.clone(), source })
    }

    fn open(&mut self, io: &mut dyn Io) -> Result<(), WriterError> {
        let topic = TopicId([1; 16]);
        let preparation = Preparation::default_for(self.config.durability);
        let (log, _) =
            PartitionLog::open(&self.folder, topic, &self.config, preparation, &self.preparer, io)?;
        self.log = Some(log);
        self.start_pass(io);
        Ok(())
    }

    fn take_completion(&mut self, io: &mut dyn Io, event: Event) -> Result<(), WriterError> {
        let (Event::Written { operation, result, .. }, Some(log)) = (event, &mut self.log) else {
            return Ok(());
        };
        if log.written(operation, result)?.is_some() {
            self.note_durable(io);
        }
        Ok(())
    }

    fn end_on_error(&mut self, result: Result<(), WriterError>) {
        if let Err(error) = result {
            self.error = Some(error);
            self.is_finished = true;
            self.log = None;
        }
    }
}

impl App for Writer {
    fn start(&mut self, io: &mut dyn Io) {
        let opened = self.open(io);
        self.end_on_error(opened);
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        let taken = self.take_completion(io, event);
        self.end_on_error(taken);
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        let advanced = self.advance(io);
        self.end_on_error(advanced);
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    fn is_finished(&self) -> bool {
        self.is_finished
    }
}

/// Returns an empty list whose memory is prefaulted, because a page fault costs microseconds in a
/// virtual machine.
fn touched(capacity: usize) -> Vec<Duration> {
    let mut list = vec![Duration::MAX; capacity];
    list.clear();
    list
}

/// Builds a valid batch of one record whose size is exactly `batch_bytes`.
///
/// # Panics
/// If no batch has that size: below the size of a batch with an empty record, and at a few sizes
/// just above 8 KiB, where the record's length field grows by one byte.
fn batch_of(batch_bytes: usize) -> Bytes {
    let build = |value_bytes: usize| {
        let value: Vec<u8> = (0..value_bytes).map(|index| (index * 2_654_435_761) as u8).collect();
        let mut builder = BatchBuilder::with_capacity(batch_bytes);
        builder.start(0);
        builder.push(0, None, &value);
        builder.finish()
    };
    let overhead_max = build(0).len() + 8;
    let values = batch_bytes.saturating_sub(overhead_max)..batch_bytes;
    let fitting = values.map(build).find(|batch| batch.len() >= batch_bytes);
    fitting
        .filter(|batch| batch.len() == batch_bytes)
        .unwrap_or_else(|| panic!("no batch of one record has {batch_bytes} bytes"))
}
