//! Resolves the object locations in a fetch response: reads and verifies the slices, then inserts
//! them as the response's records.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::cluster::object_storage::format::check_version;
use crate::cluster::object_storage::object::{Damage, Extent, Head};
use crate::cluster::object_storage::tier::is_of_tier;
use crate::cluster::object_storage::{Request, StoreError};
use crate::kafka::protocol::partition::FollowerFetch;
use crate::kafka::protocol::remote_wal::Location;
use crate::kafka::types::{TopicPartition, UnsupportedVersion};
use crate::kafka::wire::FetchPartitionResponse;

/// One partition of a fetch response, with its request.
pub(super) struct FetchedPartition {
    pub(super) id: TopicPartition,
    pub(super) fetch: FollowerFetch,
    pub(super) answer: FetchPartitionResponse,
}

/// A fetch response whose objects are being read.
pub(super) struct ObjectReads {
    answered: Vec<FetchedPartition>,
    /// The read of each object, keyed by the zone of its bucket and by its key.
    objects: BTreeMap<(Option<String>, String), Read>,
}

/// One ranged GET, spanning all needed slices of an object.
struct Read {
    number: u64,
    range: Range<u64>,
    result: Option<Result<Bytes, Unread>>,
}

/// Why an object's records are unavailable.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Unread {
    /// The GET failed.
    #[error(transparent)]
    Failed(#[from] StoreError),
    /// The bytes differ from what the leader stored.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A newer release wrote the object.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
}

impl ObjectReads {
    /// Plans one GET per object. Each GET takes its number by incrementing `next_number`.
    pub(super) fn of(answered: Vec<FetchedPartition>, next_number: &mut u64) -> ObjectReads {
        let mut objects: BTreeMap<_, Read> = BTreeMap::new();
        for location in answered.iter().flat_map(|partition| &partition.answer.objects) {
            let slice = range(location);
            let read = objects.entry(name(location)).or_insert_with(|| {
                *next_number += 1;
                Read { number: *next_number, range: slice.clone(), result: None }
            });
            read.range = read.range.start.min(slice.start)..read.range.end.max(slice.end);
        }
        for Read { range, .. } in objects.values_mut() {
            // If the needed range is at least half of everything up to its end, read from byte 0,
            // so that the object's header is verified too.
            if range.start <= range.end / 2 {
                range.start = 0;
            }
        }
        ObjectReads { answered, objects }
    }

    /// The GETs to send.
    pub(super) fn requests(&self) -> impl Iterator<Item = Request> {
        self.objects.iter().map(|((zone, key), read)| Request::Get {
            number: read.number,
            zone: zone.clone(),
            key: key.clone(),
            range: read.range.clone(),
        })
    }

    /// Whether the GET with this number belongs to this response.
    pub(super) fn has_asked(&self, number: u64) -> bool {
        self.objects.values().any(|read| read.number == number)
    }

    /// Records the result of a GET. Returns whether all have completed.
    pub(super) fn take(&mut self, number: u64, result: Result<Bytes, StoreError>) -> bool {
        let mut objects = self.objects.iter_mut();
        if let Some(((_, key), read)) = objects.find(|(_, read)| read.number == number) {
            let mut result = result.map_err(Unread::from).and_then(|part| {
                check_version(key, if read.range.start == 0 { &part[..] } else { &[] })?;
                Ok(part)
            });
            if let (Ok(part), 0, false) = (&result, read.range.start, is_of_tier(key))
                && let Err(damage) = Head::read(key, part)
            {
                result = Err(damage.into());
            }
            read.result = Some(result);
        }
        self.objects.values().all(|read| read.result.is_some())
    }

    /// Returns the response's partitions with the records that were read. A partition's records end
    /// before its first unreadable or damaged slice, which is reported to `refused`.
    pub(super) fn into_answered(
        mut self,
        mut refused: impl FnMut(TopicPartition, &Location, &Unread),
    ) -> Vec<FetchedPartition> {
        for FetchedPartition { id, answer, .. } in &mut self.answered {
            for location in &answer.objects {
                match slice(&self.objects, location) {
                    Ok(slice) => answer.records.push(slice),
                    Err(why) => {
                        refused(*id, location, &why);
                        break;
                    }
                }
            }
        }
        self.answered
    }
}

