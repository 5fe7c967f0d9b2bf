//! Appends a follower's fetched batches without copying them, in runs of consecutive batches that
//! stay in the receive buffer.
//!
//! A follower does not modify batches, so the log can refer to a whole run in that buffer (splice
//! it) as if it were one large batch.

use bytes::Bytes;

use super::format::lookalike::Placement;
use super::memory::tail::SPLICED_BYTES_MIN;
use super::{PartitionLog, StorageError};
use crate::kafka::record::{self, BatchHeader};
use crate::runtime::measure::clock;

/// The target length of a run of fetched batches that is appended without a copy, in bytes: a run
/// ends with the batch that reaches it. This keeps the log's chunks of memory and their writes at
/// their usual size, and leaves little to copy before a roll.
const RUN_BYTES: usize = 256 << 10;

impl PartitionLog {
    /// Appends as many of the first batches of `records` as need no copy, and returns their number.
    /// The batches must carry their offsets and epochs. The caller appends the others one by one,
    /// which also rolls the segment and reports an invalid batch.
    pub(crate) fn append_in_place(&mut self, records: &Bytes) -> Result<usize, StorageError> {
        if self.writes.tail.may_splice(records) { self.splice_runs(records) } else { Ok(0) }
    }

    /// Appends fetched batches without a copy, like [`PartitionLog::append_in_place`], but even if
    /// `records` is short or lies outside the memory pool.
    pub(super) fn splice_runs(&mut self, records: &Bytes) -> Result<usize, StorageError> {
        self.health.check()?;
        // A journaled log never splices (keeps batches in their receive buffer instead of copying
        // them), because the journal needs each batch in one piece.
        if self.journaled.is_some() {
            return Ok(0);
        }
        self.make_files()?;
        let (mut rest, mut appended) = (records.clone(), 0);
        while !rest.is_empty() {
            let run = rest.split_to(run_bytes(&rest));
            let fits = |position| self.segments.spec.fits(position, run.len());
            if !self.writes.tail.make_room_to_splice(&run, fits) {
                break;
            }
            let (batches, bytes) = self.admit(&run);
            if batches > 0 {
                self.writes.tail.append_run(&run.slice(..bytes));
                self.writes.appended(bytes);
                appended += batches;
            }
            if bytes < run.len() {
                break;
            }
        }
        Ok(appended)
    }

    /// Adds the leading batches of `run` to the index and the log's contents, up to the first that
    /// may not follow in the active segment. Returns the number of batches added and their total
    /// bytes.
    fn admit(&mut self, run: &[u8]) -> (usize, usize) {
        let (tail, segment) = (&self.writes.tail, self.segments.active().base_offset);
        let (mut batches, mut bytes) = (0, 0);
        for (header, range) in record::batches(run).flatten() {
            let BatchHeader { base_offset, leader_epoch, .. } = header;
            let (batch, end_offset) = (&run[range], header.end_offset());
            let position = tail.append_position() + bytes as u64;
            let placement = Placement { segment, position, base_offset, leader_epoch };
            let previous = || match bytes {
                0 => tail.end_of_batch(base_offset.plus(-1)),
                _ => Some(&run[..bytes]),
            };
            if self.contents.check(batch, base_offset, end_offset, leader_epoch, false).is_err()
                || (!self.segments.spec.recycles() && placement.has_lookalike(batch, previous))
            {
                break;
            }
            self.segments.active_mut().note(base_offset, position, &header, clock::wall_ms);
            self.contents.append(&header, end_offset, leader_epoch);
            (batches, bytes) = (batches + 1, bytes + batch.len());
        }
        (batches, bytes)
    }
}

/// Returns the length in bytes of the first run of batches in `records`, which is about
/// `RUN_BYTES`. The run includes any remainder that would be too short to append without a copy.
fn run_bytes(records: &[u8]) -> usize {
    let mut ends = record::batches(records).flatten().map(|(_, range)| range.end);
    match ends.find(|end| *end >= RUN_BYTES) {
        Some(end) if records.len() - end >= SPLICED_BYTES_MIN => end,
        _ => records.len(),
    }
}
