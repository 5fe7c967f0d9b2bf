//! Responses of the object store, typed by the request they belong to. The store returns only a
//! request's number; this file alone interprets it.

use bytes::Bytes;

use crate::cluster::object_storage::{Answer, StoreError};
use crate::kafka::protocol::remote_wal::Waste;

/// The number of a PUT to the slow tier; other PUTs carry their object's sequence.
pub(super) const TIER_PUT: u64 = u64::MAX;
/// GETs from this number on are probes; those below are followers' reads.
pub(super) const FIRST_PROBE: u64 = 1 << 63;

/// How a leader's request ended.
#[derive(Debug)]
pub enum Reply {
    /// The result of an object's PUT.
    Uploaded { sequence: u64, result: Result<(), StoreError> },
    /// A copy to the slow tier.
    Tiered(Result<(), StoreError>),
    /// A test read of another zone's bucket.
    Probed { number: u64, is_readable: bool },
    /// A deletion.
    Deleted(Waste, Result<(), StoreError>),
    /// An append to the topic that announces objects.
    Announced { is_committed: bool },
}

impl Reply {
    /// Whether a fetch that waits for an object may be served now.
    pub(super) fn concerns_fetches(&self) -> bool {
        !matches!(self, Reply::Deleted(..))
    }
}

/// A response, by its recipient.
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
