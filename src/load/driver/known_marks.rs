//! Caches the marks (the payload header of a batch's first record) of the compressed batch bodies
//! that a consumer has already read.
//!
//! When a load is split among several load generators with `--share`, a consumer mostly fetches the
//! others' batches, which no local producer has announced to it. Reading such a batch's mark
//! decompresses a whole block, which is usually the whole batch. All load generators send the same
//! bodies repeatedly, so with this cache each body is decompressed only once.
//!
//! Hot path: only a new body allocates.

use std::collections::BTreeMap;

use super::mark;
use super::payload::PayloadHeader;
use crate::kafka::record::HEADER_BYTES;
use crate::kafka::types::crc;

/// The most compressed batch bodies whose payload header one consumer thread caches, in about 20
/// MiB. Further bodies are decompressed every time. Evicting the oldest would not help, since
/// bodies are sent in rotation.
const BODIES_MAX: usize = 1 << 18;

/// Identifies a compressed body by its length and the checksums of its two halves. With a single
/// checksum, an application's batch could pass for one of the many remembered bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint {
    bytes: usize,
    checksums: [u32; 2],
}

impl Fingerprint {
    fn of(batch: &[u8]) -> Fingerprint {
        let body = &batch[HEADER_BYTES..];
        let (front, back) = body.split_at(body.len() / 2);
        Fingerprint { bytes: body.len(), checksums: [crc::crc32c(front), crc::crc32c(back)] }
    }
}

#[derive(Debug, Default)]
pub(super) struct KnownMarks {
    by_body: BTreeMap<Fingerprint, PayloadHeader>,
}

impl KnownMarks {
    /// Returns the payload header of the first record of a complete `batch`, as [`mark::of`] does,
    /// from the cache if possible. Only the batches of a load are cached, because no other body
    /// will recur.
    pub(super) fn mark_of(&mut self, batch: &[u8]) -> Option<PayloadHeader> {
        let fingerprint = Fingerprint::of(batch);
        if let Some(&known) = self.by_body.get(&fingerprint) {
            return Some(known);
        }
        let found = mark::of(batch)?;
        if mark::is_of_load(found) && self.by_body.len() < BODIES_MAX {
            self.by_body.insert(fingerprint, found);
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::kafka::record::{BatchBuilder, Compression, Compressor};
    use crate::kafka::types::MonotonicTime;
    use crate::load::driver::payload::Payload;

    const VALUE_BYTES: usize = 200;

    fn batch_with(value: &[u8], timestamp_ms: i64, codec: Compression) -> Bytes {
        let mut builder = BatchBuilder::default();
        builder.start(timestamp_ms);
        builder.push(0, None, value);
        builder.finish_compressed(&mut Compressor::new(codec, false), None)
    }

    fn marked_value(seed: u64, body_number: u64) -> [u8; VALUE_BYTES] {
        let mut value = [0; VALUE_BYTES];
        Payload::new(seed, VALUE_BYTES, 0.5).write(body_number, MonotonicTime(1), &mut value);
        value
    }

    #[test]
    fn each_body_of_each_share_keeps_its_own_mark_behind_any_header() {
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let mut known = KnownMarks::default();
            for timestamp_ms in [10, 20] {
                for (seed, body_number) in [(1, 0), (1, 1), (2, 0), (2, 1)] {
                    let batch = batch_with(&marked_value(seed, body_number), timestamp_ms, codec);
                    let mark = known.mark_of(&batch).unwrap();
                    assert_eq!((mark.seed, mark.sequence), (seed, body_number), "{codec:?}");
                }
                let of_application = batch_with(&[7; VALUE_BYTES], timestamp_ms, codec);
                assert!(known.mark_of(&of_application).is_none(), "{codec:?}");
                assert_eq!(known.by_body.len(), 4, "{codec:?}");
            }
        }
    }

    #[test]
    fn a_known_body_is_not_decompressed_again() {
        let batch = batch_with(&marked_value(1, 5), 0, Compression::Zstd);
        let mut known = KnownMarks::default();
        known.mark_of(&batch).unwrap();
        // With its batch header zeroed, the batch names no codec and cannot be decompressed, so its
        // first record's payload header can only come from the cache.
        let mut unreadable = batch.to_vec();
        unreadable[..HEADER_BYTES].fill(0);
        assert!(mark::of(&unreadable).is_none());
        assert_eq!(known.mark_of(&unreadable).map(|mark| mark.sequence), Some(5));
    }

    #[test]
    fn a_full_store_still_reads_new_marks_and_does_not_grow() {
        let remembered = mark::of(&batch_with(&marked_value(1, 0), 0, Compression::Lz4)).unwrap();
        let entry = |bytes| (Fingerprint { bytes, checksums: [0; 2] }, remembered);
        let mut known = KnownMarks { by_body: (0..BODIES_MAX).map(entry).collect() };
        let mark = known.mark_of(&batch_with(&marked_value(2, 9), 0, Compression::Lz4)).unwrap();
        assert_eq!((mark.seed, mark.sequence, known.by_body.len()), (2, 9, BODIES_MAX));
    }
}
