//! Tests the workloads of the long outage, and its findings for simulated results.

use std::time::Duration;

use super::findings::{self, Event, Unusable};
use super::plan::{Gate, LongChoices, LongPlan, Threads};
use super::stored::{LongClient, LongOutage};
use crate::analysis::results::folder;
use crate::analysis::results::outages::long::LongOutageDetails;
use crate::analysis::results::outages::{HoldUp, Outage, TWO_FOLLOWERS};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::harness::runner::session::WRITE_CAP_REACHED;
use crate::kafka::types::HwmGate;
use crate::studies::isr_cost::cautions;
use crate::studies::isr_cost::plan::Choices;
use crate::studies::isr_cost::tests::choices;
use crate::studies::shared::system::System;

const THREADS: Threads = Threads { shards: 4, producers: 2, are_pinned: true };
const LEAD_S: f64 = 5.0;
const RECORDS_PER_S: f64 = 50_000.0;

fn load(outage_s: u64, system: System) -> LongChoices {
    let outage = Duration::from_secs(outage_s);
    LongChoices { outage, bytes_per_s: 50e6, partitions: 24, record_bytes: 1_000, system }
}

fn plan(outage_s: u64, system: System) -> LongPlan {
    LongPlan::new(&choices(3, 2, &[]), load(outage_s, system), THREADS).unwrap()
}

/// Simulates a run in which the followers copy `speed` times as fast as the load, and the load goes
/// on for at most a minute after their return.
fn result(plan: &LongPlan, gate: Gate, speed: f64) -> RunResult {
    let ns = |seconds: f64| (seconds * 1e9) as u64;
    let outage_s = plan.load.outage.as_secs_f64();
    let detection_s = if gate == Gate::With { 7.2 } else { 8.5 };
    let needed_s = if speed > 1.0 { outage_s / (speed - 1.0) } else { f64::INFINITY };
    let (catch_up_s, recovered) = (needed_s.min(60.0), needed_s <= 60.0);
    let held = |worst_s: f64, late_s: f64| {
        let timeline_us = vec![1_000, ns(worst_s) / 1_000, 500];
        Some(HoldUp {
            worst_ns: ns(worst_s),
            held_ns: ns(late_s),
            timeline_us,
            ..HoldUp::default()
        })
    };
    let (reads, other_s) = match gate {
        Gate::With => (held(outage_s, outage_s + catch_up_s), outage_s.min(30.0)),
        Gate::Without => (held(detection_s, detection_s + catch_up_s), detection_s),
    };
    let details = LongOutageDetails {
        detection_ns: Some(ns(detection_s)),
        late_after_return_ns: ns(catch_up_s),
        rejoin_waits_ns: (plan.load.system != System::Kafka).then_some((1_200_000, 2_600_000)),
        healthy_writes_ns: Some(2_100_000),
        writes: held(outage_s, outage_s),
        reads: held(outage_s, outage_s),
        other_writes: held(other_s, other_s),
        separate_writes: held(detection_s, detection_s),
    };
    let outage = Outage {
        event: TWO_FOLLOWERS.to_owned(),
        at_us: ns(LEAD_S) / 1_000,
        fault_ns: ns(outage_s),
        recovered,
        writes: held(0.04, 0.0),
        reads,
        long: Some(Box::new(details)),
        ..Outage::default()
    };
    let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
    result.workload.name = gate.workload_name().to_owned();
    result.cells.truncate(1);
    let window = SteadyWindow { outages: vec![outage], ..SteadyWindow::default() };
    result.cells[0].steady_state = Some(SteadyState::new(window, &[], Vec::new()));
    let repeat = &mut result.cells[0].repeats[0];
    repeat.measured_s = LEAD_S + outage_s + catch_up_s;
    repeat.counts.consumed_records = (RECORDS_PER_S * (LEAD_S + speed * catch_up_s)) as u64;
    result
}

/// Returns the findings of a simulated long outage, and the results of its two runs.
pub(in crate::studies::isr_cost) fn simulated(
    outage_s: u64,
    speed: f64,
    system: System,
) -> (LongOutage, Vec<RunResult>) {
    let plan = plan(outage_s, system);
    let results = Gate::BOTH.map(|gate| result(&plan, gate, speed));
    let events = results.each_ref().map(|result| Event::usable(&plan, result).unwrap());
    let workload = plan.workload(Gate::With, Duration::from_secs(60)).unwrap();
    (findings::of(&plan, &workload, events), results.into())
}

#[test]
fn the_two_workloads_differ_only_in_the_gate_and_keep_kafka_s_timeouts() {
    let settings = [("replica_lag_time_max", "1s"), ("retention_bytes", "8MiB"), ("linger", "2ms")];
    let workloads = |choices: &Choices, system| {
        let plan = LongPlan::new(choices, load(20, system), THREADS).unwrap();
        Gate::BOTH.map(|gate| plan.workload(gate, Duration::from_secs(30)).unwrap())
    };
    let [with, mut without] = workloads(&choices(5, 3, &settings), System::Ackmark);
    let cluster = &with.cluster;
    assert_eq!(
        [cluster.session_timeout, cluster.replica_lag_time_max].map(|time| time.as_secs()),
        [9, 30]
    );
    assert_eq!((cluster.retention_bytes, with.load.linger.as_millis()), (None, 2));
    assert_eq!((with.faults.len(), with.cells()[0].cluster.shards), (3, 2));
    assert_eq!(without.cells()[0].hwm_gate, HwmGate::Legacy);
    (without.name, without.matrix.hwm_gates) = (with.name.clone(), with.matrix.hwm_gates.clone());
    assert_eq!(with, without);

    let [with, mut without] = workloads(&choices(3, 2, &[]), System::Kafka);
    assert_eq!([with.cluster.min_isr, without.cluster.min_isr], [2, 1]);
    // The offsets topic takes its min ISR from the cluster's.
    (without.cluster.min_isr, without.cluster.offsets_topic.min_isr) = (2, 2);
    assert_eq!((with.cluster, with.load), (without.cluster, without.load));
    assert_eq!((with.matrix, with.faults), (without.matrix, without.faults));

    for system in [System::Ackmark, System::Kafka] {
        let null_test = Choices { is_null_test: true, ..choices(3, 2, &[]) };
        let [with, mut without] = workloads(&null_test, system);
        without.name.clone_from(&with.name);
        assert_eq!(with, without);
    }
}

