//! Follows the metadata log with long-polled fetches, and reloads it from the controller's snapshot
//! after falling behind its start.
//!
//! A *timeline* is the run of records that one active controller wrote. Except during a reload,
//! each fetch names the timeline of the last record read, so that a controller whose log does not
//! continue that record serves nothing.

use bytes::Bytes;

use crate::cluster::shard::error::HostError;
use crate::cluster::shard::state::Shard;
use crate::kafka::protocol::metadata::{Lineage, Record, Timeline};
use crate::kafka::record;
use crate::kafka::types::{ErrorCode, Offset, PartitionId, TopicId};
use crate::kafka::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchTopic, FetchingReplica, ForgottenTopic,
    Response, TopicRef,
};

/// The longest wait of a metadata fetch in milliseconds, as in Kafka.
const WAIT_MS: i32 = 500;
const BYTES_MAX: i32 = 8 << 20;
const VERSION: i16 = 17;

/// How far this broker has read the metadata log.
pub(super) struct Position {
    /// Offset after the last record passed to the shards.
    pub(super) end: Offset,
    /// The timeline of the last record passed to the shards: the id of the run of records that one
    /// active controller wrote.
    timeline: Timeline,
    /// The records fetched so far from the beginning of the log, or `None` unless a reload is in
    /// progress.
    reloaded: Option<Vec<(Offset, Record)>>,
}

impl Position {
    pub(super) const START: Position =
        Position { end: Offset::ZERO, timeline: Timeline::FIRST, reloaded: None };

    /// Abandons a reload in progress. A new connection may lead to a different log, which must be
    /// checked before it is reloaded.
    pub(super) fn cancel_reload(&mut self) {
        self.reloaded = None;
    }

    pub(super) fn fetch_offset(&self) -> Offset {
        self.reloaded.as_deref().map_or(self.end, end_of)
    }

    /// Starts over at offset 0, where a controller serves its snapshot.
    pub(super) fn reload(&mut self) {
        self.reloaded = Some(Vec::new());
    }

    /// Advances past the fetched `records`, and returns those to pass to the shards.
    ///
    /// During a reload, records are held back until they reach `end`, so that a shard's metadata
    /// never goes back in time. This matters because a controller that has taken over meanwhile may
    /// serve its log, in many responses, instead of a snapshot.
    pub(super) fn advance(
        &mut self,
        mut records: Vec<(Offset, Record)>,
    ) -> Option<Vec<(Offset, Record)>> {
        if let Some(reloaded) = &mut self.reloaded {
            reloaded.append(&mut records);
            records = self.reloaded.take_if(|reloaded| end_of(reloaded) >= self.end)?;
        }
        self.end = records.last()?.0.plus(1);
        let begun = records.iter().rev().find_map(|(_, record)| Timeline::begun_by(record));
        self.timeline = begun.unwrap_or(self.timeline);
        Some(records)
    }
}

fn end_of(records: &[(Offset, Record)]) -> Offset {
    records.last().map_or(Offset::ZERO, |(last, _)| last.plus(1))
}

/// The outcome of a metadata fetch.
pub(super) enum FetchOutcome {
    /// The committed records that were fetched, in order. The list may be empty.
    Records(Vec<(Offset, Record)>),
    /// A snapshot has replaced the records at the fetch offset.
    Purged,
    /// The controller is not the active one.
    NotActive,
    /// The controller belongs to another cluster.
    Foreign,
    /// The controller's log does not continue what this broker has read.
    Diverged,
    /// The controller's log does not continue what this broker has read, because the controllers
    /// were rebuilt from a copy of the metadata that lacks this broker's last changes.
    Superseded,
    /// A malformed response, or an unexpected error.
    Invalid,
}

/// Encodes the next long-polled metadata fetch, from `position`.
pub(super) fn request(shard: &Shard, position: &Position) -> Bytes {
    let timeline = position.reloaded.is_none().then_some(position.timeline);
    fetch(shard, (timeline, position.fetch_offset()), WAIT_MS, BYTES_MAX, Vec::new())
}

/// Encodes a probe: a fetch that does not wait, sent only so that the controller checks the cluster
/// id and the broker's position in the metadata log.
///
/// A controller that is being rebuilt also needs `lineage`, the history of which active controller
/// wrote which part of the broker's metadata. It is sent in the list of forgotten partitions, which
/// has no other meaning outside a fetch session.
pub(super) fn probe(shard: &Shard, lineage: &Lineage) -> Bytes {
    let (mark, topic) = (lineage.mark(), TopicRef::by_id(TopicId::METADATA));
    let partitions = lineage.to_words().into_iter().map(PartitionId).collect();
    fetch(shard, (Some(mark.timeline), mark.end), 0, 1, vec![ForgottenTopic { topic, partitions }])
}

fn fetch(
    shard: &Shard,
    (timeline, from): (Option<Timeline>, Offset),
    wait_ms: i32,
    bytes_max: i32,
    forgotten: Vec<ForgottenTopic>,
) -> Bytes {
    let partition = FetchPartition {
        last_fetched_epoch: timeline.map(Timeline::to_epoch),
        ..FetchPartition::plain(PartitionId(0), from, bytes_max)
    };
    let topic = TopicRef::by_id(TopicId::METADATA);
    let request = FetchRequest {
        cluster_id: Some(shard.config.cluster_id.clone().into()),
        replica: Some(FetchingReplica { id: shard.config.node_id, epoch: None }),
        forgotten,
        ..FetchRequest::plain(
            wait_ms,
            bytes_max,
            vec![FetchTopic { topic, partitions: vec![partition] }],
        )
    };
    wire::encode_fetch_request(0, &shard.client_id, VERSION, &request)
}

