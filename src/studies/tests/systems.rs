//! Verdicts on Apache Kafka and on an existing cluster.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::drive::probed;
use super::verdict::{assert_is, blame, need, observe, symptom_of, verdict};
use super::{assert_golden, printed_summary, unwrapped};
use crate::analysis::results::client_view::{BrokerEvent, ClientView, LeaderRecords, SmallestIsr};
use crate::analysis::results::observed::NOTHING_DELIVERED;
use crate::analysis::results::schema::Status;
use crate::analysis::results::stalls::Cause;
use crate::analysis::results::steady::SteadyWindow;
use crate::config::setup::brokers::Flushing;
use crate::config::setup::unmodelled::{self, Effect};
use crate::config::workload::{Partitioner, Workload};
use crate::kafka::types::DurabilityMode::PageCacheFlush;
use crate::kafka::types::SystemKind;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::planned_verdict::{PlannedVerdict, RunLength};
use crate::studies::shared::compare::compare;
use crate::studies::shared::disk_probes::Drive;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::request::Options;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::{Part, Site};

/// Builds a verdict on `system` with a pause of `pause_ms` in each second.
fn on(system: System, mode: &str, pause_ms: u64, view: ClientView) -> Survey {
    let mut survey = verdict(mode, pause_ms, 1);
    survey.record.need.as_mut().unwrap().system = system;
    let result = &mut survey.results[0];
    system.profile().workload_name.clone_into(&mut result.workload.name);
    result.workload.cluster.insert("segment_bytes".to_owned(), json!(1 << 30));
    let cell = &mut result.cells[0];
    cell.factors.system = "kafka".to_owned();
    cell.factors.record_bytes = 1024;
    cell.storage = None;
    cell.steady_state.get_or_insert_default().windows =
        vec![SteadyWindow { client_view: Some(view), ..SteadyWindow::default() }];
    match system {
        System::Existing => {
            (survey.record.cluster, survey.record.drive, survey.record.disk_bytes_per_s) =
                (Some(cluster(3)), Drive::default(), Vec::new())
        }
        _ => survey.record.kafka_version = Some("4.4.0".to_owned()),
    }
    survey
}

fn cluster(brokers: u32) -> Cluster {
    Cluster { bootstrap: "kafka:9092".to_owned(), brokers, ..Cluster::default() }
}

/// Builds a verdict on an existing cluster that acknowledges half the load, with a response time of
/// 40 ms.
fn behind(view: ClientView) -> Survey {
    let mut survey = on(System::Existing, "page-cache", 900, view);
    observe(&mut survey, "mode");
    let cell = &mut survey.results[0].cells[0];
    cell.repeats[0].intervals.iter_mut().for_each(|second| second.records = 5_000);
    cell.repeats[0].achieved_per_s = 5_000.0;
    cell.latency.acknowledged_service.mean_ns = Some(40e6);
    survey
}

#[test]
fn kafka_decides_and_the_control_says_whether_the_machine_could() {
    for (kafka_ms, control_ms, outcome, words) in [
        (0, 300, Outcome::Holds, "control fails: "),
        (300, 0, Outcome::Fails, "own brokers passed the same test"),
        (300, 300, Outcome::Fails, "own brokers failed here too, but preset=fast was not tried"),
    ] {
        let mut survey = on(System::Kafka, "fsync", kafka_ms, ClientView::default());
        let mut control = verdict("fsync", control_ms, 1).results.remove(0);
        Part::Control.name().clone_into(&mut control.workload.name);
        survey.results.push(control);
        assert_is(&survey, outcome, &[words, "Apache Kafka 4.4.0"]);
    }
}

#[test]
fn kafkas_rolls_are_bounded_until_its_logs_have_filled_a_segment() {
    for (partitions, outcome, words) in [
        (
            3,
            Outcome::Inconclusive,
            "; 0 rolls per log. Rolls none occurred in the run; may block writes for up to 7168 ms every 315 s",
        ),
        (1, Outcome::Holds, "1 roll per log"),
    ] {
        let mut survey = on(System::Kafka, "page-cache", 0, ClientView::default());
        survey.results[0].cells[0].factors.partitions = partitions;
        survey.record.drive = probed(&[50.0; 2]);
        assert_is(&survey, outcome, &[words]);
    }
}

