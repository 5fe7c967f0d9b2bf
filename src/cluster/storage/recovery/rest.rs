//! Examines the bytes after the last valid batch of a segment, which are zeros, a torn tail, or a
//! hole followed by more batches.
//!
//! A batch found here may be a record's value, so it is only reported and does not affect recovery.
//! Values can also look like the headers of any number of long batches, so the search has a budget.

use crate::kafka::record::{BatchHeader, HEADER_BYTES, check_crc, parse_batch};
use crate::kafka::types::Offset;

use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::PIECE_BYTES;
use crate::cluster::storage::format::lookalike::{MAGIC, MAGIC_AT, has_counts};
use crate::cluster::storage::format::scan::Window;

/// The most offsets by which a batch after a hole may be ahead of the log's end. One that is
/// further ahead cannot belong to the same log.
const OFFSETS_AHEAD_MAX: i64 = 1 << 31;

/// The limit on the search for batches after a segment's valid end: candidates are checked until
/// their sizes add up to this many times the bytes examined. Torn batches do not overlap, so they
/// use at most half of that, which leaves enough for the first intact batch.
const SEARCH_BUDGET_FACTOR: u64 = 2;

/// What follows the last valid batch of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Rest {
    /// The byte position after the last non-zero byte, or the start of the search if all are zero.
    pub(in crate::cluster::storage) nonzero_end: u64,
    /// Whether the bytes include a complete batch with a valid CRC and an offset at or past the
    /// expected one.
    pub(in crate::cluster::storage) has_batch: bool,
}

/// Examines the file from byte `from` to its end. `expected` is the offset that would come next.
pub(in crate::cluster::storage) fn examine_rest(
    window: &mut Window<'_>,
    from: u64,
    expected: Offset,
) -> Result<Rest, StorageError> {
    let mut rest = Rest { nonzero_end: from, has_batch: false };
    let mut at = from;
    let mut budget_bytes = SEARCH_BUDGET_FACTOR * window.length().saturating_sub(from);
    while at < window.length() {
        let piece = window.piece(at, PIECE_BYTES)?;
        let length = piece.len() as u64;
        if let Some(last) = piece.iter().rposition(|byte| *byte != 0) {
            rest.nonzero_end = at + last as u64 + 1;
            for magic in magics(piece) {
                if !rest.has_batch
                    && let Some(start) = (at + magic as u64).checked_sub(MAGIC_AT as u64)
                    && start >= from
                {
                    rest.has_batch = is_batch(window, start, expected, &mut budget_bytes)?;
                }
            }
        }
        at += length;
    }
    Ok(rest)
}

/// Returns the positions in `piece` whose byte equals a batch's magic.
fn magics(piece: &[u8]) -> Vec<usize> {
    let found = piece.iter().enumerate().filter(|(_, byte)| **byte == MAGIC);
    found.map(|(at, _)| at).collect()
}

fn is_batch(
    window: &mut Window<'_>,
    start: u64,
    expected: Offset,
    budget_bytes: &mut u64,
) -> Result<bool, StorageError> {
    let head = window.bytes(start, HEADER_BYTES)?;
    let Some(size) = declared_size(head, expected) else { return Ok(false) };
    if !has_counts(head) || size as u64 > (window.length() - start).min(*budget_bytes) {
        return Ok(false);
    }
    *budget_bytes -= size as u64;
    let bytes = window.bytes(start, size)?;
    let header = parse_batch(bytes);
    Ok(header.is_ok_and(|header| is_plausible(&header) && check_crc(bytes, &header).is_ok()))
}

/// Returns the size in bytes that a candidate header declares, if its offset could belong to this
/// log.
fn declared_size(head: &[u8], expected: Offset) -> Option<usize> {
    let (offset, rest) = head.split_first_chunk::<8>()?;
    let (length, _) = rest.split_first_chunk::<4>()?;
    let ahead = i64::from_be_bytes(*offset).checked_sub(expected.0)?;
    let size = usize::try_from(i32::from_be_bytes(*length)).ok()? + 12;
    ((0..OFFSETS_AHEAD_MAX).contains(&ahead) && size >= HEADER_BYTES).then_some(size)
}

fn is_plausible(header: &BatchHeader) -> bool {
    header.last_offset_delta >= 0 && header.record_count > 0
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::path::Path;

    use super::*;
    use crate::kafka::record::BatchBuilder;

    const PIECES: usize = 4;

    /// Runs `examine_rest` on a file of false batch headers, each of which claims half the file's
    /// length, followed by one real batch. Returns the result and the number of file reads.
    fn examine(has_counts: bool) -> (Rest, u64) {
        let mut builder = BatchBuilder::default();
        builder.start(0);
        builder.push(0, None, b"value");
        let batch = builder.finish();
        let mut forged = batch.to_vec();
        forged[8..12].copy_from_slice(&((PIECES * PIECE_BYTES / 2) as i32).to_be_bytes());
        forged[HEADER_BYTES - 1] += u8::from(!has_counts);
        forged.resize(4096, 7);
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&forged.repeat(PIECES * PIECE_BYTES / forged.len())).unwrap();
        file.write_all(&batch).unwrap();
        let mut window = Window::new(&file, Path::new("segment")).unwrap();
        (examine_rest(&mut window, 0, Offset::ZERO).unwrap(), window.reads())
    }

    #[test]
    fn values_that_look_like_headers_cost_a_bounded_number_of_reads() {
        for has_counts in [false, true] {
            let (rest, reads) = examine(has_counts);
            assert!(reads <= 4 * PIECES as u64, "{reads}");
            assert!(rest.has_batch && rest.nonzero_end > (PIECES * PIECE_BYTES) as u64);
        }
    }
}
