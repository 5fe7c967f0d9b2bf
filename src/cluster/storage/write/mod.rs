//! The write path of the segments layout: issues commit groups to the engine, and advances the
//! durable offset as they complete. A commit group is a set of appends that are written and made
//! durable together.
//!
//! In the direct modes, the write and its sync are one operation on the configured commit route.
//! The same holds for `fsync` on a helper thread, which leaves the event loop free to serve
//! fetches. Other buffered writes are by default an inline pwrite, because an asynchronous one
//! always costs a kernel worker (spec/io.md finding 3); a sync follows on the configured route if
//! the mode needs one. Whatever is appended while groups are in flight goes out as the next group.
//!
//! A write covers at most one chunk of the log's memory, and so does a [`GroupCommit::Bounded`]
//! group. A [`GroupCommit::Whole`] group has one write for each waiting chunk of one segment, up to
//! `GROUP_WRITES_MAX`. Its direct writes overlap, and its writes under `fsync` share the sync of
//! the last.

pub(super) mod commit;
pub(super) mod flushing;
pub(super) mod mode;
pub(super) mod submit;
pub(super) mod throttle;

use std::io;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka::types::{DurabilityMode, Flush, GroupCommit, MonotonicTime, Offset, Sync};
use crate::runtime::engine::{FileId, Io, OperationId, Route, Write};
use crate::runtime::measure::storage::{Counter, StorageCounters};

use self::commit::{Commits, Progress};
use self::flushing::Flushing;
use self::mode::Plan;
use self::submit::Engine;
use self::throttle::Throttle;
use super::background::Gate;
use super::background::tasks::Task;
use super::disk::activity::{self, Waiter};
use super::disk::device;
use super::disk::space::Promise;
use super::log::LogStats;
use super::memory::tail::Tail;
use super::memory::tail_chunk::{GroupBytes, LogPosition};
use super::segments::Segments;
use super::{PartitionLog, StorageError};
use crate::config::node::LogConfig;

/// The duration above which a buffered write counts as stalled by the kernel's write-back
/// throttling (spec/io.md section 4).
const WRITEBACK_STALL: Duration = Duration::from_millis(1);

/// The most writes in one commit group under [`GroupCommit::Whole`], which takes all of a log's
/// waiting appends.
const GROUP_WRITES_MAX: usize = 16;

/// A log's most recent batches in memory, and the state of its writes to disk.
#[derive(Debug)]
pub(super) struct Writes {
    plan: Plan,
    /// The most commit groups in flight (`commit_pipeline_depth`).
    pub(super) groups_max: usize,
    group_commit: GroupCommit,
    pub(super) tail: Tail,
    pub(super) commits: Commits,
    flushing: Flushing,
    throttle: Throttle,
    /// Whether the log is closing, so that its remaining writes are not throttled.
    pub(super) is_closing: bool,
    pub(super) durable_offset: Offset,
    undurable_bytes: usize,
    /// The handle that tells the hung-disk check that records are not durable yet, whether they
    /// wait for their own write or for a background task. A journal reports its own
    /// writes.
    pub(super) waiter: Waiter,
    /// The log's counters, except those about segments, which `Segments` keeps.
    pub(super) stats: LogStats,
    /// The claim on disk space for a new log's first files, which is released at its first write.
    pub(super) promise: Option<Promise>,
}

impl Writes {
    /// Creates the write state of a log that is durable up to its end offset `end`.
    pub(super) fn new(
        plan: Plan,
        groups_max: usize,
        tail: Tail,
        end: Offset,
        waiter: Waiter,
    ) -> Writes {
        let mut commits = Commits::default();
        commits.shares_errors = plan.shares_errors();
        Writes {
            plan,
            groups_max,
            group_commit: GroupCommit::Bounded,
            tail,
            commits,
            flushing: Flushing::new(end, end),
            throttle: Throttle::default(),
            is_closing: false,
            durable_offset: end,
            undurable_bytes: 0,
            waiter,
            stats: LogStats::default(),
            promise: None,
        }
    }

    pub(super) fn set_group_commit(&mut self, group_commit: GroupCommit) {
        self.group_commit = group_commit;
        if group_commit == GroupCommit::Whole {
            self.tail.gather_writes();
        }
    }

