//! Uploads a leader's appends and gives followers their locations, as `protocol::remote_wal`
//! decides.

use bytes::Bytes;

use super::RemoteWal;
use super::object_events::is_of_topic;
use crate::cluster::object_storage::object::{Life, Origin, Slice, lay_out};
use crate::cluster::object_storage::tier::TIER;
use crate::cluster::object_storage::{Request, StoreError};
use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::replicas::{Located, Replica};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::partition::{FetchAnswer, RequestId};
use crate::kafka::protocol::remote_wal::event::{Added, AddedSlice, Event, Tiered};
use crate::kafka::protocol::remote_wal::{
    Batch, Found, Location, Object, Owner, Slice as StoredSlice, Uploads, Waste,
};
use crate::kafka::types::{BrokerEpoch, MonotonicTime, TopicPartition};
use crate::runtime::engine::OperationId;

impl<L: Log> RemoteWal<L> {
    /// Starts the PUTs, announcements and deletions that are ready.
    pub(super) fn start_requests<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        // An unregistered broker leads no partition.
        let Some(epoch) = cx.shard.epoch else { return };
        while let Some(object) = self.uploads.next_put() {
            let sequence = object.sequence;
            let (key, pieces, locations) = laid_out(cx.shard, epoch, cx.env.wall_ms(), object);
            self.laid_out.insert(sequence, locations);
            let (number, zone) = (sequence, cx.shard.config.rack.clone());
            cx.env.ask_store(Request::Put { number, zone, key, object: pieces });
        }
        self.object_events.announce(cx, epoch, &mut self.uploads);
        while let Some(waste) = self.uploads.catalogue.collector.next_due(cx.io.now()) {
            if self.is_fenced {
                continue;
            }
            let cluster = &cx.shard.config.cluster_id;
            cx.env.ask_store(match waste {
                Waste::Object(number) => {
                    let key = origin(cx.shard, epoch, number, 0).key(cluster);
                    Request::Delete { number, key }
                }
                Waste::EarlierLives => Request::Sweep(Life {
                    cluster: cluster.clone(),
                    broker: cx.shard.config.node_id,
                    broker_epoch: epoch,
                }),
            });
        }
    }

    /// Queues a batch that the leader has appended for upload.
    pub(super) fn appended<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        batch: Batch<Bytes>,
    ) {
        if self.is_fenced || is_of_topic(cx.shard, id) {
            return;
        }
        self.uploads.appended(cx.io.now(), id, batch);
        self.start_requests(cx);
    }

    /// Decides whether a follower's fetch of the range in `answer` gets object locations, gets the
    /// records directly, or waits for an upload.
    pub(super) fn locate<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        (slot, replica): (Slot, &Replica<P::Log>),
        (request, operation): (RequestId, OperationId),
        answer: &FetchAnswer,
    ) -> Located {
        let now = cx.io.now();
        let (wanted, epochs) = (answer.offset..answer.until, &replica.log.contents().epochs);
        let mut found = self.uploads.find(now, replica.id, wanted.clone(), epochs);
        if matches!(found, Found::Never) {
            self.republish(cx, operation, replica, answer.offset);
            found = self.uploads.find(now, replica.id, wanted, epochs);
        }
        let located = match found {
            Found::Stored(locations, end) => {
                let theirs = |location: &Location| Location { end_offset: end, ..location.clone() };
                Located::Objects(locations.into_iter().map(theirs).collect(), end)
            }
            Found::Never => Located::Records,
            Found::Soon => Located::Wait,
            Found::Unsure(zone, location) => {
                let (zone, location) = (zone.to_owned(), location.clone());
                self.probe(cx, zone, location);
                Located::Wait
            }
        };
        if matches!(located, Located::Wait) {
            let until = now.plus(self.direct_after);
            let (_, until) = self.waiting.entry(request).or_insert((slot, until));
            if *until > now {
                return Located::Wait;
            }
        }
        self.waiting.remove(&request);
        if matches!(located, Located::Wait) { Located::Records } else { located }
    }

    /// Handles the result of an object's PUT.
    pub(super) fn ended(
        &mut self,
        now: MonotonicTime,
        sequence: u64,
        result: &Result<(), StoreError>,
    ) {
        let locations = self.laid_out.remove(&sequence);
        self.uploads.ended(now, sequence, locations.filter(|_| result.is_ok()));
        self.is_fenced |= matches!(result, Err(StoreError::Taken(_)));
    }
}

