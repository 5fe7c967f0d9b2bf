//! The tail of a log: its most recent batches in memory, which are the source of every write and of
//! most reads.
//!
//! The tail is a ring of chunks. Each chunk mirrors one contiguous range of one segment file byte
//! for byte, so a commit group is a range of a chunk, a read is a few views, and nothing is copied
//! after the append. In the direct modes a group is padded with zeros to the block size when it is
//! issued. The next batch starts in the next block, so no block that went to disk is written again.
//!
//! The middle of a large batch, or of a run of fetched ones, is not copied at all: see `spliced`.
//! For a direct write its alignment in memory must match its alignment in the file, so the batches
//! before it are padded as a group of their own, even if one write takes them all.
//!
//! This is the hot path, which does not allocate per record. Chunks and their lists are reused once
//! no view of them is alive.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::config::node::LogConfig;
use crate::kafka::record::{self, HEADER_BYTES};
use crate::kafka::types::Offset;
use crate::runtime::engine::PLACED_BYTES_MIN;

use super::aligned::{Chunk, Pool};
use super::spliced::Spliced;
use super::tail_chunk::{Batch, GroupBytes, LogPosition, Runs, TailChunk};
use crate::cluster::storage::disk::allocation::SegmentSpec;
use crate::cluster::storage::disk::device::{align_up, memory_alignment};
use crate::cluster::storage::format::trailer::{Key, TRAILER_BYTES};

/// The largest chunk of a log's memory in bytes, unless a batch needs more. A commit group (one
/// write) ends with its chunk, which costs nothing at this size: a 1 MiB write takes over twice as
/// long as a 64 KiB one (spec/io.md section 2).
const CHUNK_BYTES_MAX: usize = 1 << 20;
const CHUNK_BYTES_MIN: usize = 64 << 10;

/// The most bytes of large batches that a chunk, and so one direct write, refers to without copying
/// after [`Tail::gather_writes`]. Measured at maximum throughput, direct writes of this size used 4
/// % less total CPU time than writes of 1 MiB.
const GATHERED_BYTES_MAX: usize = 4 << 20;

/// The smallest batch or run of batches that is spliced (kept in its receive buffer), in bytes.
/// Smaller ones are copied.
pub(in crate::cluster::storage) const SPLICED_BYTES_MIN: usize = PLACED_BYTES_MIN;

/// The most evicted chunks that are kept for reuse. Two suffice, because readers' references to a
/// chunk outlive its eviction by only about one socket write.
const RETIRED_CHUNKS_MAX: usize = 2;

/// The place in the log's in-memory chunks at which the next commit group (the batches of one
/// write) begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cursor {
    /// The chunk's number, counted from the log's opening.
    chunk: u64,
    byte: usize,
}

/// A log's most recent batches in memory, as a queue of chunks. Appends go to the last chunk, so
/// there is always at least one.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Tail {
    chunks: VecDeque<TailChunk>,
    /// The number of the first chunk in `chunks`.
    first_chunk: u64,
    unissued: Cursor,
    /// The bytes of memory that the non-empty chunks occupy.
    held_bytes: usize,
    retired: Vec<TailChunk>,
    chunk_bytes: usize,
    /// The most bytes of large batches that a chunk refers to in their receive buffers before the
    /// next chunk begins.
    borrowed_bytes_max: usize,
    memory_bytes_max: usize,
    block_bytes: usize,
    is_direct: bool,
    trailer_key: Option<Key>,
    pool: Option<Arc<Pool>>,
}

impl Tail {
    /// Creates an empty tail whose first append goes to `start`, at a multiple of the block size.
    pub(in crate::cluster::storage) fn new(
        config: &LogConfig,
        spec: SegmentSpec,
        pool: Option<Arc<Pool>>,
        start: LogPosition,
    ) -> Tail {
        let block_bytes = spec.block_bytes;
        let chunk_bytes = (config.memory_bytes / 4).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        let chunk_bytes = chunk_bytes.next_multiple_of(memory_alignment(block_bytes));
        let mut tail = Tail {
            chunks: VecDeque::new(),
            first_chunk: 0,
            unissued: Cursor { chunk: 0, byte: 0 },
            held_bytes: 0,
            retired: Vec::new(),
            chunk_bytes,
            borrowed_bytes_max: chunk_bytes,
            memory_bytes_max: config.memory_bytes,
            block_bytes,
            is_direct: spec.direct,
            trailer_key: spec.trailer_key,
            pool,
        };
        tail.start_chunk(start, 0);
        tail
    }

