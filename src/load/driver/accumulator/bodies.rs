//! Compressed bodies that one thread sends again and again.
//!
//! Offsets and timestamps within a body are relative, so it fits behind any header with its record count.
//! It replaces only records of its own [`Shape`], which keeps the spread of sizes, counts and keys. The
//! bodies of a shape take turns. If the next one was sent too recently, the batch is compressed instead
//! and joins them, so each shape gets as many as its frequency needs.
//!
//! Hot path: only a new body allocates.

use std::collections::{BTreeMap, VecDeque};

use super::{Recipe, Record};
use crate::kafka::types::PartitionId;
use crate::load::driver::labels::BodyId;

/// The bodies of all threads share this memory. With the allocator's rounding it stays below 256 MiB.
const MEMORY_BYTES_MAX: usize = 192 << 20;
/// At most so much is taken for a body's place in its queue, and for that queue.
const ENTRY_BYTES: usize = 256;
/// A cell sends so many bytes before it repeats a body. That is 32 of the blocks that Btrfs and ZFS
/// compress.
const DISTANCE_BYTES: usize = 4 << 20;
/// A body with keys stays in its partition, which gets two such blocks before it is repeated.
const KEYED_DISTANCE_BYTES: usize = 256 << 10;
/// The records between two uses of a body have each key so often on average, which leaves out 2 % of
/// the keys at most.
const RECORDS_PER_KEY: usize = 4;
/// Sizes count as equal if so many of their leading bits are, that is within an eighth.
const SIZE_BITS: u32 = 4;

/// What a body must have in common with the records that it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    /// Set if the records have keys.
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
    /// It may be used again once the thread has sent so many bytes.
    free_at_bytes: usize,
}

pub(in crate::load::driver) struct Bodies {
    /// Each queue begins with the body that was sent longest ago.
    by_shape: BTreeMap<Shape, VecDeque<Body>>,
    sent_bytes: usize,
    /// These three are this thread's part of the cell's.
    distance_bytes: usize,
    distance_records: usize,
    pub(super) free_bytes: usize,
}

impl Bodies {
    /// An empty store for one of so many `threads`.
    pub(super) fn new(recipe: &Recipe, threads: usize) -> Bodies {
        let keyed_partitions = recipe.partitions.min(recipe.keys.len());
        Bodies {
            by_shape: BTreeMap::new(),
            sent_bytes: 0,
            distance_bytes: DISTANCE_BYTES.max(keyed_partitions * KEYED_DISTANCE_BYTES) / threads,
            distance_records: RECORDS_PER_KEY * recipe.keys.len() / threads,
            free_bytes: MEMORY_BYTES_MAX / threads,
        }
    }

    pub(super) fn distance_bytes(&self) -> usize {
        self.distance_bytes
    }

    /// The next body of `shape`, unless that was sent too recently.
    pub(super) fn take_turn(&mut self, shape: Shape) -> Option<&Body> {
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

    /// Keeps a body that is being sent, if there is memory for it.
    pub(super) fn add(&mut self, shape: Shape, id: BodyId, packed: &[u8], plain_bytes: usize) {
        let free_at_bytes = self.count_sent(shape, packed.len());
        if let Some(free_bytes) = self.free_bytes.checked_sub(packed.len() + ENTRY_BYTES) {
            self.free_bytes = free_bytes;
            let queue = self.by_shape.entry(shape).or_insert_with(|| VecDeque::with_capacity(1));
            queue.push_back(Body { id, packed: packed.into(), plain_bytes, free_at_bytes });
        }
    }

    /// Frees all bodies, since no broker has seen those that were prepared.
    pub(super) fn mark_unsent(&mut self) {
        self.by_shape.values_mut().flatten().for_each(|body| body.free_at_bytes = 0);
    }

    /// Returns when a body of so many `bytes` that is sent now is free again.
    fn count_sent(&mut self, shape: Shape, bytes: usize) -> usize {
        self.sent_bytes += bytes;
        self.sent_bytes + self.distance_bytes.max(self.distance_records * bytes / shape.records)
    }
}
