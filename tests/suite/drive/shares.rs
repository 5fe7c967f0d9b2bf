//! `drive --share`, and `report` on the shares' folders.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, SystemTime};

use ackmark::internals::results::time::rfc3339;
use ackmark::internals::types::DurabilityMode;
use rustix::process::{Pid, Signal, kill_process};

use super::foreign::{Foreign, Proxy};
use super::in_use::{assert_ends, drive};
use crate::client::{ackmark, command, try_command_json};
use crate::cluster::{Cluster, Shape, wait};
use crate::schemas::valid_survey;

const FAR_AHEAD: &str = "--start-at=2999-01-01T00:00:00Z";

/// Creates the topic `t`, of which broker N leads partition N-1.
fn create_topic(bootstrap: SocketAddr) {
    command(bootstrap, &["topics", "--create", "--topic=t", "--replica-assignment=1:2,2:3,3:1"]);
    await_lone_topic(bootstrap);
}

fn await_lone_topic(bootstrap: SocketAddr) {
    wait("no topic but t", || {
        try_command_json(bootstrap, &["topics", "--describe"])
            .is_some_and(|all| all["topics"][0]["name"] == "t" && all["topics"][1].is_null())
    });
}

fn surveys(out: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(out.join("survey")).unwrap();
    let mut folders: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    folders.sort();
    folders
}

fn report(folders: &[PathBuf]) -> (i32, String) {
    let paths = folders.iter().map(|folder| folder.to_str().unwrap());
    let output = ackmark(&["report"].into_iter().chain(paths).collect::<Vec<_>>());
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn leaders(folder: &Path) -> Vec<u64> {
    let survey = valid_survey(folder);
    let view = &survey["summary"]["verdict"]["modes"][0]["run"]["client_view"];
    view["leaders"].as_array().unwrap().iter().map(|it| it["broker"].as_u64().unwrap()).collect()
}

fn read_partitions(folder: &Path) -> Vec<u64> {
    let survey = valid_survey(folder);
    let entries = survey["cluster"]["ledger"]["consumed"].as_array().unwrap();
    entries.iter().map(|entry| entry["partition"].as_u64().unwrap()).collect()
}

#[test]
fn shares_load_all_partitions_of_their_topics_and_are_judged_together() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let bootstrap = cluster.address(1);
    create_topic(bootstrap);
    let start = rfc3339(SystemTime::now() + Duration::from_secs(8));
    let loads = [
        "--out own",
        "--out sticky --topic t --set subscriptions=2",
        "--out keyed --topic t --set partitioner=key-random",
    ];
    thread::scope(|scope| {
        for (load, index) in loads.into_iter().flat_map(|load| [(load, 0), (load, 1)]) {
            let words = format!(
                "--need 61/s --producers 3 --batch-size 8KiB --budget 16s {load} --share {index}/2 --start-at {start}"
            );
            scope.spawn(move || {
                let ended = drive(path, bootstrap, &words);
                assert!(!ended.1.contains("left by another run"), "{}", ended.1);
                assert_ends(ended, &[0], &[&format!("as share {index} of 2")]);
            });
        }
    });
    await_lone_topic(bootstrap);
    for out in ["sticky", "keyed"] {
        let shares = surveys(&path.join(out));
        assert_eq!([leaders(&shares[0]), leaders(&shares[1])], [[1, 2, 3]; 2]);
        assert_eq!(
            [read_partitions(&shares[0]), read_partitions(&shares[1])],
            [vec![0, 2], vec![1]]
        );
        assert_ends(report(&shares), &[0], &["from 2 shares", "3 partitions", "3 producers"]);
    }
    let own = surveys(&path.join("own"));
    assert_ends(report(&own), &[0], &["HOLDS: 0.062 MB/s", "6 partitions"]);
    assert!(valid_survey(&own[0])["cluster"]["start_offset_ms"].is_array());
    assert_ends(report(&own[..1]), &[5], &["Share 1 of 2 is missing"]);
    assert_ends(report(&[path.join("killed"), own[1].clone()]), &[5], &["Share 0 of 2 is missing"]);
}

#[test]
fn a_share_that_is_refused_late_or_terminated_sends_nothing() {
    let foreign = Foreign::start(Proxy::with_volume(60_000_000));
    create_topic(foreign.bootstrap);
    let folder = tempfile::tempdir().unwrap();
    let drive = |words: &str| drive(folder.path(), foreign.bootstrap, words);
    for (flags, words) in [
        ("--need 40/s", "--share <I/N>"),
        ("--need max --up-to 1MB/s --share 0/2", "a capacity search runs on one machine"),
        ("--need 40/s --producers 2 --share 0/3", "--producers 2: must be at least 3"),
        ("--need 40/s --set key_count=2 --share 0/3", "key_count=2: must be at least 3"),
        ("--need 10/s --share 0/11", "must be at least 11/s"),
        ("--need 40/s --topic t --share 0/4", "one for each of the 4 shares"),
        ("--need 400/s --share 0/4", "half of the free space"),
    ] {
        assert_ends(drive(&format!("{flags} {FAR_AHEAD}")), &[2], &[words]);
    }
    assert_ends(drive("--need 100/s --dry-run"), &[0], &["60.0 MB free"]);

    let late = ["INCONCLUSIVE", "not ready by 2020-01-01T00:00:00Z"];
    assert_ends(drive("--need 40/s --share 0/1 --start-at 2020-01-01T00:00:00Z"), &[5], &late);
    assert_ends(report(&surveys(&folder.path().join("results"))), &[5], &late);

    let mut waiting = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(["drive", "--need=40/s", "--share=1/2", FAR_AHEAD])
        .arg(format!("--bootstrap={}", foreign.bootstrap))
        .current_dir(folder.path())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(waiting.stderr.take().unwrap()).lines();
    let first = said.next().unwrap().unwrap();
    kill_process(Pid::from_child(&waiting), Signal::TERM).unwrap();
    assert_eq!(waiting.wait().unwrap().code(), Some(130), "{first}");
    assert_eq!(foreign.proxy.produced.load(Relaxed), 0);
    assert_eq!(foreign.topics(1), ["t"]);
}

#[test]
fn shares_that_write_more_than_the_retention_holds_get_their_verdict() {
    // The proxy serves a connection's requests one at a time. Behind it, a follower's fetch for one
    // partition would wait for its parked fetch for the other, so this test connects directly.
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let (folder, bootstrap) = (tempfile::tempdir().unwrap(), cluster.address(1));
    let topic = ["--topic=t", "--replica-assignment=1:2,1:2", "--config=retention.bytes=210000"];
    command(bootstrap, &[&["topics", "--create"], &topic[..]].concat());
    await_lone_topic(bootstrap);
    let heavier = "--need 42/s --topic t --dry-run --share 0/2 --start-at 2999-01-01T00:00:00Z";
    assert_ends(drive(folder.path(), bootstrap, heavier), &[2], &["holds less than 10 s"]);
    let start = rfc3339(SystemTime::now() + Duration::from_secs(8));
    thread::scope(|scope| {
        for index in 0..2 {
            let path = folder.path();
            let words = format!(
                "--need 40/s --topic t --budget 20s --set subscriptions=2 --share {index}/2 --start-at {start}"
            );
            scope.spawn(move || assert_ends(drive(path, bootstrap, &words), &[0], &["HOLDS"]));
        }
    });
}
