mod doubts;
mod drive;
mod max_throughput;
mod one_limit;
mod releases;
mod rolls;
mod simulated;
mod systems;
mod tails;
pub(crate) mod verdict;
mod warnings;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::StandardNormal;
use serde_json::json;

use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::folder;
use crate::analysis::results::schema::{Cell, ErrorCount, Repeat};
use crate::config::workload::{Preset, Workload};
use crate::kafka::types::{Acks, DurabilityMode};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::Budget;
use crate::studies::shared::compare::compare;
use crate::studies::shared::estimate::Estimate;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::{Host, Plan, Sizes};
use crate::studies::shared::schedule::{Cost, LARGE_BUDGET, MAXIMA_BUDGET, Schedule, Step};
use crate::studies::shared::slices::kept;
use crate::studies::shared::stored::{Method, Record, Survey};
use crate::studies::shared::workloads::{MODES, PRESET_SLICES, Part, Site};
use crate::studies::shared::{page, questions, terminal_summary};

const BUDGET: Duration = Duration::from_secs(180);

fn plan(host: &Host, budget: Duration) -> Plan {
    sized(host, budget, Sizes::default())
}

fn sized(host: &Host, budget: Duration, sizes: Sizes) -> Plan {
    let total = Cost { seconds: budget.as_secs_f64(), bytes: 250e9 };
    Plan::new(host, &Budget::new(total, &Step::within(budget)), sizes)
}

fn host(cores: u32, disk_bytes_per_s: f64) -> Host {
    Host {
        cores,
        fast_cores: cores,
        has_isolated: false,
        cpus: cores.into(),
        memory_bytes: 256 << 30,
        free_bytes: 1 << 40,
        disk_bytes_per_s,
        syncs_per_s: 5_000.0,
        round_trip: Duration::ZERO,
    }
}

#[test]
fn the_plan_follows_cores_quota_memory_disk_and_flags() {
    let size = |plan: Plan| (plan.shards, plan.driver_threads, plan.pin);
    let large = host(64, 3e9);
    assert_eq!(size(plan(&host(2, 2e8), BUDGET)), (1, 1, false));
    assert_eq!(size(plan(&host(32, 7e9), BUDGET)), (7, 4, true));
    assert_eq!(size(plan(&large, BUDGET)), (14, 9, true));
    assert_eq!(size(plan(&Host { cpus: 12.0, ..large }, BUDGET)), (2, 1, false));
    assert_eq!(size(plan(&Host { memory_bytes: 4 << 30, ..large }, BUDGET)), (2, 2, true));
    let chosen = Sizes { shards: Some(30), driver_threads: Some(2) };
    assert_eq!(size(sized(&large, BUDGET, chosen)), (30, 2, false));
    assert_eq!(plan(&host(64, 8e9), BUDGET).page_cache_per_s, None);
    assert_eq!(plan(&host(64, 1e8), BUDGET).page_cache_per_s, Some(140_000));
    assert_eq!(plan(&Host { free_bytes: 1 << 30, ..large }, LARGE_BUDGET).cell_ms, 300);

    let light_rate = |cores| {
        let plan = Plan { half_per_s: Some(80_000), ..plan(&host(cores, 2e8), BUDGET) };
        plan.light_rate()
    };
    assert_eq!([1, 2, 4, 64].map(light_rate), [500, 1_000, 2_000, 2_000]);
}

