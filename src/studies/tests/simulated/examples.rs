//! Tests the verdicts and summaries of particular simulated machines.

use super::model::World;
use super::{Answer, Case};
use crate::analysis::results::revision;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::judge::advice::Change;
use crate::studies::shared::need::Need;
use crate::studies::shared::need::Outcome::{self, Fails, Holds, Inconclusive};
use crate::studies::shared::summary::number;
use crate::studies::shared::system::System::{self, Ackmark, Kafka};
use crate::studies::shared::workloads::Part;
use crate::studies::survey::setup::Only;
use crate::studies::tests::{
    assert_golden, assert_says, details_of, printed_summary, unwrapped, verdict,
};

/// Returns a verdict with the default topic and producers.
pub(super) fn default_case(
    world: World,
    system: System,
    mode: &str,
    megabytes: f64,
    p99_ms: Option<f64>,
) -> Case {
    let bytes_per_s = 1e6 * megabytes;
    let durability = vec![mode.to_owned()];
    Case::new(world, Some(Need { bytes_per_s, p99_ms, durability, system, ..verdict::need(0.0) }))
}

/// Returns a verdict on three partitions whose batches hardly linger, so that its latency and its
/// rolls are those that `world` was chosen for.
pub(super) fn case(
    world: World,
    system: System,
    mode: &str,
    megabytes: f64,
    p99_ms: Option<f64>,
) -> Case {
    let mut case = default_case(world, system, mode, megabytes, p99_ms);
    let need = case.need.as_mut().unwrap();
    need.partitions = Some(3);
    batch_briefly(need);
    case
}

/// Gives a load on ackmark's brokers one producer, with large batches that linger for at most a
/// millisecond. A light load does not linger at all.
pub(super) fn batch_briefly(need: &mut Need) {
    if need.system == Ackmark {
        let is_light = need.bytes_per_s > 0.0 && need.records_per_s() <= 2_000;
        let most_us = need.limit_ms().map_or(1_000, |ms| 1_000_u64.min((100.0 * ms) as u64));
        need.linger_us.get_or_insert(if is_light { 0 } else { most_us });
        need.setup.producers.count.get_or_insert(1);
        need.setup.producers.batch_bytes.get_or_insert(512 << 10);
    }
}

fn expect(case: &Case, outcome: Outcome, words: &str) -> Answer {
    let answer = case.run().unwrap();
    assert_eq!(answer.mode.outcome, outcome, "{}", answer.printed);
    assert!(unwrapped(&answer.printed).contains(words), "{words}\n{}", answer.printed);
    answer
}

#[test]
fn a_page_cache_load_is_judged_by_what_its_volume_sustains_after_a_burst() {
    let world = World { burst_bytes: 1e9, ..World::default() };
    for (megabytes, outcome) in [(33.0, Holds), (41.0, Inconclusive), (50.0, Fails)] {
        let case =
            case(world, Ackmark, "page-cache", megabytes, None).with("--set segment_bytes=1GiB");
        let words = if outcome == Holds { "" } else { "the drive sustained 125" };
        assert_golden(
            &format!("ackmark-{}", outcome.name()),
            &expect(&case, outcome, words).printed,
        );
    }
}

#[test]
fn a_busy_drive_is_at_its_limit_only_if_the_load_falls_behind() {
    let world = World { bytes_per_s: 1e9, cpus: 8.0, ..World::default() };
    let answer =
        expect(&case(world, Ackmark, "fsync", 260.0, Some(5.0)), Fails, "Limit drive syncs.");
    assert_eq!(answer.mode.run.unwrap().drive_sustained, None);
    expect(&case(world, Ackmark, "fsync", 400.0, Some(5.0)), Fails, "of its 1000 MB/s");
}

