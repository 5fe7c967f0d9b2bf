//! A shard's journal, which holds the batches of all its logs, and makes them durable with one
//! write and one sync.
//!
//! The journal is a chain of data files. An idle journal writes a group of entries at once, and the
//! entries that arrive meanwhile form the next group. This file is the event loop's part, which
//! only writes. Everything else happens on background threads.
//!
//! | part | modules |
//! |---|---|
//! | stored bytes and names | `format`, `index`, `checkpoint`, `link`, `files` |
//! | what each log holds, and where | `catalog`, `store` |
//! | writes | this file, `prefault` |
//! | reads | `reading`, `offline` |
//! | freeing space | `upkeep`, `policy`, `home`, `journals` |
//! | start-up | `startup`, `recovery` |

pub(super) mod catalog;
pub(super) mod checkpoint;
pub(super) mod files;
pub(super) mod format;
pub(super) mod home;
mod index;
pub(super) mod journals;
pub(super) mod link;
pub(super) mod offline;
mod policy;
mod prefault;
pub(super) mod reading;
pub(super) mod recovery;
pub(super) mod startup;
pub(super) mod store;
mod upkeep;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, unbounded};

use self::catalog::Record;
use self::format::{Change, ENTRY_HEADER_BYTES, Entry, GROUP_HEADER_BYTES, GroupHeader, Mark};
use self::prefault::Prefault;
use self::reading::{FinishedRead, Reader};
use self::upkeep::{Done, ReadyFile, Rest, Task, Upkeep};
use super::StorageError;
use super::background::queue::{Notifier, Queue};
use super::disk::activity::{self, Waiter};
use super::disk::device;
use super::memory::aligned::Chunk;
use super::write::mode::Plan;
use super::write::submit::submit;
use crate::kafka::record::parse_batch;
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
/// The interval at which a journal that has changed is tidied. It counts as idle after this long
/// without a write.
const TIDY_INTERVAL: Duration = Duration::from_millis(500);
/// The number of durable entries at which a background thread is asked to apply them to the
/// catalog, which bounds their memory.
const UNAPPLIED_ENTRIES_MAX: usize = 16 << 10;

/// Returns the largest journal group (the entries of one write) in bytes, unless a single batch is
/// larger.
fn group_bytes_max(group_commit: GroupCommit) -> u64 {
    match group_commit {
        GroupCommit::Bounded => 512 << 10,
        GroupCommit::Whole => 4 << 20,
    }
}

/// A journal that is ready for an event loop.
#[derive(Debug)]
pub(super) struct NewJournal {
    upkeep: Upkeep,
    file: ReadyFile,
    end: Mark,
    incarnation: u64,
    block_bytes: usize,
    group_commit: GroupCommit,
}

impl NewJournal {
    /// Closes the unused journal. The call blocks.
    pub(super) fn close(mut self) -> Result<(), StorageError> {
        self.upkeep.close()
    }

    pub(super) fn start(self, io: &mut dyn Io) -> Journal {
        let NewJournal { upkeep, file, end, incarnation, block_bytes, group_commit } = self;
        let store = Arc::clone(&upkeep.store);
        let group_bytes = group_bytes_max(group_commit).min(upkeep.file_bytes / 8) as usize;
        let group_bytes = group_bytes.next_multiple_of(block_bytes);
        let prefaulted = |_| {
            let mut group = Group::new(group_bytes, block_bytes);
            group.buffer.pad_to(group_bytes);
            group
        };
        let (finished, reads) = unbounded();
        Journal {
            file: OpenFile::register(file, store.config.durability.is_direct(), io),
            first_file: end.file,
            next_files: VecDeque::new(),
            is_preparing: false,
            may_prepare: true,
            upkeep: store.preparer.queue(upkeep, Some(Notifier { log: None, waker: io.waker() })),
            tidying: Tidying::default(),
            plan: Plan::new(&store.config),
            in_flight_max: store.config.commit_pipeline_depth,
            incarnation,
            block_bytes,
            group_bytes,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            spare: (0..BUFFERS.min(PREFAULTED_BYTES / group_bytes)).map(prefaulted).collect(),
            submitted: end,
            durable: end,
            unsynced_cuts: VecDeque::new(),
            stalled_since: None,
            waiter: store.preparer.activity().waiter(),
            reader: Reader { store, finished, waker: io.waker() },
            reads,
        }
    }
}

