//! Changes to a running cluster: reassignments, by Kafka's requests and by command, and feature levels.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use ackmark::internals::storage::StoredBatches;
use ackmark::internals::types::{Acks, DurabilityMode, ErrorCode};
use ackmark::internals::wire::{Request, Response};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, DescribeLogDirsRequest, ListPartitionReassignmentsRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;

use crate::client::{
    ackmark, ask, command, command_json, committed_values, produce, try_command_json, wait_for,
};
use crate::cluster::{Cluster, Shape, wait};

const TOPIC: &str = "moved";

/// Asks for other replicas, or for an end to the move; gives the error.
fn reassign(address: SocketAddr, replicas: Option<&[i32]>) -> i16 {
    let replicas = replicas.map(|ids| ids.iter().map(|&id| id.into()).collect());
    let partition = ReassignablePartition::default().with_replicas(replicas);
    let topic = ReassignableTopic::default()
        .with_name(StrBytes::from_static_str(TOPIC).into())
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    match ask(address, 0, &Request::AlterPartitionReassignments(request)) {
        Some(Response::AlterPartitionReassignments(answer)) => {
            answer.responses[0].partitions[0].error_code
        }
        other => panic!("{other:?}"),
    }
}

fn moving_partitions(address: SocketAddr) -> usize {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    match ask(address, 0, &Request::ListPartitionReassignments(request)) {
        Some(Response::ListPartitionReassignments(answer)) => answer.topics.len(),
        other => panic!("{other:?}"),
    }
}

