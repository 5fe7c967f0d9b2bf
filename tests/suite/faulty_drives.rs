//! Who leads after a leader's drive is slow, hung, failing or full, on every write path.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ackmark::internals::config::keys::defaults::commit_routes;
use ackmark::internals::types::{Acks, CommitRoute, DurabilityMode, Flush, LogLayout};

use crate::client::{produce, try_command_json, wait_for};
use crate::cluster::{Cluster, Shape, wait};

const LAG_MAX: Duration = Duration::from_secs(1);
/// At 200 ms each, their syncs outlast [`LAG_MAX`] and the session timeout together.
const SLOW_RECORDS: usize = 18;
/// Several writes into the page cache complete within each [`LAG_MAX`].
const CACHED_WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Part of the log line of a broker that has waited for ten lag limits.
const TEN_LIMITS: &str = "10 times 1s";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Afterwards {
    /// The broker acknowledges this many records one after another, and still leads.
    KeepsLeading(usize),
    /// Another replica leads, and the broker rejoins when its drive recovers.
    IsFenced,
    /// As `IsFenced` if records must reach the device, although the broker keeps writing another
    /// topic into the page cache. Otherwise the broker keeps leading.
    IsFencedUnlessCached,
    /// Another replica leads.
    Exits,
}

const FAULTS: [(&str, Afterwards); 6] = [
    ("slow-sync 200000", Afterwards::KeepsLeading(SLOW_RECORDS)),
    // One sync outlasts the lag limit and the session timeout, while the device makes progress.
    ("slow-sync 2500000", Afterwards::KeepsLeading(1)),
    ("hung", Afterwards::IsFenced),
    ("hung-device", Afterwards::IsFencedUnlessCached),
    ("write-error", Afterwards::Exits),
    ("full", Afterwards::Exits),
];

fn start(mode: DurabilityMode, route: CommitRoute, layout: LogLayout) -> Cluster {
    let shape = Shape {
        fault_control: true,
        replica_lag_time_max: LAG_MAX,
        shards: 2,
        write_path: Some((route, layout)),
        ..Shape::plain(mode)
    };
    let cluster = Cluster::start(shape);
    // With a min ISR of 1, a follower that lags for a moment would not be eligible.
    let create =
        "topics --create --topic t --replica-assignment 1:2:3 --config min.insync.replicas=2";
    cluster.ask(1, &create.split(' ').collect::<Vec<_>>());
    cluster
}

/// Creates a topic on `broker` alone whose records are acknowledged from the page cache.
fn create_cached_topic(cluster: &Cluster, broker: i32) {
    let create = format!(
        "topics --create --topic cached --replica-assignment {broker} --config \
         min.insync.replicas=1 --config flush.messages=1000000000 --config flush.ms=1000000000"
    );
    cluster.ask(broker, &create.split(' ').collect::<Vec<_>>());
    wait("the topic", || produce(cluster.address(broker), "cached", Acks::Leader, "first").is_ok());
}

fn declared_hangs(cluster: &Cluster, broker: i32) -> usize {
    cluster.said_by_broker(broker).matches("drive: hung").count()
}

/// The leader and the size of the ISR, as the broker `asked` knows them.
fn state(cluster: &Cluster, asked: i32) -> Option<(i32, usize)> {
    let answer =
        try_command_json(cluster.address(asked), &["topics", "--describe", "--topic", "t"])?;
    let partition = &answer["topics"][0]["partitions"][0];
    Some((partition["leader"].as_i64()? as i32, partition["isr"].as_array()?.len()))
}

/// Waits until one of `running` leads with all of them in sync, and commits a record.
fn leader_among(cluster: &Cluster, running: &[i32]) -> i32 {
    wait_for("a leader with a full ISR", || {
        let (leader, in_sync) = state(cluster, running[0])?;
        let is_whole = running.contains(&leader) && in_sync == running.len();
        (is_whole && produce(cluster.address(leader), "t", Acks::All, "record").is_ok())
            .then_some(leader)
    })
}

/// Sends a record whose response may never come.
fn send_unanswered(cluster: &Cluster, leader: i32) {
    let address = cluster.address(leader);
    thread::spawn(move || produce(address, "t", Acks::All, "unanswered"));
}

