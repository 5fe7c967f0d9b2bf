//! The replicas that a shard owns: each is a partition's state machine with its log.
//!
//! In reading order: `dispatch` (partition requests), `stepping` (steps a state machine and carries
//! out its outputs), `serving` and `reading` (fetches), `writing` (appends and their completion),
//! `overview` (totals and timers). Off the request path: `retention`, `by_time`, `followed`, `tally`,
//! `handover`.

mod by_time;
mod dispatch;
mod followed;
mod handover;
mod overview;
mod reading;
mod retention;
mod serving;
mod stepping;
mod tally;
mod writing;

use std::time::Duration;

use self::followed::Followed;
use self::overview::{Contribution, Overview};
pub(super) use self::reading::Located;
use self::retention::Retention;
pub(super) use self::serving::Priority;
use self::serving::Serving;
pub(super) use self::stepping::FetchedBatch;
pub use self::tally::Tally;
use super::env::Log;
use super::isr_watch::IsrWatch;
use super::remote_wal::object_events;
use super::slots::{Slot, Slots};
use super::state::Shard;
use super::trace::{FollowerTrace, Trace};
use crate::cluster::storage::StorageError;
use crate::kafka::protocol::partition::{FollowerFetch, Output, Partition};
use crate::kafka::types::{BrokerId, IdMap, MonotonicTime, TopicPartition};

/// The number of low bits of an operation id that count a replica's operations. The bits above hold
/// the replica's slot index plus one, or zero for a read.
const OPERATION_BITS: u32 = 40;

/// The interval at which fetch sessions that get no records are told of a new high watermark or log
/// start offset. Updates happen at multiples of the interval, so that many partitions share one
/// timer event. Responses with records carry both offsets anyway.
const OFFSETS_INTERVAL: Duration = Duration::from_millis(100);

/// One partition this shard owns.
pub(super) struct Replica<L> {
    pub(super) id: TopicPartition,
    pub(super) machine: Partition,
    pub(super) log: L,
    pub(super) trace: Trace,
    isr_watch: IsrWatch,
    /// The next fetch that the state machine has asked for. It is cleared when it is sent.
    pub(super) next_fetch: Option<FollowerFetch>,
    /// An acknowledgement that the state machine wants sent while a fetch is in flight. It is
    /// cleared when it is sent.
    pub(super) next_acknowledgement: Option<FollowerFetch>,
    /// The time until which this follower's fetches ask for records rather than object locations,
    /// after it failed to read an object.
    pub(super) wants_records_until: MonotonicTime,
    /// Whether the state machine has asked for the leader's log start and log end offsets.
    pub(super) wants_leader_offsets: bool,
    /// Timestamps of the batches this follower holds but has not acknowledged yet.
    pub(super) follower_trace: FollowerTrace,
    /// The leader that this replica fetches from, if it is a follower.
    follows: Option<BrokerId>,
    next_operation: u64,
    /// When the fetch sessions with parked reads are next sent this replica's high watermark and
    /// log start offset.
    sends_offsets_at: Option<MonotonicTime>,
    retention: Retention,
    contribution: Contribution,
    is_dirty: bool,
    /// Whether the replica has been deleted and is kept only until its writes in flight complete.
    is_deleted: bool,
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
            sends_offsets_at: None,
            retention: Retention::default(),
            contribution: Contribution::default(),
            is_dirty: false,
            is_deleted: false,
        }
    }

    /// Schedules sending the current high watermark and log start offset to the fetch sessions with
    /// parked reads, at the next multiple of `OFFSETS_INTERVAL`.
    fn send_offsets_soon(&mut self, now: MonotonicTime) {
        let interval_ns = OFFSETS_INTERVAL.as_nanos() as u64;
        self.sends_offsets_at.get_or_insert(MonotonicTime((now.0 / interval_ns + 1) * interval_ns));
    }
}

