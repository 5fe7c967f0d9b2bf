//! Tests the workloads of the long outage, and its findings for simulated results.

use std::time::Duration;

use super::findings::{self, Event, Unusable};
use super::incident::Incident;
use super::load::{Adjustable, Cause};
use super::plan::{Gate, LongChoices, LongPlan, Threads};
use super::stored::{LongClient, LongOutage};
use crate::analysis::results::folder;
use crate::analysis::results::outages::long::LongOutageDetails;
use crate::analysis::results::outages::{HoldUp, Outage, TWO_FOLLOWERS};
use crate::analysis::results::schema::{RunResult, StatusReason};
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::config::workload::{FaultKind, Fetching, Role, Target};
use crate::kafka::types::{BrokerId, HwmGate};
use crate::studies::isr_cost::plan::{Choices, Plan};
use crate::studies::isr_cost::tests::{choices, record_of, words};
use crate::studies::isr_cost::{cautions, summary};
use crate::studies::shared::system::System;

const THREADS: Threads = Threads { shards: 4, producers: 2, are_pinned: true };
const LEAD_S: f64 = 5.0;
/// The longest wait for the controller when the followers rejoin.
const REJOIN_NS: u64 = 52_600_000;
const RECORDS_PER_S: f64 = 50_000.0;

fn load(outage_s: u64, system: System) -> LongChoices {
    let outage = Duration::from_secs(outage_s);
    LongChoices {
        outage,
        bytes_per_s: 50e6,
        partitions: 24,
        record_bytes: 1_000,
        system,
        fetching: Fetching::KAFKA,
        adjustable: Adjustable::Nothing,
        lowered: None,
    }
}

fn plan(outage_s: u64, system: System) -> LongPlan {
    LongPlan::new(Incident::Freeze, &choices(3, 2, &[]), load(outage_s, system), THREADS).unwrap()
}

fn plan_of(incident: Incident, replicas: u32, min_isr: u32, outage_s: u64) -> LongPlan {
    let choices = choices(replicas, min_isr, &[]);
    LongPlan::new(incident, &choices, load(outage_s, System::Ackmark), THREADS).unwrap()
}

fn sentences(incidents: &[LongOutage], replicas: u32, min_isr: u32) -> String {
    words(&summary::render(&record_of(&choices(replicas, min_isr, &[]), incidents)))
}