#[test]
fn one_stall_of_the_plain_writes_does_not_put_the_drive_at_fault() {
    let slow = case(World { sync_s: 0.01, ..World::default() }, Ackmark, "fsync", 1.0, Some(5.0));
    let answer = expect(&slow, Fails, "Even without brokers, 100 %");
    let mut evidence = answer.mode.run.unwrap().evidence;
    assert!(evidence.is_drive_at_fault());
    evidence.control.as_mut().unwrap().late_share = 0.03;
    assert!(!evidence.is_drive_at_fault());
}

#[test]
fn a_drive_that_needs_a_deep_queue_gets_its_run() {
    let world = World { request_bytes_per_s: 2e6, ..World::default() };
    expect(&case(world, Ackmark, "page-cache", 20.0, None), Holds, "");
    assert!(expect(&case(world, Ackmark, "page-cache", 200.0, None), Fails, "").mode.run.is_none());
}

#[test]
fn a_parallel_drive_that_is_always_busy_is_not_full() {
    let world = World { bytes_per_s: 400e6, request_bytes_per_s: 5e6, ..World::default() };
    let answer = expect(&case(world, Ackmark, "fsync", 20.0, None), Fails, "more --partitions");
    assert_eq!(answer.mode.run.unwrap().drive_sustained, None);
    assert_golden("ackmark-parallel-drive", &answer.printed);
}

#[test]
fn containers_and_neighbours_are_named_only_where_the_records_waited_for_them() {
    let usual = World::default();
    for (world, outcome, words) in [
        (
            World { write_limit_bytes_per_s: 12e6, ..usual },
            Fails,
            "I/O limit. The cgroup allows 12 MB/s",
        ),
        (World { write_limit_bytes_per_s: 4e6, ..usual }, Fails, "remove the cgroup's I/O limit"),
        (World { cpu_quota: 0.06, ..usual }, Fails, "CPU quota. The cgroup's quota of 0.060 CPUs"),
        (World { writes_per_s: 250.0, background_share: 1.0, ..usual }, Fails, "drive IOPS."),
        (World { other_cpu_share: 0.97, ..usual }, Inconclusive, "processes on these CPUs"),
        (
            World { bytes_per_s: 12e6, read_bytes_per_s: 50e6, ..usual },
            Inconclusive,
            "others read 50",
        ),
    ] {
        expect(&case(world, Ackmark, "fsync", 6.0, Some(50.0)), outcome, words);
    }
}

#[test]
fn a_load_with_too_few_batches_for_a_p99_shows_its_median() {
    let mut case = case(World::default(), Ackmark, "fsync", 0.02, None).with("--budget 30s");
    case.need.as_mut().unwrap().linger_us = Some(800_000);
    assert!(expect(&case, Holds, "the load; p50 ").mode.p99_ms.is_none());
}

#[test]
fn a_cap_on_requests_is_named_beside_the_partitions_that_a_large_host_implies() {
    let world =
        World { writes_per_s: 1_000.0, cpus: 64.0, memory_bytes: 256e9, ..World::default() };
    expect(&case(world, Ackmark, "fsync", 5.0, Some(120.0)), Holds, "3 partitions");
    let answer =
        expect(&default_case(world, Ackmark, "fsync", 5.0, Some(120.0)), Fails, "42 partitions");
    assert!(answer.printed.contains("drive IOPS.") && answer.mode.sufficient_advice.is_none());
    assert_golden("ackmark-iops", &answer.printed);
}

#[test]
fn slow_consumers_and_followers_fail_a_load_that_producers_do_not_feel() {
    let world = World { consumer_bytes_per_s: 8e6, ..World::default() };
    expect(&case(world, Ackmark, "fsync", 10.0, Some(100.0)), Fails, "The consumers ended");
    let mut case = case(
        World { follower_bytes_per_s: 8e6, ..World::default() },
        Ackmark,
        "fsync",
        10.0,
        Some(100.0),
    );
    case.need.as_mut().unwrap().acks = "1".to_owned();
    expect(&case, Fails, "The followers fell behind");
}