#[derive(Debug)]
struct OpenFile {
    id: FileId,
    limit: u64,
    is_reused: bool,
    /// The byte position up to which the page cache has been filled ahead of the writes.
    prefaulted: u64,
}

impl OpenFile {
    fn register(ready: ReadyFile, is_direct: bool, io: &mut dyn Io) -> OpenFile {
        let ReadyFile { file, limit, is_reused } = ready;
        OpenFile { id: io.register_file(file.into(), is_direct), limit, is_reused, prefaulted: 0 }
    }
}

/// The entries of one write.
#[derive(Debug)]
struct Group {
    buffer: Chunk,
    /// The entries for the catalog. Their positions are within `buffer` until it is submitted.
    records: Vec<Record>,
}

impl Group {
    fn new(capacity: usize, block_bytes: usize) -> Group {
        let buffer = Chunk::new(capacity, device::memory_alignment(block_bytes));
        Group { buffer, records: Vec::new() }
    }
}

#[derive(Debug)]
struct Submitted {
    group: Group,
    end: Mark,
    /// `None` until this journal write completes, and then a sequence number. The write is durable
    /// once all writes below that number have completed, because those in flight may have received
    /// its write-back error.
    awaits: Option<u64>,
}

/// When the journal is tidied next.
#[derive(Debug, Default)]
struct Tidying {
    is_running: bool,
    /// Whether a round should start without waiting for `due_at`.
    is_wanted: bool,
    due_at: Option<MonotonicTime>,
    /// The time at which the journal counts as idle, unless it is written before.
    idle_at: Option<MonotonicTime>,
}

/// A running journal.
#[derive(Debug)]
pub(super) struct Journal {
    /// The data file that takes the next group, if that fits.
    file: OpenFile,
    /// The number of the file in which this process began.
    first_file: u64,
    next_files: VecDeque<ReadyFile>,
    is_preparing: bool,
    /// Whether a file may be requested ahead. After a full disk, the request waits for the need.
    may_prepare: bool,
    upkeep: Arc<Queue<Upkeep>>,
    tidying: Tidying,
    plan: Plan,
    in_flight_max: usize,
    incarnation: u64,
    block_bytes: usize,
    group_bytes: usize,
    /// The groups that are not submitted yet. New entries go into the last one.
    waiting: VecDeque<Group>,
    in_flight: VecDeque<Submitted>,
    spare: Vec<Group>,
    submitted: Mark,
    durable: Mark,
    /// The sequence numbers of the written groups with a truncation or restart that await a sync.
    /// Even in the mode `direct`, a power loss must not bring back what a replica has dropped.
    unsynced_cuts: VecDeque<u64>,
    /// The time since which a group has been waiting for the next file.
    stalled_since: Option<MonotonicTime>,
    /// The handle that tells the hung-disk check that entries wait for a write or for a file.
    waiter: Waiter,
    pub(super) reader: Reader,
    reads: Receiver<FinishedRead>,
}

impl Journal {
    pub(super) fn owns(operation: OperationId) -> bool {
        operation.0 & OPERATION_FLAG != 0
    }

    /// Returns the sequence number below which all groups are durable.
    pub(super) fn durable_sequence(&self) -> u64 {
        self.unsynced_cuts.front().copied().unwrap_or(self.durable.sequence)
    }

