//! The tagged fields of a fetch stream, in which a leader sends responses to a follower without
//! waiting for each request (docs/internals/design.md, "Fetch streams").

use bytes::Bytes;

use super::flat::FetchResponseTopics;
use super::response;
use crate::kafka::protocol::fetch_session::NO_SESSION;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::FrameEncoder;
use crate::kafka::wire::reader::Reader;

/// The only version of Fetch with which a leader streams responses to a follower.
pub(super) const STREAM_VERSION: i16 = 17;
/// The tag that marks a follower's Fetch request as part of the connection's stream, so that it
/// gets no response of its own.
///
/// The value is the credit: the total bytes of responses that the leader may have sent since the
/// stream began (uint64).
pub(super) const STREAM_CREDIT: u32 = 10_010;
/// The tag of the header field, in a response of a fetch stream, that says how many of the
/// follower's requests in that stream the leader had processed when it sent the response (uint64).
const REQUESTS_APPLIED: u32 = 10_011;
/// The correlation id of streamed responses, which distinguishes them from the responses to a
/// follower's other requests.
const CORRELATION_ID: i32 = -1;

/// Returns how many of the fetch stream's requests the leader had applied when it sent the response
/// `frame`, or `None` if `frame` is not a streamed response.
pub(crate) fn streamed_after(frame: &Bytes) -> Option<u64> {
    let (mut reader, mut applied) = (Reader::new(frame), None);
    if reader.i32().ok()? != CORRELATION_ID {
        return None;
    }
    reader.set_flexible(true);
    let read = reader.tags(|tag, reader| {
        if tag == REQUESTS_APPLIED {
            applied = Some(reader.u64()?);
        }
        Ok(tag == REQUESTS_APPLIED)
    });
    read.ok().and(applied)
}

impl FrameEncoder {
    /// Encodes a stream's next response. `applied` is the number of the stream's requests that the
    /// leader has applied.
    pub(crate) fn streamed_response(&mut self, applied: u64, topics: &FetchResponseTopics) {
        let writer = self.begin();
        writer.i32(CORRELATION_ID);
        writer.set_flexible(true);
        writer.tag_count(1);
        writer.tag(REQUESTS_APPLIED, size_of::<u64>());
        writer.u64(applied);
        response::write_status(writer, STREAM_VERSION, ErrorCode::None, NO_SESSION);
        response::write_topics(writer, STREAM_VERSION, topics.iter());
    }
}
