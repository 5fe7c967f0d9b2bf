//! Retention, DeleteRecords and the offsets topic's compaction on a real cluster.

use std::net::SocketAddr;

use ackmark::internals::client::blocking::Client;
use ackmark::internals::client::cluster_view;
use ackmark::internals::record::BatchBuilder;
use ackmark::internals::storage::StoredBatches;
use ackmark::internals::types::{
    Acks, DurabilityMode, ErrorCode, Offset, PartitionId, ProducerEpoch, ProducerId, Replication,
};
use ackmark::internals::wire::{
    self, ProducePartition, ProduceRequest, ProduceTopic, Request, Response,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, GroupId, OffsetCommitRequest, TopicName};

use crate::client::{ask, command, fetch, produce, wait_for};
use crate::cluster::{Cluster, Shape, wait, zone};
use crate::faults::run_workload;

const FIRST: PartitionId = PartitionId(0);
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
const EARLIEST: i64 = -2;

/// A cluster with the topic `t`, of two partitions that broker 1 leads.
fn start(settings: &[&str]) -> Cluster {
    start_as(Shape { shards: 2, ..Shape::steady(DurabilityMode::PageCache) }, settings)
}

fn start_as(shape: Shape, settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(shape);
    let mut create =
        vec!["topics", "--create", "--topic", "t", "--replica-assignment", "1:3:2,1:3:2"];
    create.extend(settings.iter().flat_map(|setting| ["--config", setting]));
    command(cluster.address(1), &create);
    wait_for("a leader", || fetch(cluster.address(1), "t", FIRST, Offset::ZERO));
    cluster
}

/// Appends the `number`th batch of an idempotent producer: ten records, 300 kB.
fn append(leader: SocketAddr, number: i32) -> Option<Offset> {
    append_at(leader, number, 1_000)
}

fn append_at(leader: SocketAddr, number: i32, timestamp_ms: i64) -> Option<Offset> {
    let mut batch = BatchBuilder::default();
    batch.start(timestamp_ms);
    (0..10).for_each(|_| batch.push(0, None, &[7; 30_000]));
    let records = batch.finish_sequenced(ProducerId(5), ProducerEpoch(0), 10 * number);
    let partitions = vec![ProducePartition { partition: FIRST, records }];
    let request = Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: Acks::All.to_wire(),
        timeout_ms: 60_000,
        topics: vec![ProduceTopic { name: "t".into(), partitions }],
        wants_stamps: false,
    });
    let Response::Produce(response) = ask(leader, 9, &request)? else { return None };
    response.topics[0].partitions[0].base_offset
}

fn list_offset(leader: SocketAddr, topic: &str, timestamp: i64) -> Option<i64> {
    let Request::ListOffsets(mut request) = wire::latest_offset_request(topic, FIRST) else {
        return None;
    };
    request.topics[0].partitions[0].timestamp = timestamp;
    let Response::ListOffsets(response) = ask(leader, 7, &Request::ListOffsets(request))? else {
        return None;
    };
    let found = &response.topics[0].partitions[0];
    (found.error_code == 0).then_some(found.offset)
}

/// Returns error and low watermark.
fn delete_records(
    broker: SocketAddr,
    topic: &'static str,
    offset: i64,
    timeout_ms: i32,
) -> (ErrorCode, i64) {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(topic.into()))
        .with_partitions(partitions);
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms);
    let response = ask(broker, 2, &Request::DeleteRecords(request));
    let Some(Response::DeleteRecords(response)) = response else { panic!("{response:?}") };
    let result = &response.topics[0].partitions[0];
    (ErrorCode::from_code(result.error_code), result.low_watermark)
}

/// Waits until a broker's files hold exactly so many batches.
fn await_stored(cluster: &Cluster, id: i32, batches: usize) {
    let stored = || {
        let mut read = StoredBatches::open(&cluster.data_dir(id).join("t-0"))?;
        read.try_fold(0, |count, batch| batch.map(|_| count + 1))
    };
    wait(&format!("{batches} batches on broker {id}"), || stored().is_ok_and(|it| it == batches));
}

fn await_full_isr(cluster: &Cluster, asked: i32) {
    let isr = || cluster.partitions(asked, "t")[0]["isr"].as_array().map(Vec::len);
    wait("a full ISR", || isr() == Some(3));
}

