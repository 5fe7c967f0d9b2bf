//! Append-only memory whose filled part can be shared without a copy. This file holds the only
//! `unsafe` code of `storage`.
//!
//! # Why it is sound
//!
//! A [`Chunk`] is the only writer of its allocation and is not `Clone`. It writes only at and above
//! `filled`, and then raises `filled`. A view only reads, and covers a range that was below
//! `filled` when the view was made. Slices cover exactly the range that is read or written, so a
//! writer's `&mut [u8]` and a reader's `&[u8]` never overlap, on whatever threads they live.
//!
//! Bytes below `filled` are never written again while a view is alive: `filled` goes back to 0 only
//! in [`Chunk::recycle`], which first proves (by `Arc::get_mut`, an acquiring load) that no view
//! exists. [`Chunk::edit`] needs the same proof. The allocation is zeroed when it is made, so every
//! byte is initialised.
//!
//! Memory from a [`Pool`] is a range that is taken off its slab's free list and put back by its
//! last owner, both under the list's lock, so no two owners share a byte. A [`Lease`] is the only
//! owner of its range, and lends it like a `Box`.
//!
//! A `Bytes` reads through the pointer of the slice that its owner gave it, and a write anywhere in
//! that slice would invalidate the pointer there. An owner therefore exposes only the bytes that
//! were filled when it was made. The first view after an append allocates a new owner, which the
//! views share until the next append. `make miri` checks this file under both of Miri's aliasing
//! models.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::fmt;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;

/// The alignment of every chunk's memory, in bytes. It is one page, which covers the block sizes
/// met in practice.
pub(in crate::cluster::storage) const MEMORY_ALIGNMENT_BYTES: usize = 4096;

/// The allocation unit of the memory pool, in bytes. The buffers that logs take from the pool are
/// multiples of it, and the pool's slabs are aligned to it.
const UNIT_BYTES: usize = 64 << 10;
/// The size of each of the pool's slabs, in bytes. It is three times the largest fetch response
/// under the default limits.
const SLAB_BYTES: usize = if cfg!(miri) { 4 * UNIT_BYTES } else { 32 << 20 };

/// A range of initialised bytes, which is freed or returned to its slab when it is dropped.
#[derive(Debug)]
struct Memory {
    start: NonNull<u8>,
    source: Source,
}

#[derive(Debug)]
enum Source {
    Heap(Layout),
    Slab(Arc<Slab>, Range<usize>),
}

#[derive(Debug)]
struct Slab {
    memory: Memory,
    length: usize,
    /// The free ranges, sorted, with none empty or adjacent to another. The lock is taken once per
    /// chunk or large frame, and by another thread only when that drops the last view.
    free: Mutex<Vec<Range<usize>>>,
}

impl Slab {
    fn free(&self) -> MutexGuard<'_, Vec<Range<usize>>> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the first aligned range of `bytes` off the free list.
    fn take(&self, bytes: usize, alignment: usize) -> Option<Range<usize>> {
        let mut free = self.free();
        let start = |range: &Range<usize>| range.start.next_multiple_of(alignment);
        let at = free.iter().position(|range| range.end.saturating_sub(start(range)) >= bytes)?;
        let taken = start(&free[at])..start(&free[at]) + bytes;
        let skipped = std::mem::replace(&mut free[at].start, taken.end)..taken.start;
        if free[at].is_empty() {
            free.remove(at);
        }
        if !skipped.is_empty() {
            free.insert(at, skipped);
        }
        Some(taken)
    }

    fn put_back(&self, mut range: Range<usize>) {
        let mut free = self.free();
        let at = free.partition_point(|other| other.start < range.start);
        debug_assert!(
            free[..at].last().is_none_or(|previous| previous.end <= range.start)
                && free.get(at).is_none_or(|next| range.end <= next.start),
            "no byte is freed twice"
        );
        if free.get(at).is_some_and(|next| next.start == range.end) {
            range.end = free.remove(at).end;
        }
        match free[..at].last_mut() {
            Some(previous) if previous.end == range.start => previous.end = range.end,
            _ => free.insert(at, range),
        }
    }
}

