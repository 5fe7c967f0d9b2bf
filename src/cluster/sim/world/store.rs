//! The simulated object store. Responses are delayed, reordered, corrupted or failed, and a failed
//! request may still take effect.
//!
//! | property | what must hold | source |
//! |---|---|---|
//! | `told_is_stored` | an object that its writer announces to a follower exists, and stays for as long as a read may take; other brokers may announce an object that is already deleted | spec/remote-wal.md 9 |
//! | `deleted_is_replicated` | a leader deletes an object that it stored in its current epoch only after every replica has had its batches | spec/remote-wal.md 9 |
//! | `no_object_stays` | once faults and load stop, every object outside the slow tier is deleted, including those of earlier broker epochs and abandoned PUTs | spec/remote-wal.md 9 |
//! | `tier_is_the_log` | an object in the slow tier never changes, and equals its writer's log if their last batches have the same leader epoch | spec/remote-wal.md 12 |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, Bytes};

use crate::cluster::object_storage::object::{Head, Listed};
use crate::cluster::object_storage::service::BUCKET_ITSELF;
use crate::cluster::object_storage::tier::is_of_tier;
use crate::cluster::object_storage::{Answer, Request, StoreError};
use crate::cluster::sim::agenda::Agenda;
use crate::cluster::sim::broker::Broker;
use crate::cluster::sim::clients::TOPIC;
use crate::cluster::sim::cluster::Cluster;
use crate::cluster::sim::invariants::{Violation, expect};
use crate::cluster::sim::io::{Action, Address};
use crate::cluster::sim::random::Random;
use crate::kafka::protocol::partition::Partition;
use crate::kafka::record;
use crate::kafka::types::{
    BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionId, TopicPartition,
};
use crate::kafka::wire::{self, ApiKey, Response};
use crate::runtime::engine::ConnectionId;

/// The longest simulated duration of a request to the store.
pub(super) const STORE_DELAY_MAX: Duration = Duration::from_millis(40);
/// The longest that reading an object may take: three attempts of half a second.
const READING_MAX: Duration = Duration::from_millis(1_500);
/// The Fetch version that followers use.
const FETCH_VERSION: i16 = 17;

/// The simulated store's objects, and which of their locations brokers have sent to followers.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    /// The objects by key, in a single bucket.
    objects: BTreeMap<String, Bytes>,
    /// The objects whose PUT succeeded. No follower is told of any other object, so those may be
    /// deleted at once.
    stored: BTreeSet<String>,
    /// The time at which each object's location was last sent to a follower.
    told: BTreeMap<String, MonotonicTime>,
    /// The highest end offset that each replica's log has ever had.
    reached: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// The number of objects with batches that were appended in an earlier leader epoch than the
    /// one in which they were stored.
    pub(super) stored_again: u64,
}

impl Buckets {
    /// Returns whether no object is left outside the slow tier, the bucket that survives the loss
    /// of any zone.
    pub(super) fn is_empty(&self) -> bool {
        self.objects.keys().all(|key| is_of_tier(key))
    }

    /// Returns the number of objects in the slow tier, the bucket that survives the loss of any
    /// zone.
    pub(super) fn tiered(&self) -> u64 {
        self.objects.keys().filter(|key| is_of_tier(key)).count() as u64
    }

