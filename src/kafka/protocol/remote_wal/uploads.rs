//! The uploads of the partition leaders on one shard (a broker's event-loop thread), and how a
//! follower's fetch is served: from stored objects, by waiting for an upload, or directly from the
//! leader.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::batcher::{Batcher, Gathered, ObjectLimits};
use super::catalogue::{Catalogue, Found, Owner, Slice};
use super::collector::Waste;
use super::index::Epochs;
use super::publisher::Publisher;
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset, TopicPartition};

/// The maximum number of stored objects that are not yet announced to other brokers. PUTs that
/// complete beyond this count as abandoned.
const UNANNOUNCED_OBJECTS_MAX: usize = 1_000;
/// The maximum number of slices (one partition's batches in an object) that one event announces to
/// other brokers, so that the first objects do not wait for the last. An object with more slices is
/// announced alone.
const SLICES_MAX: usize = 2_000;

/// The settings for the uploads of one shard (a broker's event-loop thread) to the object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The age and size at which an object stops collecting batches and is ready for upload.
    pub limits: ObjectLimits,
    /// The maximum number of concurrent PUTs.
    pub in_flight_max: usize,
    /// The maximum number of bytes that await upload. Batches beyond it
    /// are not uploaded.
    pub unsent_bytes_max: usize,
    /// After a PUT was given up, followers fetch directly from the leader until this many PUTs in a
    /// row have succeeded.
    pub recover_successes: u32,
    /// The zone of the bucket.
    pub zone: Option<String>,
    /// Whether an object is announced to other brokers before it is offered to followers.
    pub is_told_first: bool,
}

/// A batch as the leader appended it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<D> {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The offset after the batch's last record.
    pub end_offset: Offset,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the leader that uploads the batch.
    pub publisher_epoch: LeaderEpoch,
    /// The length of `data`, in bytes.
    pub bytes: usize,
    /// The encoded batch.
    pub data: D,
}

/// An object to be stored.
#[derive(Debug)]
pub struct Object<D> {
    /// The object's number among the uploads of its shard (a broker's event-loop thread), counted
    /// from 0 each time the shard starts.
    pub sequence: u64,
    /// When the object's first batch was appended.
    pub since: MonotonicTime,
    /// The object's batches, sorted by partition.
    pub slices: Vec<(TopicPartition, Vec<Batch<D>>)>,
}

/// An uploaded object, and where each partition's batches lie in it.
#[derive(Debug)]
pub struct Stored<T> {
    /// The object's number among the uploads of its shard (a broker's event-loop thread), counted
    /// from 0 each time the shard starts.
    pub sequence: u64,
    /// When the object's first batch was appended.
    pub since: MonotonicTime,
    /// The object's slices (each holds the batches of one partition) with their locations, sorted
    /// by partition.
    pub slices: Vec<(Slice, T)>,
}

/// An object whose PUT is in flight.
#[derive(Debug)]
struct InFlight {
    bytes: usize,
    since: MonotonicTime,
    slices: Vec<Slice>,
}

/// The upload state of one shard (a broker's event-loop thread). `D` holds a batch's bytes, and `T`
/// says where one partition's batches lie in a stored object.
#[derive(Debug)]
pub struct Uploads<D, T> {
    settings: Settings,
    batcher: Batcher<Batch<D>>,
    next_sequence: u64,
    ready: VecDeque<Object<D>>,
    in_flight: BTreeMap<u64, InFlight>,
    unsent_bytes: usize,
    publisher: Publisher<Stored<T>>,
    /// Stored objects not yet announced to other brokers.
    unannounced: VecDeque<Stored<T>>,
    /// The number of unannounced objects that the announcement in flight covers.
    announcing: usize,
    /// Whether the last announcement failed.
    announcement_failed: bool,
    /// The objects that can be offered to followers.
    pub catalogue: Catalogue<T>,
    /// For each partition, the offsets whose upload has neither been offered to followers nor been
    /// given up, ascending.
    pending: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    successes_missing: u32,
    /// Only objects with a sequence number below this may hold batches that an earlier leader wrote
    /// and this leader uploads again.
    republished_until: u64,
}

impl<D, T> Uploads<D, T> {
    /// Creates the state with no uploads.
    pub fn new(settings: Settings) -> Uploads<D, T> {
        Uploads {
            batcher: Batcher::new(settings.limits),
            settings,
            next_sequence: 0,
            ready: VecDeque::new(),
            in_flight: BTreeMap::new(),
            unsent_bytes: 0,
            publisher: Publisher::default(),
            unannounced: VecDeque::new(),
            announcing: 0,
            announcement_failed: false,
            catalogue: Catalogue::default(),
            pending: BTreeMap::new(),
            successes_missing: 0,
            republished_until: 0,
        }
    }

