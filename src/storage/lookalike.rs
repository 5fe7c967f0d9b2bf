//! Keeps record values that are themselves batches from being taken for a part of the log.
//!
//! A scan goes from each batch to the next, so it enters a payload only where a sector does not hold
//! what was written last. That sector begins with zeros, which are skipped as padding, or with the
//! stale bytes of a recycled file. Either way the scan goes on at a sector boundary. An append
//! therefore looks for a batch header at each sector boundary within its payload:
//!
//! - With an offset of the segment so far, it could stand in for a batch lost with the power. The
//!   append then begins a new segment, at whose start no padding is accepted.
//! - With a later offset, it could continue the segment that reuses the file. The file is then not
//!   recycled.
//!
//! Hot path: reads one byte for each sector.

use super::scan::PADDING_UNIT_BYTES;
use crate::record::{HEADER_BYTES, parse_batch};
use crate::types::Offset;

/// Positions in a batch header, and the only magic.
pub(super) const MAGIC_AT: usize = 16;
const LAST_OFFSET_DELTA_AT: usize = 23;
const RECORD_COUNT_AT: usize = 57;
pub(super) const MAGIC: u8 = 2;

/// A file is reused long before its log is this far on. Without a bound, random payloads would
/// keep most large segments from being recycled.
const OFFSETS_AHEAD_MAX: i64 = 1 << 48;

/// What the payload of one batch has at sector boundaries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lookalikes {
    /// A header with the offset of this batch or an earlier one, but not the segment's first.
    pub(super) of_earlier: bool,
    /// A header with a later offset.
    pub(super) of_later: bool,
}

impl Lookalikes {
    /// Of `batch` with `base_offset`, were it stored at byte `position` of `segment`.
    pub(super) fn find(
        batch: &[u8],
        base_offset: Offset,
        segment: Offset,
        position: u64,
    ) -> Lookalikes {
        let mut found = Lookalikes::default();
        let mut at = PADDING_UNIT_BYTES - (position % PADDING_UNIT_BYTES as u64) as usize;
        while at + HEADER_BYTES <= batch.len() {
            if batch[at + MAGIC_AT] == MAGIC
                && let Some(offset) = claimed_offset(&batch[at..])
            {
                found.of_earlier |= segment < offset && offset <= base_offset;
                let ahead = offset.0.saturating_sub(base_offset.0);
                found.of_later |= (1..OFFSETS_AHEAD_MAX).contains(&ahead);
            }
            at += PADDING_UNIT_BYTES;
        }
        found
    }
}

/// The base offset in `bytes`, if they begin with a batch or with a part of one that later appends
/// could complete.
fn claimed_offset(bytes: &[u8]) -> Option<Offset> {
    let number = |at: usize| bytes.get(at..)?.first_chunk().copied().map(i32::from_be_bytes);
    let has_counts = number(LAST_OFFSET_DELTA_AT)?.checked_add(1) == number(RECORD_COUNT_AT);
    let offset = Offset(i64::from_be_bytes(*bytes.first_chunk()?));
    (has_counts || parse_batch(bytes).is_ok()).then_some(offset)
}
