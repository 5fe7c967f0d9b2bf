//! The format of a WAL object (spec/remote-wal.md 2): a head (header) that indexes the slices, then
//! the slices. A slice is consecutive batches of one partition. Integers are big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition, crc,
};

pub(super) const MAGIC: &[u8; 4] = b"AKW1";
pub(super) const VERSION: u16 = 1;
/// The size in bytes of the fixed part of an object's header, up to and including the slice count.
const FIXED_BYTES: usize = 40;
const SLICE_BYTES: usize = 52;
const CRC_BYTES: usize = 4;

/// The broker and shard (event-loop thread) that wrote a WAL object, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The broker that wrote the object.
    pub broker: BrokerId,
    /// The broker's epoch.
    pub broker_epoch: BrokerEpoch,
    /// The index of the broker's shard that wrote the object.
    pub shard: u8,
    /// The object's sequence number, which starts at 0 in each broker epoch.
    pub sequence: u64,
    /// The creation time, in milliseconds since the Unix epoch.
    pub created_ms: i64,
}

impl Origin {
    /// Returns the object's key. A two-digit hash spreads the writers over the store's key
    /// prefixes, and the broker epoch keeps keys unique across restarts.
    pub fn key(&self, cluster: &str) -> String {
        format!("{}/{}", root(cluster), self.within_root())
    }

    fn within_root(&self) -> String {
        let Origin { broker, broker_epoch, shard, sequence, .. } = self;
        let mut life = BytesMut::new();
        life.put_i32(broker.0);
        life.put_i64(broker_epoch.0);
        life.put_u16((*shard).into());
        let spread = crc::crc32c(&life) % 256;
        format!("{spread:02x}/{broker}/{broker_epoch}/{shard}/{sequence:020}")
    }
}

/// Returns the key prefix of a cluster's WAL objects.
pub(super) fn root(cluster: &str) -> String {
    format!("ackmark/wal/{cluster}")
}

/// One incarnation of a broker, from its registration until it stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Life {
    /// The id of the broker's cluster.
    pub cluster: String,
    /// The broker's id.
    pub broker: BrokerId,
    /// The broker epoch, which is higher than those of earlier incarnations.
    pub broker_epoch: BrokerEpoch,
}

impl Life {
    /// Returns whether `key`, an object's key or a folder, belongs to an earlier epoch of this
    /// broker.
    pub fn succeeds(&self, key: &str) -> bool {
        let within = key.strip_prefix(&root(&self.cluster)).unwrap_or_default();
        let [_, _, broker, epoch] = within.split('/').take(4).collect::<Vec<_>>()[..] else {
            return false;
        };
        let is_earlier = |epoch: i64| epoch < self.broker_epoch.0;
        broker == self.broker.to_string() && epoch.parse().is_ok_and(is_earlier)
    }
}

/// Consecutive batches of one partition, to be stored in a WAL object.
#[derive(Clone, Debug)]
pub struct Slice {
    /// The partition that the batches belong to.
    pub partition: TopicPartition,
    /// The leader epoch of the broker that published the batches.
    pub publisher_epoch: LeaderEpoch,
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end_offset: Offset,
    /// The record batches, each complete.
    pub batches: Vec<Bytes>,
}

/// The byte range and checksum of a slice (one partition's batches) in its WAL object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The byte offset from the start of the object.
    pub position: u32,
    /// The length in bytes.
    pub length: u32,
    /// The checksum of the slice.
    pub crc32c: u32,
}

impl Extent {
    /// Returns the total length and the checksum of `pieces`, as the extent of one slice that
    /// begins at byte 0.
    pub fn of_all(pieces: &[Bytes]) -> Extent {
        let length = pieces.iter().map(Bytes::len).sum::<usize>() as u32;
        let crc32c = pieces.iter().fold(0, |crc, piece| crc::append(crc, piece));
        Extent { position: 0, length, crc32c }
    }

    /// Extracts and verifies the slice from `part`, which begins at byte `start` of the object.
    ///
    /// # Errors
    /// [`Damage::Slice`] if the slice is incomplete or its checksum is wrong.
    pub fn cut(&self, part: &Bytes, start: u64) -> Result<Bytes, Damage> {
        let from = u64::from(self.position).checked_sub(start).ok_or(Damage::Slice)? as usize;
        let until = from.saturating_add(self.length as usize);
        let slice = (until <= part.len()).then(|| part.slice(from..until));
        slice.filter(|slice| crc::crc32c(slice) == self.crc32c).ok_or(Damage::Slice)
    }
}

