//! Adapts a partition log to the shard's `Log` trait, and counts it against the broker's limit on
//! open files.

use std::{fmt, io};

use bytes::Bytes;

use super::Warn;
use super::capacity::{self, OpenReplica, OpenReplicas};
use super::stored_logs::STRAY_DIRECTORY;
use crate::cluster::shard::{self, LogRead, ReadRange};
use crate::cluster::storage::{
    self, Contents, DiskRead, PartitionLog, Read, Runs, SegmentSummary, StorageError,
};
use crate::config::node::LogConfig;
use crate::kafka::types::{DurabilityMode, Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId};
use crate::runtime::engine::{Io, OperationId};

/// A partition log that counts against the broker's open-file limit while it has files open.
pub(crate) struct Log {
    pub(super) log: PartitionLog,
    /// The broker's log configuration, without the topic's overrides.
    config: LogConfig,
    open: OpenReplicas,
    counted: Option<OpenReplica>,
    has_refused: bool,
    /// Records below this offset may have been committed under metadata that the controllers lost
    /// in a restore from backup. They are copied to `stray/` before a truncation drops them.
    pub(super) unverified_end: Offset,
    warn: Warn,
}

impl Log {
    pub(super) fn new(log: PartitionLog, config: LogConfig, open: OpenReplicas, warn: Warn) -> Log {
        let counted = log.has_files().then(|| open.one());
        Log { log, config, open, counted, has_refused: false, unverified_end: Offset::ZERO, warn }
    }

    /// Returns the underlying log, for the simulator's deliberately injected bugs.
    pub(crate) fn partition_log(&self) -> &PartitionLog {
        &self.log
    }

    pub(crate) fn partition_log_mut(&mut self) -> &mut PartitionLog {
        &mut self.log
    }

    fn read_as(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        runs: Runs,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<DiskRead>, StorageError> {
        Ok(match self.log.read_as(wanted.from, wanted.until, wanted.bytes_max, runs, out)? {
            Read::Memory { end_offset } => LogRead::Done(end_offset),
            Read::Disk(read) if self.log.submit_read(io, operation, &read) => {
                LogRead::Started(read)
            }
            // No file descriptor is free. The read returns nothing, and the client fetches again.
            Read::Disk(_) => LogRead::Done(wanted.from),
        })
    }

    /// Copies the records from `offset` up to `unverified_end` to `stray/`, before a truncation
    /// drops them.
    fn keep_unverified(&mut self, offset: Offset) {
        if offset >= self.unverified_end {
            return;
        }
        let end = std::mem::replace(&mut self.unverified_end, offset);
        let directory = self.log.directory();
        let name = format!("truncated-{}", uuid::Uuid::new_v4().simple());
        let copy = directory.with_file_name(STRAY_DIRECTORY).join(name);
        match storage::keep_records(directory, offset..end, &copy) {
            Ok(()) => (self.warn)(format_args!(
                "{}: the records from offset {offset} on are kept in {}, which can be removed \
                 unless the controllers were restored from a backup",
                directory.display(),
                copy.display()
            )),
            Err(error) => {
                // Remove the partial copy, which would hold on to disk space that the log needs.
                let _ = std::fs::remove_dir_all(&copy);
                (self.warn)(format_args!(
                    "{}: truncated without a copy: {error}",
                    directory.display()
                ));
            }
        }
    }

    /// Warns that the log rejects appends, and why. Only the first call warns.
    fn refuse(&mut self, why: &dyn fmt::Display) {
        if !std::mem::replace(&mut self.has_refused, true) {
            let directory = self.log.directory().display();
            (self.warn)(format_args!("{directory}: takes no records: {why}"));
        }
    }
}

impl shard::Log for Log {
    type DiskRead = DiskRead;

    fn make_files(&mut self) -> Result<bool, StorageError> {
        if self.counted.is_some() {
            return Ok(true);
        }
        if !self.open.have_room() {
            self.refuse(&capacity::too_few_files());
            return Ok(false);
        }
        // Check for space now: the files are created in the background, where a failure ends the
        // broker.
        if !self.log.has_files() && !self.log.has_space_for_files() {
            self.refuse(&capacity::full_disk());
            return Ok(false);
        }
        self.log.make_files()?;
        self.counted = Some(self.open.one());
        Ok(true)
    }

    fn has_space(&mut self) -> bool {
        let has_space = storage::reserve::replenish();
        if !has_space {
            self.refuse(&capacity::full_disk());
        }
        has_space
    }

    fn begin_close(&mut self) {
        self.log.begin_close();
    }

    fn disk_read_bytes(&self, read: &DiskRead) -> Option<usize> {
        Some(read.length)
    }

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        self.log.append_received(batch, base_offset, end_offset, leader_epoch, stamp)
    }

    fn append_in_place(&mut self, records: &Bytes) -> Result<usize, StorageError> {
        self.log.append_in_place(records)
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<DiskRead>, StorageError> {
        self.read_as(io, operation, wanted, Runs::Whole, out)
    }

    fn read_to_send(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<DiskRead>, StorageError> {
        self.read_as(io, operation, wanted, Runs::Split, out)
    }

    fn active_segment_start(&self) -> Offset {
        storage::active_segment_start(&self.log)
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        self.log.is_in_memory(from)
    }

    fn finish_read(
        &self,
        read: &DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        self.log.complete_disk_read(read, bytes, out)
    }

    fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.log.start_writes(io, next_operation)
    }

    fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        self.log.written(operation, result)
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
        self.keep_unverified(to);
        self.log.truncate(io, to)
    }

    fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError> {
        self.keep_unverified(at);
        self.log.restart(io, at)
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        self.log.segment_summaries()
    }

    fn advance_log_start(&mut self, io: &mut dyn Io, to: Offset) -> Result<(), StorageError> {
        self.log.advance_log_start(io, to)
    }

    fn roll(&mut self) {
        self.log.roll();
    }

    fn set_segment_bytes(&mut self, bytes: Option<u64>) {
        self.log.set_segment_bytes(bytes.unwrap_or(self.config.segment_bytes));
    }

    fn set_flush(&mut self, flush: Option<Flush>) -> bool {
        let mut config = self.config;
        if let Some(flush) = flush {
            config.durability = DurabilityMode::PageCacheFlush(flush);
            if self.config.durability == DurabilityMode::PageCache {
                config.commit_route = storage::default_route(config.durability);
            }
        }
        self.log.set_buffered_mode(&config) || flush.is_none()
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
        Some(self.log.stored_start_offset())
    }

    fn has_pending_cut(&self) -> bool {
        self.log.has_pending_cut()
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
        self.log.in_flight()
    }

    fn name(&self) -> String {
        self.log.directory().display().to_string()
    }
}
