//! Bytes on disk: the partition log.
//!
//! A [`PartitionLog`] plans and issues writes through [`crate::engine::Io`], holds the recent end of
//! the log in memory, and recovers what a disk holds. It knows the log format and the durability
//! modes; it knows no engine, no replication rule and no Kafka request.
//!
//! In reading order: `log` (the append), `contents` (what batches add up to), `write` (memory, commit
//! groups out, completions in), `segments` (files, rolls, checkpoints), `read`, `cut` (truncate,
//! restart), `close`, `open` and `recovery`, `unwritten` (no record yet, no files). Below them: `tail`
//! (memory), `commit` (the durable prefix), `health`, `submit`, `segment`, `index`, `checkpoint`,
//! `producer_state`, `scan`, `rest`, `stored` (for those who only look), `preparer` (the background
//! thread), `device` (O_DIRECT), `disk_faults` (on demand), `mode`, `aligned` (the unsafe).

mod aligned;
mod checkpoint;
mod close;
mod commit;
mod contents;
mod cut;
mod delete;
mod device;
mod disk_faults;
mod error;
mod health;
mod index;
mod log;
mod mode;
mod open;
mod preparer;
mod producer_state;
mod read;
mod recovery;
mod rest;
mod retention;
mod scan;
mod segment;
mod segments;
mod stored;
mod stored_files;
mod submit;
mod tail;
mod tail_chunk;
mod unwritten;
mod write;

#[cfg(test)]
mod tests;

pub use close::close_all;
pub use contents::Contents;
pub use device::{DirectIo, direct_io};
pub use disk_faults::{DiskFault, DiskFaults};
pub use error::StorageError;
pub use log::{LogStats, PartitionLog, active_segment_start, forget_oldest, memory_bytes};
pub use mode::{default_route, validate};
pub use preparer::Preparer;
pub use read::{DiskRead, Read};
pub use recovery::Recovery;
pub use retention::SegmentSummary;
pub use stored::{StoredBatch, StoredBatches};
pub use stored_files::{distrust, forget_close, is_log, look_again, topic_of};