fn cross_with_faults(mode: DurabilityMode, route: CommitRoute, layout: LogLayout) {
    let mut cluster = start(mode, route, layout);
    let running = [1, 2, 3];
    for (fault, afterwards) in FAULTS {
        eprintln!("{mode}, {route:?}, {layout:?}, {fault}: {afterwards:?}");
        let leader = leader_among(&cluster, &running);
        let others: Vec<_> = running.iter().copied().filter(|id| *id != leader).collect();
        let has_cached_topic = afterwards == Afterwards::IsFencedUnlessCached
            && matches!(mode, DurabilityMode::PageCacheFlush(_));
        if has_cached_topic {
            create_cached_topic(&cluster, leader);
        }
        let earlier_hangs = declared_hangs(&cluster, leader);
        cluster.order_broker(leader, &format!("disk {fault}"));
        match afterwards {
            Afterwards::KeepsLeading(records) => {
                for _ in 0..records {
                    produce(cluster.address(leader), "t", Acks::Leader, "slow").unwrap();
                }
                cluster.order_broker(leader, "disk none");
                assert_eq!(leader_among(&cluster, &running), leader);
                assert_eq!(declared_hangs(&cluster, leader), earlier_hangs);
            }
            Afterwards::IsFencedUnlessCached if mode == DurabilityMode::PageCache => {
                assert_eq!(leader_among(&cluster, &running), leader);
                assert_eq!(declared_hangs(&cluster, leader), earlier_hangs);
                cluster.order_broker(leader, "disk none");
            }
            Afterwards::IsFenced | Afterwards::IsFencedUnlessCached => {
                send_unanswered(&cluster, leader);
                let address = cluster.address(leader);
                let is_writing = Arc::new(AtomicBool::new(has_cached_topic));
                let keeps_writing = Arc::clone(&is_writing);
                let writer = thread::spawn(move || {
                    while keeps_writing.load(Ordering::Relaxed)
                        && produce(address, "cached", Acks::Leader, "cached").is_ok()
                    {
                        thread::sleep(CACHED_WRITE_INTERVAL);
                    }
                });
                leader_among(&cluster, &others);
                is_writing.store(false, Ordering::Relaxed);
                assert!(declared_hangs(&cluster, leader) > earlier_hangs);
                assert!(!cluster.said_by_broker(leader).contains(TEN_LIMITS));
                cluster.order_broker(leader, "disk none");
                writer.join().unwrap();
            }
            Afterwards::Exits => {
                send_unanswered(&cluster, leader);
                wait("the exit", || !cluster.is_running(leader));
                leader_among(&cluster, &others);
                cluster.restart_broker(leader);
            }
        }
    }
    leader_among(&cluster, &running);
}

#[test]
fn only_a_slow_drive_keeps_its_leader_in_every_mode_route_and_layout() {
    use DurabilityMode::{Direct, DirectDsync, DirectFsync, Fsync, PageCache, PageCacheFlush};
    let flush = PageCacheFlush(Flush { messages: 1, interval: Duration::from_secs(1) });
    for mode in [PageCache, flush, Fsync, Direct, DirectFsync, DirectDsync] {
        for (_, layout) in LogLayout::ALL.into_iter().filter(|(_, it)| it.under(mode) == *it) {
            thread::scope(|scope| {
                for &route in commit_routes(mode) {
                    scope.spawn(move || cross_with_faults(mode, route, layout));
                }
            });
        }
    }
}

#[test]
fn a_sync_that_outlasts_ten_lag_limits_ends_the_leadership_despite_progress() {
    let mut cluster =
        start(DurabilityMode::Fsync, CommitRoute::BlockingHelper, LogLayout::Segments);
    let leader = leader_among(&cluster, &[1, 2, 3]);
    cluster.order_broker(leader, "disk slow-sync 600000000");
    send_unanswered(&cluster, leader);
    let others: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    wait("the verdict", || declared_hangs(&cluster, leader) > 0);
    assert!(cluster.said_by_broker(leader).contains(TEN_LIMITS));
    leader_among(&cluster, &others);
}

#[test]
fn three_brokers_on_one_hung_drive_recover_when_it_does() {
    let mut cluster =
        start(DurabilityMode::Fsync, CommitRoute::BlockingHelper, LogLayout::Segments);
    let leader = leader_among(&cluster, &[1, 2, 3]);
    (1..=3).for_each(|id| cluster.order_broker(id, "disk hung"));
    send_unanswered(&cluster, leader);
    wait("all to be fenced", || cluster.partitions(1, "t")[0]["isr"] == serde_json::json!([]));
    (1..=3).for_each(|id| cluster.order_broker(id, "disk none"));
    leader_among(&cluster, &[1, 2, 3]);
}
