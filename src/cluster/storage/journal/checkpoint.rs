//! Encodes a journal's catalog as a checkpoint. Numbers are big-endian and take 8 bytes, and a list
//! begins with its length.
//!
//! | part | fields |
//! |---|---|
//! | checkpoint | `AKJL`, version (4 bytes), journal id, generation, incarnation, block size, shards, `stripe_brokers`, next log id, closed, end (sequence, file, position), files, logs, CRC-32C (4 bytes) |
//! | file | number, bytes of groups, a list of at most one check (bytes used, CRC-32C) |
//! | log | id, start offset, end offset of the copied batches, end offset, leader epochs (epoch, offset), the text of `producer-state`, segments (base offset, bytes, largest timestamp), extents |
//! | extent | file, base offset, end offset, bytes, number of places, position of the places in the file's index and their digest, or 0 and the places |

use bytes::{Buf, BufMut};

use super::catalog::{
    Catalog, DataFile, Extent, FileCheck, LogState, LogicalSegment, Places, Sharding,
};
use super::format::{LogId, Mark, PLACE_BYTES, Place};
use super::index::IndexPart;
use crate::cluster::storage::Contents;
use crate::cluster::storage::format::producer_state;
use crate::kafka::types::{LeaderEpoch, Offset, crc};

/// The format version. Version 1 was the ring, whose file had the checkpoint's name and magic, so a
/// release that knows only rings refuses this journal.
pub(super) const VERSION: u32 = 2;
pub(in crate::cluster::storage) const MAGIC: [u8; 4] = *b"AKJL";

/// Returns the version in the first `bytes` of a checkpoint or ring, or `None` if they lack the
/// magic.
pub(in crate::cluster::storage) fn version(bytes: &[u8]) -> Option<u32> {
    bytes.strip_prefix(&MAGIC)?.try_get_u32().ok()
}

fn put(out: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| out.put_u64(*number));
}

fn put_offsets(out: &mut Vec<u8>, offsets: &[Offset]) {
    offsets.iter().for_each(|offset| out.put_i64(offset.0));
}

pub(super) fn encode(catalog: &Catalog) -> Vec<u8> {
    let mut bytes = [MAGIC, VERSION.to_be_bytes()].concat();
    let (out, Catalog { sharding, end, .. }) = (&mut bytes, catalog);
    put(out, &[catalog.id, catalog.generation, catalog.incarnation, catalog.block_bytes as u64]);
    put(out, &[sharding.shards as u64, sharding.stripe_brokers as u64, catalog.next_log.0]);
    put(out, &[catalog.is_closed.into(), end.sequence, end.file, end.position]);
    put(out, &[catalog.files.len() as u64]);
    for (number, file) in &catalog.files {
        put(out, &[*number, file.data_bytes, file.check.is_some().into()]);
        if let Some(check) = file.check {
            put(out, &[check.used_bytes, check.crc.into()]);
        }
    }
    put(out, &[catalog.logs.len() as u64]);
    for (id, log) in &catalog.logs {
        put(out, &[id.0]);
        encode_log(log, out);
    }
    out.put_u32(crc::crc32c(out));
    bytes
}

pub(super) fn encode_log(log: &LogState, out: &mut Vec<u8>) {
    put_offsets(out, &[log.start, log.copied_end, log.end()]);
    put(out, &[log.contents.epochs.len() as u64]);
    for (epoch, start) in &log.contents.epochs {
        out.put_i64(epoch.0.into());
        out.put_i64(start.0);
    }
    let producers = producer_state::text(&log.contents.producers);
    put(out, &[producers.len() as u64]);
    out.put_slice(producers.as_bytes());
    put(out, &[log.segments.len() as u64]);
    for segment in &log.segments {
        out.put_i64(segment.base_offset.0);
        out.put_u64(segment.bytes);
        out.put_i64(segment.largest_timestamp_ms);
    }
    put(out, &[log.extents.len() as u64]);
    for Extent { file, offsets, bytes, places } in &log.extents {
        put(out, &[*file]);
        put_offsets(out, &[offsets.start, offsets.end]);
        match places {
            Places::Indexed(IndexPart { position, count, digest }) => {
                put(out, &[*bytes, (*count).into(), (*position).into(), (*digest).into()]);
            }
            Places::Held(places) => {
                put(out, &[*bytes, places.len() as u64, 0]);
                places.iter().for_each(|place| place.encode(out));
            }
        }
    }
}

