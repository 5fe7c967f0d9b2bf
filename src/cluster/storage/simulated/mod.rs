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

/// The operations in flight without the sync of `flush.ms`, for a negative control.
pub(crate) fn groups_in_flight(log: &PartitionLog) -> usize {
    log.groups_in_flight()
}

/// Appends a batch of any size as if it were a large one that was received into the shard's memory.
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

/// The same for the batches of a fetch response. Returns how many it appended.
pub(crate) fn append_as_fetched(
    log: &mut PartitionLog,
    records: &[u8],
) -> Result<usize, StorageError> {
    let records = as_received(log, records);
    log.splice_runs(&records)
}

/// Their length decides whether they began their frame, followed the log's last batch, or lay anywhere.
fn as_received(log: &PartitionLog, records: &[u8]) -> Bytes {
    let alignment = device::memory_alignment(log.segments.spec.block_bytes);
    let skews = [0, 0, log.writes.tail.append_position() as usize, records.len()];
    let skew = skews[records.len() % skews.len()] % alignment;
    let mut frame = Chunk::new(skew + records.len(), alignment);
    frame.pad_to(skew);
    let range = frame.append(records, |_| ());
    frame.view(range)
}
