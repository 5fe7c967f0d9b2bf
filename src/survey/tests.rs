use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::StandardNormal;
use serde_json::json;

use super::estimate::Estimate;
use super::limit::{Evidence, Limit};
use super::plan::{Host, Plan};
use super::schedule::{LARGE_BUDGET, Schedule, Step};
use super::stored::{Record, Survey, VERSION};
use super::workloads::{Part, Site};
use super::{questions, render};
use crate::config::workload::Workload;
use crate::results::folder;
use crate::results::schema::{Cell, ErrorCount};

const BUDGET: Duration = Duration::from_secs(180);

fn host(cores: u32, disk_bytes_per_s: f64) -> Host {
    Host {
        cores,
        cpus: cores.into(),
        memory_bytes: 256 << 30,
        free_bytes: 1 << 40,
        disk_bytes_per_s,
    }
}

#[test]
fn the_plan_follows_cores_quota_memory_and_disk() {
    let size = |host| {
        let plan = Plan::new(&host, BUDGET);
        (plan.shards, plan.driver_threads, plan.pin)
    };
    let large = host(64, 3e9);
    assert_eq!(size(host(2, 2e8)), (1, 1, false));
    assert_eq!(size(large), (10, 8, true));
    assert_eq!(size(Host { cpus: 12.0, ..large }), (2, 1, false));
    assert_eq!(size(Host { memory_bytes: 4 << 30, ..large }), (2, 2, true));
    assert_eq!(Plan::new(&large, BUDGET).page_cache_per_s, None);
    assert_eq!(Plan::new(&host(64, 1e8), BUDGET).page_cache_per_s, Some(390_000));
    assert_eq!(Plan::new(&Host { free_bytes: 1 << 30, ..large }, LARGE_BUDGET).cell_ms, 300);
}

#[test]
fn every_plan_gives_valid_workloads_and_keeps_its_first_rates() {
    for (cores, disk, budget_s) in [(1, 1e3, 10), (8, 2e8, 180), (24, 1e7, 600), (192, 1e10, 7_200)]
    {
        let mut plan = Plan::new(&host(cores, disk), Duration::from_secs(budget_s));
        plan.calibrate(disk / 1024.0);
        let first = plan;
        plan.calibrate(12_345.0);
        assert_eq!(plan, first);
        let site = Site { direct: cores > 1, free_bytes: 1 << 36, steady_s: budget_s / 2 };
        for part in Step::within(LARGE_BUDGET).into_iter().flat_map(Step::parts) {
            let text = part.toml(&plan, &site, 3);
            let workload = Workload::from_text(Path::new("survey"), &text);
            let cluster = workload.unwrap_or_else(|error| panic!("{error}\n{text}")).cluster;
            assert_eq!((cluster.replication_factor, cluster.min_isr), (3, 2));
        }
    }
}

#[test]
fn rounds_fill_the_budget_evenly_on_fast_and_slow_hosts() {
    for cost in [1, 7, 33].map(Duration::from_secs) {
        let mut schedule = Schedule::new(&Step::within(BUDGET), false, BUDGET);
        let (mut left, mut counts) = (BUDGET, BTreeMap::<Step, u32>::new());
        while let Some((_, step)) = schedule.next(left) {
            left = left.checked_sub(cost).expect("the step fits");
            schedule.record(step, cost);
            *counts.entry(step).or_default() += 1;
        }
        assert!(left < cost);
        assert!(counts.values().all(|count| count.abs_diff(counts[&Step::Isr]) <= 2), "{counts:?}");
    }
}

#[test]
fn throughput_is_measured_first_unless_the_rates_are_known() {
    let first = |step, has_rates| Schedule::new(&[step], has_rates, BUDGET).next(BUDGET);
    assert_eq!(first(Step::Isr, false), Some((1, Step::Throughput)));
    assert_eq!(first(Step::Isr, true), Some((1, Step::Isr)));
    assert_eq!(first(Step::Steady, false), None);
}