#[test]
fn kafka_and_its_control_get_the_java_producers_defaults_and_equal_segments() {
    let record = on(System::Kafka, "page-cache", 0, ClientView::default()).record;
    let site = Site { free_bytes: 1 << 36, memory_bytes: u64::MAX, run_s: 20.0 };
    for (part, system) in [(Part::Need, SystemKind::Kafka), (Part::Control, SystemKind::Ackmark)] {
        let Workload { load, cluster, matrix, .. } =
            Workload::from_text(Path::new("w"), &part.toml(&record, &site)).unwrap();
        assert_eq!((matrix.systems, cluster.segment_bytes), (vec![system], 1 << 30));
        assert_eq!((load.batch_bytes, load.linger.as_millis(), load.in_flight_max), (16_384, 5, 5));
        assert!(load.idempotent && load.partitioner == Partitioner::KeyRandom);
    }
}

#[test]
fn ackmarks_brokers_get_the_java_producers_defaults_too() {
    let mut record = verdict("fsync", 0, 1).record;
    record.need.as_mut().unwrap().setup.producers.has_java_defaults = true;
    let site = Site { free_bytes: 1 << 36, memory_bytes: u64::MAX, run_s: 20.0 };
    let load = Workload::from_text(Path::new("w"), &Part::Need.toml(&record, &site)).unwrap().load;
    assert_eq!((load.batch_bytes, load.linger.as_millis(), load.in_flight_max), (16_384, 5, 5));
    assert!(load.idempotent && load.partitioner == Partitioner::KeyRandom && load.producers > 0);
}

#[test]
fn a_producers_timeout_makes_a_verdict_inconclusive_only_if_the_run_reaches_it() {
    let judged = |timeout_ms: &str, waivers: &[String]| {
        let mut survey = verdict("fsync", 5, 1);
        let setup = &mut survey.record.need.as_mut().unwrap().setup;
        let effect = unmodelled::effect("delivery.timeout.ms", timeout_ms, &setup.producers, false);
        let Effect::Limit(limit) = effect else { panic!("{effect:?}") };
        setup.limits.push(limit);
        setup.differences.waive(waivers);
        survey.results[0].cells[0].repeats[0].acknowledged.max_ns = Some(5_000_000);
        unwrapped(&printed_summary(&survey))
    };
    let waivers = ["delivery.timeout.ms".to_owned()];
    let unreached = judged("6", &waivers);
    assert!(unreached.starts_with("HOLDS") && !unreached.contains("waived"), "{unreached}");
    let reached = judged("4", &[]);
    assert!(reached.starts_with("INCONCLUSIVE"), "{reached}");
    assert!(reached.contains("--waive delivery.timeout.ms"), "{reached}");
    let waived = judged("4", &waivers);
    let (headline, _) = waived.split_once(" (waived: delivery.timeout.ms).").unwrap();
    assert!(headline.starts_with("HOLDS") && !headline.contains(". "), "{waived}");
}

#[test]
fn an_existing_cluster_gets_one_bounded_topic_within_the_cap_on_writes() {
    let need = Need { system: System::Existing, ..need(30.0) };
    let load = |brokers, cap| {
        let options = Options { write_bytes_max: Some(cap), ..Options::default() };
        PlannedVerdict::new(
            cluster(brokers),
            &need,
            &options,
            Duration::from_secs(600),
            RunLength::WholeBudget,
        )
        .unwrap()
        .load()
    };
    for (brokers, replicas, min_isr) in [(1, 1, 1), (2, 2, 1), (9, 3, 2)] {
        let (workload, _) = load(brokers, 1_000_000_000).unwrap();
        assert!(workload.load.partitioner == Partitioner::Sticky);
        let seconds = (workload.load.warmup + workload.load.duration).as_secs_f64();
        assert!((7e8..1e9).contains(&(seconds * need.bytes_per_s * replicas as f64)), "{seconds}");
        assert_eq!(
            (workload.cluster.replication_factor, workload.cluster.min_isr),
            (replicas, min_isr)
        );
        assert_eq!(
            workload.cells().iter().map(|cell| cell.partitions).collect::<Vec<_>>(),
            [brokers]
        );
        assert!(workload.faults.is_empty() && workload.cluster.retention_bytes.is_some());
    }
    assert!(load(3, 100_000_000).is_none());
}

