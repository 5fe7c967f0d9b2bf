//! A test fixture: a standalone log on a test disk, beside a model of the batches that it must
//! hold.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tempfile::TempDir;

use crate::config::node::LogConfig;
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{
    CommitRoute, DurabilityMode, Flush, KnownProducer, LeaderEpoch, Offset, Preparation,
    ProducerEpoch, ProducerId, TopicId,
};
use crate::runtime::engine::{Io, OperationId};

use super::super::{PartitionLog, Read, Recovery, StorageError, default_route};
use super::disk::Disk;
use crate::cluster::storage::background::preparer::Preparer;
use crate::cluster::storage::disk::device;

pub(super) const TOPIC: TopicId = TopicId([7; 16]);

/// A segment size small enough that a few hundred batches cause rolls and evictions from memory.
pub(super) const SEGMENT_BYTES: u64 = 256 << 10;

/// The number of idempotent producers whose batches a log gets.
const PRODUCERS: i64 = 3;

pub(super) const FLUSH: Flush = Flush { messages: 10, interval: Duration::from_millis(50) };

pub(super) const MODES: [DurabilityMode; 6] = [
    DurabilityMode::PageCache,
    DurabilityMode::PageCacheFlush(FLUSH),
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::DirectFsync,
    DurabilityMode::DirectDsync,
];

/// A batch the log must hold.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) base_offset: Offset,
    pub(super) end_offset: Offset,
    pub(super) bytes: Bytes,
}

/// A log under test, its test disk, and a list of the batches that the log must hold.
pub(super) struct Bench {
    pub(super) directory: TempDir,
    pub(super) disk: Disk,
    pub(super) preparer: Preparer,
    pub(super) config: LogConfig,
    pub(super) log: PartitionLog,
    pub(super) operation: u64,
    pub(super) epoch: LeaderEpoch,
    /// All batches the log holds, in order.
    pub(super) batches: Vec<Batch>,
    pub(super) random: ChaCha8Rng,
    builder: BatchBuilder,
}

pub(super) fn config(durability: DurabilityMode) -> LogConfig {
    LogConfig {
        durability,
        commit_route: default_route(durability),
        commit_pipeline_depth: 1,
        segment_bytes: SEGMENT_BYTES,
        memory_bytes: 128 << 10,
        message_bytes_max: 128 << 10,
    }
}

/// Creates a temporary directory that supports `mode`. If none supports O_DIRECT, prints that the
/// test is skipped and returns `None`.
pub(super) fn directory(mode: DurabilityMode) -> Option<TempDir> {
    if !mode.is_direct() {
        // Prefer tmpfs, because the tests sync a lot and do not measure time.
        return tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).ok();
    }
    let candidates = [std::env::temp_dir(), Path::new(env!("CARGO_MANIFEST_DIR")).join("target")];
    for candidate in candidates {
        let Ok(directory) = tempfile::tempdir_in(candidate) else { continue };
        if device::block_bytes(directory.path(), mode).is_ok() {
            return Some(directory);
        }
    }
    eprintln!("SKIPPED for {mode}: no directory with O_DIRECT");
    None
}

impl Bench {
    /// Opens a new log. Returns `None` if no directory supports its durability mode.
    pub(super) fn new(config: LogConfig, seed: u64) -> Option<Bench> {
        let directory = directory(config.durability)?;
        // Remove the directory, since a new log does not have one yet.
        std::fs::remove_dir(directory.path()).expect("an empty directory");
        let mut disk = Disk::default();
        let preparer = Preparer::start().expect("a thread");
        let (log, recovery) = PartitionLog::open(
            directory.path(),
            TOPIC,
            &config,
            preparation(config.durability),
            &preparer,
            &mut disk,
        )
        .expect("a new log");
        assert_eq!(recovery.log_end_offset, Offset::ZERO);
        Some(Bench {
            directory,
            disk,
            preparer,
            config,
            log,
            operation: 0,
            epoch: LeaderEpoch(0),
            batches: Vec::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            builder: BatchBuilder::default(),
        })
    }

    /// Returns a new log of `mode` with the defaults.
    pub(super) fn of(mode: DurabilityMode) -> Option<Bench> {
        Bench::new(config(mode), 1)
    }

    /// Builds a batch of `records` records of about `record_bytes` each, of one of three producers.
    pub(super) fn build(&mut self, records: usize, record_bytes: usize) -> Bytes {
        self.builder.start(1_700_000_000_000);
        for _ in 0..records {
            let mut value = vec![0; record_bytes];
            self.random.fill(&mut value[..]);
            self.builder.push(0, None, &value);
        }
        let end = self.log.log_end_offset().0;
        let id = ProducerId(end % PRODUCERS);
        self.builder.finish_sequenced(id, ProducerEpoch(0), end as i32)
    }

    /// Appends a batch of `records` records as a leader does, and adds it to the list of expected
    /// batches.
    pub(super) fn append(&mut self, records: usize, record_bytes: usize) {
        let batch = self.build(records, record_bytes);
        let base_offset = self.log.log_end_offset();
        let end_offset = base_offset.plus(records as i64);
        self.log.append(&batch, base_offset, end_offset, self.epoch, true).expect("appended");
        let mut bytes = batch.to_vec();
        record::stamp(&mut bytes, base_offset, self.epoch);
        self.batches.push(Batch { base_offset, end_offset, bytes: bytes.into() });
        self.log.check_invariants();
    }

    /// Appends `count` batches of random shapes.
    pub(super) fn append_some(&mut self, count: usize) {
        for _ in 0..count {
            let records = self.random.random_range(1..4);
            let record_bytes = self.random.random_range(1..3000);
            self.append(records, record_bytes);
        }
    }

