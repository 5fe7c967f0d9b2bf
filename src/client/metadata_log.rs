//! Reads the metadata log from a controller: the question, and the records in the answer.
//!
//! One policy for records that this product does not know, by what a reader is for: see
//! [`Unknown`]. Bytes that are no record at all, and a version of a known type that is not known,
//! end every reading: what they change cannot be told.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::protocol::metadata::Record;
use crate::record::{self, BatchError, BatchHeader};
use crate::types::{LeaderEpoch, Offset, PartitionId, TopicId};
use crate::wire::{
    self, CurrentLeader, FetchPartition, FetchRequest, FetchTopic, FetchingReplica,
    MetadataRecordError, TopicRef,
};

/// Fetch, as controllers serve it.
pub const FETCH_VERSION: i16 = 17;
/// Most bytes of one answer, unless a single batch is larger.
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// What becomes of a record whose type is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// It ends the reading: whoever applies the log must apply all of it.
    EndsTheReading,
    /// It is passed over, and the first of each type told: whoever only watches something does not
    /// need what it has never heard of.
    IsPassedOver,
}

/// What is found in the log, in its order.
#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    /// A record.
    Record {
        /// Where it stands.
        offset: Offset,
        /// When the controller wrote its batch down, on the wall clock.
        written_ms: i64,
        /// What it says.
        record: Box<Record>,
    },
    /// The first record of an unknown type, in words: this one is passed over, and so are all later
    /// ones of its type.
    PassedOver(String),
}

/// Why the log cannot be read on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A record of a kind, or with bytes, that this product does not know.
    #[error("the metadata log cannot be read on from offset {offset}: {source}")]
    Record {
        /// Where it stands.
        offset: Offset,
        /// Its type and version, and what is wrong.
        source: MetadataRecordError,
    },
    /// A batch is damaged.
    #[error("the metadata log cannot be read on from offset {next}: {source}")]
    Batch {
        /// Up to where the log was read.
        next: Offset,
        /// What is wrong.
        source: BatchError,
    },
}

/// Goes through the log from its begin.
#[derive(Clone, Debug)]
pub struct MetadataLogReader {
    next: Offset,
    /// Of the last batch that was read.
    last_epoch: LeaderEpoch,
    /// In which the active controller answers, as far as it has said. Apache Kafka's answer nobody who does
    /// not know.
    current_epoch: Option<LeaderEpoch>,
    unknown: Unknown,
    /// Types that were passed over.
    passed_over: BTreeSet<u32>,
}

impl MetadataLogReader {
    /// At the begin of the log.
    pub fn new(unknown: Unknown) -> MetadataLogReader {
        MetadataLogReader {
            next: Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            current_epoch: None,
            unknown,
            passed_over: BTreeSet::new(),
        }
    }

    /// The offset after the last record that was read.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Asks for what follows, and to wait so long for it; as `replica` if a broker asks.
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

    /// Takes in what a refusal says of the active controller; whether that is news, so that the next
    /// question may be answered.
    pub fn refused(&mut self, leader: Option<CurrentLeader>) -> bool {
        let epoch = leader.map(|leader| leader.epoch);
        epoch.is_some() && std::mem::replace(&mut self.current_epoch, epoch) != epoch
    }

    /// Takes in what of an answer is committed: what lies below `high_watermark`.
    ///
    /// # Errors
    /// [`ReadError`]. What comes before the record it names was taken; the reader stays before it.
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

    /// What is to be told of a record that is passed over.
    fn unreadable(
        &mut self,
        offset: Offset,
        source: MetadataRecordError,
    ) -> Result<Option<String>, ReadError> {
        match source {
            MetadataRecordError::UnknownType { api, .. }
                if self.unknown == Unknown::IsPassedOver =>
            {
                let is_first = self.passed_over.insert(api);
                let told = || format!("metadata log, offset {offset}: {source}: passed over");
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
