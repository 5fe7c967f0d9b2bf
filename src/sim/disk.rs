//! One replica's log as the simulation stores it: whole batches, the last of which may not survive
//! a power failure. Knows no role and no rule; what survives is drawn by whoever crashes it.

use bytes::Bytes;

use crate::protocol::partition::BatchSpan;
use crate::types::Offset;

/// One batch as it is stored and served.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Batch {
    /// Offsets and leader epoch.
    pub span: BatchSpan,
    /// The stamped batch, byte for byte.
    pub bytes: Bytes,
}

/// A replica's log.
/// Invariants: batches are contiguous; `flushed_count <= batches.len()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    start: Offset,
    batches: Vec<Stored>,
    /// Batches that survive a power failure, from the first.
    flushed_count: usize,
    /// The log start offset as stored. Batches below it have expired: only properties see them.
    pub(super) log_start: Offset,
    /// Its broker knows nothing of the producers of batches below.
    pub(super) restarted_at: Offset,
}

/// A batch and a digest of the log up to and with it, so that two logs are compared at one offset
/// instead of byte by byte from the start.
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
    /// Offset the next batch gets.
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(self.start, |stored| stored.batch.span.end_offset)
    }

    /// First offset kept.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// What lies below survives a power failure.
    pub fn flushed_end(&self) -> Offset {
        let last = self.flushed_count.checked_sub(1).map(|last| &self.batches[last]);
        last.map_or(self.start, |stored| stored.batch.span.end_offset)
    }

    /// Where the last segment begins, if each but the last has so many batches.
    pub fn active_segment_start(&self, segment_batches: usize) -> Offset {
        let before = self.batches.len() / segment_batches * segment_batches;
        before.checked_sub(1).map_or(self.start, |last| self.batches[last].batch.span.end_offset)
    }

    /// Batches from the one that holds `from` on.
    pub fn batches_from(&self, from: Offset) -> usize {
        self.batches.len() - self.count_below(from)
    }

    /// Batches that a power failure may take.
    pub fn unflushed_count(&self) -> usize {
        self.batches.len() - self.flushed_count
    }

    /// Appends a batch.
    ///
    /// # Panics
    /// If it does not begin at the end: the machine above miscounted.
    pub fn append(&mut self, batch: Batch) {
        let (end, span) = (self.end(), batch.span);
        assert!(span.base_offset == end, "append at {}, log ends at {end}", span.base_offset);
        let digest = digest(self.batches.last().map_or(0, |stored| stored.digest), &batch.bytes);
        self.batches.push(Stored { batch, digest });
    }

    /// Ends the log at `to`, or before it if a batch spans `to`; gives where. Cuts are durable at once.
    pub fn truncate(&mut self, to: Offset) -> Offset {
        let kept = self.count_below(to);
        self.batches.truncate(kept);
        self.flushed_count = self.flushed_count.min(kept);
        self.end()
    }

    /// Drops everything and begins at `at`.
    pub fn restart(&mut self, at: Offset) {
        *self = Disk { start: at, log_start: at, restarted_at: at, ..Disk::default() };
    }

    /// Everything up to `end` survives a power failure from now on.
    pub fn flush(&mut self, end: Offset) {
        self.flushed_count = self.flushed_count.max(self.count_below(end));
    }

    /// Only what lies below `end` is sure to survive.
    pub(super) fn set_flushed_end(&mut self, end: Offset) {
        self.flushed_count = self.count_below(end);
    }

    /// Power fails: of the batches that are not flushed only the first `kept` are left.
    pub fn lose_unflushed(&mut self, kept: usize) {
        let kept = (self.flushed_count + kept).min(self.batches.len());
        self.batches.truncate(kept);
        self.flushed_count = kept;
    }

    /// The batches from the one that holds `from` on that end at `until` at the latest.
    pub fn batches(&self, from: Offset, until: Offset) -> impl DoubleEndedIterator<Item = &Batch> {
        let range = self.count_below(from)..self.count_below(until).max(self.count_below(from));
        self.batches[range].iter().map(|stored| &stored.batch)
    }

    /// Digest of everything below `end`; `None` if no batch ends there.
    pub fn digest_at(&self, end: Offset) -> Option<u64> {
        if end == self.start {
            return Some(0);
        }
        let last = self.count_below(end).checked_sub(1)?;
        let stored = &self.batches[last];
        (stored.batch.span.end_offset == end).then_some(stored.digest)
    }

    /// End and digest of the log at every batch that ends in `(from, until]`.
    pub fn ends_between(&self, from: Offset, until: Offset) -> Vec<(Offset, u64)> {
        let stored = &self.batches[self.count_below(from)..self.count_below(until)];
        stored.iter().map(|stored| (stored.batch.span.end_offset, stored.digest)).collect()
    }

    fn count_below(&self, end: Offset) -> usize {
        self.batches.partition_point(|stored| stored.batch.span.end_offset <= end)
    }
}

/// Digest of a log whose last batch is `bytes`, from the digest before it (FNV-1a).
pub fn digest(before: u64, bytes: &[u8]) -> u64 {
    let start = before ^ 0xcbf2_9ce4_8422_2325;
    bytes
        .iter()
        .fold(start, |digest, &byte| (digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
}
