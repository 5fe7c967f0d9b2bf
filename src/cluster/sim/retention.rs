//! Simulated retention and its invariants.
//!
//! Invariants compare logs by a digest from offset 0. A [`Disk`] therefore keeps expired batches,
//! hidden from its broker, and a replica that skips to a log start gets the earlier ones from the
//! [`Archive`].
//!
//! | property | what must hold |
//! |---|---|
//! | `log_start_follows_machine` | a log's start offset is its state machine's, capped at the durable offset |
//! | `retention_bounds_logs` | once faults and load have stopped, no replica keeps a segment that retention should delete |

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::disk::Disk;
use super::random::Random;
use super::replica_log::SimLog;
use crate::cluster::shard::Log;
use crate::kafka::types::{Offset, TopicPartition};

/// The topic's `retention.bytes` and `retention.ms`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub bytes: Option<u64>,
    pub ms: Option<u64>,
}

impl Limits {
    /// Draws retention limits for a third of the runs, and none for the rest.
    pub fn draw(random: &mut Random) -> Limits {
        if !random.chance(333) {
            return Limits::default();
        }
        let (bytes, ms) = (Some(random.pick(&[0, 500, 4_000])), Some(random.pick(&[0, 700])));
        let (bytes, ms) = random.pick(&[(bytes, None), (None, ms), (bytes, ms)]);
        Limits { bytes, ms }
    }

    /// Returns whether `log`, which has long been idle, is within the retention limits. Without
    /// limits, it must have kept everything.
    pub(super) fn are_met(self, log: &SimLog) -> bool {
        let mut segments = log.segments();
        segments
            .retain(|segment| segment.end_offset > segment.base_offset.max(log.log_start_offset()));
        let without_oldest: u64 = segments.iter().skip(1).map(|segment| segment.bytes).sum();
        match (self.ms, self.bytes) {
            (Some(_), _) | (_, Some(0)) => segments.is_empty(),
            (None, Some(limit)) => without_oldest < limit,
            (None, None) => log.log_start_offset() == Offset::ZERO,
        }
    }
}

/// For each partition, a log of everything that has expired on any replica. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Archive(Rc<RefCell<BTreeMap<TopicPartition, Disk>>>);

impl Archive {
    fn disks(&self) -> RefMut<'_, BTreeMap<TopicPartition, Disk>> {
        self.0.borrow_mut()
    }

    /// Archives the batches of `disk` that expired before `start`.
    pub fn keep(&self, id: TopicPartition, disk: &Disk, start: Offset) {
        if self.digest_at(id, start) != disk.digest_at(start) {
            self.disks().insert(id, disk.clone());
        }
    }

    /// Returns the digest of the expired batches of partition `id` below offset `start`.
    pub fn digest_at(&self, id: TopicPartition, start: Offset) -> Option<u64> {
        self.disks().get(&id)?.digest_at(start)
    }

    /// Returns the `Disk` for a log that restarts at `start`, with the archived batches before it.
    /// After an election that lost records, those may be unknown and are left out.
    pub fn restarted(&self, id: TopicPartition, start: Offset) -> Disk {
        let mut disk = self.disks().get(&id).cloned().unwrap_or_default();
        if disk.truncate(start) != start {
            disk.restart(start);
        }
        disk.flush(start);
        (disk.log_start, disk.restarted_at) = (start, start);
        disk
    }
}