    pub(super) fn undurable_bytes(&self) -> usize {
        self.undurable_bytes
    }

    pub(super) fn in_flight(&self) -> usize {
        self.commits.in_flight()
    }

    /// Returns whether the sync of `flush.ms` is in flight.
    pub(super) fn is_flushing(&self) -> bool {
        self.commits.flush.is_some()
    }

    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let undurable = self.commits.payload_bytes() + self.tail.unissued_bytes();
        assert_eq!(self.undurable_bytes, undurable, "undurable bytes");
    }

    pub(super) fn appended(&mut self, bytes: usize) {
        self.undurable_bytes += bytes;
    }

    /// Returns whether the log's writes or syncs ever go to the device, which is so in every
    /// durability mode but `page-cache`.
    pub(super) fn reaches_device(&self) -> bool {
        self.plan.mode != DurabilityMode::PageCache
    }

    /// Adds a commit group that is being written to its segment to the counters.
    pub(super) fn count(&mut self, group: &GroupBytes) {
        let payload_bytes = group.payload_bytes as u64;
        let padding_bytes = group.length as u64 - payload_bytes;
        self.promise = None;
        self.stats.groups += 1;
        self.stats.payload_bytes += payload_bytes;
        self.stats.padding_bytes += padding_bytes;
        StorageCounters::global().add(Counter::PayloadBytes, payload_bytes);
        StorageCounters::global().add(Counter::PaddingBytes, padding_bytes);
    }

    fn count_sync(&mut self) {
        self.stats.syncs += 1;
        StorageCounters::global().add(Counter::Syncs, 1);
    }

    /// Drops the batches in memory, so that the next append goes to `place`. Everything before it
    /// must be synced.
    pub(super) fn begin_at(&mut self, place: LogPosition) {
        self.tail.reset(place);
        self.flushing.cut(place.segment, place.offset);
    }

    /// Drops the batches in memory, which end at `place` and were written without an event loop.
    pub(super) fn written_up_to(&mut self, place: LogPosition) {
        self.begin_at(place);
        self.tail.forget_oldest(place.offset);
        (self.durable_offset, self.undurable_bytes) = (place.offset, 0);
    }

    /// Drops the batches from `place` on, for a truncation.
    pub(super) fn cut(&mut self, place: LogPosition, block_bytes: usize) {
        if place.offset < self.tail.start_offset() {
            let position = device::align_up(place.position, block_bytes);
            self.tail.reset(LogPosition { position, ..place });
        } else {
            self.tail.truncate(place);
        }
        self.durable_offset = self.durable_offset.min(place.offset);
        self.commits.clamp(place.offset);
        self.undurable_bytes = self.commits.payload_bytes() + self.tail.unissued_bytes();
        self.flushing.cut(place.segment, self.durable_offset);
    }

    /// Drops all batches, so that the log starts and ends at offset `at`.
    pub(super) fn restart(&mut self, at: Offset) {
        self.begin_at(LogPosition { segment: at, position: 0, offset: at });
        self.durable_offset = at;
        self.commits.restart(at);
        self.undurable_bytes = self.commits.payload_bytes();
    }

    /// Issues waiting commit groups, as far as the pipeline depth, the throttle and the segment
    /// files allow.
    #[inline]
    fn issue_groups(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &mut Segments,
    ) -> Result<(), StorageError> {
        self.observe_seals(engine.io, segments);
        while self.commits.in_flight() < self.groups_max
            && let Some(segment) = self.tail.unissued_segment()
        {
            if self.is_paused() {
                segments.note_slowdown(segment);
                break;
            }
            let Some(file) = segments.file_to_write(engine.io, segment)? else { break };
            let is_whole = self.group_commit == GroupCommit::Whole && self.flush().is_none();
            let mut writes_left = if is_whole { GROUP_WRITES_MAX } else { 1 };
            while let Some(group) = self.tail.next_group() {
                writes_left -= 1;
                if !self.throttle.is_idle() {
                    let backlog = segments.backlog(group.position);
                    self.throttle.wrote(engine.io.now(), group.payload_bytes, backlog);
                }
                let is_last = writes_left == 0
                    || self.is_paused()
                    || self.tail.unissued_segment() != Some(segment);
                self.issue(engine, segments, file, group, is_last)?;
                if is_last {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Tells the write throttle how many rolled segments wait for their sync and how many have
    /// finished. This applies only to a broker's logs, and only in the durability modes whose
    /// writes do not wait for the disk.
    fn observe_seals(&mut self, io: &dyn Io, segments: &mut Segments) {
        let (mode, queued) = (self.plan.mode, segments.seals_queued);
        if (queued == 0 && self.throttle.is_idle())
            || mode.is_synced()
            || mode.is_direct()
            || segments.background.is_standalone()
        {
            return;
        }
        self.throttle.observe(io.now(), queued, segments.seals_finished);
        if !self.is_paused() && self.tail.unissued_segment().is_none() {
            segments.end_slowdown();
        }
    }

    fn is_paused(&self) -> bool {
        self.throttle.resumes_at.is_some() && !self.is_closing
    }

    /// Issues one write of a commit group.
    fn issue(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &mut Segments,
        file: FileId,
        group: GroupBytes,
        is_last: bool,
    ) -> Result<(), StorageError> {
        let (block_bytes, direct) = (segments.spec.block_bytes, segments.spec.direct);
        debug_assert!(
            segments
                .starting_at(group.segment)
                .is_some_and(|segment| segment.issued_end <= group.position),
            "a write goes to a segment of the log, and never overlaps an earlier one"
        );
        debug_assert!(group.position.is_multiple_of(block_bytes as u64));
        debug_assert!(
            std::iter::once(&group.data).chain(&group.more).all(|piece| !direct
                || (piece.as_ptr().addr() | piece.len()).is_multiple_of(block_bytes)),
            "O_DIRECT needs every piece aligned to a block"
        );
        segments.issued(group.segment, group.position + group.length as u64);
        self.count(&group);
        StorageCounters::global().add(Counter::Records, group.records);
        // Under `fsync`, only the group's last write is synced, so an earlier one does not advance
        // the durable offset.
        let shares_sync = !is_last && self.plan.mode == DurabilityMode::Fsync;
        let (sync, end_offset) = match shares_sync {
            true => (Sync::None, self.commits.end_offset().unwrap_or(self.durable_offset)),
            false => (self.plan.sync, group.end_offset),
        };
        let payload_bytes = group.payload_bytes;
        let waits_for = if self.writes_by_route() {
            self.write_by_route(engine, segments, file, group, sync)?
        } else {
            self.sync_previous_segment(engine, segments, group.segment)?;
            self.write_buffered(engine, segments, file, group)?;
            if shares_sync { None } else { self.sync_buffered(engine, segments, file, end_offset)? }
        };
        let progress = self.commits.push(waits_for, end_offset, payload_bytes);
        self.advance(progress);
        Ok(())
    }

    /// Returns whether writes use the configured `commit_route` instead of a pwrite on the event
    /// loop. Buffered writes do so only on a helper thread, which keeps their order.
    fn writes_by_route(&self) -> bool {
        match self.plan.mode {
            DurabilityMode::PageCache | DurabilityMode::Fsync => self.plan.route == Route::Helper,
            mode => mode.is_direct(),
        }
    }

    fn write_by_route(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &Segments,
        file: FileId,
        group: GroupBytes,
        sync: Sync,
    ) -> Result<Option<OperationId>, StorageError> {
        let route = self.plan.route;
        if sync != Sync::None {
            self.count_sync();
        }
        let GroupBytes { position, data, more, .. } = group;
        let operation = engine.next_operation();
        let write = Write { operation, file, position, data, sync, route };
        engine.submit(segments, write, more, "write the log")
    }

    /// Writes a commit group (appends that are written together) into the page cache, with a
    /// blocking call on the event loop.
    fn write_buffered(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &Segments,
        file: FileId,
        group: GroupBytes,
    ) -> Result<(), StorageError> {
        let started = engine.io.now();
        let write = Write {
            operation: engine.next_operation(),
            file,
            position: group.position,
            data: group.data,
            sync: Sync::None,
            route: Route::Inline,
        };
        engine.submit(segments, write, group.more, "write the log")?;
        let ended = engine.io.now();
        self.stats.writeback_stalls += u64::from(ended.since(started) > WRITEBACK_STALL);
        if self.flush().is_some() {
            self.flushing.segment = group.segment;
            self.flushing.unsynced_since.get_or_insert(ended);
        }
        Ok(())
    }

    /// Syncs the writes up to `end_offset` if the mode requires that now. Returns the operation to
    /// wait for, if any.
    fn sync_buffered(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &Segments,
        file: FileId,
        end_offset: Offset,
    ) -> Result<Option<OperationId>, StorageError> {
        let is_due = match self.plan.mode {
            DurabilityMode::PageCacheFlush(flush) => {
                let unsynced = end_offset.0 - self.flushing.sync_issued_offset.0;
                u64::try_from(unsynced).is_ok_and(|records| records >= flush.messages)
            }
            mode => mode.is_synced(),
        };
        if !is_due {
            return Ok(None);
        }
        self.flushing.issued(end_offset);
        self.submit_sync(engine, segments, file)
    }

    /// Under `page-cache-flush`, syncs the previous segment's unsynced records before the first
    /// write to `segment` can count as durable. Unsynced records thus lie in only one segment, and
    /// one sync covers them all.
    fn sync_previous_segment(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &mut Segments,
        segment: Offset,
    ) -> Result<(), StorageError> {
        if self.flushing.unsynced_since.is_none() || self.flushing.segment == segment {
            return Ok(());
        }
        self.flushing.issued(segment);
        let waits_for = self.sync_flushing(engine, segments)?;
        let progress = self.commits.push(waits_for, segment, 0);
        self.advance(progress);
        Ok(())
    }

    /// Syncs the segment that holds the unsynced records of a `page-cache-flush` log. Does nothing
    /// if its file is closed, since it has then been synced in the background or deleted.
    fn sync_flushing(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &mut Segments,
    ) -> Result<Option<OperationId>, StorageError> {
        match segments
            .starting_at(self.flushing.segment)
            .and_then(|segment| segment.registered_file())
        {
            Some(file) => self.submit_sync(engine, segments, file),
            None => Ok(None),
        }
    }

    fn submit_sync(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &Segments,
        file: FileId,
    ) -> Result<Option<OperationId>, StorageError> {
        self.count_sync();
        let write = Write {
            operation: engine.next_operation(),
            file,
            position: 0,
            data: Bytes::new(),
            sync: Sync::Fdatasync,
            route: self.plan.route,
        };
        engine.submit(segments, write, Vec::new(), "sync the log")
    }

    /// Returns the time at which the sync for `flush.ms` is due.
    fn deadline(&self) -> Option<MonotonicTime> {
        let flush = self.flush().filter(|flush| flush.interval < Duration::MAX)?;
        if self.commits.flush.is_some() {
            return None;
        }
        self.flushing.unsynced_since.map(|since| since.plus(flush.interval))
    }

    /// Starts the sync of `flush.ms`.
    fn flush_in_background(
        &mut self,
        engine: &mut Engine<'_>,
        segments: &mut Segments,
    ) -> Result<(), StorageError> {
        self.flushing.issued(self.tail.issued_offset());
        self.commits.flush = self.sync_flushing(engine, segments)?;
        Ok(())
    }

    fn advance(&mut self, progress: Progress) {
        self.undurable_bytes -= progress.payload_bytes;
        let durable = progress.durable_offset.unwrap_or(self.durable_offset);
        self.durable_offset = self.durable_offset.max(durable);
        if progress.durable_offset.is_some() {
            self.waiter.end();
        }
    }

    /// Tells the hung-disk check whether records wait for the disk. [`Writes::advance`] ends a wait
    /// at any progress.
    fn publish_wait(&mut self) {
        self.waiter.set(self.undurable_bytes > 0);
    }

    fn moved_since(&self, before: Offset) -> Option<Offset> {
        (self.durable_offset > before).then_some(self.durable_offset)
    }

    fn flush(&self) -> Option<Flush> {
        match self.plan.mode {
            DurabilityMode::PageCacheFlush(flush) => Some(flush),
            _ => None,
        }
    }
}

impl PartitionLog {
    /// Issues the writes of waiting appends, and returns the durable offset if it advanced, which
    /// an inline write makes it do at once.
    ///
    /// Call this after every batch of events, and again after [`PartitionLog::written`]; it is
    /// cheap when nothing waits. Operation ids are taken from `next_operation`, which is
    /// incremented.
    ///
    /// # Errors
    /// Any error takes the log offline.
    pub fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.health.check()?;
        self.poll_background()?;
        self.segments.close_unused(io);
        if self.segments.background.blocks_writes() {
            self.writes.publish_wait();
            return Ok(None);
        }
        let before = self.writes.durable_offset;
        let mut engine = Engine { io, next: next_operation };
        let issued = self.writes.issue_groups(&mut engine, &mut self.segments);
        issued.map_err(|error| self.health.fail(error))?;
        self.after_progress();
        Ok(self.writes.moved_since(before))
    }

    /// Handles the completion of one of this log's operations. Returns the durable offset if it
    /// advanced.
    ///
    /// # Errors
    /// [`StorageError::UnknownOperation`]; any other error takes the log offline.
    pub fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        self.health.check()?;
        let (writes, path) = (&mut self.writes, &self.segments.active().path);
        let before = writes.durable_offset;
        let is_flush = writes.commits.flush == Some(operation);
        let progress = writes.commits.complete(operation);
        let progress = progress.ok_or(StorageError::UnknownOperation(operation.0))?;
        self.health.require(
            result,
            if is_flush { "sync the log" } else { "write the log" },
            path,
        )?;
        if writes.reaches_device() {
            activity::count_completion();
        }
        writes.advance(progress);
        if !self.is_deleted {
            self.poll_background()?;
            self.after_progress();
        }
        Ok(self.writes.moved_since(before))
    }

    /// Returns the time at which [`PartitionLog::on_deadline`] must be called, if any.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        MonotonicTime::earliest([self.writes.deadline(), self.writes.throttle.resumes_at])
            .filter(|_| self.health.is_good())
    }

    /// Starts the background sync for `flush.ms` if it is due, and ends the throttle's pause if
    /// that is over.
    ///
    /// # Errors
    /// Any error takes the log offline.
    pub fn on_deadline(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<(), StorageError> {
        self.health.check()?;
        if self.writes.throttle.resumes_at.take_if(|at| *at <= io.now()).is_some() {
            self.segments.background.wake();
        }
        if self.writes.deadline().is_none_or(|deadline| deadline > io.now()) {
            return Ok(());
        }
        let mut engine = Engine { io, next: next_operation };
        let flushed = self.writes.flush_in_background(&mut engine, &mut self.segments);
        flushed.map_err(|error| self.health.fail(error))
    }

    fn after_progress(&mut self) {
        self.writes.publish_wait();
        let durable_offset = self.writes.durable_offset;
        debug_assert!(
            durable_offset <= self.writes.tail.issued_offset(),
            "only batches that were written are durable"
        );
        self.writes.tail.trim(durable_offset);
        self.segments.send_seals(durable_offset);
    }

    /// Switches between `page-cache` and `page-cache-flush`, for a topic's flush settings. Returns
    /// `false`, and changes nothing, if the log or `config` has any other mode.
    pub(crate) fn set_buffered_mode(&mut self, config: &LogConfig) -> bool {
        let modes = [self.writes.plan.mode, config.durability];
        if modes.iter().any(|mode| mode.is_synced() || mode.is_direct()) {
            return false;
        }
        let was_unsynced = !self.writes.reaches_device();
        self.writes.plan = Plan::new(config);
        self.writes.commits.shares_errors |= self.writes.plan.shares_errors();
        self.segments.set_syncs_prepared_name(self.writes.reaches_device());
        if was_unsynced && self.writes.reaches_device() && self.has_files() {
            let gate = if self.writes.in_flight() == 0 { Gate::Open } else { Gate::Writes };
            let unsealed = self.segments.unsealed();
            self.segments.background.push_barrier(gate, Task::SyncUnsealed(unsealed));
        }
        true
    }
}