#[test]
fn every_plan_gives_valid_workloads_and_keeps_its_first_rates() {
    for (cores, disk, budget_s) in [(1, 1e3, 10), (8, 2e8, 180), (24, 1e7, 600), (192, 1e10, 7_200)]
    {
        let mut plan = plan(&host(cores, disk), Duration::from_secs(budget_s));
        plan.calibrate(disk);
        let first = plan;
        plan.calibrate(12_345.0);
        assert_eq!(plan, first);
        let site = Site {
            modes: MODES.into(),
            free_bytes: 1 << 36,
            memory_bytes: 1 << 40,
            run_s: budget_s as f64 / 2.0,
        };
        let settings = [
            ("commit_delay", "5ms"),
            ("arrival", "poisson"),
            ("preset", "fast"),
            ("log_layout", "journal"),
            ("zone_rtt", "2ms"),
            ("segment_preparation", "zero-fill"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let usual = Record { settings, ..Record::new(String::new(), budget_s as f64, plan) };
        let need = Need { partitions: Some(500), record_bytes: 512 << 10, ..verdict::need(5.0) };
        let needed = Record { need: Some(need), ..usual.clone() };
        let usual_steps = [
            Step::within(LARGE_BUDGET),
            vec![Step::IsrControls, Step::LightTails, Step::HalfTails],
        ]
        .concat();
        for (record, steps) in [(usual, usual_steps), (needed, Step::OF_NEED.into())] {
            for part in
                steps.into_iter().flat_map(Step::parts).filter(|part| **part != Part::Control)
            {
                let text = part.toml(&record, &site, 3);
                let workload = Workload::from_text(Path::new("survey"), &text);
                let workload = workload.unwrap_or_else(|error| panic!("{error}\n{text}"));
                assert_eq!((workload.cluster.replication_factor, workload.cluster.min_isr), (3, 2));
                assert_eq!(workload.matrix.commit_delays, [Duration::from_millis(5)]);
                assert_ne!(text.contains("poisson"), text.contains("mode = \"max\""), "{text}");
                let is_unbroken = part.method(1.0).cutoff.is_some()
                    || matches!(part, Part::Steady | Part::Preset);
                assert_eq!(workload.cluster.retention_bytes.is_some(), is_unbroken, "{text}");
                let is_light = matches!(
                    part,
                    Part::Light
                        | Part::LightTails
                        | Part::Gate
                        | Part::NoGate
                        | Part::NoWait
                        | Part::OneFollower
                        | Part::Distant
                        | Part::DistantGate
                );
                let shards = if is_light { 1 } else { plan.shards.into() };
                assert_eq!(workload.matrix.shards, [shards], "{text}");
            }
        }
    }
}

#[test]
fn the_loaded_rows_linger_by_the_cpus_alone_or_as_an_earlier_survey_did() {
    for disk_bytes_per_s in [1e7, 3e9] {
        let linger_ms = |cores| plan(&host(cores, disk_bytes_per_s), BUDGET).linger().as_millis();
        assert_eq!([1, 2, 4, 8, 12, 64].map(linger_ms), [10, 6, 3, 2, 1, 1]);
    }
    let own = plan(&host(2, 2e8), BUDGET);
    assert_eq!(own.loaded_tail_s_min(), 3.0);
    let mut released = serde_json::to_value(own).unwrap();
    released.as_object_mut().unwrap().remove("linger_us");
    let kept = own.with_loads_of(serde_json::from_value(released).unwrap(), None);
    assert_eq!(kept.linger(), Duration::from_millis(1));
}

#[test]
fn light_load_leaves_a_drive_with_slow_syncs_mostly_idle() {
    for syncs_per_s in [60.0, 200.0, 900.0] {
        let plan = plan(&Host { syncs_per_s, ..host(8, 2e8) }, BUDGET);
        let rate = f64::from(plan.light_rate());
        assert!(rate <= syncs_per_s / 3.0 && rate > syncs_per_s / 7.0, "{plan:?}");
        assert!(rate * f64::from(plan.light_slice_ms()) / 1e3 > 20.0, "{plan:?}");
    }
}

#[test]
fn the_loads_of_a_slow_drive_do_not_cap_a_fast_one() {
    let slow = Plan { half_per_s: Some(4_000), ..plan(&host(2, 1e7), BUDGET) };
    let tied = plan(&host(2, 1e9), BUDGET).with_loads_of(slow, Some(100.0));
    assert_eq!(
        (tied.half_per_s, tied.page_cache_per_s, tied.slow_disk),
        (Some(4_000), None, false)
    );
    assert_eq!(plan(&host(2, 1.1e7), BUDGET).with_loads_of(slow, Some(1.1)), slow);
}

#[test]
fn the_deciding_runs_get_most_of_the_time_unless_writes_are_capped() {
    let run_s = |bytes, modes| {
        Budget::new(Cost { seconds: 180.0, bytes }, &Step::OF_NEED).run_s(
            Step::Need,
            modes,
            1e8,
            0.0,
        )
    };
    assert_eq!([run_s(1e12, 1), run_s(1e12, 2), run_s(5e9, 1)], [120.0, 60.0, 38.0].map(Some));
}

#[test]
fn slow_syncs_shorten_the_runs_at_full_speed_so_that_every_mode_gets_one() {
    let mut budget = Budget::new(Cost { seconds: 30.0, bytes: 250e9 }, &[Step::Throughput]);
    for (sync_ms, run_s) in [(0.1, 5.0), (3.0, 5.0), (22.0, 3.0), (200.0, 1.0)] {
        budget.sync_s = sync_ms / 1e3;
        assert_eq!(budget.run_s(Step::Throughput, 3, 1e8, 0.0), Some(run_s));
    }
}

#[test]
fn the_further_maxima_leave_the_lengths_of_other_runs_as_they_were() {
    let budget = |seconds, steps: &[Step]| Budget::new(Cost { seconds, bytes: 250e9 }, steps);
    let default = budget(240.0, &Step::within(Duration::from_secs(240)));
    let run_s = |step, runs| default.run_s(step, runs, 1e8, 0.0);
    assert_eq!([run_s(Step::HalfTails, 6), run_s(Step::Preset, 2)], [9.0, 5.0].map(Some));
    assert_eq!([run_s(Step::Throughput, 3), run_s(Step::Keyed, 5)], [Some(2.0); 2]);
    // A history tracks these runs if `--only` leaves out the latency.
    let only = budget(180.0, &[Step::Throughput, Step::Isr]);
    assert_eq!(only.run_s(Step::Throughput, 3, 1e8, 0.0), Some(5.0));
}

#[test]
fn a_cap_below_the_steady_state_is_kept_and_one_that_reaches_it_is_named() {
    let budget = |bytes, bytes_per_s| {
        let mut budget = Budget::new(Cost { seconds: 600.0, bytes }, &Step::within(LARGE_BUDGET));
        budget.favour_steady_state(250e9, 344e9, bytes_per_s);
        assert_eq!(budget.total.bytes, bytes);
        budget
    };
    assert_eq!(budget(250e9, 1e9).cap_for_steady_state, None, "no cap would help in that time");
    let usual = budget(250e9, 7e9);
    let raised = budget(usual.cap_for_steady_state.unwrap().ceil() + 1.0, 7e9);
    assert_eq!(raised.cap_for_steady_state, None);
    assert!(raised.run_s(Step::Steady, 1, 7e9, 0.0).unwrap() / 2.0 * 7e9 > 344e9);
    assert_eq!(
        raised.run_s(Step::HalfTails, 6, 1e9, 0.0),
        usual.run_s(Step::HalfTails, 6, 1e9, 0.0)
    );
}

/// Runs a schedule to its end, and returns the number of repeats of each step and their total cost.
fn scheduled(allowed: Cost, cost: impl Fn(Step) -> Cost) -> (BTreeMap<Step, u32>, Cost) {
    let mut schedule = Schedule::new(&Step::within(BUDGET), false, allowed, &cost);
    let (mut spent, mut counts) = (Cost::default(), BTreeMap::<Step, u32>::new());
    while let Some((_, step)) =
        schedule.next(Duration::from_secs_f64(allowed.seconds - spent.seconds))
    {
        spent = spent.plus(cost(step));
        schedule.record(step, cost(step));
        *counts.entry(step).or_default() += 1;
    }
    (counts, spent)
}

#[test]
fn a_further_maximum_that_never_fits_is_missed_and_delays_nothing() {
    let cost = |step| Cost { seconds: if step == Step::Keyed { 500.0 } else { 1.0 }, bytes: 1.0 };
    let mut schedule = Schedule::new(
        &Step::within(MAXIMA_BUDGET),
        false,
        Cost { seconds: 100.0, bytes: 1e9 },
        cost,
    );
    for left_s in (1..=100).rev() {
        let (_, step) = schedule.next(Duration::from_secs(left_s)).expect("a short step");
        schedule.record(step, cost(step));
    }
    assert_eq!(schedule.missed().collect::<Vec<_>>(), [Step::Keyed]);
}

#[test]
fn scarce_bytes_go_to_the_maxima_in_the_order_of_their_importance() {
    let cost =
        |step: Step| Cost { seconds: 2.0, bytes: if step.is_maximum() { 100.0 } else { 0.1 } };
    for (bytes, expected) in [
        (150.0, [1, 0, 0, 0]),
        (250.0, [1, 1, 0, 0]),
        (350.0, [1, 1, 1, 0]),
        (450.0, [2, 1, 1, 0]),
        (550.0, [2, 1, 1, 1]),
        (750.0, [2, 2, 2, 1]),
    ] {
        let allowed = Cost { seconds: 160.0, bytes };
        let mut schedule = Schedule::new(&Step::within(MAXIMA_BUDGET), false, allowed, cost);
        let mut ran = Vec::new();
        for left_s in (1..=80).rev().map(|units| 2 * units) {
            let (_, step) = schedule.next(Duration::from_secs(left_s)).expect("a light step");
            schedule.record(step, cost(step));
            ran.push(step);
        }
        let counts = [Step::Throughput, Step::Keyed, Step::Tuned, Step::KeyedTuned]
            .map(|step| ran.iter().filter(|other| **other == step).count());
        assert_eq!(counts, expected, "{bytes}");
    }
}

#[test]
fn rounds_fill_the_budget_and_a_larger_one_gives_more_of_every_step() {
    for seconds in [1.0, 2.5, 7.0] {
        let run = |budget_s| {
            scheduled(Cost { seconds: budget_s, bytes: 1e12 }, |_| Cost { seconds, bytes: 1.0 })
        };
        let [(short, spent), (long, _)] = [180.0, 420.0].map(run);
        assert!(180.0 - spent.seconds < seconds);
        assert_eq!(short.len(), 7, "{short:?}");
        assert!(short[&Step::Light].abs_diff(short[&Step::Half]) <= 2, "{short:?}");
        assert!(short.iter().all(|(step, count)| long[step] > *count), "{short:?} {long:?}");
    }
}

#[test]
fn a_cap_on_writes_takes_rounds_from_the_steps_that_write_most() {
    let cost = |step| Cost { seconds: 2.0, bytes: if step == Step::Half { 100.0 } else { 1.0 } };
    let [(free, _), (capped, spent)] =
        [1e12, 700.0].map(|bytes| scheduled(Cost { seconds: 180.0, bytes }, cost));
    assert!(spent.bytes <= 700.0 && spent.seconds > 178.0, "{spent:?}");
    assert_eq!(capped[&Step::Half], 6);
    assert!(capped[&Step::Light] > free[&Step::Light], "{capped:?}");
}

#[test]
fn throughput_is_measured_first_unless_the_rates_are_known() {
    let first = |step, has_rates| {
        let cost = |_| Cost { seconds: 1.0, bytes: 1.0 };
        Schedule::new(&[step], has_rates, Cost { seconds: 180.0, bytes: 1e9 }, cost).next(BUDGET)
    };
    assert_eq!(first(Step::Isr, false), Some((1, Step::Throughput)));
    assert_eq!(first(Step::Isr, true), Some((1, Step::Isr)));
    assert_eq!(first(Step::Steady, false), None);
}

#[test]
fn disturbed_slices_are_set_aside_unless_too_few_would_be_left() {
    let keep = |stolen: &[f64], is_max_throughput| {
        let seen: Vec<_> = stolen.iter().map(|percent| json!({"steal_percent": percent})).collect();
        kept(seen.iter(), is_max_throughput).into_iter().map(u8::from).collect::<Vec<_>>()
    };
    assert_eq!(keep(&[0.0, 40.0, 9.0, 2.0, 11.0], false), [1, 0, 1, 1, 0]);
    assert_eq!(keep(&[20.0, 40.0, 30.0, 2.0, 50.0], false), [1, 0, 1, 1, 0]);
    assert_eq!(keep(&[20.0, 40.0], false), [1, 1]);
    assert_eq!(keep(&[0.0, 40.0, 9.0, 2.0], true), [1; 4]);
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
            (low..=high).contains(&survey().value)
        };
        let held = (0..1_000).filter(holds).count();
        assert!(held >= 900, "{held} of 1000 with {rounds} rounds");
    }
}

