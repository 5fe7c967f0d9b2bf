//! Fetch requests and responses whose topics and partitions are kept in reused lists, so that
//! encoding and decoding do not allocate. See `wire::flat`.

use bytes::Bytes;

use super::request::{self, FetchPartition, FetchRequest, FetchingReplica};
use super::request::{ForgottenTopic, TopicRef};
use super::response::{self, FetchPartitionResponse};
use crate::kafka::types::{ErrorCode, TopicPartition};
use crate::kafka::wire::error::Problem;
use crate::kafka::wire::head::{self, RequestHead};
use crate::kafka::wire::reader::Reader;
use crate::kafka::wire::{ApiKey, ByTopic, FrameEncoder};

/// The partitions of a fetch request.
pub(crate) type FetchTopics = ByTopic<TopicRef, FetchPartition>;
/// The partitions of a fetch response to be sent.
pub(crate) type FetchResponseTopics = ByTopic<TopicRef, FetchPartitionResponse>;
/// The partitions of a received fetch response. Each partition's record bytes are the second
/// element of its pair, and the `records` list of its `FetchPartitionResponse` stays empty.
pub(crate) type FetchedTopics = ByTopic<TopicRef, (FetchPartitionResponse, Option<Bytes>)>;

/// The fields of a [`FetchRequest`] that apply to all its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FetchParams {
    pub(crate) replica: Option<FetchingReplica>,
    pub(crate) max_wait_ms: i32,
    pub(crate) min_bytes: i32,
    pub(crate) max_bytes: i32,
    pub(crate) session_id: i32,
    pub(crate) session_epoch: i32,
    pub(crate) trace_high_watermark: bool,
    /// Set if the request belongs to a follower's fetch stream, in which the leader sends responses
    /// without waiting for requests. The value is the follower's flow-control limit: the total
    /// bytes of responses that it allows the leader to have sent since the stream began.
    pub(crate) stream_credit: Option<u64>,
}

/// A decoded [`FetchRequest`].
#[derive(Debug, Default)]
pub(crate) struct FlatFetch {
    pub(crate) params: FetchParams,
    pub(crate) topics: FetchTopics,
    pub(crate) forgotten: Vec<ForgottenTopic>,
}

impl FlatFetch {
    pub(in crate::kafka::wire) fn read(
        &mut self,
        reader: &mut Reader<'_>,
        version: i16,
    ) -> Result<(), Problem> {
        let mut credit = None;
        let request = request::read_request_with(reader, version, &mut credit, |reader| {
            reader.by_topic(
                &mut self.topics,
                request::ELEMENT_BYTES_MIN,
                |reader| request::read_topic_ref(reader, version),
                |reader| request::read_partition(reader, version),
            )?;
            Ok(Vec::new())
        })?;
        self.params = FetchParams {
            replica: request.replica,
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            session_id: request.session_id,
            session_epoch: request.session_epoch,
            trace_high_watermark: request.trace_high_watermark,
            stream_credit: request.replica.and(credit),
        };
        self.forgotten = request.forgotten;
        Ok(())
    }
}

/// Decodes a response frame into `topics`. Returns its error and session id, or `None` if it is
/// malformed.
pub(crate) fn decode_fetch_response(
    version: i16,
    frame: &Bytes,
    topics: &mut FetchedTopics,
) -> Option<(ErrorCode, i32)> {
    let mut reader = Reader::new(frame);
    head::read_response(&mut reader, ApiKey::Fetch, version).ok()?;
    let status = response::read_status(&mut reader, version).ok()?;
    let read = reader.by_topic(
        topics,
        response::ELEMENT_BYTES_MIN,
        |reader| request::read_topic_ref(reader, version),
        |reader| response::read_partition_and_records(reader, version),
    );
    read.and_then(|()| reader.skip_tags()).and_then(|()| reader.finish()).ok()?;
    Some(status)
}

impl FrameEncoder {
    /// Encodes a request like [`request::encode_fetch_request`], with correlation id 0.
    pub(crate) fn fetch_request(
        &mut self,
        client_id: &str,
        version: i16,
        params: &FetchParams,
        topics: &FetchTopics,
        forgotten: &[TopicPartition],
    ) {
        let forgotten = forgotten.chunk_by(|a, b| a.topic == b.topic).map(|ids| ForgottenTopic {
            topic: TopicRef::by_id(ids[0].topic),
            partitions: ids.iter().map(|id| id.partition).collect(),
        });
        let request = FetchRequest {
            forgotten: forgotten.collect(),
            replica: params.replica,
            min_bytes: params.min_bytes,
            session_id: params.session_id,
            session_epoch: params.session_epoch,
            trace_high_watermark: params.trace_high_watermark,
            ..FetchRequest::plain(params.max_wait_ms, params.max_bytes, Vec::new())
        };
        let writer = self.begin();
        head::write_request(writer, ApiKey::Fetch, version, 0, client_id);
        request::write_request_with(writer, version, &request, params.stream_credit, topics.iter());
    }

    /// Encodes a response like [`response::encode_fetch_response`], without a top-level error.
    pub(crate) fn fetch_response(
        &mut self,
        head: &RequestHead,
        session_id: i32,
        topics: &FetchResponseTopics,
    ) {
        let writer = self.begin();
        head::write_response(writer, head);
        response::write_status(writer, head.version, ErrorCode::None, session_id);
        response::write_topics(writer, head.version, topics.iter());
    }
}