fn name(location: &Location) -> (Option<String>, String) {
    (location.zone.clone(), location.key.clone())
}

fn range(location: &Location) -> Range<u64> {
    let start = u64::from(location.position);
    start..start + u64::from(location.length)
}

fn slice(
    objects: &BTreeMap<(Option<String>, String), Read>,
    location: &Location,
) -> Result<Bytes, Unread> {
    let unread = || StoreError::Failed("it was not read".to_owned());
    let read = objects.get(&name(location)).ok_or_else(unread)?;
    let part = read.result.clone().ok_or_else(unread)??;
    let &Location { position, length, crc32c, .. } = location;
    Ok(Extent { position, length, crc32c }.cut(&part, read.range.start)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::object_storage::object::{Origin, Slice, lay_out};
    use crate::cluster::object_storage::tier::tier_key;
    use crate::kafka::types::{
        BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionId, TopicId,
    };

    const FETCH: FollowerFetch = FollowerFetch {
        leader: BrokerId(1),
        leader_epoch: LeaderEpoch(0),
        offset: Offset::ZERO,
        durable_offset: None,
        last_fetched_epoch: None,
        log_start_offset: Offset::ZERO,
        not_before: MonotonicTime::ZERO,
    };

    fn id(partition: i32) -> TopicPartition {
        TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(partition) }
    }

    /// Two objects and their locations: partition 0 is in both, 1 in the first, 2 in neither.
    struct Stored {
        objects: BTreeMap<String, Bytes>,
        answers: [Vec<Location>; 3],
    }

    impl Stored {
        fn of(slice_bytes: usize) -> Stored {
            let mut stored = Stored { objects: BTreeMap::new(), answers: Default::default() };
            for (sequence, partitions) in [(0, vec![0, 1]), (1, vec![0])] {
                let (broker, broker_epoch) = (BrokerId(1), BrokerEpoch(5));
                let origin = Origin { broker, broker_epoch, shard: 0, sequence, created_ms: 0 };
                let slice = |&partition: &i32| Slice {
                    partition: id(partition),
                    publisher_epoch: LeaderEpoch(0),
                    base_offset: Offset::ZERO,
                    end_offset: Offset(1),
                    batches: vec![
                        vec![(3 * sequence as i32 + partition) as u8; slice_bytes].into(),
                    ],
                };
                let (pieces, places) =
                    lay_out(&origin, &partitions.iter().map(slice).collect::<Vec<_>>());
                let key = origin.key("c");
                for (partition, place) in partitions.into_iter().zip(places) {
                    let Extent { position, length, crc32c } = place;
                    let (zone, key) = (None, key.clone());
                    let end_offset = Offset(1);
                    let location = Location { zone, key, position, length, crc32c, end_offset };
                    stored.answers[partition as usize].push(location);
                }
                stored.objects.insert(key, pieces.concat().into());
            }
            stored
        }

        /// Reads from a store that holds `objects`. Returns the number of slices accepted per
        /// partition, and the refused partitions with whether the cause is damage.
        fn read(&self, objects: &BTreeMap<String, Bytes>) -> (Vec<usize>, Vec<(i32, bool)>) {
            let answered = (0..).zip(&self.answers).map(|(partition, objects)| {
                let empty = FetchPartitionResponse::empty(PartitionId(partition));
                let answer = FetchPartitionResponse { objects: objects.clone(), ..empty };
                FetchedPartition { id: id(partition), fetch: FETCH, answer }
            });
            let mut reading = ObjectReads::of(answered.collect(), &mut 10);
            let requests: Vec<Request> = reading.requests().collect();
            assert_eq!(requests.len(), 2, "one for each object");
            for (index, request) in requests.into_iter().enumerate() {
                let Request::Get { number, key, range, .. } = request else {
                    panic!("{request:?}")
                };
                assert!(reading.has_asked(number) && !reading.has_asked(99));
                // Like a bucket, returns the part of the range that exists.
                let part = |object: &Bytes| {
                    let end = object.len().min(range.end as usize);
                    object.slice(end.min(range.start as usize)..end)
                };
                let found = objects.get(&key).map(part);
                let found = found.ok_or(StoreError::Failed("gone".to_owned()));
                assert_eq!(reading.take(number, found), index == 1);
            }
            let mut refused = Vec::new();
            let answers = reading.into_answered(|id, _, why| {
                refused.push((id.partition.0, matches!(why, Unread::Damaged(_))));
            });
            let taken = answers.iter().zip(&self.answers).map(|(answered, locations)| {
                for (records, location) in answered.answer.records.iter().zip(locations) {
                    let range = range(location);
                    let stored = &self.objects[&location.key];
                    assert_eq!(records, &stored[range.start as usize..range.end as usize]);
                }
                answered.answer.records.len()
            });
            (taken.collect(), refused)
        }
    }

    /// Slice sizes below and above that of an object's header.
    const SIZES: [usize; 2] = [2, 200];

    #[test]
    fn slices_become_the_records_of_the_response() {
        for stored in SIZES.map(Stored::of) {
            assert_eq!(stored.read(&stored.objects), (vec![2, 1, 0], vec![]));
        }
    }

    #[test]
    fn an_object_of_the_slow_tier_has_no_head() {
        let (records, id) = (Bytes::from(vec![7; 50]), id(0));
        let key = tier_key("c", id, &(Offset::ZERO..Offset(1)), LeaderEpoch(0));
        let Extent { position, length, crc32c } = Extent::of_all(std::slice::from_ref(&records));
        let end_offset = Offset(1);
        let location = Location { zone: None, key, position, length, crc32c, end_offset };
        for (found, taken) in [(records.clone(), 1), (records.slice(1..), 0)] {
            let empty = FetchPartitionResponse::empty(PartitionId(0));
            let answer = FetchPartitionResponse { objects: vec![location.clone()], ..empty };
            let mut reading =
                ObjectReads::of(vec![FetchedPartition { id, fetch: FETCH, answer }], &mut 0);
            assert!(reading.take(1, Ok(found)));
            assert_eq!(reading.into_answered(|_, _, _| {})[0].answer.records.len(), taken);
        }
    }

    #[test]
    fn slices_after_a_lost_object_are_dropped() {
        let stored = Stored::of(2);
        let mut objects = stored.objects.clone();
        objects.pop_last();
        assert_eq!(stored.read(&objects), (vec![1, 1, 0], vec![(0, false)]));
        objects.clear();
        assert_eq!(stored.read(&objects), (vec![0, 0, 0], vec![(0, false), (1, false)]));
    }

    #[test]
    fn damaged_slices_are_refused_and_reported() {
        for (slice_bytes, stored) in SIZES.into_iter().zip(SIZES.map(Stored::of)) {
            let (key, object) = stored.objects.first_key_value().expect("there are two");
            let read = |object: Vec<u8>| {
                let mut objects = stored.objects.clone();
                objects.insert(key.clone(), object.into());
                stored.read(&objects)
            };
            let [first, second] = [&stored.answers[0][0], &stored.answers[1][0]].map(range);
            let both_refused = (vec![0, 0, 0], vec![(0, true), (1, true)]);
            let second_refused = (vec![2, 0, 0], vec![(1, true)]);
            for at in 0..object.len() {
                let mut flipped = object.to_vec();
                flipped[at] ^= 0x10;
                let expected = match at as u64 {
                    // With tiny slices, the header makes up most of the object, so it is not read
                    // and damage to it goes unnoticed.
                    at if at < first.start && slice_bytes == 2 => (vec![2, 1, 0], vec![]),
                    at if at < first.start => both_refused.clone(),
                    at if at < first.end => (vec![0, 1, 0], vec![(0, true)]),
                    _ => second_refused.clone(),
                };
                assert_eq!(read(flipped), expected, "byte {at}");
                let is_first_whole = at as u64 >= second.start;
                let expected = if is_first_whole { &second_refused } else { &both_refused };
                assert_eq!(read(object[..at].to_vec()), *expected, "the first {at} bytes");
            }
            let (_, other) = stored.objects.last_key_value().expect("there are two");
            assert_eq!(read(other.to_vec()), both_refused, "another object");
        }
    }

    #[test]
    fn a_newer_object_is_refused_and_not_counted_as_damage() {
        let stored = Stored::of(200);
        let mut objects = stored.objects.clone();
        objects.last_entry().expect("there are two").insert(Bytes::from_static(b"AKW1\0\x02"));
        assert_eq!(stored.read(&objects), (vec![1, 1, 0], vec![(0, false)]));
    }
}
