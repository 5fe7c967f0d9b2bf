//! The faults that a record batch can have, and the Kafka error code of each.

use thiserror::Error;

use super::Compression;
use crate::kafka::types::ErrorCode;

/// The largest base offset that is accepted: half the range of an `i64`, so that offset arithmetic
/// stays far from overflow.
pub(super) const OFFSET_MAX: i64 = i64::MAX / 2;

/// A fault in a record batch (spec/kafka-wire.md 1.4 item 10 and "Bad input").
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// There are no bytes at all.
    #[error("no record batch")]
    NoBatch,
    /// Fewer bytes than a batch header.
    #[error("record batch of {size_bytes} bytes: at least 61 bytes are required")]
    TooShort {
        /// The actual or declared size.
        size_bytes: usize,
    },
    /// The length in the header disagrees with the bytes.
    #[error("the batch header declares {batch_bytes} bytes, but there are {available_bytes} bytes")]
    SizeMismatch {
        /// Whole size by the header; negative for a negative length.
        batch_bytes: i64,
        /// The number of bytes available.
        available_bytes: usize,
    },
    /// The batch has a message format other than version 2.
    #[error("batch magic {magic}: only 2 is supported")]
    Magic {
        /// The batch's magic byte.
        magic: i8,
    },
    /// A second batch follows where one is allowed.
    #[error("more than one record batch")]
    SecondBatch,
    /// The batch is larger than the topic allows.
    #[error("batch of {batch_bytes} bytes: at most {batch_bytes_max} are allowed")]
    TooLarge {
        /// The batch's size in bytes, including the header.
        batch_bytes: usize,
        /// The limit (`max.message.bytes`).
        batch_bytes_max: usize,
    },
    /// The checksum does not match.
    #[error("batch CRC-32C is {stored:#010x} but its bytes give {computed:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC computed over the bytes from the attributes on.
        computed: u32,
    },
    /// The base offset is outside the range of any log.
    #[error("batch base offset {base_offset}: must be 0 to {OFFSET_MAX}")]
    Offset {
        /// The batch's base offset.
        base_offset: i64,
    },
    /// The record count is not positive, or not the last offset delta plus one.
    #[error(
        "the batch's record count {record_count} does not match its size or its last offset \
         delta {last_offset_delta}"
    )]
    RecordCount {
        /// The batch's record count.
        record_count: i32,
        /// The batch's last offset delta.
        last_offset_delta: i32,
    },
    /// A client sent a control batch.
    #[error("control batch from a client")]
    Control,
    /// The batch is transactional, and transactions are not supported.
    #[error("transactional batch: transactions are not supported")]
    Transactional,
    /// The records are not compressed as the attributes say.
    #[error("the records of the batch are not {compression:?}")]
    NotCompressed {
        /// The codec that the attributes declare.
        compression: Compression,
    },
    /// A producer id comes with a negative sequence number.
    #[error("producer id {producer_id} has the negative base sequence {base_sequence}")]
    Sequence {
        /// The batch's producer id.
        producer_id: i64,
        /// The batch's base sequence.
        base_sequence: i32,
    },
    /// The compression bits name no codec.
    #[error("compression type {compression}: 0 to 4 are known")]
    UnknownCompression {
        /// The low three bits of the attributes.
        compression: u8,
    },
    /// The records are compressed and cannot be walked here.
    #[error("records of a compressed batch cannot be read")]
    Compressed,
    /// A record's bytes break the format.
    #[error("record {index} of the batch: {problem}")]
    Record {
        /// The record's position in the batch, from 0.
        index: usize,
        /// What is wrong with the record.
        problem: &'static str,
    },
}

impl BatchError {
    /// Returns the error code for the produce response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            BatchError::TooShort { .. }
            | BatchError::SizeMismatch { .. }
            | BatchError::NotCompressed { .. }
            | BatchError::Crc { .. } => ErrorCode::CorruptMessage,
            BatchError::Transactional => ErrorCode::InvalidTxnState,
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchError::Compressed => ErrorCode::UnsupportedCompressionType,
            BatchError::NoBatch
            | BatchError::Magic { .. }
            | BatchError::SecondBatch
            | BatchError::Offset { .. }
            | BatchError::RecordCount { .. }
            | BatchError::Control
            | BatchError::Sequence { .. }
            | BatchError::UnknownCompression { .. }
            | BatchError::Record { .. } => ErrorCode::InvalidRecord,
        }
    }
}
