//! Splits a received byte stream into frames, and queues frames for sending. A frame is a four-byte
//! big-endian length followed by that many bytes; this module never looks at its contents.
//!
//! This is on the hot path: nothing is allocated once the buffers have grown, unless the
//! application keeps frames. Both buffers restart at their beginning when they are empty, so a
//! light load stays in the CPU cache.

pub(super) mod placing;

use std::collections::VecDeque;
use std::io::IoSlice;
use std::mem::MaybeUninit;

use bytes::{Buf, BufMut, Bytes, BytesMut};

const LENGTH_BYTES: usize = 4;
/// The initial size in bytes of a read buffer. Loopback delivers segments of up to 64 KiB at once.
const CHUNK_BYTES_MIN: usize = 64 * 1024;
/// The most bytes that are allocated for a frame merely because its length prefix says so. Beyond
/// this, the buffer grows only as data arrives.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// The least free space, in bytes, with which a read buffer is still used for the next frame.
/// Without this reuse, each frame that the app keeps would pin a whole buffer in memory.
const ROOM_BYTES_MIN: usize = 4 * 1024;
/// The size in bytes up to which a read buffer doubles when reads keep filling it.
const CHUNK_BYTES_GROWN: usize = 512 * 1024;
/// The size in bytes up to which a piece of an outgoing frame is copied into a shared buffer when
/// it is queued. For small pieces, a copy costs less than an iovec entry.
const COPY_BYTES_MAX: usize = 2 * 1024;
/// The initial size in bytes of the buffer into which small pieces of outgoing frames are copied.
/// The buffer doubles in size up to `STAGING_BYTES_MAX`.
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
    /// The size in bytes of the next read buffer. It grows with the largest frame seen, so that
    /// large frames are not copied repeatedly while their buffer grows.
    chunk_bytes: usize,
    /// Whether the last read filled a buffer that may still double, so the next read needs a larger
    /// one.
    must_grow: bool,
}

impl FrameReader {
    /// Creates a reader that refuses frames longer than `frame_bytes_max` bytes.
    pub fn new(frame_bytes_max: usize) -> FrameReader {
        FrameReader {
            buffer: BytesMut::new(),
            frame_bytes_max,
            chunk_bytes: CHUNK_BYTES_MIN,
            must_grow: false,
        }
    }

    /// Returns the buffer space to read into, which is never empty. Its address stays valid until
    /// the next call of any method of this reader.
    ///
    /// Within a frame, the space covers at least the frame's missing bytes, capped at 1 MiB or at
    /// what has arrived so far, whichever is more. Between frames it is 4 KiB to 1 MiB.
    pub fn spare(&mut self) -> &mut [MaybeUninit<u8>] {
        rewind(&mut self.buffer);
        let needed = match self.begun_frame_bytes() {
            Some(frame) => (frame - self.buffer.len()).min(CHUNK_BYTES_MAX.max(self.buffer.len())),
            None => ROOM_BYTES_MIN,
        };
        debug_assert!(needed > 0, "a read into no space would look like the end of the stream");
        let must_grow = std::mem::take(&mut self.must_grow);
        if must_grow || self.buffer.capacity() - self.buffer.len() < needed {
            self.buffer.reserve(needed.max(self.chunk_bytes.saturating_sub(self.buffer.len())));
        }
        self.buffer.spare_capacity_mut()
    }

    /// Marks the first `length` bytes of [`FrameReader::spare`] as received.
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

    /// Returns whether the last read filled all the space that it was given.
    pub fn is_full(&self) -> bool {
        self.buffer.len() == self.buffer.capacity()
    }

    /// Appends a copy of `bytes`, as if they had been received.
    pub fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = self.spare().len().min(bytes.len());
            let (now, later) = bytes.split_at(room);
            self.buffer.put_slice(now);
            bytes = later;
        }
    }

    /// Returns the next complete frame without its length prefix, or `Ok(None)` until more bytes
    /// arrive. The error is a received frame length that is negative or above the limit, after
    /// which the stream is unusable.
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

    /// Returns whether a frame is partly received. This is meaningful only after
    /// [`FrameReader::next_frame`] has returned `Ok(None)`.
    pub fn is_mid_frame(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Returns the size in bytes, including the prefix, of the partly received frame. Returns
    /// `None` if there is none, or if its length is unknown or invalid.
    fn begun_frame_bytes(&self) -> Option<usize> {
        let prefix = self.buffer.first_chunk::<LENGTH_BYTES>()?;
        let frame_bytes = usize::try_from(i32::from_be_bytes(*prefix)).ok()?;
        let begun = frame_bytes + LENGTH_BYTES > self.buffer.len();
        (begun && frame_bytes <= self.frame_bytes_max).then_some(frame_bytes + LENGTH_BYTES)
    }
}

/// The frames that wait to be sent on one connection.
///
/// The bytes of a queued piece do not move until [`SendQueue::advance`] has passed them or the
/// queue is cleared.
#[derive(Debug, Default)]
pub struct SendQueue {
    pieces: VecDeque<Bytes>,
    /// Copies of the most recent small pieces, which are sent after `pieces`.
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

    /// Returns the number of queued pieces. Adjacent small pieces have been merged and count as
    /// one.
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

    /// Removes the first `length` bytes from the queue, once they have been sent.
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
            debug_assert_eq!(self.pieces(), 0, "`bytes` counts every queued piece");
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

    /// Queues `piece` as it is, without adding a length prefix.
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
        debug_assert!(piece.len() <= COPY_BYTES_MAX, "the piece fits a new staging buffer");
        if self.staged.capacity() - self.staged.len() < piece.len() {
            // Start a new buffer instead of growing this one, because growing could move bytes that
            // are already queued for sending.
            self.seal();
            self.staging_bytes =
                (2 * self.staging_bytes).clamp(STAGING_BYTES_MIN, STAGING_BYTES_MAX);
            self.staged = BytesMut::with_capacity(self.staging_bytes);
        }
        self.staged.extend_from_slice(piece);
        self.bytes += piece.len();
    }

    /// Moves the bytes in the copy buffer `staged` to the end of the `pieces` queue, so that an
    /// uncopied piece can be queued after them.
    fn seal(&mut self) {
        if !self.staged.is_empty() {
            self.pieces.push_back(self.staged.split().freeze());
        }
    }
}

#[cfg(test)]
mod tests;
