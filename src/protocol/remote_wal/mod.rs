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

use crate::types::Offset;

/// What leads a follower to a slice of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// Whose bucket.
    pub zone: Option<String>,
    /// The object's name there.
    pub key: String,
    /// From the object's start.
    pub position: u32,
    /// Of the slice.
    pub length: u32,
    /// Of the slice's bytes.
    pub crc32c: u32,
    /// The leader has no batch of the slice that ends behind this offset.
    pub end_offset: Offset,
}

pub use batcher::{Batcher, ObjectLimits};
pub use catalogue::{Found, Notice, Owner, Role, Slice};
pub use collector::{Collector, Waste};
pub use copies::{Copies, Copy, Led, Purpose};
pub use index::{Entry, Index};
pub use planner::{Outlook, plan};
pub use publisher::Publisher;
pub use reach::{Known, Reach};
pub use uploads::{Batch, Object, Settings, Stored, Uploads};
