//! `drive --topic` and `--topic-config`.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, SystemTime};

use ackmark::internals::record::BatchBuilder;
use ackmark::internals::results::folder;
use ackmark::internals::results::time::rfc3339;
use ackmark::internals::types::{ErrorCode, PartitionId};
use ackmark::internals::wire::{ProducePartition, ProduceRequest, ProduceTopic, Request, Response};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, TopicName};

use super::foreign::{Foreign, Proxy};
use super::in_use::{self, assert_ends};
use crate::client::{ackmark, ask, command, command_json};
use crate::cluster::wait;

/// Runs `drive` with the flag that a cluster needs if it hides its free space.
fn drive(folder: &Path, bootstrap: SocketAddr, words: &str) -> (i32, String) {
    in_use::drive(folder, bootstrap, &format!("{words} --max-write 1GB"))
}

/// A cluster with the topic `t`, whose two partitions broker 1 leads.
fn with_topic() -> Foreign {
    with_topic_settings(&[])
}

fn with_topic_settings(flags: &[&str]) -> Foreign {
    let foreign = Foreign::start(Proxy::default());
    let create = ["topics", "--create", "--topic=t", "--replica-assignment=1:2,1:2"];
    command(foreign.bootstrap, &[&create[..], flags].concat());
    foreign.topics(1);
    foreign.proxy.admin_requests.store(0, Relaxed);
    foreign
}

/// Writes an application's record to the second partition.
fn write_order(foreign: &Foreign) {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, None, b"an order");
    let partitions =
        vec![ProducePartition { partition: PartitionId(1), records: builder.finish() }];
    let request = Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 10_000,
        topics: vec![ProduceTopic { name: "t".into(), partitions }],
        wants_stamps: false,
    });
    wait("the order's acknowledgement", || {
        let Some(Response::Produce(response)) = ask(foreign.bootstrap, 8, &request) else {
            return false;
        };
        response.topics[0].partitions[0].error == ErrorCode::None
    });
}

/// Commits offset 0 of the first partition of `topic` for `group`.
fn commit(foreign: &Foreign, group: &'static str, topic: &'static str) {
    let find = Request::FindCoordinator(FindCoordinatorRequest::default().with_key(group.into()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(topic.into()))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_topics(vec![topic]);
    let commit = Request::OffsetCommit(commit);
    wait("the commit", || {
        let Some(Response::FindCoordinator(found)) = ask(foreign.bootstrap, 3, &find) else {
            return false;
        };
        let coordinator = format!("{}:{}", found.host, found.port).parse().ok();
        matches!(
            coordinator.and_then(|address| ask(address, 8, &commit)),
            Some(Response::OffsetCommit(done)) if done.topics[0].partitions[0].error_code == 0
        )
    });
}

fn only_entry(folder: &Path) -> PathBuf {
    fs::read_dir(folder).unwrap().next().unwrap().unwrap().path()
}

#[test]
fn a_foreign_record_stops_the_load_and_bars_the_next_one() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let drive = |words| drive(folder.path(), bootstrap, words);
    assert_ends(drive("--need 20/s --topic misspelt"), &[2], &["does not exist"]);
    let unbounded = in_use::drive(folder.path(), bootstrap, "--need max --up-to 1MB/s --topic t");
    assert_ends(unbounded, &[2], &["brokers 1, 2 is unknown", "add --max-write"]);
    assert_ends(
        drive("--need 20/s --topic t --dry-run"),
        &[0],
        &["will stay", "Untested: broker 3"],
    );
    assert_eq!(proxy.produced.load(Relaxed), 0);
    thread::scope(|scope| {
        let run = scope.spawn(|| drive("--need 50/s --topic t --budget 3m"));
        wait("the load", || proxy.produced.load(Relaxed) > 20);
        assert_ends(drive("--need 20/s --topic t --dry-run"), &[0], &["will stay"]);
        write_order(&foreign);
        assert_ends(run.join().unwrap(), &[5], &["not ackmark's arrived in partition 1"]);
    });
    write_order(&foreign);
    let produced = proxy.produced.load(Relaxed);
    assert_ends(drive("--need 20/s --topic t"), &[2], &["of partition 1 is not ackmark's"]);
    assert_eq!((proxy.produced.load(Relaxed), proxy.admin_requests.load(Relaxed)), (produced, 0));
    assert_eq!(foreign.topics(1), ["t"]);
}

#[test]
fn a_group_with_offsets_bars_the_load_even_if_hidden_groups_are_waived() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let drive = |flags| drive(folder.path(), bootstrap, &format!("--need 20/s --topic t {flags}"));
    command(bootstrap, &["topics", "--create", "--topic=other", "--replica-assignment=1"]);
    commit(&foreign, "unrelated", "other");
    assert_ends(drive("--dry-run"), &[0], &["will stay"]);
    proxy.denies_cluster.store(true, Relaxed);
    assert_ends(drive("--dry-run"), &[2], &["Describe on the cluster", "--waive unseen-groups"]);
    assert_ends(drive("--waive unseen-groups --dry-run"), &[0], &["will stay"]);
    commit(&foreign, "billing", "t");
    assert_ends(drive("--waive unseen-groups"), &[2], &["group billing reads it"]);
    assert_ends(drive("--mix-records --dry-run"), &[0], &["will get generated records"]);
    assert_eq!(proxy.produced.load(Relaxed), 0);
}

