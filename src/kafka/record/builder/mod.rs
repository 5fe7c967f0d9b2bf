//! Builds batches in a reused buffer.
//!
//! Hot path: once the buffer has grown to the largest batch, and as long as earlier batches were
//! dropped before the next one starts, nothing is allocated.

mod in_place;

use bytes::{BufMut, Bytes, BytesMut};

use super::batch::{
    ATTRIBUTES_AT, BASE_SEQUENCE_AT, BASE_TIMESTAMP_AT, BATCH_LENGTH_AT, CONTROL_BIT, CRC_AT,
    HEADER_BYTES, LAST_OFFSET_DELTA_AT, LEADER_EPOCH_AT, LENGTH_PREFIX_BYTES, MAGIC, MAGIC_AT,
    MAX_TIMESTAMP_AT, PRODUCER_EPOCH_AT, PRODUCER_ID_AT, RECORD_COUNT_AT,
};
use super::{Compressor, varint};
use crate::kafka::types::{ProducerEpoch, ProducerId, crc};

/// The producer id, epoch and base sequence of a non-idempotent batch.
const NOT_IDEMPOTENT: (ProducerId, ProducerEpoch, i32) = (ProducerId(-1), ProducerEpoch(-1), -1);

/// When earlier batches still occupy part of the buffer, the next batch is built in the remaining
/// space if that exceeds this many times the size of the last batch. Otherwise a new buffer is
/// allocated.
const ROOM_FACTOR: usize = 4;

/// Builds one batch after the other.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    /// The batch under construction, between `start` and `finish`. It is empty otherwise.
    buffer: BytesMut,
    /// The size of the largest batch so far, in bytes, which is the size of a new buffer.
    largest_bytes: usize,
    /// The size of the last batch, in bytes.
    last_bytes: usize,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    record_count: i32,
}

impl BatchBuilder {
    /// Creates a builder whose buffer will hold a batch of `batch_bytes` without growing.
    pub fn with_capacity(batch_bytes: usize) -> BatchBuilder {
        BatchBuilder { largest_bytes: batch_bytes, ..BatchBuilder::default() }
    }

    /// Begins a batch; what was pushed since the last `finish` is dropped. Record timestamps are
    /// relative to `base_timestamp_ms`, milliseconds of the Unix epoch.
    pub fn start(&mut self, base_timestamp_ms: i64) {
        self.buffer.clear();
        // While earlier batches still hold the buffer, a small batch is built in the space after
        // them instead of in a new buffer.
        let wanted = self.largest_bytes.max(HEADER_BYTES);
        if !self.buffer.try_reclaim(wanted)
            && self.buffer.capacity() <= ROOM_FACTOR * self.last_bytes
        {
            self.buffer.reserve(wanted);
        }
        self.buffer.put_bytes(0, HEADER_BYTES);
        self.base_timestamp_ms = base_timestamp_ms;
        self.max_timestamp_ms = base_timestamp_ms;
        self.record_count = 0;
    }

    /// Appends a record without headers, `timestamp_delta_ms` after the base timestamp.
    ///
    /// # Panics
    /// Without a `start` before it, or if the record is larger than a batch can be (2 GiB).
    pub fn push(&mut self, timestamp_delta_ms: i64, key: Option<&[u8]>, value: &[u8]) {
        self.push_nullable(timestamp_delta_ms, key, Some(value));
    }

    /// Appends a record like [`BatchBuilder::push`]. A record without a value is a tombstone.
    ///
    /// # Panics
    /// As [`BatchBuilder::push`].
    pub fn push_nullable(
        &mut self,
        timestamp_delta_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        assert!(self.buffer.len() >= HEADER_BYTES, "push before start");
        let offset_delta = i64::from(self.record_count);
        let key_length = key.map_or(-1, length_of);
        let value_length = value.map_or(-1, length_of);
        let body_bytes = 1
            + varint::size_of_i64(timestamp_delta_ms)
            + varint::size_of_i64(offset_delta)
            + varint::size_of_i64(key_length)
            + key.map_or(0, <[u8]>::len)
            + varint::size_of_i64(value_length)
            + value.map_or(0, <[u8]>::len)
            + 1;
        varint::write_i64(&mut self.buffer, body_bytes as i64);
        self.buffer.put_u8(0);
        varint::write_i64(&mut self.buffer, timestamp_delta_ms);
        varint::write_i64(&mut self.buffer, offset_delta);
        varint::write_i64(&mut self.buffer, key_length);
        self.buffer.put_slice(key.unwrap_or_default());
        varint::write_i64(&mut self.buffer, value_length);
        self.buffer.put_slice(value.unwrap_or_default());
        varint::write_i64(&mut self.buffer, 0);
        self.record_count += 1;
        let timestamp_ms = self.base_timestamp_ms.saturating_add(timestamp_delta_ms);
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
    }

