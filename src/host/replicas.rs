//! The partitions a shard owns. Here is what a replica is and how it is found.
//!
//! In reading order: `stepping` (inputs to the machines, and what they decide, carried out),
//! `questions`, `by_time` and `serving` (requests of clients and followers), `writing` (logs and
//! the disk), `retention` (topics' log settings, and deletion), `followed` (who follows whom),
//! `overview` (what is known of all together) with `tally` (what metrics say).

mod by_time;
mod dispatch;
mod followed;
mod overview;
mod retention;
mod serving;
mod stepping;
mod tally;
mod writing;

use std::collections::BTreeMap;
use std::time::Duration;

use self::followed::Followed;
use self::overview::{Overview, Share};
use self::retention::Retention;
pub(super) use self::serving::Located;
use self::serving::Serving;
pub(super) use self::stepping::{FetchedBatch, InputData};
pub use self::tally::Tally;
pub(super) use self::tally::tally;
use super::env::Log;
use super::isr_watch::IsrWatch;
use super::remote_wal::object_events;
use super::shard::Shard;
use super::slots::{Slot, Slots};
use super::trace::{FollowerTrace, Trace};
use crate::protocol::partition::{FollowerFetch, Output, Partition};
use crate::storage::StorageError;
use crate::types::{BrokerId, MonotonicTime, TopicPartition};

/// An operation id carries its replica's place plus one above this many bits; zero there is a read.
const OPERATION_BITS: u32 = 40;

/// A high watermark moves with each record, and an answer with records says where it is. Who only waits
/// need not know at once: an answer without news leaves seldom. All partitions are told of at the same
/// instants, so that many of them cost one look.
const MARKS_PAUSE: Duration = Duration::from_millis(100);

/// One partition this shard owns.
pub(super) struct Replica<L> {
    pub(super) id: TopicPartition,
    pub(super) machine: Partition,
    pub(super) log: L,
    pub(super) trace: Trace,
    isr_watch: IsrWatch,
    /// The fetch the machine wants next; taken when it is sent.
    pub(super) next_fetch: Option<FollowerFetch>,
    /// What the machine wants acknowledged beside the fetch in flight; taken when it is sent.
    pub(super) next_acknowledgement: Option<FollowerFetch>,
    /// Until then fetches ask for records, not for where they are stored.
    pub(super) wants_records_until: MonotonicTime,
    /// The machine wants the leader's offsets.
    pub(super) wants_leader_offsets: bool,
    /// Instants of the batches this follower holds but has not acknowledged yet.
    pub(super) follower_trace: FollowerTrace,
    /// The leader whose connection its fetches take.
    follows: Option<BrokerId>,
    next_operation: u64,
    /// When fetch sessions that wait here are told where its high watermark is.
    tells_marks_at: Option<MonotonicTime>,
    retention: Retention,
    share: Share,
    is_dirty: bool,
    /// Deleted, but writes are in flight.
    is_doomed: bool,
}

impl<L> Replica<L> {
    /// A replica without a role yet.
    pub(super) fn new(
        id: TopicPartition,
        machine: Partition,
        log: L,
        trace: Trace,
        isr_watch: IsrWatch,
    ) -> Replica<L> {
        Replica {
            id,
            machine,
            log,
            trace,
            isr_watch,
            next_fetch: None,
            next_acknowledgement: None,
            wants_records_until: MonotonicTime::ZERO,
            wants_leader_offsets: false,
            follower_trace: FollowerTrace::default(),
            follows: None,
            next_operation: 0,
            tells_marks_at: None,
            retention: Retention::default(),
            share: Share::default(),
            is_dirty: false,
            is_doomed: false,
        }
    }

    /// High watermark or log start have moved for somebody who waits.
    fn tell_marks_soon(&mut self, now: MonotonicTime) {
        let pause_ns = MARKS_PAUSE.as_nanos() as u64;
        self.tells_marks_at.get_or_insert(MonotonicTime((now.0 / pause_ns + 1) * pause_ns));
    }
}

/// All replicas of a shard.
pub(super) struct Replicas<L: Log> {
    slots: Slots<Replica<L>>,
    by_partition: BTreeMap<TopicPartition, Slot>,
    pub(super) followed: Followed,
    dirty: Vec<Slot>,
    /// Scratch space for [`super::ShardEnv::commit`].
    ready: Vec<TopicPartition>,
    outputs: Vec<Output>,
    pub(super) overview: Overview,
    /// When logs are told that another hour has passed, with whatever is due then.
    hour_ends: MonotonicTime,
    serving: Serving<L>,
}

impl<L: Log> Default for Replicas<L> {
    fn default() -> Replicas<L> {
        Replicas {
            slots: Slots::default(),
            by_partition: BTreeMap::new(),
            followed: Followed::default(),
            dirty: Vec::new(),
            ready: Vec::new(),
            outputs: Vec::new(),
            overview: Overview::default(),
            hour_ends: MonotonicTime::ZERO,
            serving: Serving::default(),
        }
    }
}

impl<L: Log> Replicas<L> {
    pub(super) fn slot(&self, partition: TopicPartition) -> Option<Slot> {
        self.by_partition.get(&partition).copied()
    }

    pub(super) fn find(&self, partition: TopicPartition) -> Option<&Replica<L>> {
        self.get(self.slot(partition)?)
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Replica<L>> {
        self.slots.get(slot).filter(|replica| !replica.is_doomed)
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut Replica<L>> {
        self.slots.get_mut(slot).filter(|replica| !replica.is_doomed)
    }

    pub(super) fn slots(&self) -> Vec<Slot> {
        self.slots.all()
    }

    pub(super) fn insert(&mut self, replica: Replica<L>) -> Slot {
        let id = replica.id;
        let slot = self.slots.insert(|slot| Replica {
            next_operation: (u64::from(slot.index()) + 1) << OPERATION_BITS,
            ..replica
        });
        self.by_partition.insert(id, slot);
        slot
    }

    /// Those that are not deleted.
    pub(super) fn live(&self) -> impl Iterator<Item = &Replica<L>> {
        self.slots.values().filter(|replica| !replica.is_doomed)
    }

    /// The logs, with everything else gone.
    pub(super) fn into_logs(self) -> impl Iterator<Item = (TopicPartition, L)> {
        let live = self.slots.into_values().filter(|replica| !replica.is_doomed);
        live.map(|replica| (replica.id, replica.log))
    }

    /// When some machine or log wants to be looked at again, or earlier.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.overview.deadline()
    }

    /// Whether nothing waits for the disk.
    pub(super) fn is_quiet(&self) -> bool {
        let mut logs = self.slots.values().map(|replica| &replica.log);
        logs.all(|log| log.undurable_bytes() == 0 && log.in_flight() == 0)
    }

    fn follow(&mut self, slot: Slot, leader: Option<BrokerId>) {
        let Some(replica) = self.slots.get_mut(slot).filter(|it| it.follows != leader) else {
            return;
        };
        let before = std::mem::replace(&mut replica.follows, leader);
        self.followed.moved(before, leader);
    }
}

/// A log that cannot write ends the broker: it must not acknowledge what it did not store.
pub(super) fn check<T>(shard: &mut Shard, result: Result<T, StorageError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(error) => {
            shard.fail(error.into());
            None
        }
    }
}
