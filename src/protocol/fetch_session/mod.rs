//! Incremental fetch sessions (KIP-227): a fetch names what has changed since the last one, an answer
//! what there is news of. What has not changed is on neither, and costs nothing.
//!
//! `cache`: which sessions a broker keeps, and what a request's session id and epoch mean to it.
//! `reading`: what one of them reads, and what its fetcher has been told. `asking`: the other end, a
//! follower's or the driver's. Two things are not Kafka's (docs/design.md, "Fetch sessions"): a
//! session ends with its connection, and a follower names a partition again after every answer that had
//! news of it.

mod asking;
mod cache;
mod reading;
#[cfg(test)]
mod tests;

pub use asking::{Ask, Asking};
pub use cache::{Cache, Claim};
pub use reading::{Found, Question, Reading, Told};

use crate::types::Offset;

/// The session id of a fetch that has none.
pub const NO_SESSION: i32 = 0;
/// The epoch of a fetch that names everything and wants no session.
pub const SESSIONLESS: i32 = -1;
/// The epoch of a fetch that names everything and wants a session.
const OPENING: i32 = 0;

/// What an answer says of a partition beside its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The high watermark.
    pub high_watermark: Offset,
    /// First offset kept.
    pub log_start_offset: Offset,
}

/// The epoch of the request after the one with this epoch.
fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
