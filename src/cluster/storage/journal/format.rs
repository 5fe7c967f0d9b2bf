//! The format of a journal's data files. Numbers are big-endian.
//!
//! A data file is a sequence of groups, each of which is one write and is padded to the block size.
//! A full file's index follows its last group.
//!
//! | part | fields (bytes) |
//! |---|---|
//! | group | CRC-32C of the rest (4), length (4), incarnation (8), sequence (8), durable sequence at submission (8), entries |
//! | entry | kind (1), log id (8), an offset, a producer id or the payload's length (8), payload |
//! | index | for each log and each of its batches: end offset (8), position (4), length (4), checksum (4) |
//!
//! The incarnation is drawn at random for each start, so that no stale group, from a file's earlier
//! use or from after a torn group, can continue the sequence.

use bytes::{Buf, BufMut};

use crate::kafka::record;
use crate::kafka::types::{Offset, ProducerId, crc};

pub(in crate::cluster::storage) const GROUP_HEADER_BYTES: usize = 32;
pub(super) const ENTRY_HEADER_BYTES: usize = 17;
pub(super) const PLACE_BYTES: usize = 16;
/// The smallest batch, in bytes, whose own CRC is combined into the CRC of a journal write. From
/// this size on, that is cheaper than reading the batch again.
const COMBINED_BYTES_MIN: usize = 4 << 10;

/// Identifies a log within its journal. A recreated partition gets a new id, so the entries of a
/// deleted log need no tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster::storage) struct LogId(pub(super) u64);

/// A position in the journal, between two groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// The sequence number of the group that follows.
    pub(super) sequence: u64,
    /// The number of the data file that holds the previous group.
    pub(super) file: u64,
    /// The byte position in that file after the previous group and its padding.
    pub(super) position: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct GroupHeader {
    /// The group's length in bytes, including this header but not the padding.
    pub(in crate::cluster::storage) length: usize,
    pub(in crate::cluster::storage) incarnation: u64,
    pub(in crate::cluster::storage) sequence: u64,
    /// The sequence number below which all groups were durable when this one was submitted.
    pub(in crate::cluster::storage) durable_sequence: u64,
}

impl GroupHeader {
    /// Writes this header and the CRC to the front of `group`, whose entries are already in place.
    /// The batches in those entries must have valid CRCs.
    pub(in crate::cluster::storage) fn encode(&self, group: &mut [u8]) {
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
    pub(in crate::cluster::storage) fn decode(bytes: &[u8]) -> Option<GroupHeader> {
        let mut fields = bytes.get(4..GROUP_HEADER_BYTES)?;
        Some(GroupHeader {
            length: fields.get_u32() as usize,
            incarnation: fields.get_u64(),
            sequence: fields.get_u64(),
            durable_sequence: fields.get_u64(),
        })
    }

    /// Returns the encoded entries of `group`, if it is complete and its CRC matches.
    pub(in crate::cluster::storage) fn entries<'a>(&self, group: &'a [u8]) -> Option<&'a [u8]> {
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
        && let Some(Entry { change, payload, .. }) = Entry::decode(&mut rest)
    {
        if matches!(change, Change::Append { .. })
            && payload.len() >= COMBINED_BYTES_MIN
            && let Some((uncovered, batch_crc, length)) = record::split_at_crc(payload)
        {
            let end = group.len() - rest.len();
            crc = crc::append(crc, &group[covered..end - payload.len() + uncovered.len()]);
            (crc, covered) = (crc::combine(crc, batch_crc, length), end);
        }
    }
    crc::append(crc, &group[covered..])
}

/// What an entry does to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) enum Change {
    /// Appends the batch in the payload, which carries its own offsets and leader epoch.
    Append {
        begins_segment: bool,
    },
    Truncate(Offset),
    Restart(Offset),
    LogStart(Offset),
    /// Introduces a log that already has segments. The payload is the log's state.
    Adopt,
    /// See [`record::Producers::age`].
    AgeProducers,
    /// See [`record::Producers::bound_forgotten`].
    BoundProducers(ProducerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Entry<'a> {
    pub(in crate::cluster::storage) log: LogId,
    pub(in crate::cluster::storage) change: Change,
    pub(in crate::cluster::storage) payload: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Encodes the fixed-size header that precedes the entry's payload.
    pub(super) fn header(&self) -> [u8; ENTRY_HEADER_BYTES] {
        let length = self.payload.len() as i64;
        let (kind, value) = match self.change {
            Change::Append { begins_segment: false } => (1, length),
            Change::Append { begins_segment: true } => (2, length),
            Change::Adopt => (3, length),
            Change::Truncate(to) => (4, to.0),
            Change::Restart(at) => (5, at.0),
            Change::LogStart(start) => (6, start.0),
            Change::AgeProducers => (7, 0),
            Change::BoundProducers(first_unissued) => (8, first_unissued.0),
        };
        let mut header = [0; ENTRY_HEADER_BYTES];
        let mut fields = &mut header[..];
        fields.put_u8(kind);
        fields.put_u64(self.log.0);
        fields.put_i64(value);
        header
    }

    /// Takes one entry off the front of `bytes`.
    pub(super) fn decode(bytes: &mut &'a [u8]) -> Option<Entry<'a>> {
        let (mut fields, rest) = bytes.split_at_checked(ENTRY_HEADER_BYTES)?;
        let (kind, log, value) = (fields.get_u8(), LogId(fields.get_u64()), fields.get_i64());
        let (change, length) = match kind {
            1 | 2 => (Change::Append { begins_segment: kind == 2 }, value),
            3 => (Change::Adopt, value),
            4 => (Change::Truncate(Offset(value)), 0),
            5 => (Change::Restart(Offset(value)), 0),
            6 => (Change::LogStart(Offset(value)), 0),
            7 => (Change::AgeProducers, 0),
            8 => (Change::BoundProducers(ProducerId(value)), 0),
            _ => return None,
        };
        let (payload, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        *bytes = rest;
        Some(Entry { log, change, payload })
    }
}

/// The location of a batch in a data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) end_offset: Offset,
    pub(super) position: u32,
    pub(super) length: u32,
}

impl Place {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.end_offset.0);
        out.put_u32(self.position);
        out.put_u32(self.length);
    }

    pub(super) fn decode(bytes: &[u8; PLACE_BYTES]) -> Place {
        let mut fields = &bytes[..];
        let end_offset = Offset(fields.get_i64());
        Place { end_offset, position: fields.get_u32(), length: fields.get_u32() }
    }

    /// Returns the byte position after the batch.
    pub(super) fn end(&self) -> u64 {
        u64::from(self.position) + u64::from(self.length)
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
            let (batch, append) = (builder.finish(), Change::Append { begins_segment: false });
            for (change, payload) in [(Change::AgeProducers, &[][..]), (append, &batch[..])] {
                group.extend(Entry { log: LogId(1), change, payload }.header());
                group.extend(payload);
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
