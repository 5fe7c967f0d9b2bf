//! Builds fetch requests for a controller's metadata log and decodes the records in the responses.
//!
//! The reader only observes, so it skips records of unknown types. A malformed record or an unknown
//! version of a known type is an error, because its effect cannot be determined.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka::protocol::metadata::Record;
use crate::kafka::record::{self, BatchError, BatchHeader};
use crate::kafka::types::{LeaderEpoch, Offset, PartitionId, TopicId};
use crate::kafka::wire::{
    self, CurrentLeader, FetchPartition, FetchRequest, FetchTopic, FetchingReplica,
    MetadataRecordError, TopicRef,
};

/// The Fetch version that controllers support.
pub const FETCH_VERSION: i16 = 17;
/// The size limit of a fetch response, in bytes, which a single large batch may exceed.
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// An item read from the log.
#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    /// A record.
    Record {
        /// The record's offset.
        offset: Offset,
        /// The time at which the controller wrote the batch, in Unix milliseconds.
        written_ms: i64,
        /// The decoded record.
        record: Box<Record>,
    },
    /// Describes the first skipped record of an unknown type. Later ones are skipped silently.
    PassedOver(String),
}

/// Why reading the log cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A record is malformed, or has an unknown version.
    #[error("cannot read the metadata log at offset {offset}: {source}")]
    Record {
        /// The record's offset.
        offset: Offset,
        /// The record's type and version, and what is wrong with it.
        source: MetadataRecordError,
    },
    /// A batch is damaged.
    #[error("cannot read the metadata log at offset {next}: {source}")]
    Batch {
        /// The offset after the last record read.
        next: Offset,
        /// What is wrong with the batch.
        source: BatchError,
    },
}

/// Reads the metadata log sequentially from its start.
#[derive(Clone, Debug)]
pub struct MetadataLogReader {
    next: Offset,
    /// The epoch of the last batch read.
    last_epoch: LeaderEpoch,
    /// The active controller's epoch, once known. Kafka's controllers reject fetches without it.
    current_epoch: Option<LeaderEpoch>,
    /// The unknown record types that have been reported.
    skipped_types: BTreeSet<u32>,
}

impl Default for MetadataLogReader {
    fn default() -> MetadataLogReader {
        MetadataLogReader::new()
    }
}

impl MetadataLogReader {
    /// Creates a reader at offset 0.
    pub fn new() -> MetadataLogReader {
        MetadataLogReader {
            next: Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            current_epoch: None,
            skipped_types: BTreeSet::new(),
        }
    }

    /// Returns the offset after the last record that was read.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Builds the next fetch request, with a maximum wait of `wait`. `replica` identifies the
    /// fetching broker, and is `None` for other readers.
    pub fn request(&self, replica: Option<FetchingReplica>, wait: Duration) -> FetchRequest {
        let partition = FetchPartition {
            current_leader_epoch: self.current_epoch,
            last_fetched_epoch: Some(self.last_epoch),
            ..FetchPartition::plain(PartitionId(0), self.next, FETCH_BYTES_MAX)
        };
        let topic = TopicRef::by_id(TopicId::METADATA);
        let topics = vec![FetchTopic { topic, partitions: vec![partition] }];
        let plain = FetchRequest::plain(wire::millis(wait), FETCH_BYTES_MAX, topics);
        FetchRequest { replica, ..plain }
    }

    /// Adopts the controller's epoch from an error response. Returns whether the epoch changed, in
    /// which case a retry may succeed.
    pub fn refused(&mut self, leader: Option<CurrentLeader>) -> bool {
        let epoch = leader.map(|leader| leader.epoch);
        epoch.is_some() && std::mem::replace(&mut self.current_epoch, epoch) != epoch
    }

    /// Passes each record below `high_watermark` to `take`.
    ///
    /// # Errors
    /// [`ReadError`]. Earlier records have been delivered, and the reader stays at the failed one.
    pub fn read(
        &mut self,
        chunks: &[Bytes],
        high_watermark: Offset,
        take: &mut dyn FnMut(Read),
    ) -> Result<(), ReadError> {
        for chunk in chunks {
            for found in record::batches(chunk) {
                let (header, range) = found.map_err(|source| self.damaged(source))?;
                if header.end_offset() > high_watermark {
                    return Ok(());
                }
                if header.end_offset() > self.next {
                    if !header.is_control() {
                        self.read_batch(&header, &chunk.slice(range), take)?;
                    }
                    self.next = header.end_offset();
                    self.last_epoch = header.leader_epoch;
                }
            }
        }
        Ok(())
    }

    fn read_batch(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        take: &mut dyn FnMut(Read),
    ) -> Result<(), ReadError> {
        record::check_crc(batch, header).map_err(|source| self.damaged(source))?;
        for found in record::records(batch).map_err(|source| self.damaged(source))? {
            let found = found.map_err(|source| self.damaged(source))?;
            let offset = header.base_offset.plus(i64::from(found.offset_delta));
            if offset < self.next {
                continue;
            }
            match wire::decode_metadata_record(&batch.slice_ref(found.value.unwrap_or_default())) {
                Ok(record) => {
                    let (written_ms, record) = (header.base_timestamp_ms, Box::new(record));
                    take(Read::Record { offset, written_ms, record });
                }
                Err(source) => self.unreadable(offset, source).map(|told| {
                    told.into_iter().for_each(|told| take(Read::PassedOver(told)));
                })?,
            }
            self.next = offset.plus(1);
        }
        Ok(())
    }

    /// Skips an undecodable record if its type is unknown, and fails otherwise. Returns a note for
    /// the first skipped record of each type.
    fn unreadable(
        &mut self,
        offset: Offset,
        source: MetadataRecordError,
    ) -> Result<Option<String>, ReadError> {
        match source {
            MetadataRecordError::UnknownType { api, .. } => {
                let is_first = self.skipped_types.insert(api);
                let told = || format!("metadata log, offset {offset}: {source}: skipped");
                Ok(is_first.then(told))
            }
            source => Err(ReadError::Record { offset, source }),
        }
    }

    fn damaged(&self, source: BatchError) -> ReadError {
        ReadError::Batch { next: self.next, source }
    }
}

#[cfg(test)]
mod tests;