    /// Queues a batch that the leader has appended for upload, unless that would exceed
    /// `unsent_bytes_max`.
    pub fn appended(&mut self, now: MonotonicTime, partition: TopicPartition, batch: Batch<D>) {
        if self.unsent_bytes + batch.bytes > self.settings.unsent_bytes_max {
            return;
        }
        self.unsent_bytes += batch.bytes;
        let last = self.pending.get(&partition).and_then(|pending| pending.last());
        if last.is_some_and(|last| last.end != batch.base_offset) {
            // This batch does not follow the partition's previous one: a batch was skipped, or
            // another broker led in between. A partition's batches in one object must be contiguous
            // and from the same log, so start a new object.
            let closed = self.batcher.take();
            closed.into_iter().for_each(|closed| self.close(closed));
            self.settle(partition, &(batch.base_offset..Offset(i64::MAX)));
        }
        let pending = self.pending.entry(partition).or_default();
        match pending.last_mut().filter(|last| last.end == batch.base_offset) {
            Some(last) => last.end = batch.end_offset,
            None => pending.push(batch.base_offset..batch.end_offset),
        }
        for closed in self.batcher.add(now, partition, batch.bytes, batch) {
            self.close(closed);
        }
    }

    /// Queues batches that an earlier leader wrote, to upload them again. They must be contiguous,
    /// in order, and precede the batches that this leader appended. Returns false, and queues
    /// nothing, if the bytes awaiting upload would exceed `unsent_bytes_max`.
    pub fn republish(
        &mut self,
        now: MonotonicTime,
        partition: TopicPartition,
        batches: Vec<Batch<D>>,
    ) -> bool {
        let [Some(first), Some(last)] = [batches.first(), batches.last()] else { return true };
        let offsets = first.base_offset..last.end_offset;
        let bytes = batches.iter().map(|batch| batch.bytes).sum::<usize>();
        if self.unsent_bytes + bytes > self.settings.unsent_bytes_max {
            return false;
        }
        self.unsent_bytes += bytes;
        self.settle(partition, &offsets);
        let pending = self.pending.entry(partition).or_default();
        let place = pending.partition_point(|range| range.start < offsets.start);
        pending.insert(place, offsets);
        // Put these batches into objects of their own, because an object holds only one slice per
        // partition and a slice has no gaps.
        let mut closed: Vec<_> = self.batcher.take().into_iter().collect();
        for batch in batches {
            closed.extend(self.batcher.add(now, partition, batch.bytes, batch));
        }
        closed.extend(self.batcher.take());
        closed.into_iter().for_each(|closed| self.close(closed));
        self.republished_until = self.next_sequence;
        true
    }

    /// Returns whether an earlier leader's batches are still being read or uploaded again.
    pub(crate) fn is_republishing(&self) -> bool {
        let waiting = self.ready.front().map(|object| &object.sequence);
        let oldest = self.in_flight.keys().next().or(waiting);
        oldest.is_some_and(|sequence| *sequence < self.republished_until)
            || self.catalogue.copies.has_republishing()
    }

