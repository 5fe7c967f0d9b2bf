//! A chunk's bytes, with the middles of large batches left where they were received.
//!
//! Only the two ends of such a batch are copied: the leader stamps the first, and the last shares
//! its block with what follows. The middle is borrowed in whole blocks, so every piece suits
//! O_DIRECT. Positions here count borrowed bytes as if they had been copied.

use std::ops::Range;

use bytes::Bytes;

use super::aligned::Chunk;
use crate::record::HEADER_BYTES;

#[derive(Debug)]
struct Borrowed {
    start: usize,
    bytes: Bytes,
    /// The length of this piece and all earlier ones.
    total_bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Spliced {
    own: Chunk,
    borrowed: Vec<Borrowed>,
}

impl Spliced {
    pub(crate) fn new(own: Chunk) -> Spliced {
        Spliced { own, borrowed: Vec::new() }
    }

    /// The size of its own memory.
    pub(crate) fn capacity(&self) -> usize {
        self.own.capacity()
    }

    /// Bytes that can still be copied in.
    pub(crate) fn room(&self) -> usize {
        self.own.capacity() - self.own.filled()
    }

    pub(crate) fn borrowed_bytes(&self) -> usize {
        self.borrowed.last().map_or(0, |piece| piece.total_bytes)
    }

    pub(crate) fn filled(&self) -> usize {
        self.own.filled() + self.borrowed_bytes()
    }

    /// See [`Chunk::append`].
    pub(crate) fn append(&mut self, bytes: &[u8], edit: impl FnOnce(&mut [u8])) {
        self.own.append(bytes, edit);
    }

    /// Appends `batch`, and copies a header's length and less than a block more at each of its
    /// ends. `edit` may change the header.
    pub(crate) fn splice(
        &mut self,
        batch: &Bytes,
        block_bytes: usize,
        edit: impl FnOnce(&mut [u8]),
    ) {
        let at = self.filled();
        let start = (at + HEADER_BYTES).next_multiple_of(block_bytes);
        let end = (at + batch.len() - HEADER_BYTES) / block_bytes * block_bytes;
        if end <= start {
            return self.append(batch, edit);
        }
        let total_bytes = self.borrowed_bytes() + end - start;
        self.own.append(&batch[..start - at], edit);
        self.borrowed.push(Borrowed {
            start,
            bytes: batch.slice(start - at..end - at),
            total_bytes,
        });
        self.own.append(&batch[end - at..], |_| ());
    }

    /// See [`Chunk::pad_to`].
    pub(crate) fn pad_to(&mut self, end: usize) {
        self.own.pad_to(end - self.borrowed_bytes());
    }

    /// See [`Chunk::recycle`].
    pub(crate) fn recycle(&mut self) -> bool {
        self.borrowed.is_empty() && self.own.recycle()
    }

    /// The borrowed pieces within `range`, and the length of those before it. Neither end of
    /// `range` is inside a piece.
    fn borrowed_in(&self, range: &Range<usize>) -> (&[Borrowed], usize) {
        let [first, end] = [range.start, range.end]
            .map(|at| self.borrowed.partition_point(|piece| piece.start < at));
        (
            &self.borrowed[first..end],
            self.borrowed[..first].last().map_or(0, |piece| piece.total_bytes),
        )
    }

    /// The bytes in `range`.
    ///
    /// # Panics
    /// If some of them are borrowed.
    pub(crate) fn copied(&self, range: Range<usize>) -> &[u8] {
        let (within, before) = self.borrowed_in(&range);
        assert!(within.is_empty(), "{range:?} is in pieces");
        self.own.bytes(range.start - before..range.end - before)
    }

    /// Passes the pieces of a range of whole batches to `take`, in order and without a copy.
    pub(crate) fn pieces(&self, range: Range<usize>, mut take: impl FnMut(Bytes)) {
        let (within, mut before) = self.borrowed_in(&range);
        let mut from = range.start - before;
        for piece in within {
            take(self.own.view(from..piece.start - before));
            take(piece.bytes.clone());
            (from, before) = (piece.start - before, piece.total_bytes);
        }
        take(self.own.view(from..range.end - before));
    }

    /// A range of whole batches in one piece, which is a copy if some of it is borrowed.
    pub(crate) fn joined(&self, range: Range<usize>) -> Bytes {
        if let ([], before) = self.borrowed_in(&range) {
            return self.own.view(range.start - before..range.end - before);
        }
        let mut joined = Vec::with_capacity(range.len());
        self.pieces(range, |piece| joined.extend_from_slice(&piece));
        joined.into()
    }
}