    /// Copies `entry` into a group (the entries of one journal write), and returns the group's
    /// sequence number.
    ///
    /// A vectored write cannot replace the copy: O_DIRECT needs each piece aligned to 512 bytes or
    /// more, and a batch follows its entry's header at any byte.
    pub(super) fn append(&mut self, entry: &Entry<'_>) -> u64 {
        let bytes = ENTRY_HEADER_BYTES + entry.payload.len();
        let is_full = |group: &Group| group.buffer.capacity() - group.buffer.filled() < bytes;
        if self.waiting.back().is_none_or(is_full) {
            let mut group = self.take_group(GROUP_HEADER_BYTES + bytes);
            group.buffer.pad_to(GROUP_HEADER_BYTES);
            self.waiting.push_back(group);
        }
        let last = self.waiting.len() - 1;
        let (Group { buffer, records }, Entry { log, change, payload }) =
            (&mut self.waiting[last], *entry);
        buffer.append(&entry.header(), |_| ());
        let position = buffer.filled() as u32;
        buffer.append(payload, |_| ());
        let batch = match change {
            Change::Append { .. } => parse_batch(payload).ok(),
            _ => None,
        };
        records.push(Record { log, change, batch, file: 0, position });
        self.submitted.sequence + last as u64
    }

    fn take_group(&mut self, bytes: usize) -> Group {
        let fits = |group: &mut Group| group.buffer.capacity() >= bytes && group.buffer.recycle();
        if let Some(at) = self.spare.iter_mut().rposition(fits) {
            return self.spare.remove(at);
        }
        Group::new(bytes.next_multiple_of(self.block_bytes).max(self.group_bytes), self.block_bytes)
    }

    /// Raises the limit on journal writes in flight to `groups_max`, to match a log that allows
    /// more writes in flight while it closes.
    pub(super) fn raise_depth(&mut self, groups_max: usize) {
        self.in_flight_max = self.in_flight_max.max(groups_max);
    }

    /// Submits the waiting groups, as far as the limit on writes in flight and the prepared files
    /// allow, and starts the background work that is due.
    pub(super) fn submit(&mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.take_results(io)?;
        let before = self.submitted.sequence;
        while self.in_flight.len() - self.done_count() < self.in_flight_max
            && self.has_room(io)
            && let Some(group) = self.waiting.pop_front()
        {
            self.submit_group(group, io)?;
        }
        self.publish_wait();
        self.request_tidying(self.submitted.sequence > before, io);
        self.request_file();
        Ok(())
    }

    fn publish_wait(&mut self) {
        let is_writing = !self.in_flight.is_empty() || !self.unsynced_cuts.is_empty();
        self.waiter.set(is_writing || self.stalled_since.is_some());
    }

    fn submit_group(&mut self, mut group: Group, io: &mut dyn Io) -> Result<(), StorageError> {
        let (Mark { sequence, file, position }, length) = (self.submitted, group.buffer.filled());
        // Without syncs, a power loss may take any group, so none vouches for an earlier one.
        let durable_sequence = if self.plan.sync == Sync::None { 0 } else { self.durable.sequence };
        let incarnation = self.incarnation;
        GroupHeader { length, incarnation, sequence, durable_sequence }.encode(group.buffer.edit());
        let padded = length.next_multiple_of(self.block_bytes);
        group.buffer.pad_to(padded);
        self.submitted = Mark { sequence: sequence + 1, file, position: position + padded as u64 };
        assert!(
            self.submitted.position <= u64::from(u32::MAX),
            "a place has a position of 32 bits"
        );
        for record in &mut group.records {
            (record.file, record.position) = (file, record.position + position as u32);
        }
        let (operation, Plan { mode, sync, route }) =
            (OperationId(OPERATION_FLAG | sequence), self.plan);
        let data = group.buffer.view(0..padded);
        let write = Write { operation, file: self.file.id, position, data, sync, route };
        self.in_flight.push_back(Submitted { group, end: self.submitted, awaits: None });
        let counters = StorageCounters::global();
        counters.count_write(self.file.is_reused);
        counters.add(Counter::JournalBytes, padded as u64);
        counters.add(Counter::Syncs, u64::from(sync != Sync::None));
        self.waiter.set(true);
        if !mode.is_direct() && !self.file.is_reused {
            self.prefault_after(position);
        }
        match submit(io, self.reader.store.preparer.faults(), write, Vec::new(), mode.is_direct()) {
            Ok(Some(_)) => Ok(()),
            finished => self.written(operation, finished.map(drop)),
        }
    }