    /// Returns the next time at which [`Uploads::tick`] is due, or the catalogue of stored objects
    /// has a periodic check or a deletion due.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        MonotonicTime::earliest([self.batcher.deadline(), self.catalogue.deadline()])
    }

    /// Stops adding batches to the current object and queues it for upload, if `upload.interval`
    /// has passed since its first batch.
    pub fn tick(&mut self, now: MonotonicTime) {
        let due = self.batcher.take_due(now);
        due.into_iter().for_each(|closed| self.close(closed));
    }

    /// Notes that the broker's event-loop thread has nothing else to do. With `upload.eager`, the
    /// object that is collecting batches is then queued for upload at once.
    pub fn idle(&mut self) {
        let closed = self.batcher.take_idle();
        closed.into_iter().for_each(|closed| self.close(closed));
    }

    fn close(&mut self, closed: Gathered<Batch<D>>) {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let Gathered { slices, since, .. } = closed;
        self.ready.push_back(Object { sequence, since, slices: slices.into_iter().collect() });
    }

    /// Returns the next object to PUT, if the in-flight limit allows. [`Uploads::ended`] must
    /// follow.
    pub fn next_put(&mut self) -> Option<Object<D>> {
        if self.in_flight.len() >= self.settings.in_flight_max {
            return None;
        }
        let object = self.ready.pop_front()?;
        let bytes =
            object.slices.iter().flat_map(|(_, batches)| batches).map(|batch| batch.bytes).sum();
        let slices = object.slices.iter().filter_map(|(id, batches)| Slice::of(*id, batches));
        let slices = slices.collect();
        let in_flight = InFlight { bytes, since: object.since, slices };
        self.in_flight.insert(object.sequence, in_flight);
        Some(object)
    }

    /// Completes the PUT of object `sequence`. `locations` says where each partition's batches are
    /// stored, and is `None` if the PUT was abandoned.
    pub fn ended(&mut self, now: MonotonicTime, sequence: u64, locations: Option<Vec<T>>) {
        let Some(InFlight { bytes, since, slices }) = self.in_flight.remove(&sequence) else {
            return;
        };
        self.unsent_bytes -= bytes;
        let stored = match locations.filter(|_| self.unannounced.len() < UNANNOUNCED_OBJECTS_MAX) {
            Some(locations) => {
                self.successes_missing = self.successes_missing.saturating_sub(1);
                self.catalogue.collector.stored(sequence, slices.len());
                let slices = slices.into_iter().zip(locations).collect();
                Some(Stored { sequence, since, slices })
            }
            None => {
                self.successes_missing = self.settings.recover_successes;
                self.catalogue.collector.discard(now, Waste::Object(sequence));
                slices.iter().for_each(|slice| self.settle(slice.partition, &slice.offsets));
                None
            }
        };
        for stored in self.publisher.ended(sequence, stored) {
            match self.settings.is_told_first {
                true => self.unannounced.push_back(stored),
                false => self.publish(now, stored),
            }
        }
    }

    fn publish(&mut self, now: MonotonicTime, stored: Stored<T>) {
        for (slice, location) in stored.slices {
            self.settle(slice.partition, &slice.offsets);
            let (owner, zone) = (Owner::Own(stored.sequence), self.settings.zone.clone());
            self.catalogue.add(now, slice, (owner, zone, location));
        }
    }

    /// Returns the next objects to announce to other brokers, in order. Unless there are none,
    /// [`Uploads::told`] must follow before the next call.
    pub fn tell(&mut self) -> impl Iterator<Item = &Stored<T>> {
        let mut slices = 0;
        let fits = |stored: &&Stored<T>| {
            slices += stored.slices.len();
            slices <= SLICES_MAX
        };
        let fitting = self.unannounced.iter().take_while(fits).count();
        self.announcing = fitting.max(1).min(self.unannounced.len());
        self.unannounced.iter().take(self.announcing)
    }

    /// Completes the announcement in flight; `is_told` is whether it succeeded.
    pub fn told(&mut self, now: MonotonicTime, is_told: bool) {
        let announcing = std::mem::take(&mut self.announcing);
        self.announcement_failed = !is_told;
        let told = if is_told { announcing } else { 0 };
        for stored in self.unannounced.drain(..told).collect::<Vec<_>>() {
            self.publish(now, stored);
        }
    }

    /// Returns whether the leader may tell followers to read from the object store. It may not
    /// while announcing objects to other brokers fails, nor after an abandoned PUT until
    /// `recover_successes` PUTs in a row have succeeded.
    pub fn is_well(&self) -> bool {
        self.successes_missing == 0 && !self.announcement_failed
    }

    /// Returns whether there is spare capacity to upload older records again or to copy them to
    /// tiered storage: no object is waiting for its PUT, and fewer than half of the allowed PUTs
    /// are in flight.
    pub fn has_room(&self) -> bool {
        self.ready.is_empty() && 2 * self.in_flight.len() < self.settings.in_flight_max
    }

    /// Returns how to serve a follower's fetch of `offsets`, for a leader whose log has these
    /// `epochs`. `offsets` ends where the records that the leader may serve end.
    pub fn find(
        &self,
        now: MonotonicTime,
        partition: TopicPartition,
        offsets: Range<Offset>,
        epochs: Epochs<'_>,
    ) -> Found<'_, T> {
        if !self.is_well() {
            return Found::Never;
        }
        let zone = self.settings.zone.as_deref();
        let found = self.catalogue.find(now, partition, &offsets, (epochs, zone));
        let pending = self.pending.get(&partition);
        match pending.is_some_and(|all| all.iter().any(|range| range.contains(&offsets.start))) {
            true if matches!(found, Found::Never) => Found::Soon,
            _ => found,
        }
    }

    /// Removes `offsets` from the partition's ranges whose upload is still pending.
    fn settle(&mut self, partition: TopicPartition, offsets: &Range<Offset>) {
        let Some(pending) = self.pending.get_mut(&partition) else { return };
        let Range { start, end } = *offsets;
        let left = std::mem::take(pending)
            .into_iter()
            .flat_map(|range| [range.start..range.end.min(start), range.start.max(end)..range.end]);
        pending.extend(left.filter(|range| range.start < range.end));
    }
}

impl Slice {
    /// Describes the offsets and leader epochs of these contiguous batches of `partition`, as one
    /// slice of an object. Returns `None` if there are no batches.
    pub fn of<D>(partition: TopicPartition, batches: &[Batch<D>]) -> Option<Slice> {
        let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for batch in batches {
            if epochs.last().is_none_or(|(epoch, _)| *epoch != batch.leader_epoch) {
                epochs.push((batch.leader_epoch, batch.base_offset));
            }
        }
        let offsets = batches.first()?.base_offset..batches.last()?.end_offset;
        Some(Slice { partition, publisher_epoch: batches.last()?.publisher_epoch, offsets, epochs })
    }
}
