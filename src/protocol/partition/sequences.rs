//! Idempotent producers: whether a batch is the one that follows its producer's last in this log,
//! one that is here already, or neither.
//!
//! Source: Kafka's rules for a partition's producers (KIP-98, KIP-360). One is stricter, as Kafka's
//! own for transactions is: a producer that this log never had a batch of begins with sequence 0.
//! Kafka appends whatever comes first, and then refuses what was sent before it. Its rule applies
//! here to producers that are older than the deletion of a topic of the same name.

use std::collections::BTreeMap;

use crate::protocol::metadata::{ClusterMetadata, Record};
use crate::types::{
    ErrorCode, KnownProducer, LastBatches, ProducerEpoch, ProducerId, SequencedBatch, TopicId,
};

/// Where an idempotent producer says its batch belongs, and what the log says of that producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sequence {
    /// Epoch of the producer.
    pub epoch: ProducerEpoch,
    /// Sequence number of the first record.
    pub base_sequence: i32,
    /// The producer, in the log as it is now.
    pub producer: KnownProducer,
}

/// What becomes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is the next.
    Next,
    /// It is this one, which its producer sends again.
    Duplicate(SequencedBatch),
}

/// Judges a batch of `record_count` records.
///
/// Errors: INVALID_PRODUCER_EPOCH once a later epoch of the producer has been here;
/// OUT_OF_ORDER_SEQUENCE_NUMBER if batches before it are missing, or it is an old one.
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

/// The first batch of a producer, or of an epoch of it.
fn begin(sequence: &Sequence) -> Result<Verdict, ErrorCode> {
    match sequence.base_sequence {
        0 => Ok(Verdict::Next),
        _ => Err(ErrorCode::OutOfOrderSequenceNumber),
    }
}

/// Deleted topic names that are remembered; the oldest go first.
const DELETED_TOPICS_MAX: usize = 10_000;

/// Producers number their batches by topic name, so one that outlives a topic continues its sequence in
/// the next topic of that name. This tells such producers from new ones, by their ids.
#[derive(Debug, Default)]
pub(crate) struct DeletedTopics {
    /// The first producer id that was unallocated at each deletion.
    first_new_ids: BTreeMap<String, i64>,
    latest: i64,
}

impl DeletedTopics {
    /// Call before `record` is applied to `metadata`.
    pub(crate) fn observe(&mut self, metadata: &ClusterMetadata, record: &Record) {
        let Record::RemoveTopic { id } = record else { return };
        if let Some(topic) = metadata.topic(*id) {
            self.insert(&topic.name, metadata.next_producer_id());
        }
    }

    /// Call before `snapshot` replaces `metadata`. Any producer in the snapshot may be older than the
    /// deletions.
    pub(crate) fn observe_snapshot(
        &mut self,
        metadata: &ClusterMetadata,
        snapshot: &ClusterMetadata,
    ) {
        for topic in metadata.topics().filter(|topic| snapshot.topic(topic.id).is_none()) {
            self.insert(&topic.name, snapshot.next_producer_id());
        }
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

    /// A new producer with a smaller id would be taken for an old one.
    pub(crate) fn first_new_id(&self) -> i64 {
        self.latest
    }

    /// Whether the producer may have written to an earlier topic with the name of `topic`.
    pub(crate) fn may_have_had(
        &self,
        metadata: &ClusterMetadata,
        topic: TopicId,
        producer: ProducerId,
    ) -> bool {
        let first_new = metadata.topic(topic).and_then(|it| self.first_new_ids.get(&it.name));
        first_new.is_some_and(|first_new| producer.0 < *first_new)
    }
}