    /// Raises the limit on the large batches that one chunk refers to in their receive buffers, so
    /// that one direct write takes more of them. Buffered writes stay short, because write-back is
    /// started between them.
    pub(in crate::cluster::storage) fn gather_writes(&mut self) {
        if self.is_direct {
            self.borrowed_bytes_max =
                (self.memory_bytes_max / 4).min(GATHERED_BYTES_MAX).max(self.chunk_bytes);
        }
    }

    /// Returns the first offset that can be served from memory.
    pub(in crate::cluster::storage) fn start_offset(&self) -> Offset {
        self.chunks.front().map_or(Offset::ZERO, |chunk| chunk.base_offset)
    }

    /// Returns the segment's base offset and the byte position at which the tail begins. Earlier
    /// batches are only on disk.
    pub(in crate::cluster::storage) fn start_place(&self) -> Option<(Offset, u64)> {
        self.chunks.front().map(|chunk| (chunk.segment, chunk.file_position))
    }

    /// Returns the byte position in the segment of the next batch, if it goes into the current
    /// chunk.
    pub(in crate::cluster::storage) fn append_position(&self) -> u64 {
        let chunk = self.active();
        chunk.file_position + chunk.memory.filled() as u64
    }

    /// Returns the byte position in the segment of the next batch, if it starts a new chunk.
    pub(in crate::cluster::storage) fn next_chunk_position(&self) -> u64 {
        let trailer_bytes = if self.active().ends_with_batch() { self.trailer_bytes() } else { 0 };
        align_up(self.append_position() + trailer_bytes as u64, self.block_bytes)
    }

    fn trailer_bytes(&self) -> usize {
        self.trailer_key.map_or(0, |_| TRAILER_BYTES)
    }

    /// Returns whether the current chunk has room for `length` more bytes.
    pub(in crate::cluster::storage) fn has_room(&self, length: usize) -> bool {
        length + self.trailer_bytes() <= self.active().memory.room()
    }

    /// Returns whether `batch` is large enough to splice (keep in its receive buffer instead of
    /// copying) and lies in the pool's memory. A reference to any other memory could keep a read
    /// buffer of any size alive.
    pub(in crate::cluster::storage) fn may_splice(&self, batch: &[u8]) -> bool {
        batch.len() >= SPLICED_BYTES_MIN && self.pool.as_ref().is_some_and(|pool| pool.holds(batch))
    }

    /// Moves the append position to where `batch` can be spliced in (kept in its receive buffer
    /// instead of copied), if there is such a position and it `fits` the segment. Returns whether
    /// it did.
    pub(in crate::cluster::storage) fn make_room_to_splice(
        &mut self,
        batch: &[u8],
        fits: impl Fn(u64) -> bool,
    ) -> bool {
        let (block_bytes, active) = (self.block_bytes, self.active());
        // The chunk needs room for the batch's first and last bytes, which are copied, and for the
        // trailer and padding that end a write on either side of it.
        let own_bytes = 2 * (HEADER_BYTES + TRAILER_BYTES + 2 * block_bytes);
        let alignment = if self.is_direct { block_bytes } else { 1 };
        let skew = batch.as_ptr().addr() % alignment;
        // A batch that is not block-aligned in its receive buffer cannot begin a chunk, so it may
        // exceed the usual limit on a chunk's uncopied bytes.
        let borrowed_max = match skew {
            0 => self.borrowed_bytes_max,
            _ => self.borrowed_bytes_max.max(CHUNK_BYTES_MAX) + CHUNK_BYTES_MAX,
        };
        let has_room = own_bytes <= active.memory.room()
            && active.memory.borrowed_bytes() <= borrowed_max.saturating_sub(batch.len());
        if has_room && active.memory.filled() % alignment == skew {
            return fits(self.append_position());
        }
        let position = self.next_chunk_position();
        if skew > 0 || !fits(position) {
            return false;
        }
        if has_room {
            self.end_group();
        } else {
            let place =
                LogPosition { segment: active.segment, position, offset: active.end_offset() };
            let ends_bytes = self.borrowed_bytes_max / batch.len() * 2 * block_bytes;
            let chunk = self.new_chunk(own_bytes.max(ends_bytes.min(self.chunk_bytes)));
            self.push_chunk(chunk, place);
        }
        true
    }

    fn end_group(&mut self) {
        let (key, block_bytes) = (self.trailer_key, self.block_bytes);
        self.active_mut().end_group(key, block_bytes);
    }