/// Prefaulted memory for the recent batches of a shard's logs. The first touch of a page is a page
/// fault, which can take tens of milliseconds in a virtual machine.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Pool {
    slabs: Vec<Arc<Slab>>,
}

impl Pool {
    pub(in crate::cluster::storage) fn new(bytes: usize) -> Pool {
        let slab = |start: usize| {
            let length = (bytes - start).min(SLAB_BYTES).next_multiple_of(UNIT_BYTES);
            let memory = Memory::allocate(length, UNIT_BYTES);
            for page in (0..length).step_by(MEMORY_ALIGNMENT_BYTES) {
                // SAFETY: within the allocation, which nobody else has seen yet.
                unsafe { memory.start.add(page).write_volatile(0) };
            }
            let slab = Slab { memory, length, free: Mutex::default() };
            slab.put_back(0..length);
            Arc::new(slab)
        };
        Pool { slabs: (0..bytes).step_by(SLAB_BYTES).map(slab).collect() }
    }

    /// Takes the first free run of pages that holds `bytes`. `alignment` must divide
    /// [`UNIT_BYTES`].
    fn take(&self, bytes: usize, alignment: usize) -> Option<Memory> {
        debug_assert!(UNIT_BYTES.is_multiple_of(alignment), "a slab is aligned only to the unit");
        let bytes = bytes.max(1).checked_next_multiple_of(MEMORY_ALIGNMENT_BYTES)?;
        self.slabs.iter().find_map(|slab| {
            let range = slab.take(bytes, alignment)?;
            // SAFETY: the free list holds only ranges within the slab.
            let start = unsafe { slab.memory.start.add(range.start) };
            Some(Memory { start, source: Source::Slab(Arc::clone(slab), range) })
        })
    }

    /// Leases `length` bytes, placed so that the byte at index `aligned_at` begins a page. The
    /// bytes hold whatever their last user left there.
    pub(in crate::cluster::storage) fn lease(
        &self,
        length: usize,
        aligned_at: usize,
    ) -> Option<Lease> {
        let skipped = aligned_at.wrapping_neg() % MEMORY_ALIGNMENT_BYTES;
        let memory = self.take(length.checked_add(skipped)?, MEMORY_ALIGNMENT_BYTES)?;
        Some(Lease { memory, skipped, length })
    }

    /// Returns whether `bytes` lie in this pool's memory.
    pub(in crate::cluster::storage) fn holds(&self, bytes: &[u8]) -> bool {
        let offset =
            |slab: &Slab| bytes.as_ptr().addr().wrapping_sub(slab.memory.start.addr().get());
        self.slabs.iter().any(|slab| offset(slab) < slab.length)
    }
}

/// Pooled memory that a frame is received into.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Lease {
    memory: Memory,
    skipped: usize,
    length: usize,
}

impl AsRef<[u8]> for Lease {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the memory has `skipped + length` initialised bytes, which only `self` reaches.
        unsafe {
            std::slice::from_raw_parts(self.memory.start.add(self.skipped).as_ptr(), self.length)
        }
    }
}

impl AsMut<[u8]> for Lease {
    fn as_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `as_ref`, and `&mut self` excludes every other slice of them.
        unsafe {
            std::slice::from_raw_parts_mut(
                self.memory.start.add(self.skipped).as_ptr(),
                self.length,
            )
        }
    }
}

// SAFETY: the allocation belongs to no thread, and the module's rule keeps readers and the one
// writer on disjoint ranges.
unsafe impl Send for Memory {}
// SAFETY: as for `Send`: through a shared `Memory` only views read, and only below `filled`.
unsafe impl Sync for Memory {}

