//! Encodes the simulated clients' requests and decodes their responses.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, InitProducerIdRequest, TopicName};

use super::{Note, PendingRequest, TOPIC_NAME};
use crate::kafka::types::{Acks, BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use crate::kafka::wire::{
    self, ApiKey, FetchPartition, FetchRequest, FetchTopic, ProducePartition, ProduceRequest,
    ProduceTopic, Request, Response, TopicRef,
};

const CLIENT_ID: &str = "client";
const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 17;
const LIST_OFFSETS_VERSION: i16 = 7;
const INIT_PRODUCER_ID_VERSION: i16 = 4;
const DELETE_RECORDS_VERSION: i16 = 2;
const FETCH_BYTES_MAX: i32 = 1 << 20;

const PRODUCE_TIMEOUT: Duration = Duration::from_millis(400);
/// The longest time that a consumer's fetch waits for records (`fetch.max.wait.ms`).
const CONSUME_WAIT: Duration = Duration::from_millis(30);

pub(super) fn produce_request(id: TopicPartition, acks: Acks, records: Bytes) -> Bytes {
    let partitions = vec![ProducePartition { partition: id.partition, records }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: acks.to_wire(),
        timeout_ms: wire::millis(PRODUCE_TIMEOUT),
        topics: vec![ProduceTopic { name: TOPIC_NAME.into(), partitions }],
        wants_stamps: false,
    };
    wire::encode_produce_request(0, CLIENT_ID, PRODUCE_VERSION, &request).concat().into()
}

pub(super) fn producer_id_request() -> Bytes {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    encode(INIT_PRODUCER_ID_VERSION, &Request::InitProducerId(request))
}

pub(super) fn latest_request(id: TopicPartition) -> Bytes {
    encode(LIST_OFFSETS_VERSION, &wire::latest_offset_request(TOPIC_NAME, id.partition))
}

pub(super) fn delete_request(id: TopicPartition, before: Offset) -> Bytes {
    let partition = DeleteRecordsPartition::default()
        .with_partition_index(id.partition.0)
        .with_offset(before.0);
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(TOPIC_NAME.into()))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    encode(DELETE_RECORDS_VERSION, &Request::DeleteRecords(request))
}

fn encode(version: i16, request: &Request) -> Bytes {
    wire::encode_request(0, CLIENT_ID, version, request).expect("a request of this version")
}

pub(super) fn fetch_request(id: TopicPartition, from: Offset, epoch: Option<LeaderEpoch>) -> Bytes {
    let plain = FetchPartition::plain(id.partition, from, FETCH_BYTES_MAX);
    let partition = FetchPartition { current_leader_epoch: epoch, ..plain };
    let topic = TopicRef::by_id(id.topic);
    let topics = vec![FetchTopic { topic, partitions: vec![partition] }];
    let request = FetchRequest::plain(wire::millis(CONSUME_WAIT), FETCH_BYTES_MAX, topics);
    wire::encode_fetch_request(0, CLIENT_ID, FETCH_VERSION, &request)
}

/// Decodes a response. Returns `None` if it is malformed.
pub(super) fn decode_response(asked: PendingRequest, frame: Bytes) -> Option<Response> {
    let (api, version) = match asked {
        PendingRequest::Produce(_) => (ApiKey::Produce, PRODUCE_VERSION),
        PendingRequest::ProducerId(_) => (ApiKey::InitProducerId, INIT_PRODUCER_ID_VERSION),
        PendingRequest::Fetch(..) => (ApiKey::Fetch, FETCH_VERSION),
        PendingRequest::DeleteRecords => (ApiKey::DeleteRecords, DELETE_RECORDS_VERSION),
        PendingRequest::Latest(_) => (ApiKey::ListOffsets, LIST_OFFSETS_VERSION),
    };
    wire::parse_response(api, version, frame).ok().map(|(_, response)| response)
}

/// Extracts what the partition's history records about a response from `broker`.
pub(super) fn note(
    broker: BrokerId,
    asked: PendingRequest,
    response: &Response,
) -> Option<(TopicPartition, Note)> {
    match (asked, response) {
        (PendingRequest::Produce(sent), response) if sent.acks == Acks::All => {
            let is_good = produced(response)? == ErrorCode::None;
            let note = match sent.producer {
                None => Note::Answered(sent.number, is_good),
                Some(_) if is_good => Note::Repeated(broker, sent.number),
                Some(_) => return None,
            };
            Some((sent.partition, note))
        }
        (PendingRequest::Latest(partition), Response::ListOffsets(response)) => {
            let answer = response.topics.first()?.partitions.first()?;
            let told = Note::ToldLatest(LeaderEpoch(answer.leader_epoch), Offset(answer.offset));
            (answer.error_code == 0).then_some((partition, told))
        }
        _ => None,
    }
}

/// Returns the error code of a produce response's only partition.
pub(super) fn produced(response: &Response) -> Option<ErrorCode> {
    let Response::Produce(response) = response else { return None };
    Some(response.topics.first()?.partitions.first()?.error)
}
