//! The on-disk format of a journal file. Numbers are big-endian.
//!
//! The file begins with two header slots that are written alternately; the valid one with the
//! higher generation counts. The remainder is a ring of groups. A group is padded to the block size
//! and never wraps: one that does not fit before the ring's end goes to its start.
//!
//! | part | fields (bytes) |
//! |---|---|
//! | header | `AKJL`, version (4), generation (8), incarnation (8), first sequence (8), its position (8), ring size (8), block size (4), closed (1), CRC-32C (4) |
//! | group | CRC-32C of the rest (4), length (4), incarnation (8), sequence (8), durable sequence at submission (8), entries |
//! | entry | kind (1), topic id (16), offset (8), name length (1), batch length (4), directory name, batch |
//!
//! The incarnation is drawn at random for each start, so that stale groups, from an earlier lap or
//! from after a torn group, cannot continue the sequence.

use bytes::{Buf, BufMut};

use crate::kafka::record;
use crate::kafka::types::{Offset, TopicId, crc};

pub(super) const VERSION: u32 = 1;
const MAGIC: [u8; 4] = *b"AKJL";

/// The distance between the two header slots, in bytes. It is a multiple of every block size.
pub(super) const SLOT_BYTES: u64 = 64 << 10;
/// The byte position in the file at which the ring begins.
pub(super) const RING_START: u64 = 2 * SLOT_BYTES;
pub(super) const HEADER_BYTES: usize = 57;
pub(super) const GROUP_HEADER_BYTES: usize = 32;
const ENTRY_HEADER_BYTES: usize = 30;
/// The smallest batch, in bytes, whose own CRC is combined into the CRC of a journal write. From
/// this size on, that is cheaper than reading the batch again.
const COMBINED_BYTES_MIN: usize = 4 << 10;

/// A position in the journal, between two groups. A group is the entries of one write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Mark {
    /// The sequence number of the group that follows.
    pub(in crate::cluster::storage) sequence: u64,
    /// The total bytes written to or skipped in the ring buffer before this point, counted over all
    /// laps.
    pub(in crate::cluster::storage) position: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    /// The last checkpoint, at which replay begins.
    pub(super) checkpoint: Mark,
    pub(super) ring_bytes: u64,
    pub(super) block_bytes: usize,
    /// Whether the journal was closed, so that there is nothing to replay.
    pub(super) is_closed: bool,
}

impl Header {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32(VERSION);
        let Mark { sequence, position } = self.checkpoint;
        for number in [self.generation, self.incarnation, sequence, position, self.ring_bytes] {
            bytes.put_u64(number);
        }
        bytes.put_u32(self.block_bytes as u32);
        bytes.put_u8(u8::from(self.is_closed));
        bytes.put_u32(crc::crc32c(&bytes));
        bytes
    }

    pub(super) fn version(slot: &[u8; HEADER_BYTES]) -> Option<u32> {
        slot.strip_prefix(&MAGIC).map(|mut rest| rest.get_u32())
    }

    pub(super) fn decode(slot: &[u8; HEADER_BYTES]) -> Option<Header> {
        let (body, crc) = slot.split_last_chunk()?;
        if Header::version(slot)? != VERSION || crc::crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let mut fields = &body[8..];
        let header = Header {
            generation: fields.get_u64(),
            incarnation: fields.get_u64(),
            checkpoint: Mark { sequence: fields.get_u64(), position: fields.get_u64() },
            ring_bytes: fields.get_u64(),
            block_bytes: fields.get_u32() as usize,
            is_closed: fields.get_u8() != 0,
        };
        (header.ring_bytes > 0 && header.block_bytes.is_power_of_two()).then_some(header)
    }

    /// Converts a [`Mark::position`] to a byte position in the file.
    pub(super) fn file_position(&self, position: u64) -> u64 {
        RING_START + position % self.ring_bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupHeader {
    /// The group's length in bytes, including this header but not the padding.
    pub(super) length: usize,
    pub(super) incarnation: u64,
    pub(super) sequence: u64,
    /// The sequence number below which all groups were durable when this one was submitted.
    pub(super) durable_sequence: u64,
}

impl GroupHeader {
    /// Writes this header and the CRC to the front of `group`, whose entries are already in place.
    /// The batches in those entries must have valid CRCs.
    pub(super) fn encode(&self, group: &mut [u8]) {
        let mut fields = &mut group[4..];
        fields.put_u32(self.length as u32);
        for number in [self.incarnation, self.sequence, self.durable_sequence] {
            fields.put_u64(number);
        }
        let crc = group_crc(&group[..self.length]);
        debug_assert_eq!(crc, crc::crc32c(&group[4..self.length]), "a batch has a wrong CRC");
        group[..4].copy_from_slice(&crc.to_be_bytes());
    }

    /// Parses the header at the front of `bytes` without validating it; [`GroupHeader::entries`]
    /// checks the CRC.
    pub(super) fn decode(bytes: &[u8]) -> Option<GroupHeader> {
        let mut fields = bytes.get(4..GROUP_HEADER_BYTES)?;
        Some(GroupHeader {
            length: fields.get_u32() as usize,
            incarnation: fields.get_u64(),
            sequence: fields.get_u64(),
            durable_sequence: fields.get_u64(),
        })
    }

    /// Returns the encoded entries of `group`, if it is complete and its CRC matches.
    pub(super) fn entries<'a>(&self, group: &'a [u8]) -> Option<&'a [u8]> {
        let (crc, rest) = group.get(..self.length)?.split_first_chunk()?;
        let is_whole = crc::crc32c(rest) == u32::from_be_bytes(*crc);
        group.get(GROUP_HEADER_BYTES..self.length).filter(|_| is_whole)
    }
}

