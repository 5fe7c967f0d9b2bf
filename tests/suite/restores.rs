//! Controllers that are restored from a backup, and the ways back to service.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ackmark::internals::storage::StoredBatches;
use ackmark::internals::types::{Acks, DurabilityMode, Offset};

use crate::client::{committed_values, committed_values_from, produce, try_command_json, wait_for};
use crate::cluster::{Cluster, Shape, wait};

const COPY: &str = "metadata-copy";
const OUTDATED: &str = "metadata-copy.outdated";

fn administer(cluster: &Cluster, line: &str) {
    wait_for(line, || try_command_json(cluster.address(2), &line.split(' ').collect::<Vec<_>>()));
}

fn append(cluster: &Cluster, topic: &str, value: &str) {
    wait_for(value, || {
        (1..=2).find_map(|id| produce(cluster.address(id), topic, Acks::All, value).ok())
    });
}

/// Appends a record, and reads the whole topic. A retry may have repeated a record.
fn assert_serves(cluster: &Cluster, topic: &str, expected: &[&str]) {
    append(cluster, topic, "last");
    let mut values: Vec<String> = Vec::new();
    wait("the last record", || {
        let from = Offset(values.len() as i64);
        let fetched =
            (1..=2).find_map(|id| committed_values_from(cluster.address(id), topic, from));
        values.extend(fetched.unwrap_or_default());
        values.last().is_some_and(|value| value == "last")
    });
    values.dedup();
    assert_eq!(values, [expected, &["last"]].concat());
}

/// Stops the controllers, passes each one's data directory to `change`, and starts them.
fn with_controllers_down(cluster: &mut Cluster, change: impl Fn(&PathBuf)) {
    let directories = cluster.kill_controllers();
    directories.iter().for_each(change);
    (0..directories.len()).for_each(|index| cluster.restart_controller(index));
}

/// A cluster whose backup has the topic `t` on brokers 1 and 2, with one record.
fn backed_up(controllers: usize) -> Cluster {
    let shape = Shape { controllers, shards: 2, ..Shape::plain(DurabilityMode::Fsync) };
    let mut cluster = Cluster::start(shape);
    administer(
        &cluster,
        "topics --create --topic t --replica-assignment 1:2 --config min.insync.replicas=1",
    );
    append(&cluster, "t", "early");
    back_up(&mut cluster);
    cluster
}

fn back_up(cluster: &mut Cluster) {
    with_controllers_down(cluster, |data| {
        let copied =
            Command::new("cp").arg("-a").arg(data).arg(data.with_extension("backup")).status();
        assert!(copied.unwrap().success());
    });
}

fn restore(cluster: &mut Cluster) {
    with_controllers_down(cluster, |data| {
        fs::remove_dir_all(data).unwrap();
        fs::rename(data.with_extension("backup"), data).unwrap();
    });
}

fn rebuild(cluster: &mut Cluster, copy: &Path) {
    with_controllers_down(cluster, |data| {
        fs::remove_dir_all(data).unwrap();
        fs::create_dir(data).unwrap();
        fs::copy(copy, data.join(copy.file_name().unwrap())).unwrap();
    });
}

/// Returns the broker that the controller names if it refuses the copy of broker `id`.
fn rebuild_from(cluster: &mut Cluster, id: i32) -> Option<i32> {
    let copy = cluster.data_dir(id).join(COPY);
    rebuild(cluster, &copy);
    wait_for("the verdict", || {
        let log = cluster.controller_log();
        if log.contains("rebuilt from") {
            return Some(None);
        }
        log.split_once("metadata-copy of broker ")?.1.split_once(' ')?.0.parse().ok().map(Some)
    })
}

fn leave_one_copy(cluster: &Cluster) {
    administer(cluster, "reassign-partitions --topic t --partition 0 --replicas 2");
    wait("the removal", || !cluster.data_dir(1).join("t-0").exists());
}

/// Kills the brokers, and leaves their directories as an earlier release would.
fn kill_without_copies(cluster: &mut Cluster) {
    for id in 1..=3 {
        cluster.kill_broker(id);
        fs::remove_file(cluster.data_dir(id).join(COPY)).unwrap();
    }
}

#[test]
fn brokers_ignore_restored_controllers_until_those_are_rebuilt_from_a_copy() {
    for (controllers, restarted) in [(1, 1..=3), (3, 1..=1)] {
        let mut cluster = backed_up(controllers);
        leave_one_copy(&cluster);
        administer(&cluster, "topics --create --topic later --replica-assignment 1");
        append(&cluster, "later", "late");
        restarted.clone().for_each(|id| cluster.kill_broker(id));
        restore(&mut cluster);
        restarted.for_each(|id| cluster.restart_broker(id));
        wait("the report", || cluster.said_by_broker(1).contains("does not continue"));
        assert!(produce(cluster.address(1), "t", Acks::Leader, "refused").is_err());
        if let Some(named) = rebuild_from(&mut cluster, 1) {
            assert_eq!(rebuild_from(&mut cluster, named), None);
        }
        assert_serves(&cluster, "t", &["early"]);
        assert_serves(&cluster, "later", &["late"]);
        assert!((1..=3).all(|id| cluster.is_running(id)));
    }
}