#[test]
fn the_machine_is_blamed_only_if_fast_fails_too() {
    let world = World { bytes_per_s: 500e6, roll_hold: 1.0, cpus: 4.0, ..World::default() };
    let rolling =
        case(world, Kafka, "page-cache", 50.0, Some(20.0)).with("--set segment_bytes=256MiB");
    let answer = expect(&rolling, Fails, "own brokers passed the same test");
    assert_says(&answer.survey, &["fast control holds"]);
    let mut summary = crate::studies::shared::questions::answer(&answer.survey);
    for (outcome, words) in
        [(Fails, "defaults, they failed"), (Inconclusive, "defaults, it was inconclusive")]
    {
        summary.verdict.as_mut().unwrap().control[0].outcome = outcome;
        let printed = crate::studies::shared::terminal_summary::render(&answer.survey, &summary);
        let printed = unwrapped(&printed);
        assert!(printed.contains("with preset=fast, ackmark's") && printed.contains(words));
    }
    assert_golden("kafka-fails", &answer.printed);
    let capped = rolling.with("--max-write 6GB --set segment_bytes=16MiB");
    let capped = expect(&capped, Fails, "whether the machine is to blame is open");
    assert_says(&capped.survey, &["Kafka fails"]);
    assert!(capped.survey.result(Part::Fast).is_none());
    let overloaded = case(World::default(), Kafka, "fsync", 60.0, None);
    let full = expect(&overloaded, Fails, "own brokers failed here too: ");
    assert_says(&full.survey, &["fast control fails"]);
    let own =
        expect(&case(world, Ackmark, "page-cache", 50.0, Some(20.0)), Fails, "as durable and held");
    assert_eq!(own.mode.run.unwrap().measured_s, 120.0);
    assert_golden("ackmark-rolls", &own.printed);
    for (mode, outcome) in [("fsync", Holds), ("page-cache", Inconclusive)] {
        let answer = expect(&case(world, Kafka, mode, 25.0, Some(20.0)), outcome, "");
        assert_golden(&format!("kafka-{}", outcome.name()), &answer.printed);
    }
}

#[test]
fn without_counters_a_run_of_the_advice_is_judged_by_the_time_of_its_write_back() {
    let world = World { bytes_per_s: 500e6, roll_hold: 1.0, cpus: 4.0, ..World::default() };
    let mut survey = case(world, Ackmark, "page-cache", 50.0, Some(20.0)).run().unwrap().survey;
    survey.results.iter_mut().flat_map(|result| &mut result.cells).for_each(|cell| {
        cell.devices.clear();
        cell.steady_state.as_mut().unwrap().windows[0].write_back = None;
    });
    for (took_s, outcome) in [(0.1, Holds), (60.0, Fails)] {
        *survey.record.advice_write_back_s.get_mut(Part::Fast.name()).unwrap() = took_s;
        assert_eq!(
            crate::studies::shared::questions::answer(&survey).verdict.unwrap().fast[0].outcome,
            outcome
        );
    }
}

#[test]
fn segments_shrink_only_if_the_run_would_not_fit() {
    let result = |free_bytes, flags| {
        let world = World { bytes_per_s: 500e6, free_bytes, ..World::default() };
        let answer = case(world, Kafka, "page-cache", 50.0, None).with(flags).run().unwrap();
        answer.survey.result(Part::Need).unwrap().clone()
    };
    let [wide, small] = [80e9, 20e9].map(|free_bytes| result(free_bytes, "--budget 3m"));
    assert_eq!(wide.workload.cluster["segment_bytes"], 1 << 30);
    assert!(small.workload.cluster["segment_bytes"].as_u64().unwrap() < 1 << 30);
    assert_eq!(wide.series_setting("segment_bytes"), None);
    assert_eq!(wide.revision, revision::Method::Verdict.current());
}

/// A verdict from a real run, as `scripts/calibrate/margins.py` stored it, with the model of the
/// machine that it ran on.
#[derive(serde::Deserialize)]
struct RealVerdict {
    world: World,
    need: Need,
    flags: String,
    outcome: Outcome,
}