#[test]
fn the_range_holds_the_next_surveys_median() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    for (rounds, stall_chance) in [(3, 0.0), (5, 0.0), (6, 0.15), (20, 0.15)] {
        let mut survey = || {
            let round = |_| {
                let stall = if random.random_bool(stall_chance) { 30.0 } else { 1.0 };
                Some(stall * (0.2 * random.sample::<f64, _>(StandardNormal)).exp())
            };
            Estimate::of(&(0..rounds).map(round).collect::<Vec<_>>()).expect("values")
        };
        let holds = |_: &u32| {
            let (low, high) = survey().range.expect("enough rounds");
            (low..=high).contains(&survey().median)
        };
        let held = (0..1_000).filter(holds).count();
        assert!(held >= 900, "{held} of 1000 with {rounds} rounds");
    }
}

#[test]
fn few_rounds_give_no_range_and_a_stall_widens_one_side() {
    assert_eq!(Estimate::of(&[Some(1.0), Some(1.1)]).expect("values").range, None);
    assert_eq!(Estimate::of(&[Some(1.0), None, None]), None);
    let stalled = Estimate::of(&[1.0, 1.02, 0.98, 1.01, 300.0].map(Some)).expect("values");
    assert!(stalled.range.is_some_and(|(low, high)| low > 0.9 && high > 299.0), "{stalled:?}");
}

#[test]
fn the_limit_follows_the_evidence() {
    for (is_synced, shares, limit) in [
        (true, [0.95, 0.1, 0.1, 0.05, 0.01, 0.99], Limit::Disk),
        (true, [0.30, 0.3, 0.2, 0.20, 0.10, 0.90], Limit::Disk),
        (true, [0.20, 0.9, 0.1, 0.08, 0.02, 0.70], Limit::BrokerCpu),
        (true, [0.20, 0.2, 0.9, 0.08, 0.02, 0.90], Limit::Driver),
        (true, [0.50, 0.7, 0.9, 0.65, 0.25, 0.70], Limit::BrokerCpu),
        (true, [0.30, 0.3, 0.2, 0.20, 0.10, 0.20], Limit::Unclear),
        (false, [2.0, 0.9, 0.5, 0.70, 0.20, 0.30], Limit::Disk),
        (false, [0.3, 0.3, 0.2, 0.20, 0.10, 0.90], Limit::Unclear),
    ] {
        let [of_disk, broker_thread, driver_thread, broker_cpus, driver_cpus, syncing] =
            shares.map(Some);
        let evidence = Evidence {
            is_synced,
            of_disk,
            broker_thread,
            driver_thread,
            broker_cpus,
            driver_cpus,
            syncing,
        };
        assert_eq!(evidence.limit(), limit, "{evidence:?}");
    }
    assert_eq!(Evidence::default().limit(), Limit::Unclear);
}

/// Two rounds of page-cache and direct-dsync, each with acks 1 and all, as the result of `part`.
fn survey(part: Part, change: impl FnOnce(&mut Vec<Cell>)) -> Survey {
    let mut result = folder::load(Path::new("fixtures/results/v1/paced.json")).expect("a result");
    result.workload.name = part.name().to_owned();
    change(&mut result.cells);
    let record = Record {
        survey_version: VERSION,
        started_at: result.started_at.clone(),
        budget_s: 180.0,
        plan: Plan::new(&host(2, 2e8), BUDGET),
        devices: 1,
        disk_bytes_per_s: vec![2e8; 2],
        notes: vec!["<script>".to_owned()],
        results: Vec::new(),
    };
    Survey { record, results: vec![result] }
}

fn assert_says(survey: &Survey, phrases: &[&str]) {
    let screen = render::screen(&questions::answer(survey));
    assert!(screen.lines().all(|line| line.len() <= 100), "{screen}");
    let words = screen.split_whitespace().collect::<Vec<_>>().join(" ");
    for phrase in phrases {
        assert!(words.contains(phrase), "{phrase}\n{screen}");
    }
}