    /// Returns the bytes of memory that the tail occupies.
    pub(in crate::cluster::storage) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Begins a new chunk of at least `length` bytes, whose batches go to `place`.
    #[cold]
    pub(in crate::cluster::storage) fn start_chunk(&mut self, place: LogPosition, length: usize) {
        let mut chunk = self.take_chunk(length + self.trailer_bytes());
        // The chunk's list of batches is sized once, for batches like the first. One unusually
        // small batch must not make it much longer than the previous chunk's.
        let fitting = chunk.memory.capacity().checked_div(length).unwrap_or(0);
        let previous = self.chunks.back().map_or(0, |chunk| chunk.batches.len());
        chunk.batches.reserve(fitting.min(2 * previous));
        self.push_chunk(chunk, place);
    }

    fn push_chunk(&mut self, mut chunk: TailChunk, place: LogPosition) {
        chunk.segment = place.segment;
        chunk.file_position = place.position;
        chunk.base_offset = place.offset;
        self.chunks.push_back(chunk);
    }

    /// Copies `batch` into the current chunk; `edit` may change its header. If `spliced` holds the
    /// same batch, only its ends are copied.
    ///
    /// # Panics
    /// If there is no room: see [`Tail::has_room`] and [`Tail::make_room_to_splice`].
    #[inline]
    pub(in crate::cluster::storage) fn append(
        &mut self,
        batch: &[u8],
        spliced: Option<&Bytes>,
        base_offset: Offset,
        end_offset: Offset,
        edit: impl FnOnce(&mut [u8]),
    ) {
        let block_bytes = self.block_bytes;
        let chunk = self.active_mut();
        debug_assert_eq!(base_offset, chunk.end_offset(), "a chunk's offsets have no gaps");
        let held_before = chunk.held_bytes();
        let start = chunk.memory.filled();
        match spliced {
            Some(batch) => chunk.memory.splice(batch, block_bytes, edit),
            None => chunk.memory.append(batch, edit),
        }
        chunk.batches.push(Batch {
            base_offset,
            end_offset,
            start: start as u32,
            length: batch.len() as u32,
        });
        let held_bytes = chunk.held_bytes();
        self.held_bytes += held_bytes - held_before;
    }

    /// Appends `run`, consecutive valid batches that carry their offsets. Only its first and last
    /// bytes are copied, and the middle stays in its receive buffer. [`Tail::make_room_to_splice`]
    /// must have succeeded first.
    pub(in crate::cluster::storage) fn append_run(&mut self, run: &Bytes) {
        let block_bytes = self.block_bytes;
        let chunk = self.active_mut();
        let (held_before, start) = (chunk.held_bytes(), chunk.memory.filled());
        chunk.memory.splice(run, block_bytes, |_| ());
        chunk.batches.extend(record::batches(run).flatten().map(|(header, range)| Batch {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            start: (start + range.start) as u32,
            length: range.len() as u32,
        }));
        debug_assert!(chunk.ends_with_batch(), "a run consists of whole, valid batches");
        let held_bytes = chunk.held_bytes();
        self.held_bytes += held_bytes - held_before;
    }

    /// Returns the next commit group: all batches that have not been handed out for writing yet, up
    /// to the end of their chunk. They count as issued from now on.
    pub(in crate::cluster::storage) fn next_group(&mut self) -> Option<GroupBytes> {
        let number = self.first_unissued_chunk()?;
        if number != self.unissued.chunk {
            self.unissued = Cursor { chunk: number, byte: 0 };
        }
        let start = self.unissued.byte;
        let chunk = &mut self.chunks[(number - self.first_chunk) as usize];
        let end = chunk.end_group(self.trailer_key, self.block_bytes);
        let (mut data, mut more) = (Bytes::new(), Vec::new());
        chunk.memory.pieces(start..end, |piece| match data.is_empty() {
            true => data = piece,
            false => more.push(piece),
        });
        let batches = chunk.batches_after(start);
        let group = GroupBytes {
            records: batches.map(|batch| batch.end_offset.0.abs_diff(batch.base_offset.0)).sum(),
            segment: chunk.segment,
            position: chunk.file_position + start as u64,
            data,
            more,
            length: end - start,
            payload_bytes: chunk.payload_bytes_after(start),
            end_offset: chunk.end_offset(),
        };
        self.unissued.byte = end;
        Some(group)
    }

