//! The on-disk format of a ring, which is version 1 of a journal. Numbers are big-endian.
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

use crate::cluster::storage::journal::checkpoint::{MAGIC, version};
use crate::kafka::types::{Offset, TopicId, crc};

pub(super) const VERSION: u32 = 1;

/// The distance between the two header slots, in bytes. It is a multiple of every block size.
pub(super) const SLOT_BYTES: u64 = 64 << 10;
/// The byte position in the file at which the ring begins.
const RING_START: u64 = 2 * SLOT_BYTES;
pub(super) const HEADER_BYTES: usize = 57;
const ENTRY_HEADER_BYTES: usize = 30;

/// A position in the journal, between two groups. A group is the entries of one write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// The sequence number of the group that follows.
    pub(super) sequence: u64,
    /// The total bytes written to or skipped in the ring buffer before this point, counted over all
    /// laps.
    pub(super) position: u64,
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

    pub(super) fn decode(slot: &[u8; HEADER_BYTES]) -> Option<Header> {
        let (body, crc) = slot.split_last_chunk()?;
        if version(slot)? != VERSION || crc::crc32c(body) != u32::from_be_bytes(*crc) {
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

/// What an entry does to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Appends the entry's batch, which carries its own offsets and leader epoch.
    Append,
    Truncate(Offset),
    Restart(Offset),
    LogStart(Offset),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) topic_id: TopicId,
    /// The name of the log's directory. Like any file name, it has at most 255 bytes.
    pub(super) name: &'a str,
    pub(super) change: Change,
    /// The record batch, which is empty unless the change is an append.
    pub(super) batch: &'a [u8],
}

impl<'a> Entry<'a> {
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
