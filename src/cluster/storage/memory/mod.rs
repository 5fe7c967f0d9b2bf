//! The recent end of a log in memory, from which it is written and mostly read.

pub(super) mod aligned;
pub(super) mod spliced;
pub(super) mod tail;
pub(super) mod tail_chunk;