#[test]
fn a_log_that_is_ahead_of_the_metadata_halts_its_broker_until_the_logs_are_compared() {
    let mut cluster = backed_up(1);
    for id in [1, 2, 1, 2] {
        cluster.stop_broker(id);
        cluster.restart_broker(id);
        wait("the ISR", || cluster.partitions(id, "t")[0]["isr"].as_array().unwrap().len() == 2);
    }
    cluster.stop_broker(1);
    append(&cluster, "t", "late");
    cluster.restart_broker(1);
    kill_without_copies(&mut cluster);
    restore(&mut cluster);
    let outdated = cluster.data_dir(2).join(OUTDATED);
    for evidence in ["leader epoch", "an earlier start"] {
        cluster.restart_broker(2);
        wait(evidence, || cluster.said_by_broker(2).contains(evidence) && outdated.exists());
        assert!(produce(cluster.address(2), "t", Acks::Leader, "refused").is_err());
        cluster.stop_broker(2);
    }
    rebuild(&mut cluster, &outdated);
    fs::remove_file(outdated).unwrap();
    (1..=3).for_each(|id| cluster.restart_broker(id));
    assert_serves(&cluster, "t", &["early", "late"]);
}

#[test]
fn a_directory_that_cannot_show_the_restore_keeps_what_it_truncates() {
    let mut cluster = backed_up(1);
    leave_one_copy(&cluster);
    kill_without_copies(&mut cluster);
    restore(&mut cluster);
    cluster.restart_broker(1);
    wait("the empty leader", || {
        let elect = "elect-leaders --election-type unclean --topic t --partition 0";
        try_command_json(cluster.address(1), &elect.split(' ').collect::<Vec<_>>());
        committed_values(cluster.address(1), "t").is_some()
    });
    cluster.restart_broker(2);
    wait("the copy", || cluster.said_by_broker(2).contains("are kept in"));
    let kept = fs::read_dir(cluster.data_dir(2).join("stray")).unwrap().next().unwrap().unwrap();
    assert_eq!(StoredBatches::open(&kept.path()).unwrap().map(Result::unwrap).count(), 1);
}

#[test]
fn the_copy_of_a_broker_that_followed_restored_controllers_is_refused() {
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::Fsync));
    cluster.stop_broker(3);
    back_up(&mut cluster);
    administer(&cluster, "topics --create --topic later --replica-assignment 1:2");
    append(&cluster, "later", "late");
    restore(&mut cluster);
    cluster.restart_broker(3);
    // The restored log outgrows the original.
    let replicas = ["3"; 30].join(",");
    let create = ["topics", "--create", "--topic", "other", "--replica-assignment", &replicas];
    wait_for("the topic", || try_command_json(cluster.address(3), &create));
    let named = rebuild_from(&mut cluster, 3).expect("a refusal");
    assert_eq!(rebuild_from(&mut cluster, named), None);
    assert!(cluster.controller_log().contains("that ask for it: 3;"));
    assert_serves(&cluster, "later", &["late"]);
}

#[test]
fn a_broker_that_missed_a_rebuild_yields_all_logs_but_those_that_only_it_has() {
    let mut cluster = Cluster::start(Shape { shards: 2, ..Shape::plain(DurabilityMode::Fsync) });
    administer(&cluster, "topics --create --topic sole --replica-assignment 1");
    administer(&cluster, "topics --create --topic t --replica-assignment 2:1:3");
    append(&cluster, "sole", "early");
    append(&cluster, "t", "early");
    cluster.stop_broker(1);
    back_up(&mut cluster);
    administer(&cluster, "topics --create --topic later --replica-assignment 2:3");
    append(&cluster, "t", "late");
    restore(&mut cluster);
    cluster.restart_broker(1);
    append(&cluster, "sole", "late");
    if let Some(named) = rebuild_from(&mut cluster, 2) {
        assert_eq!(rebuild_from(&mut cluster, named), None);
    }
    wait("the advice", || cluster.said_by_broker(1).contains("Restart this broker"));
    for _ in 0..2 {
        cluster.stop_broker(1);
        cluster.restart_broker(1);
        wait("the ISR", || cluster.partitions(2, "t")[0]["isr"].as_array().unwrap().len() == 3);
    }
    assert_serves(&cluster, "t", &["early", "late"]);
    assert_serves(&cluster, "sole", &["early", "late"]);
    let strays: Vec<_> =
        fs::read_dir(cluster.data_dir(1).join("stray")).unwrap().flatten().collect();
    assert_eq!(strays.len(), 1);
    assert!(StoredBatches::open(&strays[0].path()).unwrap().next().unwrap().is_ok());
}

