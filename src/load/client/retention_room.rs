//! Counts what a load sends to each partition of an existing topic, so that `retention.bytes` never
//! deletes an application's records to make room for generated ones.
//!
//! Hot path: one atomic addition for each batch.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

#[derive(Debug)]
pub(crate) struct RetentionRoom {
    /// The topic's `retention.bytes`.
    pub(crate) retention_bytes: u64,
    partitions: Vec<PartitionRoom>,
    /// Whether a batch counts with its uncompressed size, because the brokers may store it with
    /// less compression than it was sent with.
    counts_uncompressed: bool,
    /// Whether a batch that does not fit is refused. Until the topic is known to hold other
    /// producers' records, bytes are only counted.
    is_enforced: AtomicBool,
    /// The first partition that had no room for a batch.
    full_partition: OnceLock<i32>,
}

#[derive(Debug)]
struct PartitionRoom {
    used_bytes: AtomicU64,
    bytes_max: u64,
}

impl RetentionRoom {
    /// Creates the counters. `bytes_max` yields, for each partition, the number of bytes that this
    /// process may add.
    pub(crate) fn new(
        retention_bytes: u64,
        bytes_max: impl Iterator<Item = u64>,
        counts_uncompressed: bool,
    ) -> RetentionRoom {
        let room = |bytes_max| PartitionRoom { used_bytes: AtomicU64::new(0), bytes_max };
        RetentionRoom {
            retention_bytes,
            partitions: bytes_max.map(room).collect(),
            counts_uncompressed,
            is_enforced: AtomicBool::new(false),
            full_partition: OnceLock::new(),
        }
    }

    pub(crate) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub(crate) fn enforce(&self) {
        self.is_enforced.store(true, Relaxed);
    }

    /// Counts a batch that is about to be sent or retried, and returns whether it may be sent.
    #[inline]
    pub(crate) fn admit(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> bool {
        let bytes = if self.counts_uncompressed { bytes.max(uncompressed_bytes) } else { bytes };
        let fits = self.count(partition, bytes) || !self.is_enforced.load(Relaxed);
        if !fits {
            self.full_partition.get_or_init(|| partition as i32);
        }
        fits
    }

    /// Counts `bytes` that any producer adds to `partition`, and returns whether the partition is
    /// still within its limit.
    #[inline]
    pub(super) fn count(&self, partition: usize, bytes: u64) -> bool {
        let room = self.partitions.get(partition);
        room.is_some_and(|room| room.used_bytes.fetch_add(bytes, Relaxed) + bytes <= room.bytes_max)
    }

    #[inline]
    pub(crate) fn full_partition(&self) -> Option<i32> {
        self.full_partition.get().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(counts_uncompressed: bool) -> RetentionRoom {
        RetentionRoom::new(1_000, [100, 50].into_iter(), counts_uncompressed)
    }

    #[test]
    fn each_partition_takes_its_room_and_not_a_byte_more() {
        let room = room(false);
        room.enforce();
        assert!(room.admit(0, 60, 900) && room.admit(1, 50, 900) && room.admit(0, 40, 900));
        assert_eq!(room.full_partition(), None);
        assert!(!room.admit(1, 1, 1));
        assert_eq!(room.full_partition(), Some(1));
    }

    #[test]
    fn what_was_sent_before_another_record_arrived_counts_afterwards() {
        let room = room(false);
        assert!(room.admit(0, 99, 99) && room.admit(1, 500, 500));
        room.enforce();
        assert!(room.admit(0, 1, 1) && !room.admit(1, 1, 1));
    }

    #[test]
    fn a_batch_that_the_brokers_recompress_counts_with_its_uncompressed_size() {
        let room = room(true);
        room.enforce();
        assert!(room.admit(0, 10, 100) && !room.admit(1, 10, 51));
    }
}
