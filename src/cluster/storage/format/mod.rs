//! The on-disk formats of a log: the small files beside the segments, and how batches are framed
//! and found in a segment.

pub(super) mod checkpoint;
pub(super) mod group_scan;
pub(super) mod index;
pub(super) mod log_start;
pub(super) mod lookalike;
pub(super) mod metadata_file;
pub(super) mod producer_state;
pub(super) mod scan;
pub(super) mod trailer;
pub(super) mod versions;