/// A cluster that was rebuilt without brokers 1 and 2, which have the topic `t` and are still down.
/// Broker 1 alone has the record `late`.
fn rebuilt_without_the_replicas() -> Cluster {
    let mut cluster = Cluster::start(Shape { shards: 2, ..Shape::plain(DurabilityMode::Fsync) });
    let early = [3, cluster.add_broker(), cluster.add_broker()];
    administer(&cluster, "topics --create --topic others --replica-assignment 3,4,5");
    administer(
        &cluster,
        "topics --create --topic t --replica-assignment 1:2 --config min.insync.replicas=1",
    );
    append(&cluster, "t", "early");
    early.into_iter().for_each(|id| cluster.stop_broker(id));
    administer(&cluster, "topics --create --topic later --replica-assignment 2");
    append(&cluster, "later", "late");
    cluster.stop_broker(2);
    append(&cluster, "t", "late");
    cluster.stop_broker(1);
    cluster.kill_controllers();
    early.into_iter().for_each(|id| cluster.restart_broker(id));
    assert_eq!(rebuild_from(&mut cluster, 5), None);
    cluster
}

#[test]
fn replicas_that_all_missed_a_rebuild_keep_their_logs_until_the_longest_leads() {
    let mut cluster = rebuilt_without_the_replicas();
    let [first, second] = [1, 2].map(|id| cluster.data_dir(id).join("t-0/superseded"));
    cluster.restart_broker(2);
    wait("the mark", || second.exists());
    assert!(cluster.partitions(2, "t")[0]["leader"].is_null());
    cluster.stop_broker(2);
    (1..=2).for_each(|id| cluster.restart_broker(id));
    wait("the ISR", || cluster.partitions(2, "t")[0]["isr"].as_array().unwrap().len() == 2);
    assert_serves(&cluster, "t", &["early", "late"]);
    assert!(!first.exists() && !second.exists());
    assert!(cluster.said_by_broker(2).contains("t-0: moved to"));
}

#[test]
fn a_log_from_stray_is_served_again_once_it_is_the_only_one_of_its_partition() {
    let mut cluster = rebuilt_without_the_replicas();
    // The operator does not wait for broker 1, which then yields the longer log.
    cluster.restart_broker(2);
    let elect = "elect-leaders --election-type longest-log-proactive --topic t --partition 0";
    administer(&cluster, elect);
    assert_serves(&cluster, "t", &["early"]);
    cluster.restart_broker(1);
    wait("the ISR", || cluster.partitions(2, "t")[0]["isr"].as_array().unwrap().len() == 2);
    for id in 1..=2 {
        cluster.stop_broker(id);
        fs::remove_dir_all(cluster.data_dir(id).join("t-0")).unwrap();
    }
    let stray = fs::read_dir(cluster.data_dir(1).join("stray")).unwrap().next().unwrap().unwrap();
    fs::rename(stray.path(), cluster.data_dir(1).join("t-0")).unwrap();
    (1..=2).for_each(|id| cluster.restart_broker(id));
    assert_serves(&cluster, "t", &["early", "late"]);
}

#[test]
fn a_late_replica_does_not_yield_to_one_with_an_empty_disk() {
    let mut cluster = rebuilt_without_the_replicas();
    fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    (1..=2).for_each(|id| cluster.restart_broker(id));
    assert_serves(&cluster, "t", &["early", "late"]);
}

#[test]
fn a_flipped_bit_in_a_leader_epoch_is_one_damaged_log_and_no_restore() {
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::Fsync));
    // The topic, the damaged batch, and the damaged byte of its header.
    let flips = [("first", 0, 14), ("middle", 1, 15), ("last", 2, 12)];
    for (topic, ..) in flips {
        let replicas = "--replica-assignment 1:2 --config min.insync.replicas=2";
        administer(&cluster, &format!("topics --create --topic {topic} {replicas}"));
        ["a", "b", "c"].iter().for_each(|value| append(&cluster, topic, value));
    }
    (1..=2).for_each(|id| cluster.kill_broker(id));
    for (topic, batch, byte) in flips {
        let log = cluster.data_dir(2).join(format!("{topic}-0"));
        let before = StoredBatches::open(&log).unwrap().take(batch);
        let position: usize = before.map(|batch| batch.unwrap().bytes.len()).sum();
        let segment = log.join("00000000000000000000.log");
        let mut bytes = fs::read(&segment).unwrap();
        bytes[position + byte] ^= 1;
        fs::write(segment, bytes).unwrap();
    }
    (1..=2).for_each(|id| cluster.restart_broker(id));
    flips.iter().for_each(|(topic, ..)| assert_serves(&cluster, topic, &["a", "b", "c"]));
}
