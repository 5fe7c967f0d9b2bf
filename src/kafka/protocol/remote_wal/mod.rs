//! Replication through an object store (spec/remote-wal.md): what a leader's shard uploads, and
//! which objects it points followers to.
//!
//! In reading order: [`batcher`] (batches to objects), [`publisher`] (the order in which objects become
//! visible), [`index`] (which object may serve an offset), [`collector`] (deletion), [`event`] (records
//! of the metadata topic), [`reach`] and `predecessors` (whether other zones' buckets are lost),
//! [`planner`] (what a new leader republishes), [`copies`] (the queue of republishing and tiering),
//! [`catalogue`] (the indexes of all partitions), [`uploads`] (the entry point). The store itself is
//! `object_storage`'s.

pub mod batcher;
pub mod catalogue;
pub mod collector;
pub mod copies;
pub mod event;
pub mod index;
pub mod planner;
mod predecessors;
pub mod publisher;
pub mod reach;
pub mod uploads;

#[cfg(test)]
mod tests;

use crate::kafka::types::Offset;

/// Where a follower finds one partition's batches (a slice) in a stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The zone of the bucket.
    pub zone: Option<String>,
    /// The object key.
    pub key: String,
    /// The slice's byte position in the object.
    pub position: u32,
    /// The slice's length in bytes.
    pub length: u32,
    /// The CRC-32C of the slice.
    pub crc32c: u32,
    /// Only the slice's batches that end at or before this offset are in the leader's log.
    pub end_offset: Offset,
}

#[cfg(test)]
pub use batcher::Batcher;
pub use batcher::ObjectLimits;
pub use catalogue::{Found, Notice, Owner, Role, Slice};
pub use collector::Waste;
#[cfg(test)]
pub use copies::Copies;
pub use copies::{Copy, Led, Purpose};
#[cfg(test)]
pub use index::{Entry, Index};
pub use planner::Outlook;
#[cfg(test)]
pub use planner::plan;
#[cfg(test)]
pub use publisher::Publisher;
pub use reach::Known;
pub use uploads::{Batch, Object, Settings, Stored, Uploads};