#[test]
fn the_model_predicts_real_verdicts_near_the_limit() {
    let stored = std::fs::read("fixtures/calibration/margins.json").unwrap();
    let all: Vec<RealVerdict> = serde_json::from_slice(&stored).unwrap();
    let outcomes: Vec<_> = all
        .into_iter()
        .map(|mut real| {
            // The real runs had this shape of load.
            real.need.partitions.get_or_insert(3);
            batch_briefly(&mut real.need);
            let case = Case::new(real.world, Some(real.need)).with(&real.flags);
            (real.outcome, case.run().unwrap().mode.outcome)
        })
        .collect();
    let agreeing = outcomes.iter().filter(|(real, predicted)| real == predicted).count();
    eprintln!("the model predicts {agreeing} of {} real outcomes", outcomes.len());
    assert!(outcomes.len() == 12 && agreeing >= 10, "{outcomes:?}");
}

#[test]
fn only_the_page_cache_may_fall_behind_for_as_long_as_a_roll_takes() {
    let world = World { bytes_per_s: 1e9, cpus: 8.0, ..World::default() };
    let synced_s = |modes: &[&str]| {
        let mut case = case(world, Ackmark, "fsync", 450.0, None).with("--max-write 2000GB");
        case.need.as_mut().unwrap().durability =
            modes.iter().map(|mode| mode.to_string()).collect();
        let survey = case.run().unwrap().survey;
        let mut cells = survey.result(Part::Need).unwrap().cells.iter();
        cells.find(|cell| cell.factors.durability == "fsync").unwrap().repeats[0].measured_s
    };
    assert_eq!(synced_s(&["fsync", "page-cache"]), synced_s(&["fsync", "direct-dsync"]));
}

#[test]
fn faster_syncs_are_advised_only_where_a_lone_sync_is_slow() {
    let world = World { bytes_per_s: 1e9, cpus: 8.0, ..World::default() };
    let case = case(world, Ackmark, "fsync", 260.0, Some(5.0));
    let mut survey = expect(&case, Fails, "a drive with faster syncs").survey;
    survey.record.drive.devices.iter_mut().for_each(|device| device.sync_ms = 0.18);
    let modes = crate::studies::shared::questions::answer(&survey).verdict.unwrap().modes;
    let advice = modes.into_iter().find(|mode| mode.durability == "fsync").unwrap().advice.unwrap();
    assert!(advice.starts_with("use a faster drive, or a drive for each broker"), "{advice}");
}

#[test]
fn a_lighter_load_is_not_advised_for_a_drive_that_pauses_while_nearly_idle() {
    let world = World { pause_s: 0.4, period_s: 5.0, ..World::default() };
    let advises_less = |megabytes| {
        let case = case(world, Ackmark, "fsync", megabytes, Some(100.0));
        let changes = expect(&case, Fails, "Limit drive pauses.").mode.changes;
        changes.iter().any(|(change, _)| matches!(change, Change::Need(_)))
    };
    assert_eq!([0.5, 10.0].map(advises_less), [false, true]);
}

#[test]
fn followers_that_lag_under_acks_1_miss_only_a_limit_on_end_to_end_latency() {
    // The followers fall behind too slowly for that alone to fail the load.
    let world = World { follower_bytes_per_s: 9.85e6, ..World::default() };
    let mut case = case(world, Ackmark, "fsync", 10.0, Some(300.0)).with("--budget 40s");
    case.need.as_mut().unwrap().acks = "1".to_owned();
    expect(&case, Holds, "No record took over 300 ms");
    case.need.as_mut().unwrap().end_to_end_p99_ms = Some(2_000.0);
    expect(&case, Holds, "end-to-end p99 limit of 2000 ms");
    case.need.as_mut().unwrap().end_to_end_p99_ms = Some(300.0);
    assert_golden("ackmark-end-to-end", &expect(&case, Fails, "high watermark").printed);
}

