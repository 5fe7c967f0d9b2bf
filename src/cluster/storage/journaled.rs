//! The write path of a log under the journal layout. Appends become durable in the shard's journal,
//! a write-ahead log that all its partitions share. The log's own files follow in large background
//! writes, and are synced only after a segment has rolled and at journal checkpoints.
//!
//! An append may reach the files before the journal, but a truncation or restart reaches them only
//! after the journal holds it. Replay relies on that order.

use std::collections::VecDeque;
use std::path::Path;

use super::background::Gate;
use super::background::tasks::Task;
use super::journal::{Change, Entry, Journal};
use super::memory::tail::Tail;
use super::memory::tail_chunk::GroupBytes;
use super::{PartitionLog, StorageError};
use crate::kafka::types::Offset;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// Under the journal layout, appends are written to their segment in the background once this many
/// bytes have accumulated. Larger writes would delay the journal's writes on the same device for
/// longer.
const WRITE_BEHIND_BYTES: usize = 512 << 10;

/// Batches that become durable with the journal group (one write of the journal) numbered
/// `sequence`.
#[derive(Debug)]
struct Commit {
    sequence: u64,
    end_offset: Offset,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Journaled {
    /// The name of the log's directory, which identifies the log in journal entries.
    pub(super) name: String,
    /// The truncations, restarts and other changes that are not in the journal yet. They precede
    /// the batches from `journaled_offset` on.
    changes: Vec<Change>,
    journaled_offset: Offset,
    commits: VecDeque<Commit>,
    /// The log start offset that is durable in the journal.
    pub(super) start_offset: Offset,
    /// Later log start offsets that are not durable yet, each with the sequence number of the
    /// journal write that carries it.
    pending_starts: VecDeque<(u64, Offset)>,
    pub(super) undurable_bytes: usize,
    /// The bytes appended since the last write to a segment was queued.
    unwritten_bytes: usize,
    /// The end offsets of the queued segment writes.
    file_writes: VecDeque<Offset>,
    /// The offset below which all batches can be read from the segment files.
    pub(super) written_offset: Offset,
    /// Whether a sync of the log's files is queued for a journal checkpoint, which frees the
    /// journal's space.
    pub(super) is_syncing: bool,
}

impl Journaled {
    pub(super) fn new(directory: &Path, start_offset: Offset, end: Offset) -> Journaled {
        Journaled {
            name: directory.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            changes: Vec::new(),
            journaled_offset: end,
            commits: VecDeque::new(),
            start_offset,
            pending_starts: VecDeque::new(),
            undurable_bytes: 0,
            unwritten_bytes: 0,
            file_writes: VecDeque::new(),
            written_offset: end,
            is_syncing: false,
        }
    }

    pub(super) fn appended(&mut self, bytes: usize) {
        self.undurable_bytes += bytes;
        self.unwritten_bytes += bytes;
    }

    pub(super) fn file_written(&mut self) {
        debug_assert!(
            !self.file_writes.is_empty(),
            "every segment write has its end offset queued"
        );
        self.written_offset = self.file_writes.pop_front().unwrap_or(self.written_offset);
    }

