//! A simulated disk under the real storage code.
//!
//! The files are real and live in memory. What is simulated is which of their bytes and names are
//! durable, when operations complete, and whether there is space.

mod drive;
mod files;
pub(super) mod inodes;
mod jobs;

use bytes::Bytes;

use super::disk::device;
use super::memory::aligned::Chunk;
use super::{PartitionLog, StorageError};
use crate::kafka::types::{LeaderEpoch, Offset};

pub(crate) use drive::{Drive, must};
pub(crate) use files::{Completion, OpenFiles, Transfer};
pub(crate) use jobs::Jobs;

/// Returns the log's operations in flight without counting the sync of `flush.ms`. The simulator
/// uses this as a deliberate defect.
pub(crate) fn groups_in_flight(log: &PartitionLog) -> usize {
    log.groups_in_flight()
}

/// Appends a batch of any size by the path for large batches, which stay in their receive buffer
/// instead of being copied.
pub(crate) fn append_as_received(
    log: &mut PartitionLog,
    batch: &[u8],
    base_offset: Offset,
    end_offset: Offset,
    leader_epoch: LeaderEpoch,
    stamp: bool,
) -> Result<(), StorageError> {
    let batch = as_received(log, batch);
    log.append_with(&batch, Some(&batch), base_offset, end_offset, leader_epoch, stamp)
}

/// Appends the batches of a fetch response by the path that leaves them in their receive buffer
/// instead of copying them. Returns how many it appended.
pub(crate) fn append_as_fetched(
    log: &mut PartitionLog,
    records: &[u8],
) -> Result<usize, StorageError> {
    let records = as_received(log, records);
    log.splice_runs(&records)
}

/// Copies `records` into a new buffer, as if they had been received. Their length serves as a
/// random choice of their alignment: page-aligned, aligned like the log's next append, or
/// arbitrary.
fn as_received(log: &PartitionLog, records: &[u8]) -> Bytes {
    let alignment = device::memory_alignment(log.segments.spec.block_bytes);
    let skews = [0, 0, log.writes.tail.append_position() as usize, records.len()];
    let skew = skews[records.len() % skews.len()] % alignment;
    let mut frame = Chunk::new(skew + records.len(), alignment);
    frame.pad_to(skew);
    let range = frame.append(records, |_| ());
    frame.view(range)
}