impl Memory {
    fn allocate(capacity: usize, alignment: usize) -> Memory {
        assert!(capacity > 0, "an empty chunk holds nothing");
        let layout = Layout::from_size_align(capacity, alignment)
            .unwrap_or_else(|_| panic!("chunk of {capacity} bytes aligned to {alignment}"));
        // SAFETY: the layout's size is not zero, as asserted.
        let start = unsafe { alloc_zeroed(layout) };
        match NonNull::new(start) {
            Some(start) => Memory { start, source: Source::Heap(layout) },
            None => handle_alloc_error(layout),
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        match &self.source {
            // SAFETY: `start` came from `alloc_zeroed` with this layout, and the last owner is here.
            Source::Heap(layout) => unsafe { dealloc(self.start.as_ptr(), *layout) },
            Source::Slab(slab, range) => slab.put_back(range.clone()),
        }
    }
}

/// The owner behind the `Bytes` views of a chunk: it keeps the allocation alive, and exposes only
/// its first `length` bytes.
struct Filled {
    memory: Arc<Memory>,
    length: usize,
}

impl AsRef<[u8]> for Filled {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: these bytes were filled when `self` was made, and are not written again while it
        // shares the memory.
        unsafe { std::slice::from_raw_parts(self.memory.start.as_ptr(), self.length) }
    }
}

/// A cached view of all of a chunk's filled bytes. It is made on demand, and dropped when the chunk
/// changes.
#[derive(Default)]
struct Views(OnceLock<Bytes>);

impl fmt::Debug for Views {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Views")
    }
}

/// An append-only buffer, which is the only writer of its allocation.
///
/// Invariant: `filled <= capacity`; bytes below `filled` do not change while a view is alive.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Chunk {
    /// The memory, which is allocated only at the first write, because most logs of a broker with
    /// many are idle.
    memory: Option<Arc<Memory>>,
    views: Views,
    capacity: usize,
    alignment: usize,
    filled: usize,
    pool: Option<Arc<Pool>>,
}

impl Chunk {
    /// Creates an empty chunk whose memory starts at a multiple of `alignment`, a power of two.
    pub(in crate::cluster::storage) fn new(capacity: usize, alignment: usize) -> Chunk {
        Chunk { memory: None, views: Views::default(), capacity, alignment, filled: 0, pool: None }
    }

    /// Creates a chunk like [`Chunk::new`], which takes its memory from `pool` if that has enough
    /// left.
    pub(in crate::cluster::storage) fn pooled(
        capacity: usize,
        alignment: usize,
        pool: Option<&Arc<Pool>>,
    ) -> Chunk {
        let pool = pool.filter(|_| alignment <= UNIT_BYTES).cloned();
        let unit = if pool.is_some() { UNIT_BYTES } else { 1 };
        Chunk { pool, ..Chunk::new(capacity.next_multiple_of(unit), alignment) }
    }

    /// Returns the bytes in `range`.
    ///
    /// # Panics
    /// If the range is not filled.
    pub(in crate::cluster::storage) fn bytes(&self, range: Range<usize>) -> &[u8] {
        let filled = self.memory.as_ref().map_or(&[][..], |memory| {
            // SAFETY: bytes below `filled` are written only through `&mut self`.
            unsafe { std::slice::from_raw_parts(memory.start.as_ptr(), self.filled) }
        });
        &filled[range]
    }

    /// Returns all filled bytes for modification.
    ///
    /// # Panics
    /// If a view is alive.
    pub(in crate::cluster::storage) fn edit(&mut self) -> &mut [u8] {
        self.views = Views::default();
        let Some(memory) = &mut self.memory else { return &mut [] };
        let memory = Arc::get_mut(memory).unwrap_or_else(|| panic!("edit of a shared chunk"));
        // SAFETY: no view is alive, and `&mut self` lets none be made while the slice lives.
        unsafe { std::slice::from_raw_parts_mut(memory.start.as_ptr(), self.filled) }
    }

    /// Returns the number of bytes that the chunk can hold.
    pub(in crate::cluster::storage) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the number of bytes written so far, which is all that views may cover.
    pub(in crate::cluster::storage) fn filled(&self) -> usize {
        self.filled
    }

