//! Bytes on disk: the partition log.
//!
//! A [`PartitionLog`] plans and issues writes through [`crate::engine::Io`], holds the recent end of
//! the log in memory, and recovers what a disk holds. It knows the log format and the durability
//! modes; it knows no engine, no replication rule and no Kafka request.
//!
//! A broker opens its logs through `shard`, which owns what they share: the memory pool, the
//! `journal`, and deletions. Such a log never waits for the file system on the event loop. A log
//! from [`PartitionLog::open`] is standalone: it runs the same code, and blocks where the other
//! would be woken.
//!
//! | part | modules |
//! |---|---|
//! | append and read | `log`, `contents`, `tail`, `spliced`, `aligned`, `lookalike`, `trailer`, `read` |
//! | `segments` layout | `write`, `commit`, `flushing`, `throttle`, `submit`, `mode` |
//! | `journal` layout | `journaled`, `journal`, `shard` |
//! | rolling and shortening | `segments`, `segment`, `cut`, `retention`, `delete`, `unwritten` |
//! | background threads | `background`, `queue`, `tasks`, `preparer`, `allocation`, `space`, `reserve`, `reclaim`, `recycle` |
//! | start and stop | `open`, `recovery`, `scan`, `group_scan`, `rest`, `leftovers`, `close`, `stored_files`, `versions` |
//! | small files | `index`, `checkpoint`, `log_start`, `producer_state`, `metadata_file` |
//! | simulated disk | `simulated`, `substitute` |

mod aligned;
mod allocation;
mod background;
mod checkpoint;
mod close;
mod commit;
mod contents;
mod cut;
mod delete;
mod deprecated;
mod device;
mod disk_faults;
mod error;
mod flushing;
mod group_scan;
mod health;
mod index;
mod journal;
mod journaled;
mod leftovers;
mod log;
mod log_start;
mod lookalike;
mod metadata_file;
mod mode;
mod open;
mod preparer;
mod producer_state;
mod queue;
mod read;
mod reclaim;
mod recovery;
mod recycle;
pub(crate) mod reserve;
mod rest;
mod retention;
mod scan;
mod segment;
mod segments;
mod shard;
pub(crate) mod simulated;
mod space;
mod spliced;
mod stored;
mod stored_files;
mod submit;
mod substitute;
mod tail;
mod tail_chunk;
mod tasks;
mod throttle;
mod trailer;
mod unwritten;
mod versions;
mod write;

#[cfg(test)]
mod tests;

pub use close::close_all;
pub use contents::Contents;
pub(crate) use delete::{copy_log_from, move_log, remove_log};
pub(crate) use device::sync_directory;
pub use device::{DirectIo, direct_io};
pub use disk_faults::{DiskFault, DiskFaults};
pub use error::StorageError;
pub use log::{LogStats, PartitionLog, active_segment_start, forget_oldest, memory_bytes};
pub(crate) use metadata_file::{METADATA_COPY_FILE, MetadataFile, OUTDATED_METADATA_FILE};
pub use mode::{default_route, validate};
pub use preparer::Preparer;
pub use read::{DiskRead, Read};
pub use recovery::Recovery;
pub use retention::SegmentSummary;
pub(crate) use shard::{ShardStorage, StorageOptions};
pub(crate) use space::is_full;
pub use stored::{StoredBatch, StoredBatches};
pub use stored_files::{distrust, forget_close, is_log, look_again, topic_of};
pub(crate) use tail_chunk::Runs;
pub(crate) use versions::check_versions;