    /// Returns the keys of the remaining objects outside the slow tier, the bucket that survives
    /// the loss of any zone.
    pub(super) fn names(&self) -> String {
        let names = self.objects.keys().filter(|key| !is_of_tier(key));
        names.map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Checks that the objects exist whose locations `broker` is about to send to followers in
    /// `actions`, and records when it sent them. Other brokers' WAL objects are exempt.
    pub(super) fn saw_step(
        &mut self,
        now: MonotonicTime,
        broker: &Broker,
        actions: &[Action],
        agenda: &Agenda,
    ) -> Result<(), Violation> {
        for (id, _, log) in broker.shards().flat_map(|host| host.replicas()) {
            let reached = self.reached.entry((broker.id(), id)).or_insert(Offset::ZERO);
            *reached = log.disk().end().max(*reached);
        }
        for action in actions {
            // The id of a connection's end is even at the node that opened it, so responses to
            // followers leave from odd ids.
            let Action::Send(end, frame) = action else { continue };
            let asked_by = agenda.address(ConnectionId(end.0 ^ 1));
            if end.0 & 1 == 0 || !matches!(asked_by, Some(Address::Broker(_))) {
                continue;
            }
            let answer = wire::parse_response(ApiKey::Fetch, FETCH_VERSION, frame.clone());
            let Ok((_, Response::Fetch(answer))) = answer else { continue };
            let partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
            let locations = partitions.flat_map(|partition| partition.objects);
            let is_there = |key: &str| is_of_tier(key) || is_stored_by(broker.id(), key);
            for location in locations.filter(|location| is_there(&location.key)) {
                expect(self.objects.contains_key(&location.key), "told_is_stored", || {
                    format!("{} is not there", location.key)
                })?;
                self.told.insert(location.key, now);
            }
        }
        Ok(())
    }

    /// Executes a request of `broker`, failing it at the given rate.
    pub(super) fn answer(
        &mut self,
        now: MonotonicTime,
        (random, fails_per_mille): (&mut Random, usize),
        (broker, cluster): (BrokerId, &Cluster),
        request: Request,
    ) -> Result<Answer, Violation> {
        let fails = random.chance(fails_per_mille);
        let is_done = !fails || random.chance(500);
        let failed = || StoreError::Failed("a simulated failure".to_owned());
        let result = if fails { Err(failed()) } else { Ok(()) };
        Ok(match request {
            Request::Put { number, key, object, .. } => {
                if !fails {
                    self.stored.insert(key.clone());
                }
                if is_done {
                    let object = Bytes::from(object.concat());
                    if is_of_tier(&key) {
                        self.check_tier((broker, cluster), &key, &object)?;
                    }
                    self.stored_again += u64::from(is_stored_again(&key, &object));
                    self.objects.insert(key, object);
                }
                Answer::Put(number, result)
            }
            Request::Get { number, key, range, .. } => {
                let range = range.start as usize..range.end as usize;
                let object = self.objects.get(&key).filter(|object| range.end <= object.len());
                let found = object.map(|object| object.slice(range));
                let found = found.or_else(|| (key == BUCKET_ITSELF && !fails).then(Bytes::new));
                let found = found.and_then(|part| match (fails, is_done) {
                    (false, _) => Some(part),
                    (true, true) => Some(damaged(random, &part)),
                    (true, false) => None,
                });
                Answer::Got(number, found.ok_or_else(failed))
            }
            Request::Delete { number, key } => {
                if is_done && let Some(object) = self.objects.remove(&key) {
                    self.check_told(now, &key)?;
                    if self.stored.remove(&key) {
                        self.check_replicated(broker, cluster, &key, object)?;
                    }
                }
                Answer::Deleted(number, result)
            }
            Request::Sweep(life) => {
                let keys = self.objects.keys().filter(|key| is_done && life.succeeds(key));
                for key in keys.cloned().collect::<Vec<_>>() {
                    self.objects.remove(&key);
                    self.check_told(now, &key)?;
                }
                Answer::Swept(result)
            }
        })
    }

    fn check_tier(
        &self,
        (broker, cluster): (BrokerId, &Cluster),
        key: &str,
        object: &Bytes,
    ) -> Result<(), Violation> {
        let is_same = self.objects.get(key).is_none_or(|known| known == object);
        expect(is_same, "tier_is_the_log", || format!("{key} has two contents"))?;
        let batches = record::batches(object).map_while(Result::ok).map(|(header, _)| header);
        let batches: Vec<_> = batches.collect();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return expect(false, "tier_is_the_log", || format!("{key} is empty"));
        };
        let partition = key.split('/').nth(4).and_then(|partition| partition.parse().ok());
        let id = TopicPartition { topic: TOPIC, partition: PartitionId(partition.unwrap_or(-1)) };
        let writer = cluster.brokers.iter().find(|candidate| candidate.id() == broker);
        let stored = writer.and_then(|writer| writer.disk(id)).map(|disk| {
            let stored: Vec<_> = disk.batches(first.base_offset, last.end_offset()).collect();
            let is_alike =
                stored.last().is_some_and(|batch| batch.span.leader_epoch == last.leader_epoch);
            (
                is_alike,
                stored.iter().flat_map(|batch| batch.bytes.iter().copied()).collect::<Vec<_>>(),
            )
        });
        let differs = stored.is_some_and(|(is_alike, stored)| is_alike && stored != object[..]);
        expect(!differs, "tier_is_the_log", || format!("{key} is not what broker {broker} has"))
    }

