//! Distinguishes records that retention deleted from records that were lost.
//!
//! Deleted records cannot be read back, but their offsets are known from fetches and
//! acknowledgements. That evidence stands in for the deleted part of the log, so a record whose
//! offset was reused still counts as lost.

use super::extents::{Extent, Extents};
use super::history::PartitionHistory;
use super::numbers::Numbers;
use super::replica::Replica;
use crate::kafka::types::Offset;

/// Adds the records that retention deleted below `log_start` to `replica`, at the offsets at which
/// the clients saw them acknowledged or fetched (`history`). Returns how many of the added records
/// were acknowledged.
pub(crate) fn restore(replica: &mut Replica, history: &PartitionHistory, log_start: Offset) -> u64 {
    let stored_from = replica.found.iter().next().map_or(log_start, |first| first.offset);
    let position = |offset: Offset| u64::try_from(offset.0).unwrap_or(0);
    let mut known = Numbers::default();
    known.insert(position(stored_from.min(log_start))..u64::MAX);

    // Where two observations name the same offset, a fetch takes precedence over an
    // acknowledgement, and a later observation over an earlier one.
    let evidence: Vec<&Extent> = history.acknowledged.iter().chain(history.seen.iter()).collect();
    let mut parts = Vec::new();
    for extent in evidence.into_iter().rev() {
        let first = position(extent.offset);
        for part in known.missing(first..first + extent.records) {
            let number = extent.number + (part.start - first);
            parts.push((extent.offset_of(number), number, part.end - part.start));
            known.insert(part);
        }
    }
    parts.sort_unstable();

    let mut log = Extents::default();
    parts.into_iter().for_each(|(offset, number, records)| log.push(offset, number, records));
    let expired = log.index();
    replica.found.iter().for_each(|extent| log.push(extent.offset, extent.number, extent.records));
    replica.found = log;
    history.acknowledged.iter().map(|told| expired.at_the_same_offsets(told).count()).sum()
}
