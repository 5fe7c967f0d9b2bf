//! A simulated disk under the real storage code.
//!
//! The files are real and live in memory. What is simulated is which of their bytes and names are
//! durable, when operations complete, and whether there is space.

mod drive;
mod files;
pub(super) mod inodes;
mod jobs;

use super::disk::device;
use super::memory::aligned::Chunk;
use super::{PartitionLog, StorageError};
use crate::types::{LeaderEpoch, Offset};

pub(crate) use drive::{Drive, must};
pub(crate) use files::{Completion, OpenFiles, Transfer};
pub(crate) use jobs::Jobs;

/// The operations in flight without the sync of `flush.ms`, for a negative control.
pub(crate) fn groups_in_flight(log: &PartitionLog) -> usize {
    log.groups_in_flight()
}

/// Appends a batch of any size as if it were a large one that was received into the shard's memory.
/// Its length decides whether it began its frame, followed the log's last batch, or lay anywhere.
pub(crate) fn append_as_received(
    log: &mut PartitionLog,
    batch: &[u8],
    base_offset: Offset,
    end_offset: Offset,
    leader_epoch: LeaderEpoch,
    stamp: bool,
) -> Result<(), StorageError> {
    let alignment = device::memory_alignment(log.segments.spec.block_bytes);
    let skews = [0, 0, log.writes.tail.append_position() as usize, batch.len()];
    let skew = skews[batch.len() % skews.len()] % alignment;
    let mut frame = Chunk::new(skew + batch.len(), alignment);
    frame.pad_to(skew);
    let range = frame.append(batch, |_| ());
    let batch = frame.view(range);
    log.append_with(&batch, Some(&batch), base_offset, end_offset, leader_epoch, stamp)
}
