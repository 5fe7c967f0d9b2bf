//! The catalog of a journal: the state of each log, and where its batches are. This module does no
//! I/O.
//!
//! A running journal and a recovery apply the same entries to the catalog, and a checkpoint is a
//! copy of it. A data file is needed only while an extent refers to it, or while it has entries
//! that no checkpoint covers.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::format::{Change, LogId, Mark, Place};
use super::index::IndexPart;
use crate::cluster::storage::Contents;
use crate::cluster::storage::segment::retention_timestamp_ms;
use crate::kafka::record::BatchHeader;
use crate::kafka::types::Offset;
use crate::runtime::measure::clock;

/// The settings that assign a log to a shard, and so to a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Sharding {
    pub(in crate::cluster::storage) shards: usize,
    pub(in crate::cluster::storage) stripe_brokers: usize,
}

#[derive(Debug)]
pub(super) struct Catalog {
    /// The journal's random id, which its logs' links repeat.
    pub(super) id: u64,
    /// The number of checkpoints so far.
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    pub(super) block_bytes: usize,
    pub(super) sharding: Sharding,
    /// A lower bound of the ids that no log has had yet.
    pub(super) next_log: LogId,
    /// Whether the journal was closed, so that no group follows `end`.
    pub(super) is_closed: bool,
    /// The position up to which the entries have been applied.
    pub(super) end: Mark,
    pub(super) files: BTreeMap<u64, DataFile>,
    pub(super) logs: BTreeMap<LogId, LogState>,
    /// The bytes of the groups that no checkpoint covers.
    pub(super) uncovered_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DataFile {
    /// The byte position after the last group.
    pub(super) data_bytes: u64,
    /// The check of a file that gets no more groups: it is indexed, or the journal is closed.
    pub(super) check: Option<FileCheck>,
}

/// The facts by which a start notices that a file has changed, without reading all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileCheck {
    /// The byte position after the groups and the index.
    pub(super) used_bytes: u64,
    /// The CRC-32C of the bytes around the end of the groups.
    pub(super) crc: u32,
}

/// A journal entry without its payload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) log: LogId,
    pub(super) change: Change,
    /// The header of an appended batch.
    pub(super) batch: Option<BatchHeader>,
    pub(super) file: u64,
    /// The byte position of the payload in `file`.
    pub(super) position: u32,
}

/// A range of a log that retention deletes as a whole. It has a file only once it has been copied.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct LogicalSegment {
    pub(in crate::cluster::storage) base_offset: Offset,
    pub(in crate::cluster::storage) bytes: u64,
    pub(in crate::cluster::storage) largest_timestamp_ms: i64,
}

/// The consecutive batches that one log has in one data file.
#[derive(Clone, Debug)]
pub(super) struct Extent {
    pub(super) file: u64,
    pub(super) offsets: Range<Offset>,
    /// The size of the batches, which is an estimate after a truncation.
    pub(super) bytes: u64,
    /// The batches' places. Those that end after `offsets` were truncated.
    pub(super) places: Places,
}

#[derive(Clone, Debug)]
pub(super) enum Places {
    /// The file is not indexed yet, so the places are in memory.
    Held(Vec<Place>),
    /// The places are in the file's index.
    Indexed(IndexPart),
}

/// One log, as of the catalog's end.
///
/// Invariant: the log's own segment files have the batches from `start` to `copied_end`, and
/// `extents` has all later ones. Whatever else those files hold is stale.
#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct LogState {
    pub(in crate::cluster::storage) start: Offset,
    pub(in crate::cluster::storage) copied_end: Offset,
    pub(in crate::cluster::storage) contents: Contents,
    pub(in crate::cluster::storage) segments: Vec<LogicalSegment>,
    pub(super) extents: VecDeque<Extent>,
    /// The number of truncations and restarts in this process. A copy that began before one of them
    /// is void.
    pub(super) cuts: u64,
    /// Whether the segment files may hold stale batches.
    pub(super) is_untrimmed: bool,
    /// The offset of a corrupt batch, which cannot be copied to the segment files.
    pub(super) corrupt_at: Option<Offset>,
}

/// Returns the part of `bytes` that falls on the offsets below `to`, if the bytes are spread evenly
/// over `offsets`.
pub(in crate::cluster::storage) fn bytes_below(
    bytes: u64,
    offsets: Range<Offset>,
    to: Offset,
) -> u64 {
    let count = |end: Offset| u128::from(end.max(offsets.start).0.abs_diff(offsets.start.0));
    let part = u128::from(bytes) * count(to.min(offsets.end));
    part.checked_div(count(offsets.end)).unwrap_or(0) as u64
}

impl Catalog {
    /// Applies a durable entry. Those of deleted logs are ignored.
    pub(super) fn apply(&mut self, record: &Record) {
        if let Some(log) = self.logs.get_mut(&record.log) {
            log.apply(record);
        }
    }

    /// Moves the catalog's end to `end`, after the entries before it have been applied.
    pub(super) fn advance(&mut self, end: Mark) {
        let file = self.files.entry(end.file).or_default();
        self.uncovered_bytes += end.position - file.data_bytes;
        file.data_bytes = end.position;
        self.end = end;
    }

    /// Returns the numbers of the data files that are not indexed yet.
    pub(super) fn unchecked_files(&self) -> Vec<u64> {
        let unchecked = self.files.iter().filter(|(_, file)| file.check.is_none());
        unchecked.map(|(number, _)| *number).collect()
    }

    /// Returns the bytes of live batches in each data file that has any.
    pub(super) fn live_bytes(&self) -> BTreeMap<u64, u64> {
        let mut files = BTreeMap::new();
        for log in self.logs.values() {
            for extent in &log.extents {
                *files.entry(extent.file).or_default() += log.live_bytes(extent);
            }
        }
        files
    }
}

