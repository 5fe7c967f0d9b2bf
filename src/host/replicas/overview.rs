//! What is known of all replicas of a shard together, kept up to date with each of them: nobody looks at
//! all to learn it.

use std::collections::VecDeque;

use super::Replica;
use super::tally::Tally;
use crate::host::env::Log;
use crate::host::slots::{Slot, Slots};
use crate::host::timers::Timers;
use crate::types::MonotonicTime;

/// Replicas that are asked in vain to forget something before the next batch of events: some wait for the
/// disk, others have next to nothing.
const REFUSALS_MAX: usize = 4;

/// See the module.
#[derive(Default)]
pub(in crate::host) struct Overview {
    /// When each machine or log wants to be looked at again, or earlier.
    dues: Timers<Slot>,
    /// Bytes appended that are not durable yet.
    pub(in crate::host) undurable_bytes: usize,
    /// Of recent batches.
    memory_bytes: usize,
    /// Whose they are, in the order in which memory is taken back.
    remembering: VecDeque<Slot>,
    /// As of the last look.
    tally: Tally,
    /// Took an input since.
    changed: Vec<Slot>,
}

/// What one replica adds to it.
#[derive(Default)]
pub(super) struct Share {
    due: Option<MonotonicTime>,
    undurable_bytes: usize,
    memory_bytes: usize,
    /// It has its turn among those whose memory is taken back.
    is_remembering: bool,
    tally: Tally,
    has_changed: bool,
}

impl Overview {
    /// Something may have changed this replica.
    pub(super) fn update<L: Log>(&mut self, slot: Slot, replica: Option<&mut Replica<L>>) {
        let Some(replica) = replica else { return };
        let share = &mut replica.share;
        if !std::mem::replace(&mut share.has_changed, true) {
            self.changed.push(slot);
        }
        let undurable_bytes = replica.log.undurable_bytes();
        let before = std::mem::replace(&mut share.undurable_bytes, undurable_bytes);
        self.undurable_bytes = self.undurable_bytes - before + undurable_bytes;
        let memory_bytes = replica.log.memory_bytes();
        let before = std::mem::replace(&mut share.memory_bytes, memory_bytes);
        self.memory_bytes = self.memory_bytes - before + memory_bytes;
        if memory_bytes > 0 && !std::mem::replace(&mut share.is_remembering, true) {
            self.remembering.push_back(slot);
        }
        let dues = [
            replica.machine.deadline(),
            replica.log.deadline(),
            replica.tells_marks_at,
            replica.retention.deadline(),
        ];
        let due = dues.into_iter().flatten().min().filter(|_| !replica.is_doomed);
        if let Some(due) = due {
            self.dues.set(slot, &mut share.due, due);
        }
    }

    /// This replica is gone.
    pub(super) fn forget<L>(&mut self, slot: Slot, replica: &Replica<L>) {
        self.undurable_bytes -= replica.share.undurable_bytes;
        self.memory_bytes -= replica.share.memory_bytes;
        self.tally -= replica.share.tally.of_now();
        self.dues.forget(slot, replica.share.due);
    }

    /// What there is to say of `replicas`, which are all there are.
    pub(super) fn tally<L>(&mut self, replicas: &mut Slots<Replica<L>>) -> Tally {
        for slot in self.changed.drain(..) {
            // One that is deleted counts until it is gone.
            let replica = replicas.get_mut(slot).filter(|replica| !replica.is_doomed);
            let Some(replica) = replica else { continue };
            let now = Tally::of(&replica.machine);
            self.tally += now;
            self.tally -= std::mem::replace(&mut replica.share.tally, now);
            replica.share.has_changed = false;
        }
        self.tally
    }

    /// While they take more than this, has replicas forget their oldest batches, each some in its turn.
    pub(super) fn limit_memory<L: Log>(
        &mut self,
        replicas: &mut Slots<Replica<L>>,
        bytes_max: usize,
    ) {
        let mut refusals = 0;
        while self.memory_bytes > bytes_max
            && refusals < REFUSALS_MAX
            && let Some(slot) = self.remembering.pop_front()
        {
            let Some(replica) = replicas.get_mut(slot) else { continue };
            replica.share.is_remembering = false;
            refusals += usize::from(!replica.log.forget_oldest());
            self.update(slot, Some(replica));
        }
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.dues.next()
    }

    /// The next replica whose time has come by `now`.
    pub(super) fn take_due(&mut self, now: MonotonicTime) -> Option<Slot> {
        self.dues.take(now)
    }
}

impl Share {
    /// Its time has come.
    pub(super) fn was_due(&mut self) {
        self.due = None;
    }
}
