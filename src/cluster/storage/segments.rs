//! Manages the segments of an open log: rolling, their files, and sealing.
//!
//! A roll changes only memory. The new segment is written to a file that was prepared ahead and is
//! renamed in the background. If power fails before the rename, recovery identifies the file by its
//! first batch. A rolled segment is sealed (synced and indexed) once all of it is written, and its
//! descriptor is then closed.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use super::StorageError;
use super::background::Background;
use super::background::preparer::{Order, Prepared, Preparer, prepare};
use super::background::recycle::Spare;
use super::background::tasks::{Seal, Task, name_segment};
use super::contents::Contents;
use super::disk::allocation::SegmentSpec;
use super::disk::faults::DiskFaults;
use super::disk::space::Gauge;
use super::segment::{Handle, Sealing, Segment};
use super::write::throttle::Backlog;
use crate::kafka::types::{MonotonicTime, Offset, Preparation};
use crate::runtime::engine::{FileId, Io, write_back_pace};
use crate::runtime::measure::clock;
use crate::runtime::measure::storage::{Awaited, Counter, StorageCounters};

/// The most rolled segments that may wait to be sealed (synced and indexed), each with an open
/// file. At this limit, writes to a new segment wait.
const SEALS_QUEUED_MAX: usize = 32;
/// The most bytes of rolled segments that may wait to be sealed (synced and indexed).
/// `SEALS_QUEUED_MIN` segments may always wait, and a log that postpones its syncs is exempt.
/// Deletions wait behind seals, so a log that outruns its disk exceeds its retention by this much.
const SEAL_BACKLOG_BYTES_MAX: u64 = 512 << 20;
/// The lowest limit on the rolled segments that wait to be sealed (synced and indexed), however
/// large they are. With it, the write throttle never slows a log whose seals finish before its next
/// roll, as they do under any load that the disk sustains.
const SEALS_QUEUED_MIN: usize = 3;
/// The limit on the rolled segments that wait to be sealed (synced and indexed) while the disk is
/// running out of space. It is the lowest at which a roll does not wait for its own seal.
const SEALS_QUEUED_WITHOUT_SPACE: usize = 2;

#[derive(Debug)]
pub(super) struct Segments {
    pub(super) directory: PathBuf,
    pub(super) spec: SegmentSpec,
    /// The segments, oldest first. The last is the active one, so the list is never empty once the
    /// log is open.
    pub(super) list: Vec<Segment>,
    pub(super) background: Background,
    preparer: Preparer,
    /// The request to the preparer thread for the next segment's file.
    pub(super) order: Option<Arc<Order>>,
    /// The files of expired segments that can be recycled. A new segment takes one of these in
    /// preference to the new file that `order` requests.
    pub(super) spares: Vec<Spare>,
    /// The seal tasks (sync and index) of rolled segments that are not completely written yet, and
    /// so cannot be queued.
    pub(super) seals: VecDeque<Seal>,
    pub(super) seals_queued: usize,
    pub(super) seals_finished: u64,
    /// Whether a segment has expired since the log was opened.
    pub(super) has_expired: bool,
    space: Gauge,
    /// The files that the engine is to close at the next opportunity.
    closing: Vec<FileId>,
    /// The number of segments begun since the log was opened.
    pub(super) begun_count: u64,
    /// The number of segments whose file was not ready for their first write.
    pub(super) stall_count: u64,
    /// The time since which a write has been waiting for its segment's file.
    stalled_since: Option<MonotonicTime>,
    /// The time since which writes have been throttled because rolled segments wait to be synced.
    slowed_since: Option<MonotonicTime>,
    /// The base offset of the last segment whose writes the throttle held back.
    slowed_segment: Option<Offset>,
    /// Whether `order` repeats a failed request for a segment file, and the write that needs the
    /// file has waited only for it since. Only then is a failure of `order` recent enough to take
    /// the log offline.
    is_retrying_order: bool,
}

impl Segments {
    pub(super) fn new(
        directory: PathBuf,
        spec: SegmentSpec,
        list: Vec<Segment>,
        background: Background,
        preparer: Preparer,
    ) -> Segments {
        Segments {
            directory,
            spec,
            list,
            background,
            preparer,
            order: None,
            spares: Vec::new(),
            seals: VecDeque::new(),
            seals_queued: 0,
            seals_finished: 0,
            has_expired: false,
            space: Gauge::default(),
            closing: Vec::new(),
            begun_count: 0,
            stall_count: 0,
            stalled_since: None,
            slowed_since: None,
            slowed_segment: None,
            is_retrying_order: false,
        }
    }