/// Decodes a checkpoint. Returns `None` if it is torn or corrupt.
pub(super) fn decode(bytes: &[u8]) -> Option<Catalog> {
    let (body, crc) = bytes.split_last_chunk()?;
    if version(body)? != VERSION || crc::crc32c(body) != u32::from_be_bytes(*crc) {
        return None;
    }
    let fields = &mut Fields(&body[8..]);
    Some(Catalog {
        id: fields.number()?,
        generation: fields.number()?,
        incarnation: fields.number()?,
        block_bytes: fields.number().filter(|bytes: &usize| bytes.is_power_of_two())?,
        sharding: Sharding { shards: fields.number()?, stripe_brokers: fields.number()? },
        next_log: LogId(fields.number()?),
        is_closed: fields.number::<u64>()? != 0,
        end: Mark {
            sequence: fields.number()?,
            file: fields.number()?,
            position: fields.number()?,
        },
        files: fields.list(|fields| Some((fields.number()?, fields.file()?)))?,
        logs: fields.list(|fields| Some((LogId(fields.number()?), fields.log()?)))?,
        uncovered_bytes: 0,
    })
}

pub(super) fn decode_log(bytes: &[u8]) -> Option<LogState> {
    Fields(bytes).log()
}

struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        self.0.try_get_u64().ok()?.try_into().ok()
    }

    fn signed(&mut self) -> Option<i64> {
        self.0.try_get_i64().ok()
    }

    fn offset(&mut self) -> Option<Offset> {
        self.signed().map(Offset)
    }

    fn bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    fn list<T, C: FromIterator<T>>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<C> {
        (0..self.number::<u64>()?).map(|_| item(self)).collect()
    }

    fn file(&mut self) -> Option<DataFile> {
        let data_bytes = self.number()?;
        let mut checks: Vec<_> = self.list(|fields| {
            Some(FileCheck { used_bytes: fields.number()?, crc: fields.number()? })
        })?;
        Some(DataFile { data_bytes, check: checks.pop() })
    }

    fn log(&mut self) -> Option<LogState> {
        let (start, copied_end, log_end_offset) = (self.offset()?, self.offset()?, self.offset()?);
        let epochs = self.list(|fields| {
            Some((LeaderEpoch(fields.signed()?.try_into().ok()?), fields.offset()?))
        })?;
        let length = self.number()?;
        let producers = producer_state::parse(std::str::from_utf8(self.bytes(length)?).ok()?)?;
        Some(LogState {
            copied_end,
            contents: Contents { log_end_offset, epochs, producers },
            segments: self.list(Fields::segment)?,
            extents: self.list(Fields::extent)?,
            ..LogState::starting_at(start)
        })
    }

    fn segment(&mut self) -> Option<LogicalSegment> {
        let (base_offset, bytes) = (self.offset()?, self.number()?);
        Some(LogicalSegment { base_offset, bytes, largest_timestamp_ms: self.signed()? })
    }

    fn extent(&mut self) -> Option<Extent> {
        let (file, offsets) = (self.number()?, self.offset()?..self.offset()?);
        let (bytes, count): (u64, u32) = (self.number()?, self.number()?);
        let places = match self.number::<u32>()? {
            0 => {
                let (places, _) = self.bytes(count as usize * PLACE_BYTES)?.as_chunks();
                Places::Held(places.iter().map(Place::decode).collect())
            }
            position => Places::Indexed(IndexPart { position, count, digest: self.number()? }),
        };
        Some(Extent { file, offsets, bytes, places })
    }
}