    fn check_told(&self, now: MonotonicTime, key: &str) -> Result<(), Violation> {
        let told = self.told.get(key).filter(|told| told.plus(READING_MAX) > now);
        expect(told.is_none(), "told_is_stored", || {
            format!("{key} is deleted, told of at {told:?}")
        })
    }

    fn check_replicated(
        &self,
        broker: BrokerId,
        cluster: &Cluster,
        key: &str,
        object: Bytes,
    ) -> Result<(), Violation> {
        let leader = cluster.brokers.iter().find(|candidate| candidate.id() == broker);
        let head = Head::read(key, &object);
        expect(head.is_ok(), "deleted_is_replicated", || format!("{key}: {head:?}"))?;
        for slice in head.into_iter().flat_map(|head| head.slices) {
            let Listed { partition: id, publisher_epoch, end_offset: end, .. } = slice;
            let machine = leader.and_then(|leader| leader.replica(id)).map(|(machine, _)| machine);
            let leads = |machine: &Partition| {
                machine.is_leader() && machine.leader_epoch() == Some(publisher_epoch)
            };
            // Check only while the object's writer is still the leader: a newer leader may have
            // made the object obsolete before the writer learns that it was deposed.
            let partition = cluster.metadata().partition(id);
            let partition = partition.filter(|partition| partition.leader_epoch == publisher_epoch);
            let Some(partition) = partition.filter(|_| machine.is_some_and(leads)) else {
                continue;
            };
            let reached = |replica: &&BrokerId| self.reached.get(&(**replica, id)) >= Some(&end);
            let behind = partition.replicas.iter().find(|replica| !reached(replica));
            expect(behind.is_none(), "deleted_is_replicated", || {
                format!("{key} is deleted, broker {behind:?} never reached {end}")
            })?;
        }
        Ok(())
    }
}

/// Returns whether `broker` stored the object `key` (spec/remote-wal.md 2).
fn is_stored_by(broker: BrokerId, key: &str) -> bool {
    key.split('/').nth(4) == Some(&broker.to_string())
}

/// Corrupts one byte or truncates the data.
fn damaged(random: &mut Random, part: &Bytes) -> Bytes {
    let at = random.below(part.len().max(1));
    if random.chance(500) {
        return part.slice(..at);
    }
    let mut bytes = part.to_vec();
    bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << random.below(8));
    bytes.into()
}

/// Returns whether `object` has batches that were appended in an earlier leader epoch than the one
/// in which they were uploaded.
fn is_stored_again(key: &str, object: &Bytes) -> bool {
    // The leader epoch follows the batch's base offset and length.
    let appended_under =
        |slice: &Listed| LeaderEpoch(object.slice(slice.place.position as usize + 12..).get_i32());
    let head = Head::read(key, object).ok();
    head.is_some_and(|head| head.slices.iter().any(|one| appended_under(one) < one.publisher_epoch))
}