    /// Returns the next commit group together with those that directly follow it in its segment, up
    /// to about `CHUNK_BYTES_MAX`. Chunks are small while memory is short, and a write for each of
    /// them would cost much more CPU time.
    pub(in crate::cluster::storage) fn next_write(&mut self) -> Option<GroupBytes> {
        let mut write = self.next_group()?;
        while write.length < CHUNK_BYTES_MAX
            && let Some(number) = self.first_unissued_chunk()
            && let chunk = &self.chunks[(number - self.first_chunk) as usize]
            && chunk.segment == write.segment
            && chunk.file_position == write.position + write.length as u64
            && let Some(next) = self.next_group()
        {
            debug_assert_eq!(next.position, write.position + write.length as u64);
            write.more.extend(std::iter::once(next.data).chain(next.more));
            write.length += next.length;
            write.payload_bytes += next.payload_bytes;
            write.records += next.records;
            write.end_offset = next.end_offset;
        }
        Some(write)
    }

    /// Returns the base offset of the segment that the next write goes to, or `None` if no batch
    /// waits to be written.
    pub(in crate::cluster::storage) fn unissued_segment(&self) -> Option<Offset> {
        let number = self.first_unissued_chunk()?;
        Some(self.chunks[(number - self.first_chunk) as usize].segment)
    }

    /// Counts all batches as handed out for writing, after they were copied to a journal.
    pub(in crate::cluster::storage) fn issue_all(&mut self) {
        let chunk = self.first_chunk + self.chunks.len() as u64 - 1;
        self.unissued = Cursor { chunk, byte: self.active().memory.filled() };
    }

    /// Returns the batches from offset `from` on, each with its end offset. All of them must have
    /// been copied into the log's memory, and none left in its receive buffer.
    pub(in crate::cluster::storage) fn batches_from(
        &self,
        from: Offset,
    ) -> impl Iterator<Item = (&[u8], Offset)> {
        self.chunks_from(from).flat_map(move |chunk| {
            debug_assert_eq!(chunk.memory.borrowed_bytes(), 0, "the batches are in one piece");
            let batches = chunk.batches_from(from).iter();
            batches.map(|batch| {
                (chunk.memory.bytes(batch.start as usize..batch.end()), batch.end_offset)
            })
        })
    }

    /// Returns the last [`HEADER_BYTES`] of the batch that holds `offset`, if that is in memory.
    pub(in crate::cluster::storage) fn end_of_batch(&self, offset: Offset) -> Option<&[u8]> {
        self.chunks_from(offset).find_map(|chunk| {
            let end = chunk.batches_from(offset).first()?.end();
            Some(chunk.memory.bytes(end - HEADER_BYTES..end))
        })
    }

    /// Returns the chunks from the one that contains offset `from` on. Most readers need only the
    /// last, so that is checked first.
    fn chunks_from(&self, from: Offset) -> impl Iterator<Item = &TailChunk> {
        let first = match self.active().base_offset <= from {
            true => self.chunks.len() - 1,
            false => self.chunks.partition_point(|chunk| chunk.end_offset() <= from),
        };
        self.chunks.range(first..)
    }

    /// Returns the offset below which all batches have been handed out for writing.
    pub(in crate::cluster::storage) fn issued_offset(&self) -> Offset {
        let chunk = &self.chunks[(self.unissued.chunk - self.first_chunk) as usize];
        let issued = chunk.batches.partition_point(|batch| batch.end() <= self.unissued.byte);
        match issued.checked_sub(1) {
            Some(last) => chunk.batches[last].end_offset,
            None => chunk.base_offset,
        }
    }

    /// Evicts the oldest chunks while the tail is above its memory limit, as long as their batches
    /// are durable.
    #[inline]
    pub(in crate::cluster::storage) fn trim(&mut self, durable_offset: Offset) {
        while self.held_bytes > self.memory_bytes_max
            && self.chunks.len() > 1
            && self.is_oldest_done(durable_offset)
            && let Some(chunk) = self.take_oldest()
        {
            self.retire(chunk);
        }
    }

    /// Frees the oldest chunk if its batches are durable, and returns whether it did. A tail of at
    /// most `CHUNK_BYTES_MIN` is kept, since the next batch would need a new chunk anyway.
    pub(in crate::cluster::storage) fn forget_oldest(&mut self, durable_offset: Offset) -> bool {
        self.retired.clear();
        if self.held_bytes <= CHUNK_BYTES_MIN || !self.is_oldest_done(durable_offset) {
            return false;
        }
        if self.chunks.len() == 1 {
            let (segment, offset) = (self.active().segment, self.active().end_offset());
            self.start_chunk(
                LogPosition { segment, position: self.next_chunk_position(), offset },
                0,
            );
        }
        self.take_oldest().is_some()
    }