#[test]
fn mixed_records_are_not_counted_and_the_oldest_batch_still_bars_a_later_load() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let drive = |words| drive(folder.path(), bootstrap, words);
    write_order(&foreign);
    thread::scope(|scope| {
        let run = scope.spawn(|| drive("--need 50/s --topic t --mix-records --budget 16s"));
        for count in [5, 100, 150] {
            wait("the load", || proxy.produced.load(Relaxed) > count);
            write_order(&foreign);
        }
        assert_ends(run.join().unwrap(), &[0], &["topic t, 2 partitions, 2 replicas"]);
    });
    let result = folder::load(&only_entry(&folder.path().join("results/survey-cluster"))).unwrap();
    let counts = &result.cells[0].counts;
    assert_eq!([counts.acknowledged_records, counts.consumed_records], [counts.due_records; 2]);
    assert_ends(drive("--need 20/s --topic t"), &[2], &["offset 0 of partition 1"]);
}

#[test]
fn a_mixed_run_that_covers_an_applications_record_still_bars_a_later_load() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let load = "--need 50/s --topic t --set partitioner=round-robin --budget 16s";
    thread::scope(|scope| {
        let run = scope.spawn(|| drive(folder.path(), bootstrap, load));
        wait("the load", || proxy.produced.load(Relaxed) > 20);
        write_order(&foreign);
        assert_ends(run.join().unwrap(), &[5], &["not ackmark's arrived in partition 1"]);
    });
    let refusal = ["is from a run that found other records"];
    assert_ends(drive(folder.path(), bootstrap, load), &[2], &refusal);
    assert_ends(
        drive(folder.path(), bootstrap, &format!("{load} --mix-records")),
        &[0],
        &["HOLDS"],
    );
    assert_ends(drive(folder.path(), bootstrap, load), &[2], &refusal);
}

#[test]
fn a_foreign_record_stops_the_share_that_reads_it_and_through_that_the_other() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let start = rfc3339(SystemTime::now() + Duration::from_secs(8));
    thread::scope(|scope| {
        let path = folder.path();
        let [other, reader] = [0, 1].map(|index| {
            let words =
                format!("--need 50/s --topic t --budget 3m --share {index}/2 --start-at {start}");
            scope.spawn(move || drive(path, bootstrap, &words))
        });
        wait("the load", || proxy.produced.load(Relaxed) > 20);
        write_order(&foreign);
        assert_ends(reader.join().unwrap(), &[5], &["not ackmark's arrived in partition 1"]);
        assert_ends(other.join().unwrap(), &[5], &["another share or run found records"]);
    });
}

#[test]
fn a_share_finds_a_foreign_record_in_the_partition_of_a_share_that_is_absent() {
    let foreign = with_topic_settings(&["--config=retention.bytes=1000000"]);
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let start = rfc3339(SystemTime::now() + Duration::from_secs(8));
    let words = format!("--need 50/s --topic t --budget 3m --share 0/2 --start-at {start}");
    thread::scope(|scope| {
        let run = scope.spawn(|| drive(folder.path(), bootstrap, &words));
        wait("the load", || proxy.produced.load(Relaxed) > 20);
        write_order(&foreign);
        assert_ends(run.join().unwrap(), &[5], &["not ackmark's arrived in partition 1"]);
    });
    let later = drive(folder.path(), bootstrap, "--need 20/s --topic t --dry-run");
    assert_ends(later, &[2], &["an application may read this topic"]);
}

#[test]
fn a_topic_that_is_deleted_under_load_is_named_as_the_cause() {
    let foreign = with_topic();
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let words = "--need 50/s --topic t --budget 3m --not-in-use";
    thread::scope(|scope| {
        let run = scope.spawn(|| drive(folder.path(), bootstrap, words));
        wait("the load", || proxy.produced.load(Relaxed) > 150);
        command(bootstrap, &["topics", "--delete", "--topic=t"]);
        assert_ends(run.join().unwrap(), &[5], &["topic was deleted during the run"]);
    });
}

#[test]
fn topic_settings_replace_those_of_the_run_and_start_another_series() {
    let foreign = Foreign::start(Proxy::default());
    let folder = tempfile::tempdir().unwrap();
    let drive = |words: &str| drive(folder.path(), foreign.bootstrap, words);
    for (flags, words) in [
        ("retention.ms", "must be KEY=VALUE"),
        ("retension.ms=1", "--topic-config retension.ms=1: the topic was refused"),
        ("cleanup.policy=compact", "must be cleanup.policy=delete"),
        ("retention.ms=1 --topic-config retention.ms=2", "must have one value"),
        ("min.insync.replicas=1 --min-isr 2", "must agree with --min-isr"),
        ("flush.messages=9 --durability fsync", "must be 1 with"),
        ("retention.ms=1 --topic t", "cannot be used with"),
    ] {
        assert_ends(drive(&format!("--need 20/s --topic-config {flags}")), &[2], &[words]);
    }
    let workload = "name = 't'\ncluster.retention_bytes = '1GiB'\n\
                    load = { warmup = 0, duration = '300ms', repeats = 1 }\n\
                    matrix = { rate = 100, acks = 'all', durability = 'page-cache' }";
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    assert_ends(drive("t.toml --out base"), &[0], &["deleted 1 topic"]);
    assert_ends(
        drive("t.toml --out new --keep-topics --topic-config retention.bytes=-1"),
        &[0],
        &["kept topic"],
    );
    let described = command_json(foreign.bootstrap, &["topics", "--describe"]);
    assert_eq!(described["topics"][0]["configs"]["retention.bytes"], "-1");
    let [base, new] = ["base/t", "new/t"].map(|name| only_entry(&folder.path().join(name)));
    let output = ackmark(&["compare", base.to_str().unwrap(), new.to_str().unwrap()]);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(said.contains("topic is the default in BASE and retention.bytes=-1"), "{said}");
}
