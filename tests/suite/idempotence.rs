//! SIGKILL to the leader in the middle of an idempotent producer's work: every record is there
//! once, in order. With our own producer, and with one that we did not write.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use ackmark::internals::driver::spec::{CellSpec, Retry};
use ackmark::internals::types::{Acks, DurabilityMode};

use crate::cluster::{Cluster, Shape, small_cell, wait};
use crate::kcat::{kcat, kcat_is_there};

/// Kills the topic's leader, waits for another one, and starts the killed one again.
pub fn replace_leader(cluster: &mut Cluster, topic: &str) {
    let leader = |cluster: &Cluster, asked: i32| {
        let partitions = cluster.partitions(asked, topic);
        partitions[0]["leader"].as_i64().and_then(|leader| i32::try_from(leader).ok())
    };
    let killed = leader(cluster, 1).expect("a leader");
    let other = killed % 3 + 1;
    cluster.kill_broker(killed);
    wait("another leader", || leader(cluster, other).is_some_and(|leader| leader != killed));
    cluster.restart_broker(killed);
    wait("a full ISR", || {
        cluster.partitions(other, topic)[0]["isr"].as_array().is_some_and(|isr| isr.len() == 3)
    });
}

#[test]
fn our_idempotent_producer_loses_and_doubles_nothing() {
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let spec = CellSpec {
        duration: Duration::from_secs(12),
        retry: Retry::UntilAcknowledged,
        idempotent: true,
        request_timeout: Duration::from_secs(3),
        ..small_cell("own", Acks::All)
    };
    let bootstrap = cluster.address(1);
    let outcome = std::thread::scope(|scope| {
        let load = scope.spawn(|| crate::cluster::run_at(bootstrap, &spec));
        wait("the topic", || !cluster.ask(2, &["topics", "--describe"])["topics"][0].is_null());
        for _ in 0..2 {
            std::thread::sleep(Duration::from_secs(1));
            replace_leader(&mut cluster, "own");
        }
        load.join().expect("the load ends")
    });
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    cluster.assert_nothing_lost(1, &spec, &outcome);
}

#[test]
fn librdkafka_with_idempotence_loses_and_doubles_nothing() {
    const LINES: usize = 6_000;
    const CHUNKS: usize = 60;
    if !kcat_is_there() {
        return;
    }
    let mut cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    cluster.run(&small_cell("other", Acks::All));
    let lines: Vec<String> = (0..LINES).map(|number| format!("line {number}\n")).collect();
    let bootstrap: Vec<String> = (1..=3).map(|id| cluster.address(id).to_string()).collect();
    let mut producer = Command::new("kcat")
        .args(["-P", "-t", "other", "-p", "0", "-b", &bootstrap.join(",")])
        .args(["-X", "enable.idempotence=true", "-X", "linger.ms=1"])
        .args(["-X", "batch.num.messages=20"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = producer.stdin.take().unwrap();
    let chunks: Vec<String> = lines.chunks(LINES / CHUNKS).map(<[String]>::concat).collect();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for chunk in &chunks {
                stdin.write_all(chunk.as_bytes()).unwrap();
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        for _ in 0..2 {
            std::thread::sleep(Duration::from_millis(500));
            replace_leader(&mut cluster, "other");
        }
    });
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let from = format!("-{LINES}");
    let consumed = kcat(&cluster, &["-C", "-t", "other", "-p", "0", "-o", &from, "-e", "-q"], b"");
    let consumed = String::from_utf8(consumed.stdout).unwrap();
    assert!(consumed == lines.concat(), "{} lines, {LINES} sent", consumed.lines().count());
}
