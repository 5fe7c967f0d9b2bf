//! Tracks how far each partition of an existing topic is known to hold only ackmark's records, for
//! one of several processes (`--share`) that write to the topic, and limits what that process sends
//! beyond those offsets.
//!
//! Retention deletes a record only after `retention.bytes` have been appended behind it. If the
//! processes' limits add up to less, an application's record cannot be deleted before it is found.
//!
//! Hot path: three atomic additions for each batch.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// The offsets from `start` up to `end` of one partition, which hold only ackmark's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanSpan {
    pub(crate) partition: i32,
    pub(crate) start: i64,
    pub(crate) end: i64,
}

/// The limit on what one process may send to a partition beyond its checked offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    pub(crate) bytes: u64,
    /// The topic's `retention.bytes`, from which `bytes` is derived.
    pub(crate) retention_bytes: u64,
    /// Whether a batch counts with its uncompressed size, because the brokers may store it with
    /// less compression than it was sent with.
    pub(crate) counts_uncompressed: bool,
}

#[derive(Debug)]
pub(crate) struct CheckedOffsets {
    /// The limit, or `None` if the topic's retention is hidden or the load is counted against it
    /// in another way.
    pub(crate) allowance: Option<Allowance>,
    partitions: Vec<Partition>,
    /// The first partition whose allowance did not suffice for a batch.
    exhausted_partition: OnceLock<i32>,
}

#[derive(Debug)]
struct Partition {
    sent_bytes: AtomicU64,
    /// The bytes of the batches that await a response.
    in_flight_bytes: AtomicU64,
    /// The part of `sent_bytes` that no longer counts against the allowance.
    cleared_bytes: AtomicU64,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    clean: CleanSpan,
    /// The number of spans that have confirmed or extended `clean`.
    confirmations: u64,
    /// Once `clean` reaches `pending_end`, the first `pending_bytes` that were sent are cleared.
    pending_end: i64,
    pending_bytes: u64,
}

impl CheckedOffsets {
    /// Creates the state of a topic whose partitions end at `end_offsets` before the load.
    pub(crate) fn new(
        end_offsets: impl Iterator<Item = i64>,
        allowance: Option<Allowance>,
    ) -> CheckedOffsets {
        let partitions = (0..).zip(end_offsets).map(|(partition, end)| Partition {
            sent_bytes: AtomicU64::new(0),
            in_flight_bytes: AtomicU64::new(0),
            cleared_bytes: AtomicU64::new(0),
            progress: Mutex::new(Progress {
                clean: CleanSpan { partition, start: end, end },
                confirmations: 0,
                pending_end: end,
                pending_bytes: 0,
            }),
        });
        CheckedOffsets {
            allowance,
            partitions: partitions.collect(),
            exhausted_partition: OnceLock::new(),
        }
    }

