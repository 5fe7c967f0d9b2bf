//! Reads spans of an existing topic's partitions to find out who wrote their batches.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::blocking::{Client, ClientError, accepted};
use super::errors::RETRY_BACKOFF;
use super::existing_topic::{Author, TIMEOUT};
use crate::kafka::record;
use crate::kafka::types::{ErrorCode, Offset, PartitionId, TopicId};
use crate::kafka::wire::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic, TopicRef, millis,
};

/// The longest time that a broker may wait before it answers a fetch, which allows the oldest batch
/// to come from tiered storage.
const FETCH_WAIT: Duration = Duration::from_secs(5);
/// The bytes to fetch from a partition when only one batch is wanted. Most batches fit, and a
/// broker sends a larger one only as the first batch of a response.
const ONE_BATCH_BYTES: i32 = 32 << 10;
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// The last version of Fetch that identifies a topic by its name.
const FETCH_VERSION: i16 = 12;

/// The range of offsets to scan in each partition, by partition index.
pub(super) type Spans = BTreeMap<i32, Range<i64>>;

/// A function that determines from a batch's bytes who wrote it.
pub(crate) type AuthorOf = fn(&[u8]) -> Author;

/// What a scan found in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scan {
    /// The partition holds only ackmark's records from the scan's start up to `end`. `is_whole` is
    /// false if the scan ran out of time there.
    Clean { partition: i32, end: i64, is_whole: bool },
    /// A batch of this `author` shows that producers other than ackmark use the topic.
    Shared { partition: i32, author: Author },
}

/// Scans `spans` for about `time`. Returns either the one partition which shows that others use the
/// topic, or how far each partition is clean.
pub(super) fn scan(
    client: &mut Client,
    name: &str,
    spans: Spans,
    time: Duration,
    author_of: AuthorOf,
) -> Result<Vec<Scan>, ClientError> {
    let mut pending = spans.clone();
    pending.retain(|_, span| !span.is_empty());
    if let Some((partition, _, author)) = find_foreign(client, name, &mut pending, time, author_of)?
    {
        return Ok(vec![Scan::Shared { partition, author }]);
    }
    let scans = spans.into_iter().map(|(partition, span)| {
        let rest = pending.get(&partition);
        let end = rest.map_or(span.end, |rest| rest.start);
        Scan::Clean { partition, end, is_whole: rest.is_none() }
    });
    Ok(scans.collect())
}

/// Scans the offsets in `pending` for a batch which shows that producers other than ackmark use
/// the topic, and returns its partition, offset and author.
///
/// Such a batch is either an application's, or one that an ackmark run flagged as written among
/// other producers' records. An application's is preferred, because it tells the user more. The
/// offsets that could not be scanned within `time` remain in `pending`.
pub(super) fn find_foreign(
    client: &mut Client,
    name: &str,
    pending: &mut Spans,
    time: Duration,
    author_of: AuthorOf,
) -> Result<Option<(i32, i64, Author)>, ClientError> {
    let started = Instant::now();
    let mut progressed = started;
    let mut marked = None;
    while let Some(&first) = pending.keys().next().filter(|_| started.elapsed() < time) {
        let mut responses = fetch(client, name, pending, FETCH_WAIT)?;
        responses.retain(|response| response.records.iter().any(|chunk| !chunk.is_empty()));
        let before = pending.clone();
        for response in &responses {
            let Some(span) = pending.get_mut(&response.partition.0) else { continue };
            if let Some(author) = first_foreign(&response.records, span, author_of) {
                let found = (response.partition.0, span.start, author);
                if author == Author::Application {
                    return Ok(Some(found));
                }
                marked.get_or_insert(found);
                span.start = span.end;
            }
        }
        pending.retain(|_, span| !span.is_empty());
        if *pending != before {
            progressed = Instant::now();
        } else if !responses.is_empty() {
            // A broker always sends the first batch of a response whole. If it could not be
            // parsed, it has an older message format, which ackmark does not write.
            return Ok(Some((first, before[&first].start, Author::Application)));
        } else if progressed.elapsed() > TIMEOUT {
            return Err(refused(name, first, ErrorCode::RequestTimedOut));
        } else {
            // The response was empty, which happens when a quota throttles the fetch.
            thread::sleep(RETRY_BACKOFF);
        }
    }
    Ok(marked)
}

pub(super) fn fetch(
    client: &mut Client,
    name: &str,
    spans: &Spans,
    wait: Duration,
) -> Result<Vec<FetchPartitionResponse>, ClientError> {
    let partitions = spans.iter().map(|(index, span)| {
        let bytes_max = if span.end - span.start > 1 { FETCH_BYTES_MAX } else { ONE_BATCH_BYTES };
        FetchPartition::plain(PartitionId(*index), Offset(span.start), bytes_max)
    });
    let topic = TopicRef { name: name.to_owned().into(), id: TopicId::ZERO };
    let topics = vec![FetchTopic { topic, partitions: partitions.collect() }];
    let request = FetchRequest::plain(millis(wait), FETCH_BYTES_MAX, topics);
    let response = client.request(FETCH_VERSION, request)?;
    accepted(&format!("read topic {name}"), response.error.code(), None)?;
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let checked = partitions.map(|partition| match partition.error {
        ErrorCode::None => Ok(partition),
        error => Err(refused(name, partition.partition.0, error)),
    });
    checked.collect()
}

/// Advances the start of `span` to the first batch which shows that producers other than ackmark
/// use the topic, and returns that batch's author. Returns `None` if `chunks` has no such batch
/// within `span`.
fn first_foreign(chunks: &[Bytes], span: &mut Range<i64>, author_of: AuthorOf) -> Option<Author> {
    for chunk in chunks {
        for (header, range) in record::batches(chunk).map_while(Result::ok) {
            if span.start >= span.end || header.end_offset().0 <= span.start {
                continue;
            }
            match author_of(&chunk[range]) {
                Author::Ackmark => span.start = header.end_offset().0,
                other => return Some(other),
            }
        }
    }
    None
}

pub(super) fn refused(topic: &str, partition: i32, error: ErrorCode) -> ClientError {
    let what = format!("partition {partition} of topic {topic}");
    ClientError::Refused { what, error, message: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::LeaderEpoch;

    #[test]
    fn a_span_is_passed_up_to_its_first_foreign_batch() {
        let chunks: Vec<_> = (0..)
            .zip(["ours", "other", "ours"])
            .map(|(offset, value)| {
                let mut builder = record::BatchBuilder::default();
                builder.start(0);
                builder.push(0, None, value.as_bytes());
                let mut batch = builder.finish().to_vec();
                record::stamp(&mut batch, Offset(offset), LeaderEpoch(0));
                Bytes::from(batch)
            })
            .collect();
        let author_of = |batch: &[u8]| match batch.ends_with(b"ours\0") {
            true => Author::Ackmark,
            false => Author::Application,
        };
        let found = Some(Author::Application);
        for (mut span, expected) in [(0..1, (None, 1)), (0..3, (found, 1)), (2..9, (None, 3))] {
            let author = first_foreign(&chunks, &mut span, author_of);
            assert_eq!((author, span.start), expected);
        }
    }
}