/// Updates this shard's index of stored objects with `event`, in which another broker announces
/// offset ranges that it has uploaded, voided or released. Only the partitions for which `is_own`
/// holds are updated.
pub(super) fn apply_announcement(
    uploads: &mut Uploads<Bytes, Location>,
    now: MonotonicTime,
    event: &Event,
    is_own: impl Fn(TopicPartition) -> bool,
) {
    let catalogue = &mut uploads.catalogue;
    match event {
        Event::Add(Added { broker, broker_epoch, zone, key, slices, .. }) => {
            let zone = (!zone.is_empty()).then(|| zone.clone());
            for slice in slices.iter().filter(|slice| is_own(slice.partition)) {
                let (slice, location) = index_entry(slice, zone.clone(), key);
                let owner = Owner::Other(*broker, *broker_epoch);
                catalogue.add(now, slice, (owner, zone.clone(), location));
            }
        }
        Event::TierAdd(tiered) => {
            let zone = Some(TIER.to_owned());
            for Tiered { key, slice } in &tiered.ranges {
                if is_own(slice.partition) {
                    let (slice, location) = index_entry(slice, zone.clone(), key);
                    catalogue.add(now, slice, (Owner::Tier, zone.clone(), location));
                }
            }
        }
        Event::DeleteRange(voided) => {
            let ranges = voided.ranges.iter().filter(|range| is_own(range.partition));
            ranges.for_each(|range| catalogue.delete_range(range));
        }
        Event::Released(released) => {
            let ranges = released.ranges.iter().filter(|range| is_own(range.partition));
            ranges.for_each(|range| catalogue.release(range));
        }
    }
}

/// Converts an announced slice (one partition's batches within the object `key`, in the bucket of
/// `zone`) to an entry for the index of stored objects and the location from which followers read
/// it.
pub(super) fn index_entry(
    slice: &AddedSlice,
    zone: Option<String>,
    key: &str,
) -> (StoredSlice, Location) {
    let &AddedSlice { partition, publisher_epoch, base_offset, end_offset, .. } = slice;
    let &AddedSlice { position, length, crc32c, ref epochs, .. } = slice;
    let location = Location { zone, key: key.to_owned(), position, length, crc32c, end_offset };
    let (offsets, epochs) = (base_offset..end_offset, epochs.clone());
    (StoredSlice { partition, publisher_epoch, offsets, epochs }, location)
}

fn laid_out(
    shard: &Shard,
    broker_epoch: BrokerEpoch,
    created_ms: i64,
    object: Object<Bytes>,
) -> (String, Vec<Bytes>, Vec<Location>) {
    let origin = origin(shard, broker_epoch, object.sequence, created_ms);
    let slices = object.slices.into_iter().filter_map(|(partition, batches)| {
        let (first, last) = (batches.first()?, batches.last()?);
        Some(Slice {
            partition,
            publisher_epoch: last.publisher_epoch,
            base_offset: first.base_offset,
            end_offset: last.end_offset,
            batches: batches.iter().map(|batch| batch.data.clone()).collect(),
        })
    });
    let key = origin.key(&shard.config.cluster_id);
    let slices: Vec<Slice> = slices.collect();
    let (pieces, places) = lay_out(&origin, &slices);
    let location =
        |(place, slice): (crate::cluster::object_storage::object::Extent, &Slice)| Location {
            zone: shard.config.rack.clone(),
            key: key.clone(),
            position: place.position,
            length: place.length,
            crc32c: place.crc32c,
            end_offset: slice.end_offset,
        };
    let locations = places.into_iter().zip(&slices).map(location).collect();
    (key, pieces, locations)
}

fn origin(shard: &Shard, broker_epoch: BrokerEpoch, sequence: u64, created_ms: i64) -> Origin {
    let (broker, shard) = (shard.config.node_id, shard.id.0);
    Origin { broker, broker_epoch, shard, sequence, created_ms }
}
