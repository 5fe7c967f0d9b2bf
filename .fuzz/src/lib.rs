//! The ways in for bytes that somebody else made, each a function of the bytes: what the fuzz targets
//! run, and what `tests/fuzz_corpus.rs` replays and mutates.
//!
//! Each says what it understood, or in words what is wrong. None may panic, or take memory out of
//! proportion to the bytes.

mod inputs;

use std::path::Path;

use ackmark::internals::client::metadata_log::{MetadataLogReader, Read};
use ackmark::internals::object_storage::object::{self, Life, Origin, Slice};
use ackmark::internals::protocol::group::subscription::EmbeddedProtocol;
use ackmark::internals::protocol::metadata::ClusterMetadata;
use ackmark::internals::record::{self, BatchError};
use ackmark::internals::runner::reason::with_sources;
use ackmark::internals::shard::controller_api;
use ackmark::internals::sim::lone::LoneBroker;
use ackmark::internals::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition,
};
use ackmark::internals::wire::{self, ApiKey, Listener, Request};
use ackmark::internals::{report, results};
use bytes::Bytes;

pub use inputs::{Input, frames, inputs};

/// What was understood, or what is wrong.
pub type Verdict = Result<String, String>;

/// A way in.
pub type Entry = fn(&[u8]) -> Verdict;

/// All of them by name: that of the fuzz target and of the inputs in `fixtures/strangers`.
pub const ENTRIES: [(&str, Entry); 9] = [
    ("connection", connection),
    ("requests", requests),
    ("controller_requests", controller_requests),
    ("responses", responses),
    ("batches", batches),
    ("metadata_log", metadata_log),
    ("groups", groups),
    ("objects", objects),
    ("results", results),
];

/// All that a client sends a broker, lengths included.
pub fn connection(bytes: &[u8]) -> Verdict {
    let meeting = LoneBroker::meet(bytes);
    let sizes: Vec<usize> = meeting.answers.iter().map(Bytes::len).collect();
    let answers = format!("answers of {sizes:?} bytes");
    meeting.ended.map_or(Ok(answers.clone()), |why| Err(format!("{answers}, then {why}")))
}

/// A frame for a broker.
pub fn requests(frame: &[u8]) -> Verdict {
    request(Listener::Broker, frame).map(|(_, _, what)| what)
}

/// A frame for a controller, with what the controller makes of it.
pub fn controller_requests(frame: &[u8]) -> Verdict {
    let (version, request, what) = request(Listener::Controller, frame)?;
    let _ = controller_api::request(version, request);
    Ok(what)
}

/// What is still a request can be answered in kind, so it must encode again.
fn request(listener: Listener, frame: &[u8]) -> Result<(i16, Request, String), String> {
    let frame = Bytes::copy_from_slice(frame);
    let (head, request) = wire::parse_request(listener, frame).map_err(words)?;
    if request != Request::UnsupportedApiVersions {
        wire::encode_request(head.correlation_id, "c", head.version, &request).map_err(words)?;
    }
    let what = format!("{} {}", head.api.name(), head.version);
    Ok((head.version, request, what))
}

/// Key and version of an API, two bytes each, then a frame that answers it.
pub fn responses(bytes: &[u8]) -> Verdict {
    let asked = bytes.split_first_chunk().and_then(|(key, rest)| {
        let (version, frame) = rest.split_first_chunk()?;
        let key = i16::from_be_bytes(*key);
        let api = ApiKey::ALL.iter().find(|api| api.code() == key)?;
        let version = i16::from_be_bytes(*version);
        api.codec_range().contains(version).then_some((*api, version, frame))
    });
    let (api, version, frame) = asked.ok_or("nobody asks that")?;
    wire::parse_response(api, version, Bytes::copy_from_slice(frame)).map_err(words)?;
    Ok(format!("{} {version}", api.name()))
}

/// Batches as a producer sends one and as a fetch answers them; with right checksums too, or hardly
/// any would be looked into.
pub fn batches(bytes: &[u8]) -> Verdict {
    let _ = produced(&with_checksums(bytes));
    let _ = fetched(&with_checksums(bytes));
    let _ = fetched(bytes);
    produced(bytes).map_err(words)
}