    /// Prepares the page cache for the writes after the last one, which began at byte `position`.
    fn prefault_after(&mut self, position: u64) {
        let (file, store) = (&mut self.file, &self.reader.store);
        let written = position..self.submitted.position;
        if let Some(bytes) = prefault::next_range(written, file.prefaulted, file.limit) {
            file.prefaulted = bytes.end;
            let path = store.files.data(self.submitted.file);
            store.preparer.run(Arc::new(Prefault { path, bytes }));
        }
    }

    /// Returns how many of the oldest submitted journal writes have completed, up to the first that
    /// has not.
    fn done_count(&self) -> usize {
        self.in_flight.iter().take_while(|group| group.awaits.is_some()).count()
    }

    /// Returns whether a group waits and can be written, going on to the next file if necessary. An
    /// empty file takes a group of any size.
    fn has_room(&mut self, io: &mut dyn Io) -> bool {
        let Some(group) = self.waiting.front() else { return false };
        let bytes = device::align_up(group.buffer.filled() as u64, self.block_bytes);
        if self.submitted.position == 0 || self.submitted.position + bytes <= self.file.limit {
            return true;
        }
        let Some(next) = self.next_files.pop_front() else {
            if self.stalled_since.is_none() {
                self.stalled_since = Some(clock::now());
                StorageCounters::global().add(Counter::JournalWaits, 1);
            }
            return false;
        };
        if let Some(since) = self.stalled_since.take() {
            StorageCounters::global().waited(Awaited::Journal, since);
        }
        let next = OpenFile::register(next, self.plan.mode.is_direct(), io);
        io.close_file(std::mem::replace(&mut self.file, next).id);
        (self.submitted.file, self.submitted.position) = (self.submitted.file + 1, 0);
        true
    }

    fn take_results(&mut self, io: &dyn Io) -> Result<(), StorageError> {
        while let Some(done) = self.upkeep.take_result().transpose()? {
            match done {
                Done::NextFile(Ok(file)) => {
                    self.next_files.push_back(file);
                    (self.is_preparing, self.may_prepare) = (false, true);
                }
                // A full disk is a failure only if it has refused a file that a group waited for.
                Done::NextFile(Err(full)) if !self.may_prepare => return Err(full),
                Done::NextFile(Err(_)) => {
                    (self.is_preparing, self.may_prepare) = (false, false);
                    self.tidying.is_wanted = true;
                }
                Done::Secured => {
                    self.unsynced_cuts.pop_front();
                    self.waiter.end();
                }
                Done::Tidied(rest) => {
                    self.tidying.is_running = false;
                    self.tidying.is_wanted |= rest == Rest::MoreCopies;
                    if rest == Rest::Postponed {
                        self.tidying.due_at.get_or_insert(io.now().plus(TIDY_INTERVAL));
                    }
                }
            }
        }
        Ok(())
    }

    /// Requests the next file once the current one is half full. A journal that has filled a file
    /// keeps one more ready.
    fn request_file(&mut self) {
        let wanted = usize::from(self.submitted.position >= self.file.limit / 2)
            + usize::from(self.submitted.file > self.first_file);
        let is_due = self.may_prepare && self.next_files.len() < wanted;
        let is_needed = self.stalled_since.is_some() && self.next_files.is_empty();
        if !self.is_preparing && (is_due || is_needed) {
            self.is_preparing = true;
            self.upkeep.push(Task::NextFile);
        }
    }