/// The decoded header of a WAL object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The broker and shard that wrote the object.
    pub origin: Origin,
    /// The object's slices, in order.
    pub slices: Vec<Listed>,
}

/// The entry in a WAL object's header for one slice: consecutive batches of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The partition that the batches belong to.
    pub partition: TopicPartition,
    /// The leader epoch of the broker that published the batches.
    pub publisher_epoch: LeaderEpoch,
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end_offset: Offset,
    /// The position of the slice's batches in the object.
    pub place: Extent,
}

/// The kind of corruption found in an object that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The object's header is corrupt, so no part of the object can be trusted.
    #[error("its head is damaged")]
    Head,
    /// The object's header is intact, but belongs to an object with another key.
    #[error("it is another object")]
    Name,
    /// The batches of one partition (a slice) are damaged; the object's other slices may be intact.
    #[error("a slice is damaged")]
    Slice,
}

impl Head {
    /// Reads the head of the object `key`, which `object` begins with.
    ///
    /// # Errors
    /// [`Damage::Head`] or [`Damage::Name`].
    pub fn read(key: &str, object: &[u8]) -> Result<Head, Damage> {
        let head = Head::checked(object).ok_or(Damage::Head)?;
        let is_named = key.ends_with(&head.origin.within_root());
        is_named.then_some(head).ok_or(Damage::Name)
    }

    fn checked(object: &[u8]) -> Option<Head> {
        let mut count = object.get(FIXED_BYTES - size_of::<u32>()..FIXED_BYTES)?;
        let head_bytes = FIXED_BYTES + count.get_u32() as usize * SLICE_BYTES;
        let (mut head, mut behind) = object.split_at_checked(head_bytes)?;
        // The split checked the head's length, so the reads below cannot overrun it.
        let is_whole = behind.try_get_u32() == Ok(crc::crc32c(head));
        if !is_whole || !head.starts_with(MAGIC) {
            return None;
        }
        head.advance(MAGIC.len());
        if head.get_u16() != VERSION {
            return None;
        }
        let origin = Origin {
            broker: BrokerId(head.get_i32()),
            broker_epoch: BrokerEpoch(head.get_i64()),
            shard: head.get_u16().try_into().ok()?,
            sequence: head.get_u64(),
            created_ms: head.get_i64(),
        };
        let slices = (0..head.get_u32()).map(|_| Listed::read(&mut head)).collect();
        Some(Head { origin, slices })
    }
}

impl Listed {
    fn read(head: &mut &[u8]) -> Listed {
        let mut topic = TopicId::ZERO;
        head.copy_to_slice(&mut topic.0);
        Listed {
            partition: TopicPartition { topic, partition: PartitionId(head.get_i32()) },
            publisher_epoch: LeaderEpoch(head.get_i32()),
            base_offset: Offset(head.get_i64()),
            end_offset: Offset(head.get_i64().saturating_add(1)),
            place: Extent {
                position: head.get_u32(),
                length: head.get_u32(),
                crc32c: head.get_u32(),
            },
        }
    }
}

/// Encodes a WAL object. Returns its pieces, the header first, and the byte range and checksum of
/// each of `slices`.
pub fn lay_out(origin: &Origin, slices: &[Slice]) -> (Vec<Bytes>, Vec<Extent>) {
    let head_bytes = FIXED_BYTES + slices.len() * SLICE_BYTES + CRC_BYTES;
    let mut head = BytesMut::with_capacity(head_bytes);
    head.put_slice(MAGIC);
    head.put_u16(VERSION);
    head.put_i32(origin.broker.0);
    head.put_i64(origin.broker_epoch.0);
    head.put_u16(origin.shard.into());
    head.put_u64(origin.sequence);
    head.put_i64(origin.created_ms);
    head.put_u32(slices.len() as u32);
    let mut position = head_bytes as u32;
    let mut places = Vec::with_capacity(slices.len());
    for slice in slices {
        let Extent { length, crc32c, .. } = Extent::of_all(&slice.batches);
        places.push(Extent { position, length, crc32c });
        head.put_slice(&slice.partition.topic.0);
        head.put_i32(slice.partition.partition.0);
        head.put_i32(slice.publisher_epoch.0);
        head.put_i64(slice.base_offset.0);
        head.put_i64(slice.end_offset.0 - 1);
        head.put_u32(position);
        head.put_u32(length);
        head.put_u32(crc32c);
        position += length;
    }
    head.put_u32(crc::crc32c(&head));
    let batches = slices.iter().flat_map(|slice| slice.batches.iter().cloned());
    (std::iter::once(head.freeze()).chain(batches).collect(), places)
}

#[cfg(test)]
mod tests;
