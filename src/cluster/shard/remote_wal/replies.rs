//! Classifies the object store's responses by the kind of request that they answer. The store
//! returns only a request's number, and only this file interprets that number.

use bytes::Bytes;

use crate::cluster::object_storage::{Answer, StoreError};
use crate::kafka::protocol::remote_wal::Waste;

/// The request number of a PUT to the slow tier, the bucket for long-term storage. Other PUTs use
/// their object's sequence number.
pub(super) const TIER_PUT: u64 = u64::MAX;
/// The lowest request number of a probe, a leader's GET that tests whether another zone's bucket is
/// readable. GETs with lower numbers are followers' reads.
pub(super) const FIRST_PROBE: u64 = 1 << 63;

/// The outcome of a request that a leader's remote WAL has made.
#[derive(Debug)]
pub enum Reply {
    /// The result of an object's PUT.
    Uploaded { sequence: u64, result: Result<(), StoreError> },
    /// The result of a copy to the slow tier, the bucket for long-term storage.
    Tiered(Result<(), StoreError>),
    /// The result of a test read of another zone's bucket.
    Probed { number: u64, is_readable: bool },
    /// The result of deleting objects that are no longer needed.
    Deleted(Waste, Result<(), StoreError>),
    /// The result of an append to the topic that announces objects.
    Announced { is_committed: bool },
}

impl Reply {
    /// Returns whether this reply may unblock a follower's fetch that is waiting for its records to
    /// be uploaded. Every reply but that to a deletion may.
    pub(super) fn concerns_fetches(&self) -> bool {
        !matches!(self, Reply::Deleted(..))
    }
}

/// A response of the object store, classified by whether this broker made the request as a
/// partition's leader or as a follower.
pub(in crate::cluster::shard) enum Routed {
    Leader(Reply),
    Follower { number: u64, result: Result<Bytes, StoreError> },
}

pub(in crate::cluster::shard) fn route(answer: Answer) -> Routed {
    Routed::Leader(match answer {
        Answer::Put(TIER_PUT, result) => Reply::Tiered(result),
        Answer::Put(sequence, result) => Reply::Uploaded { sequence, result },
        Answer::Got(number @ FIRST_PROBE.., result) => {
            Reply::Probed { number, is_readable: result.is_ok() }
        }
        Answer::Got(number, result) => return Routed::Follower { number, result },
        Answer::Deleted(sequence, result) => Reply::Deleted(Waste::Object(sequence), result),
        Answer::Swept(result) => Reply::Deleted(Waste::EarlierLives, result),
    })
}
