//! Responses that the differential test (`scripts/peers/differential`) has compared with Kafka's.

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, ListOffsetsRequest, OffsetFetchRequest, TopicName,
};

use super::*;
use crate::kafka::protocol::metadata::ELR_FEATURE;
use crate::kafka::types::{ProducerEpoch, ProducerId};
use crate::kafka::wire::Request;

const NO_SESSION: (i32, i32) = (0, -1);
/// The size in bytes of each batch that [`Leader::produce`] appends.
const BATCH_BYTES: i32 = 73;

/// Appends a record and has the follower acknowledge the log up to `end`.
fn commit(leader: &mut Leader, partition: i32, end: i64) {
    leader.produce(partition);
    let acknowledge = request(REPLICA, NO_SESSION, &[(partition, end)]);
    leader.fetch(REPLICA, &FetchRequest { max_wait_ms: 0, ..acknowledge });
}

/// Partition and base offset of every batch in the only response.
fn batches(responses: &[FetchResponse]) -> Vec<(i32, i64)> {
    assert_eq!(responses.len(), 1);
    let mut found = Vec::new();
    for one in responses[0].topics.iter().flat_map(|topic| &topic.partitions) {
        let headers = one.records.iter().flat_map(|chunk| record::batches(chunk).flatten());
        found.extend(headers.map(|(header, _)| (one.partition.0, header.base_offset.0)));
    }
    found
}

fn exchange(leader: &mut Leader, api: ApiKey, version: i16, frame: &[u8]) -> Response {
    leader.frame(CONSUMER, frame);
    wire::parse_response(api, version, leader.io.sent.pop().unwrap().1).unwrap().1
}

fn call(leader: &mut Leader, version: i16, request: &Request) -> Response {
    let frame = wire::encode_request(0, "test", version, request).unwrap();
    exchange(leader, request.api(), version, &frame)
}

#[test]
fn a_fetch_waits_for_min_bytes_over_all_partitions_or_for_its_timeout() {
    for has_session in [false, true] {
        let leader = &mut Leader::of(2);
        let id = has_session.then(|| leader.open(CONSUMER, 2));
        let three_batches = |epoch, offsets: &[(i32, i64)]| FetchRequest {
            min_bytes: 3 * BATCH_BYTES,
            ..request(CONSUMER, id.map_or(NO_SESSION, |id| (id, epoch)), offsets)
        };
        commit(leader, 0, 1);
        assert!(leader.fetch(CONSUMER, &three_batches(1, &[(0, 0), (1, 0)])).is_empty());
        commit(leader, 1, 1);
        assert!(leader.answers(CONSUMER).is_empty());
        commit(leader, 0, 2);
        assert_eq!(batches(&leader.answers(CONSUMER)), [(0, 0), (0, 1), (1, 0)]);

        // Partition 1 is fetched from offset 0 again. Within a fetch session, the request need not
        // list it, because its offset is unchanged.
        let offsets = &[(0, 2), (1, 0)][..2 - usize::from(has_session)];
        assert!(leader.fetch(CONSUMER, &three_batches(2, offsets)).is_empty());
        leader.wait(WAIT);
        assert_eq!(batches(&leader.answers(CONSUMER)), [(1, 0)]);
    }
}

#[test]
fn only_the_first_batch_may_exceed_the_limits() {
    let leader = &mut Leader::of(2);
    commit(leader, 0, 1);
    commit(leader, 1, 1);
    let mut fetch = request(CONSUMER, NO_SESSION, &[(0, 0), (1, 0)]);
    fetch.topics[0].partitions.iter_mut().for_each(|partition| partition.partition_max_bytes = 1);
    assert_eq!(batches(&leader.fetch(CONSUMER, &fetch)), [(0, 0)]);
}

#[test]
fn an_unknown_topic_ends_the_wait_of_the_others() {
    let mut fetch = request(CONSUMER, NO_SESSION, &[(0, 0)]);
    fetch.topics.push(fetch.topics[0].clone());
    fetch.topics[1].topic.id = TopicId([1; 16]);
    assert_eq!(Leader::of(1).fetch(CONSUMER, &fetch).len(), 1);
}

#[test]
fn librdkafka_lists_all_topics() {
    let frame = [0, 3, 0, 13, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0];
    let response = exchange(&mut Leader::of(1), ApiKey::Metadata, 13, &frame);
    assert!(matches!(response, Response::Metadata(all) if all.topics.len() == 1));
}

