//! Matches fetched batches to sent ones in a cell that sends the same compressed bodies repeatedly.
//! The mark (payload header) inside such a batch identifies only the body, and not the batch.
//!
//! Before a producer sends a batch, it passes a [`Label`] that describes the batch to the consumer.
//! The consumer finds the label by the checksum of the fetched body, and decompresses the mark only
//! if a broker has recompressed the body. Several batches with the same body may be on their way
//! through one partition. They are told apart by the acknowledged offset or, if the fetch arrives
//! before the acknowledgement, by the producer id, sequence and timestamp in the batch header, as
//! far as the broker has preserved them.
//!
//! Hot path: nothing is done per record.

use std::collections::{BTreeMap, BTreeSet};

use super::mark;
use crate::kafka::record::{BatchHeader, HEADER_BYTES};
use crate::kafka::types::{Offset, crc};
use crate::runtime::measure::dues::Dues;

/// The most descriptions of sent batches (labels) that are kept for one partition. A consumer that
/// falls further behind forgets the oldest batches.
const AWAITED_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct BodyId {
    /// The identifier of this compressed batch body among all that the load sends. It is the
    /// sequence number in the payload header of the body's first record.
    number: u64,
    checksum: u64,
}

impl BodyId {
    pub(super) fn new(number: u64, packed: &[u8]) -> BodyId {
        BodyId { number, checksum: checksum(packed) }
    }

    fn keys(self) -> [Key; 2] {
        [Key::Checksum(self.checksum), Key::Number(self.number)]
    }
}

fn checksum(packed: &[u8]) -> u64 {
    (packed.len() as u64) << 32 | u64::from(crc::crc32c(packed))
}

/// The description of a sent batch, by which the consumer recognises it.
#[derive(Clone, Debug)]
pub(super) struct Label {
    pub(super) first_sequence: u64,
    pub(super) dues: Dues,
    pub(super) body: BodyId,
    pub(super) timestamp_ms: i64,
    /// The producer id and the base sequence, if the producer is idempotent.
    pub(super) producer: Option<(i64, i32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Checksum(u64),
    Number(u64),
}

/// The descriptions (labels) of the sent batches that a consumer has yet to receive from one
/// partition.
#[derive(Debug, Default)]
pub(super) struct Labels {
    /// The labels by the sequence number of their batch's first record, each with the batch's end
    /// offset once it is acknowledged.
    awaited: BTreeMap<u64, (Label, Option<Offset>)>,
    by_body: BTreeSet<(Key, u64)>,
    is_used: bool,
    /// Whether fetched batches have the base timestamp with which they were sent.
    keeps_timestamps: bool,
}

impl Labels {
    /// Returns whether a producer has passed the consumer any description of a sent batch (a
    /// label). The load then sends the same compressed bodies repeatedly, so a payload header alone
    /// does not identify a batch.
    pub(super) fn is_used(&self) -> bool {
        self.is_used
    }

    pub(super) fn add(&mut self, label: Label) {
        self.is_used = true;
        // If a batch was split for being too large, its first half begins with the same sequence
        // number, and the half's label replaces that of the whole batch.
        self.remove(label.first_sequence);
        if self.awaited.len() == AWAITED_MAX
            && let Some(&oldest) = self.awaited.keys().next()
        {
            self.remove(oldest);
        }
        self.by_body.extend(label.body.keys().map(|key| (key, label.first_sequence)));
        self.awaited.insert(label.first_sequence, (label, None));
    }

    pub(super) fn acknowledged(&mut self, first_sequence: u64, end: Offset) {
        if let Some((_, known)) = self.awaited.get_mut(&first_sequence) {
            *known = Some(end);
        }
    }

    /// Forgets the batches that retention has deleted.
    pub(super) fn expire(&mut self, log_start: Offset) {
        self.awaited.retain(|_, (_, end)| end.is_none_or(|end| end > log_start));
        self.by_body.retain(|(_, first_sequence)| self.awaited.contains_key(first_sequence));
    }

