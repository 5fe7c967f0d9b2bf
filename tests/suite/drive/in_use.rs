//! `drive` reads a cluster before it loads it, and leaves it unharmed.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use ackmark::internals::types::DurabilityMode;
use serde_json::Value;

use super::foreign::{Foreign, Proxy};
use crate::cluster::{Cluster, Shape, wait};

/// The exit status, and all output with single blanks between its words.
pub(super) fn drive(folder: &Path, bootstrap: SocketAddr, words: &str) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(["drive", "--bootstrap", &bootstrap.to_string()])
        .args(words.split(' '))
        .current_dir(folder)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[track_caller]
pub(super) fn assert_ends((status, said): (i32, String), statuses: &[i32], phrases: &[&str]) {
    let says_all = phrases.iter().all(|phrase| said.contains(phrase));
    assert!(
        statuses.contains(&status) && says_all,
        "{status}, not {statuses:?} {phrases:?}: {said}"
    );
}

#[test]
fn a_dry_run_and_a_load_that_does_not_fit_create_nothing() {
    let foreign = Foreign::start(Proxy::with_volume(60_000_000));
    let folder = tempfile::tempdir().unwrap();
    let drive = |words| drive(folder.path(), foreign.bootstrap, words);
    let found = [
        "round trip",
        "replication factor 3, min ISR 2",
        "Partition 2: brokers 3, 1, 2",
        "60.0 MB free",
    ];
    assert_ends(drive("--need 20/s --dry-run"), &[0], &found);
    assert_ends(
        drive("--need 20/s --replication-factor 4 --dry-run"),
        &[0],
        &["needs 4 live brokers"],
    );
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

    // One copy would fit, but the three brokers share the volume.
    let workload = "name = 't'\nload = { warmup = 0, duration = '5s', repeats = 3 }\nmatrix = { rate = 1000, record_bytes = 1000, acks = 1 }";
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    for words in ["--need 300/s", "--need 300/s --dry-run", "t.toml"] {
        assert_ends(drive(words), &[2], &["brokers 1, 2, 3 seem to share", "so it needs"]);
    }
    assert!(foreign.topics(0).is_empty());
    assert_eq!(foreign.proxy.produced.load(Relaxed), 0);
}

#[test]
fn a_run_stops_before_the_volume_is_full_whoever_fills_it() {
    let foreign = Foreign::start(Proxy::with_volume(60_000_000));
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let drive = |words| drive(folder.path(), bootstrap, words);
    let stopped = ["stopped to keep half of", "deleted 1 topic"];
    thread::scope(|scope| {
        let run = scope.spawn(|| drive("--need 20/s --budget 3m"));
        wait("the load", || proxy.produced.load(Relaxed) > 60);
        proxy.used_bytes.store(40_000_000, Relaxed);
        assert_ends(run.join().unwrap(), &[5], &stopped);
    });

    proxy.used_bytes.store(0, Relaxed);
    let workload = "name = 't'\nload = { mode = 'max', duration = '3m', batch_bytes = '256KiB', in_flight_max = 5 }";
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    assert_ends(drive("t.toml"), &[3], &stopped);
    let used = proxy.used_bytes.load(Relaxed);
    assert!((10_000_000..50_000_000).contains(&used), "{used}");
}

#[test]
fn an_old_cluster_that_hides_its_space_is_loaded_only_within_max_write() {
    let foreign = Foreign::start(Proxy::default());
    let folder = tempfile::tempdir().unwrap();
    let drive = |words| drive(folder.path(), foreign.bootstrap, words);
    let workload = "name = 't'\nload = { mode = 'max', duration = '3m', batch_bytes = '64KiB', in_flight_max = 5 }";
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    for words in ["--need 10/s", "--need 10/s --dry-run", "--need max --up-to 1MB/s", "t.toml"] {
        assert_ends(drive(words), &[2], &["brokers 1, 2, 3 is unknown", "add --max-write"]);
    }
    assert_eq!(foreign.proxy.produced.load(Relaxed), 0);
    let stopped = ["20.0 MB that --max-write allows", "deleted 1 topic"];
    assert_ends(drive("t.toml --max-write 20MB"), &[3], &stopped);
    let used = foreign.proxy.used_bytes.load(Relaxed);
    assert!(used < 24_000_000 && foreign.topics(0).is_empty(), "{used}");

    let said = [
        "free space of brokers 1, 2, 3 is unknown",
        "led no partition",
        "could not see the free space",
    ];
    assert_ends(
        drive("--need 10/s --budget 16s --partitions 2 --keep-topics --max-write 1GB"),
        &[0, 1, 5],
        &said,
    );
    let kept = format!("left by another run: {}", foreign.topics(1)[0]);
    assert_ends(drive("--need 10/s --dry-run --max-write 1GB"), &[0], &[&kept]);
}

