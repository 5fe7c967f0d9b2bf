//! Tests of the limits on the memory that one request or one connection can make a shard hold.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeGroupsRequest, GroupId, MetadataRequest, OffsetFetchRequest,
    TopicName,
};

use super::*;
use crate::kafka::wire::Request;

const NO_SESSION: (i32, i32) = (0, -1);
const VALUE_BYTES: usize = 1_000_000;

/// Appends a batch of 1 MB to each partition. Returns a fetch position at each batch.
fn fill(leader: &mut Leader, partitions: i32) -> Vec<(i32, i64)> {
    let value = vec![0; VALUE_BYTES];
    (0..partitions).for_each(|index| leader.frame(PRODUCER, &produce_value(1, index, &value)));
    (0..partitions).map(|partition| (partition, 0)).collect()
}

/// Delivers a frame without ending the batch of events.
fn deliver(leader: &mut Leader, connection: ConnectionId, frame: &[u8]) {
    let (frame, received) = (BytesMut::from(frame), leader.io.now);
    leader.host.on_event(&mut leader.io, Event::Frame { connection, frame, received });
}

fn encode(fetch: &FetchRequest) -> Bytes {
    wire::encode_fetch_request(0, "fetcher", 17, fetch)
}

fn with_records(responses: &[FetchResponse]) -> usize {
    responses.iter().flat_map(told).filter(|(.., has_records)| *has_records).count()
}

#[test]
fn a_fetch_response_has_55_mib_and_one_batch_whatever_it_asks_for() {
    let leader = &mut Leader::of(60);
    let session = leader.open(REPLICA, 60);
    let all = fill(leader, 60);
    for session in [(session, 1), NO_SESSION] {
        let fetch = FetchRequest { max_bytes: i32::MAX, ..request(REPLICA, session, &all) };
        assert_eq!(with_records(&leader.fetch(REPLICA, &fetch)), (55 << 20) / VALUE_BYTES + 1);
    }
}

#[test]
fn batches_above_the_partition_limit_count_in_full_from_memory_and_from_disk() {
    for (has_session, on_disk) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let leader = &mut Leader::of(4);
        let session = if has_session { (leader.open(REPLICA, 4), 1) } else { NO_SESSION };
        (0..4).for_each(|partition| leader.produce(partition));
        leader.host.env.on_disk_below.set(on_disk);
        let mut fetch = request(REPLICA, session, &[(0, 0), (1, 0), (2, 0), (3, 0)]);
        (fetch.max_bytes, fetch.max_wait_ms) = (10, 0);
        fetch.topics[0]
            .partitions
            .iter_mut()
            .for_each(|partition| partition.partition_max_bytes = 1);
        leader.frame(REPLICA, &encode(&fetch));
        for operation in std::mem::take(&mut leader.io.reads) {
            leader.on(Event::Read { operation, result: Ok(BytesMut::new()) });
        }
        assert_eq!(with_records(&leader.answers(REPLICA)), 1, "{has_session} {on_disk}");
    }
}

#[test]
fn a_session_s_cancelled_disk_reads_count_until_they_complete() {
    let leader = &mut Leader::of(1);
    let session = leader.open(REPLICA, 1);
    leader.produce(0);
    leader.host.env.on_disk_below.set(1);
    for epoch in 1..=30 {
        leader.fetch(REPLICA, &request(REPLICA, (session, epoch), &[(0, 0)]));
    }
    assert_eq!(leader.io.reads.len(), 10);
    while let Some(operation) = leader.io.reads.pop() {
        leader.on(Event::Read { operation, result: Ok(BytesMut::new()) });
        leader.wait(Duration::from_millis(1));
    }
    assert_eq!(with_records(&leader.answers(REPLICA)), 1);
}

#[test]
fn pipelined_fetches_wait_until_earlier_responses_are_read() {
    for is_behind_parked in [false, true] {
        let leader = &mut Leader::of(2);
        let fetch = encode(&request(REPLICA, NO_SESSION, &fill(leader, 1)));
        leader.io.not_reading = Some(REPLICA);
        if is_behind_parked {
            leader.fetch(REPLICA, &request(REPLICA, NO_SESSION, &[(1, 0)]));
        }
        (0..100).for_each(|_| deliver(leader, REPLICA, &fetch));
        (0..4).for_each(|_| leader.wait(WAIT / 2));
        let first = with_records(&leader.answers(REPLICA));
        assert!((1..=68).contains(&first), "{first} responses of 1 MB");
        leader.on(Event::Woken);
        assert_eq!(first + with_records(&leader.answers(REPLICA)), 100);
    }
}