    pub(super) fn faults(&self) -> Option<&DiskFaults> {
        self.preparer.faults()
    }

    pub(super) fn active(&self) -> &Segment {
        &self.list[self.list.len() - 1]
    }

    pub(super) fn active_mut(&mut self) -> &mut Segment {
        let last = self.list.len() - 1;
        &mut self.list[last]
    }

    /// Returns the segment that starts at `base_offset`.
    pub(super) fn starting_at(&mut self, base_offset: Offset) -> Option<&mut Segment> {
        let found = self.list.binary_search_by_key(&base_offset, |segment| segment.base_offset);
        found.ok().map(|at| &mut self.list[at])
    }

    /// Returns the index of the segment that contains `offset`, or would contain it.
    pub(super) fn holding(&self, offset: Offset) -> usize {
        let after = self.list.partition_point(|segment| segment.base_offset <= offset);
        after.saturating_sub(1)
    }

    /// Returns the end offset of the segment at index `at`.
    pub(super) fn end_offset(&self, at: usize, log_end_offset: Offset) -> Offset {
        self.list.get(at + 1).map_or(log_end_offset, |next| next.base_offset)
    }

    // --- files -----------------------------------------------------------------------------------

    /// Returns the file for writes to the segment at `base_offset`, or `None` while it is not
    /// ready.
    #[inline]
    pub(super) fn file_to_write(
        &mut self,
        io: &mut dyn Io,
        base_offset: Offset,
    ) -> Result<Option<FileId>, StorageError> {
        let (at, direct) = (self.holding(base_offset), self.spec.direct);
        if self.list[at].handle == Handle::Missing {
            let Some(prepared) = self.take_prepared(at)? else { return Ok(None) };
            self.end_stall();
            let segment = &mut self.list[at];
            if self.background.is_standalone() {
                name_segment(&prepared.path, &segment.path)?;
            } else {
                let (from, allowance) = (prepared.path, prepared.allowance);
                self.background.push(Task::Rename { from, segment: base_offset, allowance });
            }
            segment.allocated_bytes = prepared.allocated_bytes;
            segment.recycled_bytes = prepared.recycled_bytes;
            segment.handle = Handle::Open(io.register_file(prepared.file.into(), direct));
        }
        self.list[at].open(io, direct).map(Some)
    }

    /// Takes a recycled or prepared file for the segment at index `at`. Returns `None` if the write
    /// must wait for the file, or for earlier segments to be sealed (synced and indexed).
    fn take_prepared(&mut self, at: usize) -> Result<Option<Prepared>, StorageError> {
        if self.background.is_standalone() {
            if let Some(Ok(prepared)) = self.order.take().and_then(|order| order.take()) {
                return Ok(Some(prepared));
            }
            self.note_stall();
            return self.prepare_now().map(Some);
        }
        let awaits_seals = self.seals_queued >= self.seals_queued_max();
        self.is_retrying_order &= !awaits_seals && self.spares.is_empty();
        if let Some(spare) = self.spares.pop_if(|_| !awaits_seals) {
            return spare.open(self.spec).map(Some);
        }
        let previous_bytes = self.list[at.saturating_sub(1)].end_position;
        let order = self.order(previous_bytes);
        order.hurry();
        if order.is_pending() || awaits_seals || self.awaits_space() {
            self.note_stall();
            return Ok(None);
        }
        let prepared = self.order.take().and_then(|order| order.take()).transpose();
        self.is_retrying_order = prepared.is_err() && !self.is_retrying_order;
        if self.is_retrying_order {
            // Retry once, because preparing the file may have failed long ago, on a disk that was
            // full then.
            return self.take_prepared(at);
        }
        prepared
    }

    /// Returns whether a new segment must wait because the disk is running out of space while
    /// deletions are queued behind the syncs of rolled segments. A full disk would end the broker,
    /// so that backlog must shrink first.
    fn awaits_space(&mut self) -> bool {
        let available = self.order.as_ref().and_then(|order| order.available_bytes());
        let is_low = available.is_some_and(|bytes| self.space.is_low(bytes));
        is_low && self.has_expired && self.seals_queued >= SEALS_QUEUED_WITHOUT_SPACE
    }

    /// Returns the most rolled segments that may wait to be sealed (synced and indexed). A log that
    /// defers its syncs gets the highest limit, because its seals run in bulk.
    fn seals_queued_max(&self) -> usize {
        if self.spec.defers_syncs {
            return SEALS_QUEUED_MAX;
        }
        let seals = (SEAL_BACKLOG_BYTES_MAX / self.spec.capacity_bytes) as usize;
        seals.clamp(SEALS_QUEUED_MIN, SEALS_QUEUED_MAX)
    }

