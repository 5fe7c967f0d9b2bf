//! Parses and validates a record batch's header, and writes the fields that the leader assigns.
//! Byte positions are those of Kafka's record batch version 2.

use crate::kafka::types::{LeaderEpoch, Offset, crc};

use super::BatchError;

/// Size of a batch header, and so of the smallest batch.
pub const HEADER_BYTES: usize = 61;

/// The number of bytes that the batch length field does not count: the base offset and the length
/// field itself.
pub(super) const LENGTH_PREFIX_BYTES: usize = 12;
pub(super) const BATCH_LENGTH_AT: usize = 8;
pub(super) const LEADER_EPOCH_AT: usize = 12;
pub(super) const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;
/// The byte position of the attributes field. The CRC covers everything from here on.
pub(super) const ATTRIBUTES_AT: usize = 21;
pub(super) const LAST_OFFSET_DELTA_AT: usize = 23;
pub(super) const BASE_TIMESTAMP_AT: usize = 27;
pub(super) const MAX_TIMESTAMP_AT: usize = 35;
pub(super) const PRODUCER_ID_AT: usize = 43;
pub(super) const PRODUCER_EPOCH_AT: usize = 51;
pub(super) const BASE_SEQUENCE_AT: usize = 53;
pub(super) const RECORD_COUNT_AT: usize = 57;

/// The only message format version that ackmark reads and writes.
pub(super) const MAGIC: i8 = 2;

/// The size in bytes of an uncompressed record without key, value and headers: seven fields of one
/// byte each.
const RECORD_BYTES_MIN: usize = 7;

const COMPRESSION_BITS: i16 = 0b111;
const LOG_APPEND_TIME_BIT: i16 = 1 << 3;
const TRANSACTIONAL_BIT: i16 = 1 << 4;
pub(super) const CONTROL_BIT: i16 = 1 << 5;

/// How the records of a batch are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compression {
    /// Uncompressed.
    None,
    /// gzip.
    Gzip,
    /// snappy, raw or framed.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// The header of a batch, as found. Only its size has been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The batch's size in bytes, including the header. It is at least 61, and at
    /// most the length of the buffer it was parsed from.
    pub size_bytes: usize,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The message format version, which is always 2.
    pub magic: i8,
    /// Stored CRC-32C over everything from the attributes on.
    pub crc: u32,
    /// Compression, timestamp type, transactional and control bits.
    pub attributes: i16,
    /// Offset of the last record minus the base offset; may exceed what the records show once a
    /// log was compacted.
    pub last_offset_delta: i32,
    /// Milliseconds of the Unix epoch that record timestamps are relative to.
    pub base_timestamp_ms: i64,
    /// Largest record timestamp, milliseconds of the Unix epoch.
    pub max_timestamp_ms: i64,
    /// The id of the idempotent producer, or -1.
    pub producer_id: i64,
    /// The producer's epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// How many records the batch claims to hold.
    pub record_count: i32,
}

impl BatchHeader {
    /// Returns the offset after the batch's last record. The sum saturates if the header is
    /// malformed.
    pub fn end_offset(&self) -> Offset {
        let last = self.base_offset.0.saturating_add(i64::from(self.last_offset_delta));
        Offset(last.saturating_add(1))
    }

    /// Returns how the records are compressed.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & COMPRESSION_BITS {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            other => Err(BatchError::UnknownCompression { compression: other as u8 }),
        }
    }

    /// Returns whether the batch holds control records (transaction markers, quorum changes)
    /// instead of data.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Returns whether the batch's timestamp type is `LogAppendTime`, so that the broker has set
    /// its timestamps.
    pub(crate) fn has_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME_BIT != 0
    }

    /// Returns whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }
}

