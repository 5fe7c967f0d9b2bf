//! The allocation-free forms of Produce and Fetch agree with the owned ones.

use bytes::Bytes;

use super::hot_samples::{fetch_request, fetch_response, produce_request, produce_response};
use super::samples::versions;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{
    self, ApiKey, ByTopic, Decoded, FetchResponse, FetchedTopics, FrameEncoder, Listener, Request,
    RequestDecoder, RequestHead, Response,
};

fn versions_of(api: ApiKey) -> impl Iterator<Item = i16> {
    versions().filter(move |(other, _)| *other == api).map(|(_, version)| version)
}

fn head(api: ApiKey, version: i16) -> RequestHead {
    RequestHead { api, version, correlation_id: 7, client_id: None }
}

fn finish(encoder: &mut FrameEncoder) -> Bytes {
    let mut frame = Bytes::new();
    encoder.finish(|pieces| frame = pieces.concat().into());
    frame
}

#[test]
fn requests_and_their_truncations_decode_alike() {
    let produces = versions_of(ApiKey::Produce).map(|version| {
        let pieces = wire::encode_produce_request(7, "c", version, &produce_request(version));
        Bytes::from(pieces.concat())
    });
    let fetches = versions_of(ApiKey::Fetch)
        .map(|version| wire::encode_fetch_request(7, "c", version, &fetch_request(version)));
    let mut decoder = RequestDecoder::default();
    for whole in produces.chain(fetches) {
        for frame in (0..=whole.len()).map(|end| whole.slice(..end)) {
            match (wire::parse_request(Listener::Broker, frame.clone()), decoder.decode(&frame)) {
                (Ok((_, Request::Produce(owned))), Ok((_, Decoded::Produce(flat)))) => {
                    let topics =
                        owned.topics.iter().map(|topic| (&topic.name, &topic.partitions[..]));
                    assert!(flat.topics.iter().eq(topics));
                    assert_eq!((flat.acks, flat.timeout_ms), (owned.acks, owned.timeout_ms));
                    assert_eq!(flat.wants_stamps, owned.wants_stamps);
                }
                (Ok((_, Request::Fetch(owned))), Ok((_, Decoded::Fetch(flat)))) => {
                    let topics =
                        owned.topics.iter().map(|topic| (&topic.topic, &topic.partitions[..]));
                    assert!(flat.topics.iter().eq(topics));
                    assert_eq!(flat.forgotten, owned.forgotten);
                }
                (Err(owned), Err(flat)) => assert_eq!(owned.to_string(), flat.to_string()),
                other => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn a_produce_request_encodes_to_the_same_bytes_whether_its_batches_are_copied_or_not() {
    let mut encoder = FrameEncoder::default();
    for version in versions_of(ApiKey::Produce) {
        let mut owned = produce_request(version);
        owned.transactional_id = None;
        owned.topics.truncate(1);
        let batch = |(index, bytes)| wire::ProducePartition {
            partition: crate::kafka::types::PartitionId(index),
            records: vec![index as u8; bytes].into(),
        };
        let sizes = [100, 3000].into_iter().chain([2048; 40]);
        owned.topics[0].partitions = (0..).zip(sizes).map(batch).collect();
        let params = wire::ProduceParams {
            client_id: "c".into(),
            version,
            topic: owned.topics[0].name.clone(),
            acks: owned.acks,
            timeout_ms: owned.timeout_ms,
            wants_stamps: owned.wants_stamps,
        };
        let batches =
            owned.topics[0].partitions.iter().map(|batch| (batch.partition, &batch.records));
        encoder.produce_request(7, &params, batches);
        let expected = wire::encode_produce_request(7, "c", version, &owned).concat();
        assert_eq!(finish(&mut encoder), expected);
    }
}

#[test]
fn a_fetch_request_encodes_to_the_same_bytes() {
    let (mut decoder, mut encoder) = (RequestDecoder::default(), FrameEncoder::default());
    for version in versions_of(ApiKey::Fetch) {
        let mut request = fetch_request(version);
        (request.cluster_id, request.forgotten) = (None, Vec::new());
        let frame = wire::encode_fetch_request(0, "c", version, &request);
        let Ok((_, Decoded::Fetch(flat))) = decoder.decode(&frame) else { panic!("{version}") };
        encoder.fetch_request("c", version, &flat.params, &flat.topics, &[]);
        assert_eq!(finish(&mut encoder), frame, "version {version}");
    }
}

#[test]
fn a_produce_response_encodes_to_the_same_bytes() {
    let mut encoder = FrameEncoder::default();
    for version in versions_of(ApiKey::Produce) {
        let (head, response) = (head(ApiKey::Produce, version), produce_response(version));
        let topics =
            response.topics.iter().map(|topic| (topic.name.as_str(), &topic.partitions[..]));
        encoder.produce_response(&head, topics);
        assert_eq!(finish(&mut encoder), wire::encode_produce_response(&head, &response));
    }
}

#[test]
fn a_fetch_response_encodes_and_decodes_alike() {
    let (mut encoder, mut fetched) = (FrameEncoder::default(), FetchedTopics::default());
    for version in versions_of(ApiKey::Fetch) {
        let head = head(ApiKey::Fetch, version);
        let response = FetchResponse { error: ErrorCode::None, ..fetch_response(version) };
        let mut topics = ByTopic::default();
        for topic in &response.topics {
            topics.push_topic(topic.topic.clone());
            topic.partitions.iter().for_each(|partition| topics.push(partition.clone()));
        }
        encoder.fetch_response(&head, response.session_id, &topics);
        let frame = finish(&mut encoder);
        assert_eq!(frame, wire::encode_fetch_response(&head, &response).concat());

        let status = wire::decode_fetch_response(version, &frame, &mut fetched);
        let Ok((_, Response::Fetch(owned))) = wire::parse_response(ApiKey::Fetch, version, frame)
        else {
            panic!("{version}")
        };
        assert_eq!(status, Some((owned.error, owned.session_id)));
        let flat = fetched.partitions().iter().cloned().map(|(mut partition, records)| {
            partition.records.extend(records);
            partition
        });
        assert!(flat.eq(owned.topics.into_iter().flat_map(|topic| topic.partitions)));
    }
}

#[test]
fn the_buffer_is_reused_only_after_its_frames_are_dropped() {
    let mut encoder = FrameEncoder::default();
    let mut encode = |session_id| {
        encoder.fetch_response(&head(ApiKey::Fetch, 17), session_id, &ByTopic::default());
        let mut frame = Bytes::new();
        encoder.finish(|pieces| frame = pieces[0].clone());
        frame
    };
    let address = encode(1).as_ptr();
    let held = encode(2);
    let copy = held.to_vec();
    assert_eq!(held.as_ptr(), address);
    (3..1000).for_each(|session_id| assert_ne!(encode(session_id), held));
    assert_eq!(held, copy);
}
