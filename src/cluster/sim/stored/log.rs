//! Wraps the broker's real log, and records the batches that are appended to it.

use std::io;
use std::rc::Rc;

use bytes::Bytes;

use super::Defect;
use super::machine::{Reported, Shared};
use crate::cluster::log_manager;
use crate::cluster::shard::{Log, LogRead, ReadRange};
use crate::cluster::sim::disk::{Batch, Disk};
use crate::cluster::sim::scenarios;
use crate::cluster::storage::simulated::{append_as_fetched, append_as_received};
use crate::cluster::storage::{self, Contents, DiskRead, SegmentSummary, StorageError};
use crate::kafka::protocol::partition::BatchSpan;
use crate::kafka::record;
use crate::kafka::types::{Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId, TopicPartition};
use crate::runtime::engine::{Io, OperationId};

pub(crate) struct StoredLog {
    pub(super) id: TopicPartition,
    pub(crate) log: log_manager::Log,
    /// A record of the batches that were appended to the real log. Its flushed end is that log's
    /// durable offset.
    pub(crate) disk: Disk,
    pub(super) shared: Rc<Shared>,
}

impl StoredLog {
    /// Records offsets that were reported to other nodes, and so must survive a crash.
    pub(crate) fn note_reported(&self, start: Offset, end: Option<Offset>) {
        let mut all = self.shared.reported.borrow_mut();
        let known = all.entry(self.id).or_insert(Reported { start, end });
        *known = Reported { start: known.start.max(start), end: known.end.max(end) };
    }

    pub(super) fn note_durable<T>(&mut self, result: T) -> T {
        self.disk.flush(self.log.durable_offset());
        result
    }
}

impl Log for StoredLog {
    type DiskRead = DiskRead;

    fn make_files(&mut self) -> Result<bool, StorageError> {
        if self.shared.defect == Some(Defect::FilesAtFirstAppend) {
            return Ok(self.log.partition_log().has_files() || !self.shared.drive.is_full());
        }
        self.log.make_files()
    }

    fn has_space(&mut self) -> bool {
        !self.shared.is_on_reserve.get()
    }

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        if self.shared.splices_batches {
            let log = self.log.partition_log_mut();
            append_as_received(log, batch, base_offset, end_offset, leader_epoch, stamp)?;
        } else {
            self.log.append(batch, base_offset, end_offset, leader_epoch, stamp)?;
        }
        let mut bytes = batch.to_vec();
        if stamp {
            record::stamp(&mut bytes, base_offset, leader_epoch);
        }
        let span = BatchSpan { base_offset, end_offset, leader_epoch };
        self.disk.append(Batch { span, bytes: bytes.into() });
        Ok(())
    }

    fn append_in_place(&mut self, records: &Bytes) -> Result<usize, StorageError> {
        if !self.shared.splices_batches {
            return Ok(0);
        }
        let count = append_as_fetched(self.log.partition_log_mut(), records)?;
        for (header, range) in record::batches(records).flatten().take(count) {
            let (base_offset, leader_epoch) = (header.base_offset, header.leader_epoch);
            let span = BatchSpan { base_offset, end_offset: header.end_offset(), leader_epoch };
            self.disk.append(Batch { span, bytes: Bytes::copy_from_slice(&records[range]) });
        }
        if count > 1 {
            self.shared.count(scenarios::RUN_SPLICED, true);
        }
        Ok(count)
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<DiskRead>, StorageError> {
        self.log.read(io, operation, wanted, out)
    }

    fn read_to_send(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<DiskRead>, StorageError> {
        let before = out.len();
        let read = self.log.read_to_send(io, operation, wanted, out);
        if out.get(before).is_some_and(|piece| record::batches(piece).next().is_none()) {
            self.shared.count(scenarios::SPLICED, true);
        }
        read
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        self.log.is_in_memory(from)
    }

    /// Finishes a disk read. The simulated disk corrupts nothing, so a read that the log rejects as
    /// corrupt is reported as a bug in the log.
    fn finish_read(
        &self,
        read: &DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        self.log.finish_read(read, bytes, out).inspect_err(|error| {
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
        self.log.segments()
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
        self.log.set_segment_bytes(bytes);
    }

    fn set_flush(&mut self, flush: Option<Flush>) -> bool {
        self.log.set_flush(flush)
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

    fn stored_start_offset(&self) -> Option<Offset> {
        let is_sound = self.shared.defect != Some(Defect::ReportedBeforeStored);
        self.log.stored_start_offset().filter(|_| is_sound)
    }

    fn has_pending_cut(&self) -> bool {
        self.log.has_pending_cut()
    }

    fn active_segment_start(&self) -> Offset {
        self.log.active_segment_start()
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
        if self.shared.defect == Some(Defect::FetchAfterRestart) && self.log.has_pending_cut() {
            // Report a huge backlog, so that the follower's memory limit holds its next fetch back.
            // That is the injected bug.
            return 1 << 40;
        }
        self.log.undurable_bytes()
    }

    fn memory_bytes(&self) -> usize {
        self.log.memory_bytes()
    }

    fn forget_oldest(&mut self) -> bool {
        self.log.forget_oldest()
    }

    fn stored_bytes(&self) -> u64 {
        self.log.stored_bytes()
    }

    fn in_flight(&self) -> usize {
        if self.shared.defect == Some(Defect::UncountedFlush) {
            return storage::simulated::groups_in_flight(self.log.partition_log());
        }
        self.log.in_flight()
    }

    fn name(&self) -> String {
        self.log.name()
    }
}