    /// Removes and returns the description (label) of the sent batch that the fetched `batch`
    /// matches. Returns `None` if `batch` is a duplicate, or if its payload header does not have
    /// this load's `seed`.
    pub(super) fn take(&mut self, header: &BatchHeader, batch: &[u8], seed: u64) -> Option<Label> {
        let body_number = || Some(mark::of(batch).filter(|mark| mark.seed == seed)?.sequence);
        self.take_by(header, batch, body_number)
    }

    /// Works like [`Labels::take`]. `body_number` returns the sequence number in the payload header
    /// of the batch's first record, or `None` if that header is not this cell's.
    pub(super) fn take_by(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        body_number: impl FnOnce() -> Option<u64>,
    ) -> Option<Label> {
        if self.awaited.is_empty() {
            return None;
        }
        let by_mark = || self.best_match(Key::Number(body_number()?), header);
        let by_bytes = self.best_match(Key::Checksum(checksum(&batch[HEADER_BYTES..])), header);
        let first_sequence = by_bytes.or_else(by_mark)?;
        let label = self.remove(first_sequence)?;
        // A broker that overwrites a batch's base and maximum timestamps with its append time often
        // does so in the millisecond of the send. A fetched timestamp that equals the sent one then
        // does not prove that the broker preserves timestamps.
        let may_be_rewritten =
            header.has_log_append_time() && header.base_timestamp_ms == header.max_timestamp_ms;
        let matches = label.timestamp_ms == header.base_timestamp_ms;
        self.keeps_timestamps = matches && (self.keeps_timestamps || !may_be_rewritten);
        Some(label)
    }

    /// Finds the description (label) of the sent batch that best matches a fetched batch with the
    /// body `key` and `header`, and returns the sequence number of its first record. Of equally
    /// good labels the newest wins, since an older batch that was not acknowledged may have been
    /// lost.
    fn best_match(&self, key: Key, header: &BatchHeader) -> Option<u64> {
        let mut best = None;
        for &(_, first_sequence) in self.by_body.range((key, 0)..=(key, u64::MAX)) {
            let (label, end) = self.awaited.get(&first_sequence)?;
            if *end == Some(header.end_offset()) {
                return Some(first_sequence);
            }
            let has_producer = label.producer == Some((header.producer_id, header.base_sequence));
            let has_timestamp = label.timestamp_ms == header.base_timestamp_ms;
            // Consider a label only if its producer id and sequence or its timestamp match, or if
            // it is unacknowledged and the broker is not known to preserve timestamps. This keeps a
            // duplicate, or a batch that is read again after a truncation, from taking another
            // batch's label.
            let signs = [has_producer, has_timestamp, end.is_none()];
            if has_producer || has_timestamp || (end.is_none() && !self.keeps_timestamps) {
                best = best.max(Some((signs, first_sequence)));
            }
        }
        best.map(|(_, first_sequence)| first_sequence)
    }

