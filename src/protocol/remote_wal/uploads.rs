//! What a leader's shard stores, and what a follower that asks is told: where the batches are, to wait
//! for them, or to take them from the leader.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::batcher::{Batcher, Gathered, ObjectLimits};
use super::catalogue::{Catalogue, Found, Owner, Slice};
use super::collector::Waste;
use super::index::Epochs;
use super::publisher::Publisher;
use crate::types::{LeaderEpoch, MonotonicTime, Offset, TopicPartition};

/// Stored objects that other brokers could not be told of: beyond so many, they count as given up.
const UNTOLD_MAX: usize = 1_000;
/// So many slices of objects are told of at once, or one object: the first do not wait for the last.
const SLICES_MAX: usize = 2_000;

/// How a shard uploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// When an object is closed.
    pub limits: ObjectLimits,
    /// `upload.max.inflight`: PUTs at once.
    pub in_flight_max: usize,
    /// `upload.unsent.max.bytes`: beyond it, new batches are not stored.
    pub unsent_bytes_max: usize,
    /// `recover.successes`: after a PUT was given up, so many in a row must end well before followers
    /// are sent to the store again.
    pub recover_successes: u32,
    /// Where the bucket is.
    pub zone: Option<String>,
    /// Whether other brokers are told of an object before any follower is.
    pub is_told_first: bool,
}

/// A batch as the leader appended it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<D> {
    /// Its first offset.
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    /// The leader's that appended it.
    pub leader_epoch: LeaderEpoch,
    /// The leader's that stores it.
    pub publisher_epoch: LeaderEpoch,
    /// Length of `data`.
    pub bytes: usize,
    /// What it is made of.
    pub data: D,
}

/// An object to be stored.
#[derive(Debug)]
pub struct Object<D> {
    /// From 0 in each life of the shard.
    pub sequence: u64,
    /// When its first batch was appended.
    pub since: MonotonicTime,
    /// In order of partition.
    pub slices: Vec<(TopicPartition, Vec<Batch<D>>)>,
}

/// A stored object and where its slices lie.
#[derive(Debug)]
pub struct Stored<T> {
    /// From 0 in each life of the shard.
    pub sequence: u64,
    /// When its first batch was appended.
    pub since: MonotonicTime,
    /// In order of partition.
    pub slices: Vec<(Slice, T)>,
}

/// An object on its way to the store.
#[derive(Debug)]
struct InFlight {
    bytes: usize,
    since: MonotonicTime,
    slices: Vec<Slice>,
}

/// See the module. `D` is what batches are made of, `T` what leads to a slice of a stored object.
#[derive(Debug)]
pub struct Uploads<D, T> {
    settings: Settings,
    batcher: Batcher<Batch<D>>,
    next_sequence: u64,
    ready: VecDeque<Object<D>>,
    in_flight: BTreeMap<u64, InFlight>,
    unsent_bytes: usize,
    publisher: Publisher<Stored<T>>,
    /// Stored, and other brokers are yet to be told.
    untold: VecDeque<Stored<T>>,
    /// How many of them they are being told of.
    announcing: usize,
    /// They could not be told.
    is_silent: bool,
    /// What followers may be told of.
    pub catalogue: Catalogue<T>,
    /// Offsets that are neither published nor given up, ascending.
    pending: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    successes_missing: u32,
    /// No object from this sequence number on holds republished batches.
    republished_until: u64,
}

impl<D, T> Uploads<D, T> {
    /// Nothing is stored yet.
    pub fn new(settings: Settings) -> Uploads<D, T> {
        Uploads {
            batcher: Batcher::new(settings.limits),
            settings,
            next_sequence: 0,
            ready: VecDeque::new(),
            in_flight: BTreeMap::new(),
            unsent_bytes: 0,
            publisher: Publisher::default(),
            untold: VecDeque::new(),
            announcing: 0,
            is_silent: false,
            catalogue: Catalogue::default(),
            pending: BTreeMap::new(),
            successes_missing: 0,
            republished_until: 0,
        }
    }