    /// Returns the backlog of segments that wait to be sealed (synced and indexed), as the write
    /// throttle sees it once the current segment is written up to byte `end`.
    pub(super) fn backlog(&self, end: u64) -> Backlog {
        let (limit, segment_bytes) = (self.seals_queued_max() as f64, self.spec.capacity_bytes);
        let headroom = limit - self.seals_queued as f64 - end as f64 / segment_bytes as f64;
        Backlog { segment_bytes, headroom, headroom_max: limit - 1.0 }
    }

    /// Records that the write throttle holds back a write to `segment`. Each slowed segment adds
    /// one to the counter `SegmentWaits`.
    pub(super) fn note_slowdown(&mut self, segment: Offset) {
        self.slowed_since.get_or_insert_with(clock::now);
        if self.slowed_segment.replace(segment) != Some(segment) {
            StorageCounters::global().add(Counter::SegmentWaits, 1);
        }
    }

    pub(super) fn end_slowdown(&mut self) {
        if let Some(since) = self.slowed_since.take() {
            StorageCounters::global().waited(Awaited::Segment, since);
        }
    }

    fn note_stall(&mut self) {
        if self.stalled_since.is_none() {
            self.stalled_since = Some(clock::now());
            self.stall_count += 1;
            StorageCounters::global().add(Counter::SegmentWaits, 1);
        }
    }

    fn end_stall(&mut self) {
        if let Some(since) = self.stalled_since.take() {
            StorageCounters::global().waited(Awaited::Segment, since);
        }
    }

    /// Creates and allocates a file for the next segment on the calling thread, instead of in the
    /// background.
    pub(super) fn prepare_now(&self) -> Result<Prepared, StorageError> {
        prepare(self.spec, &self.directory, self.spec.allocation(0), || Ok(()))
    }

    fn order(&mut self, expected_bytes: u64) -> &Order {
        self.order.get_or_insert_with(|| {
            let notifier = self.background.queue.notifier().cloned();
            let bytes = self.spec.allocation(expected_bytes);
            self.preparer.order(self.spec, &self.directory, bytes, notifier)
        })
    }

    /// Sets whether the name of a new segment file is synced before the file takes appends
    /// ([`SegmentSpec::syncs_prepared_name`]). This applies to every file that is not created yet.
    pub(super) fn set_syncs_prepared_name(&mut self, syncs: bool) {
        if std::mem::replace(&mut self.spec.syncs_prepared_name, syncs) != syncs {
            self.order.take_if(|order| order.cancel_if_pending());
        }
    }

    /// Records that the event loop is writing the segment at `base_offset` up to byte `end`. Keeps
    /// space allocated ahead of the writes. Unless a recycled file is at hand, requests the next
    /// segment's file at half the capacity, and makes that request urgent at three quarters.
    #[inline]
    pub(super) fn issued(&mut self, base_offset: Offset, end: u64) {
        let (at, spec) = (self.holding(base_offset), self.spec);
        let segment = &mut self.list[at];
        let start = std::mem::replace(&mut segment.issued_end, end);
        let overwrites = end <= segment.recycled_bytes || spec.preparation == Preparation::ZeroFill;
        StorageCounters::global().count_write(overwrites);
        if spec.write_back_pace.is_some_and(|pace| pace.is_due(start..end)) {
            // Start write-back only up to a point before this write, which could otherwise have to
            // wait for pages under write-back.
            let bytes = start - start % write_back_pace::STEP_BYTES;
            self.background.push(Task::WriteBack { segment: base_offset, bytes });
        }
        if matches!(spec.preparation, Preparation::Fallocate | Preparation::Recycle)
            && segment.allocated_bytes < spec.capacity_bytes.min(end + end / 4)
        {
            let (bytes, capacity_bytes) = (spec.allocation(end * 2), spec.capacity_bytes);
            segment.allocated_bytes = bytes;
            self.background.push(Task::Allocate { segment: base_offset, bytes, capacity_bytes });
        }
        if end >= spec.capacity_bytes / 2 && self.spares.is_empty() {
            let order = self.order(spec.capacity_bytes);
            if end >= spec.capacity_bytes / 4 * 3 {
                order.hurry();
            }
        }
    }

