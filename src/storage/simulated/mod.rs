//! A simulated disk under the real storage code.
//!
//! The files are real and live in memory. What is simulated is which of their bytes and names are
//! durable, when operations complete, and whether there is space.

mod drive;
mod files;
pub(super) mod inodes;
mod jobs;

pub(crate) use drive::{Drive, must};
pub(crate) use files::{Completion, OpenFiles, Transfer};
pub(crate) use jobs::Jobs;

/// The operations in flight without the sync of `flush.ms`, for a negative control.
pub(crate) fn groups_in_flight(log: &super::PartitionLog) -> usize {
    log.groups_in_flight()
}
