//! One piece of a log's recent end: memory that mirrors a range of a segment, and the batches in it.

use std::ops::Range;

use bytes::Bytes;

use super::spliced::Spliced;
use crate::cluster::storage::format::trailer::{self, Digest, Key, TRAILER_BYTES};
use crate::kafka::record::HEADER_BYTES;
use crate::kafka::types::Offset;

/// Borrowed bytes count one part in this many more. Derived: the frame of a batch of 64 KiB takes
/// up to four pages besides the fourteen or more that are borrowed.
const FRAME_OVERHEAD_PARTS: usize = 4;

/// How a read from memory gives its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Runs {
    /// Each piece holds whole batches, which may take a copy.
    Whole,
    /// A piece may end within a batch.
    Split,
}

/// One batch in a chunk.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Batch {
    pub(in crate::cluster::storage) base_offset: Offset,
    pub(in crate::cluster::storage) end_offset: Offset,
    /// First byte in the chunk.
    pub(in crate::cluster::storage) start: u32,
    pub(in crate::cluster::storage) length: u32,
}

impl Batch {
    pub(in crate::cluster::storage) fn end(&self) -> usize {
        self.start as usize + self.length as usize
    }
}

/// See the module.
#[derive(Debug)]
pub(in crate::cluster::storage) struct TailChunk {
    pub(in crate::cluster::storage) memory: Spliced,
    /// Where the batches begin that have no trailer or padding yet.
    pub(in crate::cluster::storage) group_start: usize,
    /// Base offset of the segment the bytes belong to.
    pub(in crate::cluster::storage) segment: Offset,
    /// Where the chunk's first byte goes in that segment.
    pub(in crate::cluster::storage) file_position: u64,
    /// Offset of the first batch, there or to come.
    pub(in crate::cluster::storage) base_offset: Offset,
    pub(in crate::cluster::storage) batches: Vec<Batch>,
}

impl TailChunk {
    pub(in crate::cluster::storage) fn new(memory: Spliced) -> TailChunk {
        TailChunk {
            memory,
            group_start: 0,
            segment: Offset::ZERO,
            file_position: 0,
            base_offset: Offset::ZERO,
            batches: Vec::new(),
        }
    }

    pub(in crate::cluster::storage) fn end_offset(&self) -> Offset {
        self.batches.last().map_or(self.base_offset, |batch| batch.end_offset)
    }

    pub(in crate::cluster::storage) fn batches_end(&self) -> usize {
        self.batches.last().map_or(0, Batch::end)
    }

    pub(in crate::cluster::storage) fn ends_with_batch(&self) -> bool {
        self.batches.last().is_some_and(|batch| batch.end() == self.memory.filled())
    }

    /// Ends the batches since the last call, if any, with trailer and padding; gives the end.
    pub(in crate::cluster::storage) fn end_group(
        &mut self,
        key: Option<Key>,
        block_bytes: usize,
    ) -> usize {
        let start = self.group_start;
        if let Some(key) = key.filter(|_| start < self.memory.filled()) {
            let mut digest = Digest::new(key);
            for batch in &self.batches[self.batches.len() - self.batches_after(start).count()..] {
                let header = batch.start as usize;
                digest.add(self.memory.bytes(header..header + HEADER_BYTES));
            }
            // Chunks of a log with trailers begin at block boundaries.
            let trailer_end = trailer::end_after(self.memory.filled() as u64) as usize;
            self.memory.pad_to(trailer_end - TRAILER_BYTES);
            self.memory.append(&digest.trailer(), |_| ());
        }
        let end = self.memory.filled().next_multiple_of(block_bytes);
        self.memory.pad_to(end);
        self.group_start = end;
        end
    }

    /// The batches from the one with offset `from` on. Searches from the end, which most readers
    /// want and which is in the CPU cache.
    pub(in crate::cluster::storage) fn batches_from(&self, from: Offset) -> &[Batch] {
        let (batches, mut newest) = (&self.batches[..], 1);
        while newest < batches.len() && batches[batches.len() - newest].base_offset > from {
            newest *= 2;
        }
        let newest = &batches[batches.len().saturating_sub(newest)..];
        &newest[newest.partition_point(|batch| batch.end_offset <= from)..]
    }

    /// The batches that end after `byte`, newest first.
    pub(in crate::cluster::storage) fn batches_after(
        &self,
        byte: usize,
    ) -> impl Iterator<Item = &Batch> {
        self.batches.iter().rev().take_while(move |batch| batch.end() > byte)
    }

    pub(in crate::cluster::storage) fn payload_bytes_after(&self, byte: usize) -> usize {
        self.batches_after(byte).map(|batch| batch.length as usize).sum()
    }

    /// Memory is there from the first byte on.
    pub(in crate::cluster::storage) fn held_bytes(&self) -> usize {
        let borrowed = self.memory.borrowed_bytes();
        let frames = borrowed + borrowed / FRAME_OVERHEAD_PARTS;
        if self.memory.filled() > 0 { self.memory.capacity() + frames } else { 0 }
    }

    /// Pushes the bytes of a run of batches, if there are any, and ends the run.
    pub(in crate::cluster::storage) fn push_run(
        &self,
        run: &mut Range<usize>,
        runs: Runs,
        out: &mut Vec<Bytes>,
    ) {
        if run.start < run.end {
            match runs {
                Runs::Whole => out.push(self.memory.joined(run.clone())),
                Runs::Split => self.memory.pieces(run.clone(), |piece| out.push(piece)),
            }
        }
        *run = 0..0;
    }
}

/// One commit group: a contiguous range of one chunk, ready to be written.
#[derive(Debug)]
pub(in crate::cluster::storage) struct GroupBytes {
    /// Base offset of the segment it belongs to.
    pub(in crate::cluster::storage) segment: Offset,
    /// Where it goes in the segment.
    pub(in crate::cluster::storage) position: u64,
    /// The batches and any trailer and padding.
    pub(in crate::cluster::storage) data: Bytes,
    /// What follows `data` if the group is in pieces.
    pub(in crate::cluster::storage) more: Vec<Bytes>,
    /// Bytes of all pieces.
    pub(in crate::cluster::storage) length: usize,
    /// Bytes of batches in them.
    pub(in crate::cluster::storage) payload_bytes: usize,
    pub(in crate::cluster::storage) records: u64,
    /// Offset after the group's last batch.
    pub(in crate::cluster::storage) end_offset: Offset,
}

/// A point of a log: an offset and where its batch starts on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct LogPosition {
    /// Base offset of the segment.
    pub(in crate::cluster::storage) segment: Offset,
    /// Byte in the segment.
    pub(in crate::cluster::storage) position: u64,
    /// Base offset of the batch there, or the log end offset.
    pub(in crate::cluster::storage) offset: Offset,
}
