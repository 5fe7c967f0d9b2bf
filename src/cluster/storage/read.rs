//! Batches out of the log: from memory at once, or a disk read the caller has to make.

use std::path::PathBuf;

use bytes::Bytes;

use crate::kafka::record::{BatchHeader, check_crc};
use crate::kafka::types::{LeaderEpoch, Offset};
use crate::runtime::engine::{FileId, Io, OperationId};

use super::disk::device;
use super::format::scan::{Step, step};
use super::memory::tail::Tail;
use super::segments::Segments;
use super::{PartitionLog, Runs, StorageError};

/// No disk read is longer unless one batch is: larger reads block the device for others
/// (spec/io.md section 1).
const DISK_READ_BYTES_MAX: usize = 1 << 20;

/// Read beyond what is asked for, as the index does not name every batch.
const DISK_READ_SLACK_BYTES: usize = 8 << 10;

/// Stands for a segment that is not open. Engines fail a read from it.
const CLOSED_FILE: FileId = FileId(u64::MAX);

/// Where the batches asked for are.
#[derive(Debug)]
pub enum Read {
    /// In memory: pushed already.
    Memory {
        /// Offset after the last batch pushed; where the read started if there was none.
        end_offset: Offset,
        /// Bytes pushed.
        bytes: usize,
    },
    /// On disk: submit this and give the result to [`PartitionLog::complete_disk_read`].
    Disk(DiskRead),
}

/// A read for [`crate::runtime::engine::Io::submit_read`].
#[derive(Clone, Debug)]
pub struct DiskRead {
    /// Which file.
    pub file: FileId,
    /// From which byte; aligned as the file needs it.
    pub position: u64,
    /// How many bytes; aligned likewise.
    pub length: usize,
    path: PathBuf,
    /// First offset wanted.
    from: Offset,
    until: Offset,
    bytes_max: usize,
    /// A known batch start at or before `from`, and its byte in the file.
    batch_offset: Offset,
    batch_position: u64,
    /// Cuts of the log when the read was planned.
    cuts: u64,
}

impl PartitionLog {
    /// Reads whole batches from the one with offset `from` on, none that ends past `until`: one at
    /// least if there is one, then no more than `bytes_max`. Batches in memory are pushed to `out`
    /// as few ranges, shared without a copy.
    ///
    /// Errors: [`StorageError::OffsetOutOfRange`], [`StorageError::Failed`].
    pub fn read(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        out: &mut Vec<Bytes>,
    ) -> Result<Read, StorageError> {
        self.read_as(from, until, bytes_max, Runs::Whole, out)
    }

    /// As [`PartitionLog::read`], with a choice of how batches in memory are pushed.
    pub(crate) fn read_as(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        runs: Runs,
        out: &mut Vec<Bytes>,
    ) -> Result<Read, StorageError> {
        self.health.check()?;
        if from < self.log_start_offset() || from > self.log_end_offset() {
            return Err(StorageError::OffsetOutOfRange {
                offset: from,
                log_start_offset: self.log_start_offset(),
                log_end_offset: self.log_end_offset(),
            });
        }
        if self.is_in_memory(from) || from >= until {
            let (end_offset, bytes) = self.writes.tail.read(from, until, bytes_max, runs, out);
            return Ok(Read::Memory { end_offset, bytes });
        }
        let tail = &self.writes.tail;
        let read = self.segments.plan_read(tail, from, until.min(tail.start_offset()), bytes_max);
        Ok(Read::Disk(DiskRead { cuts: self.cuts, ..read }))
    }