#[test]
fn a_full_window_is_the_brokers_failure_unless_the_network_or_the_driver_fills_it() {
    let transit = |bytes| ClientView { transit_bytes: Some(bytes), ..ClientView::default() };
    assert_is(&behind(transit(20e3)), Outcome::Fails, &["full producer windows", "--batch-size"]);
    assert_is(&behind(transit(190e3)), Outcome::Inconclusive, &["the network did not deliver"]);
    let quota = ClientView { throttled_responses: 70, longest_throttle_ms: 900, ..transit(190e3) };
    assert_is(&behind(quota), Outcome::Fails, &["a produce quota", "throttled, by up to 900 ms"]);
    let mut survey = behind(transit(0.0));
    observe(&mut survey, "driver");
    assert_is(&survey, Outcome::Inconclusive, &["load generator itself was late"]);
}

#[test]
fn a_broker_is_named_only_if_it_stands_out() {
    for (late, named) in [
        ([2, 90, 5], Some("broker 2")),
        ([80, 0, 70], None),
        ([60, 90, 40], None),
        ([9, 0, 0], None),
    ] {
        let leaders = (1..).zip(late).map(|(broker, late_records)| LeaderRecords {
            broker,
            records: 1_000,
            late_records,
        });
        let view = ClientView { leaders: leaders.collect(), ..ClientView::default() };
        let printed = printed_summary(&on(System::Existing, "page-cache", 100, view));
        assert_eq!(
            unwrapped(&printed).split_once("led by ").and_then(|(_, rest)| rest.split(':').next()),
            named
        );
    }
}

#[test]
fn a_leader_change_is_named_and_a_shrunken_isr_fails() {
    let event = vec![BrokerEvent { broker: 2, second: 14 }];
    let moved = ClientView { leader_changes: event.clone(), ..ClientView::default() };
    assert_is(&behind(moved.clone()), Outcome::Fails, &["leader change: broker 2", "leader's log"]);
    assert_is(
        &on(System::Existing, "page-cache", 0, moved),
        Outcome::Holds,
        &["leader change: broker 2 at 14 s", "Not seen the cluster's drives"],
    );
    let shrunken = ClientView { isr_shrinks: event, ..ClientView::default() };
    assert_is(
        &on(System::Existing, "page-cache", 0, shrunken),
        Outcome::Fails,
        &["shrunken ISR: broker 2"],
    );
}

#[test]
fn an_outage_shows_the_longest_waits_and_the_min_isr_gate_only_where_it_held_the_consumers() {
    for (acks, replicas, waited_ms, is_gate_named) in [
        ("1", 1, 6_500, true),
        ("1", 2, 6_500, false),
        // Brokers without the gate serve the consumers as soon as the ISR has shrunk.
        ("1", 1, 900, false),
        ("all", 1, 6_500, false),
    ] {
        let view = ClientView {
            isr_shrinks: vec![BrokerEvent { broker: 2, second: 14 }],
            smallest_isr: Some(SmallestIsr { replicas, longest_ms: 6_000 }),
            ..ClientView::default()
        };
        let mut survey = on(System::Existing, "page-cache", 0, view);
        survey.record.need.as_mut().unwrap().acks = acks.to_owned();
        survey.record.cluster.as_mut().unwrap().min_isr = Some(2);
        survey.results[0].cells[0].repeats[0].consumed.max_ns = Some(waited_ms * 1_000_000);
        let text = unwrapped(&printed_summary(&survey));
        assert!(text.starts_with("FAILS") && text.contains("ISR; p50 1.0 ms, p99 "), "{text}");
        assert!(text.contains(&format!("consumers waited up to {waited_ms} ms")), "{text}");
        assert_eq!(text.contains("min-ISR gate"), is_gate_named, "{text}");
    }
    let calm = on(System::Existing, "page-cache", 0, ClientView::default());
    assert!(!printed_summary(&calm).contains("Delay"));
}