/// Reads the header of the batch at the start of `bytes`; more may follow it. Checks that the
/// header and the bytes it claims are there and that the magic is 2, nothing else.
#[inline]
pub fn parse_batch(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    check_magic(bytes)?;
    if bytes.len() < HEADER_BYTES {
        return Err(BatchError::TooShort { size_bytes: bytes.len() });
    }
    let batch_bytes = declared_bytes(bytes);
    let size_bytes = match usize::try_from(batch_bytes) {
        Ok(size) if size < HEADER_BYTES => return Err(BatchError::TooShort { size_bytes: size }),
        Ok(size) if size <= bytes.len() => size,
        _ => {
            return Err(BatchError::SizeMismatch { batch_bytes, available_bytes: bytes.len() });
        }
    };
    Ok(BatchHeader {
        base_offset: Offset(i64::from_be_bytes(array(bytes, 0))),
        size_bytes,
        leader_epoch: LeaderEpoch(i32::from_be_bytes(array(bytes, LEADER_EPOCH_AT))),
        magic: MAGIC,
        crc: u32::from_be_bytes(array(bytes, CRC_AT)),
        attributes: i16::from_be_bytes(array(bytes, ATTRIBUTES_AT)),
        last_offset_delta: i32::from_be_bytes(array(bytes, LAST_OFFSET_DELTA_AT)),
        base_timestamp_ms: i64::from_be_bytes(array(bytes, BASE_TIMESTAMP_AT)),
        max_timestamp_ms: i64::from_be_bytes(array(bytes, MAX_TIMESTAMP_AT)),
        producer_id: i64::from_be_bytes(array(bytes, PRODUCER_ID_AT)),
        producer_epoch: i16::from_be_bytes(array(bytes, PRODUCER_EPOCH_AT)),
        base_sequence: i32::from_be_bytes(array(bytes, BASE_SEQUENCE_AT)),
        record_count: i32::from_be_bytes(array(bytes, RECORD_COUNT_AT)),
    })
}

/// Validates the bytes that a producer sent for one partition, as Kafka 4.1 does, and returns the
/// header.
///
/// The bytes must be exactly one whole client batch of magic 2, of at most `batch_bytes_max` bytes
/// (`max.message.bytes`), with a correct CRC and consistent counts. Individual records are not
/// checked (see `validate_records`). Nothing is decompressed, but a compressed batch must start
/// with its codec's magic bytes.
///
/// Errors: a [`BatchError`], whose error code is the partition's produce response.
pub fn validate_produced(bytes: &[u8], batch_bytes_max: usize) -> Result<BatchHeader, BatchError> {
    if bytes.is_empty() {
        return Err(BatchError::NoBatch);
    }
    let header = parse_batch(bytes)?;
    check_alone(bytes, &header)?;
    if header.size_bytes > batch_bytes_max {
        return Err(BatchError::TooLarge { batch_bytes: header.size_bytes, batch_bytes_max });
    }
    check_crc(bytes, &header)?;
    check_client_batch(&header)?;
    check_codec(&bytes[HEADER_BYTES..], header.compression()?)?;
    Ok(header)
}

/// Checks the CRC-32C of the batch at the start of `bytes`, whose header this is.
///
/// # Panics
/// If `bytes` is shorter than the header says; [`parse_batch`] has checked it for the bytes it saw.
#[inline]
pub fn check_crc(bytes: &[u8], header: &BatchHeader) -> Result<(), BatchError> {
    let computed = crc::crc32c(&bytes[ATTRIBUTES_AT..header.size_bytes]);
    if computed == header.crc {
        Ok(())
    } else {
        Err(BatchError::Crc { stored: header.crc, computed })
    }
}

/// Returns three things about `batch`: the header bytes that its CRC-32C does not cover, the stored
/// CRC, and the number of bytes that the CRC covers. Returns `None` unless `batch` is exactly one
/// batch. The CRC is not checked.
pub(crate) fn split_at_crc(batch: &[u8]) -> Option<(&[u8], u32, u32)> {
    let header = parse_batch(batch).ok().filter(|header| header.size_bytes == batch.len())?;
    let (uncovered, covered) = batch.split_at_checked(ATTRIBUTES_AT)?;
    Some((uncovered, header.crc, u32::try_from(covered.len()).ok()?))
}

