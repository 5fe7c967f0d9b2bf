//! Brokers in zones of their own: who is told where they are, and what crosses.

use std::time::Duration;

use ackmark::internals::client::access::Access;
use ackmark::internals::client::traffic::traffic;
use ackmark::internals::results::schema::RunResult;
use ackmark::internals::types::{Acks, DurabilityMode, Purpose};
use ackmark::internals::wire::{Request, Response};
use kafka_protocol::messages::MetadataRequest;

use crate::client;
use crate::cluster::{Cluster, Shape, small_cell, zone};
use crate::faults::run_workload;
use crate::runs::Run;

const METADATA_VERSION: i16 = 12;

#[test]
fn clients_are_told_racks_and_metrics_what_each_zone_was_sent() {
    let shape = Shape { metrics: true, ..Shape::plain(DurabilityMode::PageCache) };
    let cluster = Cluster::start(shape);
    let outcome = cluster.run(&small_cell("zoned", Acks::All));
    let sent_bytes = outcome.counts.batch_bytes_sent;

    let request = Request::Metadata(MetadataRequest::default().with_topics(None));
    let answer = client::ask(cluster.address(1), METADATA_VERSION, &request);
    let Some(Response::Metadata(metadata)) = answer else { panic!("{answer:?}") };
    for broker in &metadata.brokers {
        assert_eq!(broker.rack.as_deref(), Some(&*zone(broker.node_id.0)), "{broker:?}");
    }

    let leader = metadata.topics[0].partitions[0].leader_id.0;
    let metrics = cluster.broker_metrics(leader);
    let bytes = |purpose: &str, direction: &str, peer: &str| {
        metrics.value(&format!(
            "ackmark_broker_network_bytes_total{{purpose=\"{purpose}\",direction=\"{direction}\",\
             zone=\"{}\",peer_zone=\"{peer}\"}}",
            zone(leader)
        ))
    };
    assert!(bytes("produce", "received", "") > sent_bytes as f64);
    for follower in (1..=3).filter(|id| *id != leader) {
        let replicated = bytes("replication", "sent", &zone(follower));
        assert!(replicated > sent_bytes as f64, "{replicated} of {sent_bytes} to {follower}");
    }

    let told = traffic(&Access::default(), cluster.address(1), Duration::from_secs(10))
        .expect("all brokers tell");
    assert_eq!(told.len(), 3);
    assert!(told.iter().all(|broker| broker.epoch.is_some()), "{told:?}");
}

#[test]
fn a_result_says_what_crossed_zones() {
    let run = Run::start_on("zones = \"a,b,c\"\n", 1, "500ms");
    let ended = run.after("measuring the floor again", |_| {});
    let result = ended.result();
    assert_eq!(result.workload.cluster["zones"], "a,b,c");
    for (index, cell) in result.cells.iter().enumerate() {
        let replicated = crossed(&result, index, Purpose::Replication);
        let value_bytes = cell.counts.acknowledged_value_bytes;
        assert!(value_bytes > 0 && replicated > 2 * value_bytes, "{replicated}, {value_bytes}");
        // Whoever leads, the two followers are elsewhere; the controller is in the first zone.
        assert!(crossed(&result, index, Purpose::Controller) > 0, "{:?}", cell.traffic);
    }
    let report = ended.report();
    assert!(report.contains("bytes that crossed zones"), "{report}");
}

/// Only lower bounds hold beside other load. Timers may be set 0.1 ms early in each direction.
const HALF_TRIP_MIN_NS: u64 = 4_900_000;

#[test]
fn distance_delays_each_path_and_is_recorded() {
    let run = Run::of(
        "name = 't'\n[cluster]\nsegment_bytes = '2MiB'\nzone_rtt = '10ms'\n\
         [load]\nwarmup = '100ms'\nduration = '1s'\nrepeats = 1\n\
         [matrix]\nacks = [1, 'all']\nrate = ['200/s']",
    );
    let result = run.after("measuring the floor again", |_| {}).result();
    let paths: [&[&str]; 2] = [
        &["send", "return"],
        &["send", "follower_fetch_transfer", "acknowledge_transfer", "return"],
    ];
    for (cell, transfers) in result.cells.iter().zip(paths) {
        let json = serde_json::to_value(cell).expect("a result is JSON");
        assert_eq!(json["factors"]["zone_rtt"], "10ms");
        let p50 = json["latency"]["acknowledged"]["percentiles_ns"]["p50"].as_u64();
        assert!(p50 >= Some(transfers.len() as u64 * HALF_TRIP_MIN_NS), "{p50:?}");
        let achieved = cell.observation("zone_rtt").expect("every factor is observed");
        assert!(achieved.observed_ns >= Some(2 * HALF_TRIP_MIN_NS - 50_000), "{achieved:?}");
        let floor = cell.floor.as_ref().expect("an open loop has one");
        assert_eq!(floor.formula.ends_with("+ 2Z"), transfers.len() == 4, "{floor:?}");
        assert!(floor.floor_ns > transfers.len() as u64 * 5_000_000, "{floor:?}");
    }
}

#[test]
fn an_isr_change_crosses_to_the_controller_and_between_its_voters() {
    let run = Run::of(
        "name = 't'\n[cluster]\ncontrollers = 3\nsegment_bytes = '2MiB'\nzone_rtt = '10ms'\n\
         controller_rtt = '20ms'\ncontroller_election_timeout = '3s'\n\
         replica_lag_time_max = '300ms'\nreplica_fetch_wait_max = '50ms'\n\
         [load]\nwarmup = '100ms'\nduration = '3s'\nrepeats = 1\n\
         [matrix]\nacks = [1]\nrate = ['200/s']\n\
         [[fault]]\nkind = 'cut'\ntarget = 'follower -> leader'\nat = '100ms'\nfor = '2s'",
    );
    let result = run.after("measuring the floor again", |_| {}).result();
    let isr = result.cells[0].isr.as_ref().expect("the follower left the ISR");
    let alter = isr.intervals.iter().find(|it| it.name == "alter_commit").expect("a proposal");
    let least = serde_json::to_value(&alter.latency).expect("JSON")["min_ns"].as_u64();
    assert!(least >= Some(6 * HALF_TRIP_MIN_NS), "{alter:?}");
}

#[test]
fn every_cell_has_the_same_leader_and_a_get_crosses_to_its_bucket() {
    let result = run_workload(
        "name = 't'\n[cluster]\nsegment_bytes = '2MiB'\nzones = 'a,b,c'\nzone_rtt = '50ms'\n\
         replication = 'remote-wal'\nupload_eager = true\n\
         [load]\nwarmup = '100ms'\nduration = '1s'\nrepeats = 1\n\
         [matrix]\nrecord_bytes = [100, 200]\nrate = ['4/s']",
    )
    .result();
    for cell in &result.cells {
        let puts = cell.traffic.iter().filter(|it| it.purpose == Purpose::Put.name());
        assert_eq!(puts.map(|it| it.from_zone.as_deref()).collect::<Vec<_>>(), [Some("b")]);
        // The produce, the fetch and the GET. A follower that fell back to its leader waited longer.
        let latency = serde_json::to_value(&cell.latency.acknowledged).expect("JSON");
        assert!(latency["max_ns"].as_u64() >= Some(30 * HALF_TRIP_MIN_NS), "{latency}");
    }
}

fn crossed(result: &RunResult, cell: usize, purpose: Purpose) -> u64 {
    let flows = result.cells[cell].traffic.iter();
    let flows = flows.filter(|flow| flow.crosses() && flow.purpose == purpose.name());
    flows.map(|flow| flow.bytes).sum()
}
