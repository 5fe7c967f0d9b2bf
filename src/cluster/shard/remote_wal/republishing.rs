//! Uploads earlier leaders' records again, and probes whether other zones' buckets are readable.
//! The rules are in `protocol::remote_wal`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::RemoteWal;
use super::object_events::is_of_topic;
use super::replies::FIRST_PROBE;
use crate::cluster::object_storage::Request;
use crate::cluster::object_storage::service::BUCKET_ITSELF;
use crate::cluster::shard::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::cluster::shard::replicas::Replica;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::remote_wal::index::end_at_election;
use crate::kafka::protocol::remote_wal::{Batch, Known, Location, Outlook};
use crate::kafka::record;
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset, TopicPartition};
use crate::runtime::engine::OperationId;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// The test reads in flight that check whether another zone's bucket is readable, each with its
/// zone.
#[derive(Default)]
pub(super) struct Probes {
    count: u64,
    in_flight: BTreeMap<u64, (String, Probed)>,
}

#[derive(Clone, Copy)]
enum Probed {
    /// The test read is of a known object, to which followers may be sent for their records.
    Object,
    /// The test read is of the bucket of a partition's previous leader, rather than of a particular
    /// object.
    Bucket,
}

impl Probes {
    fn start(&mut self, zone: &str, probed: Probed) -> u64 {
        let number = FIRST_PROBE + self.count;
        self.count += 1;
        self.in_flight.insert(number, (zone.to_owned(), probed));
        number
    }
}

impl<L: Log> RemoteWal<L> {
    /// Handles a possible change of the leader or the settings of partition `id`. A leader makes
    /// sure that the announcement topic exists, and a follower notes its leader's zone.
    pub(super) fn role_changed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
    ) {
        let metadata = &cx.shard.metadata;
        let leader = metadata.partition(id).and_then(|partition| partition.leader);
        let (Some(leader), Some(topic)) = (leader, metadata.topic(id.topic)) else { return };
        if leader == cx.shard.config.node_id {
            self.object_events.create_topic(cx);
        } else if !is_of_topic(cx.shard, id)
            && metadata.topic_config(&topic.name).republish.needs_topic()
            && let Some(zone) = metadata.broker(leader).and_then(|broker| broker.rack.as_deref())
        {
            self.uploads.catalogue.follow(id, zone);
        }
    }

    /// Starts reading one byte of an object in another zone, to learn whether that zone's bucket is
    /// readable.
    pub(super) fn probe<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        zone: String,
        location: Location,
    ) {
        self.uploads.catalogue.reach.learn(cx.io.now(), &zone, Known::Asked);
        let number = self.probes.start(&zone, Probed::Object);
        let from = u64::from(location.position);
        let (zone, key) = (location.zone, location.key);
        cx.env.ask_store(Request::Get { number, zone, key, range: from..from + 1 });
    }

    /// Starts a test read of the buckets of the leaders that this broker has replaced, to learn
    /// whether they are still readable.
    pub(super) fn probe_predecessors<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        for zone in self.uploads.catalogue.predecessors.take_checks() {
            let (number, key) =
                (self.probes.start(&zone, Probed::Bucket), BUCKET_ITSELF.to_owned());
            cx.env.ask_store(Request::Get { number, zone: Some(zone), key, range: 0..0 });
        }
    }

    /// Handles the response to a test read of another zone's bucket. `is_there` says whether the
    /// read succeeded.
    pub(super) fn probed(&mut self, now: MonotonicTime, number: u64, is_there: bool) {
        let catalogue = &mut self.uploads.catalogue;
        match self.probes.in_flight.remove(&number) {
            Some((zone, Probed::Object)) => {
                catalogue.reach.learn(
                    now,
                    &zone,
                    if is_there { Known::There } else { Known::Lost },
                );
            }
            Some((zone, Probed::Bucket)) => {
                catalogue.predecessors.checked(&zone, !is_there);
                catalogue.copies.make_due();
            }
            None => {}
        }
    }

    /// Uploads earlier leaders' records again from offset `from`, if they are in memory. Called
    /// when a follower needs those records and no bucket has them.
    pub(super) fn republish<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        operation: OperationId,
        replica: &Replica<P::Log>,
        from: Offset,
    ) {
        let (contents, now) = (replica.log.contents(), cx.io.now());
        let Some(epoch) = replica.machine.leader_epoch() else { return };
        let end = end_at_election(&contents.epochs, epoch, contents.log_end_offset);
        let may = self.uploads.is_well() && !is_of_topic(cx.shard, replica.id);
        if from >= end || !may || !replica.log.is_in_memory(from) {
            return;
        }
        let Some(topic) = cx.shard.metadata.topic(replica.id.topic) else { return };
        let outlook = Outlook {
            log: replica.log.log_start_offset()..end,
            epochs: &contents.epochs,
            tier_end: Offset::ZERO,
            // The follower whose fetch caused this upload already has everything below `from`.
            // Followers that are further behind are handled when they fetch.
            lowest_follower: from,
        };
        let republish = cx.shard.metadata.topic_config(&topic.name).republish.for_a_follower();
        let ranges = self.uploads.catalogue.plan(now, replica.id, republish, &outlook);
        let Some(range) = ranges.first().filter(|range| range.start == from) else { return };
        let bytes_max = cx.shard.config.upload_bytes_max;
        let mut runs = Vec::new();
        let wanted = ReadRange { from, until: range.end, bytes_max };
        if !matches!(replica.log.read(cx.io, operation, wanted, &mut runs), Ok(LogRead::Done(_))) {
            return;
        }
        self.upload_again(now, replica.id, batches(&runs, epoch));
        self.start_requests(cx);
    }

    /// Queues earlier leaders' `batches` to be uploaded again, and adds them to the metrics.
    /// Returns whether the queue had room for them.
    pub(super) fn upload_again(
        &mut self,
        now: MonotonicTime,
        id: TopicPartition,
        batches: Vec<Batch<Bytes>>,
    ) -> bool {
        let bytes = batches.iter().map(|batch| batch.bytes as u64).sum();
        let is_queued = self.uploads.republish(now, id, batches);
        if is_queued {
            StorageCounters::global().add(Counter::RepublishedBytes, bytes);
            self.republishing_since.get_or_insert(now);
        }
        is_queued
    }

    /// Adds the time since the last call to the `RepublishNs` counter, if earlier leaders' batches
    /// were being uploaded again.
    pub(super) fn count_republishing(&mut self, now: MonotonicTime) {
        let Some(since) = self.republishing_since else { return };
        StorageCounters::global().add(Counter::RepublishNs, now.0.saturating_sub(since.0));
        self.republishing_since = self.uploads.is_republishing().then_some(now.max(since));
    }
}

/// Splits `runs`, buffers of consecutive record batches read from a log, into single batches to
/// upload. `publisher_epoch` is the leader epoch of the leader that uploads them.
pub(super) fn batches(runs: &[Bytes], publisher_epoch: LeaderEpoch) -> Vec<Batch<Bytes>> {
    let batches = runs.iter().flat_map(|run| {
        record::batches(run).map_while(Result::ok).map(|(header, range)| Batch {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            leader_epoch: header.leader_epoch,
            publisher_epoch,
            bytes: range.len(),
            data: run.slice(range),
        })
    });
    batches.collect()
}