/// Overwrites the producer epoch and base sequence of `batch`, which must be exactly one batch, and
/// recomputes its CRC.
pub(crate) fn renumber(batch: &mut [u8], producer_epoch: i16, base_sequence: i32) {
    batch[PRODUCER_EPOCH_AT..BASE_SEQUENCE_AT].copy_from_slice(&producer_epoch.to_be_bytes());
    batch[BASE_SEQUENCE_AT..RECORD_COUNT_AT].copy_from_slice(&base_sequence.to_be_bytes());
    let crc = crc::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
}

/// Writes the base offset and the leader epoch into the batch at the start of `bytes`. The CRC does
/// not cover these fields and stays valid.
///
/// # Panics
/// If `bytes` is shorter than a header.
pub fn stamp(bytes: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    assert!(bytes.len() >= HEADER_BYTES, "stamping {} bytes, not a batch", bytes.len());
    bytes[..BATCH_LENGTH_AT].copy_from_slice(&base_offset.0.to_be_bytes());
    bytes[LEADER_EPOCH_AT..MAGIC_AT].copy_from_slice(&leader_epoch.0.to_be_bytes());
}

/// Returns the batch's total size in bytes according to its length field, which a malformed batch
/// can make negative. `bytes` must hold at least the base offset and the length field.
pub fn declared_bytes(bytes: &[u8]) -> i64 {
    let length = i32::from_be_bytes(array(bytes, BATCH_LENGTH_AT));
    i64::from(length) + LENGTH_PREFIX_BYTES as i64
}

/// Returns the `N` bytes at `at`, which the caller knows to be there.
fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

/// Rejects message formats other than version 2. This runs before the size check, because messages
/// of the old formats can be shorter than a batch header.
fn check_magic(bytes: &[u8]) -> Result<(), BatchError> {
    match bytes.get(MAGIC_AT).map(|byte| byte.cast_signed()) {
        Some(magic) if magic != MAGIC => Err(BatchError::Magic { magic }),
        _ => Ok(()),
    }
}

/// Rejects bytes after the batch, which mean either a second batch or a wrong length field.
fn check_alone(bytes: &[u8], header: &BatchHeader) -> Result<(), BatchError> {
    let rest = &bytes[header.size_bytes..];
    if rest.is_empty() {
        return Ok(());
    }
    Err(match parse_batch(rest) {
        Ok(_) => BatchError::SecondBatch,
        Err(_) => BatchError::SizeMismatch {
            batch_bytes: declared_bytes(bytes),
            available_bytes: bytes.len(),
        },
    })
}

/// Checks the codec's magic bytes. Snappy is exempt, because its unframed form has none.
fn check_codec(records: &[u8], compression: Compression) -> Result<(), BatchError> {
    let begins_with: &[u8] = match compression {
        Compression::None | Compression::Snappy => &[],
        Compression::Gzip => &[0x1f, 0x8b],
        Compression::Lz4 => &[0x04, 0x22, 0x4d, 0x18],
        Compression::Zstd => &[0x28, 0xb5, 0x2f, 0xfd],
    };
    match records.starts_with(begins_with) {
        true => Ok(()),
        false => Err(BatchError::NotCompressed { compression }),
    }
}

fn check_client_batch(header: &BatchHeader) -> Result<(), BatchError> {
    let BatchHeader { record_count, last_offset_delta, producer_id, base_sequence, .. } = *header;
    if record_count <= 0 || last_offset_delta != record_count - 1 {
        return Err(BatchError::RecordCount { record_count, last_offset_delta });
    }
    let records_bytes = header.size_bytes - HEADER_BYTES;
    let fits = record_count as usize <= records_bytes / RECORD_BYTES_MIN;
    if header.compression()? == Compression::None && !fits {
        return Err(BatchError::RecordCount { record_count, last_offset_delta });
    }
    if header.is_control() {
        return Err(BatchError::Control);
    }
    if header.is_transactional() {
        return Err(BatchError::Transactional);
    }
    if producer_id >= 0 && base_sequence < 0 {
        return Err(BatchError::Sequence { producer_id, base_sequence });
    }
    Ok(())
}