#[test]
fn dry_runs_show_finite_plans() {
    assert_golden("dry-run-plain", &Case::new(World::default(), None).dry_run());
    let mut verdict =
        default_case(World::default(), Ackmark, "fsync", 1.0, Some(50.0)).with("--budget 1m");
    verdict.need.as_mut().unwrap().setup.producers.count = Some(4);
    assert_golden("dry-run-verdict", &verdict.dry_run());
    let search = Case { goal: Some(Goal { up_to_bytes_per_s: Some(2e6) }), ..verdict };
    assert_golden("dry-run-search", &search.dry_run());
}

#[test]
fn the_dry_run_and_the_start_announce_one_bound_that_the_survey_keeps() {
    let world = World { bytes_per_s: 4e9, cpus: 4.0, ..World::default() };
    let plain = Case::new(world, None);
    let verdict = case(world, Ackmark, "fsync", 5.0, None);
    for case in [
        plain.clone().only(Only::Steady),
        plain.clone().only(Only::Throughput),
        plain,
        Case { goal: Some(Goal { up_to_bytes_per_s: Some(2e6) }), ..verdict.clone() },
        verdict,
    ] {
        let case = case.with("--budget 1m --max-write 30.04GB");
        let bound = "writes at most 30.04 GB";
        assert!(unwrapped(&case.dry_run()).contains(bound), "{}", case.dry_run());
        let Answer { said, machine, survey, .. } = case.run().unwrap();
        assert!(said[0].contains(bound) && !survey.is_empty(), "{said:?}");
        assert!(said[1..].iter().all(|line| !line.contains(" GB")), "{said:?}");
        assert!(machine.state.borrow().drive.written_bytes <= 30.04e9, "{case:?}");
    }
}

#[test]
fn the_summary_and_the_report_compare_a_mode_with_the_disk_under_the_same_syncs() {
    let world = World { bytes_per_s: 2e9, sync_s: 0.02, cpus: 4.0, ..World::default() };
    let verdict = |system| case(world, system, "fsync", 2.0, None).with("--budget 1m");
    for case in [
        Case::new(world, None).with("--budget 30s").only(Only::Throughput),
        verdict(Ackmark),
        verdict(Kafka),
        Case { goal: Some(Goal { up_to_bytes_per_s: Some(2e6) }), ..verdict(Ackmark) },
    ] {
        let Answer { mut survey, printed, .. } = case.run().unwrap();
        let drive = &survey.record.drive;
        let [synced, unsynced] = [drive.synced_speed(DurabilityMode::Fsync), drive.bytes_per_s()]
            .map(|speed| 3.0 * speed.unwrap() / 1e6);
        assert!(synced < unsynced / 2.0, "{synced} {unsynced}");
        let words = format!("{} MB/s with fsync", number(synced));
        assert!(unwrapped(&printed).contains(&words), "{words}\n{printed}");
        assert!(case.need.is_some() || details_of(&survey).contains(&words), "{words}");

        survey.record.drive.synced_bytes_per_s.clear();
        assert!(unwrapped(&printed_summary(&survey)).contains(" MB/s unsynced"), "{printed}");
    }
    let cached = case(world, Ackmark, "page-cache", 2.0, None).with("--budget 1m").run().unwrap();
    let text = unwrapped(&cached.printed);
    assert!(text.contains(" of its ") && !text.contains("MB/s with fsync"), "{text}");
}

#[test]
fn a_verdict_on_hosts_shows_their_network() {
    let world = World { copies: 1.0, round_trip_s: 0.005, ..World::default() };
    let mut survey = case(world, Ackmark, "fsync", 5.0, Some(10.0)).run().unwrap().survey;
    survey
        .results
        .iter_mut()
        .for_each(|result| result.environment.hosts = vec![Default::default(); 3].into());
    assert_golden(
        "ackmark-hosts",
        &crate::studies::shared::terminal_summary::render(
            &survey,
            &crate::studies::shared::questions::answer(&survey),
        ),
    );
}
