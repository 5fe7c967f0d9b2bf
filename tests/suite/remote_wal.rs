//! Replication through an object store: followers end up with the leader's bytes.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ackmark::internals::client::access::Access;
use ackmark::internals::client::traffic::traffic;
use ackmark::internals::driver::controls::Controls;
use ackmark::internals::driver::run::run_cell;
use ackmark::internals::driver::spec::{CellSpec, Retry};
use ackmark::internals::protocol::remote_wal::event::METADATA_TOPIC;
use ackmark::internals::types::{Acks, DurabilityMode, Purpose, Replication};
use ackmark::internals::wire::{Request, Response};
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::protocol::StrBytes;

use crate::client::{ask, command, produce, try_command_json, wait_for};
use crate::cluster::{Cluster, Shape, run_at, small_cell, wait, zone};
use crate::idempotence::replace_leader;
use crate::runs::Run;

const TOPIC: &str = "stored";

fn start(replication: Replication) -> Cluster {
    start_as(Shape::plain(DurabilityMode::PageCache), replication)
}

fn start_steady(replication: Replication) -> Cluster {
    start_as(Shape::steady(DurabilityMode::PageCache), replication)
}

fn start_as(shape: Shape, replication: Replication) -> Cluster {
    Cluster::start(Shape { metrics: true, replication, fault_control: true, ..shape })
}

/// The segments of a broker's replica, end to end.
fn log(cluster: &Cluster, broker: i32) -> Vec<u8> {
    let replica = cluster.data_dir(broker).join(format!("{TOPIC}-0"));
    let entries = fs::read_dir(replica).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<PathBuf> =
        entries.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
    segments.sort();
    segments.iter().flat_map(|segment| fs::read(segment).unwrap()).collect()
}

/// What every broker has, down to the byte. Stops them.
fn common_log(cluster: &mut Cluster) -> Vec<u8> {
    (1..=3).for_each(|id| cluster.stop_broker(id));
    let [first, second, third] = [1, 2, 3].map(|id| log(cluster, id));
    assert!(first == second && first == third, "the replicas differ");
    first
}

/// The files in all buckets.
fn objects(cluster: &Cluster) -> Vec<PathBuf> {
    let mut folders = vec![cluster.buckets()];
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        // A folder may go while it is read.
        for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if path.is_dir() { folders.push(path) } else { files.push(path) }
        }
    }
    files
}

fn wait_until_all_are_deleted(cluster: &Cluster) {
    wait("every object to go", || objects(cluster).is_empty());
}

#[test]
fn followers_read_objects_and_hold_the_leader_s_bytes() {
    let shape = Shape { waits_for_store: true, ..Shape::steady(DurabilityMode::PageCache) };
    let mut cluster = start_as(shape, Replication::RemoteWal);
    let spec = small_cell(TOPIC, Acks::All);
    let outcome = cluster.run(&spec);
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    cluster.assert_nothing_lost(1, &spec, &outcome);

    let leader = cluster.partitions(1, TOPIC)[0]["leader"].as_i64().unwrap() as i32;
    let sent_bytes = outcome.counts.batch_bytes_sent as f64;
    let bytes = |broker: i32, purpose: &str, direction: &str, peer: i32| {
        cluster.broker_metrics(broker).value(&format!(
            "ackmark_broker_network_bytes_total{{purpose=\"{purpose}\",direction=\"{direction}\",\
             zone=\"{}\",peer_zone=\"{}\"}}",
            zone(broker),
            zone(peer)
        ))
    };
    assert!(bytes(leader, "put", "sent", leader) > sent_bytes);
    for follower in (1..=3).filter(|id| *id != leader) {
        let read = bytes(follower, "get", "received", leader);
        assert!(read >= sent_bytes, "{follower} read {read} of {sent_bytes} bytes from the store");
        let direct = bytes(leader, "replication", "sent", follower);
        assert!(direct < sent_bytes, "{direct} of {sent_bytes} bytes went to {follower} directly");
    }
    wait_until_all_are_deleted(&cluster);

    let log = common_log(&mut cluster);
    assert!(log.len() as f64 > sent_bytes, "{} bytes", log.len());
}

