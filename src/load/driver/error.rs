//! Errors that prevent a cell from running. Failures of single records are part of its outcome.

use std::net::SocketAddr;
use std::time::Duration;

use crate::kafka::types::{ErrorCode, PartitionId};
use crate::kafka::wire::{ApiKey, VersionRange, WireError};
use crate::load::client::errors;
pub(super) use crate::load::client::errors::is_unauthorized;
use crate::load::driver::spec::SpecError;
use crate::runtime::engine::EngineError;
use crate::runtime::engine::tls::TlsError;

/// Why a cell could not be run.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The cell's specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The event loop failed.
    #[error("the driver's event loop failed: {0}")]
    Engine(#[from] EngineError),
    /// A request timed out during set-up.
    #[error("bootstrap {address}: no response to {waiting_for} within {waited:?}")]
    Bootstrap {
        /// The bootstrap address.
        address: SocketAddr,
        /// The API of the request that timed out.
        waiting_for: ApiKey,
        /// How long the driver waited.
        waited: Duration,
    },
    /// The cluster is too old or too new.
    #[error("bootstrap {address}: serves no {api} of version {} to {}", usable.min, usable.max)]
    Version {
        /// The broker's address.
        address: SocketAddr,
        /// The API the driver needs.
        api: ApiKey,
        /// The versions that the driver supports.
        usable: VersionRange,
    },
    /// A cell needs a topic of its own, so that offsets begin at zero.
    #[error("topic {0} exists already: a cell needs a new one")]
    TopicExists(String),
    /// The topic was not created, or cannot be used.
    #[error("topic {topic} was refused: {code}{reason}")]
    TopicRefused {
        /// The topic's name.
        topic: String,
        /// The error code in the response.
        code: ErrorCode,
        /// Appended to the code: the broker's message led by `: `, the request that failed, or nothing.
        reason: String,
    },
    /// A partition had no leader or an incomplete ISR when setup timed out.
    #[error("topic {topic}: partition {partition} has no leader or no full ISR after {waited:?}")]
    NotReady {
        /// The topic's name.
        topic: String,
        /// The first partition that was not ready.
        partition: PartitionId,
        /// How long the driver waited.
        waited: Duration,
    },
    /// A leader does not accept connections.
    #[error("not every leader of topic {topic} accepted a connection within {waited:?}")]
    Unreachable {
        /// The topic.
        topic: String,
        /// How long the driver waited.
        waited: Duration,
    },
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// No longer returned: brokers behind one address are selected by TLS server name.
    #[doc(hidden)]
    #[error("several brokers share the address {0}")]
    OneAddress(SocketAddr),
    /// A broker's address cannot be resolved or connected to; holds the address and the reason.
    #[error("{0}")]
    Address(String),
    /// A response cannot be decoded.
    #[error("response from {address}: {source}")]
    Answer {
        /// The broker's address.
        address: SocketAddr,
        /// The decoding error.
        source: WireError,
    },
    /// A request cannot be encoded.
    #[error(transparent)]
    Request(WireError),
    /// A thread cannot be started.
    #[error(transparent)]
    Thread(std::io::Error),
    /// The cell was stopped before the load began.
    #[error("stopped before the load began")]
    Stopped,
}

/// Begins the reason of a [`DriverError::TopicRefused`] for a topic that exists.
const IN_RESPONSE: &str = " in the response to ";

impl DriverError {
    /// `peer` returned `code` to a request for the existing `topic`.
    pub(super) fn refused(topic: &str, api: ApiKey, code: ErrorCode, peer: &str) -> DriverError {
        let hint = match is_unauthorized(code) {
            true => {
                "; the user needs the Describe, Write and Read permissions on the run's topics \
                 (see --topic-prefix), and before Kafka 2.8 IdempotentWrite for idempotence"
            }
            false => "",
        };
        let reason = format!("{IN_RESPONSE}{api} from {peer}{hint}");
        DriverError::TopicRefused { topic: topic.to_owned(), code, reason }
    }

    /// The topic whose creation failed, and which the run must therefore not delete.
    pub(crate) fn uncreated_topic(&self) -> Option<&str> {
        match self {
            DriverError::TopicExists(topic) => Some(topic),
            DriverError::TopicRefused { topic, reason, .. } if !reason.starts_with(IN_RESPONSE) => {
                Some(topic)
            }
            _ => None,
        }
    }
}

/// Whether Kafka's clients give up at `code` without a retry.
pub(super) fn is_fatal(code: ErrorCode) -> bool {
    code != ErrorCode::None && !errors::is_retriable(code)
}
