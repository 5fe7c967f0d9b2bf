//! Fetch responses and their dedicated codec, which does not copy large record batches.
//!
//! Hot path: encoding makes one buffer for everything but the records, and one list of pieces.

use bytes::Bytes;

use crate::kafka::protocol::remote_wal::Location;
use crate::kafka::types::{ErrorCode, LeaderEpoch, Offset, PartitionId};

use super::objects::{OBJECTS, read_objects, write_objects};
use super::request::{TopicRef, assert_version, read_topic_ref, write_topic_ref};
use crate::kafka::wire::ApiKey;
use crate::kafka::wire::apis::prelude::*;
use crate::kafka::wire::fields::{
    CURRENT_LEADER_BYTES, CurrentLeader, offset_or_none, read_current_leader, some_offset,
    write_current_leader,
};
use crate::kafka::wire::head::{self, RequestHead};
use crate::kafka::wire::stamps::{
    HIGH_WATERMARK_TRACE, HighWatermarkTrace, read_trace, trace_bytes, write_trace,
};

/// The smallest encoded size of a topic and of a partition, in bytes.
pub(super) const ELEMENT_BYTES_MIN: [usize; 2] = [3, 24];

const DIVERGING_EPOCH_TAG: u32 = 0;
/// The size in bytes of a diverging epoch: an epoch, an end offset and an empty section of tagged
/// fields.
const DIVERGING_EPOCH_BYTES: usize = 13;
const CURRENT_LEADER_TAG: u32 = 1;

/// The response to a fetch. Snapshot ids and node endpoints are neither written nor kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchResponse {
    /// The top-level error (from version 7).
    pub error: ErrorCode,
    /// The fetch session id; 0 means that the broker created no session (from version 7).
    pub session_id: i32,
    /// The results for each topic.
    pub topics: Vec<FetchTopicResponse>,
}

impl FetchResponse {
    /// Returns the `throttle_time_ms` of a frame: the first field after its header.
    pub(crate) fn throttle_time_ms(version: i16, frame: &Bytes) -> Option<i32> {
        let mut reader = Reader::new(frame);
        head::read_response(&mut reader, ApiKey::Fetch, version).ok()?;
        reader.i32().ok()
    }
}

/// One topic of a [`FetchResponse`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchTopicResponse {
    /// The topic.
    pub topic: TopicRef,
    /// The results for each partition.
    pub partitions: Vec<FetchPartitionResponse>,
}

/// One partition of a [`FetchResponse`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPartitionResponse {
    /// The partition index.
    pub partition: PartitionId,
    /// The partition's error code.
    pub error: ErrorCode,
    /// Exclusive end of what consumers may read, if known. Also stands for the last stable offset,
    /// which equals it without transactions.
    pub high_watermark: Option<Offset>,
    /// First offset kept, if known (from version 5).
    pub log_start_offset: Option<Offset>,
    /// Set when the follower's log diverges: the largest epoch the leader has at or below the
    /// follower's, and where it ends (flexible versions).
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The current leader, if it is another broker (flexible versions).
    pub current_leader: Option<CurrentLeader>,
    /// The record batches in order, in as many chunks as the read from the log returned. After
    /// decoding there is at most one chunk, which shares the frame's memory. The field is never
    /// null on the wire.
    pub records: Vec<Bytes>,
    /// The recent steps of the high watermark, if the consumer asked for them (flexible versions,
    /// ackmark only).
    pub trace: Option<HighWatermarkTrace>,
    /// The locations of the stored batches that a follower gets instead of `records` (flexible
    /// versions, ackmark only).
    pub objects: Vec<Location>,
}

impl FetchPartitionResponse {
    /// Creates a partition response without an error, offsets or records.
    pub fn empty(partition: PartitionId) -> FetchPartitionResponse {
        FetchPartitionResponse {
            partition,
            error: ErrorCode::None,
            high_watermark: None,
            log_start_offset: None,
            diverging: None,
            current_leader: None,
            records: Vec::new(),
            trace: None,
            objects: Vec::new(),
        }
    }