    /// Removes the segments at the indexes `range` from the list, and returns their base offsets.
    pub(super) fn remove(&mut self, range: impl std::ops::RangeBounds<usize>) -> Vec<Offset> {
        let removed = self.list.drain(range).map(|mut segment| {
            self.closing.extend(segment.take_file());
            segment.base_offset
        });
        let removed = removed.collect();
        self.is_retrying_order = false;
        if self.list.last().is_none_or(|active| active.handle != Handle::Missing) {
            self.end_stall();
        }
        removed
    }

    /// Closes the files of sealed and removed segments. Operations in flight on them still
    /// complete.
    pub(super) fn close_unused(&mut self, io: &mut dyn Io) {
        self.closing.drain(..).for_each(|file| io.close_file(file));
    }

    /// Closes all files.
    pub(super) fn close(&mut self, io: &mut dyn Io) {
        self.closing.extend(self.list.iter_mut().filter_map(Segment::take_file));
        self.close_unused(io);
        self.cancel_order();
    }

    fn cancel_order(&self) {
        if let Some(order) = &self.order {
            order.take();
        }
    }

    /// Cancels the log's background work and waits for any running task, so that nothing more is
    /// written to its files.
    pub(super) fn abandon(&self) {
        self.cancel_order();
        self.background.queue.cancel();
        drop(self.background.queue.drain());
    }

    // --- rolls and seals -------------------------------------------------------------------------

    /// Adds an empty active segment.
    pub(super) fn begin(&mut self, base_offset: Offset) {
        self.list.push(Segment::new(&self.directory, base_offset, Handle::Missing));
        self.begun_count += 1;
    }

    /// Rolls to a new active segment at the end offset of `contents`, and prepares the task that
    /// seals (syncs and indexes) the old one.
    pub(super) fn roll(&mut self, contents: &Contents) {
        assert!(
            self.active().base_offset < contents.log_end_offset,
            "an empty segment never rolls"
        );
        self.seals.push_back(self.seal_of_active(contents));
        self.begin(contents.log_end_offset);
    }

    pub(super) fn seal_of_active(&self, contents: &Contents) -> Seal {
        let active = self.active();
        Seal {
            segment: active.base_offset,
            index: Arc::clone(&active.index),
            end_offset: contents.log_end_offset,
            end_position: active.end_position,
            capacity_bytes: self.spec.capacity_bytes,
            largest_timestamp_ms: active.largest_timestamp_ms,
            epochs: contents.epochs.clone(),
            producers: contents.producers.clone(),
        }
    }

    /// Returns the base offsets of the segments that have been written to, and are not yet queued
    /// to be sealed (synced and indexed).
    pub(super) fn unsealed(&self) -> Vec<Offset> {
        let unsealed = self.list.iter().rev().take_while(|segment| segment.sealing == Sealing::No);
        unsealed
            .filter(|segment| segment.issued_end > 0)
            .map(|segment| segment.base_offset)
            .collect()
    }

    /// Queues the tasks that seal (sync and index) the rolled segments that end at or below
    /// `written_offset`.
    #[inline]
    pub(super) fn send_seals(&mut self, written_offset: Offset) {
        while self.seals.front().is_some_and(|seal| seal.end_offset <= written_offset)
            && let Some(seal) = self.seals.pop_front()
        {
            let at = self.holding(seal.segment);
            assert_eq!(self.list[at].base_offset, seal.segment, "a removed segment has no seal");
            self.list[at].sealing = Sealing::Queued;
            self.seals_queued += 1;
            self.background.push(Task::Seal(Box::new(seal)));
        }
    }

    pub(super) fn sealed(&mut self, base_offset: Offset) {
        self.seals_queued -= 1;
        self.seals_finished += 1;
        self.end_slowdown();
        self.finish_sealing(base_offset, Sealing::Queued);
    }

    pub(super) fn located(&mut self, base_offset: Offset, end_offset: Offset, end_position: u64) {
        if let Some(segment) = self.finish_sealing(base_offset, Sealing::Locating(end_offset)) {
            segment.end_position = end_position;
        }
    }

    /// Marks the segment at `base_offset` as sealed (synced and indexed) and returns it. Returns
    /// `None` if its state is no longer `expected`, because it was truncated or removed meanwhile.
    fn finish_sealing(&mut self, base_offset: Offset, expected: Sealing) -> Option<&mut Segment> {
        let at = self.holding(base_offset);
        let segment = &mut self.list[at];
        if (segment.base_offset, segment.sealing) != (base_offset, expected) {
            return None;
        }
        segment.sealing = Sealing::Done;
        // The owner of a standalone log (one outside a shard) submits disk reads itself, and needs
        // the files open.
        if !self.background.is_standalone() {
            self.closing.extend(segment.take_file());
        }
        Some(segment)
    }
}