#[test]
fn every_replica_deletes_by_size_and_age_and_producers_outlive_their_records() {
    let mut cluster =
        start(&["segment.bytes=1048576", "retention.bytes=1000000", "max.message.bytes=400000"]);
    let leader = cluster.address(1);
    let refused = produce(leader, "t", Acks::All, &"x".repeat(400_000));
    assert_eq!(refused, Err(ErrorCode::MessageTooLarge));
    (0..14).for_each(|number| assert!(append(leader, number).is_some()));
    // Three batches fill a segment.
    (1..=3).for_each(|id| await_stored(&cluster, id, 5));
    assert_eq!(list_offset(leader, "t", EARLIEST), Some(90));
    let is_served = |offset| fetch(leader, "t", FIRST, Offset(offset)).is_some();
    assert_eq!([89, 90].map(is_served), [false, true]);

    command(leader, &["topics", "--alter", "--topic", "t", "--config", "retention.ms=60000"]);
    (1..=3).for_each(|id| await_stored(&cluster, id, 0));
    cluster.stop_broker(3);
    cluster.restart_broker(3);
    await_full_isr(&cluster, 1);
    cluster.stop_broker(1);
    assert_eq!(wait_for("a new leader", || append(cluster.address(3), 13)), Offset(130));
}

#[test]
fn a_follower_that_was_away_adopts_a_log_start_inside_a_batch() {
    let mut cluster = start(&[]);
    let leader = cluster.address(1);
    assert_eq!(append(leader, 0), Some(Offset::ZERO));
    cluster.stop_broker(3);
    (1..4).for_each(|number| assert!(append(leader, number).is_some()));
    for (broker, topic, offset, error) in [
        (leader, "t", 41, ErrorCode::OffsetOutOfRange),
        (leader, "u", 1, ErrorCode::UnknownTopicOrPartition),
        (cluster.address(2), "t", 1, ErrorCode::NotLeaderOrFollower),
        (leader, "t", 1, ErrorCode::RequestTimedOut),
    ] {
        assert_eq!(delete_records(broker, topic, offset, 0), (error, -1));
    }
    assert_eq!(delete_records(leader, "t", 25, 50_000), (ErrorCode::None, 25));
    cluster.restart_broker(3);
    await_stored(&cluster, 3, 2);
    await_full_isr(&cluster, 1);
    cluster.stop_broker(1);
    for timestamp in [EARLIEST, 0] {
        assert_eq!(
            wait_for("a new leader", || list_offset(cluster.address(3), "t", timestamp)),
            25
        );
    }
}

#[test]
fn a_replica_that_never_held_a_record_keeps_its_offsets_across_a_restart() {
    for durability in [DurabilityMode::PageCache, DurabilityMode::Fsync] {
        let mut cluster = start_as(Shape::steady(durability), &["min.insync.replicas=2"]);
        assert_eq!(append(cluster.address(1), 0), Some(Offset::ZERO));
        assert_eq!(delete_records(cluster.address(1), "t", -1, 50_000), (ErrorCode::None, 10));
        cluster.stop_broker(3);
        std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
        cluster.restart_broker(3);
        await_full_isr(&cluster, 3);
        // Broker 3 is the last leader, and the first to return.
        [2, 1, 3].into_iter().for_each(|id| cluster.stop_broker(id));
        cluster.restart_broker(3);
        let start = wait_for("a leader", || list_offset(cluster.address(3), "t", EARLIEST));
        assert_eq!(start, 10, "{durability:?}");
        let next = produce(cluster.address(3), "t", Acks::Leader, "next");
        assert_eq!(next, Ok(Offset(10)), "{durability:?}");
    }
}