    /// Returns the size in bytes that the batch would have if it were finished now; 0 before
    /// `start`.
    pub fn size_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the number of records pushed since `start`.
    pub fn record_count(&self) -> i32 {
        self.record_count
    }

    /// Completes the batch: base offset 0, leader epoch -1 (none), CRC in place. The buffer is
    /// taken back for a later batch once the returned bytes are dropped.
    ///
    /// # Panics
    /// If nothing was pushed since `start`: Kafka has no empty batches.
    pub fn finish(&mut self) -> Bytes {
        self.finish_as(0, NOT_IDEMPOTENT)
    }

    /// Completes the batch like [`BatchBuilder::finish`], for an idempotent producer.
    /// `base_sequence` is the sequence number of its first record.
    ///
    /// # Panics
    /// If nothing was pushed since `start`.
    pub fn finish_sequenced(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Bytes {
        self.finish_as(0, (id, epoch, base_sequence))
    }

    /// Completes the batch like [`BatchBuilder::finish`], as a control batch, which readers of data
    /// skip.
    ///
    /// # Panics
    /// If nothing was pushed since `start`.
    pub fn finish_control(&mut self) -> Bytes {
        self.finish_as(CONTROL_BIT, NOT_IDEMPOTENT)
    }

    /// Completes the batch like [`BatchBuilder::finish`] or, with `producer`, like
    /// [`BatchBuilder::finish_sequenced`], and compresses its records with `compressor`.
    pub(crate) fn finish_compressed(
        &mut self,
        compressor: &mut Compressor,
        producer: Option<(ProducerId, ProducerEpoch, i32)>,
    ) -> Bytes {
        if let Some(packed) = compressor.compress(&self.buffer[HEADER_BYTES..]) {
            self.buffer.truncate(HEADER_BYTES);
            self.buffer.put_slice(packed);
        }
        self.finish_as(compressor.attributes(), producer.unwrap_or(NOT_IDEMPOTENT))
    }

    /// Finishes like [`BatchBuilder::finish_compressed`], but uses `packed`, the already compressed
    /// body of an earlier batch of `record_count` records, instead of any records that were pushed.
    pub(crate) fn finish_with_body(
        &mut self,
        packed: &[u8],
        record_count: i32,
        compressor: &Compressor,
        producer: Option<(ProducerId, ProducerEpoch, i32)>,
    ) -> Bytes {
        self.buffer.truncate(HEADER_BYTES);
        self.buffer.put_slice(packed);
        self.record_count = record_count;
        self.finish_as(compressor.attributes(), producer.unwrap_or(NOT_IDEMPOTENT))
    }

    fn finish_as(&mut self, attributes: i16, producer: (ProducerId, ProducerEpoch, i32)) -> Bytes {
        assert!(self.record_count > 0, "finish without a record");
        let mut batch = self.buffer.split();
        self.largest_bytes = self.largest_bytes.max(batch.len());
        self.last_bytes = batch.len();
        self.write_header(&mut batch);
        put(&mut batch, ATTRIBUTES_AT, &attributes.to_be_bytes());
        let (id, epoch, base_sequence) = producer;
        put(&mut batch, PRODUCER_ID_AT, &id.0.to_be_bytes());
        put(&mut batch, PRODUCER_EPOCH_AT, &epoch.0.to_be_bytes());
        put(&mut batch, BASE_SEQUENCE_AT, &base_sequence.to_be_bytes());
        let crc = crc::crc32c(&batch[ATTRIBUTES_AT..]);
        put(&mut batch, CRC_AT, &crc.to_be_bytes());
        self.record_count = 0;
        batch.freeze()
    }

    fn write_header(&self, batch: &mut [u8]) {
        let batch_length = length_of(&batch[LENGTH_PREFIX_BYTES..]) as i32;
        put(batch, BATCH_LENGTH_AT, &batch_length.to_be_bytes());
        put(batch, LEADER_EPOCH_AT, &(-1i32).to_be_bytes());
        put(batch, MAGIC_AT, &MAGIC.to_be_bytes());
        put(batch, LAST_OFFSET_DELTA_AT, &(self.record_count - 1).to_be_bytes());
        put(batch, BASE_TIMESTAMP_AT, &self.base_timestamp_ms.to_be_bytes());
        put(batch, MAX_TIMESTAMP_AT, &self.max_timestamp_ms.to_be_bytes());
        put(batch, RECORD_COUNT_AT, &self.record_count.to_be_bytes());
    }
}

fn put(batch: &mut [u8], at: usize, value: &[u8]) {
    batch[at..at + value.len()].copy_from_slice(value);
}

/// Returns the length of `bytes`. Panics if it exceeds the format's 31 bits, which is a bug in the
/// caller.
fn length_of(bytes: &[u8]) -> i64 {
    assert!(i32::try_from(bytes.len()).is_ok(), "{} bytes do not fit a batch", bytes.len());
    bytes.len() as i64
}