fn produced(bytes: &[u8]) -> Result<String, BatchError> {
    let header = record::validate_produced(bytes, 1 << 20)?;
    record::validate_records(bytes, &header)?;
    Ok(format!("{} records", header.record_count))
}

fn fetched(bytes: &[u8]) -> Result<(), BatchError> {
    for batch in record::batches(bytes) {
        let (header, range) = batch?;
        let batch = &bytes[range];
        record::check_crc(batch, &header)?;
        for found in record::records(batch)? {
            found?.headers.for_each(drop);
        }
    }
    Ok(())
}

/// As `bytes`, with the right checksum in each batch.
fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut fixed = bytes.to_vec();
    for (_, range) in record::batches(bytes).map_while(Result::ok) {
        let batch = &mut fixed[range];
        let Err(BatchError::Crc { computed, .. }) =
            record::parse_batch(batch).and_then(|header| record::check_crc(batch, &header))
        else {
            continue;
        };
        batch[17..21].copy_from_slice(&computed.to_be_bytes());
    }
    fixed
}

/// The metadata log as a fetch answers it, and what it adds up to.
pub fn metadata_log(bytes: &[u8]) -> Verdict {
    let mut metadata = ClusterMetadata::default();
    let mut count = 0;
    let mut refused = None;
    let mut take = |read: Read| {
        if let Read::Record { offset, record, .. } = read {
            count += 1;
            refused = refused.take().or(metadata.apply(offset, &record).err());
        }
    };
    let log = [Bytes::from(with_checksums(bytes))];
    let read = MetadataLogReader::new().read(&log, Offset(i64::MAX), &mut take);
    read.map_err(words)?;
    refused.map_or(Ok(format!("{count} records")), |error| Err(words(error)))
}

/// What members tell each other through the coordinator, and what it keeps: a byte with the length of
/// the key, the key, the value.
pub fn groups(bytes: &[u8]) -> Verdict {
    let bytes = Bytes::copy_from_slice(bytes);
    for protocol in EmbeddedProtocol::ALL {
        let _ = wire::read_subscription(protocol.name(), &bytes);
        let _ = wire::read_assignment(protocol, &bytes);
    }
    let key_end = bytes.first().map_or(0, |length| usize::from(*length) + 1).min(bytes.len());
    let (key, value) = (bytes.slice(key_end.min(1)..key_end), bytes.slice(key_end..));
    let value = (!value.is_empty()).then_some(&value);
    wire::decode_group_record(&key, value).map(|it| format!("{it:?}")).map_err(words)
}

/// Names that a broker finds in its bucket; and since it reads slices only where its own layout has put
/// them, that they are there, whatever is in them.
pub fn objects(bytes: &[u8]) -> Verdict {
    let (broker, broker_epoch) = (BrokerId(1), BrokerEpoch(7));
    let partition = TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(0) };
    let slice = |batch: &[u8]| Slice {
        partition,
        publisher_epoch: LeaderEpoch(0),
        base_offset: Offset(0),
        end_offset: Offset(1),
        batches: vec![Bytes::copy_from_slice(batch)],
    };
    let origin = Origin { broker, broker_epoch, shard: 0, sequence: 0, created_ms: 0 };
    let slices: Vec<Slice> = bytes.split(|byte| *byte == b'/').map(slice).collect();
    let (pieces, places) = object::lay_out(&origin, &slices);
    let object = pieces.concat();
    for (slice, place) in slices.iter().zip(places) {
        let start = place.position as usize;
        assert_eq!(object[start..start + place.length as usize], slice.batches[0][..]);
    }
    let name = std::str::from_utf8(bytes).map_err(words)?;
    let life = Life { cluster: "c".to_owned(), broker, broker_epoch };
    match life.succeeds(name) {
        true => Ok("left by an earlier life".to_owned()),
        false => Err("not this broker's to delete".to_owned()),
    }
}

/// A result's file, and its reports.
pub fn results(bytes: &[u8]) -> Verdict {
    let result = results::folder::parse(Path::new("result.json"), bytes.to_vec()).map_err(words)?;
    let report = report::terminal::render(&result);
    let table_title = report.lines().find(|line| line.contains(" of settings), "));
    Ok(table_title.unwrap_or_default().to_owned())
}

/// An error with its causes, as people are told.
fn words(error: impl std::error::Error) -> String {
    with_sources(&error)
}
