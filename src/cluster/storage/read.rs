//! Reads batches from a log. Batches in memory are returned at once; for older ones, the caller
//! gets a disk read to submit.

use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;

use crate::kafka::record::{self, BatchHeader, check_crc};
use crate::kafka::types::{LeaderEpoch, Offset};
use crate::runtime::engine::{FileId, Io, OperationId};

use super::disk::device;
use super::format::scan::{Step, step};
use super::journal::reading::Wanted;
use super::memory::tail::Tail;
use super::segments::Segments;
use super::{PartitionLog, Runs, StorageError};

/// The longest disk read, in bytes, unless more is needed to reach the end of the first wanted
/// batch. With glommio, a read of more than 6 MB can hang (spec/io.md section 1).
pub(super) const DISK_READ_BYTES_MAX: usize = 1 << 20;

/// The bytes that a disk read fetches beyond the requested amount, because the index is sparse and
/// the read may begin before the wanted batch.
const DISK_READ_SLACK_BYTES: usize = 8 << 10;

/// A placeholder file id for a segment that is not open. The I/O engines fail a read that uses it.
const CLOSED_FILE: FileId = FileId(u64::MAX);

/// The outcome of a read: the batches were in memory, or they must be read from disk.
#[derive(Debug)]
pub enum Read {
    /// The batches were in memory, and have been pushed to the caller's list.
    Memory {
        /// The offset after the last batch pushed, or the read's start if none was.
        end_offset: Offset,
    },
    /// The batches are on disk. Submit this read, and pass its result to
    /// [`PartitionLog::complete_disk_read`].
    Disk(DiskRead),
}

/// A read for [`crate::runtime::engine::Io::submit_read`]. That of a journaled log names no file,
/// and runs on a background thread.
#[derive(Clone, Debug)]
pub struct DiskRead {
    /// The segment file to read.
    pub file: FileId,
    /// The byte position of the read, aligned as the file requires.
    pub position: u64,
    /// The length of the read in bytes, aligned as the file requires.
    pub length: usize,
    pub(super) path: PathBuf,
    /// The first offset that the caller wants.
    from: Offset,
    until: Offset,
    bytes_max: usize,
    /// The base offset of an indexed batch at or before `from`. `batch_position` is its byte
    /// position in the file.
    batch_offset: Offset,
    batch_position: u64,
    /// The number of times that the log had been truncated or restarted empty when the read was
    /// planned. If that has changed, the read is stale.
    cuts: u64,
}

impl PartitionLog {
    /// Reads whole batches, from the one that contains `from` to the last that ends at or before
    /// `until`.
    ///
    /// The first batch is returned whatever its size; further ones only within `bytes_max`. Batches
    /// in memory are pushed to `out` without a copy, in as few ranges as possible.
    ///
    /// # Errors
    /// [`StorageError::OffsetOutOfRange`] or [`StorageError::Failed`].
    pub fn read(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        out: &mut Vec<Bytes>,
    ) -> Result<Read, StorageError> {
        self.read_as(from, until, bytes_max, Runs::Whole, out)
    }

    /// Reads like [`PartitionLog::read`]. `runs` says whether a batch in memory may be pushed in
    /// several pieces.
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
            let end_offset = self.writes.tail.read(from, until, bytes_max, runs, out);
            return Ok(Read::Memory { end_offset });
        }
        let tail = &self.writes.tail;
        let until = until.min(tail.start_offset());
        let read = match self.journaled {
            Some(_) => DiskRead::of_journal(self.directory().to_owned(), from, until, bytes_max),
            None => self.segments.plan_read(tail, from, until, bytes_max),
        };
        Ok(Read::Disk(DiskRead { cuts: self.cuts, ..read }))
    }

    /// Starts a disk read, opening the segment just for this read if its file is closed. Returns
    /// false, and starts nothing, if the limit on open files is reached.
    pub(crate) fn submit_read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        read: &DiskRead,
    ) -> bool {
        if let Some(log) = &self.journaled {
            let wanted = Wanted { from: read.from, until: read.until, bytes_max: read.length };
            log.reader.submit(operation, log.home.id, wanted);
            return true;
        }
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

    /// Returns whether [`PartitionLog::read`] can serve the batches from offset `from` on from
    /// memory.
    pub fn is_in_memory(&self, from: Offset) -> bool {
        from >= self.writes.tail.start_offset()
    }

    /// Pushes the batches of a finished disk read to `out`, as slices of `bytes`, and returns the
    /// offset after the last.
    ///
    /// If the log was truncated or restarted meanwhile, nothing is pushed and the read's start is
    /// returned. The offset, length, leader epoch and CRC of every batch are checked, and the read
    /// stops before a bad one.
    ///
    /// # Errors
    /// [`StorageError::CorruptRead`] if the first wanted batch is missing or corrupt.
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
        if self.journaled.is_some() {
            let last = intact_batches(&bytes, read.from, &self.contents.epochs).last();
            let (header, range) = last.ok_or_else(|| read.corrupt(0, read.from))?;
            out.push(bytes.slice(..range.end));
            return Ok(header.end_offset());
        }
        read.take_batches(&bytes, &self.contents.epochs, out)
    }
}

impl Segments {
    /// Plans a disk read of batches that are no longer in memory. `tail` holds those that still
    /// are.
    #[cold]
    fn plan_read(&self, tail: &Tail, from: Offset, until: Offset, bytes_max: usize) -> DiskRead {
        let at = self.holding(from);
        let (segment, until) = (&self.list[at], until.min(self.end_offset(at, until)));
        let (batch_offset, batch_position) = segment.index.floor(from);
        // Stop where the batches in memory begin, because only the bytes before that are sure to be
        // written.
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
    fn of_journal(path: PathBuf, from: Offset, until: Offset, bytes_max: usize) -> DiskRead {
        DiskRead {
            file: CLOSED_FILE,
            position: 0,
            length: bytes_max.min(DISK_READ_BYTES_MAX),
            path,
            from,
            until,
            bytes_max,
            batch_offset: from,
            batch_position: 0,
            cuts: 0,
        }
    }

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

/// Returns the consecutive batches at the front of `bytes`, up to the first that is not intact. The
/// first must contain the offset `from`.
pub(super) fn intact_batches(
    bytes: &[u8],
    from: Offset,
    epochs: &[(LeaderEpoch, Offset)],
) -> impl Iterator<Item = (BatchHeader, Range<usize>)> {
    let mut next = None;
    record::batches(bytes).map_while(Result::ok).take_while(move |(header, range)| {
        let is_next = match next.replace(header.end_offset()) {
            Some(expected) => header.base_offset == expected,
            None => (header.base_offset..header.end_offset()).contains(&from),
        };
        is_next && is_intact(&bytes[range.clone()], header, epochs)
    })
}

/// Checks a batch's CRC and its leader epoch. The CRC does not cover the epoch, so that is compared
/// with the log's `epochs`.
fn is_intact(bytes: &[u8], header: &BatchHeader, epochs: &[(LeaderEpoch, Offset)]) -> bool {
    let begun = &epochs[..epochs.partition_point(|(_, start)| *start <= header.base_offset)];
    begun.last().is_none_or(|(epoch, _)| *epoch == header.leader_epoch)
        && check_crc(bytes, header).is_ok()
}

fn push_run(bytes: &Bytes, run: &mut Range<usize>, out: &mut Vec<Bytes>) {
    if run.start < run.end {
        out.push(bytes.slice(run.clone()));
    }
    *run = 0..0;
}