    /// A batch was appended.
    pub fn appended(&mut self, now: MonotonicTime, partition: TopicPartition, batch: Batch<D>) {
        if self.unsent_bytes + batch.bytes > self.settings.unsent_bytes_max {
            return;
        }
        self.unsent_bytes += batch.bytes;
        let last = self.pending.get(&partition).and_then(|pending| pending.last());
        if last.is_some_and(|last| last.end != batch.base_offset) {
            // Something was not stored, or others led meanwhile: a slice has no gap and one history.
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

    /// Stores batches again that an earlier leader appended: in order, without a gap, and before all that
    /// this one has appended. Not if they do not fit beside what waits; says whether they did.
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
        // An object has one slice of a partition, and that has no gap.
        let mut closed: Vec<_> = self.batcher.take().into_iter().collect();
        for batch in batches {
            closed.extend(self.batcher.add(now, partition, batch.bytes, batch));
        }
        closed.extend(self.batcher.take());
        closed.into_iter().for_each(|closed| self.close(closed));
        self.republished_until = self.next_sequence;
        true
    }

    /// Whether batches to republish are still being read or uploaded.
    pub(crate) fn is_republishing(&self) -> bool {
        let waiting = self.ready.front().map(|object| &object.sequence);
        let oldest = self.in_flight.keys().next().or(waiting);
        oldest.is_some_and(|sequence| *sequence < self.republished_until)
            || self.catalogue.copies.has_republishing()
    }

    /// When [`Uploads::tick`] or something of the catalogue is wanted.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        [self.batcher.deadline(), self.catalogue.deadline()].into_iter().flatten().min()
    }

    /// Time has passed.
    pub fn tick(&mut self, now: MonotonicTime) {
        let due = self.batcher.take_due(now);
        due.into_iter().for_each(|closed| self.close(closed));
    }

    /// The shard has nothing else to do.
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

    /// The next object to be stored, if one may be. [`Uploads::ended`] must follow.
    pub fn next_put(&mut self) -> Option<Object<D>> {
        if self.in_flight.len() >= self.settings.in_flight_max {
            return None;
        }
        let object = self.ready.pop_front()?;
        let bytes = object.slices.iter().flat_map(|(_, batches)| batches).map(|it| it.bytes).sum();
        let slices = object.slices.iter().filter_map(|(id, batches)| Slice::of(*id, batches));
        let slices = slices.collect();
        let in_flight = InFlight { bytes, since: object.since, slices };
        self.in_flight.insert(object.sequence, in_flight);
        Some(object)
    }

    /// Object `sequence` is stored, with its slices at `locations`, or was given up.
    pub fn ended(&mut self, now: MonotonicTime, sequence: u64, locations: Option<Vec<T>>) {
        let Some(InFlight { bytes, since, slices }) = self.in_flight.remove(&sequence) else {
            return;
        };
        self.unsent_bytes -= bytes;
        let stored = match locations.filter(|_| self.untold.len() < UNTOLD_MAX) {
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
                true => self.untold.push_back(stored),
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

    /// What other brokers are to be told of next, in order. [`Uploads::told`] must follow before this is
    /// asked again, unless it is nothing.
    pub fn tell(&mut self) -> impl Iterator<Item = &Stored<T>> {
        let mut slices = 0;
        let fits = |stored: &&Stored<T>| {
            slices += stored.slices.len();
            slices <= SLICES_MAX
        };
        let fitting = self.untold.iter().take_while(fits).count();
        self.announcing = fitting.max(1).min(self.untold.len());
        self.untold.iter().take(self.announcing)
    }

    /// Other brokers will hear of what they were to be told, or could not be told.
    pub fn told(&mut self, now: MonotonicTime, is_told: bool) {
        let announcing = std::mem::take(&mut self.announcing);
        self.is_silent = !is_told;
        let told = if is_told { announcing } else { 0 };
        for stored in self.untold.drain(..told).collect::<Vec<_>>() {
            self.publish(now, stored);
        }
    }

    /// Whether followers are told of objects: not after a PUT was given up, until enough ended well, and
    /// not while other brokers cannot be told.
    pub fn is_well(&self) -> bool {
        self.successes_missing == 0 && !self.is_silent
    }

    /// Whether what is appended leaves the store time for more.
    pub fn has_room(&self) -> bool {
        self.ready.is_empty() && 2 * self.in_flight.len() < self.settings.in_flight_max
    }

    /// What a follower is told that wants `offsets`, of which the end is what may be served, from a
    /// leader with these `epochs`.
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

    /// These offsets are not on their way any more.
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
    /// These batches, which follow one another; `None` without any.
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
