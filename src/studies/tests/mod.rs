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

use std::path::Path;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::StandardNormal;
use serde_json::json;

use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::folder;
use crate::analysis::results::schema::Cell;
use crate::config::workload::Workload;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::WriteCap;
use crate::studies::shared::estimate::Estimate;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::{Host, Plan, Sizes};
use crate::studies::shared::stored::{Method, Record, Survey};
use crate::studies::shared::workloads::{Part, Site};
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::survey::experiment::{Experiment, Held, Side};
use crate::studies::survey::findings::Findings;

const BUDGET: Duration = Duration::from_secs(180);

fn plan(host: &Host) -> Plan {
    Plan::new(host, Sizes::default())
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
    }
}

#[test]
fn the_plan_follows_cores_quota_memory_and_flags() {
    let size = |plan: Plan| (plan.shards, plan.driver_threads, plan.pin);
    let large = host(64, 3e9);
    assert_eq!(size(plan(&host(2, 2e8))), (1, 1, false));
    assert_eq!(size(plan(&host(32, 7e9))), (7, 4, true));
    assert_eq!(size(plan(&large)), (14, 9, true));
    assert_eq!(size(plan(&Host { cpus: 12.0, ..large })), (2, 1, false));
    assert_eq!(size(plan(&Host { memory_bytes: 4 << 30, ..large })), (2, 2, true));
    let chosen = Sizes { shards: Some(30), driver_threads: Some(2) };
    assert_eq!(size(Plan::new(&large, chosen)), (30, 2, false));
    let partitions = |cores| plan(&host(cores, 3e9)).default_partitions();
    assert_eq!([2, 32, 64].map(partitions), [24, 24, 42]);
}

#[test]
fn every_plan_gives_valid_workloads_with_the_users_settings() {
    for (cores, budget_s) in [(1, 10.0), (8, 180.0), (24, 600.0), (192, 7_200.0)] {
        let plan = plan(&host(cores, 2e8));
        let site = Site { free_bytes: 1 << 36, memory_bytes: 1 << 40, run_s: budget_s / 2.0 };
        let settings = [
            ("commit_delay", "5ms"),
            ("arrival", "poisson"),
            ("preset", "fast"),
            ("log_layout", "journal"),
            ("zone_rtt", "2ms"),
            ("segment_preparation", "zero-fill"),
        ];
        let need = Need { partitions: Some(500), record_bytes: 512 << 10, ..verdict::need(5.0) };
        let record = Record {
            settings: settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            need: Some(need.clone()),
            lowered: Some(need),
            ..Record::new(String::new(), budget_s, plan)
        };
        for part in [Part::Need, Part::Again, Part::Fast, Part::Lowered] {
            let text = part.toml(&record, &site);
            let workload = Workload::from_text(Path::new("survey"), &text);
            let workload = workload.unwrap_or_else(|error| panic!("{error}\n{text}"));
            assert_eq!((workload.cluster.replication_factor, workload.cluster.min_isr), (3, 2));
            assert_eq!(workload.matrix.commit_delays, [Duration::from_millis(5)]);
            assert!(
                text.contains("poisson") && workload.cluster.retention_bytes.is_some(),
                "{text}"
            );
            assert!(text.contains(&format!("shards = \"{}\"", plan.shards)), "{text}");
        }
    }
}

#[test]
fn the_deciding_runs_get_most_of_the_time_unless_writes_are_capped() {
    let run_s = |bytes, modes: usize| {
        let durability = ["fsync", "page-cache"].map(str::to_owned)[..modes].to_vec();
        let cap = WriteCap { bytes, run_bytes_per_s: 1e8, fixed_bytes: 0.0 };
        cap.run_s(180.0, &Need { durability, ..verdict::need(30.0) })
    };
    assert_eq!([run_s(1e12, 1), run_s(1e12, 2), run_s(5e9, 1)], [120.0, 60.0, 38.0]);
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
    Record::new(String::new(), 180.0, plan(&host(2, 2e8)))
}

/// Builds a survey whose result has two rounds of `page-cache` and `direct-dsync`, each
/// with `acks=1` and `acks=all`.
fn survey(change: impl FnOnce(&mut Vec<Cell>)) -> Survey {
    let mut result = folder::load(Path::new("fixtures/results/v1/paced.json")).expect("a result");
    result.workload.name = Part::Need.name().to_owned();
    change(&mut result.cells);
    let record = Record {
        disk_bytes_per_s: vec![2e8; 2],
        notes: vec![Warning::new(Severity::Distortion, "<script>")],
        ..Record::new(result.started_at.clone(), 180.0, plan(&host(2, 2e8)))
    };
    Survey { record, results: vec![result] }
}

fn printed_summary(survey: &Survey) -> String {
    let printed = terminal_summary::render(survey, &questions::answer(survey));
    assert_fits_screen(survey, &printed);
    printed
}

