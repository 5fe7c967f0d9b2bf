//! Tests the verdicts and summaries of particular simulated machines.

use std::time::Duration;

use super::model::World;
use super::{Answer, Case};
use crate::analysis::report::document;
use crate::analysis::results::revision;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::findings::load_curve::{self, Percentile};
use crate::studies::shared::judge::advice::Change;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::Need;
use crate::studies::shared::need::Outcome::{self, Fails, Holds, Inconclusive};
use crate::studies::shared::page::by_load;
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::schedule::Step;
use crate::studies::shared::summary::number;
use crate::studies::shared::system::System::{self, Ackmark, Kafka};
use crate::studies::shared::workloads::Part;
use crate::studies::tests::{
    assert_golden, assert_says, details_of, printed_summary, unwrapped, verdict,
};

pub(super) fn case(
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
    let on = |cpus| {
        let world = World { writes_per_s: 1_000.0, cpus, memory_bytes: 256e9, ..World::default() };
        case(world, Ackmark, "fsync", 5.0, Some(120.0))
    };
    expect(&on(2.0), Holds, "3 partitions");
    let answer = expect(&on(64.0), Fails, "42 partitions");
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

#[test]
fn a_plain_survey_keeps_its_budget_on_an_nvme_server_and_on_a_slow_volume() {
    let server = World {
        bytes_per_s: 7e9,
        sync_s: 30e-6,
        copies: 1.0,
        cpus: 64.0,
        memory_bytes: 512e9,
        free_bytes: 3.8e12,
        ..World::default()
    };
    for (name, world) in
        [("server", server), ("volume", World { sync_s: 5e-3, ..World::default() })]
    {
        let answer = Case::new(world, None).run().unwrap();
        assert!(
            answer.machine.elapsed() < Duration::from_secs(264),
            "{:?}",
            answer.machine.elapsed()
        );
        assert_golden(&format!("plain-{name}"), &answer.printed);
    }
}

#[test]
fn the_charted_p99_is_that_of_the_unbroken_run_without_the_linger() {
    let world = World { sync_s: 5e-3, ..World::default() };
    let mut survey = Case::new(world, None).run().unwrap().survey;
    let findings = Findings::of(&survey);
    let latency = findings.latency(Load::Half, DurabilityMode::Fsync, Acks::All).unwrap();
    let from_send_ms = latency.tail.p99.unwrap().value() - 4.0;
    let tails =
        survey.results.iter_mut().filter(|result| result.workload.name == Part::HalfTails.name());
    for cell in tails.flat_map(|result| &mut result.cells) {
        let percentiles_ns = &mut cell.latency.acknowledged_service.percentiles_ns;
        percentiles_ns.insert("p99".to_owned(), (1e6 * from_send_ms) as u64);
    }
    let points = load_curve::of(&survey, &findings, DurabilityMode::Fsync, Percentile::P99);
    let [(_, p99)] = points[..] else { panic!("{points:?}") };
    assert!((p99.value() - from_send_ms).abs() < 1e-3, "{p99:?} against {from_send_ms}");
}

#[test]
fn a_long_survey_charts_the_p99_with_the_maximum_of_a_mode_that_has_none() {
    let mut survey = Case::new(World::default(), None).with("--budget 10m").run().unwrap().survey;
    // The model does not time batches from their sending, which the charts need.
    for cell in survey.results.iter_mut().flat_map(|result| &mut result.cells) {
        let percentiles_ns = &mut cell.latency.acknowledged_service.percentiles_ns;
        percentiles_ns.extend(["p50", "p99"].map(|name| (name.to_owned(), 1_000_000_000)));
    }
    let mut findings = Findings::of(&survey);
    for latency in &mut findings.latencies {
        latency.tail.p99.take_if(|_| latency.mode == DurabilityMode::Fsync);
    }
    let page = document::page("", &[by_load::section(&[("", &survey, &findings)]).unwrap()]);
    assert!(page.contains("p99 of acks=all, without linger"));
    assert_eq!(page.matches("fsync (maximum ").count(), 2);
}

#[test]
fn an_interrupted_survey_keeps_its_first_round_and_starts_no_unbroken_run() {
    for sync_s in [30e-6, 5e-3] {
        let case = Case::new(World { sync_s, ..World::default() }, None);
        let answer = Case { interrupted_at: Some("round 2:"), ..case }.run().unwrap();
        assert!(!answer.survey.cells(Part::Half).is_empty(), "{}", answer.printed);
        assert!(answer.survey.cells(Part::HalfTails).is_empty(), "{}", answer.printed);
    }
}

#[test]
fn a_small_cap_on_writes_shortens_the_unbroken_runs() {
    let case = Case::new(World::default(), None).with("--budget 100s");
    let [full, capped] = [case.clone(), case.with("--max-write 3GB")].map(|case| {
        let survey = case.run().unwrap().survey;
        let notes = format!("{:?} {:?}", survey.record.notes, survey.record.written_bytes);
        survey.cells(Part::HalfTails).first().expect(&notes).repeats[0].measured_s
    });
    assert!(capped < full, "{capped:?} {full:?}");
}

#[test]
fn a_steady_state_run_fits_a_small_write_cap_or_is_refused_for_that_cap() {
    // At the disk's own speed, even the shortest run would write 20 GB.
    let world = World { bytes_per_s: 4e9, cpus: 4.0, ..World::default() };
    let case = Case { only: Some(Step::Steady), ..Case::new(world, None) }.with("--budget 1m");
    let answer = case.with("--max-write 12GB").run().unwrap();
    assert!(!answer.survey.cells(Part::Steady).is_empty(), "{}", answer.printed);
    assert!(matches!(case.with("--max-write 2GB").run(), Err(SurveyError::Wear(..))));
}

#[test]
fn an_uncertain_maximum_is_marked_with_the_limit_that_shortened_its_runs() {
    let case = Case::new(World { bytes_per_s: 1.5e9, cpus: 16.0, ..World::default() }, None);
    for (flags, limit) in [
        ("--max-write 20GB", Some("--max-write limited")),
        ("--budget 30s --max-write 5000GB", Some("; --budget limited")),
        ("--max-write 5000GB", None),
    ] {
        let text = unwrapped(&case.with(flags).run().unwrap().printed);
        assert_eq!(text.contains("maximum, roughly"), limit.is_some(), "{flags}: {text}");
        assert!(limit.is_none_or(|limit| text.contains(limit)), "{flags}: {text}");
        let advises_bytes = text.contains("a larger --max-write");
        assert_eq!(advises_bytes, flags == "--max-write 20GB", "{flags}: {text}");
    }
}

#[test]
fn probes_that_a_cpu_quota_would_slow_are_left_out() {
    let [free, starved] = [2.0, 0.2].map(|cpus| {
        let case = Case::new(World { cpus, ..World::default() }, None).with("--budget 30s");
        case.run().unwrap().survey.record.drive.probes
    });
    assert!(starved.len() < free.len(), "{starved:?} {free:?}");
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
        .map(|real| {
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
fn a_paced_run_at_full_speed_counts_all_its_records() {
    let survey = Case::new(World::default(), None).run().unwrap().survey;
    let cell = &survey.cells(Part::PeakCached)[0];
    assert_eq!((cell.factors.rate_per_s.is_some(), cell.warmup_s()), (true, Some(0.0)));
    assert!(survey.results.iter().all(|it| it.revision == revision::Method::Survey.current()));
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
    let mut verdict = case(World::default(), Ackmark, "fsync", 1.0, Some(50.0)).with("--budget 1m");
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
        Case { only: Some(Step::Steady), ..plain.clone() },
        Case { only: Some(Step::Throughput), ..plain.clone() },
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
        Case { only: Some(Step::Throughput), ..Case::new(world, None).with("--budget 30s") },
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
