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
#[path = "../../tests/support/s3.rs"]
mod s3_service;
pub mod service;
pub mod tier;

use std::ops::Range;

use bytes::Bytes;

use self::object::Life;

/// What a shard asks the store.
#[derive(Debug)]
pub enum Request {
    /// Store an object under a key that nobody else uses for other bytes.
    Put {
        /// Comes back with the answer.
        number: u64,
        /// In whose bucket.
        zone: Option<String>,
        /// Its name.
        key: String,
        /// In pieces; the first tells it from every other.
        object: Vec<Bytes>,
    },
    /// Read a part of an object.
    Get {
        /// Comes back with the answer.
        number: u64,
        /// Whose bucket.
        zone: Option<String>,
        /// Its name.
        key: String,
        /// Of its bytes.
        range: Range<u64>,
    },
    /// Delete an object of the own zone's bucket, if it is there.
    Delete {
        /// Comes back with the answer.
        number: u64,
        /// Its name.
        key: String,
    },
    /// Delete all that earlier lives of a broker left in the own zone's bucket.
    Sweep(Life),
}

/// What the store answers.
#[derive(Debug)]
pub enum Answer {
    /// To [`Request::Put`].
    Put(u64, Result<(), StoreError>),
    /// To [`Request::Get`].
    Got(u64, Result<Bytes, StoreError>),
    /// To [`Request::Delete`].
    Deleted(u64, Result<(), StoreError>),
    /// To [`Request::Sweep`].
    Swept(Result<(), StoreError>),
}

/// Why something is not stored, or was not read, after all attempts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Another life of the broker owns the key: nothing more may be stored under its like.
    #[error("{0} is there already, with other bytes")]
    Taken(String),
    /// The store's own words.
    #[error("{0}")]
    Failed(String),
}