impl LogState {
    pub(in crate::cluster::storage) fn starting_at(at: Offset) -> LogState {
        LogState {
            start: at,
            copied_end: at,
            contents: Contents::starting_at(at),
            segments: Vec::new(),
            extents: VecDeque::new(),
            cuts: 0,
            is_untrimmed: false,
            corrupt_at: None,
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.contents.log_end_offset
    }

    /// Returns whether some of the log's batches are in its own segment files.
    pub(in crate::cluster::storage) fn has_copies(&self) -> bool {
        self.copied_end > self.start
    }

    /// Returns the first offset that is read from the journal.
    pub(super) fn journal_start(&self) -> Offset {
        self.start.max(self.copied_end)
    }

    pub(super) fn live_bytes(&self, extent: &Extent) -> u64 {
        extent.bytes - bytes_below(extent.bytes, extent.offsets.clone(), self.start)
    }

    /// Returns the bytes of the log's live batches in the journal.
    pub(super) fn journal_bytes(&self) -> u64 {
        self.extents.iter().map(|extent| self.live_bytes(extent)).sum()
    }

    pub(super) fn is_copyable(&self) -> bool {
        self.corrupt_at.is_none_or(|offset| offset < self.start)
    }

    pub(super) fn without_extents(&self) -> LogState {
        let (contents, segments) = (self.contents.clone(), self.segments.clone());
        LogState { contents, segments, extents: VecDeque::new(), ..*self }
    }

    fn apply(&mut self, record: &Record) {
        match (record.change, &record.batch) {
            (Change::Append { begins_segment }, Some(header)) => {
                self.append(header, begins_segment, record);
            }
            (Change::Truncate(to), _) => self.truncate(to),
            (Change::Restart(at), _) => {
                let cuts = self.cuts + 1;
                *self = LogState { cuts, is_untrimmed: true, ..LogState::starting_at(at) };
            }
            (Change::LogStart(start), _) => self.expire_below(start),
            (Change::AgeProducers, _) => self.contents.producers.age(),
            (Change::BoundProducers(id), _) => self.contents.producers.bound_forgotten(id),
            (Change::Adopt | Change::Append { .. }, _) => {}
        }
    }

    fn append(&mut self, header: &BatchHeader, begins_segment: bool, record: &Record) {
        let (base_offset, end_offset) = (header.base_offset, header.end_offset());
        if base_offset != self.end() {
            // A recovery meets the last entries of a deleted log, whose state is gone.
            return;
        }
        self.contents.append(header, end_offset, header.leader_epoch);
        if self.segments.last().is_none_or(|last| begins_segment && last.base_offset < base_offset)
        {
            self.segments.push(LogicalSegment { base_offset, bytes: 0, largest_timestamp_ms: -1 });
        }
        let (last, bytes) = (self.segments.len() - 1, header.size_bytes as u64);
        let segment = &mut self.segments[last];
        segment.bytes += bytes;
        segment.largest_timestamp_ms =
            segment.largest_timestamp_ms.max(retention_timestamp_ms(header, clock::wall_ms));
        let place = Place { end_offset, position: record.position, length: bytes as u32 };
        match self.extents.back_mut() {
            Some(Extent { file, offsets, bytes: total, places: Places::Held(places) })
                if *file == record.file =>
            {
                places.push(place);
                (offsets.end, *total) = (end_offset, *total + bytes);
            }
            _ => self.extents.push_back(Extent {
                file: record.file,
                offsets: base_offset..end_offset,
                bytes,
                places: Places::Held(vec![place]),
            }),
        }
    }

    pub(super) fn truncate(&mut self, to: Offset) {
        if to >= self.end() {
            return;
        }
        let kept = self.segments.partition_point(|segment| segment.base_offset <= to);
        let segment_end = self.segments.get(kept).map_or(self.end(), |next| next.base_offset);
        self.segments.truncate(kept);
        if let Some(last) = self.segments.last_mut() {
            last.bytes = bytes_below(last.bytes, last.base_offset..segment_end, to);
        }
        self.contents.truncate(to);
        (self.start, self.copied_end) = (self.start.min(to), self.copied_end.min(to));
        self.extents.truncate(self.extents.partition_point(|extent| extent.offsets.start < to));
        if let Some(last) = self.extents.back_mut() {
            last.bytes = bytes_below(last.bytes, last.offsets.clone(), to);
            last.offsets.end = last.offsets.end.min(to);
            if let Places::Held(places) = &mut last.places {
                places.retain(|place| place.end_offset <= to);
            }
        }
        self.drop_dead_extents();
        self.corrupt_at.take_if(|offset| *offset >= to);
        (self.cuts, self.is_untrimmed) = (self.cuts + 1, true);
    }

    fn expire_below(&mut self, start: Offset) {
        self.start = self.start.max(start.min(self.end()));
        let begun = self.segments.partition_point(|segment| segment.base_offset <= self.start);
        let expired = if self.start == self.end() { begun } else { begun.saturating_sub(1) };
        self.segments.drain(..expired);
        let first = self.segments.first().map_or(self.start, |first| first.base_offset);
        self.contents.forget_epochs_below(first);
        self.drop_dead_extents();
        self.is_untrimmed = true;
    }

    /// Records that the segment files durably hold the batches up to `end`, where an extent ends.
    pub(super) fn copied(&mut self, end: Offset) {
        self.copied_end = end;
        self.drop_dead_extents();
    }

    fn drop_dead_extents(&mut self) {
        let from = self.journal_start();
        self.extents.drain(..self.extents.partition_point(|extent| extent.offsets.end <= from));
    }
}