    /// Appends a copy of `bytes`, lets `edit` change the copy, and returns its range.
    ///
    /// # Panics
    /// If the bytes do not fit.
    pub(in crate::cluster::storage) fn append(
        &mut self,
        bytes: &[u8],
        edit: impl FnOnce(&mut [u8]),
    ) -> Range<usize> {
        let range = self.filled..self.filled + bytes.len();
        let target = self.unfilled(bytes.len());
        target.copy_from_slice(bytes);
        edit(target);
        self.filled = range.end;
        range
    }

    /// Appends zeros up to byte `end`, unless the chunk is already filled that far.
    ///
    /// # Panics
    /// If `end` is above the capacity.
    pub(in crate::cluster::storage) fn pad_to(&mut self, end: usize) {
        let missing = end.saturating_sub(self.filled);
        if missing > 0 {
            self.unfilled(missing).fill(0);
            self.filled += missing;
        }
    }

    /// Returns a shared view of the bytes in `range`, without a copy.
    ///
    /// # Panics
    /// If the range is not filled.
    #[inline]
    pub(in crate::cluster::storage) fn view(&self, range: Range<usize>) -> Bytes {
        assert!(range.start <= range.end && range.end <= self.filled, "{range:?} is not filled");
        let Some(memory) = &self.memory else { return Bytes::new() };
        let owner = || Filled { memory: Arc::clone(memory), length: self.filled };
        self.views.0.get_or_init(|| Bytes::from_owner(owner())).slice(range)
    }

    /// Empties the chunk if no view of it is alive. Returns whether it did.
    pub(in crate::cluster::storage) fn recycle(&mut self) -> bool {
        self.views = Views::default();
        let unshared = self.memory.as_mut().is_none_or(|memory| Arc::get_mut(memory).is_some());
        if unshared {
            self.filled = 0;
        }
        unshared
    }

