//! Kafka's rules for timestamps, segment age and producers, on a real cluster.

use std::net::SocketAddr;
use std::time::Duration;

use ackmark::internals::measure::clock::wall_ms;
use ackmark::internals::record::BatchBuilder;
use ackmark::internals::types::{
    Acks, DurabilityMode, ErrorCode, Offset, PartitionId, ProducerEpoch, ProducerId,
};
use ackmark::internals::wire::{
    self, ProducePartition, ProduceRequest, ProduceTopic, Request, Response,
};
use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, InitProducerIdRequest, TopicName};

use crate::client::{ask, command, fetch, wait_for};
use crate::cluster::{Cluster, Shape, wait};

/// A cluster with the topic `t` on brokers 1 and 2.
fn start(settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let mut create = vec!["topics", "--create", "--topic", "t", "--replica-assignment", "1:2"];
    let settings = settings.iter().chain(&["min.insync.replicas=1"]);
    create.extend(settings.flat_map(|setting| ["--config", *setting]));
    command(cluster.address(1), &create);
    await_leader(&cluster, 1);
    cluster
}

fn await_leader(cluster: &Cluster, id: i32) {
    wait_for("a leader", || list_offset(cluster.address(id), -1));
}

fn builder(timestamp_ms: i64) -> BatchBuilder {
    let mut builder = BatchBuilder::default();
    builder.start(timestamp_ms);
    builder.push(0, None, b"value");
    builder
}

/// Sends `records` to each of the first `count` partitions of `t`, in one request.
pub fn produce_batch(leader: SocketAddr, count: i32, records: &Bytes) -> Vec<ErrorCode> {
    let partition =
        |index| ProducePartition { partition: PartitionId(index), records: records.clone() };
    let partitions = (0..count).map(partition).collect();
    let request = Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: Acks::All.to_wire(),
        timeout_ms: 60_000,
        topics: vec![ProduceTopic { name: "t".into(), partitions }],
        wants_stamps: false,
    });
    let response = ask(leader, 9, &request);
    let Some(Response::Produce(response)) = response else { panic!("{response:?}") };
    response.topics[0].partitions.iter().map(|partition| partition.error).collect()
}

fn append(leader: SocketAddr, records: &Bytes) -> ErrorCode {
    produce_batch(leader, 1, records)[0]
}

pub fn list_offset(leader: SocketAddr, timestamp: i64) -> Option<i64> {
    let Request::ListOffsets(mut request) = wire::latest_offset_request("t", PartitionId(0)) else {
        return None;
    };
    request.topics[0].partitions[0].timestamp = timestamp;
    let Response::ListOffsets(response) = ask(leader, 7, &Request::ListOffsets(request))? else {
        return None;
    };
    let found = &response.topics[0].partitions[0];
    (found.error_code == 0).then_some(found.offset)
}

#[test]
fn a_timestamp_from_the_future_is_refused_and_an_unset_one_is_found() {
    let cluster = start(&[]);
    let (leader, now_ms) = (cluster.address(1), wall_ms());
    for future_ms in [now_ms + 2 * 3_600_000, now_ms * 1_000, i64::MAX] {
        assert_eq!(append(leader, &builder(future_ms).finish()).code(), 32, "INVALID_TIMESTAMP");
    }
    let mut unset = builder(now_ms);
    unset.push(60_000, None, b"a minute ahead");
    let mut unset = unset.finish().to_vec();
    unset[35..43].fill(0xff);
    let crc = crc32c::crc32c(&unset[21..]);
    unset[17..21].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(append(leader, &unset.into()), ErrorCode::None);
    let found = [0, 1, 60_001].map(|later_ms| list_offset(leader, now_ms + later_ms));
    assert_eq!(found, [0, 1, -1].map(Some));
}

#[test]
fn a_segment_older_than_segment_ms_is_rolled_before_the_next_append() {
    let cluster = start(&["segment.ms=1"]);
    let has_segment = |base: i64| cluster.data_dir(1).join(format!("t-0/{base:020}.log")).exists();
    for _ in 0..4 {
        assert_eq!(append(cluster.address(1), &builder(0).finish()), ErrorCode::None);
        std::thread::sleep(Duration::from_millis(2));
    }
    wait("a segment for each record", || (0..4).all(has_segment));
}

#[test]
fn a_new_producer_begins_with_sequence_0_on_a_log_that_restarted_behind_deleted_records() {
    let mut cluster = start(&[]);
    let await_isr = |cluster: &Cluster, size| {
        let isr = || cluster.partitions(1, "t")[0]["isr"].as_array().map(Vec::len);
        wait("the ISR", || isr() == Some(size));
    };
    let new_producer = |broker| {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        wait_for("a producer id", || {
            match ask(broker, 1, &Request::InitProducerId(request.clone()))? {
                Response::InitProducerId(it) if it.error_code == 0 => {
                    Some(ProducerId(it.producer_id.0))
                }
                _ => None,
            }
        })
    };
    let send = |leader, id, sequence| {
        append(leader, &builder(0).finish_sequenced(id, ProducerEpoch(0), sequence))
    };
    cluster.stop_broker(2);
    await_isr(&cluster, 1);
    let old = new_producer(cluster.address(1));
    // The rest of this broker's block of ids is older than the restart too.
    new_producer(cluster.address(3));
    assert_eq!(send(cluster.address(1), old, 0), ErrorCode::None);
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName("t".into()))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(1)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    ask(cluster.address(1), 2, &Request::DeleteRecords(request)).unwrap();
    assert!(fetch(cluster.address(1), "t", PartitionId(0), Offset::ZERO).is_none());
    cluster.restart_broker(2);
    await_isr(&cluster, 2);
    cluster.stop_broker(1);
    await_leader(&cluster, 2);

    let leader = cluster.address(2);
    assert_eq!(send(leader, old, 1), ErrorCode::None);
    wait("broker 3's metadata", || cluster.partitions(3, "t")[0]["leader"] == 2);
    for broker in [2, 3] {
        let new = new_producer(cluster.address(broker));
        let errors = [1, 0].map(|sequence| send(leader, new, sequence));
        assert_eq!(errors, [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::None], "{broker}");
    }
}
