//! A log under the journal layout, whose batches and changes are entries in its shard's journal.
//!
//! The log's segments are only ranges of offsets here, by which retention deletes. Rolls, cuts and
//! retention therefore change memory and write an entry, and touch no file of the log.

use std::collections::VecDeque;
use std::sync::Arc;

use super::background::tasks::Confirmed;
use super::journal::Journal;
use super::journal::catalog::{LogState, bytes_below};
use super::journal::format::{Change, Entry};
use super::journal::home::{Found, Home};
use super::journal::reading::Reader;
use super::memory::tail_chunk::LogPosition;
use super::open::LogOptions;
use super::recovery::Recovered;
use super::segment::{Handle, Segment};
use super::{PartitionLog, Recovery, StorageError};
use crate::kafka::types::Offset;
use crate::runtime::measure::storage::{Counter, StorageCounters};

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
    pub(super) reader: Reader,
    pub(super) home: Arc<Home>,
    /// The payload of the log's first entry, if the log had segments before it had a journal.
    adoption: Option<Vec<u8>>,
    /// The changes that are not in the journal yet. They precede the batches from
    /// `journaled_offset` on.
    changes: Vec<Change>,
    /// Whether a cut or a new log start offset is not in the journal yet. The other changes can
    /// wait for the log's next entry.
    is_changed: bool,
    journaled_offset: Offset,
    commits: VecDeque<Commit>,
    /// The cuts and log start offsets that are not durable yet, each with the sequence number of
    /// the journal write that completes them.
    unconfirmed: VecDeque<(u64, Confirmed)>,
    pub(super) undurable_bytes: usize,
}

impl Journaled {
    fn new(reader: &Reader, home: Arc<Home>, end: Offset) -> Journaled {
        Journaled {
            reader: reader.clone(),
            home,
            adoption: None,
            changes: Vec::new(),
            is_changed: false,
            journaled_offset: end,
            commits: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            undurable_bytes: 0,
        }
    }

    /// Returns whether a cut or a new log start offset is not durable yet.
    pub(super) fn has_pending_change(&self) -> bool {
        self.is_changed || !self.unconfirmed.is_empty()
    }
}

impl LogOptions<'_> {
    /// Creates an empty journaled log without touching the disk.
    pub(super) fn new_journaled(self, reader: &Reader) -> PartitionLog {
        let home = Home::new(reader.store.new_log_id(), self.directory, self.topic_id);
        let mut log = self.without_files();
        log.journaled = Some(Box::new(Journaled::new(reader, home, Offset::ZERO)));
        log
    }

    /// Opens a journaled log. Blocks only if its directory exists.
    pub(super) fn open_journaled(
        self,
        reader: &Reader,
    ) -> Result<(PartitionLog, Recovery), StorageError> {
        let directory = self.directory;
        if !directory.try_exists().map_err(StorageError::io("look for the directory", directory))? {
            return Ok((self.new_journaled(reader), Recovery::of_nothing()));
        }
        let Found { home, state, copied, mut report, lone_epoch, adoption } =
            Home::open(&reader.store, directory, self.topic_id)?;
        let copied = copied.filter(|_| state.has_copies());
        let LogState { start, copied_end, contents, segments, .. } = state;
        let end = contents.log_end_offset;
        let segment = |base_offset| Segment::new(directory, base_offset, Handle::Closed);
        let mut list = Vec::new();
        for logical in segments {
            let mut segment = segment(logical.base_offset);
            segment.end_position = logical.bytes;
            segment.largest_timestamp_ms = logical.largest_timestamp_ms;
            list.push(segment);
        }
        if list.is_empty() {
            list.push(segment(end));
        }
        let recovered = Recovered {
            segments: list,
            epochs: contents.epochs,
            lone_epoch,
            producers: contents.producers,
            start_offset: start,
            report,
            ..Recovered::empty(directory)
        };
        let mut log = self.assemble(recovered, true);
        let active = log.segments.active();
        let (segment, position) = (active.base_offset, active.end_position);
        log.writes.begin_at(LogPosition { segment, position, offset: end });
        log.journaled = Some(Box::new(Journaled { adoption, ..Journaled::new(reader, home, end) }));
        // Damaged segment files may lack batches that were copied to them.
        if let Some(copied) = copied {
            if copied.end < copied_end {
                let before = log.stored_bytes();
                log.truncate_to(copied.end)?;
                report.truncated_bytes = (before - log.stored_bytes()).max(1);
                report.log_end_offset = log.log_end_offset();
            }
            log.expire_below(copied.start.min(log.log_end_offset()));
        }
        Ok((log, report))
    }
}