    /// Starts the log's writes, and returns the durable offset if it advanced.
    pub(super) fn start(&mut self) -> Option<Offset> {
        let moved = self.log.start_writes(&mut self.disk, &mut self.operation).expect("started");
        self.log.check_invariants();
        moved
    }

    /// Completes one pending operation.
    pub(super) fn complete(&mut self, at: usize) -> Option<Offset> {
        let (operation, result) = self.disk.complete(at);
        let moved = self.log.written(operation, result).expect("completed");
        self.log.check_invariants();
        moved
    }

    /// Starts and completes writes until every append is durable.
    pub(super) fn commit(&mut self) {
        self.start();
        while !self.disk.pending.is_empty() {
            self.complete(0);
            self.start();
        }
        assert_eq!(self.log.undurable_bytes(), 0);
        assert_eq!(self.log.durable_offset(), self.log.log_end_offset());
    }

    /// Reopens the log as after a crash of the process, with `config`.
    pub(super) fn reopen(&mut self, config: LogConfig) -> Recovery {
        self.try_reopen(config).expect("reopened")
    }

    pub(super) fn try_reopen(&mut self, config: LogConfig) -> Result<Recovery, StorageError> {
        self.log.segments.abandon();
        self.config = config;
        self.disk = Disk::default();
        let (log, recovery) = PartitionLog::open(
            self.directory.path(),
            TOPIC,
            &config,
            preparation(config.durability),
            &self.preparer,
            &mut self.disk,
        )?;
        self.log = log;
        assert_eq!(recovery.log_end_offset, self.log.log_end_offset());
        assert_eq!(self.log.durable_offset(), self.log.log_end_offset());
        self.log.check_invariants();
        Ok(recovery)
    }

    /// Makes one read from `from`, and returns the bytes and the offset after them.
    pub(super) fn read(
        &mut self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> (Vec<u8>, Offset) {
        let mut out = Vec::new();
        let end_offset = match self.log.read(from, until, bytes_max, &mut out).expect("in range") {
            Read::Memory { end_offset } => end_offset,
            Read::Disk(read) => {
                let operation = OperationId(u64::MAX);
                self.disk.submit_read(operation, read.file, read.position, read.length);
                let bytes = self.disk.take_read(operation);
                self.log.complete_disk_read(&read, bytes, &mut out).expect("batches")
            }
        };
        (out.concat(), end_offset)
    }

    /// Asserts that the log holds exactly the expected batches, `self.batches`.
    pub(super) fn check_content(&mut self) {
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        assert_eq!(self.batches.last().map_or(start, |batch| batch.end_offset), end);
        let mut from = start;
        let mut content = Vec::new();
        while from < end {
            let (bytes, next) = self.read(from, end, 20_000);
            assert!(next > from, "nothing at {from}, log {start} to {end}");
            content.extend_from_slice(&bytes);
            from = next;
        }
        let expected: Vec<u8> =
            self.batches.iter().flat_map(|batch| batch.bytes.iter().copied()).collect();
        assert!(content == expected, "{} bytes read, {} expected", content.len(), expected.len());
        (0..PRODUCERS).for_each(|id| self.check_producer(ProducerId(id)));
    }

    /// Asserts that the batches that the log remembers for producer `id` are that producer's
    /// newest.
    fn check_producer(&self, id: ProducerId) {
        let own = |batch: &&Batch| record::parse_batch(&batch.bytes).unwrap().producer_id == id.0;
        let expected: Vec<Offset> =
            self.batches.iter().filter(own).map(|batch| batch.base_offset).collect();
        match self.log.contents().producers.get(id) {
            KnownProducer::New => assert!(expected.is_empty(), "{id} is forgotten"),
            KnownProducer::Forgotten => assert!(self.log.log_start_offset() > Offset::ZERO),
            KnownProducer::Known(last) => {
                let found: Vec<Offset> =
                    last.batches().iter().map(|batch| batch.base_offset).collect();
                assert!(expected.ends_with(&found), "{id}: {found:?} of {expected:?}");
                assert!(last.older().is_some() || !found.is_empty(), "{id} has batches");
            }
        }
    }

    /// Drops the batches that end after `end` from the model, the list of batches that the log must
    /// hold.
    pub(super) fn cut_model(&mut self, end: Offset) {
        self.batches.retain(|batch| batch.end_offset <= end);
    }

    /// Returns the number of segments that hold batches. Reopening a log can add an empty one,
    /// because a trimmed segment is no longer zero-filled.
    pub(super) fn filled_segments(&self) -> usize {
        self.log.segments.list.iter().filter(|segment| segment.end_position > 0).count()
    }

    /// Returns the paths of the segments, in order.
    pub(super) fn segment_paths(&self) -> Vec<std::path::PathBuf> {
        let Ok(entries) = std::fs::read_dir(self.directory.path()) else { return Vec::new() };
        let mut paths: Vec<_> = entries.map(|entry| entry.expect("entry").path()).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        paths.sort();
        paths
    }
}

/// Returns the test configuration for `durability` with the inline commit route, on which writes
/// and syncs finish within the call that starts them.
pub(super) fn inline(durability: DurabilityMode) -> LogConfig {
    LogConfig { commit_route: CommitRoute::Inline, ..config(durability) }
}

/// Returns how the tests' logs prepare their segments: filled with zeros, unless the log is only
/// written to the page cache.
pub(super) fn preparation(mode: DurabilityMode) -> Preparation {
    match mode {
        DurabilityMode::PageCache | DurabilityMode::PageCacheFlush(_) => Preparation::Fallocate,
        _ => Preparation::ZeroFill,
    }
}