    fn request_tidying(&mut self, has_written: bool, io: &dyn Io) {
        let (tidying, has_changed) =
            (&mut self.tidying, self.reader.store.take_garbage() | has_written);
        if !has_changed && !tidying.is_wanted && tidying.due_at.is_none() {
            return;
        }
        let now = io.now();
        let soon = now.plus(TIDY_INTERVAL);
        if has_written || !self.in_flight.is_empty() {
            tidying.idle_at = Some(soon);
        }
        let is_idle = tidying.idle_at.is_none_or(|at| at <= now);
        if tidying.due_at.is_some_and(|at| at <= now) {
            (tidying.is_wanted, tidying.due_at) = (true, (!is_idle).then_some(soon));
        } else if has_changed {
            tidying.due_at.get_or_insert(soon);
        }
        if tidying.is_wanted && !tidying.is_running {
            (tidying.is_wanted, tidying.is_running) = (false, true);
            self.upkeep.push(Task::Tidy { is_idle });
        }
    }

    /// Returns the time at which [`Journal::submit`] must be called even if no event arrives.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.tidying.due_at
    }

    /// Handles the completion of a journal write. The journal's durable position never passes a
    /// write that failed.
    pub(super) fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<(), StorageError> {
        debug_assert_eq!(
            self.in_flight.len() as u64,
            self.submitted.sequence - self.durable.sequence,
            "a sequence number indexes `in_flight`"
        );
        let at = (operation.0 & !OPERATION_FLAG).wrapping_sub(self.durable.sequence);
        let group = self.in_flight.get_mut(at as usize);
        let group = group.ok_or(StorageError::UnknownOperation(operation.0))?;
        let store = &self.reader.store;
        result.map_err(|source| {
            StorageError::io("write the journal", &store.files.data(group.end.file))(source)
        })?;
        debug_assert!(group.awaits.is_none(), "a write completes once");
        let last = if self.plan.shares_errors() { self.submitted } else { group.end };
        group.awaits = Some(last.sequence);
        let done = self.durable.sequence + self.done_count() as u64;
        while self.in_flight.front().and_then(|group| group.awaits).is_some_and(|end| end <= done)
            && let Some(Submitted { mut group, end, .. }) = self.in_flight.pop_front()
        {
            let is_cut =
                |record: &Record| matches!(record.change, Change::Truncate(_) | Change::Restart(_));
            let needs_sync = self.plan.sync == Sync::None && group.records.iter().any(is_cut);
            let unapplied = store.publish(&mut group.records, end);
            if needs_sync {
                self.unsynced_cuts.push_back(self.durable.sequence);
                self.upkeep.push(Task::Secure);
            }
            self.tidying.is_wanted |=
                end.file > self.durable.file || unapplied >= UNAPPLIED_ENTRIES_MAX;
            self.durable = end;
            self.waiter.end();
            if self.spare.len() == BUFFERS {
                self.spare.remove(0);
            }
            self.spare.push(group);
        }
        self.publish_wait();
        activity::count_completion();
        Ok(())
    }

    /// Takes the result of a finished background read, if there is one.
    #[inline]
    pub(super) fn take_read(&self) -> Option<FinishedRead> {
        if self.reads.is_empty() { None } else { self.reads.try_recv().ok() }
    }

    /// Stores a last checkpoint. All logs must be closed or deleted. The call blocks.
    pub(super) fn close(mut self, io: &mut dyn Io) -> Result<(), StorageError> {
        io.close_file(self.file.id);
        self.upkeep.cancel();
        drop(self.upkeep.drain());
        self.may_prepare = true;
        self.take_results(io)?;
        self.upkeep.drain().close()
    }
}

impl Drop for Journal {
    /// Waits for any running background task, so that nothing more is written to the files.
    fn drop(&mut self) {
        self.upkeep.cancel();
        drop(self.upkeep.drain());
    }
}
