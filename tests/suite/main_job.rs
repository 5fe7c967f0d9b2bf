//! Records through a real cluster: every mode on both engines, and what kill -9 leaves.

use std::thread;
use std::time::Duration;

use ackmark::internals::driver::spec::{CellSpec, Retry};
use ackmark::internals::types::{Acks, DurabilityMode, Engine, Flush, Offset, PartitionId};

use crate::client::{fetch, try_command_json, wait_for};
use crate::cluster::{Cluster, Shape, run_at, small_cell};

const MODES: [DurabilityMode; 6] = [
    DurabilityMode::PageCache,
    DurabilityMode::PageCacheFlush(Flush { messages: 10, interval: Duration::from_millis(100) }),
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::DirectFsync,
    DurabilityMode::DirectDsync,
];

fn every_mode_keeps_what_it_acknowledged(engine: Engine) {
    for durability in MODES {
        let cluster = Cluster::start(Shape { engine, ..Shape::steady(durability) });
        for acks in [Acks::Leader, Acks::All] {
            let spec = small_cell(&format!("acks-{acks}"), acks);
            let outcome = cluster.run(&spec);
            assert!(outcome.failures.is_empty(), "{durability} {acks}: {:?}", outcome.failures);
            assert_eq!(outcome.counts.records_acknowledged, outcome.counts.records_due);
            assert_eq!(outcome.counts.records_consumed, outcome.counts.records_due);
            assert_eq!(outcome.stages.anomaly_count, 0, "{durability} {acks}");
            assert!(!outcome.committed_latency.response.is_empty(), "{durability} {acks}");
            cluster.assert_nothing_lost(1, &spec, &outcome);
        }
    }
}

#[test]
fn every_mode_keeps_what_it_acknowledged_on_uring() {
    every_mode_keeps_what_it_acknowledged(Engine::Uring);
}

#[test]
fn every_mode_keeps_what_it_acknowledged_on_glommio() {
    every_mode_keeps_what_it_acknowledged(Engine::Glommio);
}

#[test]
fn partitions_spread_over_shards() {
    let shape = Shape { shards: 3, ..Shape::steady(DurabilityMode::PageCache) };
    let cluster = Cluster::start(shape);
    let spec = CellSpec { partitions: 7, connections: 2, ..small_cell("spread", Acks::All) };
    let outcome = cluster.run(&spec);
    assert!(outcome.failures.is_empty(), "{:?}", outcome.failures);
    cluster.assert_nothing_lost(2, &spec, &outcome);
}

/// Runs a long acks=all cell with retries, and kills the replica at this position of the assignment
/// once records are acknowledged. The first is the leader.
fn survives_the_death_of(position: usize, engine: Engine) {
    const TOPIC: &str = "survives";
    let mut cluster = Cluster::start(Shape { engine, ..Shape::plain(DurabilityMode::DirectDsync) });
    let spec = CellSpec {
        retry: Retry::UntilAcknowledged,
        duration: Duration::from_secs(4),
        request_timeout: Duration::from_secs(2),
        ..small_cell(TOPIC, Acks::All)
    };
    let bootstrap = cluster.address(1);
    let partition = |cluster: &Cluster, asked: i32| {
        let describe = ["topics", "--describe", "--topic", TOPIC];
        Some(
            try_command_json(cluster.address(asked), &describe)?["topics"][0]["partitions"][0]
                .clone(),
        )
    };
    let (outcome, victim, committed) = thread::scope(|scope| {
        let running = scope.spawn(|| run_at(bootstrap, &spec));
        let (victim, committed) = wait_for("acknowledged records", || {
            let partition = partition(&cluster, 1)?;
            let leader = cluster.address(partition["leader"].as_i64()? as i32);
            let committed = fetch(leader, TOPIC, PartitionId(0), Offset::ZERO)?.high_watermark?;
            assert_eq!(partition["leader"], partition["replicas"][0]);
            (committed.0 >= 100)
                .then_some((partition["replicas"][position].as_i64()? as i32, committed))
        });
        cluster.kill_broker(victim);
        wait_for("a leader and an ISR without it", || {
            let partition = partition(&cluster, victim % 3 + 1)?;
            let has_left = !partition["isr"].as_array()?.contains(&victim.into());
            partition["leader"].as_i64().filter(|_| has_left)
        });
        cluster.restart_broker(victim);
        (running.join().unwrap(), victim, committed)
    });
    assert_eq!(outcome.counts.records_unanswered, 0, "{:?}", outcome.counts);
    assert_eq!(outcome.counts.records_acknowledged, outcome.counts.records_due);
    assert!(outcome.counts.records_acknowledged > committed.0 as u64, "killed after the load");
    cluster.assert_nothing_lost(victim % 3 + 1, &spec, &outcome);
    assert!(cluster.is_running(victim));
}

#[test]
fn survives_the_death_of_any_one_broker() {
    for position in 0..3 {
        survives_the_death_of(position, Engine::Uring);
    }
}

#[test]
fn survives_the_death_of_the_leader_on_glommio() {
    survives_the_death_of(0, Engine::Glommio);
}