    pub(crate) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    /// Counts a batch that is about to be sent, and returns whether it is within the allowance.
    #[inline]
    pub(super) fn admit(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> bool {
        let bytes = self.counted_bytes(bytes, uncompressed_bytes);
        self.partitions[partition].sent_bytes.fetch_add(bytes, Relaxed);
        let fits =
            self.allowance.is_none_or(|limit| self.unchecked_bytes(partition) <= limit.bytes);
        if !fits {
            self.exhausted_partition.get_or_init(|| partition as i32);
        }
        fits
    }

    /// Keeps a batch that awaits a response from being cleared. Returns the bytes to pass to
    /// [`CheckedOffsets::release`] once the batch has been acknowledged or has failed.
    #[inline]
    pub(crate) fn hold(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> u64 {
        let bytes = self.counted_bytes(bytes, uncompressed_bytes);
        self.partitions[partition].in_flight_bytes.fetch_add(bytes, Relaxed);
        bytes
    }

    #[inline]
    pub(crate) fn release(&self, partition: usize, held_bytes: u64) {
        self.partitions[partition].in_flight_bytes.fetch_sub(held_bytes, Relaxed);
    }

    #[inline]
    fn counted_bytes(&self, bytes: u64, uncompressed_bytes: u64) -> u64 {
        let counts_uncompressed = self.allowance.is_some_and(|limit| limit.counts_uncompressed);
        if counts_uncompressed { bytes.max(uncompressed_bytes) } else { bytes }
    }

    /// Extends the checked offsets of a partition by `span`, unless that would leave a gap, and
    /// clears the bytes that lie below the new end. `acknowledged_end` is the offset after this
    /// process's last acknowledged record in the partition.
    ///
    /// Batches in flight are not cleared, because they may be appended beyond that offset.
    pub(super) fn extend(&self, span: CleanSpan, acknowledged_end: i64) {
        let partition = &self.partitions[span.partition as usize];
        let mut progress = partition.progress();
        if span.start > progress.clean.end {
            return;
        }
        progress.confirmations += 1;
        if span.end <= progress.clean.end {
            return;
        }
        progress.clean.end = span.end;
        let sent_bytes = partition.sent_bytes.load(Relaxed);
        let answered_bytes = sent_bytes.saturating_sub(partition.in_flight_bytes.load(Relaxed));
        let cleared_bytes = if span.end >= acknowledged_end {
            answered_bytes
        } else if span.end >= progress.pending_end {
            progress.pending_bytes
        } else {
            return;
        };
        partition.cleared_bytes.fetch_max(cleared_bytes, Relaxed);
        progress.pending_end = acknowledged_end;
        progress.pending_bytes = answered_bytes;
    }

    /// Returns the offsets of `partition` that have been checked since the load was planned.
    pub(crate) fn clean_span(&self, partition: usize) -> CleanSpan {
        self.partitions[partition].progress().clean
    }

    /// Returns a number that grows whenever anyone confirms the checked offsets of `partition`.
    pub(crate) fn confirmations(&self, partition: usize) -> u64 {
        self.partitions[partition].progress().confirmations
    }

    /// Returns the bytes that count against the allowance of `partition`.
    #[inline]
    pub(crate) fn unchecked_bytes(&self, partition: usize) -> u64 {
        let Partition { sent_bytes, cleared_bytes, .. } = &self.partitions[partition];
        sent_bytes.load(Relaxed).saturating_sub(cleared_bytes.load(Relaxed))
    }

    #[inline]
    pub(crate) fn exhausted_partition(&self) -> Option<i32> {
        self.exhausted_partition.get().copied()
    }
}

impl Partition {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state of one partition that ends at offset 10, with an allowance of 100 bytes.
    fn checked(counts_uncompressed: bool) -> CheckedOffsets {
        let allowance = Allowance { bytes: 100, retention_bytes: 1_000, counts_uncompressed };
        CheckedOffsets::new([10].into_iter(), Some(allowance))
    }

    fn span(start: i64, end: i64) -> CleanSpan {
        CleanSpan { partition: 0, start, end }
    }

    #[test]
    fn a_partition_takes_its_allowance_beyond_the_checked_offset_and_not_a_byte_more() {
        let checked = checked(false);
        assert!(checked.admit(0, 100, 900));
        checked.extend(span(10, 20), 20);
        assert!(checked.admit(0, 100, 900));
        assert_eq!(checked.exhausted_partition(), None);
        assert!(!checked.admit(0, 1, 1));
        assert_eq!(checked.exhausted_partition(), Some(0));
    }

    #[test]
    fn a_batch_that_the_brokers_recompress_counts_with_its_uncompressed_size() {
        assert!(checked(true).admit(0, 10, 100));
        assert!(!checked(true).admit(0, 10, 101));
    }

    #[test]
    fn a_check_that_trails_the_load_clears_only_the_bytes_that_it_has_passed() {
        let checked = checked(false);
        for (checked_end, acknowledged_end, unchecked_bytes) in
            [(15, 20, 20), (19, 30, 40), (20, 40, 40), (20, 50, 60), (45, 60, 40)]
        {
            assert!(checked.admit(0, 20, 20));
            checked.extend(span(10, checked_end), acknowledged_end);
            assert_eq!(checked.unchecked_bytes(0), unchecked_bytes, "{checked_end}");
        }
    }

    #[test]
    fn a_reader_that_began_later_counts_only_once_the_gap_has_been_checked() {
        let checked = checked(false);
        checked.admit(0, 50, 50);
        checked.extend(span(11, 30), 30);
        assert_eq!((checked.unchecked_bytes(0), checked.confirmations(0)), (50, 0));
        checked.extend(span(10, 11), 30);
        checked.extend(span(11, 30), 30);
        assert_eq!((checked.unchecked_bytes(0), checked.clean_span(0)), (0, span(10, 30)));
    }

    #[test]
    fn a_batch_is_cleared_only_by_a_check_that_follows_its_response() {
        let checked = checked(false);
        assert!(checked.admit(0, 30, 30) && checked.admit(0, 70, 70));
        let held_bytes = checked.hold(0, 70, 70);
        checked.extend(span(10, 20), 20);
        assert_eq!(checked.unchecked_bytes(0), 70);
        checked.release(0, held_bytes);
        checked.extend(span(10, 25), 30);
        assert_eq!(checked.unchecked_bytes(0), 70);
        checked.extend(span(10, 30), 30);
        assert_eq!(checked.unchecked_bytes(0), 0);
    }
}