/// Decodes the response to a fetch at offset `from`.
///
/// # Errors
/// A record has an unknown type or version, which is fatal for the broker.
pub(super) fn parse_response(frame: Bytes, from: Offset) -> Result<FetchOutcome, HostError> {
    let response = wire::parse_response(ApiKey::Fetch, VERSION, frame);
    let Ok((_, Response::Fetch(response))) = response else { return Ok(FetchOutcome::Invalid) };
    if response.error == ErrorCode::InconsistentClusterId {
        return Ok(FetchOutcome::Foreign);
    }
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let Some(partition) = partition else { return Ok(FetchOutcome::Invalid) };
    match partition.error {
        ErrorCode::None if partition.diverging == Some(Lineage::SUPERSEDED) => {
            return Ok(FetchOutcome::Superseded);
        }
        ErrorCode::None if partition.diverging.is_some() => return Ok(FetchOutcome::Diverged),
        ErrorCode::None => {}
        ErrorCode::NotLeaderOrFollower => return Ok(FetchOutcome::NotActive),
        // A controller whose log ends below the broker's position reports a divergence instead.
        ErrorCode::OffsetOutOfRange => return Ok(FetchOutcome::Purged),
        _ => return Ok(FetchOutcome::Invalid),
    }
    let committed_end = partition.high_watermark.unwrap_or(Offset::ZERO);
    let mut records = Vec::new();
    let Some(values) = values(&partition.records, from, committed_end) else {
        return Ok(FetchOutcome::Invalid);
    };
    for (offset, value) in values {
        let record = wire::decode_metadata_record(&value);
        let record = record.map_err(|error| {
            HostError::UnknownRecord(format!("the record at offset {offset}: {error}"))
        })?;
        records.push((offset, record));
    }
    Ok(FetchOutcome::Records(records))
}

/// The record values in `[from, until)`; `None` if a batch is malformed.
fn values(chunks: &[Bytes], from: Offset, until: Offset) -> Option<Vec<(Offset, Bytes)>> {
    let mut values = Vec::new();
    for chunk in chunks {
        for batch in record::batches(chunk) {
            let (header, range) = batch.ok()?;
            if header.is_control() {
                continue;
            }
            let bytes = chunk.get(range)?;
            record::check_crc(bytes, &header).ok()?;
            for entry in record::records(bytes).ok()? {
                let entry = entry.ok()?;
                let offset = header.base_offset.plus(i64::from(entry.offset_delta));
                if offset >= from && offset < until {
                    values.push((offset, chunk.slice_ref(entry.value?)));
                }
            }
        }
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::wire::{
        FetchPartitionResponse, FetchResponse, FetchTopicResponse, RequestHead,
    };

    /// The offsets passed to the shards after a response with `offsets`.
    fn advance(position: &mut Position, offsets: &[i64]) -> Option<Vec<i64>> {
        let record = |&offset: &i64| (Offset(offset), Record::ClearElr { topic: None });
        let records = position.advance(offsets.iter().map(record).collect())?;
        Some(records.iter().map(|(offset, _)| offset.0).collect())
    }

    #[test]
    fn reloaded_records_are_held_back_until_they_reach_the_old_end() {
        let mut position = Position::START;
        assert_eq!(advance(&mut position, &[0, 1, 2]), Some(vec![0, 1, 2]));
        assert_eq!(advance(&mut position, &[]), None);
        for _purge in 0..2 {
            position.reload();
            assert_eq!(position.fetch_offset(), Offset::ZERO);
            assert_eq!(advance(&mut position, &[0, 1]), None);
            assert_eq!((position.fetch_offset(), position.end), (Offset(2), Offset(3)));
        }
        assert_eq!(advance(&mut position, &[2, 3]), Some(vec![0, 1, 2, 3]));
        assert_eq!(advance(&mut position, &[4]), Some(vec![4]));
        assert_eq!(position.fetch_offset(), Offset(5));
    }

    #[test]
    fn out_of_range_means_that_a_snapshot_has_replaced_the_records() {
        let partition = FetchPartitionResponse {
            error: ErrorCode::OffsetOutOfRange,
            high_watermark: Some(Offset(50)),
            ..FetchPartitionResponse::empty(PartitionId(0))
        };
        let topic = TopicRef::by_id(TopicId::METADATA);
        let topics = vec![FetchTopicResponse { topic, partitions: vec![partition] }];
        let response = FetchResponse { error: ErrorCode::None, session_id: 0, topics };
        let api = ApiKey::Fetch;
        let head = RequestHead { api, version: VERSION, correlation_id: 0, client_id: None };
        let frame = wire::encode_fetch_response(&head, &response).concat();
        assert!(matches!(parse_response(frame.into(), Offset(10)), Ok(FetchOutcome::Purged)));
    }
}
