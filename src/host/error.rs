//! Why a shard, and with it the broker, ends other than by being asked to.

use std::io;
use std::net::SocketAddr;

use crate::protocol::metadata::ApplyError;
use crate::storage::StorageError;
use crate::types::{BrokerEpoch, ErrorCode, Offset};

/// See the module.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The port cannot be had.
    #[error("listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The controller refused this broker for good.
    #[error("the controller refuses this broker: {0}")]
    Refused(ErrorCode),
    /// The controller forgot this broker and registered it anew: its replicas would be trusted
    /// under an epoch they did not live in.
    #[error("broker epoch changed from {from} to {to} while running; restart the broker")]
    EpochChanged {
        /// The epoch of this process's life so far.
        from: BrokerEpoch,
        /// The one the controller gave now.
        to: BrokerEpoch,
    },
    /// The leader's log ends inside a batch of this replica's.
    #[error("truncation to offset {to} cut a batch: the log ends at {end}")]
    TruncatedInsideBatch {
        /// Where the machine wanted the log to end.
        to: Offset,
        /// Where it ends.
        end: Offset,
    },
    /// The metadata log cannot be applied.
    #[error("metadata log: {0}")]
    Metadata(#[from] ApplyError),
    /// A metadata record of a kind or version that this broker does not know: what it says may
    /// concern this broker's replicas.
    #[error("metadata log: {0}; a newer broker understands it")]
    UnknownRecord(String),
    /// The controllers' metadata log is shorter than what this broker has read, or lacks its
    /// registration.
    #[error(
        "the controllers' metadata log does not continue the one that this broker has read; they \
         may have lost their data: check their data directories, then restart the broker"
    )]
    MetadataPurged,
    /// A log failed; the broker stops rather than acknowledge what it did not store.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The surroundings failed.
    #[error("{what}: {source}")]
    Place {
        /// What was attempted, or on which path.
        what: String,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
}