    /// Returns whether the partition has records, object locations, an error or a diverging epoch.
    pub fn has_news(&self) -> bool {
        !self.records.is_empty() || !self.objects.is_empty() || self.has_failed()
    }

    /// Returns whether the partition has an error or a diverging epoch.
    pub fn has_failed(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some()
    }
}

/// Encodes a Fetch response. Returns the frame as pieces to be sent in order, of which the first
/// begins with the response header. Fields that the request's version lacks are left out.
///
/// # Panics
/// If the head's version is not one of Fetch's, or a string does not fit its type.
pub fn encode_fetch_response(head: &RequestHead, response: &FetchResponse) -> Vec<Bytes> {
    assert_version(head.version);
    let partitions = || response.topics.iter().flat_map(|topic| &topic.partitions);
    let names_bytes: usize = response.topics.iter().map(|topic| topic.topic.name.len() + 32).sum();
    let partitions_bytes: usize =
        partitions().map(|partition| 96 + partition.trace.as_ref().map_or(0, trace_bytes)).sum();
    let chunk_count: usize = partitions().map(|partition| partition.records.len()).sum();
    let flexible = ApiKey::Fetch.is_flexible(head.version);
    let mut writer = Writer::new(flexible, 32 + names_bytes + partitions_bytes, chunk_count);
    head::write_response(&mut writer, head);
    write_response(&mut writer, head.version, response);
    writer.into_pieces()
}

fn write_response(writer: &mut Writer, version: i16, response: &FetchResponse) {
    write_status(writer, version, response.error, response.session_id);
    let topics = response.topics.iter().map(|topic| (&topic.topic, &topic.partitions[..]));
    write_topics(writer, version, topics);
}

/// Writes the fields that precede the topics in a Fetch response: the throttle time and, if
/// `version` has them, the error and the session id.
pub(super) fn write_status(writer: &mut Writer, version: i16, error: ErrorCode, session_id: i32) {
    writer.i32(0); // throttle time: clients really sleep for it
    if version >= 7 {
        writer.i16(error.code());
        writer.i32(session_id);
    }
}

/// Writes the topics and what follows them.
pub(super) fn write_topics<'a>(
    writer: &mut Writer,
    version: i16,
    topics: impl ExactSizeIterator<Item = (&'a TopicRef, &'a [FetchPartitionResponse])>,
) {
    writer.count(topics.len());
    for (topic, partitions) in topics {
        write_topic_ref(writer, version, topic);
        writer.count(partitions.len());
        for partition in partitions {
            write_partition(writer, version, partition);
        }
        writer.tag_count(0);
    }
    writer.tag_count(0);
}

fn write_partition(writer: &mut Writer, version: i16, partition: &FetchPartitionResponse) {
    let high_watermark = offset_or_none(partition.high_watermark);
    writer.i32(partition.partition.0);
    writer.i16(partition.error.code());
    writer.i64(high_watermark);
    writer.i64(high_watermark); // last stable offset
    if version >= 5 {
        writer.i64(offset_or_none(partition.log_start_offset));
    }
    writer.count(0); // aborted transactions
    if version >= 11 {
        writer.i32(-1); // preferred read replica
    }
    writer.payload(partition.records.iter());
    if writer.is_flexible() {
        write_partition_tags(writer, partition);
    }
}

fn write_partition_tags(writer: &mut Writer, partition: &FetchPartitionResponse) {
    let FetchPartitionResponse { diverging, current_leader, trace, objects, .. } = partition;
    let tags =
        [diverging.is_some(), current_leader.is_some(), trace.is_some(), !objects.is_empty()];
    writer.tag_count(tags.into_iter().filter(|&present| present).count());
    if let Some((epoch, end_offset)) = diverging {
        writer.tag(DIVERGING_EPOCH_TAG, DIVERGING_EPOCH_BYTES);
        writer.i32(epoch.0);
        writer.i64(end_offset.0);
        writer.tag_count(0);
    }
    if let Some(leader) = current_leader {
        writer.tag(CURRENT_LEADER_TAG, CURRENT_LEADER_BYTES);
        write_current_leader(writer, *leader);
    }
    if let Some(trace) = trace {
        write_trace(writer, trace);
    }
    if !objects.is_empty() {
        write_objects(writer, objects);
    }
}

