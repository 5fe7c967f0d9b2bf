//! A shard's journal, which makes the appends of all its logs durable with one write and one sync.
//!
//! The file is a ring of groups, each of which is the entries of one write. An idle journal writes
//! a group at once, and entries that arrive meanwhile form the next group. The space before the
//! last checkpoint is reused, and a full journal holds groups back.
//!
//! `format` defines the bytes, `file` has the blocking operations, `location` finds the directory,
//! `marker` records which journals a start must find, and `replay` with `effect` does the recovery.
//! `shard` drives the checkpoints.

mod effect;
mod file;
mod format;
pub(super) mod location;
mod marker;
pub(super) mod replay;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::file::JournalFile;
pub(super) use self::format::{Change, Entry, Mark};
use self::format::{GROUP_HEADER_BYTES, GroupHeader, Header};
use self::marker::Marker;
use super::background::queue::{Notifier, Queue};
use super::disk::activity::{self, Disk, Waiter};
use super::disk::device;
use super::memory::aligned::Chunk;
use super::write::mode::Plan;
use super::write::submit::submit;
use super::{Preparer, StorageError};
use crate::config::node::LogConfig;
use crate::config::storage::StorageConfig;
use crate::kafka::types::{GroupCommit, MonotonicTime, Sync};
use crate::runtime::engine::{FileId, Io, OperationId, Write};
use crate::runtime::measure::clock;
use crate::runtime::measure::storage::{Awaited, Counter, StorageCounters};

/// The bit that marks an operation id as that of a journal write. The other bits hold the sequence
/// number of the group of entries that it writes.
const OPERATION_FLAG: u64 = 1 << 63;
/// The most buffers for journal writes that are kept for reuse.
const BUFFERS: usize = 8;
/// The most bytes of such buffers that are prefaulted at start-up.
const PREFAULTED_BYTES: usize = 8 << 20;

/// Returns the largest journal group (the entries of one write) in bytes, unless a single batch is
/// larger.
fn group_bytes_max(group_commit: GroupCommit) -> u64 {
    match group_commit {
        GroupCommit::Bounded => 512 << 10,
        GroupCommit::Whole => 4 << 20,
    }
}

/// A journal file that is ready for an event loop.
#[derive(Debug)]
pub(super) struct NewJournal {
    path: PathBuf,
    header_file: JournalFile,
    /// A second descriptor of the file, for writing the entries. It is opened separately so that a
    /// failed sync is reported on both.
    ring_file: File,
    marker: Marker,
    config: LogConfig,
    group_commit: GroupCommit,
}

impl NewJournal {
    /// Creates or reuses the journal file at `path`, whose old contents must have been replayed.
    /// The call blocks.
    pub(super) fn create(
        path: &Path,
        data_directory: &Path,
        storage: &StorageConfig,
        config: &LogConfig,
    ) -> Result<NewJournal, StorageError> {
        let StorageConfig { journal_bytes: bytes, group_commit, .. } = *storage;
        let directory = path.parent().unwrap_or(path);
        // Write whole blocks in `fsync` mode too, because a partial overwrite of an uncached page
        // reads it first.
        let block_bytes = device::block_bytes(directory, config.durability)?
            .max(device::file_system_block_bytes(directory));
        let (ring_bytes, direct) =
            (bytes - bytes % block_bytes as u64, config.durability.is_direct());
        check_group_fits(config.message_bytes_max + block_bytes, ring_bytes, block_bytes)?;
        let header_file = JournalFile::begin(path, ring_bytes, block_bytes, direct, group_commit)?;
        let ring_file = device::open_segment(path, false, direct)?;
        let marker = Marker::new(data_directory, path, header_file.header.incarnation);
        marker.create()?;
        let (path, config) = (path.to_path_buf(), *config);
        Ok(NewJournal { path, header_file, ring_file, marker, config, group_commit })
    }

    /// Marks the unused journal as closed, and removes its `.in-use` marker file. The call blocks.
    pub(super) fn close(mut self) -> Result<(), StorageError> {
        self.header_file.close()?;
        self.marker.remove()
    }

    pub(super) fn start(self, preparer: &Preparer, io: &mut dyn Io) -> Journal {
        let NewJournal { path, header_file, ring_file, marker, config, group_commit } = self;
        let header = header_file.header;
        let group_bytes = group_bytes_max(group_commit).min(header.ring_bytes / 8) as usize;
        let group_bytes = group_bytes.next_multiple_of(header.block_bytes);
        let buffer = |_| {
            let mut buffer = Chunk::new(group_bytes, device::memory_alignment(header.block_bytes));
            buffer.pad_to(group_bytes);
            buffer
        };
        Journal {
            path,
            marker,
            file: io.register_file(ring_file.into(), config.durability.is_direct()),
            headers: preparer.queue(header_file, Some(Notifier { log: None, waker: io.waker() })),
            preparer: preparer.clone(),
            plan: Plan::new(&config),
            in_flight_max: config.commit_pipeline_depth,
            header,
            group_bytes,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            spare: (0..BUFFERS.min(PREFAULTED_BYTES / group_bytes)).map(buffer).collect(),
            submitted: Mark::default(),
            durable: Mark::default(),
            full_since: None,
            write_waiter: preparer.activity().waiter(Disk::Journal),
            space_waiter: preparer.activity().waiter(Disk::Data),
        }
    }
}

