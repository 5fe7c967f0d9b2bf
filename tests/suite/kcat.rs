//! A client we did not write, against a real cluster.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use ackmark::internals::types::{Acks, DurabilityMode};

use crate::client::command;
use crate::cluster::{Cluster, Shape, small_cell, wait};

/// Says loudly that nothing was tested where kcat is missing (`.ci/run` installs it).
pub fn kcat_is_there() -> bool {
    let there = Command::new("kcat").arg("-V").output().is_ok();
    if !there {
        eprintln!("SKIPPED: kcat is not installed; clients other than our own were not tested");
    }
    there
}

pub fn kcat(cluster: &Cluster, args: &[&str], input: &[u8]) -> Output {
    kcat_at(cluster, 2, args, input)
}

fn kcat_at(cluster: &Cluster, bootstrap: i32, args: &[&str], input: &[u8]) -> Output {
    let mut child = Command::new("kcat")
        .args(["-b", &cluster.address(bootstrap).to_string()])
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output
}

/// What a member of the group `g` reads until it has read everything.
fn kcat_group(cluster: &Cluster, bootstrap: i32) -> String {
    let group =
        ["-G", "g", "-e", "-q", "-X", "auto.offset.reset=earliest", "-X", "log_level=0", "grouped"];
    let output = kcat_at(cluster, bootstrap, &group, b"");
    String::from_utf8(output.stdout).unwrap()
}

/// Each run of kcat is a member that comes, reads, commits and goes. What one has read the next does
/// not, though the broker that coordinated the group is dead.
#[test]
fn a_group_of_kcat_goes_on_where_it_was_after_its_coordinator_was_killed() {
    if !kcat_is_there() {
        return;
    }
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let create = ["topics", "--create", "--topic", "grouped", "--replica-assignment", "1:2:3"];
    command(cluster.address(1), &create);
    let lines = |from: usize| -> String { (from..from + 100).map(|i| format!("{i}\n")).collect() };
    let produce = ["-P", "-t", "grouped", "-X", "acks=all"];
    kcat_at(&cluster, 1, &produce, lines(0).as_bytes());
    assert_eq!(kcat_group(&cluster, 1), lines(0));
    assert_eq!(kcat_group(&cluster, 1), "", "what was committed is read again");

    let leader = |cluster: &Cluster, topic: &str, id: i32| {
        cluster.partitions(id, topic)[0]["leader"].as_i64().unwrap_or(-1) as i32
    };
    let coordinator = leader(&cluster, "__consumer_offsets", 2);
    let alive = 1 + coordinator % 3;
    cluster.kill_broker(coordinator);
    wait("another coordinator and leader", || {
        let led = ["__consumer_offsets", "grouped"].map(|topic| leader(&cluster, topic, alive));
        led.iter().all(|&leader| leader > 0 && leader != coordinator)
    });
    kcat_at(&cluster, alive, &produce, lines(100).as_bytes());
    assert_eq!(kcat_group(&cluster, alive), lines(100));
}

#[test]
fn kcat_lists_produces_and_consumes() {
    if !kcat_is_there() {
        return;
    }
    let cluster = Cluster::start(Shape::plain(DurabilityMode::Fsync));
    cluster.run(&small_cell("kcat", Acks::All));

    let listed = kcat(&cluster, &["-L", "-J"], b"");
    let listed: serde_json::Value = serde_json::from_slice(&listed.stdout).unwrap();
    assert_eq!(listed["brokers"].as_array().unwrap().len(), 3, "{listed}");
    let topic = &listed["topics"][0];
    assert_eq!(topic["topic"], "kcat");
    assert_eq!(topic["partitions"][0]["isrs"].as_array().unwrap().len(), 3, "{listed}");

    let lines: String = (0..1000).map(|i| format!("line {i}\n")).collect();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        kcat(&cluster, &["-P", "-t", "kcat", "-z", codec, "-X", "acks=all"], lines.as_bytes());
    }
    kcat(&cluster, &["-P", "-t", "kcat", "-X", "enable.idempotence=true"], lines.as_bytes());
    let consumed = kcat(&cluster, &["-C", "-t", "kcat", "-p", "0", "-o", "-6000", "-e", "-q"], b"");
    let consumed = String::from_utf8(consumed.stdout).unwrap();
    assert_eq!(consumed, lines.repeat(6));
}