#[test]
fn no_record_is_lost_or_doubled_when_leaders_die() {
    let mut cluster = start(Replication::RemoteWalTopic);
    let spec = CellSpec {
        duration: Duration::from_secs(8),
        retry: Retry::UntilAcknowledged,
        idempotent: true,
        request_timeout: Duration::from_secs(3),
        ..small_cell(TOPIC, Acks::All)
    };
    let bootstrap = cluster.address(1);
    let outcome = std::thread::scope(|scope| {
        let load = scope.spawn(|| run_at(bootstrap, &spec));
        wait("the topic", || !cluster.ask(2, &["topics", "--describe"])["topics"][0].is_null());
        std::thread::sleep(Duration::from_secs(1));
        let object = wait_for("an object", || objects(&cluster).pop());
        // As a PUT leaves it that ends with its broker: not in the bucket's list.
        let half = format!("{}#1", object.display());
        fs::write(half, "half").unwrap();
        replace_leader(&mut cluster, TOPIC);
        load.join().expect("the load ends")
    });
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    cluster.assert_nothing_lost(1, &spec, &outcome);
    wait_until_all_are_deleted(&cluster);
}

#[test]
fn a_new_leader_stores_again_what_a_follower_lacks_if_the_topic_wants_it() {
    for (republish, is_stored) in [("minimal", true), ("none", false)] {
        let mut cluster = start(Replication::RemoteWal);
        let mut spec = small_cell(TOPIC, Acks::All);
        spec.topic_configs.push(("ackmark.remote.wal.republish".into(), republish.into()));
        cluster.run(&spec);
        let leader = cluster.partitions(1, TOPIC)[0]["leader"].as_i64().unwrap() as i32;
        let (behind, next) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.stop_broker(behind);
        fs::remove_dir_all(cluster.data_dir(behind).join(format!("{TOPIC}-0"))).unwrap();
        cluster.kill_broker(leader);
        wait("another leader", || cluster.partitions(next, TOPIC)[0]["leader"] == next);
        cluster.restart_broker(behind);
        wait("the follower to be level", || {
            let isr = cluster.partitions(next, TOPIC)[0]["isr"].clone();
            isr.as_array().is_some_and(|isr| isr.len() == 2)
        });
        // It led nothing that was appended to.
        let flow = format!(
            "ackmark_broker_network_bytes_total{{purpose=\"put\",direction=\"sent\",\
             zone=\"{0}\",peer_zone=\"{0}\"}}",
            zone(next)
        );
        assert_eq!(cluster.broker_metrics(next).has(&flow), is_stored, "{republish}");
    }
}

/// Bytes that a broker stored in a bucket, or read of it.
fn moved_bytes(cluster: &Cluster, broker: i32, purpose: &str, bucket: &str) -> f64 {
    let direction = if purpose == "put" { "sent" } else { "received" };
    let flow = format!(
        "ackmark_broker_network_bytes_total{{purpose=\"{purpose}\",direction=\"{direction}\",\
         zone=\"{}\",peer_zone=\"{bucket}\"}}",
        zone(broker)
    );
    let metrics = cluster.broker_metrics(broker);
    if metrics.has(&flow) { metrics.value(&flow) } else { 0.0 }
}