    /// Returns the next `length` bytes above `filled` for writing, and allocates the memory if
    /// necessary.
    #[inline]
    fn unfilled(&mut self, length: usize) -> &mut [u8] {
        assert!(length <= self.capacity() - self.filled, "{length} bytes do not fit the chunk");
        self.views = Views::default();
        let memory = self.memory.get_or_insert_with(|| {
            let pooled =
                self.pool.as_ref().and_then(|pool| pool.take(self.capacity, self.alignment));
            Arc::new(pooled.unwrap_or_else(|| Memory::allocate(self.capacity, self.alignment)))
        });
        // SAFETY: the range lies in the allocation, as asserted. It is above `filled`, so no view
        // covers it, and `&mut self` keeps the only writer busy while the slice lives.
        unsafe {
            let start = memory.start.as_ptr().add(self.filled);
            std::slice::from_raw_parts_mut(start, length)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn views_keep_their_bytes_while_the_chunk_grows_and_moves_between_threads() {
        let mut chunk = Chunk::new(8192, MEMORY_ALIGNMENT_BYTES);
        let first = chunk.append(b"abc", |bytes| bytes[0] = b'x');
        let view = chunk.view(first);
        let reader = std::thread::spawn(move || view.iter().map(|b| u64::from(*b)).sum::<u64>());
        chunk.append(&[7; 4000], |_| ());
        assert_eq!(reader.join().expect("reader"), u64::from(b'x') + 98 + 99);
        assert_eq!(&chunk.view(0..4)[..], b"xbc\x07");
    }

    #[test]
    fn no_view_is_backed_by_bytes_that_are_still_to_be_written() {
        let mut chunk = Chunk::new(4096, MEMORY_ALIGNMENT_BYTES);
        let mut views = Vec::new();
        for byte in 1..=3 {
            let range = chunk.append(&[byte], |_| ());
            views.push(chunk.view(range.clone()));
            chunk.pad_to(range.end + 1);
            views.push(chunk.view(range.end..range.end + 1));
            assert_eq!(chunk.views.0.get().map(Bytes::len), Some(chunk.filled()));
        }
        assert_eq!(views.concat(), [1, 0, 2, 0, 3, 0]);
        drop(views);
        chunk.edit()[1] = 9;
        assert_eq!(chunk.view(0..3), chunk.bytes(0..3));
        assert_eq!(chunk.bytes(0..3), [1, 9, 2]);
    }

    #[test]
    fn pooled_memory_is_reused_only_after_its_last_view() {
        let pool = Arc::new(Pool::new(SLAB_BYTES));
        let take = |byte: u8| {
            let mut chunk = Chunk::pooled(SLAB_BYTES / 2, MEMORY_ALIGNMENT_BYTES, Some(&pool));
            let range = chunk.append(&vec![byte; SLAB_BYTES / 2], |_| ());
            chunk.view(range)
        };
        let (first, second, from_heap) = (take(1), take(2), take(3));
        assert_eq!(first.as_ptr_range().end, second.as_ptr());
        let address = first.as_ptr();
        drop(first);
        assert_eq!(take(4).as_ptr(), address);
        assert!(second == vec![2; SLAB_BYTES / 2] && from_heap == vec![3; SLAB_BYTES / 2]);
    }

    #[test]
    fn leases_never_overlap_and_all_their_memory_comes_back() {
        let pool = Pool::new(4 * UNIT_BYTES);
        let (mut held, mut refused) = (Vec::new(), 0);
        let _first_page = pool.take(1, MEMORY_ALIGNMENT_BYTES);
        let aligned = pool.take(1, UNIT_BYTES).unwrap();
        assert_eq!(aligned.start.addr().get() % UNIT_BYTES, 0);
        for number in 1..100 {
            let Some(mut lease) = pool.lease(100 + number * 7919 % 40_000, number) else {
                let (number, bytes): (usize, Bytes) = held.swap_remove(number % held.len());
                let reader = std::thread::spawn(move || bytes == vec![number as u8; bytes.len()]);
                assert!(reader.join().unwrap());
                refused += 1;
                continue;
            };
            let content = vec![number as u8; lease.as_ref().len()];
            lease.as_mut().copy_from_slice(&content);
            let bytes = Bytes::from_owner(lease);
            assert_eq!(bytes[number..].as_ptr().addr() % MEMORY_ALIGNMENT_BYTES, 0);
            assert!(pool.holds(&bytes) && !pool.holds(&content));
            held.push((number, bytes));
        }
        assert!(refused > 10 && pool.lease(usize::MAX, 1).is_none());
        drop((held, aligned));
        assert!(pool.lease(4 * UNIT_BYTES - MEMORY_ALIGNMENT_BYTES, 0).is_some());
    }

    #[test]
    fn an_empty_chunk_has_no_memory() {
        let mut chunk = Chunk::new(1 << 20, MEMORY_ALIGNMENT_BYTES);
        chunk.pad_to(0);
        assert!(chunk.view(0..0).is_empty() && chunk.recycle() && chunk.memory.is_none());
        chunk.append(b"a", |_| ());
        assert!(chunk.memory.is_some());
    }

    #[test]
    fn memory_is_aligned_and_padding_is_zero_after_recycling() {
        let mut chunk = Chunk::new(16384, 8192);
        let range = chunk.append(&[1; 100], |_| ());
        let view = chunk.view(range);
        assert_eq!(view.as_ptr() as usize % 8192, 0);
        assert!(!chunk.recycle(), "a view is alive");
        assert_eq!(chunk.view(0..100), view);
        drop(view);
        assert!(chunk.recycle());
        chunk.append(&[2; 10], |_| ());
        chunk.pad_to(512);
        chunk.pad_to(100);
        let bytes = chunk.view(0..512);
        assert!(bytes[..10].iter().all(|b| *b == 2) && bytes[10..].iter().all(|b| *b == 0));
    }

    #[test]
    #[should_panic(expected = "not filled")]
    fn a_view_of_unfilled_bytes_is_refused() {
        Chunk::new(4096, MEMORY_ALIGNMENT_BYTES).view(0..1);
    }
}