#[test]
fn a_verdict_on_ackmarks_brokers_points_to_kafka_and_is_not_compared_with_it_unmarked() {
    let mut own = verdict("direct", 0, 1);
    own.set_command(
        "ackmark survey d --durability direct --need 10MB/s".split(' ').map(str::to_owned),
    );
    assert_is(
        &own,
        Outcome::Holds,
        &[
            "which has no O_DIRECT",
            "ackmark survey d --need 10MB/s --system kafka --durability page-cache",
        ],
    );
    let kafka = on(System::Kafka, "fsync", 300, ClientView::default());
    let text = compare(&verdict("fsync", 0, 1), &kafka, 0.05).text();
    assert!(
        text.contains("the systems differ")
            && text.contains("x, other system")
            && !text.contains("is slower"),
        "{text}"
    );
}

#[test]
fn an_existing_cluster_does_not_fail_for_the_drivers_machine() {
    for (cause, outcome) in
        [(Cause::MachinePaused, Outcome::Inconclusive), (Cause::Unknown, Outcome::Fails)]
    {
        let mut survey = on(System::Existing, "page-cache", 59, ClientView::default());
        blame(&mut survey, cause);
        assert_is(&survey, outcome, &[]);
    }
}

#[test]
fn consumers_that_fall_behind_for_good_fail_unless_our_own_cpu_held_them_back() {
    let starved = |view| {
        let mut survey = on(System::Existing, "page-cache", 0, view);
        survey.results[0].cells[0].repeats[0].counts.consumed_records /= 20;
        survey
    };
    let throttled = starved(ClientView { throttled_fetches: 9, ..ClientView::default() });
    assert_is(&throttled, Outcome::Fails, &["the consumers ended 114 s behind", "a fetch quota"]);
    assert_golden("cluster-fails", &printed_summary(&throttled));
    let mut survey = starved(ClientView::default());
    assert_is(&survey, Outcome::Fails, &["the consumers ended"]);
    observe(&mut survey, "driver");
    assert_is(&survey, Outcome::Inconclusive, &["load generator itself was late"]);
    assert_golden("cluster-inconclusive", &printed_summary(&survey));
    observe(&mut survey, "consumer");
    survey.results[0].cells[0].observed.last_mut().unwrap().detail =
        "TOPIC_AUTHORIZATION_FAILED".to_owned();
    assert_is(&survey, Outcome::Holds, &["whether consumers keep up"]);
    assert_golden("cluster-holds", &printed_summary(&survey));
}

#[test]
fn a_load_of_which_every_record_was_refused_fails() {
    let mut survey = on(System::Existing, "page-cache", 0, ClientView::default());
    let repeat = &mut survey.results[0].cells[0].repeats[0];
    repeat.status = Status::Partial;
    repeat.status_reason = Some(NOTHING_DELIVERED.to_owned().into());
    repeat.counts.failed_records = std::mem::take(&mut repeat.counts.acknowledged_records);
    assert_is(&survey, Outcome::Fails, &["refused"]);
}

#[test]
fn a_round_trip_beyond_the_limit_is_the_cause() {
    let mut survey = on(System::Existing, "page-cache", 300, ClientView::default());
    survey.record.cluster.as_mut().unwrap().round_trip_ms = Some(40.0);
    let limit = "Limit distance. A round trip to the brokers takes 40 ms";
    assert_is(&survey, Outcome::Fails, &[limit]);
    assert!(symptom_of(&survey).contains("network round trips"));
    assert!(!printed_summary(&survey).contains("--need"));
}

