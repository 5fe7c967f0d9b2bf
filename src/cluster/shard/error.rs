//! Fatal errors of a shard.

use std::io;
use std::net::SocketAddr;

use crate::cluster::storage::StorageError;
use crate::kafka::protocol::metadata::ApplyError;
use crate::kafka::types::{BrokerEpoch, ErrorCode, Offset};

/// An error that terminates the shard, and with it the broker.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The listener cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The controller refused the registration or a heartbeat with a non-retriable error.
    #[error("the controller refuses this broker: {0}")]
    Refused(ErrorCode),
    /// The controller gave this running broker a second registration. The broker must restart,
    /// because state that its replicas built up under the old broker epoch would otherwise count
    /// for the new one.
    #[error("broker epoch changed from {from} to {to} while running; restart the broker")]
    EpochChanged {
        /// The epoch of the first registration.
        from: BrokerEpoch,
        /// The newly assigned epoch.
        to: BrokerEpoch,
    },
    /// The truncation offset lies inside a batch of this replica.
    #[error("truncation to offset {to} cut a batch: the log ends at {end}")]
    TruncatedInsideBatch {
        /// The requested log end offset.
        to: Offset,
        /// The actual log end offset.
        end: Offset,
    },
    /// The metadata log cannot be applied.
    #[error("metadata log: {0}")]
    Metadata(#[from] ApplyError),
    /// A metadata record has an unknown type or version. It cannot be skipped, since it may affect
    /// this broker's replicas.
    #[error("metadata log: {0}; a newer release wrote it, so upgrade this broker")]
    UnknownRecord(String),
    /// A snapshot of the metadata lacks this running broker's registration.
    #[error(
        "the controllers' metadata log does not continue the one that this broker has read; they \
         may have lost their data: check their data directories, then restart the broker"
    )]
    MetadataPurged,
    /// A log failed; the broker stops rather than acknowledge what it did not store.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An operation of the [`ShardEnv`](super::ShardEnv) failed.
    #[error("{what}: {source}")]
    Place {
        /// What was attempted, or on which path.
        what: String,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
}