    fn is_oldest_done(&self, durable_offset: Offset) -> bool {
        self.chunks[0].end_offset() <= durable_offset && self.is_issued(self.first_chunk)
    }

    /// Removes the oldest chunk, which must be written and durable, and must not be the only one.
    fn take_oldest(&mut self) -> Option<TailChunk> {
        debug_assert!(self.chunks.len() > 1, "the chunk that takes appends is never evicted");
        debug_assert!(self.is_issued(self.first_chunk), "unwritten batches are never evicted");
        if self.unissued.chunk == self.first_chunk {
            self.unissued = Cursor { chunk: self.first_chunk + 1, byte: 0 };
        }
        self.first_chunk += 1;
        let chunk = self.chunks.pop_front()?;
        self.held_bytes -= chunk.held_bytes();
        Some(chunk)
    }

    /// Pushes whole batches to `out`, from the one that contains `from` to the last that ends at or
    /// before `until`. The first is pushed whatever its size, and further ones only within
    /// `bytes_max`.
    ///
    /// `from` must not be below [`Tail::start_offset`]. Returns the offset after the last batch.
    #[inline]
    pub(in crate::cluster::storage) fn read(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        runs: Runs,
        out: &mut Vec<Bytes>,
    ) -> Offset {
        let mut end_offset = from;
        let mut total = 0;
        for chunk in self.chunks_from(from) {
            let mut run = 0..0;
            let mut is_full = false;
            for batch in chunk.batches_from(from) {
                let length = batch.length as usize;
                is_full = batch.end_offset > until || (total > 0 && total + length > bytes_max);
                if is_full {
                    break;
                }
                if batch.start as usize != run.end {
                    chunk.push_run(&mut run, runs, out);
                    run.start = batch.start as usize;
                }
                run.end = batch.end();
                total += length;
                end_offset = batch.end_offset;
            }
            chunk.push_run(&mut run, runs, out);
            if is_full {
                break;
            }
        }
        end_offset
    }

    /// Returns the start of the batch that contains `to`, with its position on disk. Returns `None`
    /// if that batch is not in memory.
    pub(in crate::cluster::storage) fn boundary(&self, to: Offset) -> Option<LogPosition> {
        let at = self.chunks.partition_point(|chunk| chunk.end_offset() <= to);
        let chunk = self.chunks.get(at)?;
        let batch = chunk.batches.get(chunk.batches.partition_point(|b| b.end_offset <= to))?;
        (self.start_offset() <= to).then_some(LogPosition {
            segment: chunk.segment,
            position: chunk.file_position + u64::from(batch.start),
            offset: batch.base_offset,
        })
    }

    /// Forgets the batches from `boundary` on, as found by [`Tail::boundary`].
    pub(in crate::cluster::storage) fn truncate(&mut self, boundary: LogPosition) {
        while self.chunks.len() > 1 && self.active().base_offset > boundary.offset {
            self.take_newest();
        }
        let chunk = self.active_mut();
        let kept = chunk.batches.partition_point(|batch| batch.base_offset < boundary.offset);
        chunk.batches.truncate(kept);
        self.restart_after_kept(boundary);
        assert_eq!(self.active().end_offset(), boundary.offset, "the tail ends at the truncation");
        assert!(self.append_position() >= boundary.position, "kept batches keep their positions");
    }