/// A follower lacks a record when the leader and its zone's bucket are lost. The next leader stores
/// again what its strategy says, and a follower that starts empty finds it in the store.
#[test]
fn after_the_loss_of_a_bucket_the_log_is_stored_again_but_for_what_the_slow_tier_has() {
    for republish in ["comprehensive", "optimized"] {
        let mut cluster = start(Replication::RemoteWalTopic);
        let duration = Duration::from_secs(2);
        // Several segments.
        let mut spec = CellSpec { record_bytes: 8_192, duration, ..small_cell(TOPIC, Acks::All) };
        spec.topic_configs.push(("ackmark.remote.wal.republish".into(), republish.into()));
        let outcome = cluster.run(&spec);
        let all_bytes = outcome.counts.batch_bytes_sent as f64;
        let leader = cluster.partitions(1, TOPIC)[0]["leader"].as_i64().unwrap() as i32;
        let (behind, next) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let tier_bytes = || moved_bytes(&cluster, leader, "put", "tier");
        match republish {
            "optimized" => wait("the slow tier", || tier_bytes() > 0.6 * all_bytes),
            _ => assert!(tier_bytes() == 0.0),
        }
        cluster.stop_broker(behind);
        let at = cluster.address(leader);
        wait_for("a record that it lacks", || produce(at, TOPIC, Acks::All, "late").ok());
        cluster.order_broker(next, &format!("bucket down {}", zone(leader)));
        cluster.kill_broker(leader);
        wait("another leader", || cluster.partitions(next, TOPIC)[0]["leader"] == next);
        let wait_for_isr = |cluster: &Cluster, size: usize| {
            wait("the ISR", || {
                let isr = cluster.partitions(next, TOPIC)[0]["isr"].clone();
                isr.as_array().is_some_and(|isr| isr.len() == size)
            });
        };
        // Two brokers can tell each other of objects, one cannot.
        cluster.restart_broker(behind);
        wait_for_isr(&cluster, 2);
        let again = |cluster: &Cluster| moved_bytes(cluster, next, "put", &zone(next));
        match republish {
            "optimized" => wait("the rest", || again(&cluster) > 0.0),
            _ => wait("all of it", || again(&cluster) >= all_bytes),
        }
        let counted = |name: &str| {
            cluster.broker_metrics(next).value(&format!("ackmark_broker_log_{name}_total"))
        };
        wait("the counters", || {
            let least = if republish == "optimized" { 1.0 } else { all_bytes };
            counted("republished_bytes") >= least && counted("republish_seconds") > 0.0
        });

        // A broker that is alone has nobody to tell of its objects, and sends what it has for a while.
        cluster.restart_broker(leader);
        wait_for_isr(&cluster, 3);
        cluster.stop_broker(behind);
        wait_for_isr(&cluster, 2);
        fs::remove_dir_all(cluster.data_dir(behind).join(format!("{TOPIC}-0"))).unwrap();
        cluster.restart_broker(behind);
        wait_for_isr(&cluster, 3);
        let bucket = if republish == "optimized" { "tier".to_owned() } else { zone(next) };
        assert!(moved_bytes(&cluster, behind, "get", &bucket) > 0.0, "{republish}");
        if republish == "optimized" {
            assert!(again(&cluster) < 0.8 * all_bytes, "{} of {all_bytes}", again(&cluster));
        }
        let logs = [behind, next].map(|id| {
            cluster.stop_broker(id);
            log(&cluster, id)
        });
        assert!(logs[0] == logs[1], "the replicas differ");
    }
}

#[test]
fn the_log_is_republished_after_all_objects_were_deleted() {
    let mut cluster = start_steady(Replication::RemoteWalTopic);
    let republish = "ackmark.remote.wal.republish=comprehensive";
    let create = ["topics", "--create", "--topic", TOPIC, "--replica-assignment", "1:3:2"];
    command(cluster.address(1), &[&create[..], &["--config", republish]].concat());
    wait("the metadata topic, before any record", || {
        let describe = ["topics", "--describe", "--topic", METADATA_TOPIC];
        try_command_json(cluster.address(1), &describe).is_some()
    });
    let value = "x".repeat(100_000);
    wait_for("a record", || produce(cluster.address(1), TOPIC, Acks::All, &value).ok());
    wait("its object", || moved_bytes(&cluster, 1, "put", &zone(1)) > 0.0);
    wait_until_all_are_deleted(&cluster);
    cluster.order_broker(3, &format!("bucket down {}", zone(1)));
    cluster.stop_broker(1);
    wait("the log in the new bucket", || moved_bytes(&cluster, 3, "put", &zone(3)) > 100e3);
}

#[test]
fn a_broker_that_joins_later_is_heard_too() {
    let mut cluster = start(Replication::RemoteWalTopic);
    cluster.run(&small_cell("early", Acks::All));
    let joined = cluster.add_broker();
    let replicas = [joined, 1, 2].map(|id| id.into()).to_vec();
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(replicas);
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_static_str(TOPIC).into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment]);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let created = ask(cluster.address(1), 7, &Request::CreateTopics(create));
    assert!(matches!(created, Some(Response::CreateTopics(_))), "{created:?}");
    wait("a follower to read what it stored", || {
        let _ = produce(cluster.address(joined), TOPIC, Acks::All, "value");
        moved_bytes(&cluster, 1, "get", &zone(joined)) > 0.0
    });
}

