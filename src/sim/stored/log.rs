//! A real partition log as the host sees it, with a record of the batches that it was given.

use std::io;
use std::rc::Rc;

use bytes::Bytes;

use super::Defect;
use super::machine::Shared;
use crate::config::node::LogConfig;
use crate::engine::{Io, OperationId};
use crate::host::{Log, Reading, Wanted};
use crate::protocol::partition::BatchSpan;
use crate::record;
use crate::sim::disk::{Batch, Disk};
use crate::storage::{self, Contents, DiskRead, PartitionLog, Read, SegmentSummary, StorageError};
use crate::types::{
    DurabilityMode, Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId, TopicPartition,
};

pub(crate) struct StoredLog {
    pub(super) id: TopicPartition,
    pub(super) log: PartitionLog,
    /// What the log was given. Its flushed end is the log's durable offset.
    pub(crate) disk: Disk,
    /// Without the topic's overrides.
    pub(super) config: LogConfig,
    pub(super) shared: Rc<Shared>,
}

impl StoredLog {
    pub(super) fn note_durable<T>(&mut self, result: T) -> T {
        self.disk.flush(self.log.durable_offset());
        result
    }
}

impl Log for StoredLog {
    type DiskRead = DiskRead;

    fn make_files(&mut self) -> Result<bool, StorageError> {
        if !self.log.has_files() && self.shared.drive.is_full() {
            return Ok(false);
        }
        if self.shared.defect == Some(Defect::FilesAtFirstAppend) {
            return Ok(true);
        }
        self.log.make_files().map(|()| true)
    }

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        self.log.append(batch, base_offset, end_offset, leader_epoch, stamp)?;
        let mut bytes = batch.to_vec();
        if stamp {
            record::stamp(&mut bytes, base_offset, leader_epoch);
        }
        let span = BatchSpan { base_offset, end_offset, leader_epoch };
        self.disk.append(Batch { span, bytes: bytes.into() });
        Ok(())
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: Wanted,
        out: &mut Vec<Bytes>,
    ) -> Result<Reading<DiskRead>, StorageError> {
        Ok(match self.log.read(wanted.from, wanted.until, wanted.bytes_max, out)? {
            Read::Memory { end_offset, .. } => Reading::Done(end_offset),
            Read::Disk(read) if self.log.submit_read(io, operation, &read) => {
                Reading::Started(read)
            }
            Read::Disk(_) => Reading::Done(wanted.from),
        })
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        self.log.is_in_memory(from)
    }

    /// The drive damages nothing, so a read that the log rejects is the log's own mistake.
    fn finish_read(
        &self,
        read: &DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        self.log.complete_disk_read(read, bytes, out).inspect_err(|error| {
            if matches!(error, StorageError::CorruptRead { .. }) {
                self.shared.report("reads_find_batches", error.to_string());
            }
        })
    }

    fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        let started = self.log.start_writes(io, next_operation);
        self.note_durable(started)
    }

    fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        let written = self.log.written(operation, result);
        self.note_durable(written)
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        self.log.deadline()
    }

    fn on_deadline(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<(), StorageError> {
        self.log.on_deadline(io, next_operation)
    }

    fn truncate(&mut self, io: &mut dyn Io, to: Offset) -> Result<Offset, StorageError> {
        let restarts = to < self.log.log_start_offset();
        let end = self.log.truncate(io, to)?;
        if end < self.disk.end() {
            self.shared.supersede(self.id, self.disk.clone());
            if self.disk.truncate(end) != end {
                self.disk.restart(end);
            }
            if restarts {
                self.disk.restarted_at = end;
            }
        }
        Ok(end)
    }

    fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError> {
        self.log.restart(io, at)?;
        let restarted = self.shared.archive.restarted(self.id, at);
        self.shared.supersede(self.id, std::mem::replace(&mut self.disk, restarted));
        Ok(())
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        self.log.segment_summaries()
    }

    fn advance_log_start(&mut self, io: &mut dyn Io, to: Offset) -> Result<(), StorageError> {
        self.log.advance_log_start(io, to)?;
        let start = self.log.log_start_offset();
        self.disk.log_start = self.disk.log_start.max(start);
        self.shared.archive.keep(self.id, &self.disk, start);
        Ok(())
    }

    fn roll(&mut self) {
        self.log.roll();
    }

    fn set_segment_bytes(&mut self, bytes: Option<u64>) {
        self.log.set_segment_bytes(bytes.unwrap_or(self.config.segment_bytes));
    }

    fn set_flush(&mut self, flush: Option<Flush>) -> bool {
        let durability = flush.map_or(self.config.durability, DurabilityMode::PageCacheFlush);
        self.log.set_buffered_mode(&LogConfig { durability, ..self.config }) || flush.is_none()
    }

    fn delete(self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.log.delete(io)
    }

    fn contents(&self) -> &Contents {
        self.log.contents()
    }

    fn log_start_offset(&self) -> Offset {
        self.log.log_start_offset()
    }

    fn active_segment_start(&self) -> Offset {
        storage::active_segment_start(&self.log)
    }

    fn durable_offset(&self) -> Offset {
        self.log.durable_offset()
    }

    fn age_producers(&mut self) {
        self.log.age_producers();
    }

    fn bound_forgotten_producers(&mut self, first_unissued: ProducerId) {
        self.log.bound_forgotten_producers(first_unissued);
    }

    fn undurable_bytes(&self) -> usize {
        self.log.undurable_bytes()
    }

    fn memory_bytes(&self) -> usize {
        storage::memory_bytes(&self.log)
    }

    fn forget_oldest(&mut self) -> bool {
        storage::forget_oldest(&mut self.log)
    }

    fn stored_bytes(&self) -> u64 {
        self.log.stored_bytes()
    }

    fn in_flight(&self) -> usize {
        if self.shared.defect == Some(Defect::UncountedFlush) {
            return storage::simulated::groups_in_flight(&self.log);
        }
        self.log.in_flight()
    }

    fn name(&self) -> String {
        self.log.directory().display().to_string()
    }
}
