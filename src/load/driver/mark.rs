//! Tells whose a batch is, by the [`payload`] header of its first record.
//!
//! A valid header marks a batch as ackmark's, and its seed names the cell. The upper half of the seed also
//! says whether the run wrote among other records. Both survive a broker that recompresses the batch or
//! sets its timestamps.

use bytes::Bytes;

use super::payload::{self, HEADER_BYTES, Payload, PayloadHeader};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::MonotonicTime;
use crate::load::client::given_topic::Author;
use crate::runtime::measure::clock;

/// The part of a seed that tells cells apart even if they write among other records.
const CELL_BITS: u64 = u32::MAX as u64;
/// The upper half of such a cell's seed. Other seeds are random, so one in 2^32 has it by chance.
const AMONG_OTHERS: u64 = 0x6d69_7865 << 32;

/// `None` if `batch` is not ackmark's.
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

/// Returns the seed with which a cell marks its batches as written among other records.
pub(crate) fn among_others(seed: u64) -> u64 {
    AMONG_OTHERS | (seed & CELL_BITS)
}

/// Returns the seed for another cell of the same run, whose batches have the same author.
pub(crate) fn sibling_seed(seed: u64) -> u64 {
    seed ^ CELL_BITS
}

/// Whether `mark` is that of a load's batch, and not that of a [`keyless_batch`].
#[inline]
pub(super) fn is_of_load(mark: PayloadHeader) -> bool {
    mark.seed & CELL_BITS != 0
}

/// The smallest batch that has a mark. Its record has no key.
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