/// All replicas of a shard.
pub(super) struct Replicas<L: Log> {
    slots: Slots<Replica<L>>,
    by_partition: IdMap<TopicPartition, Slot>,
    pub(super) followed: Followed,
    dirty: Vec<Slot>,
    /// Scratch space for [`super::ShardEnv::commit`].
    ready: Vec<TopicPartition>,
    outputs: Vec<Output>,
    pub(super) overview: Overview,
    /// The time at which the logs' producer state is next aged by an hour. That happens on the
    /// first tick at or after this time.
    hour_ends: MonotonicTime,
    serving: Serving<L>,
}

impl<L: Log> Default for Replicas<L> {
    fn default() -> Replicas<L> {
        Replicas {
            slots: Slots::default(),
            by_partition: IdMap::default(),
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
        self.slots.get(slot).filter(|replica| !replica.is_deleted)
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut Replica<L>> {
        self.slots.get_mut(slot).filter(|replica| !replica.is_deleted)
    }

    pub(super) fn slots(&self) -> Vec<Slot> {
        self.slots.all()
    }

    pub(super) fn insert(&mut self, replica: Replica<L>) -> Slot {
        let (id, was_cut) = (replica.id, replica.log.has_pending_cut());
        let slot = self.slots.insert(|slot| Replica {
            next_operation: (u64::from(slot.index()) + 1) << OPERATION_BITS,
            ..replica
        });
        self.by_partition.insert(id, slot);
        if was_cut {
            self.mark_dirty(slot);
        }
        slot
    }

    /// The replicas that are not deleted.
    pub(super) fn live(&self) -> impl Iterator<Item = &Replica<L>> {
        self.slots.values().filter(|replica| !replica.is_deleted)
    }

    /// The logs of the replicas that are not deleted.
    pub(super) fn into_logs(self) -> impl Iterator<Item = (TopicPartition, L)> {
        let live = self.slots.into_values().filter(|replica| !replica.is_deleted);
        live.map(|replica| (replica.id, replica.log))
    }

    /// Returns when to tick next: no later than the earliest deadline of any state machine or log.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.overview.deadline()
    }

    /// Returns whether any work is waiting for the end of a batch of events.
    pub(super) fn needs_batch_end(&self) -> bool {
        !self.dirty.is_empty()
            || self.overview.is_stale()
            || self.has_deferred(Priority::BeforeWrites)
            || self.has_deferred(Priority::AfterWrites)
    }

    pub(super) fn refresh_overview(&mut self) {
        self.overview.refresh(&mut self.slots);
    }

    pub(super) fn tally(&mut self) -> Tally {
        self.overview.tally(&mut self.slots)
    }

    /// Marks the replica in `slot` as changed, so that its timers and its share of the shard's
    /// totals are recomputed.
    fn touch(&mut self, slot: Slot) {
        if let Some(replica) = self.slots.get_mut(slot) {
            self.overview.touch(slot, replica);
        }
    }

    pub(super) fn begin_close(&mut self) {
        self.slots.values_mut().for_each(|replica| replica.log.begin_close());
    }

    /// Returns whether every log is fully durable and has no disk operation in flight.
    pub(super) fn is_quiet(&self) -> bool {
        let mut logs = self.slots.values().map(|replica| &replica.log);
        logs.all(|log| log.undurable_bytes() == 0 && log.in_flight() == 0)
    }

    fn follow(&mut self, slot: Slot, leader: Option<BrokerId>) {
        let Some(replica) = self.slots.get_mut(slot).filter(|replica| replica.follows != leader)
        else {
            return;
        };
        let before = std::mem::replace(&mut replica.follows, leader);
        self.followed.moved(before, leader);
    }
}

/// Returns the value of `result`, or stops the broker if the log has failed. A broker must not
/// acknowledge what it did not store.
pub(super) fn check<T>(shard: &mut Shard, result: Result<T, StorageError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(error) => {
            shard.fail(error.into());
            None
        }
    }
}
