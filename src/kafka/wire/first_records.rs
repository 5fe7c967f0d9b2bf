//! Finds where the first record batches lie in a Produce request or Fetch response of which only
//! the first bytes have arrived.
//!
//! The result only decides into which memory the frame is received. The frame is later decoded in
//! full like any other.

use std::ops::Range;

use bytes::Bytes;

use super::error::Problem;
use super::head::{self, Preamble};
use super::reader::Reader;
use super::{ApiKey, Listener};

/// The size in bytes of a fetch response's throttle time, error code and session id.
const STATUS_BYTES: usize = 10;
/// The size in bytes of a fetched partition's index, error code, high watermark, last stable offset
/// and log start offset.
const OFFSETS_BYTES: usize = 30;

/// Returns the byte range of the first partition's records, if `head` is the beginning of a Produce
/// request.
pub(crate) fn produced_records_at(head: &Bytes) -> Option<Range<usize>> {
    let mut reader = Reader::new(head);
    match head::read_preamble(&mut reader, Listener::Broker).ok()? {
        Preamble::Served(request) if request.api == ApiKey::Produce => {
            head::read_client_id(&mut reader, request).ok()?;
            skip_to_produced(&mut reader).ok()
        }
        _ => None,
    }
}

fn skip_to_produced(reader: &mut Reader<'_>) -> Result<Range<usize>, Problem> {
    reader.skip_string()?; // transactional id
    reader.i16()?; // acks
    reader.i32()?; // timeout
    reader.bare_length()?; // topics
    reader.skip_string()?;
    reader.bare_length()?; // partitions
    reader.i32()?;
    let length = reader.bare_length()?;
    Ok(reader.position()..reader.position() + length)
}

/// Returns the byte range of the records of the first partition that has any, if `head` is the
/// beginning of a Fetch response with topic ids.
pub(crate) fn fetched_records_at(head: &Bytes) -> Option<Range<usize>> {
    skip_to_fetched(&mut Reader::new(head)).ok()
}

fn skip_to_fetched(reader: &mut Reader<'_>) -> Result<Range<usize>, Problem> {
    reader.i32()?; // correlation id
    reader.set_flexible(true);
    reader.skip_tags()?;
    reader.skip(STATUS_BYTES)?;
    for _ in 0..reader.bare_length()? {
        reader.topic_id()?;
        for _ in 0..reader.bare_length()? {
            reader.skip(OFFSETS_BYTES)?;
            reader.bare_length()?; // aborted transactions, of which a follower gets none
            reader.i32()?; // preferred read replica
            let length = reader.bare_length()?;
            if length > 0 {
                return Ok(reader.position()..reader.position() + length);
            }
            reader.skip_tags()?;
        }
        reader.skip_tags()?;
    }
    Err(Problem::Null)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{PartitionId, TopicId};
    use crate::kafka::wire::tests::hot_samples;
    use crate::kafka::wire::{
        FetchPartitionResponse, FetchResponseTopics, FrameEncoder, encode_produce_request,
    };

    static RECORDS: [u8; 70_000] = [0xee; 70_000];

    fn check(frame: Vec<u8>, find: fn(&Bytes) -> Option<Range<usize>>) {
        let at = frame.windows(32).position(|window| window == &RECORDS[..32]).unwrap();
        let frame = Bytes::from(frame);
        for arrived in 0..at + 100 {
            assert_eq!(
                find(&frame.slice(..arrived)),
                (arrived >= at).then_some(at..at + RECORDS.len())
            );
        }
    }

    #[test]
    fn produced_records_are_found_in_every_version() {
        for version in 3..=12 {
            let mut request = hot_samples::produce_request(version);
            request.topics[0].partitions[0].records = Bytes::from_static(&RECORDS);
            check(
                encode_produce_request(7, "client", version, &request).concat(),
                produced_records_at,
            );
        }
    }

    #[test]
    fn fetched_records_are_found_behind_partitions_without_any() {
        let empty = FetchPartitionResponse::empty(PartitionId(0));
        let mut topics = FetchResponseTopics::default();
        topics.push_by_id(TopicId([1; 16]), empty.clone());
        let records = vec![Bytes::from_static(&RECORDS)];
        topics.push_by_id(TopicId([2; 16]), FetchPartitionResponse { records, ..empty });
        let (mut encoder, mut frame) = (FrameEncoder::default(), Vec::new());
        encoder.streamed_response(3, &topics);
        encoder.finish(|pieces| frame = pieces.concat());
        check(frame, fetched_records_at);
    }
}