#[test]
fn full_windows_are_the_producers_limit_if_the_load_did_not_slow_the_brokers() {
    for (count, fastest_ms, outcome, words) in [
        (
            Some(2),
            7.0,
            Outcome::Fails,
            ["The producers are the limit: they sent 50 %", "--producers 8,"],
        ),
        (None, 7.0, Outcome::Inconclusive, ["ackmark chose too few", "--producers 8,"]),
        (Some(2), 1.0, Outcome::Fails, ["The cluster fails", "slow responses"]),
        (None, 1.0, Outcome::Fails, ["The cluster fails", "slow responses"]),
        // 80 producers would not fill their in-flight windows unless the brokers had slowed down.
        (
            Some(80),
            7.0,
            Outcome::Fails,
            ["The cluster fails", "40 ms on average, and 7.0 ms at best"],
        ),
        // Even one request alone is over the limit.
        (None, 35.0, Outcome::Fails, ["The cluster fails", "slow responses"]),
    ] {
        let mut survey =
            behind(ClientView { fastest_response_ms: Some(fastest_ms), ..ClientView::default() });
        survey.record.need.as_mut().unwrap().setup.producers.count = count;
        let load = [("producers", count.unwrap_or(2)), ("in_flight_max", 5)];
        survey.results[0]
            .workload
            .load
            .extend(load.map(|(key, count)| (key.to_owned(), json!(count))));
        assert_is(&survey, outcome, &words);
    }
}

#[test]
fn chosen_producers_do_not_excuse_brokers_whose_single_requests_miss_the_limit() {
    // Five requests queue on a connection, and the limit is 30 ms.
    for (p99_ms, outcome, words) in [
        (140, Outcome::Inconclusive, "ackmark chose too few"),
        (160, Outcome::Fails, "slow responses"),
    ] {
        let mut survey =
            behind(ClientView { fastest_response_ms: Some(7.0), ..ClientView::default() });
        let result = &mut survey.results[0];
        result.workload.load.insert("producers".to_owned(), json!(2));
        result.workload.load.insert("in_flight_max".to_owned(), json!(5));
        let service = &mut result.cells[0].latency.acknowledged_service;
        service.percentiles_ns.insert("p99".to_owned(), p99_ms * 1_000_000);
        assert_is(&survey, outcome, &[words]);
    }
}

#[test]
fn a_long_linger_needs_a_long_run_only_if_batches_do_not_fill() {
    let mut need = Need {
        system: System::Existing,
        bytes_per_s: 1_024e3,
        linger_us: Some(100_000),
        ..need(30.0)
    };
    assert_eq!(need.run_s_min(), 16.0);
    need.setup.producers.batch_bytes = Some(1 << 20);
    assert_eq!(need.run_s_min(), 107.0);
    need.setup.producers.count = Some(5);
    assert_eq!(need.run_s_min(), 23.0);
}

#[test]
fn the_control_gets_the_users_producers_and_flushes_as_kafka_does() {
    let mut record = on(System::Kafka, "page-cache", 0, ClientView::default()).record;
    let setup = &mut record.need.as_mut().unwrap().setup;
    setup.producers.count = Some(7);
    setup.producers.in_flight = Some(2);
    setup.flushing = Some(Flushing { messages: Some(50), interval_ms: None });
    let site = Site { free_bytes: 1 << 36, memory_bytes: u64::MAX, run_s: 20.0 };
    for part in [Part::Need, Part::Control, Part::Fast] {
        let workload = Workload::from_text(Path::new("w"), &part.toml(&record, &site)).unwrap();
        assert_eq!((workload.load.producers, workload.load.in_flight_max), (7, 2));
        let flushes =
            matches!(workload.cells()[0].durability, PageCacheFlush(flush) if flush.messages == 50);
        assert_eq!(flushes, part != Part::Need);
    }
}
