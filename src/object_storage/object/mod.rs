//! What an object looks like (spec/remote-wal.md 2): a head that says which slice lies where, then the
//! slices. Big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition, crc,
};

pub(super) const MAGIC: &[u8; 4] = b"AKW1";
pub(super) const VERSION: u16 = 1;
/// Up to and with the slice count.
const FIXED_BYTES: usize = 40;
const SLICE_BYTES: usize = 52;
const CRC_BYTES: usize = 4;

/// Who made an object, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The broker.
    pub broker: BrokerId,
    /// Its life.
    pub broker_epoch: BrokerEpoch,
    /// Its shard.
    pub shard: u8,
    /// From 0 in each life.
    pub sequence: u64,
    /// Milliseconds of the Unix epoch.
    pub created_ms: i64,
}

impl Origin {
    /// The object's name: two hex digits spread the load, and no two lives share a key.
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

/// What the names of a cluster's objects begin with.
pub(super) fn root(cluster: &str) -> String {
    format!("ackmark/wal/{cluster}")
}

/// A broker from its registration to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Life {
    /// Its cluster.
    pub cluster: String,
    /// The broker.
    pub broker: BrokerId,
    /// Larger than those of its earlier lives.
    pub broker_epoch: BrokerEpoch,
}

impl Life {
    /// Whether an object of this name, or the objects in a folder of this name, are of an earlier life of
    /// the same broker.
    pub fn succeeds(&self, key: &str) -> bool {
        let within = key.strip_prefix(&root(&self.cluster)).unwrap_or_default();
        let [_, _, broker, epoch] = within.split('/').take(4).collect::<Vec<_>>()[..] else {
            return false;
        };
        let is_earlier = |epoch: i64| epoch < self.broker_epoch.0;
        broker == self.broker.to_string() && epoch.parse().is_ok_and(is_earlier)
    }
}

/// Batches of one partition.
#[derive(Clone, Debug)]
pub struct Slice {
    /// Whose.
    pub partition: TopicPartition,
    /// The epoch under which the publisher led.
    pub publisher_epoch: LeaderEpoch,
    /// First offset.
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    /// Whole batches.
    pub batches: Vec<Bytes>,
}

#[doc(hidden)]
pub use self::Extent as Place;

/// The byte range of a slice in its object, with its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// From the object's start.
    pub position: u32,
    /// Of its bytes.
    pub length: u32,
    /// Of its bytes.
    pub crc32c: u32,
}

impl Extent {
    /// Of an object that is one slice, in these pieces.
    pub fn of_all(pieces: &[Bytes]) -> Extent {
        let length = pieces.iter().map(Bytes::len).sum::<usize>() as u32;
        let crc32c = pieces.iter().fold(0, |crc, piece| crc::append(crc, piece));
        Extent { position: 0, length, crc32c }
    }

    /// The slice, out of what there is of the object from its byte `start` on.
    ///
    /// # Errors
    /// [`Damage::Slice`]: it is cut off, or other bytes are there.
    pub fn cut(&self, part: &Bytes, start: u64) -> Result<Bytes, Damage> {
        let from = u64::from(self.position).checked_sub(start).ok_or(Damage::Slice)? as usize;
        let until = from.saturating_add(self.length as usize);
        let slice = (until <= part.len()).then(|| part.slice(from..until));
        slice.filter(|slice| crc::crc32c(slice) == self.crc32c).ok_or(Damage::Slice)
    }
}

/// What an object's head says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// Who made it.
    pub origin: Origin,
    /// Its slices, in order.
    pub slices: Vec<Listed>,
}

/// What a head says of a slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Whose.
    pub partition: TopicPartition,
    /// The epoch under which the publisher led.
    pub publisher_epoch: LeaderEpoch,
    /// First offset.
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    /// Where its batches are.
    pub place: Extent,
}

/// How an object differs from what was stored under its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// Nothing of the object can be trusted.
    #[error("its head is damaged")]
    Head,
    /// It is whole, but another.
    #[error("it is another object")]
    Name,
    /// The others may be well.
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
        // From here on it has what it says it has, in the lengths that it says.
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

/// The object in pieces, the head first, and where each slice lies.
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