#[test]
fn without_a_store_followers_fetch_from_the_leader() {
    let mut cluster = start_steady(Replication::RemoteWal);
    // A file where the buckets' folder should be.
    let _ = fs::remove_dir_all(cluster.buckets());
    fs::write(cluster.buckets(), "").unwrap();
    let spec = small_cell(TOPIC, Acks::All);
    let outcome = cluster.run(&spec);
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    cluster.assert_nothing_lost(1, &spec, &outcome);
    cluster.kill_broker(1);
    cluster.restart_broker(1);
    wait("its reason", || cluster.said_by_broker(1).contains("remote_wal.buckets: "));
}

/// Has every broker see every bucket so.
fn order_buckets(cluster: &mut Cluster, how: &str) {
    for (broker, bucket) in (1..=3).flat_map(|broker| (1..=3).map(move |id| (broker, zone(id)))) {
        cluster.order_broker(broker, &format!("bucket {how} {bucket}"));
    }
}

#[test]
fn an_outage_of_the_store_costs_no_record_and_is_said_once() {
    let mut cluster = start_steady(Replication::RemoteWal);
    order_buckets(&mut cluster, "down");
    // Longer than a PUT is tried: many are given up.
    let duration = Duration::from_secs(4);
    let spec = CellSpec { duration, ..small_cell(TOPIC, Acks::All) };
    let outcome = cluster.run(&spec);
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    assert!(objects(&cluster).is_empty());
    let count = |cluster: &Cluster, words: &str| {
        let said = (1..=3).map(|id| cluster.said_by_broker(id).matches(words).count());
        said.sum::<usize>()
    };
    let said = "within 2s: the bucket is down (injected): followers fetch from the leader";
    assert_eq!(count(&cluster, said), 1);
    order_buckets(&mut cluster, "none");
    // A PUT that began in the outage may be given up behind it, and others end well once more.
    wait("the store to be well", || count(&cluster, "object store: available again") > 0);
    cluster.assert_nothing_lost(1, &spec, &outcome);
    wait_until_all_are_deleted(&cluster);
}

/// Changes an object's bytes, given those that the one before it had.
type Damage = fn(&mut Vec<u8>, &[u8]);

const DAMAGES: [(&str, Damage); 5] = [
    ("a bit of the head", |bytes, _| bytes[30] ^= 1),
    ("a bit of the records", |bytes, _| *bytes.last_mut().unwrap() ^= 1),
    ("cut off", |bytes, _| bytes.truncate(bytes.len() / 2)),
    ("emptied", |bytes, _| bytes.clear()),
    ("another's bytes", |bytes, other| *bytes = other.to_vec()),
];

/// Gives the object's own bytes; `None` if it is gone, which it stays.
fn rewrite(object: &Path, damage: Damage, other: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(object).ok()?.read_to_end(&mut bytes).unwrap();
    let mut damaged = bytes.clone();
    damage(&mut damaged, other);
    let file = fs::OpenOptions::new().write(true).truncate(true).open(object);
    file.ok()?.write_all(&damaged).unwrap();
    Some(bytes)
}

