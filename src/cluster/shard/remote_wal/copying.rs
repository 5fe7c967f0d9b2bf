//! Copies existing records from a leader's log to the object store: to upload earlier leaders'
//! records again (republishing), and to fill the slow tier, the bucket for long-term storage.
//! `protocol::remote_wal` chooses the ranges.

use std::io;

use bytes::{Bytes, BytesMut};

use super::RemoteWal;
use super::replies::TIER_PUT;
use super::republishing::batches;
use super::storing::index_entry;
use crate::cluster::object_storage::object::Extent;
use crate::cluster::object_storage::tier::{TIER, tier_key};
use crate::cluster::object_storage::{Request, StoreError};
use crate::cluster::shard::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::cluster::shard::replicas::{Replica, Replicas};
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::remote_wal::event::{AddedSlice, Tiered};
use crate::kafka::protocol::remote_wal::{Copy, Led, Notice, Owner, Purpose, Slice};
use crate::kafka::types::{Offset, Replication, Republish, TopicId, TopicPartition};
use crate::runtime::engine::OperationId;

/// Batches that are being read from a leader's log to be copied to the object store.
pub(super) struct Copying<L: Log> {
    copy: Copy,
    read: Vec<Bytes>,
    reached: Offset,
    /// The disk read in flight.
    from_disk: Option<(OperationId, L::DiskRead)>,
}

/// The PUT in flight to the slow tier (the bucket for long-term storage), and whether the last one
/// failed.
#[derive(Default)]
pub(super) struct Tiering {
    in_flight: Option<(Copy, Tiered)>,
    has_failed: bool,
}

/// The partition's replica, if it is the leader.
fn led<L: Log>(replicas: &Replicas<L>, id: TopicPartition) -> Option<&Replica<L>> {
    replicas.find(id).filter(|replica| replica.machine.is_leader())
}