#[test]
fn a_stored_survey_gives_the_same_answers_and_says_what_is_missing() {
    let out = tempfile::tempdir().expect("a folder");
    let mut survey = survey(Part::Light, |_| {});
    let summary = questions::answer(&survey);
    let saved = survey.save(out.path(), "t", &summary, &[]).expect("room");
    let loaded = Survey::load(&saved).expect("a survey");
    assert_eq!(render::screen(&questions::answer(&loaded)), render::screen(&summary));
    assert_says(&loaded, &["2.6x (?) with O_DIRECT", "too small to tell", "cost? Not measured"]);
    assert!(!render::page(&loaded, &summary).contains("<script>"));
}

fn peak(part: Part, cell: usize, per_s: f64) -> Survey {
    survey(part, |cells| {
        *cells = vec![cells[cell].clone()];
        cells[0].repeats.iter_mut().for_each(|repeat| repeat.achieved_per_s = per_s);
    })
}

#[test]
fn a_quota_on_the_driver_alone_is_not_blamed_on_the_brokers() {
    let mut survey = peak(Part::PeakSynced, 3, 2e4);
    let result = &mut survey.results[0];
    result.environment = json!({"effective_cpus": 0.04, "cpu": {"allowed_count": 2}});
    let nodes = json!([
        {"name": "broker-1", "process": {"measured_cpus": 0.1, "busiest_thread_runnable": 0.1}},
        {"name": "driver", "process": {"measured_cpus": 0.04, "busiest_thread_runnable": 1.0}},
    ]);
    for repeat in &mut result.cells[0].repeats {
        repeat.nodes = serde_json::from_value(nodes.clone()).expect("nodes");
    }
    assert_says(&survey, &["driver in 2 of 2"]);
}

#[test]
fn the_page_cache_sustains_no_more_than_the_disk() {
    let mut survey = peak(Part::PeakCached, 1, 1e6);
    assert_says(&survey, &["writes 600 MB/s", "takes 1024 MB/s", "200 (?) 100 (?) disk in 2 of 2"]);
    survey.results.extend(peak(Part::PeakSynced, 3, 25e4).results);
    assert_says(&survey, &["page cache 256 (?)"]);
}

/// Makes `cell` one round with two outages, in each of which the watermark stalls for `stall_ms`.
fn with_outages(mut cell: Cell, gate: &str, stall_ms: u64) -> Cell {
    cell.factors.hwm_gate = gate.to_owned();
    cell.factors.durability = cell.factors.durability.replace("direct-dsync", "fsync");
    let event = |kind: &str, reason: &str, since_ns: u64| {
        json!({"repeat": 0, "topic": "t", "partition": 0, "broker": 1, "leader_epoch": 0,
            "event": kind, "reason": reason, "records": 1, "held_record_ns": 1,
            "since_ns": since_ns, "until_ns": since_ns + stall_ms * 1_000_000})
    };
    let events = [
        event("stall", "lagging_member", 0),
        event("stall", "new_leader", 1 << 31),
        event("stall", "under_min_isr", 1 << 32),
        event("stall", "lagging_member", 1 << 33),
        event("under_min_isr", "", 1 << 33),
    ];
    let isr = json!({"intervals": [], "partitions": [], "stalls": [], "events": events,
        "left_out_events": 0, "lost_events": 0});
    cell.isr = serde_json::from_value(isr).expect("events");
    cell.repeats.truncate(1);
    let repeat = &mut cell.repeats[0];
    let pause = json!({"at_us": 0, "kind": "pause", "what": ""});
    repeat.events = vec![serde_json::from_value(pause).expect("an event"); 4];
    repeat.measured_from_ns = Some(1 << 30);
    repeat
        .errors
        .insert("NOT_ENOUGH_REPLICAS".to_owned(), ErrorCount { batches: 74, records: 148 });
    cell
}

#[test]
fn the_gate_costs_the_difference_of_the_stalls_per_outage() {
    let survey = survey(Part::Gate, |cells| {
        let both =
            |it: Cell| [with_outages(it.clone(), "kip966", 210), with_outages(it, "legacy", 90)];
        *cells = cells.drain(..).flat_map(both).collect();
    });
    assert_says(&survey, &["extra 120 ms", "fsync, KIP-966 210 (?)", "37 (?) fsync, no wait n/a"]);
}