/// Asserts the size of a summary. One without a verdict is longer, because of its table.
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

/// Builds a survey of `mode` alone, which has no steps and two maxima of 20 MB/s.
fn peak(mode: &str) -> Survey {
    let mut survey = survey(|cells| {
        *cells = vec![cells[3].clone()];
        mode.clone_into(&mut cells[0].factors.durability);
        "max".clone_into(&mut cells[0].factors.load_mode);
        cells[0].repeats.iter_mut().for_each(|repeat| repeat.achieved_per_s = 2e4);
    });
    let side = Side {
        durability: mode.to_owned(),
        preset: "default".to_owned(),
        copy: 0,
        loads_bytes_per_s: Vec::new(),
        maxima: vec![Held { bytes: 2e4 * 1024.0, seconds: 1.0, write_back_s: 0.0 }; 2],
    };
    survey.results[0].workload.name = side.maximum_name();
    survey.record.method = Method::Staircase;
    survey.record.experiment = Some(Experiment {
        partitions: 3,
        record_bytes: 1024,
        producers: 16,
        segment_bytes: 64 << 20,
        rounds: 2,
        sides: vec![side],
    });
    survey
}

#[test]
fn a_noisy_throughput_shows_its_interval_and_a_mark() {
    let mut survey = peak("fsync");
    assert!(!details_of(&survey).contains("very noisy"));
    let held = |bytes| Held { bytes, seconds: 1.0, write_back_s: 0.0 };
    survey.record.experiment.as_mut().unwrap().sides[0].maxima = [1e7, 2e7, 4e7].map(held).into();
    assert_says(&survey, &["The maximum of fsync is 20 MB/s (3.6 to 112)", "20? (3.6-112)"]);
    assert!(details_of(&survey).contains("? very noisy"));
}

#[test]
fn a_throughput_that_lacked_cpu_time_has_a_caution() {
    for (key, word) in [("steal_percent", "stolen"), ("cgroup_throttled_us", "throttled")] {
        let mut survey = peak("fsync");
        for level in [0, 5_000] {
            let repeats = &mut survey.results[0].cells[0].repeats;
            repeats.iter_mut().for_each(|repeat| repeat.contamination = json!({key: level}));
            assert_eq!(printed_summary(&survey).contains(word), level > 0, "{key}");
            assert_eq!(details_of(&survey).contains(word), level > 0, "{key}");
        }
    }
}

#[test]
fn a_quota_on_the_driver_alone_is_not_blamed_on_the_brokers() {
    let mut survey = peak("fsync");
    let result = &mut survey.results[0];
    result.environment = json!({"effective_cpus": 0.04, "cpu": {"allowed_count": 2}}).into();
    let nodes = json!([
        {"name": "broker-1", "process": {"measured_cpus": 0.1, "busiest_thread_runnable": 0.1}},
        {"name": "driver", "process": {"measured_cpus": 0.04, "busiest_thread_runnable": 1.0}},
    ]);
    for repeat in &mut result.cells[0].repeats {
        repeat.nodes = serde_json::from_value(nodes.clone()).expect("nodes");
    }
    assert_eq!(Findings::of(&survey).unwrap().bottlenecks[0].decision.label, "driver");
}

#[test]
fn the_summary_names_what_disturbed_the_runs() {
    let mut survey = peak("fsync");
    let cell = &mut survey.results[0].cells[0];
    cell.repeats[1].contamination = json!({"other_cpu_percent": 90, "other_cpu_process": "make"});
    let hot =
        DeviceUse { name: "nvme0n1".to_owned(), throttled: Some(true), ..DeviceUse::default() };
    cell.devices.push(hot);
    survey.record.notes.clear();
    let printed = printed_summary(&survey);
    assert!(printed.contains("`make`") && printed.contains("overheated"), "{printed}");
}

#[test]
fn cautions_that_do_not_fit_the_summary_are_counted() {
    let mut survey = peak("fsync");
    survey.record.notes = (0..30)
        .map(|number| Warning::new(Severity::Distortion, format!("note {number}")))
        .collect();
    assert!(printed_summary(&survey).contains("more warnings are in the details"));
}

#[test]
fn what_ended_a_survey_is_in_the_summary_however_full_that_is() {
    let mut survey = peak("fsync");
    survey.record.notes = (0..30)
        .map(|number| Warning::new(Severity::Distortion, format!("note {number}")))
        .collect();
    survey.record.note_ending(&format!("broker-2 was ended{}", "\nits words".repeat(300)));
    assert_says(&survey, &["! ended early: broker-2 was ended"]);
}

#[test]
fn a_survey_says_that_its_volume_syncs_every_write() {
    let mut survey = peak("page-cache");
    assert!(!printed_summary(&survey).contains("`sync`"));
    survey.results[0].environment.filesystem.mount_options = "rw,sync".into();
    assert!(unwrapped(&printed_summary(&survey)).contains("mounted with `sync`"));
}