/// Simulates a run in which the followers copy `speed` times as fast as the load, and the load goes
/// on for at most a minute after their return.
fn result(plan: &LongPlan, gate: Gate, speed: f64) -> RunResult {
    let ns = |seconds: f64| (seconds * 1e9) as u64;
    let outage_s = plan.load.outage.as_secs_f64();
    let detection_s = match (plan.incident, gate) {
        (Incident::Restart, _) => 0.1,
        (_, Gate::With) => 7.2,
        (_, Gate::Without) => 8.5,
    };
    let leaves_isr = plan.incident != Incident::SlowDisk;
    let absent = if leaves_isr { plan.faulty_brokers() } else { 0 };
    let is_ours = plan.load.system != System::Kafka;
    let needed_s = if speed > 1.0 { outage_s / (speed - 1.0) } else { f64::INFINITY };
    let (catch_up_s, recovered) = (needed_s.min(60.0), needed_s <= 60.0);
    let held = |worst_s: f64, late_s: f64| {
        let timeline_us = vec![1_000, ns(worst_s) / 1_000, 500];
        Some(HoldUp {
            worst_ns: ns(worst_s),
            held_ns: ns(late_s),
            timeline_us,
            controller_ns: is_ours.then_some(ns(worst_s).min(26_000_000)),
            ..HoldUp::default()
        })
    };
    let (reads, other_s) = match gate {
        Gate::With if plan.expects_gate() => {
            (held(outage_s, outage_s + catch_up_s), outage_s.min(30.0))
        }
        _ => (held(detection_s, detection_s + catch_up_s), detection_s),
    };
    let same_s = if plan.expects_gate() { outage_s } else { detection_s };
    let rejoin_ns = if is_ours && leaves_isr { REJOIN_NS } else { 0 };
    let details = LongOutageDetails {
        detection_ns: leaves_isr.then(|| ns(detection_s)),
        smallest_isr: Some((plan.cluster.replication_factor - absent) as usize),
        downtime_ns: matches!(plan.incident, Incident::Restart | Incident::Crash)
            .then(|| ns(outage_s)),
        incomplete_after_return_ns: ns(catch_up_s) + rejoin_ns,
        late_after_return_ns: ns(catch_up_s),
        rejoin_waits_ns: (is_ours && leaves_isr).then_some((26_200_000, REJOIN_NS)),
        healthy_writes_ns: Some(2_100_000),
        writes: held(same_s, same_s),
        reads: held(same_s, same_s),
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
    result.workload.name = gate.workload_name(plan.incident);
    result.cells.truncate(1);
    let window = SteadyWindow { outages: vec![outage], ..SteadyWindow::default() };
    result.cells[0].steady_state = Some(SteadyState::new(window, &[], Vec::new()));
    let repeat = &mut result.cells[0].repeats[0];
    repeat.measured_s = LEAD_S + outage_s + catch_up_s;
    repeat.counts.consumed_records = (RECORDS_PER_S * (LEAD_S + speed * catch_up_s)) as u64;
    result
}

/// Returns the findings of a simulated `incident` with three replicas and min ISR 2, and the results
/// of its runs.
pub(in crate::studies::isr_cost) fn simulated(
    incident: Incident,
    outage_s: u64,
    speed: f64,
    system: System,
) -> (LongOutage, Vec<RunResult>) {
    let plan = LongPlan::new(incident, &choices(3, 2, &[]), load(outage_s, system), THREADS);
    measured(&plan.unwrap(), speed)
}

fn measured(plan: &LongPlan, speed: f64) -> (LongOutage, Vec<RunResult>) {
    let gates = &Gate::BOTH[..=usize::from(plan.expects_gate())];
    let results: Vec<RunResult> = gates.iter().map(|gate| result(plan, *gate, speed)).collect();
    let mut events = results.iter().map(|result| Event::usable(plan, result).unwrap());
    let workload = plan.workload(Gate::With, Duration::from_secs(60)).unwrap();
    let found = findings::of(plan, &workload, events.next().unwrap(), events.next());
    (found, results)
}

#[test]
fn every_incident_has_its_fault_and_kafka_s_append_linger() {
    let broker = Target::Node(Role::Broker(BrokerId(2)));
    let follower = (FaultKind::Pause, Target::Node(Role::Follower));
    for (incident, expected) in [
        (Incident::Freeze, &[follower, follower][..]),
        (Incident::Restart, &[(FaultKind::Stop, broker)]),
        (Incident::Crash, &[(FaultKind::Kill, broker)]),
        // A fifth of 50 MB/s.
        (Incident::SlowDisk, &[(FaultKind::SlowWrite(Duration::from_millis(100)), broker)]),
    ] {
        let workload = plan_of(incident, 3, 2, 20).workload(Gate::With, Duration::from_secs(10));
        let workload = workload.unwrap();
        let faults: Vec<_> = workload.faults.iter().map(|one| (one.kind, one.target)).collect();
        assert_eq!(faults, expected);
        assert_eq!(workload.cluster.metadata_append_linger, Duration::from_millis(25));
    }
}

#[test]
fn a_second_run_is_planned_only_if_the_isr_can_fall_below_min_isr() {
    let expected = |replicas, outage_s| {
        Incident::ALL.map(|incident| plan_of(incident, replicas, 2, outage_s).expects_gate())
    };
    assert_eq!(expected(3, 60), [true, false, false, false]);
    assert_eq!(expected(2, 30), [true, true, true, false]);
    assert_eq!(expected(2, 31), [true; 4]);
}

#[test]
fn a_gate_that_never_closed_costs_nothing_and_the_headline_says_what_would_close_it() {
    let found =
        |incident, replicas, min_isr| measured(&plan_of(incident, replicas, min_isr, 20), 3.0).0;
    let spared = [Incident::Restart, Incident::Crash].map(|incident| found(incident, 3, 2));
    assert!(spared.iter().flat_map(|long| &long.gate_costs).all(|cost| cost.added_ms == 0.0));
    let text = sentences(&spared, 3, 2);
    let opening = "When one broker restarts or crashes, with an outage of 20 s at 50 MB/s, the \
                   min-ISR gate never closes and costs nothing. The wait for the controller delays \
                   an ISR change by 26.2 to 53 ms. Worst wait";
    assert!(text.starts_with(opening), "{text}");
    assert!(text.contains("would close the gate with min ISR 3 or with 2 replicas."), "{text}");
    // No value is shown for the run without the gate, which never took place.
    assert!(text.contains("restart 0.0 0.1 0.1 0.1 crash 0.0 7.2 7.2 7.2 "), "{text}");
    assert!(sentences(&[found(Incident::Crash, 3, 1)], 3, 1).contains("gate with min ISR 3. "));

    let text =
        sentences(&[Incident::Restart, Incident::SlowDisk].map(|one| found(one, 2, 2)), 2, 2);
    assert!(text.contains("the min-ISR gate adds 20 s to acks=1 reads and 20 s to"), "{text}");
    assert!(text.contains("restart 0.0/0.0 20.0/0.1 20.0/20.0 20.0/0.1 "), "{text}");
    assert!(text.contains("would close the gate if its broker fell 45 s behind."), "{text}");
}

/// Returns the findings of the one run of `plan`, after `change` has altered its details.
fn altered(plan: &LongPlan, change: impl Fn(&mut LongOutageDetails)) -> LongOutage {
    let mut result = result(plan, Gate::With, 3.0);
    let outage = &mut result.cells[0].steady_state.as_mut().unwrap().windows[0].outages[0];
    change(outage.long.as_deref_mut().unwrap());
    let workload = plan.workload(Gate::With, Duration::from_secs(60)).unwrap();
    let event = Event::usable(plan, &result).unwrap();
    findings::of(plan, &workload, event, event.fell_below_min_isr(plan).then_some(event))
}

#[test]
fn a_stall_of_acks_all_is_put_down_to_catching_up_only_if_it_began_after_the_return() {
    // Step 50 is the first after the fault.
    let stalled = |incident, ages_ms: &[(usize, u64)]| {
        altered(&plan_of(incident, 3, 2, 20), |details| {
            let writes = details.writes.as_mut().unwrap();
            (writes.threshold_ns, writes.timeline_us) = (260_000_000, vec![5_000; 100]);
            ages_ms.iter().for_each(|(step, ms)| writes.timeline_us[*step] = 1_000 * ms);
        })
    };
    let stall_ms = |incident, ages_ms: &[(usize, u64)]| stalled(incident, ages_ms).return_stall_ms;
    assert_eq!(stall_ms(Incident::Crash, &[(22, 9_000), (58, 3_300)]), Some(3_300.0));
    assert_eq!(stall_ms(Incident::Crash, &[(49, 9_000), (50, 9_400)]), None);
    assert_eq!(stall_ms(Incident::Restart, &[(1, 3_300), (58, 500)]), None);
    assert_eq!(stall_ms(Incident::SlowDisk, &[(58, 3_300)]), None);

    let text = sentences(&[stalled(Incident::Restart, &[(58, 3_300)])], 3, 2);
    let sentence = "acks=all writes stall for 3.3 s, because the high watermark waits for it to";
    assert!(text.contains(sentence), "{text}");
    assert!(!sentences(&[stalled(Incident::Restart, &[])], 3, 2).contains("stall"));
}

#[test]
fn a_slow_controller_is_named_and_does_not_change_the_copying_rate() {
    let found = |delay: &str, commits_ns: u64| {
        let choices = choices(3, 2, &[("commit_delay", delay)]);
        let plan = LongPlan::new(Incident::Restart, &choices, load(20, System::Ackmark), THREADS);
        let found = altered(&plan.unwrap(), |details| {
            details.rejoin_waits_ns = Some((commits_ns / 2, commits_ns));
            details.incomplete_after_return_ns += commits_ns - REJOIN_NS;
        });
        (found.copy_bytes_per_s, words(&summary::render(&record_of(&choices, &[found]))))
    };
    let (rate, text) = found("2s", 4_000_000_000);
    assert_eq!(rate, Some(150e6));
    assert!(text.contains("The flags set commit_delay=2s."), "{text}");
    // Such a commit outlasts the 10 s of copying.
    assert_eq!(found("11s", 22_000_000_000).0, None);
}

#[test]
fn a_freeze_shows_the_copying_rate_only_if_the_commits_are_a_small_part_of_the_catching_up() {
    let rate = |delay: &str, commits_ns: u64| {
        let choices = choices(3, 2, &[("commit_delay", delay)]);
        let plan = LongPlan::new(Incident::Freeze, &choices, load(20, System::Ackmark), THREADS);
        altered(&plan.unwrap(), |details| details.rejoin_waits_ns = Some((commits_ns, commits_ns)))
            .copy_bytes_per_s
    };
    assert!(rate("0s", REJOIN_NS).is_some());
    assert_eq!(rate("500ms", 1_000_000_000), rate("0s", REJOIN_NS));
    assert_eq!(rate("2s", 4_000_000_000), None);
}

#[test]
fn an_incident_is_planned_and_reported_with_the_timeouts_that_it_runs_with() {
    let planned = |incident, system, outage_s, settings: &[(&str, &str)]| {
        LongPlan::new(incident, &choices(2, 2, settings), load(outage_s, system), THREADS)
    };
    let slow_disk =
        |lag| planned(Incident::SlowDisk, System::Ackmark, 24, &[("replica_lag_time_max", lag)]);
    assert_eq!(["10s", "24s"].map(|lag| slow_disk(lag).unwrap().expects_gate()), [true, false]);
    assert!(slow_disk("500ms").is_err() && slow_disk("501ms").is_ok());

    let timeouts = "broker.session.timeout.ms=18000,replica.lag.time.max.ms=10000";
    let crash = |outage_s| {
        planned(Incident::Crash, System::Kafka, outage_s, &[("kafka_properties", timeouts)])
    };
    assert!(crash(21).unwrap_err().ends_with("--long-outage of at least 22s"));
    let text = sentences(&[measured(&crash(22).unwrap(), 3.0).0], 2, 2);
    assert!(text.contains("timeout was 18 s") && text.contains("the lag limit 10 s."), "{text}");
}

#[test]
fn a_downtime_is_named_only_if_it_differs_from_the_planned_outage() {
    let text = |downtime_ms: f64| {
        let mut found = measured(&plan_of(Incident::Restart, 2, 2, 20), 3.0).0;
        found.downtime_ms = Some(downtime_ms);
        sentences(&[found], 2, 2)
    };
    assert!(text(36_000.0).contains("the broker was down for 36 s instead of 20 s."));
    assert!(!text(21_900.0).contains("was down for"));
}

#[test]
fn a_broker_that_no_reader_waited_for_has_no_copying_rate_until_it_rejoins() {
    let restart = |speed| simulated(Incident::Restart, 20, speed, System::Ackmark).0;
    assert_eq!(restart(3.0).copy_bytes_per_s, Some(150e6));
    assert_eq!(restart(0.9).copy_bytes_per_s, None);
    assert!(sentences(&[restart(0.9)], 3, 2).contains("had not caught up when the load ended"));
}

#[test]
fn the_two_workloads_differ_only_in_the_gate_and_have_the_user_s_settings() {
    let settings = [("replica_lag_time_max", "10s"), ("linger", "2ms")];
    let workloads = |choices: &Choices, system| {
        let plan = LongPlan::new(Incident::Freeze, choices, load(20, system), THREADS).unwrap();
        Gate::BOTH.map(|gate| plan.workload(gate, Duration::from_secs(30)).unwrap())
    };
    let [with, mut without] = workloads(&choices(5, 3, &settings), System::Ackmark);
    let cluster = &with.cluster;
    assert_eq!(
        [cluster.session_timeout, cluster.replica_lag_time_max].map(|time| time.as_secs()),
        [9, 10]
    );
    assert_eq!((cluster.retention_bytes, with.load.linger.as_millis()), (None, 2));
    assert_eq!((with.faults.len(), with.cells()[0].cluster.shards), (3, 1));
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
    use Incident::{Crash, Freeze, Restart, SlowDisk};
    let refusal = |incident, min_isr, session, outage_s| {
        let choices = choices(3, min_isr, &[("session_timeout", session)]);
        LongPlan::new(incident, &choices, load(outage_s, System::Ackmark), THREADS).err()
    };
    assert!(refusal(Freeze, 1, "9s", 20).unwrap().contains("min ISR 1"));
    // The controller notices an expired session up to an eighth of the timeout later.
    for (incident, session, least_s) in
        [(Freeze, "18s", 22), (Freeze, "32s", 38), (Freeze, "5m", 47), (Crash, "48s", 56)]
    {
        let reason = refusal(incident, 2, session, least_s - 1).unwrap();
        assert!(reason.ends_with(&format!("--long-outage of at least {least_s}s")), "{reason}");
        assert_eq!(refusal(incident, 2, session, least_s), None);
    }
    for (incident, session) in [(Freeze, "9s"), (Crash, "9s"), (Restart, "5m"), (SlowDisk, "5m")] {
        assert_eq!(refusal(incident, 2, session, 12), None);
    }
    assert_eq!(refusal(Restart, 1, "9s", 12), None);
}

#[test]
fn every_cost_counts_from_the_isr_change_that_decides_the_wait_without_the_gate() {
    let (found, _) = simulated(Incident::Freeze, 20, 3.0, System::Ackmark);
    assert_eq!((found.detection_ms, found.catch_up_ms), (Some(8_500.0), Some(10_000.0)));
    assert_eq!((found.copy_bytes_per_s, found.catch_up_per_s()), (Some(150e6), Some(0.5)));
    let added_ms = LongClient::ALL.map(|client| found.cost(client).unwrap().added_ms);
    assert_eq!(added_ms, [0.0, 11_500.0, 0.0, 0.0, 11_500.0]);
    assert_eq!(found.cost(LongClient::Acks1Reads).unwrap().late_with_ms, 30_000.0);
}

#[test]
fn kafka_has_no_controller_wait_and_no_client_for_which_min_isr_1_is_no_stand_in() {
    let (found, _) = simulated(Incident::Freeze, 20, 3.0, System::Kafka);
    let clients: Vec<LongClient> = found.gate_costs.iter().map(|cost| cost.client).collect();
    assert_eq!(
        clients,
        [LongClient::Acks1Writes, LongClient::Acks1Reads, LongClient::OtherPartitions]
    );
    assert_eq!(found.controller_wait_ms, None);
    assert!(sentences(&[found], 3, 2).contains("Min ISR 1 stood in"));
    let (restart, _) = simulated(Incident::Restart, 20, 3.0, System::Kafka);
    assert_eq!(restart.gate_costs.len(), LongClient::ALL.len(), "one run needs no stand-in");
}

#[test]
fn followers_that_did_not_catch_up_get_their_copying_rate_from_the_records_read() {
    for (speed, phrase) in [
        (0.9, "the followers never catch up at this load, because they copy only 45 MB/s"),
        (1.1, "catching up at 55 MB/s would take about 200 s"),
    ] {
        let (found, _) = simulated(Incident::Freeze, 20, speed, System::Ackmark);
        assert_eq!(found.catch_up_ms, None);
        let text = sentences(&[found], 3, 2);
        assert!(text.contains(phrase), "{text}");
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
        result.cells[0].repeats[0].status_reason = Some(StatusReason::WriteCap);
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

/// Returns the plan of `incident` at `megabytes_per_s`, over a round trip of 10 ms.
fn distant(incident: Incident, megabytes_per_s: f64) -> LongPlan {
    let load = LongChoices { bytes_per_s: 1e6 * megabytes_per_s, ..load(20, System::Ackmark) };
    LongPlan::new(incident, &choices(3, 2, &[("zone_rtt", "10ms")]), load, THREADS).unwrap()
}

#[test]
fn a_follower_has_one_fetcher_on_any_machine_unless_the_user_asks_for_more() {
    let cluster = |fetchers| {
        let mut plan = plan(20, System::Ackmark);
        plan.load.fetching.fetchers = fetchers;
        let cluster = plan.workload(Gate::With, Duration::from_secs(10)).unwrap().cluster;
        assert_eq!(cluster.fetching, Some(plan.load.fetching));
        (cluster.shards, cluster.pin)
    };
    assert_eq!([1, 4, 5].map(cluster), [(1, true), (4, true), (5, false)]);
}

#[test]
fn a_load_beyond_the_socket_buffers_is_an_answer_with_a_remedy_and_a_slow_machine_is_not() {
    let overload = |plan: &LongPlan| {
        let workload = plan.workload(Gate::With, Duration::from_secs(10)).unwrap();
        findings::of_overload(plan, &workload, &result(plan, Gate::With, 1.0), 7.8e6)
    };
    let text = sentences(&[overload(&distant(Incident::Freeze, 12.0)).unwrap()], 3, 2);
    assert!(
        text.starts_with("The followers never catch up at this load: of the 12 MB/s"),
        "{text}"
    );
    for phrase in ["only 7.8 MB/s", "at most 7.9 MB/s", "--socket-buffer 256KiB", "--fetchers 4"] {
        assert!(text.contains(phrase), "{text}");
    }
    assert!(overload(&distant(Incident::Freeze, 6.0)).is_none());
    assert!(overload(&plan(20, System::Ackmark)).is_none());
    // Three leaders have a connection each.
    let is_overload = |rate| overload(&distant(Incident::Restart, rate)).is_some();
    assert_eq!([12.0, 25.0].map(is_overload), [false, true]);
}

#[test]
fn the_socket_buffers_are_named_only_if_they_limited_the_copying() {
    let is_named = |speed| {
        let (found, _) = measured(&distant(Incident::Freeze, 2.0), speed);
        sentences(&[found], 3, 2).contains("--socket-buffer")
    };
    assert_eq!([4.0, 2.0].map(is_named), [true, false]);
}

#[test]
fn only_the_user_s_flags_and_a_lack_of_room_start_a_new_series() {
    let cluster = Plan::of_cluster(&choices(3, 2, &[])).unwrap();
    let series = |long: &LongOutage| {
        let values = long.single_values(&cluster);
        (values.name, values.settings)
    };
    let with_load = |load: LongChoices| {
        let mut plan = plan(20, System::Ackmark);
        plan.load = load;
        measured(&plan, 3.0).0
    };
    let usual = LongChoices { adjustable: Adjustable::Rate, ..load(20, System::Ackmark) };
    let earlier = LongOutage { fetching: None, ..with_load(usual) };
    assert_eq!(series(&with_load(usual)), series(&earlier));

    let lowered = |cause| series(&with_load(usual.lower_rates(cause).next().unwrap()));
    assert_eq!(lowered(Cause::SocketBuffer), series(&earlier));
    assert_eq!(lowered(Cause::Speed), series(&earlier));
    assert_eq!(lowered(Cause::Room).0, "long outage at 25 MB/s");
    let fetching = Fetching { fetchers: 2, ..Fetching::KAFKA };
    assert_ne!(series(&with_load(LongChoices { fetching, ..usual })), series(&earlier));
}