#[test]
fn a_broker_that_stops_is_named_and_the_rest_get_no_weaker_topic() {
    let mut cluster =
        Cluster::start(Shape { metrics: true, ..Shape::steady(DurabilityMode::PageCache) });
    let (folder, bootstrap) = (tempfile::tempdir().unwrap(), cluster.address(1));
    let drive = |words| drive(folder.path(), bootstrap, words);
    let advice = |out: &str| {
        let mut stored = fs::read_dir(folder.path().join(out).join("survey")).unwrap();
        let record = fs::read(stored.next().unwrap().unwrap().path().join("survey.json")).unwrap();
        serde_json::from_slice::<Value>(&record).unwrap()["summary"]["verdict"]["modes"][0]["advice"].to_string()
    };
    thread::scope(|scope| {
        let run = scope.spawn(|| drive("--need 100/s --budget 20s --out during"));
        wait("the load", || {
            cluster.broker_metrics(2).value("ackmark_broker_log_records_total") > 200.0
        });
        cluster.stop_broker(3);
        assert_ends(run.join().unwrap(), &[1, 5], &["broker 3 stopped or died"]);
    });
    assert_ends(drive("--need 100/s --out after"), &[5], &["degraded: broker 3"]);
    assert!(advice("after").contains("broker 3"), "{}", advice("after"));
}

#[test]
fn a_search_rises_from_below_to_its_bound_and_leaves_no_topic() {
    let foreign = Foreign::start(Proxy::with_volume(60_000_000));
    let folder = tempfile::tempdir().unwrap();
    let drive = |words| drive(folder.path(), foreign.bootstrap, words);
    assert_ends(drive("--need max"), &[2], &["needs --up-to"]);
    let dry_run = "--need max --up-to 1GB/s --dry-run";
    assert_ends(drive(dry_run), &[0], &["30.0 MB over all replicas (half of the free"]);
    let order = ["left] 0.0102 MB/s", "left] 0.02 MB/s", "holds at least 0.02 MB/s", "by --up-to"];
    assert_ends(drive("--need max --up-to 20KB/s --budget 70s"), &[0], &order);
    let (status, said) = drive(dry_run);
    assert!(!said.contains("Topics left"), "{said}");
    assert_ends((status, said), &[0], &["up to 10m"]);
}

#[test]
fn a_load_keeps_within_a_connection_limit_and_stops_once_new_clients_are_shut_out() {
    let foreign = Foreign::start(Proxy::with_connections_max(24));
    let folder = tempfile::tempdir().unwrap();
    let proxy = &foreign.proxy;
    let bootstrap = foreign.bootstrap;
    let drive = |words| drive(folder.path(), bootstrap, words);
    assert_ends(
        drive("--need 20/s --producers 30 --max-write 1GB"),
        &[5],
        &["Broker 1 answered only", "use --producers"],
    );
    assert_eq!(proxy.produced.load(Relaxed), 0);
    thread::scope(|scope| {
        let run =
            scope.spawn(|| drive("--need 20/s --budget 3m --driver-threads 1 --max-write 1GB"));
        wait("the load", || proxy.produced.load(Relaxed) > 80);
        proxy.connections.fetch_add(24, Relaxed);
        assert_ends(
            run.join().unwrap(),
            &[5],
            &["broker 1 answered no new connection", "deleted 1 topic"],
        );
    });
}

#[test]
fn a_workload_keeps_within_a_connection_limit_and_stops_once_new_clients_are_shut_out() {
    let foreign = Foreign::start(Proxy::with_connections_max(24));
    let (folder, proxy, bootstrap) =
        (tempfile::tempdir().unwrap(), &foreign.proxy, foreign.bootstrap);
    let workload =
        "name = 't'\nload = { warmup = 0, duration = '1m', repeats = 3 }\nmatrix.rate = 20";
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    let drive =
        |flags: &str| drive(folder.path(), bootstrap, &format!("t.toml --max-write 1GB{flags}"));
    assert_ends(drive(" --set connections=20"), &[2], &["broker 1 answered only", "--not-in-use"]);
    assert_eq!(proxy.produced.load(Relaxed), 0);
    thread::scope(|scope| {
        let run = scope.spawn(|| drive(""));
        wait("the load", || proxy.produced.load(Relaxed) > 40);
        proxy.connections.fetch_add(24, Relaxed);
        let said =
            ["protect other clients", "broker 1 answered no new connection", "deleted 1 topic"];
        assert_ends(run.join().unwrap(), &[3], &said);
    });
}

#[test]
fn a_search_that_cannot_delete_puts_all_its_loads_on_one_topic() {
    let foreign = Foreign::start(Proxy::without_deletion());
    let folder = tempfile::tempdir().unwrap();
    let ended = drive(
        folder.path(),
        foreign.bootstrap,
        "--need max --up-to 20KB/s --budget 70s --max-write 1GB",
    );
    let left = format!("topic {} was not deleted", foreign.topics(1)[0]);
    assert_ends(ended, &[0], &["left] 0.0102 MB/s", "holds at least 0.02 MB/s", &left]);
}

#[test]
fn an_address_that_leads_to_another_broker_or_cluster_is_named_in_a_dry_run() {
    let foreign = Foreign::start(Proxy::default());
    let folder = tempfile::tempdir().unwrap();
    let dry_run = || drive(folder.path(), foreign.bootstrap, "--need 20/s --dry-run");
    foreign.proxy.advertises_one_port.store(true, Relaxed);
    assert_ends(dry_run(), &[3], &["connect to broker 2", "it leads to broker 1"]);
    foreign.proxy.advertises_one_port.store(false, Relaxed);
    foreign.proxy.has_stranger.store(true, Relaxed);
    assert_ends(dry_run(), &[3], &["connect to broker 2", "it leads to another cluster"]);
}
