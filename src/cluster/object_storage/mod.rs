//! The object store of the remote WAL: one bucket per zone, and the object format.
//!
//! Reading order: [`object`] (the format), [`bucket`] (create-only PUTs and range reads on any
//! backend), [`tier`] (keys in the bucket that outlives zones), [`profile`] and [`faults`]
//! (injected latency and errors), [`service`] (the thread that does a broker's store I/O, so that
//! shards never block on it).

pub mod bucket;
pub mod faults;
pub(crate) mod format;
pub mod object;
pub mod profile;
#[cfg_attr(not(feature = "s3"), path = "no_s3.rs")]
mod s3;
#[cfg(all(test, feature = "s3"))]
#[path = "../../../tests/support/s3.rs"]
mod s3_service;
pub mod service;
pub mod tier;

use std::ops::Range;

use bytes::Bytes;

use self::object::Life;

/// A request from a shard (a broker's event-loop thread) to the object store.
#[derive(Debug)]
pub enum Request {
    /// Create an object. Its key must never be used for different contents.
    Put {
        /// A correlation id, returned in the answer.
        number: u64,
        /// The zone of the bucket.
        zone: Option<String>,
        /// The object's key.
        key: String,
        /// The contents, in pieces. The first piece must identify the object, because it alone is
        /// compared if the key already exists.
        object: Vec<Bytes>,
    },
    /// Read a part of an object.
    Get {
        /// A correlation id, returned in the answer.
        number: u64,
        /// The zone of the bucket.
        zone: Option<String>,
        /// The object's key.
        key: String,
        /// The byte range to read.
        range: Range<u64>,
    },
    /// Delete an object, if it exists, from the bucket of the broker's zone.
    Delete {
        /// A correlation id, returned in the answer.
        number: u64,
        /// The object's key.
        key: String,
    },
    /// Delete the objects of the broker's earlier epochs from the bucket of its zone.
    Sweep(Life),
}

/// The result of a [`Request`], with its correlation id if it has one.
#[derive(Debug)]
pub enum Answer {
    /// The result of a [`Request::Put`].
    Put(u64, Result<(), StoreError>),
    /// The result of a [`Request::Get`].
    Got(u64, Result<Bytes, StoreError>),
    /// The result of a [`Request::Delete`].
    Deleted(u64, Result<(), StoreError>),
    /// The result of a [`Request::Sweep`].
    Swept(Result<(), StoreError>),
}

/// Who repeats a request to an S3 service that failed for a passing reason, such as 503 SlowDown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retries {
    /// The caller does. A broker counts and times each attempt of the requests that are measured.
    ByCaller,
    /// The S3 client does, for several seconds.
    ByClient,
}

/// Why a request to the store failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The key already holds different contents, so another incarnation of the broker is using
    /// these keys.
    #[error("{0} already exists with different contents")]
    Taken(String),
    /// Any other failure, with its message.
    #[error("{0}")]
    Failed(String),
}