    /// Begins a new chunk after the batches that a truncation kept in the last one. Kept batches
    /// that have not been handed out for writing are copied into it, because in the old chunk their
    /// padding would consist of the truncated batches.
    fn restart_after_kept(&mut self, boundary: LogPosition) {
        let number = self.first_chunk + self.chunks.len() as u64 - 1;
        let kept_end = self.active().batches_end();
        let issued = match self.unissued.chunk.cmp(&number) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Equal => self.unissued.byte.min(kept_end),
            std::cmp::Ordering::Greater => kept_end,
        };
        let Some(mut old) = self.take_newest() else { return };
        let first_moved = old.batches.partition_point(|batch| batch.end() <= issued);
        let moved = old.batches.split_off(first_moved);
        let position = match moved.first() {
            Some(batch) => old.file_position + u64::from(batch.start),
            None => align_up(boundary.position, self.block_bytes),
        };
        let offset = moved.first().map_or(boundary.offset, |batch| batch.base_offset);
        let is_old_kept = !old.batches.is_empty();
        let bytes = old.memory.joined(issued.min(kept_end)..kept_end);
        let segment = old.segment;
        if is_old_kept {
            self.held_bytes += old.held_bytes();
            self.chunks.push_back(old);
        }
        self.start_chunk(LogPosition { segment, position, offset }, bytes.len());
        for batch in moved {
            let start = batch.start as usize - issued;
            let copy = &bytes[start..start + batch.length as usize];
            // Recreate any padding before this batch, because the segment's index already records
            // the batches' byte positions.
            if self.active().memory.filled() < start {
                self.end_group();
            }
            self.append(copy, None, batch.base_offset, batch.end_offset, |_| ());
        }
        if self.append_position() < boundary.position {
            self.end_group();
        }
        let new = self.first_chunk + self.chunks.len() as u64 - 1;
        if self.unissued.chunk >= number {
            self.unissued = Cursor { chunk: new, byte: 0 };
        }
    }

    /// Drops all batches, so that the next append goes to `start`.
    pub(in crate::cluster::storage) fn reset(&mut self, start: LogPosition) {
        self.first_chunk += self.chunks.len() as u64;
        while let Some(chunk) = self.take_newest() {
            self.retire(chunk);
        }
        self.unissued = Cursor { chunk: self.first_chunk, byte: 0 };
        self.start_chunk(start, 0);
    }

    /// Returns the bytes of the batches that have not been handed out for writing yet.
    pub(in crate::cluster::storage) fn unissued_bytes(&self) -> usize {
        let numbered = (self.first_chunk..).zip(&self.chunks);
        let unissued = numbered.map(|(number, chunk)| match number.cmp(&self.unissued.chunk) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Equal => chunk.payload_bytes_after(self.unissued.byte),
            std::cmp::Ordering::Greater => chunk.payload_bytes_after(0),
        });
        unissued.sum()
    }

    #[cfg(test)]
    pub(in crate::cluster::storage) fn check_invariants(&self) {
        let held: usize = self.chunks.iter().map(TailChunk::held_bytes).sum();
        assert_eq!(self.held_bytes, held, "bytes held");
    }

    /// Returns the number of the first chunk that has bytes that have not been handed out for
    /// writing.
    fn first_unissued_chunk(&self) -> Option<u64> {
        let end = self.first_chunk + self.chunks.len() as u64;
        (self.unissued.chunk..end).find(|number| !self.is_issued(*number))
    }

    fn is_issued(&self, number: u64) -> bool {
        let filled = self.chunks[(number - self.first_chunk) as usize].memory.filled();
        match number.cmp(&self.unissued.chunk) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Equal => filled <= self.unissued.byte,
            std::cmp::Ordering::Greater => filled == 0,
        }
    }

    fn take_newest(&mut self) -> Option<TailChunk> {
        let chunk = self.chunks.pop_back()?;
        self.held_bytes -= chunk.held_bytes();
        Some(chunk)
    }

    fn active(&self) -> &TailChunk {
        &self.chunks[self.chunks.len() - 1]
    }

    fn active_mut(&mut self) -> &mut TailChunk {
        let last = self.chunks.len() - 1;
        &mut self.chunks[last]
    }

    /// Returns a chunk of at least `length` bytes, reusing an evicted one that no reader refers to.
    /// A new chunk is a quarter of the whole tail, within the limits on chunk size. Chunks thus stay
    /// small for partitions that are seldom written, and one eviction leaves most of the tail.
    fn take_chunk(&mut self, length: usize) -> TailChunk {
        if length <= self.chunk_bytes
            && let Some(at) = self.retired.iter_mut().position(|chunk| chunk.memory.recycle())
        {
            let mut chunk = self.retired.swap_remove(at);
            chunk.batches.clear();
            chunk.group_start = 0;
            return chunk;
        }
        let grown = (self.held_bytes / 4).clamp(CHUNK_BYTES_MIN, self.chunk_bytes);
        self.new_chunk(length.max(grown))
    }

    fn new_chunk(&self, length: usize) -> TailChunk {
        let alignment = memory_alignment(self.block_bytes);
        let capacity = length.next_multiple_of(alignment);
        TailChunk::new(Spliced::new(Chunk::pooled(capacity, alignment, self.pool.as_ref())))
    }

    fn retire(&mut self, chunk: TailChunk) {
        let is_common =
            chunk.memory.capacity() == self.chunk_bytes && chunk.memory.borrowed_bytes() == 0;
        if is_common && self.retired.len() < RETIRED_CHUNKS_MAX {
            self.retired.push(chunk);
        }
    }
}
