//! The metadata log as it grows: one fetch after another, each answered when there is news.

use bytes::Bytes;

use crate::host::error::HostError;
use crate::host::shard::Shard;
use crate::protocol::metadata::Record;
use crate::record;
use crate::types::{ErrorCode, Offset, PartitionId, TopicId};
use crate::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchTopic, FetchingReplica, Response, TopicRef,
};

/// Kafka's wait for new metadata records.
const WAIT_MS: i32 = 500;
const BYTES_MAX: i32 = 8 << 20;
const VERSION: i16 = 17;

/// What an answer says.
pub(super) enum Fed {
    /// Committed records, in order; maybe none.
    Records(Vec<(Offset, Record)>),
    /// Whoever answers is not the active controller.
    NotActive,
    /// The controller belongs to another cluster.
    Foreign,
    /// Nothing that makes sense.
    Nonsense,
}

/// Asks for what lies at `from` and behind it.
pub(super) fn request(shard: &Shard, from: Offset) -> Bytes {
    fetch(shard, from, WAIT_MS, BYTES_MAX)
}

/// A fetch that is answered at once, only to have the controller compare cluster ids.
pub(super) fn probe(shard: &Shard, from: Offset) -> Bytes {
    fetch(shard, from, 0, 1)
}

/// Whether the response to [`probe`] is from a controller of this cluster; `None` if it is malformed.
pub(super) fn is_own_cluster(frame: Bytes) -> Option<bool> {
    let response = wire::parse_response(ApiKey::Fetch, VERSION, frame);
    let Ok((_, Response::Fetch(response))) = response else { return None };
    Some(response.error != ErrorCode::InconsistentClusterId)
}

fn fetch(shard: &Shard, from: Offset, wait_ms: i32, bytes_max: i32) -> Bytes {
    let partition = FetchPartition::plain(PartitionId(0), from, bytes_max);
    let topic = TopicRef::by_id(TopicId::METADATA);
    let request = FetchRequest {
        cluster_id: Some(shard.config.cluster_id.clone().into()),
        replica: Some(FetchingReplica { id: shard.config.node_id, epoch: None }),
        ..FetchRequest::plain(
            wait_ms,
            bytes_max,
            vec![FetchTopic { topic, partitions: vec![partition] }],
        )
    };
    wire::encode_fetch_request(0, &shard.client_id, VERSION, &request)
}

/// Reads the answer to a fetch at `from`.
///
/// # Errors
/// This broker must not go on: it cannot know what the records say that it missed or does not
/// understand.
pub(super) fn answer(frame: Bytes, from: Offset) -> Result<Fed, HostError> {
    let response = wire::parse_response(ApiKey::Fetch, VERSION, frame);
    let Ok((_, Response::Fetch(response))) = response else { return Ok(Fed::Nonsense) };
    if response.error == ErrorCode::InconsistentClusterId {
        return Ok(Fed::Foreign);
    }
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let Some(partition) = partition else { return Ok(Fed::Nonsense) };
    match partition.error {
        ErrorCode::None => {}
        ErrorCode::NotLeaderOrFollower => return Ok(Fed::NotActive),
        ErrorCode::OffsetOutOfRange => return Err(HostError::MetadataPurged),
        _ => return Ok(Fed::Nonsense),
    }
    let committed_end = partition.high_watermark.unwrap_or(Offset::ZERO);
    let mut records = Vec::new();
    let Some(values) = values(&partition.records, from, committed_end) else {
        return Ok(Fed::Nonsense);
    };
    for (offset, value) in values {
        let record = wire::decode_metadata_record(&value);
        let record = record.map_err(|error| {
            HostError::UnknownRecord(format!("the record at offset {offset}: {error}"))
        })?;
        records.push((offset, record));
    }
    Ok(Fed::Records(records))
}

/// The records in `[from, until)`; `None` if the bytes make no sense.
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