/// What a broker has of the topic on disk; `None` if it has no replica.
fn stored_bytes(address: SocketAddr) -> Option<i64> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    match ask(address, 4, &Request::DescribeLogDirs(request)) {
        Some(Response::DescribeLogDirs(answer)) => {
            assert!(answer.results[0].usable_bytes > 0, "{answer:?}");
            let mut topics = answer.results[0].topics.iter();
            let topic = topics.find(|topic| topic.name.as_str() == TOPIC)?;
            topic.partitions.first().map(|partition| partition.partition_size)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_replica_moves_with_what_it_holds() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let create = ["topics", "--create", "--topic", TOPIC, "--replication-factor", "2"];
    command(cluster.address(1), &create);
    let replicas = |at: i32| -> Vec<i32> {
        // A broker may not know the topic yet.
        let describe = ["topics", "--describe", "--topic", TOPIC];
        let told = try_command_json(cluster.address(at), &describe).unwrap_or_default();
        let ids = told["topics"][0]["partitions"][0]["replicas"].as_array().into_iter().flatten();
        ids.filter_map(|id| id.as_i64()).map(|id| id as i32).collect()
    };
    let old = wait_for("the topic", || Some(replicas(1)).filter(|ids| ids.len() == 2));
    let (leader, left, new) = (old[0], old[1], 6 - old[0] - old[1]);
    let at = cluster.address(leader);
    let none = ErrorCode::NoReassignmentInProgress.code();
    assert_eq!(reassign(at, None), none, "there is no move to take back");
    wait_for("a record of each replica", || produce(at, TOPIC, Acks::All, "before").ok());

    assert_eq!(reassign(at, Some(&[leader, new])), 0);
    wait_for("the new assignment", || (replicas(leader) == [leader, new]).then_some(()));
    wait_for("the end of the move", || (moving_partitions(at) == 0).then_some(()));
    wait_for("another record", || produce(at, TOPIC, Acks::All, "after").ok());
    assert_eq!(committed_values(at, TOPIC).expect("a leader"), ["before", "after"]);
    let [kept, gained] = [leader, new].map(|id| stored_bytes(cluster.address(id)));
    assert!(kept > Some(0));
    assert_eq!(kept, gained, "the new replica has all");
    wait_for("the old replica's end", || {
        stored_bytes(cluster.address(left)).is_none().then_some(())
    });
    wait("the removal of its files", || !has_files(&cluster, left));
}

fn has_files(cluster: &Cluster, id: i32) -> bool {
    cluster.data_dir(id).join(format!("{TOPIC}-0")).exists()
}

#[test]
fn a_broker_that_was_down_deletes_a_removed_replica_and_can_get_it_back() {
    let mut cluster = Cluster::start(Shape::steady(DurabilityMode::Fsync));
    let at = cluster.address(1);
    command(at, &words("topics --create --topic moved --replica-assignment 1:2"));
    wait_for("a record", || produce(at, TOPIC, Acks::All, "kept").ok());
    wait("the follower's files", || has_files(&cluster, 2));
    cluster.stop_broker(2);
    assert_eq!(reassign(at, Some(&[1, 3])), 0);
    wait("the move", || cluster.partitions(1, TOPIC)[0]["replicas"] == json!([1, 3]));
    assert!(has_files(&cluster, 2));
    cluster.restart_broker(2);
    wait("the removal of its files", || !has_files(&cluster, 2));
    assert_eq!(stray_batches(&cluster, 2), 0);

    assert_eq!(reassign(at, Some(&[2])), 0);
    let values = || committed_values(cluster.address(2), TOPIC).filter(|it| !it.is_empty());
    assert_eq!(wait_for("a new leader", values), ["kept"]);
    wait("the removal of the leader's files", || !has_files(&cluster, 1));
}

fn stray_batches(cluster: &Cluster, id: i32) -> usize {
    let logs = fs::read_dir(cluster.data_dir(id).join("stray")).into_iter().flatten();
    logs.map(|log| StoredBatches::open(&log.unwrap().path()).unwrap().count()).sum()
}

/// Moves the only replica, and waits until the old one is deleted.
fn move_replica(cluster: &Cluster, from: i32, to: i32) {
    wait("the controller", || reassign(cluster.address(to), Some(&[to])) == 0);
    wait_for("the new leader", || committed_values(cluster.address(to), TOPIC));
    wait("the removal of the old replica", || !has_files(cluster, from));
}

/// If the partition begins on broker 2, the backup even records its removal from there. The brokers
/// have nothing that shows the restore, as after a kill of an early release.
#[test]
fn a_controller_restored_from_a_backup_costs_no_broker_its_records() {
    for first in [1, 2] {
        let shape = Shape { controllers: 1, shards: 2, ..Shape::plain(DurabilityMode::Fsync) };
        let mut cluster = Cluster::start(shape);
        let at = cluster.address(first);
        command(at, &words(&format!("topics --create --topic moved --replica-assignment {first}")));
        wait_for("a record", || produce(at, TOPIC, Acks::All, "kept").ok());
        move_replica(&cluster, 2, 1);
        (1..=3).for_each(|id| cluster.stop_broker(id));
        let directory = cluster.kill_controllers().remove(0);
        let backup = directory.with_extension("backup");
        assert!(
            Command::new("cp").arg("-a").args([&directory, &backup]).status().unwrap().success()
        );
        cluster.restart_controller(0);
        (1..=2).for_each(|id| cluster.restart_broker(id));
        move_replica(&cluster, 1, 2);

        (1..=2).for_each(|id| cluster.kill_broker(id));
        cluster.kill_controllers();
        fs::remove_dir_all(&directory).unwrap();
        fs::rename(&backup, &directory).unwrap();
        (1..=2).for_each(|id| fs::remove_file(cluster.data_dir(id).join("metadata-copy")).unwrap());
        cluster.restart_controller(0);
        cluster.restart_broker(1);
        // The restored log grows past the reassignment that broker 2 remembers.
        let filler =
            format!("topics --create --topic filler --replica-assignment {}", ["1"; 50].join(","));
        wait_for("a topic", || try_command_json(cluster.address(1), &words(&filler)));
        cluster.restart_broker(2);
        wait("the decision on the log", || !has_files(&cluster, 2));
        assert_eq!(stray_batches(&cluster, 2), 1);

        // Following broker 1, whose log is empty, must not truncate that copy.
        cluster.stop_broker(2);
        cluster.restart_broker(2);
        move_replica(&cluster, 1, 2);
        assert_eq!(stray_batches(&cluster, 2), 1);
    }
}

#[test]
fn commands_and_controller_warn_of_a_strategy_without_effect() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let at = cluster.address(1);
    let warnings = |line: &str| {
        let output = ackmark(&words(&format!("{line} --bootstrap {at}")));
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let manual = "--config unclean.recovery.strategy=Manual";
    let expected = "the unclean recovery strategy Manual has no effect at ELR level 1";
    assert_eq!(warnings(&format!("topics --create --topic a {manual}")), "");
    wait_for("the topic", || try_command_json(at, &words("topics --describe --topic a")));
    let downgrade = "features downgrade --feature eligible.leader.replicas.version=1";
    assert!(warnings(downgrade).contains(&format!("topic a: {expected}")));
    wait("the level", || {
        let described = command_json(at, &["features"]);
        described["features"].as_array().unwrap().iter().any(|it| it["level"] == 1)
    });
    for (line, whose) in [
        ("topics --create --topic b", "topic b"),
        ("topics --alter --topic a", "topic a"),
        ("brokers", "cluster default"),
    ] {
        let expected = format!("{whose}: {expected}");
        assert!(warnings(&format!("{line} {manual}")).contains(&expected), "{line}");
        wait("the controller's warning", || cluster.controller_log().contains(&expected));
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command that must end with this status and message.
fn assert_refused(address: SocketAddr, line: &str, status: i32, message: &str) {
    let output = ackmark(&words(&format!("{line} --bootstrap {address}")));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(status) && errors.contains(message), "{line}: {output:?}");
}

#[test]
fn a_command_starts_lists_and_cancels_reassignments() {
    let mut cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let at = cluster.address(1);
    command(at, &words("topics --create --topic moved --replica-assignment 1:2"));
    wait_for("a record", || produce(at, TOPIC, Acks::All, "kept").ok());
    let line = |rest: &str| format!("reassign-partitions --topic moved --partition 0 {rest}");
    for (rest, status, message) in [
        ("--cancel", 3, "NO_REASSIGNMENT_IN_PROGRESS"),
        ("--replicas 1,9", 3, "INVALID_REPLICA_ASSIGNMENT"),
        ("--replicas 1,1", 3, "INVALID_REPLICA_ASSIGNMENT"),
        ("--replicas 1:2,2:3", 2, "one partition's broker ids"),
        ("--list", 2, "--list"),
    ] {
        assert_refused(at, &line(rest), status, message);
    }
    let await_list = |expected: serde_json::Value| {
        let listed = || command_json(at, &words("reassign-partitions --list"));
        wait_for("the list", || (listed()["reassignments"] == expected).then_some(()));
    };
    cluster.stop_broker(3);
    command(at, &words(&line("--replicas 3,1")));
    await_list(json!([
        { "topic": TOPIC, "partition": 0, "replicas": [3, 1, 2], "adding": [3], "removing": [2] }
    ]));
    command(at, &words(&line("--cancel")));
    await_list(json!([]));
    assert_eq!(cluster.partitions(1, TOPIC)[0]["replicas"], json!([1, 2]));

    cluster.restart_broker(3);
    command(at, &words(&line("--replicas 3")));
    assert_eq!(
        wait_for("a new leader", || committed_values(cluster.address(3), TOPIC)
            .filter(|it| !it.is_empty())),
        ["kept"]
    );
}

#[test]
fn a_command_changes_the_elr_level() {
    const ELR: &str = "eligible.leader.replicas.version";
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let at = cluster.address(1);
    for (line, status, message) in [
        (format!("features upgrade --feature {ELR}=1"), 3, "only a downgrade can lower it"),
        (format!("features upgrade --feature {ELR}=3"), 3, "must be 0 to 2"),
        (format!("features upgrade --feature {ELR}"), 2, "must be a name and a level"),
        (format!("features --feature {ELR}=1"), 2, "upgrade and downgrade only"),
        ("features downgrade".to_owned(), 2, "--feature"),
    ] {
        assert_refused(at, &line, status, message);
    }
    for (action, level) in [("downgrade", 0), ("upgrade", 1), ("upgrade", 2)] {
        command(at, &["features", action, "--feature", &format!("{ELR}={level}")]);
        let expected =
            json!({ "name": ELR, "level": level, "supported_min": 0, "supported_max": 2 });
        wait_for("the level", || {
            let described = command_json(cluster.address(2), &["features"]);
            described["features"].as_array()?.contains(&expected).then_some(())
        });
    }
}
