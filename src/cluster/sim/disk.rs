//! The simulated storage of one replica: a list of batches, whose unflushed tail a power failure
//! may drop. The caller chooses how much survives.

use bytes::Bytes;

use crate::kafka::protocol::partition::BatchSpan;
use crate::kafka::types::Offset;

/// One batch as it is stored and served.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Batch {
    /// The batch's offsets and leader epoch.
    pub span: BatchSpan,
    /// The batch's bytes, after the leader has set its base offset and leader epoch.
    pub bytes: Bytes,
}

/// A replica's log.
/// Invariants: batches are contiguous; `flushed_count <= batches.len()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    start: Offset,
    batches: Vec<Stored>,
    /// The number of leading batches that survive a power failure.
    flushed_count: usize,
    /// The stored log start offset. Earlier batches have expired, and are kept only so that the
    /// simulation's checks can compare whole logs.
    pub(super) log_start: Offset,
    /// The offset at which the log was last restarted empty. The broker has no producer state for
    /// batches below it.
    pub(super) restarted_at: Offset,
}

/// A batch with the digest of the log up to its end, so that two logs can be compared at a single
/// offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Stored {
    batch: Batch,
    digest: u64,
}

impl Default for Disk {
    fn default() -> Disk {
        Disk {
            start: Offset::ZERO,
            batches: Vec::new(),
            flushed_count: 0,
            log_start: Offset::ZERO,
            restarted_at: Offset::ZERO,
        }
    }
}

impl Disk {
    /// Returns the log end offset, at which the next batch is appended.
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(self.start, |stored| stored.batch.span.end_offset)
    }

    /// Returns the offset of the first stored batch, which may have expired.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the offset below which batches survive a power failure.
    pub fn flushed_end(&self) -> Offset {
        let last = self.flushed_count.checked_sub(1).map(|last| &self.batches[last]);
        last.map_or(self.start, |stored| stored.batch.span.end_offset)
    }

    /// Returns the start of the last segment, given `segment_batches` batches per segment.
    pub fn active_segment_start(&self, segment_batches: usize) -> Offset {
        let before = self.batches.len() / segment_batches * segment_batches;
        before.checked_sub(1).map_or(self.start, |last| self.batches[last].batch.span.end_offset)
    }

    /// Returns the number of batches from the one containing `from` to the end.
    pub fn batches_from(&self, from: Offset) -> usize {
        self.batches.len() - self.count_below(from)
    }

    /// Returns the number of batches that a power failure may drop.
    pub fn unflushed_count(&self) -> usize {
        self.batches.len() - self.flushed_count
    }

    /// Appends a batch.
    ///
    /// # Panics
    /// If the batch does not start at the log end, which is a bug in the state machine.
    pub fn append(&mut self, batch: Batch) {
        let (end, span) = (self.end(), batch.span);
        assert!(span.base_offset == end, "append at {}, log ends at {end}", span.base_offset);
        let digest = digest(self.batches.last().map_or(0, |stored| stored.digest), &batch.bytes);
        self.batches.push(Stored { batch, digest });
    }

    /// Truncates to the last batch boundary at or before `to`, durably. Returns the new end.
    pub fn truncate(&mut self, to: Offset) -> Offset {
        let kept = self.count_below(to);
        self.batches.truncate(kept);
        self.flushed_count = self.flushed_count.min(kept);
        self.end()
    }

    /// Drops all batches, and restarts the log at offset `at`.
    pub fn restart(&mut self, at: Offset) {
        *self = Disk { start: at, log_start: at, restarted_at: at, ..Disk::default() };
    }

    /// Makes the batches below `end` survive a power failure.
    pub fn flush(&mut self, end: Offset) {
        self.flushed_count = self.flushed_count.max(self.count_below(end));
    }

    /// Sets the offset below which batches survive a power failure to `end`, even if that lowers
    /// it.
    pub(super) fn set_flushed_end(&mut self, end: Offset) {
        self.flushed_count = self.count_below(end);
    }

    /// Simulates a power failure that spares only the first `kept` unflushed batches.
    pub fn lose_unflushed(&mut self, kept: usize) {
        let kept = (self.flushed_count + kept).min(self.batches.len());
        self.batches.truncate(kept);
        self.flushed_count = kept;
    }

    /// Returns the batches from the one that contains `from` to the last that ends at or before
    /// `until`.
    pub fn batches(&self, from: Offset, until: Offset) -> impl DoubleEndedIterator<Item = &Batch> {
        let range = self.count_below(from)..self.count_below(until).max(self.count_below(from));
        self.batches[range].iter().map(|stored| &stored.batch)
    }

    /// Returns the digest of the log below `end`, or `None` if no batch ends there.
    pub fn digest_at(&self, end: Offset) -> Option<u64> {
        if end == self.start {
            return Some(0);
        }
        let last = self.count_below(end).checked_sub(1)?;
        let stored = &self.batches[last];
        (stored.batch.span.end_offset == end).then_some(stored.digest)
    }

    /// Returns the end offset and the log's digest at every batch that ends in `(from, until]`.
    pub fn ends_between(&self, from: Offset, until: Offset) -> Vec<(Offset, u64)> {
        let stored = &self.batches[self.count_below(from)..self.count_below(until)];
        stored.iter().map(|stored| (stored.batch.span.end_offset, stored.digest)).collect()
    }

    fn count_below(&self, end: Offset) -> usize {
        self.batches.partition_point(|stored| stored.batch.span.end_offset <= end)
    }
}

/// Returns the digest (FNV-1a) of a log after appending the batch `bytes`, given the log's digest
/// `before` it.
pub fn digest(before: u64, bytes: &[u8]) -> u64 {
    let start = before ^ 0xcbf2_9ce4_8422_2325;
    bytes
        .iter()
        .fold(start, |digest, &byte| (digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
}