#[test]
fn a_client_that_does_not_read_is_closed_although_it_keeps_sending() {
    let leader = &mut Leader::of(1);
    leader.io.not_reading = Some(PRODUCER);
    for _ in 0..4 {
        deliver(leader, PRODUCER, &produce_frame(1, 0));
        deliver(leader, CONSUMER, &produce_frame(1, 0));
        leader.host.on_batch_end(&mut leader.io);
        leader.io.now = leader.io.now.plus(Duration::from_secs(300));
        leader.host.on_event(&mut leader.io, Event::Deadline);
    }
    assert_eq!(leader.io.closed, [REPLICA, PRODUCER]);
}

#[test]
fn a_disconnect_ends_parked_fetches_and_loses_no_held_produce() {
    let leader = &mut Leader::with("in_flight_requests_max = 1\n", 1);
    let state = |leader: &Leader| {
        let (_, machine, _) = leader.host.replicas().next().unwrap();
        (machine.waiting_fetches().count(), machine.log_end_offset().0)
    };
    leader.fetch(CONSUMER, &request(CONSUMER, NO_SESSION, &[(0, 0)]));
    leader.frame(CONSUMER, &produce_frame(0, 0));
    assert_eq!(state(leader), (1, 0));
    leader.on(Event::Closed { connection: CONSUMER, reason: CloseReason::Orderly });
    assert_eq!(state(leader), (0, 1));
}

fn is_refused(version: i16, request: &Request) -> bool {
    let leader = &mut Leader::of(1);
    deliver(leader, CONSUMER, &wire::encode_request(0, "test", version, request).unwrap());
    leader.io.closed == [CONSUMER]
}

fn offset_fetch(topic: String, partitions: Vec<i32>) -> Request {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(TopicName(topic.into()))
        .with_partition_indexes(partitions);
    Request::OffsetFetch(OffsetFetchRequest::default().with_topics(Some(vec![topic])))
}

#[test]
fn a_request_cannot_multiply_its_response_by_repeating_an_entry() {
    for (count, expected) in [(17, false), (18, true)] {
        let resources = vec![DescribeConfigsResource::default(); count];
        let (ids, groups) =
            (vec![GroupId::default(); count], vec![OffsetFetchRequestGroup::default(); count]);
        for (version, request) in [
            (17, Request::Fetch(request(CONSUMER, NO_SESSION, &vec![(0, 0); count]))),
            (
                4,
                Request::DescribeConfigs(
                    DescribeConfigsRequest::default().with_resources(resources),
                ),
            ),
            (5, Request::DescribeGroups(DescribeGroupsRequest::default().with_groups(ids))),
            (8, Request::OffsetFetch(OffsetFetchRequest::default().with_groups(groups))),
            (7, offset_fetch("t".to_owned(), vec![0; count])),
        ] {
            assert_eq!(is_refused(version, &request), expected, "{count} in {}", request.api());
        }
    }
}

#[test]
fn partition_numbers_and_copies_of_long_names_count_as_elements() {
    assert!(!is_refused(7, &offset_fetch("t".repeat(249), (0..10_000).collect())));
    assert!(is_refused(7, &offset_fetch("t".repeat(30_000), (0..10_000).collect())));
    assert!(is_refused(7, &offset_fetch("t".to_owned(), (0..300_000).collect())));
}

#[test]
fn metadata_describes_a_topic_id_once_under_whatever_names() {
    let leader = &mut Leader::of(1);
    let topics = ["a", "b"].map(|name| {
        MetadataRequestTopic::default()
            .with_name(Some(TopicName(name.into())))
            .with_topic_id(uuid::Uuid::from_bytes(TOPIC.0))
    });
    let request = Request::Metadata(MetadataRequest::default().with_topics(Some(topics.into())));
    leader.frame(CONSUMER, &wire::encode_request(0, "test", 12, &request).unwrap());
    let response = wire::parse_response(ApiKey::Metadata, 12, leader.io.sent.remove(0).1);
    assert!(matches!(response, Ok((_, Response::Metadata(body))) if body.topics.len() == 1));
}