/// Returns the CRC-32C of `group` from its fifth byte on, without reading the records of large
/// batches.
fn group_crc(group: &[u8]) -> u32 {
    // `crc` is the checksum of the bytes before index `covered`.
    let (mut crc, mut covered) = (0, 4);
    let mut rest = &group[GROUP_HEADER_BYTES..];
    while rest.len() >= COMBINED_BYTES_MIN
        && let Some(Entry { batch, .. }) = Entry::decode(&mut rest)
    {
        if batch.len() >= COMBINED_BYTES_MIN
            && let Some((uncovered, batch_crc, length)) = record::split_at_crc(batch)
        {
            let end = group.len() - rest.len();
            crc = crc::append(crc, &group[covered..end - batch.len() + uncovered.len()]);
            (crc, covered) = (crc::combine(crc, batch_crc, length), end);
        }
    }
    crc::append(crc, &group[covered..])
}

/// What an entry does to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) enum Change {
    /// Appends the entry's batch, which carries its own offsets and leader epoch.
    Append,
    Truncate(Offset),
    Restart(Offset),
    LogStart(Offset),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Entry<'a> {
    pub(in crate::cluster::storage) topic_id: TopicId,
    /// The name of the log's directory. Like any file name, it has at most 255 bytes.
    pub(in crate::cluster::storage) name: &'a str,
    pub(in crate::cluster::storage) change: Change,
    /// The record batch, which is empty unless the change is an append.
    pub(in crate::cluster::storage) batch: &'a [u8],
}

impl<'a> Entry<'a> {
    pub(super) fn encoded_bytes(&self) -> usize {
        ENTRY_HEADER_BYTES + self.name.len() + self.batch.len()
    }

    /// Encodes the fixed-size header that precedes the entry's name and batch.
    pub(super) fn header(&self) -> [u8; ENTRY_HEADER_BYTES] {
        debug_assert_eq!(self.change == Change::Append, !self.batch.is_empty());
        let (kind, offset) = match self.change {
            Change::Append => (1, Offset::ZERO),
            Change::Truncate(to) => (2, to),
            Change::Restart(at) => (3, at),
            Change::LogStart(start) => (4, start),
            Change::Delete => (5, Offset::ZERO),
        };
        let mut header = [0; ENTRY_HEADER_BYTES];
        let mut fields = &mut header[..];
        fields.put_u8(kind);
        fields.put_slice(&self.topic_id.0);
        fields.put_i64(offset.0);
        fields.put_u8(self.name.len() as u8);
        fields.put_u32(self.batch.len() as u32);
        header
    }

    /// Takes one entry off the front of `bytes`.
    pub(super) fn decode(bytes: &mut &'a [u8]) -> Option<Entry<'a>> {
        let (mut fields, rest) = bytes.split_at_checked(ENTRY_HEADER_BYTES)?;
        let kind = fields.get_u8();
        let topic_id = TopicId(fields.get_u128().to_be_bytes());
        let offset = Offset(fields.get_i64());
        let (name, rest) = rest.split_at_checked(fields.get_u8().into())?;
        let (batch, rest) = rest.split_at_checked(fields.get_u32() as usize)?;
        let change = match kind {
            1 => Change::Append,
            2 => Change::Truncate(offset),
            3 => Change::Restart(offset),
            4 => Change::LogStart(offset),
            5 => Change::Delete,
            _ => return None,
        };
        let name = std::str::from_utf8(name).ok()?;
        if name.contains('/') || !name.ends_with(|last: char| last.is_ascii_digit()) {
            return None;
        }
        *bytes = rest;
        Some(Entry { topic_id, name, change, batch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::record::BatchBuilder;

    fn group(value_bytes: &[usize]) -> Vec<u8> {
        let (mut group, mut builder) = (vec![7; GROUP_HEADER_BYTES], BatchBuilder::default());
        for &length in value_bytes {
            builder.start(0);
            builder.push(0, None, &vec![length as u8; length]);
            let batch = builder.finish();
            for (change, batch) in [(Change::Delete, &[][..]), (Change::Append, &batch[..])] {
                let entry = Entry { topic_id: TopicId([1; 16]), name: "t-0", change, batch };
                group.extend([&entry.header()[..], entry.name.as_bytes(), batch].concat());
            }
        }
        group
    }

    #[test]
    fn a_combined_crc_is_that_of_the_bytes() {
        let cases: [&[usize]; 5] =
            [&[], &[10], &[5000], &[1, 70_000, 4100, 9, 9000, 3], &[1000; 20]];
        for value_bytes in cases {
            let group = group(value_bytes);
            assert_eq!(group_crc(&group), crc::crc32c(&group[4..]), "{value_bytes:?}");
        }
    }

    #[test]
    fn the_records_of_a_large_batch_are_not_read_again() {
        let mut group = group(&[COMBINED_BYTES_MIN]);
        let before = group_crc(&group);
        group[1000] ^= 1;
        assert_eq!(group_crc(&group), before);
    }
}