impl PartitionLog {
    /// Appends the log's new changes and batches to `journal`. Returns the sequence number of the
    /// last journal write that carries any of them.
    pub(super) fn append_to_journal(&mut self, journal: &mut Journal) -> Option<u64> {
        let log = self.journaled.as_deref_mut()?;
        let (from, end) = (log.journaled_offset, self.contents.log_end_offset);
        // No entry precedes the log's directory, without which a recovery would drop it.
        let is_blocked = self.segments.background.blocks_writes();
        self.writes.waiter.set(is_blocked && from < end);
        if is_blocked || (from == end && !log.is_changed) {
            return None;
        }
        self.writes.promise = None;
        let (id, mut sequence) = (log.home.id, 0);
        let mut append =
            |change, payload: &[u8]| journal.append(&Entry { log: id, change, payload });
        if let Some(state) = log.adoption.take() {
            append(Change::Adopt, &state);
        }
        for change in log.changes.drain(..) {
            append(change, &[]);
        }
        debug_assert!(
            self.writes.tail.start_offset() <= from,
            "batches stay in memory until the journal has them"
        );
        let (segments, mut base_offset) = (&self.segments, from);
        for (batch, end_offset) in self.writes.tail.batches_from(from) {
            let begins_segment =
                segments.list[segments.holding(base_offset)].base_offset == base_offset;
            sequence = append(Change::Append { begins_segment }, batch);
            log.commits.push_back(Commit { sequence, end_offset, bytes: batch.len() });
            base_offset = end_offset;
        }
        debug_assert_eq!(base_offset, end);
        log.journaled_offset = end;
        self.writes.tail.issue_all();
        StorageCounters::global().add(Counter::Records, end.0.abs_diff(from.0));
        if std::mem::take(&mut log.is_changed) {
            // The start follows the batches, among which a compacted log has its live keys.
            sequence = append(Change::LogStart(self.start_offset), &[]);
            let confirmed = Confirmed { start_offset: self.start_offset, cuts: self.cuts };
            log.unconfirmed.push_back((sequence, confirmed));
        }
        Some(sequence)
    }

    /// Advances the durable offset and confirms changes, now that the journal groups (writes)
    /// numbered below `durable_sequence` are durable.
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
        while let Some(&(sequence, confirmed)) = log.unconfirmed.front()
            && sequence < durable_sequence
        {
            self.confirmed = confirmed;
            log.unconfirmed.pop_front();
        }
        self.writes.tail.trim(self.writes.durable_offset);
    }

    /// Queues `change`, which the log's memory already reflects, for the journal. After a cut, the
    /// offsets of writes in flight are adjusted so that their completions cannot pass the new end.
    pub(super) fn journal_change(&mut self, change: Change) {
        let Some(log) = self.journaled.as_deref_mut().filter(|_| self.has_files) else { return };
        let cut = match change {
            Change::Truncate(to) => Some(Offset::ZERO..=to),
            Change::Restart(at) => Some(at..=at),
            Change::LogStart(_) => None,
            _ => return log.changes.push(change),
        };
        if let Some(kept) = cut {
            log.changes.push(change);
            let ends = log.commits.iter_mut().map(|commit| &mut commit.end_offset);
            for offset in ends.chain([&mut log.journaled_offset]) {
                *offset = (*offset).clamp(*kept.start(), *kept.end());
            }
            let waiting = self.writes.tail.batches_from(log.journaled_offset);
            let submitted = log.commits.iter().map(|commit| commit.bytes);
            log.undurable_bytes = waiting.map(|(batch, _)| batch.len()).chain(submitted).sum();
        }
        log.is_changed = true;
        self.segments.background.wake();
    }

    /// Truncates a journaled log to `to`, which lies within it.
    pub(super) fn truncate_journaled(&mut self, to: Offset) {
        let place = self.writes.tail.boundary(to).unwrap_or_else(|| {
            // The batch is not in memory. A logical segment's size only steers retention, so an
            // estimate saves reading the journal.
            let at = self.segments.holding(to);
            let Segment { base_offset, end_position, .. } = self.segments.list[at];
            let offsets = base_offset..self.segments.end_offset(at, self.log_end_offset());
            let position = bytes_below(end_position, offsets, to);
            LogPosition { segment: base_offset, position, offset: to }
        });
        self.cut_memory(place);
        self.segments.remove(self.segments.holding(place.offset) + 1..);
        self.segments.active_mut().end_position = place.position;
        self.journal_change(Change::Truncate(place.offset));
    }
}
