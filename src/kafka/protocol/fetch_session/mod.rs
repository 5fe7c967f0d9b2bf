//! Incremental fetch sessions (KIP-227): requests and responses omit unchanged partitions.
//!
//! `cache` holds a broker's sessions and checks session ids and epochs. `session` is the leader's
//! state of one session, and `handler` is the fetcher's (a follower or the load generator).
//! `stream` replaces `handler` on a follower to which the leader streams.
//!
//! Unlike in Kafka, a session ends with its connection, and a follower lists a partition again
//! after each response with records or an error for it (docs/internals/design.md, "Fetch
//! sessions").

mod cache;
mod handler;
mod session;
mod stream;
#[cfg(test)]
mod tests;

pub use cache::{FetchKind, FetchSessionCache};
pub use handler::{FetchSessionHandler, SessionRequest};
pub use session::{FetchSession, PartitionRead, PartitionResult, ReadOutcome};
pub(crate) use stream::{FetchStream, Update};

use crate::kafka::types::Offset;

/// The session id of a fetch without a session.
pub const NO_SESSION: i32 = 0;
/// The epoch of a full fetch that creates no session.
pub const SESSIONLESS: i32 = -1;
/// The epoch of a full fetch that creates a session.
const INITIAL_EPOCH: i32 = 0;

/// The high watermark and log start offset of a partition in a fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsets {
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start_offset: Offset,
}

/// Returns the session epoch or session id that follows `epoch`, wrapping from `i32::MAX` to 1.
fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