#[test]
fn an_offset_committed_once_survives_compaction_and_a_new_coordinator() {
    const OFFSETS: &str = "__consumer_offsets";
    let mut cluster = start(&[]);
    let coordinator = |cluster: &Cluster, asked, but| {
        wait_for("a coordinator", || {
            let id = cluster_view::coordinator(cluster.address(asked), "g", TIMEOUT)
                .filter(|id| id.0 != but)?
                .0;
            Some((id, cluster_view::committed_offsets(cluster.address(id), "g", "t", TIMEOUT)?))
        })
    };
    let (id, _) = coordinator(&cluster, 1, 0);
    let address = cluster.address(id);
    let mut client = Client::connect(&address.to_string(), TIMEOUT).unwrap();
    for offset in 0..30 {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(i32::from(offset > 0))
            .with_committed_offset(offset)
            .with_committed_metadata(Some("m".repeat(4_000).into()));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName("t".into()))
            .with_partitions(vec![partition; 100]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_topics(vec![topic]);
        client.ask(8, &Request::OffsetCommit(request)).unwrap();
    }
    let start = list_offset(address, OFFSETS, EARLIEST);
    assert!(start > Some(1_500), "12 MB were written and 4 MiB are kept: {start:?}");
    assert_eq!(delete_records(address, OFFSETS, -1, 0).0, ErrorCode::InvalidTopic);
    cluster.stop_broker(id);
    let (_, offsets) = coordinator(&cluster, id % 3 + 1, id);
    assert_eq!(offsets, [(FIRST, Offset(0)), (PartitionId(1), Offset(29))]);
}

#[test]
fn comprehensive_republishing_leaves_out_segments_older_than_local_retention() {
    let (steady, replication) =
        (Shape::steady(DurabilityMode::PageCache), Replication::RemoteWalTopic);
    let shape = Shape { metrics: true, fault_control: true, replication, ..steady };
    let republish = "ackmark.remote.wal.republish=comprehensive";
    let mut cluster =
        start_as(shape, &[republish, "segment.bytes=1048576", "local.retention.ms=60000"]);
    let uploaded = |cluster: &Cluster, id| {
        let flow = format!(
            "ackmark_broker_network_bytes_total{{purpose=\"put\",direction=\"sent\",\
             zone=\"{0}\",peer_zone=\"{0}\"}}",
            zone(id)
        );
        let metrics = cluster.broker_metrics(id);
        if metrics.has(&flow) { metrics.value(&flow) } else { 0.0 }
    };
    let leader = cluster.address(1);
    (0..6).for_each(|number| assert!(append(leader, number).is_some()));
    assert!(
        append_at(leader, 6, ackmark::internals::measure::clock::wall_ms() + 1_800_000).is_some()
    );
    cluster.order_broker(3, &format!("bucket down {}", zone(1)));
    cluster.stop_broker(1);
    wait("the recent segment", || uploaded(&cluster, 3) > 300e3);
    assert!(uploaded(&cluster, 3) < 600e3, "of 2.1 MB: {}", uploaded(&cluster, 3));
    assert_eq!(list_offset(cluster.address(3), "t", EARLIEST), Some(0), "nothing is deleted");
}

#[test]
fn a_run_under_faults_tells_expired_records_from_lost_ones() {
    let ended = run_workload(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"1MiB\"\nretention_bytes = \"1MiB\"\n\
         message_bytes_max = \"256KiB\"\nheartbeat_interval = \"100ms\"\n\
         [load]\nwarmup = \"200ms\"\nduration = \"3s\"\nrepeats = 1\n\
         [matrix]\nacks = [\"all\"]\ndurability = [\"page-cache\"]\nrate = [\"200/s\"]\n\
         record_bytes = [16384]\n\
         [[fault]]\nkind = \"stop\"\ntarget = \"follower\"\nat = \"200ms\"\nfor = \"2s\"\n",
    );
    let check = ended.result().cells[0].repeats[0].check.clone().expect("a check");
    assert_eq!((check.lost, check.visible_lost, check.divergent_partitions), (0, 0, 0));
    assert!(check.expired > 0, "{check:?}");
    let kept = check.acknowledged - check.expired;
    assert!(kept >= 60, "1 MiB is kept: {check:?}");
}

#[test]
fn an_acknowledged_deletion_survives_a_kill_of_every_broker() {
    let mut cluster = start_as(Shape { shards: 2, ..Shape::plain(DurabilityMode::Fsync) }, &[]);
    let leader = cluster.address(1);
    (0..3).for_each(|number| _ = wait_for("an append", || append(leader, number)));
    assert_eq!(delete_records(leader, "t", 25, 50_000), (ErrorCode::None, 25));
    (1..=3).for_each(|id| cluster.kill_broker(id));
    (1..=3).for_each(|id| cluster.restart_broker(id));
    let earliest = || (1..=3).find_map(|id| list_offset(cluster.address(id), "t", EARLIEST));
    assert_eq!(wait_for("a leader", earliest), 25);
}