/// Fails unless a write of `bytes` takes at most half of the journal's ring buffer. Such a write
/// fits into an empty ring at any position.
fn check_group_fits(bytes: usize, ring_bytes: u64, block_bytes: usize) -> Result<(), StorageError> {
    let needed = 2 * device::align_up(bytes as u64, block_bytes);
    if needed <= ring_bytes {
        return Ok(());
    }
    Err(StorageError::Config(format!(
        "journal_bytes = {ring_bytes}: must be at least {needed}, twice the largest batch"
    )))
}

#[derive(Debug)]
struct Submitted {
    buffer: Chunk,
    end: Mark,
    /// `None` until this journal write completes, and then a sequence number. The write is durable
    /// once all writes below that number have completed, because those in flight may have received
    /// its write-back error.
    awaits: Option<u64>,
}

/// A running journal. Invariant: `header.checkpoint <= durable <= submitted`, and they are at most
/// the ring buffer's size apart.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    marker: Marker,
    file: FileId,
    headers: Arc<Queue<JournalFile>>,
    preparer: Preparer,
    plan: Plan,
    in_flight_max: usize,
    header: Header,
    group_bytes: usize,
    /// The groups of entries (each one journal write) that are not submitted yet. New entries go
    /// into the last one.
    waiting: VecDeque<Chunk>,
    in_flight: VecDeque<Submitted>,
    spare: Vec<Chunk>,
    submitted: Mark,
    durable: Mark,
    full_since: Option<MonotonicTime>,
    /// The handle that tells the hung-disk check that the journal waits for its oldest write in
    /// flight.
    write_waiter: Waiter,
    /// The handle that tells the hung-disk check that the journal is full, and waits for the
    /// checkpoint that syncs the logs.
    space_waiter: Waiter,
}

impl Journal {
    pub(super) fn owns(operation: OperationId) -> bool {
        operation.0 & OPERATION_FLAG != 0
    }

    /// Returns the position in the journal before which all entries are durable.
    pub(super) fn durable(&self) -> Mark {
        self.durable
    }

    /// Returns the last stored checkpoint: the position before which the logs' own files hold all
    /// entries.
    pub(super) fn checkpoint(&self) -> Mark {
        self.header.checkpoint
    }

    /// Returns the fraction of the journal that cannot be overwritten yet, or 1 while a write waits
    /// for space.
    pub(super) fn usage(&self) -> f64 {
        let used = self.submitted.position - self.header.checkpoint.position;
        if self.full_since.is_some() { 1.0 } else { used as f64 / self.header.ring_bytes as f64 }
    }

    /// Copies `entry` into a group (the entries of one journal write), and returns the group's
    /// sequence number.
    ///
    /// A vectored write cannot replace the copy: O_DIRECT needs each piece aligned to 512 bytes or
    /// more, and a batch follows its entry's header at any byte.
    pub(super) fn append(&mut self, entry: &Entry<'_>) -> Result<u64, StorageError> {
        let bytes = entry.encoded_bytes();
        if self.waiting.back().is_none_or(|group| group.capacity() - group.filled() < bytes) {
            let mut group = self.take_buffer(GROUP_HEADER_BYTES + bytes)?;
            group.pad_to(GROUP_HEADER_BYTES);
            self.waiting.push_back(group);
        }
        let last = self.waiting.len() - 1;
        for part in [&entry.header()[..], entry.name.as_bytes(), entry.batch] {
            self.waiting[last].append(part, |_| ());
        }
        Ok(self.submitted.sequence + last as u64)
    }

    fn take_buffer(&mut self, bytes: usize) -> Result<Chunk, StorageError> {
        let Header { ring_bytes, block_bytes, .. } = self.header;
        let fits = |buffer: &mut Chunk| buffer.capacity() >= bytes && buffer.recycle();
        if let Some(at) = self.spare.iter_mut().rposition(fits) {
            return Ok(self.spare.remove(at));
        }
        check_group_fits(bytes, ring_bytes, block_bytes)?;
        let capacity = bytes.next_multiple_of(block_bytes).max(self.group_bytes);
        Ok(Chunk::new(capacity, device::memory_alignment(block_bytes)))
    }

    /// Raises the limit on journal writes in flight to `groups_max`, to match a log that allows
    /// more writes in flight while it closes.
    pub(super) fn raise_depth(&mut self, groups_max: usize) {
        self.in_flight_max = self.in_flight_max.max(groups_max);
    }

