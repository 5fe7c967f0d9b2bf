//! Errors that prevent a cell (one run of the load) from running. Failures of single records are
//! not errors: they are part of the cell's outcome.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::kafka::types::{ErrorCode, PartitionId};
use crate::kafka::wire::{ApiKey, VersionRange, WireError};
use crate::load::client::errors;
pub(super) use crate::load::client::errors::is_unauthorized;
use crate::load::driver::spec::SpecError;
use crate::runtime::engine::EngineError;
use crate::runtime::engine::tls::TlsError;

/// Why a cell (one run of the load) could not be run.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The cell's specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The event loop failed.
    #[error("the load generator's event loop failed: {0}")]
    Engine(#[from] EngineError),
    /// A request timed out during set-up.
    #[error("bootstrap {address}: no response to {waiting_for} within {waited:?}")]
    Bootstrap {
        /// The bootstrap address.
        address: SocketAddr,
        /// The API of the request that timed out.
        waiting_for: ApiKey,
        /// How long the load generator waited.
        waited: Duration,
    },
    /// The broker supports no version of an API that the load generator can use.
    #[error(
        "bootstrap {address}: the broker supports no {api} of version {} to {}",
        usable.min,
        usable.max
    )]
    Version {
        /// The broker's address.
        address: SocketAddr,
        /// The API that the load generator needs.
        api: ApiKey,
        /// The versions that the load generator supports.
        usable: VersionRange,
    },
    /// The topic already exists. A cell needs a new topic, so that offsets begin at zero.
    #[error("topic {0} exists already: a cell needs a new one")]
    TopicExists(String),
    /// The cluster refused to create the topic.
    #[error("topic {topic} was refused: {code}{reason}")]
    TopicRefused {
        /// The topic's name.
        topic: String,
        /// The error code in the response.
        code: ErrorCode,
        /// The text that follows the error code: `: ` and the broker's message, and any advice.
        reason: String,
    },
    /// A request on a topic that exists was refused.
    #[error("topic {topic} was refused: {refusal}")]
    RequestRefused {
        /// The topic's name.
        topic: String,
        /// The error code, and the request that got it.
        refusal: Refusal,
    },
    /// A partition had no leader or an incomplete ISR when setup timed out.
    #[error("topic {topic}: partition {partition} has no leader or no full ISR after {waited:?}")]
    NotReady {
        /// The topic's name.
        topic: String,
        /// The first partition that was not ready.
        partition: PartitionId,
        /// How long the load generator waited.
        waited: Duration,
    },
    /// A leader does not accept connections.
    #[error("not every leader of topic {topic} accepted a connection within {waited:?}")]
    Unreachable {
        /// The topic.
        topic: String,
        /// How long the load generator waited.
        waited: Duration,
    },
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A broker's address cannot be resolved or connected to. The text names the address and the
    /// reason.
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

/// An error code in a broker's response.
#[derive(Debug)]
pub struct Refusal {
    /// The error code.
    pub code: ErrorCode,
    /// The API of the request.
    pub api: ApiKey,
    /// The broker that responded.
    pub peer: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refusal { code, api, peer } = self;
        write!(f, "{code} in the response to {api} from {peer}")?;
        if is_unauthorized(*code) {
            f.write_str(
                "; the user needs the Describe, Write and Read permissions on the run's topics \
                 (see --topic-prefix), and before Kafka 2.8 IdempotentWrite for idempotence",
            )?;
        }
        Ok(())
    }
}

impl DriverError {
    /// Returns the error for a request of type `api` on the existing `topic` that `peer` answered
    /// with `code`.
    pub(super) fn refused(topic: &str, api: ApiKey, code: ErrorCode, peer: &str) -> DriverError {
        let refusal = Refusal { code, api, peer: peer.to_owned() };
        DriverError::RequestRefused { topic: topic.to_owned(), refusal }
    }

    /// Returns the topic's name if this error means that its creation failed. The run must not
    /// delete such a topic.
    pub(crate) fn uncreated_topic(&self) -> Option<&str> {
        match self {
            DriverError::TopicExists(topic) | DriverError::TopicRefused { topic, .. } => {
                Some(topic)
            }
            _ => None,
        }
    }
}

/// Returns whether `code` is an error that Kafka's clients do not retry.
pub(super) fn is_fatal(code: ErrorCode) -> bool {
    code != ErrorCode::None && !errors::is_retriable(code)
}
