//! Determines who wrote a batch from its mark, which is the [`payload`] header of its first record.
//!
//! A valid header identifies a batch as ackmark's, and its seed identifies the cell. The upper half
//! of the seed also says whether the run wrote to a topic that held other producers' records. The
//! mark survives a broker that recompresses the batch or overwrites its timestamps.

use bytes::Bytes;

use super::payload::{self, HEADER_BYTES, Payload, PayloadHeader};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::MonotonicTime;
use crate::load::client::existing_topic::Author;
use crate::runtime::measure::clock;

/// The mask for the lower half of a seed. That half identifies one run of the load (a cell), even
/// when the upper half is replaced by `AMONG_OTHERS`.
const CELL_BITS: u64 = u32::MAX as u64;
/// The upper half of the seed of a cell that writes to a topic with other producers' records. Other
/// seeds are random, so one in 2^32 has this value by chance.
const AMONG_OTHERS: u64 = 0x6d69_7865 << 32;

/// Returns the mark of `batch` (the payload header of its first record), or `None` if ackmark did
/// not write the batch.
#[inline]
pub(super) fn of(batch: &[u8]) -> Option<PayloadHeader> {
    payload::parse_header(&record::first_value(batch).ok()??).ok()
}

pub(crate) fn author_of(batch: &[u8]) -> Author {
    author(of(batch))
}

#[inline]
pub(super) fn author(mark: Option<PayloadHeader>) -> Author {
    match mark {
        None => Author::Application,
        Some(mark) if mark.seed & !CELL_BITS == AMONG_OTHERS => Author::AckmarkAmongOthers,
        Some(_) => Author::Ackmark,
    }
}

/// Returns `seed` changed so that it marks batches as written to a topic with other producers'
/// records.
pub(crate) fn among_others(seed: u64) -> u64 {
    AMONG_OTHERS | (seed & CELL_BITS)
}

/// Returns a seed for another load of the same ackmark run. It differs from `seed` only in the
/// lower half, so the batches of the two loads say alike whether the topic had other producers'
/// records.
pub(crate) fn sibling_seed(seed: u64) -> u64 {
    seed ^ CELL_BITS
}

/// Returns whether `mark` belongs to a batch of a generated load, and not to a [`keyless_batch`].
#[inline]
pub(super) fn is_of_load(mark: PayloadHeader) -> bool {
    mark.seed & CELL_BITS != 0
}

/// Returns the smallest batch that is recognised as ackmark's. Its single record has no key, and
/// its value is only a payload header.
pub(crate) fn keyless_batch(is_among_others: bool) -> Bytes {
    let seed = if is_among_others { among_others(0) } else { 0 };
    let mut value = [0; HEADER_BYTES];
    Payload::new(seed, HEADER_BYTES, 0.0).write(0, MonotonicTime::ZERO, &mut value);
    let mut builder = BatchBuilder::default();
    builder.start(clock::wall_ms());
    builder.push(0, None, &value);
    builder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_zeros_nor_a_tombstone_nor_a_short_value_is_ackmarks() {
        assert_eq!(author_of(&keyless_batch(false)), Author::Ackmark);
        for value in [Some(&[0; HEADER_BYTES][..]), Some(b"order"), Some(b""), None] {
            let mut builder = BatchBuilder::default();
            builder.start(0);
            builder.push_nullable(0, None, value);
            assert_eq!(author_of(&builder.finish()), Author::Application, "{value:?}");
        }
    }

    #[test]
    fn only_a_run_among_other_records_says_so_and_its_cells_still_differ() {
        let author_with =
            |seed| author(Some(PayloadHeader { sequence: 0, seed, intended: MonotonicTime::ZERO }));
        for seed in [1, u64::MAX, 0x9e37_79b9_7f4a_7c15, AMONG_OTHERS ^ (1 << 32)] {
            let marked = among_others(seed);
            assert_eq!([seed, sibling_seed(seed)].map(author_with), [Author::Ackmark; 2]);
            assert_eq!(
                [marked, sibling_seed(marked)].map(author_with),
                [Author::AckmarkAmongOthers; 2]
            );
            assert!(marked != sibling_seed(marked) && marked != among_others(seed.wrapping_add(1)));
        }
        assert_eq!(author_of(&keyless_batch(true)), Author::AckmarkAmongOthers);
        assert!(!is_of_load(of(&keyless_batch(true)).unwrap()));
    }
}
