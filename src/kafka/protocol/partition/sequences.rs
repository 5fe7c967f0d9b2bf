//! Idempotent producers: classifies a batch as next in sequence, duplicate or out of order.
//!
//! The rules are Kafka's (KIP-98, KIP-360), but a producer unknown to this log must start at
//! sequence 0, as Kafka requires for transactions. Kafka otherwise appends whichever batch arrives
//! first and then rejects earlier ones. That laxer rule applies here only to producers that predate
//! the deletion of a topic of the same name.

use std::collections::BTreeMap;

use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionChange, Record};
use crate::kafka::types::{
    ErrorCode, KnownProducer, LastBatches, ProducerEpoch, ProducerId, SequencedBatch, TopicId,
};

/// A batch's producer epoch and sequence, with that producer's state in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sequence {
    /// Epoch of the producer.
    pub epoch: ProducerEpoch,
    /// Sequence number of the first record.
    pub base_sequence: i32,
    /// The producer's current state in the log.
    pub producer: KnownProducer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The batch is next in sequence.
    Next,
    /// The batch is a retry of this one.
    Duplicate(SequencedBatch),
}

/// Validates the sequence of a batch of `record_count` records.
///
/// Errors: INVALID_PRODUCER_EPOCH if the log has a newer epoch of the producer;
/// OUT_OF_ORDER_SEQUENCE_NUMBER after a gap, or for a duplicate too old to be remembered.
pub(super) fn judge(sequence: &Sequence, record_count: u32) -> Result<Verdict, ErrorCode> {
    match &sequence.producer {
        KnownProducer::Forgotten => Ok(Verdict::Next),
        KnownProducer::New => begin(sequence),
        KnownProducer::Known(last) => judge_after(sequence, record_count, last),
    }
}

fn judge_after(
    sequence: &Sequence,
    record_count: u32,
    last: &LastBatches,
) -> Result<Verdict, ErrorCode> {
    if Some(sequence.epoch) < last.epoch() {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    if Some(sequence.epoch) > last.epoch() {
        return begin(sequence);
    }
    let is_same = |batch: &&SequencedBatch| {
        batch.epoch == sequence.epoch
            && batch.base_sequence == sequence.base_sequence
            && batch.record_count.unsigned_abs() == record_count
    };
    if let Some(batch) = last.batches().iter().find(is_same) {
        return Ok(Verdict::Duplicate(*batch));
    }
    let next = last.batches().last().map(SequencedBatch::next_sequence);
    match next == Some(sequence.base_sequence) {
        true => Ok(Verdict::Next),
        false => Err(ErrorCode::OutOfOrderSequenceNumber),
    }
}

/// Validates the first batch of a producer or of a new producer epoch, which must have sequence 0.
fn begin(sequence: &Sequence) -> Result<Verdict, ErrorCode> {
    match sequence.base_sequence {
        0 => Ok(Verdict::Next),
        _ => Err(ErrorCode::OutOfOrderSequenceNumber),
    }
}

/// The maximum number of deleted topic names that are remembered. The oldest are forgotten first.
const DELETED_TOPICS_MAX: usize = 10_000;

/// Distinguishes producers that predate a topic's deletion from new ones, by their producer ids.
///
/// Producers number their batches by topic name, so one that outlives a topic continues its
/// sequence in the next topic of that name.
#[derive(Debug, Default)]
pub(crate) struct DeletedTopics {
    /// For each deleted topic's name, the first producer id that was unallocated at the deletion.
    first_new_ids: BTreeMap<String, i64>,
    latest: i64,
}

impl DeletedTopics {
    /// Notes a topic deletion or an ISR expansion in `record`. Call this before the record is
    /// applied to `metadata`.
    pub(crate) fn observe(&mut self, metadata: &ClusterMetadata, record: &Record) {
        match record {
            Record::RemoveTopic { id } => {
                if let Some(topic) = metadata.topic(*id) {
                    self.insert(&topic.name, metadata.next_producer_id());
                }
            }
            Record::PartitionChange(change) if expands_isr(metadata, change) => {
                self.latest = metadata.next_producer_id();
            }
            _ => {}
        }
    }

    /// Notes as deleted the topics that are in `metadata` but not in `snapshot`. Call this before
    /// the snapshot replaces `metadata`. Every producer id that the snapshot shows as allocated
    /// counts as older than those deletions.
    pub(crate) fn observe_snapshot(
        &mut self,
        metadata: &ClusterMetadata,
        snapshot: &ClusterMetadata,
    ) {
        for topic in metadata.topics().filter(|topic| snapshot.topic(topic.id).is_none()) {
            self.insert(&topic.name, snapshot.next_producer_id());
        }
        // The snapshot may also hide an ISR expansion, by a replica that has emptied its log and
        // forgotten the earlier producers. New producers must therefore get ids that the snapshot
        // shows as unallocated.
        self.latest = snapshot.next_producer_id();
    }

    fn insert(&mut self, name: &str, first_new_id: i64) {
        if self.first_new_ids.len() >= DELETED_TOPICS_MAX
            && let Some((oldest, _)) = self.first_new_ids.iter().min_by_key(|(_, id)| **id)
        {
            self.first_new_ids.remove(&oldest.clone());
        }
        self.latest = first_new_id;
        self.first_new_ids.insert(name.to_owned(), first_new_id);
    }

    /// Returns the smallest id that should be given to a new producer.
    ///
    /// A producer with a smaller id would be taken for one that wrote to a deleted topic, or for
    /// one that a replica forgot when it emptied its log to catch up. Such a replica must join the
    /// ISR before it can lead, so this id advances at every ISR expansion.
    pub(crate) fn first_new_id(&self) -> i64 {
        self.latest
    }

    /// Returns whether the producer may have written to an earlier topic with the name of `topic`.
    pub(crate) fn may_have_had(
        &self,
        metadata: &ClusterMetadata,
        topic: TopicId,
        producer: ProducerId,
    ) -> bool {
        let first_new = metadata.topic(topic).and_then(|known| self.first_new_ids.get(&known.name));
        first_new.is_some_and(|first_new| producer.0 < *first_new)
    }
}

fn expands_isr(metadata: &ClusterMetadata, change: &PartitionChange) -> bool {
    let before = metadata.partition(change.id).map_or(&[][..], |partition| &partition.isr);
    change.isr.iter().flatten().any(|member| !before.contains(member))
}