    /// Starts a disk read. A sealed segment is open only while it is read; at the limit on open
    /// files nothing is started and this gives `false`.
    pub(crate) fn submit_read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        read: &DiskRead,
    ) -> bool {
        let direct = self.segments.spec.direct;
        let opened = match (read.file == CLOSED_FILE)
            .then(|| device::open_segment(&read.path, false, direct))
        {
            Some(Ok(file)) => Some(io.register_file(file.into(), direct)),
            Some(Err(StorageError::Io { source, .. }))
                if matches!(source.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) =>
            {
                return false;
            }
            Some(Err(_)) | None => None,
        };
        io.submit_read(operation, opened.unwrap_or(read.file), read.position, read.length);
        opened.into_iter().for_each(|file| io.close_file(file));
        true
    }

    /// Whether [`PartitionLog::read`] finds what is there from this offset on in memory.
    pub fn is_in_memory(&self, from: Offset) -> bool {
        from >= self.writes.tail.start_offset()
    }

    /// Pushes the batches of a finished disk read, sliced out of `bytes`; gives the offset after
    /// the last. Nothing is pushed, and the read's start given, if the log was cut meanwhile.
    ///
    /// Checks the offset, length, leader epoch and CRC of every batch, and stops before a bad one.
    ///
    /// Errors: [`StorageError::CorruptRead`] if the first batch wanted is missing or corrupt.
    pub fn complete_disk_read(
        &self,
        read: &DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        self.health.check()?;
        if read.cuts != self.cuts || read.from < self.start_offset {
            return Ok(read.from);
        }
        read.take_batches(&bytes, &self.contents.epochs, out)
    }
}

impl Segments {
    /// Batches that are in memory no more, of which `tail` is what is.
    #[cold]
    fn plan_read(&self, tail: &Tail, from: Offset, until: Offset, bytes_max: usize) -> DiskRead {
        let at = self.holding(from);
        let (segment, until) = (&self.list[at], until.min(self.end_offset(at, until)));
        let (batch_offset, batch_position) = segment.index.floor(from);
        // Memory takes over at its start; below that, all is written.
        let end_position = match tail.start_place() {
            Some((base_offset, position)) if base_offset == segment.base_offset => position,
            _ => segment.end_position,
        };
        let needed = segment.index.ceiling(from).unwrap_or(end_position).min(end_position);
        let wanted = bytes_max.saturating_add(DISK_READ_SLACK_BYTES).min(DISK_READ_BYTES_MAX);
        let end = (batch_position + wanted as u64).min(end_position).max(needed);
        let block_bytes = self.spec.block_bytes;
        let position = batch_position - batch_position % block_bytes as u64;
        DiskRead {
            file: segment.registered_file().unwrap_or(CLOSED_FILE),
            position,
            length: (device::align_up(end, block_bytes) - position) as usize,
            path: segment.path.clone(),
            from,
            until,
            bytes_max,
            batch_offset,
            batch_position,
            cuts: 0,
        }
    }
}

impl DiskRead {
    fn take_batches(
        &self,
        bytes: &Bytes,
        epochs: &[(LeaderEpoch, Offset)],
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        let mut at = (self.batch_position - self.position) as usize;
        let mut expected = self.batch_offset;
        let mut run = 0..0;
        let mut total = 0;
        while expected < self.until {
            let rest = bytes.get(at..).unwrap_or_default();
            match step(rest, self.position + at as u64, expected) {
                Step::Padding(length) => at += length,
                Step::Batch(header) if is_intact(rest, &header, epochs) => {
                    let is_wanted = header.end_offset() > self.from;
                    let is_over = total > 0 && total + header.size_bytes > self.bytes_max;
                    if header.end_offset() > self.until || (is_wanted && is_over) {
                        break;
                    }
                    if is_wanted {
                        if run.end != at {
                            push_run(bytes, &mut run, out);
                            run.start = at;
                        }
                        run.end = at + header.size_bytes;
                        total += header.size_bytes;
                    }
                    at += header.size_bytes;
                    expected = header.end_offset();
                }
                _ if expected > self.from => break,
                _ => return Err(self.corrupt(at, expected)),
            }
        }
        push_run(bytes, &mut run, out);
        Ok(expected.max(self.from))
    }

    fn corrupt(&self, at: usize, expected: Offset) -> StorageError {
        let position = self.position + at as u64;
        StorageError::CorruptRead { path: self.path.clone(), position, expected }
    }
}

/// The CRC does not cover the leader epoch, so that is compared with the log's own record.
fn is_intact(bytes: &[u8], header: &BatchHeader, epochs: &[(LeaderEpoch, Offset)]) -> bool {
    let begun = &epochs[..epochs.partition_point(|(_, start)| *start <= header.base_offset)];
    begun.last().is_none_or(|(epoch, _)| *epoch == header.leader_epoch)
        && check_crc(bytes, header).is_ok()
}

fn push_run(bytes: &Bytes, run: &mut std::ops::Range<usize>, out: &mut Vec<Bytes>) {
    if run.start < run.end {
        out.push(bytes.slice(run.clone()));
    }
    *run = 0..0;
}
