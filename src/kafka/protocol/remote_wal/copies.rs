//! The queue of log ranges that leaders republish (upload again after an earlier leader's bucket is
//! lost) or copy to tiered storage, one object at a time.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use super::index::Epochs;
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset, Republish, TopicPartition};

/// The interval between scans for log ranges that must be uploaded again or copied to tiered
/// storage.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const NOTHING: Range<Offset> = Offset::ZERO..Offset::ZERO;

/// The state of a partition that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Led<'a> {
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The topic's policy for which records a new leader uploads again.
    pub republish: Republish,
    /// The log's start and end offsets.
    pub log: Range<Offset>,
    /// Leader epochs of the log.
    pub epochs: Epochs<'a>,
    /// The base offset of the active segment.
    pub active_segment_start: Offset,
    /// The high watermark, below which the log is never truncated.
    pub high_watermark: Offset,
}

/// The destination of records that a leader copies from its log to the object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The records are uploaded again to the bucket of this broker's zone, because followers cannot
    /// read them from an earlier leader's bucket.
    Again,
    /// To tiered storage.
    Tier,
}

/// A request to read one object's worth of batches from a partition's log, and to upload them again
/// or copy them to tiered storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch under which this broker leads the partition.
    pub leader_epoch: LeaderEpoch,
    /// Whether the batches go to the bucket of this broker's zone or to tiered storage.
    pub purpose: Purpose,
    /// The offsets left to copy, which may exceed one object.
    pub offsets: Range<Offset>,
}

#[derive(Debug)]
struct Wanted {
    leader_epoch: LeaderEpoch,
    again: Range<Offset>,
    /// The offsets that must be uploaded again, but whose last upload attempt made no progress.
    /// These offsets are retried at the next periodic check.
    later: Range<Offset>,
    tier: Range<Offset>,
}

/// The log ranges that one shard (a broker's event-loop thread) has yet to upload again or to copy
/// to tiered storage.
#[derive(Debug, Default)]
pub struct Copies {
    look_at: Option<MonotonicTime>,
    /// For each partition, the leader epoch in which this broker has already decided which records
    /// to upload again.
    planned: BTreeMap<TopicPartition, LeaderEpoch>,
    /// For each partition, the log ranges that are still to be uploaded again or copied to tiered
    /// storage.
    wanted: BTreeMap<TopicPartition, Wanted>,
    /// The last partition copied, for round-robin.
    last: Option<TopicPartition>,
    is_under_way: bool,
}

impl Copies {
    /// Returns whether the periodic check is due. If so, schedules the next.
    pub fn is_due(&mut self, now: MonotonicTime) -> bool {
        let is_due = self.look_at.is_none_or(|at| at <= now);
        if is_due {
            self.look_at = Some(now.plus(CHECK_INTERVAL));
            for wanted in self.wanted.values_mut().filter(|wanted| !is_empty(&wanted.later)) {
                wanted.again = std::mem::replace(&mut wanted.later, NOTHING);
            }
        }
        is_due
    }

    /// Makes the next [`Copies::is_due`] true.
    pub(crate) fn make_due(&mut self) {
        self.look_at = None;
    }

    /// Returns whether any of the partition's records still have to be uploaded again.
    pub(super) fn is_republishing(&self, partition: TopicPartition) -> bool {
        self.wanted
            .get(&partition)
            .is_some_and(|wanted| !is_empty(&wanted.again) || !is_empty(&wanted.later))
    }

    pub(super) fn is_planned(&self, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
        self.planned.get(&partition) == Some(&epoch)
    }

    /// Returns whether any partition has records that are ready to be uploaded again. Ranges that
    /// wait for a retry do not count.
    pub(super) fn has_republishing(&self) -> bool {
        self.wanted.values().any(|wanted| !is_empty(&wanted.again))
    }

    /// Records that the leader of `leader_epoch` has decided to upload `offsets` again, or nothing
    /// if `None`.
    pub(super) fn store_again(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        offsets: Option<Range<Offset>>,
    ) {
        self.planned.insert(partition, leader_epoch);
        if let Some(offsets) = offsets {
            self.wanted(partition, leader_epoch).again = offsets;
        }
    }

    /// Schedules `offsets` to be copied to tiered storage.
    pub(super) fn store_in_tier(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        offsets: Range<Offset>,
    ) {
        if !is_empty(&offsets) {
            self.wanted(partition, leader_epoch).tier = offsets;
        }
    }

    fn wanted(&mut self, partition: TopicPartition, leader_epoch: LeaderEpoch) -> &mut Wanted {
        let new = || Wanted { leader_epoch, again: NOTHING, later: NOTHING, tier: NOTHING };
        let wanted = self.wanted.entry(partition).or_insert_with(new);
        if wanted.leader_epoch != leader_epoch {
            *wanted = new();
        }
        wanted
    }

    /// Forgets the pending repeated uploads and copies to tiered storage of the partitions for
    /// which `is_known` is false.
    pub(super) fn retain(&mut self, is_known: impl Fn(&TopicPartition) -> bool) {
        self.planned.retain(|partition, _| is_known(partition));
        self.wanted.retain(|partition, _| is_known(partition));
    }

    /// Returns the next log range to upload again or to copy to tiered storage, unless one is in
    /// progress. [`Copies::ended`] must follow.
    pub fn next_copy(&mut self) -> Option<Copy> {
        if self.is_under_way {
            return None;
        }
        let behind = self.last.map_or(Unbounded, Excluded);
        let turns = self.wanted.range((behind, Unbounded)).chain(&self.wanted);
        let is_ready = |wanted: &Wanted| !is_empty(&wanted.again) || !is_empty(&wanted.tier);
        let (&partition, wanted) = turns.into_iter().find(|(_, wanted)| is_ready(wanted))?;
        let (purpose, offsets) = match is_empty(&wanted.again) {
            false => (Purpose::Again, wanted.again.clone()),
            true => (Purpose::Tier, wanted.tier.clone()),
        };
        self.last = Some(partition);
        self.is_under_way = true;
        Some(Copy { partition, leader_epoch: wanted.leader_epoch, purpose, offsets })
    }

    /// Completes the upload of the log range in `copy`, which got as far as offset `reached`. If it
    /// made no progress, the remaining range waits for the next periodic check.
    pub fn ended(&mut self, copy: &Copy, reached: Offset) {
        self.is_under_way = false;
        let wanted = self.wanted.get_mut(&copy.partition);
        let Some(wanted) = wanted.filter(|wanted| wanted.leader_epoch == copy.leader_epoch) else {
            return;
        };
        let Range { start, end } = copy.offsets;
        let has_moved = reached > start;
        let left = if has_moved { reached..end } else { end..end };
        match copy.purpose {
            Purpose::Again if !has_moved => {
                (wanted.again, wanted.later) = (left, start..end);
            }
            Purpose::Again => wanted.again = left,
            Purpose::Tier => wanted.tier = left,
        }
        if [&wanted.again, &wanted.later, &wanted.tier].into_iter().all(is_empty) {
            self.wanted.remove(&copy.partition);
        }
    }
}

fn is_empty(offsets: &Range<Offset>) -> bool {
    offsets.start >= offsets.end
}
