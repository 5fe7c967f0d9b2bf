//! Determines who wrote a batch from its mark, which is the [`payload`] header of its first record.
//!
//! A valid header identifies a batch as ackmark's, and its seed identifies the cell. The upper half
//! of the seed also says whether the run wrote to a topic that held other producers' records. The
//! mark survives a broker that recompresses the batch or overwrites its timestamps.

use bytes::Bytes;

use super::payload::{self, HEADER_BYTES, Payload, PayloadHeader};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::MonotonicTime;
use crate::load::client::checked_offsets::CleanSpan;
use crate::load::client::existing_topic::Author;
use crate::runtime::measure::clock;

/// The mask for the lower half of a seed. That half identifies one run of the load (a cell), even
/// when the upper half is replaced by `AMONG_OTHERS`.
const CELL_BITS: u64 = u32::MAX as u64;
/// The upper half of the seed of a cell that writes to a topic with other producers' records. Other
/// seeds are random, so one in 2^32 has this value by chance.
const AMONG_OTHERS: u64 = 0x6d69_7865 << 32;
/// The seed of a [`report_batch`], whose lower half is that of no load.
const REPORT: u64 = 0x7370_616e << 32;
/// The seed of the light clients' records whose delivery is timed. Its lower half is that of no load.
const TIMED_LIGHT: u64 = 0x6c69_7465 << 32;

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

/// Returns whether `mark` belongs to a batch of a generated load, and not to a light client's, a
/// [`keyless_batch`] or a [`report_batch`].
#[inline]
pub(super) fn is_of_load(mark: PayloadHeader) -> bool {
    mark.seed & CELL_BITS != 0
}

/// Marks `value` as that of a light client, which writes to the load's partitions, and which was to
/// send it at `due`. If `is_timed`, the load's consumer reports when it receives the record.
pub(crate) fn write_light(value: &mut [u8], due: MonotonicTime, is_timed: bool) {
    let seed = if is_timed { TIMED_LIGHT } else { 0 };
    Payload::new(seed, value.len(), 0.0).write_header(0, due, value);
}

/// Returns the intended send time in `mark`, if that belongs to a timed batch of a light client.
pub(super) fn timed_light_due(mark: PayloadHeader) -> Option<MonotonicTime> {
    (mark.seed == TIMED_LIGHT).then_some(mark.intended)
}

/// Returns the smallest batch that is recognised as ackmark's. Its single record has no key, and
/// its value is only a payload header.
pub(crate) fn keyless_batch(is_among_others: bool) -> Bytes {
    single_record(if is_among_others { among_others(0) } else { 0 }, &[])
}

/// Returns a batch in which one of several load generators (`--share`) reports `spans` to another.
/// After the payload header, each span has its partition, start and end as little-endian 64-bit
/// integers.
pub(crate) fn report_batch(spans: &[CleanSpan]) -> Bytes {
    let numbers = spans.iter().flat_map(|span| [span.partition.into(), span.start, span.end]);
    let body: Vec<u8> = numbers.flat_map(i64::to_le_bytes).collect();
    single_record(REPORT, &body)
}

/// Returns the spans of a [`report_batch`], or none if `batch` is any other batch.
pub(super) fn reported_spans(batch: &[u8]) -> Vec<CleanSpan> {
    let is_report =
        |value: &[u8]| payload::parse_header(value).is_ok_and(|mark| mark.seed == REPORT);
    let Some(value) = record::first_value(batch).ok().flatten().filter(|value| is_report(value))
    else {
        return Vec::new();
    };
    let (numbers, _) = value[HEADER_BYTES..].as_chunks::<8>();
    let spans = numbers.as_chunks::<3>().0.iter().filter_map(|span| {
        let [partition, start, end] = span.map(i64::from_le_bytes);
        Some(CleanSpan { partition: partition.try_into().ok()?, start, end })
    });
    spans.collect()
}

/// Returns a batch of one record without a key, whose value is a payload header and `body`.
fn single_record(seed: u64, body: &[u8]) -> Bytes {
    let mut value = [&[0; HEADER_BYTES][..], body].concat();
    Payload::new(seed, value.len(), 0.0).write_header(0, MonotonicTime::ZERO, &mut value);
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
    fn a_report_is_ackmarks_but_no_part_of_a_load_and_keeps_its_spans() {
        let spans = [(0, 0, 7), (999, 1 << 40, i64::MAX)]
            .map(|(partition, start, end)| CleanSpan { partition, start, end });
        let batch = report_batch(&spans);
        assert_eq!(author_of(&batch), Author::Ackmark);
        assert!(!is_of_load(of(&batch).unwrap()));
        assert_eq!(reported_spans(&batch), spans);
        assert_eq!(reported_spans(&single_record(0, &[0; 24])), []);
    }

    #[test]
    fn a_light_record_is_no_part_of_a_load_and_no_other_record_is_timed_as_one() {
        let (due, mut value) = (MonotonicTime(7), [0; 100]);
        for is_timed in [true, false] {
            write_light(&mut value, due, is_timed);
            let mark = payload::parse_header(&value).unwrap();
            assert_eq!((author(Some(mark)), is_of_load(mark)), (Author::Ackmark, false));
            assert_eq!(timed_light_due(mark), is_timed.then_some(due));
        }
        for seed in [1, TIMED_LIGHT + 1, REPORT] {
            assert_eq!(timed_light_due(of(&single_record(seed, &[])).unwrap()), None);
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
