//! Frames: four bytes of big-endian length, then that many bytes. Cuts them out of what arrives and
//! queues them for sending; never looks inside one.
//!
//! Hot path: no allocation once the buffers have grown, unless the application keeps frames. Both
//! buffers restart at their beginning when they are empty, so a light load stays in the CPU cache.

pub(super) mod placing;

use std::collections::VecDeque;
use std::io::IoSlice;
use std::mem::MaybeUninit;

use bytes::{Buf, BufMut, Bytes, BytesMut};

const LENGTH_BYTES: usize = 4;
/// First size of a read buffer: loopback hands over up to a segment of 64 KiB at once.
const CHUNK_BYTES_MIN: usize = 64 * 1024;
/// Largest read buffer taken on the word of a length prefix alone.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// Between frames a buffer is used on while it has this much room left: frames that are kept would
/// otherwise each hold a whole buffer in memory.
const ROOM_BYTES_MIN: usize = 4 * 1024;
/// A read buffer that reads keep filling doubles up to this size.
const CHUNK_BYTES_GROWN: usize = 512 * 1024;
/// Pieces up to this size are copied when queued, which costs less than an iovec entry each.
const COPY_BYTES_MAX: usize = 2 * 1024;
/// First and largest size of the buffer that they are copied into.
const STAGING_BYTES_MIN: usize = 2 * COPY_BYTES_MAX;
const STAGING_BYTES_MAX: usize = 2 * super::DEFERRED_BYTES_MAX;

/// Moves an empty buffer back to the start of its allocation, unless a part of that is still in use.
fn rewind(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        let _ = buffer.try_reclaim(buffer.capacity() + 1);
    }
}

/// Cuts whole frames out of a byte stream without copying them.
#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    frame_bytes_max: usize,
    /// Size of the next read buffer; follows the largest frame seen, so that a connection with
    /// large frames does not move each of them while it grows.
    chunk_bytes: usize,
    /// The last read filled a buffer that may still double.
    must_grow: bool,
}

impl FrameReader {
    /// A reader that refuses frames longer than `frame_bytes_max`.
    pub fn new(frame_bytes_max: usize) -> FrameReader {
        FrameReader {
            buffer: BytesMut::new(),
            frame_bytes_max,
            chunk_bytes: CHUNK_BYTES_MIN,
            must_grow: false,
        }
    }

    /// Room to read into, never empty: what the frame begun still lacks, but no more than 1 MiB or
    /// what arrived so far; between frames 4 KiB to 1 MiB. Its address holds until the next call of
    /// a method of this reader.
    pub fn spare(&mut self) -> &mut [MaybeUninit<u8>] {
        rewind(&mut self.buffer);
        let needed = match self.begun_frame_bytes() {
            Some(frame) => (frame - self.buffer.len()).min(CHUNK_BYTES_MAX.max(self.buffer.len())),
            None => ROOM_BYTES_MIN,
        };
        let must_grow = std::mem::take(&mut self.must_grow);
        if must_grow || self.buffer.capacity() - self.buffer.len() < needed {
            self.buffer.reserve(needed.max(self.chunk_bytes.saturating_sub(self.buffer.len())));
        }
        self.buffer.spare_capacity_mut()
    }

    /// Takes in the first `length` bytes of [`FrameReader::spare`].
    ///
    /// # Safety
    /// Those bytes must have been written since `spare` was called, with no other call between.
    pub unsafe fn received(&mut self, length: usize) {
        // SAFETY: the caller has initialised the bytes; `advance_mut` checks that they fit.
        unsafe { self.buffer.advance_mut(length) };
        if self.is_full() && length > self.chunk_bytes / 2 && self.chunk_bytes < CHUNK_BYTES_GROWN {
            self.chunk_bytes = (2 * self.chunk_bytes).min(CHUNK_BYTES_GROWN);
            self.must_grow = true;
        }
    }

    /// Whether the last read has filled all the room it had.
    pub fn is_full(&self) -> bool {
        self.buffer.len() == self.buffer.capacity()
    }