    /// Submits the waiting journal writes, as far as the limit on writes in flight and the
    /// journal's free space allow.
    pub(super) fn submit(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        let counters = StorageCounters::global();
        while let Some(stored) = self.headers.take_result() {
            let stored = stored?;
            assert!(
                (self.header.checkpoint.position..=self.durable.position)
                    .contains(&stored.position),
                "checkpoints are stored in order, and free only durable entries"
            );
            self.header.checkpoint = stored;
            counters.mark(Counter::Checkpoints);
        }
        while self.in_flight.len() - self.done_count() < self.in_flight_max
            && let Some(position) = self.next_position()
            && let Some(mut buffer) = self.waiting.pop_front()
        {
            let (length, sequence) = (buffer.filled(), self.submitted.sequence);
            let (incarnation, durable_sequence) = (self.header.incarnation, self.durable.sequence);
            GroupHeader { length, incarnation, sequence, durable_sequence }.encode(buffer.edit());
            let padded = length.next_multiple_of(self.header.block_bytes);
            buffer.pad_to(padded);
            let Header { ring_bytes, block_bytes, checkpoint, .. } = self.header;
            debug_assert!(position.is_multiple_of(block_bytes as u64));
            debug_assert!(
                position % ring_bytes + padded as u64 <= ring_bytes,
                "a group never wraps"
            );
            debug_assert!(
                position + padded as u64 <= checkpoint.position + ring_bytes,
                "a group overwrites only entries before the checkpoint"
            );
            let operation = OperationId(OPERATION_FLAG | sequence);
            let write = Write {
                operation,
                file: self.file,
                position: self.header.file_position(position),
                data: buffer.view(0..padded),
                sync: self.plan.sync,
                route: self.plan.route,
            };
            self.submitted = Mark { sequence: sequence + 1, position: position + padded as u64 };
            self.in_flight.push_back(Submitted { buffer, end: self.submitted, awaits: None });
            counters.count_write(true);
            counters.add(Counter::JournalBytes, padded as u64);
            counters.add(Counter::Syncs, u64::from(self.plan.sync != Sync::None));
            self.write_waiter.set(true);
            let is_direct = self.plan.mode.is_direct();
            match submit(io, self.preparer.faults(), write, Vec::new(), is_direct) {
                Ok(Some(_)) => {}
                finished => self.written(operation, finished.map(drop))?,
            }
        }
        Ok(())
    }

    /// Returns how many of the oldest submitted journal writes have completed, up to the first that
    /// has not.
    fn done_count(&self) -> usize {
        self.in_flight.iter().take_while(|group| group.awaits.is_some()).count()
    }

    /// Returns the position in the ring buffer for the next journal write, or `None` if no entries
    /// wait or the ring has no space for them.
    fn next_position(&mut self) -> Option<u64> {
        let Header { ring_bytes, block_bytes, checkpoint, .. } = self.header;
        let bytes = device::align_up(self.waiting.front()?.filled() as u64, block_bytes);
        let mut position = self.submitted.position;
        if position % ring_bytes + bytes > ring_bytes {
            position = position.next_multiple_of(ring_bytes);
        }
        let is_full = position + bytes - checkpoint.position > ring_bytes;
        if is_full && self.full_since.is_none() {
            self.full_since = Some(clock::now());
            StorageCounters::global().add(Counter::JournalWaits, 1);
        } else if let Some(since) = self.full_since.take_if(|_| !is_full) {
            StorageCounters::global().waited(Awaited::Journal, since);
        }
        self.space_waiter.set(is_full);
        (!is_full).then_some(position)
    }

    /// Handles the completion of a journal write. The journal's durable position never passes a
    /// write that failed.
    pub(super) fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<(), StorageError> {
        result.map_err(|source| StorageError::io("write the journal", &self.path)(source))?;
        debug_assert_eq!(
            self.in_flight.len() as u64,
            self.submitted.sequence - self.durable.sequence,
            "a sequence number indexes `in_flight`"
        );
        let at = (operation.0 & !OPERATION_FLAG).wrapping_sub(self.durable.sequence);
        let group = self.in_flight.get_mut(at as usize);
        let group = group.ok_or(StorageError::UnknownOperation(operation.0))?;
        debug_assert!(group.awaits.is_none(), "a write completes once");
        let last = if self.plan.shares_errors() { self.submitted } else { group.end };
        group.awaits = Some(last.sequence);
        let done = self.durable.sequence + self.done_count() as u64;
        while self.in_flight.front().and_then(|group| group.awaits).is_some_and(|end| end <= done)
            && let Some(group) = self.in_flight.pop_front()
        {
            self.durable = group.end;
            self.write_waiter.end();
            if self.spare.len() == BUFFERS {
                self.spare.remove(0);
            }
            self.spare.push(group.buffer);
        }
        self.write_waiter.set(!self.in_flight.is_empty());
        activity::count_completion();
        Ok(())
    }

    /// Queues the storing of a checkpoint at `mark`. The logs' files must durably hold everything
    /// before it.
    pub(super) fn store_checkpoint(&self, mark: Mark) {
        assert!(mark.sequence <= self.durable.sequence, "a checkpoint covers only durable entries");
        self.headers.push(mark);
    }

    /// Marks the journal as closed, so that it is not replayed. The logs' files must durably hold
    /// all its entries. The call blocks.
    pub(super) fn close(self, io: &mut dyn Io) -> Result<(), StorageError> {
        io.close_file(self.file);
        self.headers.drain().close()?;
        self.marker.remove()
    }
}