#[test]
fn few_rounds_give_no_range_and_more_narrow_it() {
    assert_eq!(Estimate::of(&[Some(1.0), Some(1.1)]).expect("values").range, None);
    assert_eq!(Estimate::of(&[Some(1.0), None, None]), None);
    let stalled = Estimate::of(&[1.0, 1.02, 0.98, 1.01, 300.0].map(Some)).expect("values");
    assert!(stalled.range.is_some_and(|(low, high)| low > 0.9 && high > 299.0), "{stalled:?}");
    let span = |values: &[f64], rounds| {
        let rounds: Vec<_> = values.iter().copied().map(Some).cycle().take(rounds).collect();
        Estimate::of(&rounds)
            .and_then(|estimate| estimate.range)
            .map(|(low, high)| high / low)
            .expect("a range")
    };
    let stalled = [1.0, 1.2, 0.9, 300.0, 1.1];
    assert!(span(&stalled, 80) < span(&stalled, 20) && span(&stalled, 20) < 1.6);
    let drifting = [0.9, 0.9, 1.0, 1.0, 1.1, 1.1, 1.2, 1.2];
    assert!(span(&drifting, 8) > span(&[0.9, 1.2, 1.0, 1.1], 8));
}

pub(crate) fn blank_record() -> Record {
    Record::new(String::new(), 180.0, plan(&host(2, 2e8), BUDGET))
}

