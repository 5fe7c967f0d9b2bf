//! Encoding and decoding errors. A server closes the connection on any [`WireError`].

use std::error::Error as StdError;
use std::fmt;

use thiserror::Error;

use crate::kafka::record::varint::VarintError;

use super::{ApiKey, VersionRange};

/// The reason why bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Problem {
    /// A value reaches beyond the end.
    #[error("{wanted} bytes are needed, but only {left} are left")]
    Truncated {
        /// The number of bytes that the value or its length requires.
        wanted: usize,
        /// The number of bytes available.
        left: usize,
    },
    /// A variable-length integer is cut off or too long.
    #[error(transparent)]
    Varint(#[from] VarintError),
    /// A length or count below -1.
    #[error("a length is {0}")]
    NegativeLength(i32),
    /// More elements than the bytes left can hold.
    #[error("{count} elements are declared, but only {left} bytes are left")]
    Count {
        /// The declared number of elements.
        count: usize,
        /// The number of bytes available.
        left: usize,
    },
    /// More elements than any message may have: each takes memory many times its size on the wire.
    #[error("the message has more than {0} elements")]
    TooManyElements(usize),
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// Null where the schema has no null.
    #[error("null where a value is required")]
    Null,
    /// The byte in front of an optional struct is neither 1 nor -1.
    #[error("presence byte {0} is neither 1 nor -1")]
    Presence(i8),
    /// A value that the schema does not know.
    #[error("{field} is {value}")]
    Value {
        /// The field's name.
        field: &'static str,
        /// The invalid value.
        value: i64,
    },
    /// Bytes follow the end of a message or of a tagged field.
    #[error("{left} bytes are left after the end")]
    Trailing {
        /// The number of trailing bytes.
        left: usize,
    },
}

/// Whether the message is a request or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Direction {
    /// From the client.
    Request,
    /// To the client.
    Response,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Direction::Request => "request",
            Direction::Response => "response",
        })
    }
}

/// Why a frame could not be decoded, or a message encoded.
#[derive(Debug, Error)]
pub enum WireError {
    /// The header does not parse.
    #[error("{direction} header, byte {at}: {problem}")]
    Header {
        /// Whether the message is a request or a response.
        direction: Direction,
        /// The byte position in the frame.
        at: usize,
        /// The decoding problem.
        problem: Problem,
    },
    /// No such API, or not on this listener.
    #[error("api key {0} is not served here")]
    UnknownApi(i16),
    /// The message's version is outside the API's supported range. This error is never returned for
    /// ApiVersions requests: see [`super::Request::UnsupportedApiVersions`].
    #[error("{api} version {version}: {} to {} are supported", range.min, range.max)]
    UnsupportedVersion {
        /// The API.
        api: ApiKey,
        /// The requested version.
        version: i16,
        /// The supported versions.
        range: VersionRange,
    },
    /// The body does not parse.
    #[error("{api} {direction} version {version}, byte {at}: {problem}")]
    Malformed {
        /// The API.
        api: ApiKey,
        /// Request or response.
        direction: Direction,
        /// The API version of the message.
        version: i16,
        /// The byte position in the frame.
        at: usize,
        /// The decoding problem.
        problem: Problem,
    },
    /// The `kafka_protocol` crate could not decode a body whose lengths and counts are valid.
    #[error("{api} {direction} version {version}: {source}")]
    Undecodable {
        /// The API.
        api: ApiKey,
        /// Request or response.
        direction: Direction,
        /// The API version of the message.
        version: i16,
        /// The reason that the `kafka_protocol` crate gave.
        source: Box<dyn StdError + Send + Sync>,
    },
    /// A field is set that the version does not carry, or a value does not fit its type.
    #[error("{api} {direction} cannot be encoded as version {version}: {source}")]
    Unencodable {
        /// The API.
        api: ApiKey,
        /// Request or response.
        direction: Direction,
        /// The version asked for.
        version: i16,
        /// Why the message cannot be encoded.
        source: Box<dyn StdError + Send + Sync>,
    },
}