    fn remove(&mut self, first_sequence: u64) -> Option<Label> {
        let (label, _) = self.awaited.remove(&first_sequence)?;
        for key in label.body.keys() {
            self.by_body.remove(&(key, first_sequence));
        }
        Some(label)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::kafka::record::{self, BatchBuilder, Compression, Compressor};
    use crate::kafka::types::MonotonicTime;
    use crate::load::driver::payload::Payload;

    const SEED: u64 = 5;
    const BODY: u64 = 77;
    const LOG_APPEND_TIME: i16 = 1 << 3;

    fn batch(seed: u64, codec: Compression) -> Bytes {
        let mut builder = BatchBuilder::default();
        builder.start(0);
        let write =
            |value: &mut [u8]| Payload::new(seed, 99, 0.5).write(BODY, MonotonicTime(1), value);
        builder.push_in_place(None, 99, write);
        builder.finish_compressed(&mut Compressor::new(codec, false), None)
    }

    /// Returns the labels of five batches with the same body, of which the second and the last are
    /// acknowledged.
    fn awaited() -> Labels {
        let mut labels = Labels::default();
        for first_sequence in 1..=5 {
            labels.add(Label {
                first_sequence,
                dues: Dues::together(MonotonicTime(first_sequence), 1),
                body: BodyId::new(BODY, &batch(SEED, Compression::Lz4)[HEADER_BYTES..]),
                timestamp_ms: 10 * first_sequence as i64,
                producer: Some((9, first_sequence as i32)),
            });
        }
        labels.acknowledged(2, Offset(101));
        labels.acknowledged(5, Offset(501));
        labels
    }

    #[test]
    fn batches_with_one_body_are_told_apart_whatever_the_broker_rewrote() {
        for codec in [Compression::Lz4, Compression::Zstd, Compression::None] {
            for (offset, base_sequence, base_timestamp_ms, expected) in
                [(100, -1, 40, 2), (7, 3, 40, 3), (7, -1, 10, 1), (7, -1, 0, 4)]
            {
                let batch = batch(SEED, codec);
                let header = BatchHeader {
                    base_offset: Offset(offset),
                    producer_id: 9,
                    base_sequence,
                    base_timestamp_ms,
                    ..record::parse_batch(&batch).unwrap()
                };
                let label = awaited().take(&header, &batch, SEED).unwrap();
                assert_eq!(label.first_sequence, expected, "{codec:?}");
            }
        }
    }

    #[test]
    fn a_duplicate_takes_no_label_of_another_batch_with_its_body() {
        let (mut labels, batch) = (awaited(), batch(SEED, Compression::Lz4));
        let header = BatchHeader { base_timestamp_ms: 10, ..record::parse_batch(&batch).unwrap() };
        let taken = [(); 2].map(|()| Some(labels.take(&header, &batch, SEED)?.first_sequence));
        assert_eq!(taken, [Some(1), None]);
    }

    #[test]
    fn a_log_append_time_that_matched_by_chance_is_not_expected_to_match_again() {
        let (mut labels, batch) = (awaited(), batch(SEED, Compression::Lz4));
        let mut header = record::parse_batch(&batch).unwrap();
        header.attributes |= LOG_APPEND_TIME;
        let taken = [10, 41].map(|base_timestamp_ms| {
            let header =
                BatchHeader { base_timestamp_ms, max_timestamp_ms: base_timestamp_ms, ..header };
            Some(labels.take(&header, &batch, SEED)?.first_sequence)
        });
        assert_eq!(taken, [Some(1), Some(4)]);
    }

    #[test]
    fn a_duplicate_takes_no_label_where_only_the_largest_timestamp_is_the_brokers() {
        let (mut labels, batch) = (awaited(), batch(SEED, Compression::Lz4));
        let mut header = record::parse_batch(&batch).unwrap();
        header.attributes |= LOG_APPEND_TIME;
        let taken = [(10, 11), (30, 30), (30, 35)].map(|(base_timestamp_ms, max_timestamp_ms)| {
            let header = BatchHeader { base_timestamp_ms, max_timestamp_ms, ..header };
            Some(labels.take(&header, &batch, SEED)?.first_sequence)
        });
        assert_eq!(taken, [Some(1), Some(3), None]);
    }

    #[test]
    fn a_label_is_taken_once_and_neither_by_another_cell_nor_after_it_has_expired() {
        let mut labels = awaited();
        labels.expire(Offset(501));
        for (seed, expected) in [(SEED + 1, 0), (SEED, 3)] {
            let batch = batch(seed, Compression::Lz4);
            let header = record::parse_batch(&batch).unwrap();
            assert_eq!(std::iter::from_fn(|| labels.take(&header, &batch, SEED)).count(), expected);
        }
        assert!(labels.by_body.is_empty());
    }
}