    /// Queues `change` for the journal. The log's batches in memory, `tail`, already reflect it.
    /// After a truncation or restart, the offsets of writes in flight are adjusted so that their
    /// completions cannot pass the new log end.
    pub(super) fn record(&mut self, change: Change, tail: &Tail) {
        self.changes.push(change);
        let offsets = (self.commits.iter_mut().map(|commit| &mut commit.end_offset))
            .chain(&mut self.file_writes)
            .chain([&mut self.journaled_offset, &mut self.written_offset]);
        match change {
            Change::Truncate(to) => offsets.for_each(|offset| *offset = to.min(*offset)),
            Change::Restart(at) => offsets.for_each(|offset| *offset = at),
            Change::Append | Change::LogStart(_) | Change::Delete => return,
        }
        let waiting = tail.batches_from(self.journaled_offset).map(|(batch, _)| batch.len());
        self.undurable_bytes = waiting.chain(self.commits.iter().map(|commit| commit.bytes)).sum();
    }
}

impl PartitionLog {
    /// Appends the log's new changes and batches to `journal`. Returns the sequence number of the
    /// last journal write that carries any of them.
    pub(super) fn append_to_journal(
        &mut self,
        journal: &mut Journal,
    ) -> Result<Option<u64>, StorageError> {
        let Some(log) = self.journaled.as_deref_mut() else { return Ok(None) };
        let (topic_id, name) = (self.topic_id, log.name.as_str());
        let mut last = None;
        for change in log.changes.drain(..) {
            let sequence = journal.append(&Entry { topic_id, name, change, batch: &[] })?;
            if let Change::LogStart(start) | Change::Restart(start) = change {
                log.pending_starts.push_back((sequence, start));
            }
            last = Some(sequence);
        }
        if let Some(sequence) = last {
            self.segments.background.journaled(sequence);
        }
        let (from, end) = (log.journaled_offset, self.contents.log_end_offset);
        if from == end {
            return Ok(last);
        }
        debug_assert!(
            (self.writes.tail.start_offset()..end).contains(&from),
            "batches stay in memory until the journal has them"
        );
        for (batch, end_offset) in self.writes.tail.batches_from(from) {
            let sequence =
                journal.append(&Entry { topic_id, name, change: Change::Append, batch })?;
            log.commits.push_back(Commit { sequence, end_offset, bytes: batch.len() });
            last = Some(sequence);
        }
        debug_assert_eq!(log.commits.back().map(|commit| commit.end_offset), Some(end));
        log.journaled_offset = end;
        StorageCounters::global().add(Counter::Records, end.0.abs_diff(from.0));
        if log.unwritten_bytes >= WRITE_BEHIND_BYTES {
            self.write_behind();
        }
        Ok(last)
    }

    /// Advances the durable offset and releases waiting background tasks, now that the journal
    /// groups (writes) numbered below `durable_sequence` are durable.
    pub(super) fn follow_journal(&mut self, durable_sequence: u64) {
        let Some(log) = self.journaled.as_deref_mut() else { return };
        while log.commits.front().is_some_and(|commit| commit.sequence < durable_sequence)
            && let Some(commit) = log.commits.pop_front()
        {
            log.undurable_bytes -= commit.bytes;
            self.writes.durable_offset = self.writes.durable_offset.max(commit.end_offset);
        }
        debug_assert!(
            self.writes.durable_offset <= log.journaled_offset,
            "only batches in the journal are durable"
        );
        while let Some(&(sequence, start)) = log.pending_starts.front()
            && sequence < durable_sequence
        {
            log.start_offset = start;
            log.pending_starts.pop_front();
        }
        let is_open = |gate| matches!(gate, Gate::JournalGroup(group) if group < durable_sequence);
        self.segments.background.release(is_open);
        self.writes.tail.trim(self.evictable_offset());
    }

    /// Queues background writes for all batches that have not been written to a segment yet.
    pub(super) fn write_behind(&mut self) {
        let Some(log) = self.journaled.as_deref_mut() else { return };
        log.unwritten_bytes = 0;
        while let Some(group) = self.writes.tail.next_write() {
            self.writes.count(&group);
            log.file_writes.push_back(group.end_offset);
            let GroupBytes { segment, position, data, more, length, .. } = group;
            if let Some(segment) = self.segments.starting_at(segment) {
                segment.issued_end = position + length as u64;
            }
            self.segments.background.push(Task::Write { segment, position, data, more });
        }
        self.segments.send_seals(self.contents.log_end_offset);
    }

    /// Queues the writes and the sync that make the log's files hold everything that is durable in
    /// the journal, so that a checkpoint can free that part of the journal.
    ///
    /// The sync overtakes the background tasks that are held back until their journal entry is
    /// durable, which is safe because the checkpoint does not cover those entries. It must overtake
    /// them, because in a full journal those entries wait for the checkpoint.
    pub(super) fn sync_for_checkpoint(&mut self, shared_device: Option<u64>) {
        self.write_behind();
        if let Some(log) = &mut self.journaled {
            log.is_syncing = true;
            self.segments.background.push_ahead(Task::Sync { shared_device });
        }
    }
}