impl<L: Log> RemoteWal<L> {
    /// Starts copying the next due range of a leader's log to the object store, if the store is
    /// healthy and the upload queue has room.
    pub(super) fn copy_next<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<L>,
    ) {
        self.find_copies(cx, replicas);
        if !(self.uploads.is_well() && self.uploads.has_room()) {
            return;
        }
        let copies = &mut self.uploads.catalogue.copies;
        let Some(copy) = copies.next_copy() else { return };
        let (read, reached) = (Vec::new(), copy.offsets.start);
        let start =
            replicas.find(copy.partition).map_or(reached, |replica| replica.log.log_start_offset());
        if reached < start {
            // Retention has deleted the first records of the range that was to be uploaded, so give
            // up this attempt.
            return copies.ended(&copy, start);
        }
        self.read_copy(cx, replicas, Copying { copy, read, reached, from_disk: None });
    }

    /// Finds the offset ranges that must be copied from the log to the object store, in the
    /// partitions that this shard leads. Does nothing unless objects are announced through a topic
    /// and a search is due.
    fn find_copies<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, replicas: &Replicas<L>) {
        let (now, config) = (cx.io.now(), &cx.shard.config);
        let announces = config.replication == Replication::RemoteWalTopic;
        if !announces || !self.uploads.catalogue.copies.is_due(now) {
            return;
        }
        let zone = config.rack.clone();
        let mut of_topic: Option<(TopicId, Republish)> = None;
        let known: Vec<TopicPartition> = self.uploads.catalogue.partitions().collect();
        for id in known {
            let Some(replica) = led(replicas, id) else { continue };
            let (_, republish) = match of_topic {
                Some(known) if known.0 == id.topic => known,
                _ => {
                    let metadata = &cx.shard.metadata;
                    let Some(topic) = metadata.topic(id.topic) else { continue };
                    *of_topic.insert((id.topic, metadata.topic_config(&topic.name).republish))
                }
            };
            let Some(leader_epoch) = replica.machine.leader_epoch() else { continue };
            if !republish.needs_topic() {
                continue;
            }
            let start = match republish {
                Republish::Comprehensive => replica.local_start_offset(cx.env.wall_ms()),
                _ => replica.log.log_start_offset(),
            };
            let contents = replica.log.contents();
            let led = Led {
                leader_epoch,
                republish,
                log: start..contents.log_end_offset,
                epochs: &contents.epochs,
                active_segment_start: replica.log.active_segment_start(),
                high_watermark: replica.machine.high_watermark(),
            };
            let untried = self.uploads.catalogue.find_copies(now, id, &led, zone.as_deref());
            if let Some((zone, location)) = untried {
                self.probe(cx, zone, location);
            }
        }
        self.probe_predecessors(cx);
    }

    /// Reads the range in `copying` from the leader's log until it has enough batches for one
    /// object, and then uploads them. If a read goes to disk, returns early, and `read_done`
    /// continues.
    fn read_copy<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<L>,
        mut copying: Copying<L>,
    ) {
        // One operation id is enough, because the loop ends at the first read that goes to disk.
        let operation = replicas.next_read();
        let Copying { copy, read, reached, .. } = &mut copying;
        let replica = led(replicas, copy.partition);
        let replica =
            replica.filter(|replica| replica.machine.leader_epoch() == Some(copy.leader_epoch));
        while let Some(replica) = replica
            && *reached < copy.offsets.end
        {
            let full = cx.shard.config.upload_bytes_max;
            let bytes_max = full.saturating_sub(read.iter().map(Bytes::len).sum());
            // A read returns at least one batch, which could overfill the object, so stop once the
            // object is half full.
            if bytes_max <= full / 2 {
                break;
            }
            let wanted = ReadRange { from: *reached, until: copy.offsets.end, bytes_max };
            match replica.log.read(cx.io, operation, wanted, read) {
                Ok(LogRead::Done(end)) if end > *reached => *reached = end,
                Ok(LogRead::Started(disk_read)) => {
                    copying.from_disk = Some((operation, disk_read));
                    self.copying = Some(copying);
                    return;
                }
                Ok(LogRead::Done(_)) | Err(_) => break,
            }
        }
        self.store_copy(cx, copying.copy, copying.read, replica.is_some());
    }

    /// Returns whether the disk read `operation` belongs to a copy of log records to the object
    /// store.
    pub(in crate::cluster::shard) fn is_reading(&self, operation: OperationId) -> bool {
        let read = self.copying.as_ref().and_then(|copying| copying.from_disk.as_ref());
        read.is_some_and(|(pending, _)| *pending == operation)
    }

    /// Continues a copy of log records to the object store after its disk read.
    pub(in crate::cluster::shard) fn read_done<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<L>,
        result: io::Result<BytesMut>,
    ) {
        let Some(mut copying) = self.copying.take() else { return };
        let Some((_, disk_read)) = copying.from_disk.take() else { return };
        let (before, replica) = (copying.reached, led(replicas, copying.copy.partition));
        if let Some(replica) = replica {
            let end = replica.finish_read(cx, &disk_read, result, &mut copying.read);
            copying.reached = end.unwrap_or(before);
        }
        if copying.reached == before {
            // The disk read returned nothing, so upload only the batches that were read before it.
            copying.copy.offsets.end = before;
        }
        self.read_copy(cx, replicas, copying);
    }

    /// Uploads to the object store the batches in `read`, which were read from the leader's log for
    /// the offset range in `copy`.
    ///
    /// Batches that are being republished join the normal upload queue, and those for long-term
    /// storage go to the slow tier's bucket. Nothing is uploaded if `is_led` is false, which means
    /// that this broker has lost the partition's leadership meanwhile.
    fn store_copy<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        copy: Copy,
        read: Vec<Bytes>,
        is_led: bool,
    ) {
        let batches = batches(&read, copy.leader_epoch);
        let slice = Slice::of(copy.partition, &batches).filter(|_| is_led);
        let Some(slice) = slice else {
            return self.uploads.catalogue.copies.ended(&copy, copy.offsets.start);
        };
        match copy.purpose {
            Purpose::Again => {
                let is_taken = self.upload_again(cx.io.now(), copy.partition, batches);
                let reached = if is_taken { slice.offsets.end } else { copy.offsets.start };
                self.uploads.catalogue.copies.ended(&copy, reached);
                self.start_requests(cx);
            }
            Purpose::Tier => self.store_in_tier(cx, copy, read, slice),
        }
    }

    fn store_in_tier<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        copy: Copy,
        read: Vec<Bytes>,
        slice: Slice,
    ) {
        let Extent { position, length, crc32c } = Extent::of_all(&read);
        let Slice { partition, publisher_epoch, offsets, epochs } = slice;
        let last = epochs.last().map_or(publisher_epoch, |(epoch, _)| *epoch);
        let key = tier_key(&cx.shard.config.cluster_id, partition, &offsets, last);
        let slice = AddedSlice {
            partition,
            publisher_epoch,
            base_offset: offsets.start,
            end_offset: offsets.end,
            position,
            length,
            crc32c,
            epochs,
        };
        self.tiering.in_flight = Some((copy, Tiered { key: key.clone(), slice }));
        let (number, zone) = (TIER_PUT, Some(TIER.to_owned()));
        cx.env.ask_store(Request::Put { number, zone, key, object: read });
    }

    /// Handles the result of a PUT to the slow tier, the bucket for long-term storage.
    pub(super) fn tiered<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        result: &Result<(), StoreError>,
    ) {
        let Some((copy, tiered)) = self.tiering.in_flight.take() else { return };
        let had_failed = std::mem::replace(&mut self.tiering.has_failed, result.is_err());
        match result {
            Err(error) if !had_failed => {
                cx.env.log(format_args!("slow tier: {error}: retrying every second"));
            }
            Ok(()) if had_failed => cx.env.log(format_args!("slow tier: recovered")),
            _ => {}
        }
        let catalogue = &mut self.uploads.catalogue;
        let is_stored = result.is_ok();
        let reached = if is_stored { tiered.slice.end_offset } else { copy.offsets.start };
        catalogue.copies.ended(&copy, reached);
        if is_stored {
            let zone = Some(TIER.to_owned());
            let (slice, location) = index_entry(&tiered.slice, zone.clone(), &tiered.key);
            catalogue.add(cx.io.now(), slice, (Owner::Tier, zone, location));
            self.object_events.add(vec![Notice::Tiered(tiered)]);
        }
    }
}
