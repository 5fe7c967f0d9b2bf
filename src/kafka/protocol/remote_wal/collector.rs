//! Garbage collection: an object is deleted once it is no longer offered to followers, after a
//! grace period for reads in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// The delay before an unneeded object is deleted (`gc.grace`), which is twice a follower's read
/// timeout. It is also the retry delay after a failed deletion.
const GRACE: Duration = Duration::from_secs(3);

/// Objects to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Waste {
    /// This process's object with this sequence number.
    Object(u64),
    /// All objects left by this broker's earlier incarnations, which no longer offer them.
    EarlierLives,
}

/// Tracks which of the objects uploaded by one shard (a broker's event-loop thread) are still
/// offered to followers, and schedules the deletion of those that are not.
#[derive(Debug, Default)]
pub struct Collector {
    /// For each object, by sequence number: the number of partitions whose batches in it are still
    /// offered to followers.
    slices: BTreeMap<u64, usize>,
    /// Scheduled deletions, by time.
    waste: BTreeSet<(MonotonicTime, Waste)>,
}

impl Collector {
    /// Registers the stored object `sequence`, which holds batches of `slices` partitions.
    pub fn stored(&mut self, sequence: u64, slices: usize) {
        self.slices.insert(sequence, slices);
    }

    /// Notes that one partition's batches in object `sequence` are no longer offered to followers.
    /// Once that is true of all its partitions, the object is scheduled for deletion.
    pub fn forgot_slice(&mut self, now: MonotonicTime, sequence: u64) {
        let Some(left) = self.slices.get_mut(&sequence) else { return };
        *left -= 1;
        if *left == 0 {
            self.slices.remove(&sequence);
            self.discard(now, Waste::Object(sequence));
        }
    }

    /// Schedules a deletion after the grace period. Also used after a failed deletion, and after an
    /// abandoned PUT, which may have succeeded.
    pub fn discard(&mut self, now: MonotonicTime, waste: Waste) {
        self.waste.insert((now.plus(GRACE), waste));
    }

    /// Returns the time of the next deletion.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.waste.first().map(|(due, _)| *due)
    }

    /// Takes a deletion that is due. If it fails, call [`Collector::discard`].
    pub fn next_due(&mut self, now: MonotonicTime) -> Option<Waste> {
        let is_due = self.deadline().is_some_and(|due| due <= now);
        is_due.then(|| self.waste.pop_first()).flatten().map(|(_, waste)| waste)
    }
}
