//! Stores partition logs on disk.
//!
//! A [`PartitionLog`] plans and issues writes through [`crate::runtime::engine::Io`], keeps its
//! most recent batches in memory, and recovers its files at start-up. It knows the log format and
//! the durability modes, but no engine, replication rule or Kafka request.
//!
//! A broker opens its logs through `shard`, which owns what they share: the memory pool, the
//! `journal`, and deletions. Such a log never waits for the file system on the event loop. A log
//! from [`PartitionLog::open`] is *standalone*: it runs the same code, but blocks where a broker's
//! log would be woken by a background thread.
//!
//! | part | modules |
//! |---|---|
//! | append and read | `log`, `runs`, `contents`, `memory`, `read` |
//! | `segments` layout | `write` |
//! | `journal` layout | `journaled`, `journal`, `copy`, `shard`; `ring` for earlier releases |
//! | rolling, truncation and deletion | `segments`, `segment`, `cut`, `salvage`, `retention`, `delete`, `unwritten` |
//! | blocking file operations | `background` |
//! | start-up and shutdown | `open`, `recovery`, `close` |
//! | file formats and disks | `format`, `disk`, `simulated` |

mod background;
mod close;
mod contents;
mod copy;
mod cut;
mod delete;
mod disk;
mod error;
mod format;
mod health;
mod journal;
mod journaled;
mod log;
mod memory;
mod open;
mod read;
mod recovery;
mod retention;
mod ring;
mod runs;
mod salvage;
mod segment;
mod segments;
mod shard;
pub(crate) mod simulated;
mod stored;
mod unwritten;
mod write;

#[cfg(test)]
mod tests;

pub use background::preparer::Preparer;
pub(crate) use close::CLEAN_STOP_FILE;
pub use close::close_all;
pub use contents::Contents;
pub(crate) use delete::{move_log, release_reservations};
pub(crate) use disk::device::sync_directory;
pub use disk::device::{DirectIo, direct_io};
pub use disk::faults::{DiskFault, DiskFaults};
pub(crate) use disk::space::is_full;
pub(crate) use disk::tree::remove_tree;
pub(crate) use disk::{activity, reserve, watch};
pub use error::StorageError;
pub(crate) use format::metadata_file::{METADATA_COPY_FILE, MetadataFile, OUTDATED_METADATA_FILE};
pub(crate) use format::versions::check_versions;
pub(crate) use journal::files::DIRECTORY as JOURNAL_DIRECTORY;
pub(crate) use journal::journals::Journals;
pub use journal::reading::FinishedRead;
pub use log::{PartitionLog, active_segment_start, forget_oldest, memory_bytes};
pub(crate) use memory::tail_chunk::Runs;
pub use read::{DiskRead, Read};
pub use recovery::Recovery;
pub(crate) use recovery::lone_epoch::doubt_epochs_above;
pub use recovery::stored_files::{distrust, forget_close, is_log, look_again, topic_of};
pub use retention::SegmentSummary;
pub(crate) use salvage::keep_records;
pub(crate) use shard::{ShardStorage, StorageOptions};
pub use stored::{StoredBatch, StoredBatches};
pub use write::mode::{default_route, validate};
