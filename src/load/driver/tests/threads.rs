//! Runs cells on several threads, over real sockets.

use std::sync::atomic::Ordering;

use super::tcp::listen;
use super::*;
use crate::config::workload::Partitioner;
use crate::load::driver::run::run_cell;
use crate::load::driver::{Phase, payload};

fn threads(threads: usize, separate_consumers: bool) -> CellSpec {
    CellSpec { threads, separate_consumers, ..brief() }
}

fn brief() -> CellSpec {
    let (warmup, duration) = (Duration::from_millis(100), Duration::from_millis(300));
    let long = Duration::from_secs(60);
    CellSpec {
        partitions: 5,
        warmup,
        duration,
        request_timeout: long,
        drain_timeout: long,
        ..spec()
    }
}

#[test]
fn threads_keep_one_schedule_and_count_every_record_once() {
    let keyed = CellSpec { partitioner: Partitioner::KeyRandom, key_count: 99, ..threads(2, true) };
    for (spec, expected) in
        [(threads(1, true), (1, 1)), (threads(8, false), (5, 0)), (keyed, (2, 2))]
    {
        let (server, spec) = (listen(false), CellSpec { idempotent: true, ..spec });
        let bootstrap = server.lock().unwrap().fake.address(0);
        let (outcome, evidence) =
            run_cell(bootstrap, &spec, &Controls::default(), &AtomicBool::new(false), &mut |_| {})
                .unwrap();
        assert_eq!((evidence.threads.producers, evidence.threads.consumers), expected);
        let counted = [
            outcome.counts.records_due,
            outcome.acknowledged_latency.response.count(),
            outcome.consumed_latency.response.count(),
            outcome.schedule_lag.count(),
            outcome.stages.sum.count() + outcome.stages.anomaly_count,
            outcome.spans.acknowledged.len() as u64,
            outcome.intervals.iter().map(|interval| interval.records).sum(),
            outcome.counts.records_consumed,
        ];
        assert_eq!(counted, [300; 8]);
        assert!(outcome.intervals.is_sorted_by(|a, b| a.second < b.second));
        let fake = &server.lock().unwrap().fake;
        let verdict = read_back(fake, &spec, &outcome);
        assert!(verdict.is_sound() && verdict.acknowledged == 400, "{verdict:?}");
        let history = outcome.history.unwrap().partitions;
        assert_eq!(history.iter().map(|partition| partition.seen.records()).sum::<u64>(), 400);
        let values =
            fake.logs.iter().flat_map(|log| &log.batches).map(|batch| record::first_value(batch));
        let headers = values.map(|value| payload::parse_header(&value.unwrap().unwrap()).unwrap());
        let mut times: Vec<u64> = headers.map(|header| header.intended.0).collect();
        times.sort_unstable();
        let began = outcome.measured_from.0 - 100 * MS;
        assert_eq!(times, (0..400).map(|index| began + index * MS).collect::<Vec<_>>());
    }
}

#[test]
fn progress_is_merged_and_a_stop_reaches_every_thread() {
    let bootstrap = listen(false).lock().unwrap().fake.address(0);
    let (spec, stop) = (
        CellSpec { duration: Duration::from_secs(60), ..threads(2, true) },
        AtomicBool::new(false),
    );
    let mut progress = |now: Progress<'_>| {
        if now.records_acknowledged > 50 && now.acknowledged.count() == now.records_acknowledged {
            assert_eq!(now.phase, Phase::Measuring);
            stop.store(true, Ordering::Relaxed);
        }
    };
    let (outcome, _) =
        run_cell(bootstrap, &spec, &Controls::default(), &stop, &mut progress).unwrap();
    assert!(outcome.interrupted);
    assert_eq!(outcome.counts.records_due, 60_000);
}

#[test]
fn a_failure_before_the_load_is_reported_with_its_cause() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let spec = CellSpec { setup_timeout: Duration::from_millis(50), ..threads(2, true) };
    let (address, stop) = (silent.local_addr().unwrap(), AtomicBool::new(false));
    let error = run_cell(address, &spec, &Controls::default(), &stop, &mut |_| {}).err();
    assert!(matches!(error, Some(DriverError::Bootstrap { .. })), "{error:?}");
}

#[test]
fn every_thread_produces_to_every_broker() {
    let spec = CellSpec { partitions: 9, brokers: 3, ..threads(3, false) };
    for role in Role::all(&spec, &Controls::default()) {
        let mut leaders: Vec<_> = (0..9)
            .filter(|partition| role.owns(*partition))
            .map(|partition| partition % 3)
            .collect();
        leaders.sort_unstable();
        assert_eq!(leaders, [0, 1, 2]);
    }
}

#[test]
fn a_closed_loop_keeps_its_total_in_flight() {
    for (in_flight, expected) in [(2, vec![1, 1]), (7, vec![3, 2, 2])] {
        let spec = CellSpec { load: LoadMode::ClosedLoop { in_flight }, ..threads(3, false) };
        let roles = Role::all(&spec, &Controls::default());
        assert_eq!(roles.iter().map(|role| role.part_of(in_flight)).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn an_extended_warmup_drops_what_was_measured_and_keeps_the_load_going() {
    for spec in [threads(1, false), threads(2, true)] {
        let bootstrap = listen(false).lock().unwrap().fake.address(0);
        let spec = CellSpec { duration: Duration::from_secs(1), ..spec };
        let controls = Controls::default();
        let mut progress = |now: Progress<'_>| {
            if now.records_sent > 0 {
                controls.warmup_ns.store(S, Ordering::Relaxed);
            }
        };
        let (outcome, _) =
            run_cell(bootstrap, &spec, &controls, &AtomicBool::new(false), &mut progress).unwrap();
        let by_second = outcome.intervals.iter().map(|interval| interval.records).sum();
        assert_eq!(
            [outcome.counts.records_due, outcome.counts.records_consumed, by_second],
            [1_000; 3]
        );
        assert_eq!(told(&outcome), 2_000);
    }
}

#[test]
fn the_merged_service_time_leaves_out_the_wait_in_the_driver() {
    let bootstrap = listen(false).lock().unwrap().fake.address(0);
    let (controls, stop) = (Controls::default(), AtomicBool::new(false));
    let spec = CellSpec { linger: Duration::ZERO, ..threads(2, false) };
    let (outcome, _) = run_cell(bootstrap, &spec, &controls, &stop, &mut |_| {}).unwrap();
    let latency = &outcome.acknowledged_latency;
    let [response, service, lag] = [&latency.response, &latency.service, &outcome.schedule_lag]
        .map(|histogram| histogram.mean_ns().unwrap());
    assert!((service + lag - response).abs() <= 0.002 * response, "{service} {lag} {response}");
}