/// Builds a survey whose result for `part` has two rounds of `page-cache` and `direct-dsync`, each
/// with `acks=1` and `acks=all`.
fn survey(part: Part, change: impl FnOnce(&mut Vec<Cell>)) -> Survey {
    let mut result = folder::load(Path::new("fixtures/results/v1/paced.json")).expect("a result");
    result.workload.name = part.name().to_owned();
    change(&mut result.cells);
    let record = Record {
        disk_bytes_per_s: vec![2e8; 2],
        notes: vec![Warning::new(Severity::Distortion, "<script>")],
        ..Record::new(result.started_at.clone(), 180.0, plan(&host(2, 2e8), BUDGET))
    };
    Survey { record, results: vec![result] }
}

fn printed_summary(survey: &Survey) -> String {
    let printed = terminal_summary::render(survey, &questions::answer(survey));
    assert_fits_screen(survey, &printed);
    printed
}

/// Asserts the size of a summary. One without a verdict is longer, because of its table's notes.
fn assert_fits_screen(survey: &Survey, printed: &str) {
    let lines_max = if survey.record.need.is_some() { 24 } else { 27 };
    assert!(
        printed.lines().count() <= lines_max && printed.lines().all(|line| line.len() <= 80),
        "{printed}"
    );
}

/// Returns the details that `ackmark report` prints below the summary, on one line.
fn details_of(survey: &Survey) -> String {
    unwrapped(&terminal_summary::details(survey, &questions::answer(survey)))
}