#[test]
fn an_outage_in_which_the_gate_cannot_act_is_refused_and_its_neighbour_is_not() {
    let refusal = |min_isr, session, outage_s| {
        let choices = choices(3, min_isr, &[("session_timeout", session)]);
        LongPlan::new(&choices, load(outage_s, System::Ackmark), THREADS).err()
    };
    assert!(refusal(1, "9s", 20).unwrap().contains("min ISR 1"));
    assert!(refusal(2, "18s", 20).unwrap().ends_with("--long-outage of at least 21s"));
    assert!(refusal(2, "5m", 47).unwrap().ends_with("at least 48s"));
    assert_eq!(
        [refusal(2, "9s", 12), refusal(3, "17s", 20), refusal(2, "5m", 48)],
        [None, None, None]
    );
}

#[test]
fn every_cost_counts_from_the_isr_change_that_decides_the_wait_without_the_gate() {
    let (found, _) = simulated(20, 3.0, System::Ackmark);
    assert_eq!((found.detection_ms, found.catch_up_ms), (8_500.0, Some(10_000.0)));
    assert_eq!((found.copy_bytes_per_s, found.catch_up_per_s()), (150e6, Some(0.5)));
    let added_ms = LongClient::ALL.map(|client| found.cost(client).unwrap().added_ms);
    assert_eq!(added_ms, [0.0, 11_500.0, 0.0, 0.0, 11_500.0]);
    assert_eq!(found.cost(LongClient::Acks1Reads).unwrap().late_with_ms, 30_000.0);
}

#[test]
fn kafka_has_no_controller_wait_and_no_client_for_which_min_isr_1_is_no_stand_in() {
    let (found, _) = simulated(20, 3.0, System::Kafka);
    let clients: Vec<LongClient> = found.gate_costs.iter().map(|cost| cost.client).collect();
    assert_eq!(
        clients,
        [LongClient::Acks1Writes, LongClient::Acks1Reads, LongClient::OtherPartitions]
    );
    assert_eq!(found.controller_wait_ms, None);
    assert!(found.tested(3, 2).contains("Min ISR 1 stood in"));
}

#[test]
fn followers_that_did_not_catch_up_get_their_copying_rate_from_the_records_read() {
    for (speed, phrase) in [
        (0.9, "The followers never catch up, because they copy only 45 MB/s"),
        (1.1, "Catching up at 55 MB/s would then take about 200 s"),
    ] {
        let (found, _) = simulated(20, speed, System::Ackmark);
        assert_eq!(found.catch_up_ms, None);
        assert!(found.headline().contains(phrase), "{}", found.headline());
    }
}

#[test]
fn free_page_reporting_puts_only_a_buffered_long_outage_in_doubt() {
    let is_doubted = |mode: &str, is_reporting: bool, has_outage: bool| {
        let mut result = result(&plan(20, System::Ackmark), Gate::With, 3.0);
        result.environment.free_page_reporting = is_reporting.into();
        result.cells[0].factors.durability = mode.to_owned();
        result.cells[0].steady_state.take_if(|_| !has_outage);
        cautions::of(&[result]).iter().any(|text| text.ends_with("the copying rate varies"))
    };
    assert!(is_doubted("fsync", true, true) && is_doubted("page-cache", true, true));
    assert!(!is_doubted("direct-dsync", true, true));
    assert!(!is_doubted("fsync", false, true) && !is_doubted("fsync", true, false));
}

#[test]
fn a_run_without_a_usable_outage_gives_its_reason() {
    let plan = plan(20, System::Ackmark);
    let problem = |spoil: fn(&mut RunResult)| {
        let mut result = result(&plan, Gate::With, 3.0);
        spoil(&mut result);
        Event::usable(&plan, &result).err().unwrap()
    };
    fn outages(result: &mut RunResult) -> &mut Vec<Outage> {
        &mut result.cells[0].steady_state.as_mut().unwrap().windows[0].outages
    }
    assert_eq!(problem(|result| outages(result)[0].machine_paused = true), Unusable::MachinePaused);
    let undetected =
        problem(|result| outages(result)[0].long.as_mut().unwrap().detection_ns = None);
    assert!(undetected.reason().contains("never left the ISR"));
    let capped = problem(|result| {
        result.cells[0].repeats[0].status_reason = Some(WRITE_CAP_REACHED.to_owned());
    });
    assert!(capped.reason().contains("--max-write"));
    let overloaded = problem(|result| {
        outages(result).clear();
        let repeat = &mut result.cells[0].repeats[0];
        (repeat.measured_s, repeat.counts.consumed_records) = (4.0, 100_000);
    });
    assert!(overloaded.reason().starts_with("only 25 MB/s of 50 MB/s reached the readers"));
    assert!(overloaded.reason().ends_with("try --rate 12MB/s"));
}
