//! The events about stored objects that brokers exchange through an internal topic
//! (spec/remote-wal.md 10).

use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition};

/// The internal topic that carries the events. Its partitions have a replica on every broker, and
/// each broker appends to one that it leads.
pub const METADATA_TOPIC: &str = "__remote_wal_log_metadata";

/// One record of the topic. Events from different brokers may be read in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A leader has stored an object of record batches in the object store.
    Add(Added),
    /// A new leader's log diverges: what earlier leaders stored from an offset on is invalid.
    DeleteRange(Ranges<Voided>),
    /// Every replica has the records below an offset, so the objects that hold only those records
    /// are no longer needed.
    Released(Ranges<Released>),
    /// An object was added to tiered storage.
    TierAdd(Ranges<Tiered>),
}

impl Event {
    /// Splits the event in two, each with half of its per-partition entries; `None` if it has fewer
    /// than two.
    pub fn halves(&self) -> Option<[Event; 2]> {
        Some(match self {
            Event::Add(added) => {
                halves(&added.slices)?.map(|slices| Event::Add(Added { slices, ..added.clone() }))
            }
            Event::DeleteRange(all) => all.halves()?.map(Event::DeleteRange),
            Event::Released(all) => all.halves()?.map(Event::Released),
            Event::TierAdd(all) => all.halves()?.map(Event::TierAdd),
        })
    }
}

fn halves<T: Clone>(all: &[T]) -> Option<[Vec<T>; 2]> {
    let (first, second) = all.split_at(all.len() / 2);
    (!first.is_empty()).then(|| [first.to_vec(), second.to_vec()])
}

/// A stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Added {
    /// The uploading broker.
    pub broker: BrokerId,
    /// The uploading broker's epoch.
    pub broker_epoch: BrokerEpoch,
    /// The index of the broker's shard (event-loop thread) that uploaded the object.
    pub shard: u8,
    /// The object's number among the uploads of its shard (a broker's event-loop thread), counted
    /// from 0 each time the shard starts.
    pub sequence: u64,
    /// The zone of the bucket; empty if brokers have no zones.
    pub zone: String,
    /// The object key.
    pub key: String,
    /// The object's size in bytes.
    pub bytes: u32,
    /// When the event was created, in Unix milliseconds.
    pub event_ms: i64,
    /// When the object's first batch was appended, in Unix milliseconds.
    pub first_append_ms: i64,
    /// The object's slices (each holds the batches of one partition), sorted by partition.
    pub slices: Vec<AddedSlice>,
}

/// Batches of one partition in a stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedSlice {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch of the leader that uploaded the object.
    pub publisher_epoch: LeaderEpoch,
    /// The offset of the slice's first record.
    pub base_offset: Offset,
    /// The offset after the slice's last record.
    pub end_offset: Offset,
    /// The slice's byte position in the object.
    pub position: u32,
    /// The slice's length in bytes.
    pub length: u32,
    /// The CRC-32C of the slice.
    pub crc32c: u32,
    /// The leader epochs of the slice's batches, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// A leader's event about several partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranges<T> {
    /// The leader.
    pub broker: BrokerId,
    /// When the event was created, in Unix milliseconds.
    pub event_ms: i64,
    /// One entry per partition.
    pub ranges: Vec<T>,
}

impl<T: Clone> Ranges<T> {
    fn halves(&self) -> Option<[Ranges<T>; 2]> {
        let &Ranges { broker, event_ms, ref ranges } = self;
        Some(halves(ranges)?.map(|ranges| Ranges { broker, event_ms, ranges }))
    }
}

/// The offsets of one partition that earlier leaders uploaded and that a new leader declares
/// invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voided {
    /// The partition.
    pub partition: TopicPartition,
    /// The new leader's epoch. Objects published under it stay valid.
    pub epoch: LeaderEpoch,
    /// The first invalid offset.
    pub from: Offset,
    /// The last offset that earlier leaders uploaded, inclusive.
    pub to: Offset,
}

/// The offsets of one partition that all replicas have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Released {
    /// The partition.
    pub partition: TopicPartition,
    /// The sender's leader epoch.
    pub epoch: LeaderEpoch,
    /// The first offset that some replica lacks.
    pub below: Offset,
}

/// An object in tiered storage, which holds batches of only one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tiered {
    /// The object key.
    pub key: String,
    /// Describes the partition's batches in the object, which start at byte 0.
    pub slice: AddedSlice,
}