    /// Takes in a copy of `bytes`.
    pub fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = self.spare().len().min(bytes.len());
            let (now, later) = bytes.split_at(room);
            self.buffer.put_slice(now);
            bytes = later;
        }
    }

    /// The next whole frame without its length; `Ok(None)` until more bytes arrive. The error is
    /// the frame length received that is negative or above the limit; the stream is unusable then.
    pub fn next_frame(&mut self) -> Result<Option<BytesMut>, i32> {
        let Some(prefix) = self.buffer.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let length = i32::from_be_bytes(*prefix);
        let frame_bytes = usize::try_from(length).map_err(|_| length)?;
        if frame_bytes > self.frame_bytes_max {
            return Err(length);
        }
        if self.buffer.len() - LENGTH_BYTES < frame_bytes {
            return Ok(None);
        }
        self.chunk_bytes =
            self.chunk_bytes.max((frame_bytes + ROOM_BYTES_MIN).min(CHUNK_BYTES_MAX));
        self.buffer.advance(LENGTH_BYTES);
        Ok(Some(self.buffer.split_to(frame_bytes)))
    }

    /// Whether a frame has begun and not ended, once [`FrameReader::next_frame`] gave `Ok(None)`.
    pub fn is_mid_frame(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Size with prefix of the frame begun; `None` while its length is unknown or not acceptable.
    fn begun_frame_bytes(&self) -> Option<usize> {
        let prefix = self.buffer.first_chunk::<LENGTH_BYTES>()?;
        let frame_bytes = usize::try_from(i32::from_be_bytes(*prefix)).ok()?;
        let begun = frame_bytes + LENGTH_BYTES > self.buffer.len();
        (begun && frame_bytes <= self.frame_bytes_max).then_some(frame_bytes + LENGTH_BYTES)
    }
}

/// Frames on their way out of one connection.
///
/// The bytes of a queued piece do not move until [`SendQueue::advance`] has passed them or the
/// queue is cleared.
#[derive(Debug, Default)]
pub struct SendQueue {
    pieces: VecDeque<Bytes>,
    /// Copies of the latest small pieces; sent after `pieces`.
    staged: BytesMut,
    /// Size of the allocation of `staged`.
    staging_bytes: usize,
    bytes: usize,
}

impl SendQueue {
    /// An empty queue.
    pub fn new() -> SendQueue {
        SendQueue::default()
    }

    /// Queues one frame: its length, `head`, then `payload` in order.
    ///
    /// # Panics
    /// When the frame is longer than `i32::MAX` bytes.
    pub fn push_frame(&mut self, head: Bytes, payload: &[Bytes]) {
        let frame_bytes = head.len() + payload.iter().map(Bytes::len).sum::<usize>();
        let length = i32::try_from(frame_bytes).ok();
        let length = length.unwrap_or_else(|| panic!("a frame of {frame_bytes} bytes"));
        self.stage(&length.to_be_bytes());
        self.push(head);
        for piece in payload {
            match piece.len() {
                0..=COPY_BYTES_MAX => self.stage(piece),
                _ => self.push(piece.clone()),
            }
        }
    }

    /// Pieces queued; adjacent small ones are merged.
    pub fn pieces(&self) -> usize {
        self.pieces.len() + usize::from(!self.staged.is_empty())
    }

    /// Points `slices` at the queued bytes from the front on; returns how many slices are set.
    pub fn io_slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let count = self.pieces().min(slices.len());
        let pieces = self.pieces.iter().map(|piece| &piece[..]).chain([&self.staged[..]]);
        for (slice, piece) in slices[..count].iter_mut().zip(pieces) {
            *slice = IoSlice::new(piece);
        }
        count
    }

    /// Takes the first `length` bytes off the queue.
    ///
    /// # Panics
    /// When fewer are queued.
    pub fn advance(&mut self, length: usize) {
        assert!(length <= self.bytes, "{length} bytes sent, {} queued", self.bytes);
        self.bytes -= length;
        let mut rest = length;
        while let Some(front) = self.pieces.front_mut()
            && rest > 0
        {
            if rest < front.len() {
                front.advance(rest);
                return;
            }
            rest -= front.len();
            self.pieces.pop_front();
        }
        self.staged.advance(rest);
        if self.bytes == 0 {
            rewind(&mut self.staged);
        }
    }

    /// Bytes queued, length prefixes included.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Drops what is queued.
    pub fn clear(&mut self) {
        self.pieces.clear();
        self.staged.clear();
        self.bytes = 0;
    }

    /// Queues bytes that are whole frames already, or no frames.
    pub(super) fn push(&mut self, piece: Bytes) {
        if piece.len() <= COPY_BYTES_MAX {
            return self.stage(&piece);
        }
        self.seal();
        self.bytes += piece.len();
        self.pieces.push_back(piece);
    }

    /// Queues a copy of at most [`COPY_BYTES_MAX`] bytes.
    fn stage(&mut self, piece: &[u8]) {
        if self.staged.capacity() - self.staged.len() < piece.len() {
            // Growing in place would move queued bytes.
            self.seal();
            self.staging_bytes =
                (2 * self.staging_bytes).clamp(STAGING_BYTES_MIN, STAGING_BYTES_MAX);
            self.staged = BytesMut::with_capacity(self.staging_bytes);
        }
        self.staged.extend_from_slice(piece);
        self.bytes += piece.len();
    }

    /// Makes the staged bytes a piece, so that another can follow them.
    fn seal(&mut self) {
        if !self.staged.is_empty() {
            self.pieces.push_back(self.staged.split().freeze());
        }
    }
}

#[cfg(test)]
mod tests;
