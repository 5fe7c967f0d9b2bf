//! A model of a replica's log: a [`Disk`] with the interface of `storage`. Flushes and reads of old
//! records complete asynchronously.

use std::collections::BTreeMap;
use std::io;

use bytes::{Bytes, BytesMut};

use super::disk::{Batch, Disk};
use super::retention::Archive;
use crate::cluster::shard::{Log, LogRead, ReadRange};
use crate::cluster::storage::{Contents, SegmentSummary, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::protocol::partition::BatchSpan;
use crate::kafka::record;
use crate::kafka::types::{DurabilityMode, LeaderEpoch, Offset, Sync, TopicPartition};
use crate::runtime::engine::{FileId, Io, OperationId, Route, Write};

/// A placeholder file id: model logs have no files, and the simulation only needs to know which
/// shard an operation belongs to.
const FILE: FileId = FileId(0);

const SEGMENT_BATCHES: usize = 5;

/// An in-memory implementation of [`Log`].
#[derive(Debug)]
pub struct ModelLog {
    disk: Disk,
    /// The log's configuration. This in-memory log reads its byte limits, such as `memory_bytes`,
    /// as numbers of batches.
    config: LogConfig,
    durable_offset: Offset,
    contents: Contents,
    /// The log's end offset and digest when the flush in progress began, if there is one.
    flush: Option<(Offset, u64)>,
    cuts: u64,
    /// The log start offset, which the next flush makes durable.
    start: Offset,
    /// The virtual time, in milliseconds, at which the log reached each end offset. Time-based
    /// retention uses it in place of record timestamps.
    written_ms: BTreeMap<Offset, i64>,
    id: TopicPartition,
    archive: Archive,
}

impl ModelLog {
    /// Opens the log on `disk`. In a synced mode, existing batches are synced before they count as
    /// durable.
    pub fn open(
        id: TopicPartition,
        mut disk: Disk,
        config: &LogConfig,
        archive: Archive,
    ) -> ModelLog {
        if config.durability == DurabilityMode::Fsync {
            disk.flush(disk.end());
        }
        let mut contents = Contents::starting_at(disk.restarted_at);
        for Batch { span, bytes } in disk.batches(disk.restarted_at, disk.end()) {
            if let Ok(header) = record::parse_batch(bytes) {
                contents.append(&header, span.end_offset, span.leader_epoch);
            }
        }
        let (start, durable_offset) = (disk.log_start, disk.end());
        // As in the real log, drop the leader epochs before the one that contains the log start
        // offset.
        let begun = contents.epochs.partition_point(|(_, first)| *first <= start);
        contents.epochs.drain(..begun.saturating_sub(1));
        ModelLog {
            disk,
            config: *config,
            durable_offset,
            contents,
            flush: None,
            cuts: 0,
            start,
            written_ms: BTreeMap::new(),
            id,
            archive,
        }
    }

    /// Returns the stored batches.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Returns the stored batches when the process ends.
    pub fn into_disk(self) -> Disk {
        self.disk
    }

    fn take(&self, wanted: ReadRange, out: &mut Vec<Bytes>) -> Offset {
        let (mut end, mut bytes) = (wanted.from, 0);
        for batch in self.disk.batches(wanted.from, wanted.until) {
            bytes += batch.bytes.len();
            if bytes > wanted.bytes_max && end > wanted.from {
                break;
            }
            end = batch.span.end_offset;
            out.push(batch.bytes.clone());
        }
        end
    }

    /// Advances the durable offset to `end` if the log's mode is `durability`. Returns the new
    /// durable offset if it moved.
    fn reached(&mut self, end: Offset, durability: DurabilityMode) -> Option<Offset> {
        let has_moved = self.config.durability == durability && self.durable_offset < end;
        has_moved.then(|| {
            self.durable_offset = end;
            end
        })
    }
}

impl Log for ModelLog {
    /// The requested range, and the number of truncations before the read.
    type DiskRead = (ReadRange, u64);

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        let (start, end) = (base_offset, end_offset);
        let header = self.contents.check(batch, start, end, leader_epoch, stamp)?;
        let mut bytes = BytesMut::from(&batch[..]);
        if stamp {
            record::stamp(&mut bytes, base_offset, leader_epoch);
        }
        self.contents.append(&header, end_offset, leader_epoch);
        let span = BatchSpan { base_offset, end_offset, leader_epoch };
        self.disk.append(Batch { span, bytes: bytes.freeze() });
        Ok(())
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<Self::DiskRead>, StorageError> {
        let (log_start_offset, log_end_offset) = (self.start, self.disk.end());
        if wanted.from < log_start_offset || wanted.from > log_end_offset {
            let offset = wanted.from;
            return Err(StorageError::OffsetOutOfRange {
                offset,
                log_start_offset,
                log_end_offset,
            });
        }
        if self.is_in_memory(wanted.from) {
            return Ok(LogRead::Done(self.take(wanted, out)));
        }
        io.submit_read(operation, FILE, 0, 0);
        Ok(LogRead::Started((wanted, self.cuts)))
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        self.disk.batches_from(from) <= self.config.memory_bytes
    }

    fn finish_read(
        &self,
        &(wanted, cuts): &Self::DiskRead,
        _: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        Ok(if cuts == self.cuts { self.take(wanted, out) } else { wanted.from })
    }

    fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        let end = self.disk.end();
        self.written_ms.entry(end).or_insert((io.now().0 / 1_000_000) as i64);
        if self.flush.is_none()
            && self.disk.unflushed_count() > 0
            && let Some(digest) = self.disk.digest_at(end)
        {
            let operation = OperationId(*next_operation);
            *next_operation += 1;
            self.flush = Some((end, digest));
            let (data, sync) = (Bytes::new(), Sync::Fdatasync);
            let write =
                Write { operation, file: FILE, position: 0, data, sync, route: Route::Async };
            io.submit_write(write);
        }
        Ok(self.reached(end, DurabilityMode::PageCache))
    }

    fn written(
        &mut self,
        operation: OperationId,
        _: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        let unknown = StorageError::UnknownOperation(operation.0);
        let (end, digest) = self.flush.take().ok_or(unknown)?;
        // Ignore the flush if the log has since been truncated and rewritten.
        if self.disk.digest_at(end) != Some(digest) {
            return Ok(None);
        }
        self.disk.flush(end);
        self.disk.log_start = self.start.min(self.disk.flushed_end());
        Ok(self.reached(end, DurabilityMode::Fsync))
    }

    fn truncate(&mut self, _: &mut dyn Io, to: Offset) -> Result<Offset, StorageError> {
        if to >= self.disk.end() {
            return Ok(self.disk.end());
        }
        let end = self.disk.truncate(to);
        self.cuts += 1;
        self.contents.truncate(end);
        self.durable_offset = self.durable_offset.min(end);
        Ok(end)
    }

    fn restart(&mut self, _: &mut dyn Io, at: Offset) -> Result<(), StorageError> {
        self.disk = self.archive.restarted(self.id, at);
        self.start = at;
        self.cuts += 1;
        self.contents = Contents::starting_at(at);
        self.durable_offset = at;
        Ok(())
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        let expired = self.disk.batches_from(Offset::ZERO) - self.disk.batches_from(self.start);
        let kept: Vec<_> =
            (expired..).zip(self.disk.batches(self.start, self.disk.end())).collect();
        let segments = kept.chunk_by(|_, (index, _)| index % SEGMENT_BATCHES > 0);
        let summaries = segments.map(|batches| {
            let end_offset = batches[batches.len() - 1].1.span.end_offset;
            SegmentSummary {
                base_offset: batches[0].1.span.base_offset,
                end_offset,
                bytes: batches.iter().map(|(_, batch)| batch.bytes.len() as u64).sum(),
                largest_timestamp_ms: self
                    .written_ms
                    .range(end_offset..)
                    .next()
                    .map_or(0, |(_, ms)| *ms),
            }
        });
        summaries.collect()
    }

    fn advance_log_start(&mut self, _: &mut dyn Io, to: Offset) -> Result<(), StorageError> {
        self.start = self.start.max(to.min(self.durable_offset));
        self.archive.keep(self.id, &self.disk, self.start);
        Ok(())
    }

    fn delete(self, _: &mut dyn Io) -> Result<(), StorageError> {
        Ok(())
    }

    fn contents(&self) -> &Contents {
        &self.contents
    }

    fn log_start_offset(&self) -> Offset {
        self.start
    }

    /// Returns the first offset of the last segment, where a model segment holds `SEGMENT_BATCHES`
    /// batches.
    fn active_segment_start(&self) -> Offset {
        self.disk.active_segment_start(SEGMENT_BATCHES).max(self.start)
    }

    fn durable_offset(&self) -> Offset {
        self.durable_offset
    }

    fn age_producers(&mut self) {
        self.contents.producers.age();
    }

    fn undurable_bytes(&self) -> usize {
        if self.durable_offset < self.disk.end() { self.disk.unflushed_count() } else { 0 }
    }

    fn stored_bytes(&self) -> u64 {
        0 // No simulated client asks.
    }

    fn in_flight(&self) -> usize {
        usize::from(self.flush.is_some())
    }

    fn name(&self) -> String {
        "a log".to_owned()
    }
}
