//! Who leads after a leader's drive is slow, hung, failing or full, on every write path.

use std::thread;
use std::time::Duration;

use ackmark::config::defaults::commit_routes;
use ackmark::types::{Acks, CommitRoute, DurabilityMode, Flush, LogLayout};

use crate::client::{produce, try_command_json, wait_for};
use crate::cluster::{Cluster, Shape, wait};

const LAG_MAX: Duration = Duration::from_secs(1);
/// At 200 ms each, their syncs outlast [`LAG_MAX`] and the session timeout together.
const SLOW_RECORDS: usize = 18;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Afterwards {
    KeepsLeading,
    /// Another replica leads, and the broker rejoins when its drive recovers.
    IsFenced,
    /// Another replica leads.
    Exits,
}

const FAULTS: [(&str, Afterwards); 4] = [
    ("slow-sync 200000", Afterwards::KeepsLeading),
    ("hung", Afterwards::IsFenced),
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
    cluster.ask(1, &Vec::from_iter(create.split(' ')));
    cluster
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
        let others = Vec::from_iter(running.iter().copied().filter(|id| *id != leader));
        cluster.order_broker(leader, &format!("disk {fault}"));
        match afterwards {
            Afterwards::KeepsLeading => {
                for _ in 0..SLOW_RECORDS {
                    produce(cluster.address(leader), "t", Acks::Leader, "slow").unwrap();
                }
                assert_eq!(leader_among(&cluster, &running), leader);
                cluster.order_broker(leader, "disk none");
            }
            Afterwards::IsFenced => {
                send_unanswered(&cluster, leader);
                leader_among(&cluster, &others);
                assert!(cluster.said_by_broker(leader).contains("drive: hung"));
                cluster.order_broker(leader, "disk none");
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
