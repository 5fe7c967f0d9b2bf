//! Kafka record batches, version 2: parsing, validation, building, and producer state. No I/O.
//!
//! `storage` stores batches, `wire` transports them and `protocol` assigns their offsets.
//!
//! Every length and count is checked against the available bytes. No input panics, and no
//! allocation is sized by the input, except in decompression, which is bounded.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod batch;
mod batches;
mod builder;
mod compressed;
mod compressor;
mod error;
mod producers;
mod records;
mod timestamps;
pub mod varint;

pub use batch::{
    BatchHeader, Compression, HEADER_BYTES, check_crc, declared_bytes, parse_batch, stamp,
    validate_produced,
};
pub(crate) use batch::{renumber, split_at_crc};
pub use batches::batches;
pub use builder::BatchBuilder;
#[cfg(test)]
pub(crate) use compressed::decompressed;
pub(crate) use compressed::first_value;
pub(crate) use compressor::Compressor;
pub use error::BatchError;
pub use producers::Producers;
pub use records::records;
#[cfg(any(test, feature = "internals"))]
pub use records::validate_records;
pub(crate) use timestamps::{TIMESTAMP_AHEAD_MS_MAX, largest_timestamp_ms};

#[cfg(test)]
mod tests;