/// Returns the words of `text` with single spaces between them.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn assert_golden(name: &str, printed: &str) {
    let path = format!("{}/fixtures/golden/survey/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    expect_test::expect_file![path].assert_eq(printed);
}

/// Asserts that each of `phrases` is in the summary or in the details below it.
fn assert_says(survey: &Survey, phrases: &[&str]) {
    let printed =
        printed_summary(survey) + &terminal_summary::details(survey, &questions::answer(survey));
    let words = unwrapped(&printed);
    for phrase in phrases {
        assert!(words.contains(phrase), "{phrase}\n{printed}");
    }
}

#[test]
fn a_stored_survey_gives_the_same_answers_and_says_what_is_missing() {
    let out = tempfile::tempdir().expect("a folder");
    let mut survey = survey(Part::Light, |_| {});
    let summary = questions::answer(&survey);
    let saved = survey.save(out.path(), "t", &summary, &[]).expect("room");
    let loaded = Survey::load(&saved).expect("a survey");
    assert_eq!(printed_summary(&loaded), printed_summary(&survey));
    assert_says(
        &loaded,
        &["p50 is 2.6x (?) with O_DIRECT", "too small to tell", "cost? Not measured"],
    );
    assert!(!page::render(&loaded, &summary).contains("<script>"));
}

fn peak(part: Part, cell: usize, per_s: f64) -> Survey {
    survey(part, |cells| {
        *cells = vec![cells[cell].clone()];
        cells[0].repeats.iter_mut().for_each(|repeat| repeat.achieved_per_s = per_s);
    })
}

#[test]
fn a_noisy_throughput_shows_its_value_with_a_mark() {
    let mut survey = peak(Part::PeakCached, 0, 1e5);
    let repeats = &mut survey.results[0].cells[0].repeats;
    let at = |index: usize| Repeat {
        contamination: json!({}),
        achieved_per_s: f64::from(10_000 << index),
        ..repeats[0].clone()
    };
    *repeats = (0..6).map(at).collect();
    let summary = questions::answer(&survey);
    let rate = summary.findings.usual_maximum(DurabilityMode::PageCache).expect("a figure");
    assert!(details_of(&survey).contains("? very noisy"));
    assert_says(&survey, &[&format!("58? {}", rate.range_text())]);
}

#[test]
fn a_throughput_that_lacked_cpu_time_has_a_caution() {
    for (key, word) in [("steal_percent", "stolen"), ("cgroup_throttled_us", "throttled")] {
        let mut survey = peak(Part::PeakSynced, 3, 2e4);
        for level in [0, 5_000] {
            let repeats = &mut survey.results[0].cells[0].repeats;
            repeats.iter_mut().for_each(|repeat| repeat.contamination = json!({key: level}));
            assert_eq!(details_of(&survey).contains(word), level > 0, "{key}");
        }
    }
}

#[test]
fn tails_that_lacked_cpu_time_have_a_caution() {
    for (part, load) in [(Part::LightTails, "light"), (Part::HalfTails, "half")] {
        for percent in [5, 50] {
            let survey = survey(part, |cells| {
                for repeat in cells.iter_mut().flat_map(|cell| &mut cell.repeats) {
                    repeat.contamination = json!({"steal_percent": percent});
                }
            });
            let printed = printed_summary(&survey);
            let caution = format!("at {load} load, over 10 % of CPU time was stolen");
            assert_eq!(printed.contains("stolen"), percent > 10, "{printed}");
            assert_eq!(details_of(&survey).contains(&caution), percent > 10);
        }
    }
}

