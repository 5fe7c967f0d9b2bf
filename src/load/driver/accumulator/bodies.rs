//! Stores compressed batch bodies, so that a thread can send them repeatedly instead of compressing
//! every batch.
//!
//! Offsets and timestamps within a body are relative, so a body fits behind any batch header with
//! the same record count. A body is substituted only for records of the same [`Shape`], which
//! preserves the distribution of sizes, record counts and keys. The bodies of a shape are used
//! round-robin. If the next one was sent too recently, the batch is compressed instead and its body
//! is added, so each shape gets as many bodies as its frequency requires.
//!
//! Hot path: only a new body allocates.

use std::collections::{BTreeMap, VecDeque};

use super::{Recipe, Record};
use crate::kafka::types::PartitionId;
use crate::load::driver::labels::BodyId;

/// The bytes of memory that the bodies of all threads may take together. With the allocator's
/// rounding the total stays below 256 MiB.
const MEMORY_BYTES_MAX: usize = 192 << 20;
/// An upper bound on the bytes of bookkeeping for one body: its entry in a queue, and the queue
/// itself.
const ENTRY_BYTES: usize = 256;
/// The minimum number of bytes that a cell sends before it reuses a compressed batch body. That is
/// 32 of the 128 KiB blocks that Btrfs and ZFS compress, so that they see no repetition.
const REUSE_DISTANCE_BYTES: usize = 4 << 20;
/// The minimum number of bytes that a partition receives between two uses of a body with keys,
/// which always goes to the same partition. That is two of the blocks that Btrfs and ZFS compress.
const KEYED_REUSE_DISTANCE_BYTES: usize = 256 << 10;
/// The minimum average number of records per key that are sent before a compressed batch body is
/// reused. With four, at most 2 % of the keys never occur.
const RECORDS_PER_KEY: usize = 4;
/// The number of leading bits in which two batches' sizes must agree for one's compressed body to
/// stand in for the other's. With four, the sizes differ by at most an eighth.
const SIZE_BITS: u32 = 4;

/// The partition (for keyed records), the record count and the approximate size that a stored
/// compressed body must share with the records for which it is substituted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    /// The partition, if the records have keys.
    partition: Option<PartitionId>,
    records: usize,
    rounded_bytes: usize,
}

impl Shape {
    pub(super) fn of(recipe: &Recipe, partition: PartitionId, records: &[Record]) -> Shape {
        let bytes: usize = records.iter().map(|record| recipe.value_bytes(*record)).sum();
        let dropped_bits = (usize::BITS - bytes.leading_zeros()).saturating_sub(SIZE_BITS);
        Shape {
            partition: (!recipe.keys.is_empty()).then_some(partition),
            records: records.len(),
            rounded_bytes: bytes >> dropped_bits << dropped_bits,
        }
    }
}

pub(super) struct Body {
    pub(super) id: BodyId,
    pub(super) packed: Box<[u8]>,
    pub(super) plain_bytes: usize,
    /// The value of the thread's `sent_bytes` from which the body may be used again.
    free_at_bytes: usize,
}

pub(in crate::load::driver) struct Bodies {
    /// The stored compressed bodies, grouped by their `Shape` (partition, record count and
    /// approximate size). Each queue begins with the body that was sent longest ago.
    by_shape: BTreeMap<Shape, VecDeque<Body>>,
    sent_bytes: usize,
    /// The minimum number of bytes that this thread sends between two uses of a body. This,
    /// `distance_records` and `free_bytes` are the cell's values divided by the number of threads.
    distance_bytes: usize,
    distance_records: usize,
    pub(super) free_bytes: usize,
}

impl Bodies {
    /// Creates an empty store for one thread of a cell that has `threads` producer threads.
    pub(super) fn new(recipe: &Recipe, threads: usize) -> Bodies {
        let keyed_partitions = recipe.partitions.min(recipe.keys.len());
        Bodies {
            by_shape: BTreeMap::new(),
            sent_bytes: 0,
            distance_bytes: REUSE_DISTANCE_BYTES.max(keyed_partitions * KEYED_REUSE_DISTANCE_BYTES)
                / threads,
            distance_records: RECORDS_PER_KEY * recipe.keys.len() / threads,
            free_bytes: MEMORY_BYTES_MAX / threads,
        }
    }

    pub(super) fn distance_bytes(&self) -> usize {
        self.distance_bytes
    }

    /// Returns the next body of `shape` and counts it as sent, or returns `None` if there is none
    /// or it was sent too recently.
    pub(super) fn take_next(&mut self, shape: Shape) -> Option<&Body> {
        let next = self.by_shape.get(&shape)?.front()?;
        if next.free_at_bytes > self.sent_bytes {
            return None;
        }
        let free_at_bytes = self.count_sent(shape, next.packed.len());
        let queue = self.by_shape.get_mut(&shape)?;
        queue.front_mut()?.free_at_bytes = free_at_bytes;
        queue.rotate_left(1);
        queue.back()
    }

    /// Counts a new body as sent, and stores it if there is memory for it.
    pub(super) fn add(&mut self, shape: Shape, id: BodyId, packed: &[u8], plain_bytes: usize) {
        let free_at_bytes = self.count_sent(shape, packed.len());
        if let Some(free_bytes) = self.free_bytes.checked_sub(packed.len() + ENTRY_BYTES) {
            self.free_bytes = free_bytes;
            let queue = self.by_shape.entry(shape).or_insert_with(|| VecDeque::with_capacity(1));
            queue.push_back(Body { id, packed: packed.into(), plain_bytes, free_at_bytes });
        }
    }

    /// Lets every stored body be sent immediately. This is called once the bodies have been
    /// compressed ahead of the load, which counted them as sent although none was.
    pub(super) fn mark_unsent(&mut self) {
        self.by_shape.values_mut().flatten().for_each(|body| body.free_at_bytes = 0);
    }

    /// Counts a body of `bytes` bytes as sent, and returns the value of `sent_bytes` from which it
    /// may be used again.
    fn count_sent(&mut self, shape: Shape, bytes: usize) -> usize {
        self.sent_bytes += bytes;
        self.sent_bytes + self.distance_bytes.max(self.distance_records * bytes / shape.records)
    }
}