/// Reads what precedes the topics: the error and the session id.
pub(super) fn read_status(
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<(ErrorCode, i32), Problem> {
    reader.i32()?; // throttle time
    if version < 7 {
        return Ok((ErrorCode::None, 0));
    }
    Ok((ErrorCode::from_code(reader.i16()?), reader.i32()?))
}

fn read_response(reader: &mut Reader<'_>, version: i16) -> Result<FetchResponse, Problem> {
    let (error, session_id) = read_status(reader, version)?;
    let topics = reader.array_of(ELEMENT_BYTES_MIN[0], |reader| {
        let topic = read_topic_ref(reader, version)?;
        let partitions = reader.array_of(ELEMENT_BYTES_MIN[1], |reader| {
            let (mut partition, records) = read_partition_and_records(reader, version)?;
            partition.records = records.into_iter().collect();
            Ok(partition)
        })?;
        reader.skip_tags()?;
        Ok(FetchTopicResponse { topic, partitions })
    })?;
    reader.skip_tags()?;
    Ok(FetchResponse { error, session_id, topics })
}

/// Reads one partition. Its records, if any, are returned separately, and its own `records` list
/// stays empty.
pub(super) fn read_partition_and_records(
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<(FetchPartitionResponse, Option<Bytes>), Problem> {
    let partition = PartitionId(reader.i32()?);
    let error = ErrorCode::from_code(reader.i16()?);
    let high_watermark = some_offset(reader.i64()?);
    reader.i64()?; // last stable offset
    let log_start_offset = if version >= 5 { some_offset(reader.i64()?) } else { None };
    skip_aborted_transactions(reader)?;
    if version >= 11 {
        reader.i32()?; // preferred read replica
    }
    let records = reader.nullable_bytes()?.filter(|records| !records.is_empty());
    let (mut diverging, mut current_leader, mut trace) = (None, None, None);
    let mut objects = Vec::new();
    reader.tags(|tag, reader| {
        match tag {
            DIVERGING_EPOCH_TAG => diverging = read_diverging(reader)?,
            CURRENT_LEADER_TAG => current_leader = read_current_leader(reader)?,
            HIGH_WATERMARK_TRACE => trace = Some(read_trace(reader)?),
            OBJECTS => objects = read_objects(reader)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    let response = FetchPartitionResponse {
        partition,
        error,
        high_watermark,
        log_start_offset,
        diverging,
        current_leader,
        records: Vec::new(),
        trace,
        objects,
    };
    Ok((response, records))
}

fn skip_aborted_transactions(reader: &mut Reader<'_>) -> Result<(), Problem> {
    for _ in 0..reader.nullable_count(16)?.unwrap_or(0) {
        reader.skip(16)?; // producer id, first offset
        reader.skip_tags()?;
    }
    Ok(())
}

/// Reads the diverging epoch and its end offset. Returns `None` for epoch -1, which means that the
/// logs do not diverge.
fn read_diverging(reader: &mut Reader<'_>) -> Result<Option<(LeaderEpoch, Offset)>, Problem> {
    let epoch = reader.i32()?;
    let end_offset = reader.i64()?;
    reader.skip_tags()?;
    Ok((epoch >= 0).then_some((LeaderEpoch(epoch), Offset(end_offset))))
}

impl Message for FetchResponse {
    fn read(body: &mut Body<'_>) -> Result<Self, WireError> {
        let version = body.version;
        body.read(|reader| read_response(reader, version))
    }

    fn write(&self, out: &mut Encoder) -> Result<(), WireError> {
        let version = out.version;
        out.write(true, |writer| write_response(writer, version, self))
    }
}