#[test]
fn a_quota_on_the_driver_alone_is_not_blamed_on_the_brokers() {
    let mut survey = peak(Part::PeakSynced, 3, 2e4);
    let result = &mut survey.results[0];
    result.environment = json!({"effective_cpus": 0.04, "cpu": {"allowed_count": 2}}).into();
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
fn the_page_caches_throughput_includes_its_write_back() {
    let mut survey = peak(Part::PeakCached, 1, 1e6);
    assert_says(&survey, &["does not include its write-back", "page cache 1024 (?)"]);
    survey.record.write_back_s = vec![3.0 * survey.results[0].cells[0].repeats[0].measured_s; 2];
    assert_says(
        &survey,
        &["takes 1024 MB/s", "256 (?) 128 (?) disk write-back in 2 of 2", "burst credits"],
    );
}

#[test]
fn the_write_back_is_shared_with_the_records_of_the_warm_up() {
    let mut survey = peak(Part::PeakCached, 1, 1e6);
    let cell = &mut survey.results[0].cells[0];
    let measured_s = cell.repeats[0].measured_s;
    let windows = &mut cell.steady_state.get_or_insert_default().windows;
    windows.resize_with(1, Default::default);
    windows[0].warmup_s = measured_s;
    survey.record.write_back_s = vec![2.0 * measured_s; 2];
    assert_says(&survey, &["page cache 512 (?)"]);
}

/// Builds a survey with twelve slices of each cell. `change` gets each slice with its index.
fn sliced(change: impl Fn(usize, &mut Repeat)) -> Survey {
    sliced_into(12, change)
}

fn sliced_into(count: usize, change: impl Fn(usize, &mut Repeat)) -> Survey {
    survey(Part::Light, |cells| {
        for cell in cells {
            cell.repeats = vec![cell.repeats[0].clone(); count];
            for (index, repeat) in cell.repeats.iter_mut().enumerate() {
                repeat.contamination = json!({});
                change(index, repeat);
            }
        }
    })
}

fn slow_down(repeat: &mut Repeat, factor: u64) {
    repeat.acknowledged.percentiles_ns.values_mut().for_each(|ns| *ns *= factor);
}

#[test]
fn the_summary_names_what_disturbed_and_leaves_those_slices_out() {
    let calm = printed_summary(&sliced(|_, _| {}));
    let mut survey = sliced(|index, repeat| {
        if index >= 5 {
            slow_down(repeat, 50);
            repeat.contamination = json!({"other_cpu_percent": 90, "other_cpu_process": "make"});
        }
    });
    let hot =
        DeviceUse { name: "nvme0n1".to_owned(), throttled: Some(true), ..DeviceUse::default() };
    survey.results[0].cells[1].devices.push(hot);
    assert_says(&survey, &["28 of 48 slices were excluded", "in 28 (mostly `make`)", "overheated"]);
    let figures = |printed: &str| printed.split("\nWarning").next().map(str::to_owned);
    let printed = printed_summary(&survey);
    assert!(printed.contains("`make`") && printed.contains("overheated"), "{printed}");
    assert_eq!(figures(&printed), figures(&calm));
}

#[test]
fn a_range_wider_than_three_marks_its_figure_which_is_not_drawn() {
    let survey = sliced(|index, repeat| slow_down(repeat, 1 << index));
    let summary = questions::answer(&survey);
    let latency = summary.findings.latency(Load::Light, DurabilityMode::DirectDsync, Acks::All);
    let p50 = latency.and_then(|latency| latency.p50).expect("a figure");
    let value = crate::studies::shared::summary::number(p50.value());
    assert!(printed_summary(&survey).contains(&format!("roughly {value}")));
    assert_says(&survey, &[&format!(" {value}? {}", p50.range_text())]);
    assert!(page::by_load::section(&[("", &survey, &summary.findings)]).is_none());
}

#[test]
fn slices_give_no_tail() {
    let summary = questions::answer(&sliced(|_, _| {}));
    let latency = summary.findings.latency(Load::Light, DurabilityMode::DirectDsync, Acks::All);
    assert!(latency.is_some_and(|latency| latency.p50.is_some() && latency.tail.p99.is_none()));
}

#[test]
fn cautions_that_do_not_fit_the_summary_are_counted() {
    let mut survey = sliced(|_, _| {});
    survey.record.notes = (0..30)
        .map(|number| Warning::new(Severity::Distortion, format!("note {number}")))
        .collect();
    assert!(printed_summary(&survey).contains("more warnings are in the details"));
}

#[test]
fn what_ended_a_survey_is_in_the_summary_however_full_that_is() {
    let mut survey = sliced(|_, _| {});
    survey.record.notes = (0..30)
        .map(|number| Warning::new(Severity::Distortion, format!("note {number}")))
        .collect();
    survey.record.note_ending(&format!("broker-2 was ended{}", "\nits words".repeat(300)));
    assert_says(&survey, &["! ended early: broker-2 was ended"]);
}

#[test]
fn drift_widens_latencies_but_not_ratios() {
    // Compare the same fast and slow slices, once alternating and once in two halves.
    let spans = |is_slow: fn(usize) -> bool| {
        let survey =
            sliced_into(40, |index, repeat| slow_down(repeat, 10 + 2 * u64::from(is_slow(index))));
        let summary = questions::answer(&survey);
        ["p50_ms", "p50_ratio"].map(|id| {
            let table =
                summary.sections[0].tables.iter().find(|table| table.id == id).expect("a table");
            let figure = table.rows.last().and_then(|row| row.entries[0].figure());
            figure
                .and_then(|figure| figure.estimate.range)
                .map(|(low, high)| high / low)
                .expect("a range")
        })
    };
    let [latency, ratio] = spans(|index| index % 2 == 0);
    assert!(latency < ratio && ratio < 1.2, "{latency} {ratio}");
    let [latency, ratio] = spans(|index| index >= 20);
    assert!(latency > 1.4 && ratio < 1.4, "{latency} {ratio}");
}

#[test]
fn two_surveys_are_compared_figure_by_figure() {
    let [mut base, mut new] = [1, 2].map(|factor| sliced(|_, repeat| slow_down(repeat, factor)));
    base.record.method = Method::Slices;
    new.record.method = Method::Slices;
    let text = compare(&base, &new, 0.03).text();
    let line = |start| text.lines().find(|line| line.starts_with(start)).expect("a line");
    assert!(line("O_DIRECT, acks=all: light, p50").ends_with("2.0x HIGHER"), "{text}");
    assert!(line("O_DIRECT, acks=all: light, p99").ends_with("1.0x"), "{text}");
    assert!(line("unsynced").ends_with("600 MB/s"), "{text}");

    new.results[0].cells.iter_mut().for_each(|cell| cell.factors.rate_per_s = Some(77));
    let comparison = compare(&base, &new, 0.03);
    for text in [comparison.text(), comparison.page(&base, &new)] {
        assert!(text.contains("unequal loads") && !text.contains("HIGHER"), "{text}");
    }
}

/// Changes the measurement `cell` into one round with two outages, in each of which the high
/// watermark stalls for `stall_ms`.
fn with_outages(mut cell: Cell, gate: &str, stall_ms: u64) -> Cell {
    cell.factors.hwm_gate = gate.to_owned();
    cell.factors.durability = cell.factors.durability.replace("direct-dsync", "fsync");
    let event = |kind: &str, reason: &str, since_ns: u64| {
        json!({"repeat": 0, "topic": "t", "partition": 0, "broker": 1, "leader_epoch": 0,
            "event": kind, "reason": reason, "records": 1, "held_record_ns": 1,
            "since_ns": since_ns, "until_ns": since_ns + stall_ms * 1_000_000})
    };
    let at = |ms: u64| (1 << 33) + (stall_ms + ms) * 1_000_000;
    let events = [
        json!({"repeat": 0, "topic": "t", "partition": 0, "broker": 1, "leader_epoch": 0,
            "event": "change", "change": "expand", "members": [2], "isr_before": 1, "isr_after": 2,
            "min_isr": 2, "detected_ns": at(0), "submitted_ns": at(0), "sent_ns": at(1),
            "settled_ns": at(3), "outcome": "committed", "high_watermark_moved_ns": at(4)}),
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
fn the_gain_of_the_preset_leaves_out_the_slices_that_fill_the_logs() {
    let with_slices = |count: usize| {
        survey(Part::Preset, |cells| {
            cells.truncate(2);
            for (cell, (preset, ms)) in cells.iter_mut().zip([(None, 8), (Some(Preset::Fast), 2)]) {
                cell.factors.preset = preset.map(|preset| preset.name().to_owned());
                cell.rate.asked_per_s = Some(1.2e6);
                cell.repeats = vec![cell.repeats[0].clone(); count];
                for repeat in cell.repeats.iter_mut().skip(PRESET_SLICES / 2) {
                    repeat.acknowledged.percentiles_ns.insert("p50".to_owned(), ms * 1_000_000);
                }
            }
        })
    };
    let printed = details_of(&with_slices(PRESET_SLICES));
    assert!(
        printed.contains("With --set preset=fast, fsync's p50 at 1229 MB/s is 0.25x ("),
        "{printed}"
    );
    assert!(!printed.contains(" 8.0 "), "the comparison's own p50s are not shown: {printed}");
    assert!(!details_of(&with_slices(PRESET_SLICES / 2)).contains("With --set preset=fast"));
}

#[test]
fn figures_across_zones_are_labelled_as_emulated() {
    let mut both = survey(Part::Distant, |_| {});
    let gate = survey(Part::DistantGate, |cells| {
        *cells = vec![with_outages(cells[0].clone(), "kip966", 200)]
    });
    both.results.extend(gate.results);
    let line = "With 1 ms between zones (emulated), acks=all's p50 at light load is 2.6x (?) with \
        O_DIRECT; the controller's commit takes 3.0 ms (?).";
    assert_says(&both, &[line]);
}

#[test]
fn the_gates_headline_does_not_depend_on_the_outage() {
    for stall_ms in [210, 420] {
        let survey = survey(Part::Gate, |cells| {
            let both = |cell: Cell| {
                [with_outages(cell.clone(), "kip966", stall_ms), with_outages(cell, "legacy", 90)]
            };
            *cells = cells.drain(..).flat_map(both).collect();
        });
        assert_says(
            &survey,
            &["resume 4.0 ms (?) after one catches up", "fsync 4.0 (?) 3.0 (?) 3.0"],
        );
        let details = terminal_summary::details(&survey, &questions::answer(&survey));
        let details = details.split_whitespace().collect::<Vec<_>>().join(" ");
        for phrase in [&format!("fsync, KIP-966 {stall_ms} (?)"), "37 (?) fsync, no wait n/a"] {
            assert!(details.contains(phrase), "{phrase}\n{details}");
        }
    }
}

#[test]
fn the_summary_gives_the_whole_outage_of_one_follower() {
    use crate::analysis::results::outages::{Causes, HoldUp, ONE_FOLLOWER, Outage};
    use crate::analysis::results::steady::{SteadyState, SteadyWindow};

    let survey = survey(Part::OneFollower, |cells| {
        let writes = Some(HoldUp { held_ns: 115_000_000, ..HoldUp::default() });
        let causes = Some(Causes { queue_ns: 200_000, commit_ns: 1_100_000, ..Causes::default() });
        let outage = Outage {
            event: ONE_FOLLOWER.into(),
            recovered: true,
            causes,
            writes,
            ..Outage::default()
        };
        for cell in cells.iter_mut() {
            cell.repeats.truncate(1);
            let window = SteadyWindow { outages: vec![outage.clone()], ..SteadyWindow::default() };
            cell.steady_state = Some(SteadyState::new(window, &[], Vec::new()));
        }
    });
    let summary = questions::answer(&survey);
    assert_says(
        &survey,
        &[
            "under a lag limit of 80 ms, acks=all writes are blocked for 115 ms",
            "the controller accounts for 1.3 ms",
        ],
    );
    assert!(!terminal_summary::details(&survey, &summary).contains("From the fetch with which"));
}

#[test]
fn the_headline_calls_an_impossible_or_undecided_cost_of_fsync_that() {
    for (cached_us, words, asks_for_more_time) in [
        (50_000, "adds an unknown amount at 2.0 MB/s (an impossible result)", true),
        (380, "adds an undecided amount at 2.0 MB/s (too few measurements)", true),
        (90, "adds roughly 0.30 ms at 2.0 MB/s", false),
    ] {
        let mut survey = sliced_into(1, |_, _| {});
        for cell in &mut survey.results[0].cells {
            let is_cached = cell.factors.durability == "page-cache";
            cell.factors.durability = cell.factors.durability.replace("direct-dsync", "fsync");
            let p50_us = if is_cached { cached_us } else { 390 };
            cell.repeats[0].acknowledged.percentiles_ns.insert("p50".to_owned(), 1_000 * p50_us);
        }
        let summary = unwrapped(&printed_summary(&survey));
        assert!(summary.contains(words), "{summary}");
        assert_eq!(summary.contains("decide fsync's cost"), asks_for_more_time, "{summary}");
        survey.results[0].environment.filesystem.mount_options = "rw,sync".into();
        let summary = unwrapped(&printed_summary(&survey));
        assert!(summary.contains("mounted with `sync`"), "{summary}");
        assert!(!summary.contains("decide fsync's cost"), "{summary}");
    }
}
