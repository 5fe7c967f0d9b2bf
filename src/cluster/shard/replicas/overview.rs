//! Totals and timers of all replicas of a shard, kept incrementally so that idle replicas cost nothing.
//! A replica that changes is marked, and recomputed once per batch of events.

use std::collections::VecDeque;

use super::Replica;
use super::tally::Tally;
use crate::cluster::shard::env::Log;
use crate::cluster::shard::slots::{Slot, Slots};
use crate::cluster::shard::timers::Timers;
use crate::kafka::types::MonotonicTime;

/// The number of followers, and then of leaders, that may fail to free memory before eviction gives
/// up on them until the next batch of events. A replica fails if its batches are still waiting for
/// the disk or if it holds almost no memory.
const FAILED_EVICTIONS_MAX: usize = 4;
/// The number of consecutive replicas within their share of the memory after which eviction gives
/// up in the same way.
const SPARED_MAX: usize = 32;

/// The totals and timers of all of a shard's replicas.
#[derive(Default)]
pub(in crate::cluster::shard) struct Overview {
    /// The appended bytes that are not durable yet. Unlike the other totals, this one is always
    /// current, because it decides whether producers are paused.
    pub(in crate::cluster::shard) undurable_bytes: usize,
    /// Replicas that have changed since [`Overview::refresh`].
    stale: Vec<Slot>,
    timers: Timers,
    /// The bytes of memory that the logs' recent batches occupy.
    memory_bytes: usize,
    /// The followers and the leaders that hold batches in memory, each in the order in which they
    /// are asked to evict. A replica whose role has changed moves over after its next turn.
    evictable: [VecDeque<Slot>; 2],
    tally: Tally,
    /// Replicas that have changed since [`Overview::tally`].
    untallied: Vec<Slot>,
}

/// One replica's contribution to the totals, and which of the overview's lists the replica is in.
#[derive(Default)]
pub(super) struct Contribution {
    undurable_bytes: usize,
    memory_bytes: usize,
    tally: Tally,
    is_stale: bool,
    is_evictable: bool,
    is_untallied: bool,
}

impl Overview {
    /// Updates the total of bytes that are not yet durable, and marks the replica so that its
    /// timers and its share of the other totals are recomputed later.
    pub(super) fn touch<L: Log>(&mut self, slot: Slot, replica: &mut Replica<L>) {
        let undurable_bytes = replica.log.undurable_bytes();
        let before = std::mem::replace(&mut replica.contribution.undurable_bytes, undurable_bytes);
        self.undurable_bytes = self.undurable_bytes - before + undurable_bytes;
        if !std::mem::replace(&mut replica.contribution.is_stale, true) {
            self.stale.push(slot);
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// Recomputes the contributions and timers of the replicas that have changed.
    #[inline]
    pub(super) fn refresh<L: Log>(&mut self, replicas: &mut Slots<Replica<L>>) {
        while let Some(slot) = self.stale.pop() {
            let Some(replica) = replicas.get_mut(slot) else { continue };
            self.update_memory(slot, replica);
            let contribution = &mut replica.contribution;
            contribution.is_stale = false;
            if !std::mem::replace(&mut contribution.is_untallied, true) {
                self.untallied.push(slot);
            }
            let deadline = MonotonicTime::earliest([
                replica.machine.deadline(),
                replica.log.deadline(),
                replica.sends_offsets_at,
                replica.retention.deadline(),
            ]);
            if let Some(deadline) = deadline.filter(|_| !replica.is_deleted) {
                self.timers.set(slot, deadline);
            }
        }
    }

    fn update_memory<L: Log>(&mut self, slot: Slot, replica: &mut Replica<L>) {
        let (contribution, memory_bytes) = (&mut replica.contribution, replica.log.memory_bytes());
        let before = std::mem::replace(&mut contribution.memory_bytes, memory_bytes);
        self.memory_bytes = self.memory_bytes - before + memory_bytes;
        self.enqueue(slot, replica);
    }

    /// Queues the replica for eviction, if it holds memory and is not queued yet.
    fn enqueue<L>(&mut self, slot: Slot, replica: &mut Replica<L>) {
        let Contribution { memory_bytes, is_evictable, .. } = &mut replica.contribution;
        if *memory_bytes > 0 && !std::mem::replace(is_evictable, true) {
            self.evictable[usize::from(replica.machine.is_leader())].push_back(slot);
        }
    }

    /// Subtracts a deleted replica.
    pub(super) fn remove<L>(&mut self, slot: Slot, replica: &Replica<L>) {
        self.undurable_bytes -= replica.contribution.undurable_bytes;
        self.memory_bytes -= replica.contribution.memory_bytes;
        self.tally -= replica.contribution.tally.gauges();
        self.timers.cancel(slot);
    }

    pub(super) fn tally<L: Log>(&mut self, replicas: &mut Slots<Replica<L>>) -> Tally {
        self.refresh(replicas);
        for slot in self.untallied.drain(..) {
            // Skip deleted replicas. Their last values stay in the metric totals until their writes
            // have completed and they are removed.
            let replica = replicas.get_mut(slot).filter(|replica| !replica.is_deleted);
            let Some(replica) = replica else { continue };
            let now = Tally::of(&replica.machine);
            self.tally += now;
            self.tally -= std::mem::replace(&mut replica.contribution.tally, now);
            replica.contribution.is_untallied = false;
        }
        self.tally
    }

    /// Evicts the oldest batches from the replicas' memory round robin, until together they hold at
    /// most `bytes_max` bytes.
    ///
    /// Followers go first, because only leaders serve fetches, and a fetch that misses memory takes
    /// the disk's bandwidth from the writes. The leaders may keep equal shares of half the memory,
    /// for their consumers. The followers may keep shares of a quarter, for a failover.
    #[inline]
    pub(super) fn limit_memory<L: Log>(
        &mut self,
        replicas: &mut Slots<Replica<L>>,
        bytes_max: usize,
    ) {
        self.refresh(replicas);
        if self.memory_bytes <= bytes_max {
            return;
        }
        for (role, kept_bytes) in [bytes_max / 4, bytes_max / 2].into_iter().enumerate() {
            let share_bytes = kept_bytes / self.evictable[role].len().max(1);
            let (mut failed_evictions, mut spared) = (0, 0);
            while self.memory_bytes > bytes_max
                && failed_evictions < FAILED_EVICTIONS_MAX
                && spared < SPARED_MAX.min(self.evictable[role].len())
                && let Some(slot) = self.evictable[role].pop_front()
            {
                let Some(replica) = replicas.get_mut(slot) else { continue };
                replica.contribution.is_evictable = false;
                if replica.contribution.memory_bytes <= share_bytes {
                    spared += 1;
                    self.enqueue(slot, replica);
                    continue;
                }
                spared = 0;
                failed_evictions += usize::from(!replica.log.forget_oldest());
                self.update_memory(slot, replica);
                self.touch(slot, replica);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.timers.next()
    }

    /// Removes an expired timer and returns its replica.
    pub(super) fn pop_due(&mut self, now: MonotonicTime) -> Option<Slot> {
        self.timers.pop_due(now)
    }
}