#[test]
fn damaged_objects_are_refused_and_counted_and_cost_no_record() {
    let mut cluster = start_steady(Replication::RemoteWal);
    // So that there is time between a follower's being told of an object and its reading it.
    order_buckets(&mut cluster, "slow 50000");
    let spec = CellSpec { duration: Duration::from_secs(120), ..small_cell(TOPIC, Acks::All) };
    let refused = |cluster: &Cluster| {
        let brokers =
            traffic(&Access::default(), cluster.address(1), Duration::from_secs(60)).unwrap();
        let exchanges = brokers.iter().flat_map(|broker| &broker.exchanges);
        let damaged = exchanges.filter(|exchange| exchange.purpose == Purpose::Damaged);
        damaged.map(|exchange| exchange.received.messages).sum::<u64>()
    };
    let stop = AtomicBool::new(false);
    let outcome = std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            run_cell(cluster.address(1), &spec, &Controls::default(), &stop, &mut |_| {}).unwrap().0
        });
        let (mut seen, mut last) = (BTreeSet::new(), Vec::new());
        for (name, damage) in DAMAGES {
            let before = refused(&cluster);
            wait(name, || {
                for _ in 0..20 {
                    // While an object is written, its file's name has a `#`.
                    let whole = |path: &PathBuf| !path.to_string_lossy().contains('#');
                    for object in objects(&cluster).into_iter().filter(whole) {
                        if seen.insert(object.clone())
                            && let Some(bytes) = rewrite(&object, damage, &last)
                        {
                            last = bytes;
                        }
                    }
                    std::thread::sleep(Duration::from_millis(5));
                }
                refused(&cluster) > before
            });
        }
        stop.store(true, Ordering::Relaxed);
        load.join().expect("the load ends")
    });
    assert_eq!(outcome.counts.records_failed, 0, "{:?}", outcome.counts);
    cluster.assert_nothing_lost(1, &spec, &outcome);
    let metric = |id| cluster.broker_metrics(id).value("ackmark_broker_damaged_slices_total");
    assert_eq!((1..=3).map(metric).sum::<f64>(), refused(&cluster) as f64);
    wait_until_all_are_deleted(&cluster);
    common_log(&mut cluster);
}

#[test]
fn a_workload_takes_a_bucket_away() {
    let run = Run::of(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\nzones = \"a,b,c\"\n\
         [load]\nwarmup = \"100ms\"\nduration = \"2s\"\nrepeats = 1\n\
         [matrix]\nreplication = [\"direct\", \"remote-wal\"]\nrate = [\"500/s\"]\n\
         [[fault]]\nkind = \"bucket-slow\"\ntarget = \"leader\"\nby = \"50ms\"\nat = \"200ms\"\n\
         for = \"300ms\"\n\
         [[fault]]\nkind = \"bucket-down\"\ntarget = \"leader\"\nat = \"800ms\"\nfor = \"500ms\"\n",
    );
    let ended = run.after("measuring the floor again", |_| {});
    let result = ended.result();
    let events = |cell: usize| &result.cells[cell].repeats[0].events;
    assert!(events(0).iter().all(|event| event.kind == "skipped"), "{:?}", events(0));
    let [slow, down] = &events(1)[..] else { panic!("{:?}", events(1)) };
    assert!(
        slow.what.contains("the bucket of broker-") && slow.what.ends_with("answers 50ms later")
    );
    assert!(down.what.ends_with("(leader) is down") && down.until_us.is_some(), "{down:?}");
    let check = result.cells[1].repeats[0].check.as_ref().expect("every replica was read back");
    assert_eq!((&check.violations, check.lost), (&Vec::new(), 0), "{check:?}");
}

#[test]
fn a_workload_sets_both_ways_side_by_side() {
    let run = Run::of(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\nzones = \"a,b,c\"\n\
         [load]\nwarmup = \"100ms\"\nduration = \"600ms\"\nrepeats = 1\n\
         [matrix]\nreplication = [\"direct\", \"remote-wal\"]\nrate = [\"500/s\"]\n",
    );
    let ended = run.after("measuring the floor again", |_| {});
    let result = ended.result();
    let puts = |cell: usize| {
        let flows = result.cells[cell].traffic.iter();
        flows.filter(|flow| flow.purpose == Purpose::Put.name()).map(|flow| flow.messages).sum()
    };
    let [direct, remote]: [u64; 2] = [puts(0), puts(1)];
    assert_eq!(direct, 0);
    assert!(remote > 0, "nothing was stored");
    assert!(result.cells[1].counts.acknowledged_records > 0);
    let waits_for_objects = |cell: usize| {
        let floor = result.cells[cell].floor.as_ref().expect("the load is paced");
        ["object_open", "put", "get"].iter().all(|part| floor.parts_ns.contains_key(*part))
    };
    assert!(!waits_for_objects(0) && waits_for_objects(1));
    let report = ended.report();
    assert!(report.contains("requests to the object store"), "{report}");
    let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words.matches("from the measured traffic").count(), 2, "{report}");
}