#[test]
fn list_offsets_checks_placement_and_leader_epoch() {
    let leader = &mut Leader::of(1);
    let elsewhere = Record::Partition(id(1), PartitionRegistration::created(&[FOLLOWER]));
    let records = Arc::new(vec![(Offset(100), elsewhere)]);
    leader.host.on_message(&mut leader.io, Message::Metadata(records));
    for (index, epoch, error) in [
        (0, 4, ErrorCode::None),
        (0, 3, ErrorCode::FencedLeaderEpoch),
        (0, 5, ErrorCode::UnknownLeaderEpoch),
        (1, -1, ErrorCode::NotLeaderOrFollower),
        (2, -1, ErrorCode::UnknownTopicOrPartition),
    ] {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_current_leader_epoch(epoch)
            .with_timestamp(-2);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName("t".into()))
            .with_partitions(vec![partition]);
        let request = Request::ListOffsets(ListOffsetsRequest::default().with_topics(vec![topic]));
        let Response::ListOffsets(response) = call(leader, 7, &request) else { panic!() };
        assert_eq!(response.topics[0].partitions[0].error_code, error.code(), "{error}");
    }
}

/// A response without an error would tell the client that the group has no committed offset.
#[test]
fn offset_fetch_v1_reports_errors_by_partition() {
    let topic = OffsetFetchRequestTopic::default().with_partition_indexes(vec![0]);
    let request =
        Request::OffsetFetch(OffsetFetchRequest::default().with_topics(Some(vec![topic])));
    let Response::OffsetFetch(response) = call(&mut Leader::of(1), 1, &request) else { panic!() };
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NotCoordinator.code());
}

#[test]
fn only_a_producer_that_outlived_its_topic_may_begin_with_any_sequence() {
    let leader = &mut Leader::of(1);
    let produce = |leader: &mut Leader, producer| {
        let mut batch = BatchBuilder::default();
        batch.start(0);
        batch.push(0, None, b"value");
        let records = batch.finish_sequenced(ProducerId(producer), ProducerEpoch(0), 10);
        let partitions = vec![ProducePartition { partition: PartitionId(0), records }];
        let request = Request::Produce(ProduceRequest {
            transactional_id: None,
            acks: 1,
            timeout_ms: 1000,
            topics: vec![ProduceTopic { name: "t".into(), partitions }],
            wants_stamps: false,
        });
        let Response::Produce(response) = call(leader, 12, &request) else { panic!() };
        response.topics[0].partitions[0].error
    };
    assert_eq!(produce(leader, 999), ErrorCode::OutOfOrderSequenceNumber);
    let topic = TopicId([8; 16]);
    let records = [
        Record::ProducerIds { broker: OWN, epoch: EPOCH, next_producer_id: 1000 },
        Record::RemoveTopic { id: TOPIC },
        Record::Topic { name: "t".to_owned(), id: topic },
        Record::Partition(
            TopicPartition { topic, ..id(0) },
            PartitionRegistration::created(&[OWN]),
        ),
    ];
    let records = Arc::new((100..).map(Offset).zip(records).collect());
    leader.host.on_message(&mut leader.io, Message::Metadata(records));
    assert_eq!(produce(leader, 999), ErrorCode::None);
    assert_eq!(produce(leader, 1000), ErrorCode::OutOfOrderSequenceNumber);
}

#[test]
fn api_versions_lists_features() {
    let named = ApiVersionsRequest::default()
        .with_client_software_name("test".into())
        .with_client_software_version("1".into());
    let Response::ApiVersions(response) = call(&mut Leader::of(1), 4, &Request::ApiVersions(named))
    else {
        panic!()
    };
    assert!(response.supported_features.iter().any(|feature| feature.name.as_str() == ELR_FEATURE));
}

#[test]
fn key_93_is_served_to_controllers_but_not_listed() {
    let leader = &mut Leader::of(1);
    let request = Request::ApiVersions(ApiVersionsRequest::default());
    let Response::ApiVersions(listed) = call(leader, 0, &request) else { panic!() };
    assert!(listed.api_keys.iter().all(|api| api.api_key != 93));
    let frame = controller_api::replica_logs::request(&[id(0)]).unwrap();
    assert_eq!(frame[..4], [0, 93, 0, 0]);
    let response = exchange(leader, ApiKey::GetReplicaLogInfo, 0, &frame);
    let Response::GetReplicaLogInfo(response) = response else { panic!() };
    assert_eq!(response.topics[0].1[0].error, ErrorCode::None);
}

#[test]
fn a_broker_does_not_pass_brokers_off_as_controllers() {
    let request = Request::DescribeCluster(DescribeClusterRequest::default().with_endpoint_type(2));
    let Response::DescribeCluster(response) = call(&mut Leader::of(1), 1, &request) else {
        panic!()
    };
    assert_eq!(response.error_code, ErrorCode::MismatchedEndpointType.code());
}

#[test]
fn the_latest_offset_of_a_consumer_is_the_high_watermark() {
    let leader = &mut Leader::of(1);
    commit(leader, 0, 1);
    leader.produce(0);
    let latest = |replica: i32| {
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName("t".into()))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
        let request = ListOffsetsRequest::default().with_replica_id(replica.into());
        let request = Request::ListOffsets(request.with_topics(vec![topic]));
        let Response::ListOffsets(response) = call(leader, 7, &request) else { panic!() };
        response.topics[0].partitions[0].offset
    };
    assert_eq!([-1, FOLLOWER.0].map(latest), [1, 2]);
}
