//! Manages a log's background tasks from the event loop: holds each back until it may run, and
//! applies its result.

pub(super) mod preparer;
pub(super) mod queue;
pub(super) mod reclaim;
pub(super) mod recycle;
pub(super) mod small_files;
pub(super) mod tasks;

use std::collections::VecDeque;
use std::sync::Arc;

use self::queue::{Notifier, Queue};
use self::tasks::{Confirmed, Done, LogFiles, Task};
use super::{PartitionLog, StorageError};
use crate::kafka::types::Offset;

/// The condition that a background task waits for before it is queued. Later tasks wait behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gate {
    Open,
    /// The task waits for the log's writes in flight.
    Writes,
}

#[derive(Debug)]
pub(super) struct Background {
    pub(super) queue: Arc<Queue<LogFiles>>,
    held: VecDeque<(Gate, Task)>,
    /// The number of unfinished tasks that the event loop's writes must not overtake.
    barriers: usize,
    /// An upper bound on the queued tasks whose results have not been taken. At zero, polling need
    /// not touch the queue's memory.
    queued: usize,
    /// Whether all tasks are held because a deleted log of the same name still occupies the
    /// directory.
    pub(super) awaits_directory: bool,
}

impl Background {
    pub(super) fn new(queue: Arc<Queue<LogFiles>>) -> Background {
        Background { queue, held: VecDeque::new(), barriers: 0, queued: 0, awaits_directory: false }
    }

    /// Returns whether the log is used outside a broker. No event loop is woken for such a log, so
    /// it blocks on the background tasks that its writes must not overtake.
    pub(super) fn is_standalone(&self) -> bool {
        self.queue.notifier().is_none()
    }

    /// Wakes the shard, so that it polls this log again.
    pub(super) fn wake(&self) {
        self.queue.notifier().into_iter().for_each(Notifier::notify);
    }

    pub(super) fn push(&mut self, task: Task) {
        self.held.push_back((Gate::Open, task));
        self.release(|_| false);
    }

    pub(super) fn push_barrier(&mut self, gate: Gate, task: Task) {
        self.barriers += 1;
        self.held.push_back((gate, task));
        self.release(|_| false);
    }

    pub(super) fn blocks_writes(&self) -> bool {
        self.barriers > 0
    }

    pub(super) fn holds_tasks(&self) -> bool {
        !self.held.is_empty()
    }

    /// Queues the held tasks, up to the first that must still wait according to `is_open`. Nothing
    /// is queued while a deleted log occupies the directory.
    pub(super) fn release(&mut self, is_open: impl Fn(Gate) -> bool) {
        while !self.awaits_directory
            && self.held.front().is_some_and(|(gate, _)| *gate == Gate::Open || is_open(*gate))
            && let Some((_, task)) = self.held.pop_front()
        {
            self.queued += 1;
            self.queue.push(task);
        }
    }

    /// Withdraws the last queued change of the log start offset, with the `Task::Confirm` that
    /// follows it, before a newer one is pushed. It is withdrawn only if it has not started,
    /// deletes no segment, and no task relies on it. This bounds the queue when start offsets
    /// change faster than they are stored.
    pub(super) fn supersede_start(&mut self) {
        if self.holds_tasks() {
            return;
        }
        self.queued -= self.queue.withdraw(|tasks| {
            let is_independent = |task: &Task| {
                matches!(task, Task::Write { .. } | Task::Allocate { .. } | Task::WriteBack { .. })
            };
            if let Some(last @ 1..) = tasks.iter().rposition(|task| !is_independent(task))
                && let (Task::AdvanceStart { expired, .. }, Task::Confirm(_)) =
                    (&tasks[last - 1], &tasks[last])
                && expired.is_empty()
            {
                tasks.drain(last - 1..=last);
            }
        });
    }

    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }
}

impl PartitionLog {
    /// Returns the log start offset that would survive a crash.
    pub(crate) fn stored_start_offset(&self) -> Offset {
        self.confirmed.start_offset.min(self.start_offset)
    }

    /// Returns whether a crash could undo a truncation, a restart (emptying the log to begin at
    /// another offset), or the deletion of an earlier log in the same directory.
    pub(crate) fn has_pending_cut(&self) -> bool {
        self.confirmed.cuts < self.cuts || self.segments.background.awaits_directory
    }

    /// Queues a task that does nothing. Its result tells the log that the truncations, restarts and
    /// start offsets queued so far have reached its files.
    pub(super) fn confirm_changes(&mut self) {
        let confirmed = Confirmed { start_offset: self.start_offset, cuts: self.cuts };
        self.segments.background.push(Task::Confirm(confirmed));
    }

    /// Releases the tasks that may run and applies the results of finished ones. A failed task
    /// means that acknowledged records may be lost, so the log goes offline.
    #[inline]
    pub(super) fn poll_background(&mut self) -> Result<(), StorageError> {
        let background = &self.segments.background;
        if background.queued == 0 && !background.holds_tasks() {
            return Ok(());
        }
        self.advance_background()
    }

    #[inline(never)]
    fn advance_background(&mut self) -> Result<(), StorageError> {
        let is_idle = self.writes.in_flight() == 0;
        let background = &mut self.segments.background;
        background.release(|gate| gate == Gate::Writes && is_idle);
        if background.blocks_writes() && background.is_standalone() && is_idle {
            drop(background.queue.drain());
        }
        while let Some(result) = self.segments.background.queue.take_result() {
            self.segments.background.queued -= 1;
            match result.map_err(|error| self.health.fail(error))? {
                Done::Nothing => {}
                Done::Confirmed(confirmed) => self.confirmed = confirmed,
                Done::Unblocked => self.segments.background.barriers -= 1,
                Done::Recycled(spares) => self.segments.spares.extend(spares),
                Done::Restarted => {
                    self.segments.background.barriers -= 1;
                    self.segments.spares.clear();
                }
                Done::Located { segment, end_offset, end_position } => {
                    self.segments.background.barriers -= 1;
                    self.segments.located(segment, end_offset, end_position);
                }
                Done::Sealed(segment) => self.segments.sealed(segment),
            }
        }
        Ok(())
    }

    /// Blocks until every background task has run. No write or sync of the log may be in flight.
    pub(super) fn finish_background(&mut self) -> Result<(), StorageError> {
        self.segments.background.release(|_| true);
        drop(self.segments.background.queue.drain());
        self.poll_background()
    }
}
