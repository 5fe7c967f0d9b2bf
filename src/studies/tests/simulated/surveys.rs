//! Tests whole surveys without `--need` on simulated machines.

use std::time::Duration;

use serde_json::{Value, json};

use super::model::{FRAMING_BYTES, World};
use super::{Answer, Case};
use crate::analysis::results::revision;
use crate::harness::machine::host_facts::HostFacts;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{self, Fsync, PageCache};
use crate::runtime::measure::environment::OtherWork;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::compare::compare;
use crate::studies::shared::disk_probes::{Device, Sample};
use crate::studies::shared::disks::environment_of;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::{page, questions};
use crate::studies::survey::findings::{Aspect, Bounded, Findings};
use crate::studies::survey::setup::Only;
use crate::studies::tests::{assert_golden, details_of, printed_summary, unwrapped};

/// A machine whose syncs are short, and whose writes stay within the default write cap.
fn local_disk() -> World {
    World { bytes_per_s: 900e6, sync_s: 200e-6, cpus: 8.0, ..World::default() }
}

/// A large machine, whose disks limit its throughput.
fn server(bytes_per_s: f64) -> World {
    World {
        bytes_per_s,
        sync_s: 50e-6,
        cpus: 64.0,
        memory_bytes: 512e9,
        free_bytes: 3.8e12,
        ..World::default()
    }
}

fn of_modes(world: World, modes: &[DurabilityMode]) -> Case {
    let mut case = Case::new(world, None);
    case.wishes.modes = modes.into();
    case
}

/// Runs the survey of `case`, and checks that it kept its budget. `Case::run` checks its write cap
/// and the size of its summary.
fn surveyed(case: &Case) -> (Findings, Answer) {
    let answer = case.run().unwrap();
    let (elapsed, printed) = (answer.machine.elapsed(), &answer.printed);
    assert!(elapsed < case.budget.mul_f64(1.1), "{elapsed:?}\n{printed}");
    assert!(!printed.contains("roughly") && !printed.contains("undecided"), "{printed}");
    (Findings::of(&answer.survey).unwrap(), answer)
}

/// Asserts that the maximum of `side` is within 15 % of the load that fills the disk of `world`.
fn assert_fills_disk(world: World, (findings, answer): &(Findings, Answer), side: usize) {
    let truth = world.bytes_per_s / world.copies / (1.0 + FRAMING_BYTES / 1024.0);
    let ratio = findings.maximum(side).unwrap().value / truth;
    assert!((0.85..1.15).contains(&ratio), "{}: {ratio}\n{}", findings.label(side), answer.printed);
}

fn excludes_zero(amount: Bounded) -> bool {
    let (low, high) = amount.range().unwrap();
    low > 0.0 || high < 0.0
}

#[test]
fn a_default_survey_gives_four_sides_one_load_in_interleaved_rounds() {
    let (findings, Answer { survey, said, .. }) = surveyed(&Case::new(local_disk(), None));
    let labels: Vec<_> = findings.experiment.sides.iter().map(|side| side.label()).collect();
    assert_eq!(labels, ["page cache", "fsync", "O_DIRECT", "O_DIRECT fast"]);
    assert!(findings.experiment.rounds >= 3 && survey.results.len() == 8);
    for result in &survey.results {
        let (load, factors) = (&result.workload.load, &result.cells[0].factors);
        assert_eq!((factors.partitions, &load["partitioner"]), (24, &"key-random".into()));
        assert_eq!((&load["batch_bytes"], &load["in_flight_max"]), (&16_384.into(), &5.into()));
        assert_eq!(result.workload.cluster["segment_bytes"], findings.experiment.segment_bytes);
        assert_eq!(result.revision, revision::Method::Survey.current());
        assert!(result.cells.iter().all(|cell| cell.repeats.len() == findings.experiment.rounds));
    }
    let position = |words: &str| said.iter().position(|line| line.contains(words)).unwrap();
    assert!(said[position("round 1 of") + 1].contains("page cache, 1 MB/s: p50 "), "{said:?}");
    assert!(said[position("round 2 of") + 1].contains("fsync, 1 MB/s: p50 "), "{said:?}");
    assert_eq!(position("p50 / p99") + 1, position("round 2 of"), "{said:?}");
}

#[test]
fn on_fast_servers_every_curve_and_every_maximum_has_an_interval() {
    for (bytes_per_s, copies) in [(3e9, 3.0), (7e9, 3.0), (12e9, 3.0), (7e9, 1.0)] {
        let world = World { copies, ..server(bytes_per_s) };
        let (findings, Answer { printed, .. }) = surveyed(&Case::new(world, None));
        assert!(findings.experiment.rounds >= 3 && findings.curves.len() == 8, "{printed}");
        for curve in &findings.curves {
            let tails = curve.points.iter().filter_map(|point| point.p99_ms?.range());
            assert!(tails.count() >= 4, "{bytes_per_s}: {curve:?}\n{printed}");
            assert!(curve.points.iter().all(|point| point.p50_ms.range().is_some()), "{curve:?}");
            let maximum = curve.maximum_bytes_per_s.and_then(|maximum| maximum.range());
            assert_eq!(maximum.is_some(), curve.acks == Acks::All, "{bytes_per_s}\n{printed}");
        }
    }
}

#[test]
fn the_summaries_of_an_nvme_server_and_of_a_slow_volume_are_as_stored() {
    let volume = World { sync_s: 5e-3, ..World::default() };
    for (name, world) in [("server", World { copies: 1.0, ..server(7e9) }), ("volume", volume)] {
        assert_golden(&format!("plain-{name}"), &surveyed(&Case::new(world, None)).1.printed);
    }
}

#[test]
fn many_cores_find_the_maximum_of_a_modest_disk() {
    let world = World { sync_s: 1e-3, ..server(125e6) };
    let found = surveyed(&Case::new(world, None));
    (0..4).for_each(|side| assert_fills_disk(world, &found, side));
}

#[test]
fn the_page_cache_is_not_capped_on_a_disk_that_needs_a_deep_queue() {
    let world = World { request_bytes_per_s: 5e6, ..server(600e6) };
    let found = surveyed(&Case::new(world, None));
    let probed = found.1.survey.record.disk_speed().unwrap();
    assert!(probed < found.0.maximum(0).unwrap().value / 2.0, "{probed}");
    assert_fills_disk(world, &found, 0);
}

#[test]
fn the_page_caches_maximum_includes_its_write_back() {
    let found = surveyed(&of_modes(World::default(), &[PageCache]).with("--budget 1m"));
    assert_fills_disk(World::default(), &found, 0);
    assert!(found.0.experiment.sides[0].maxima.iter().all(|held| held.write_back_s > 0.0));
}

#[test]
fn the_same_mode_on_two_sides_seldom_differs() {
    let case = of_modes(World::default(), &[Fsync, Fsync]).with("--budget 2m");
    let of_seed = |seed| surveyed(&Case { seed, ..case.clone() }).0.differences;
    let all: Vec<_> = (0..20).flat_map(of_seed).collect();
    let found = all.iter().filter(|own| excludes_zero(own.amount)).count();
    assert!(all.len() >= 180 && 10 * found <= all.len(), "{found} of {}", all.len());
}

#[test]
fn fsync_adds_the_time_of_its_syncs_to_the_page_caches_latency() {
    let world = World { bytes_per_s: 1e9, sync_s: 5e-3, cpus: 8.0, ..World::default() };
    let (findings, answer) = surveyed(&of_modes(world, &[PageCache, Fsync]).with("--budget 2m"));
    let mut latencies = findings.differences.iter().filter(|own| own.aspect != Aspect::Maximum);
    assert!(latencies.clone().count() >= 8, "{}", answer.printed);
    assert!(latencies.all(|own| own.amount.low > Some(0.0)), "{:?}", findings.differences);
    // The leader and a follower sync one after the other.
    let light = Aspect::AddedP50 { acks: Acks::All, rate_bytes_per_s: 1e6 };
    let ratio = findings.difference(1, light).unwrap().value / (2e3 * world.sync_s);
    assert!((0.75..1.25).contains(&ratio), "{ratio}");
    assert!(answer.printed.starts_with("Compared with page cache, fsync adds "));
}

#[test]
fn the_bottleneck_is_a_slow_disk_or_too_few_cpus() {
    for (bytes_per_s, label, line) in
        [(125e6, "disk", "Limit drive bandwidth"), (4e9, "broker CPU", "Limit CPU")]
    {
        let case = Case::new(World { bytes_per_s, ..World::default() }, None).with("--budget 2m");
        let (findings, Answer { printed, .. }) = surveyed(&case);
        let labels: Vec<_> = findings.bottlenecks.iter().map(|own| own.decision.label).collect();
        assert!(labels.len() == 4 && labels.iter().all(|own| own.starts_with(label)), "{labels:?}");
        assert!(unwrapped(&printed).contains(line), "{printed}");
    }
}

#[test]
fn the_shortest_budget_still_measures_every_maximum_and_says_what_is_missing() {
    let (findings, answer) = surveyed(&Case::new(World::default(), None).with("--budget 10s"));
    assert!((0..4).all(|side| findings.maximum(side).is_some()), "{}", answer.printed);
    assert!(unwrapped(&answer.printed).contains("fewer than three rounds"), "{}", answer.printed);
}

#[test]
fn a_small_write_cap_shortens_the_maxima_and_a_tiny_one_is_refused() {
    let case = Case::new(local_disk(), None).with("--budget 2m");
    let [full, capped] = [case.clone(), case.with("--max-write 20GB")].map(|case| {
        let (findings, Answer { printed, .. }) = surveyed(&case);
        assert!(findings.experiment.rounds >= 3, "{printed}");
        assert!(unwrapped(&printed).contains("held each maximum for "), "{printed}");
        findings.experiment.sides[1].maxima[0].seconds
    });
    assert!(capped < full, "{capped} {full}");
    assert!(matches!(case.with("--max-write 1GB").run(), Err(SurveyError::Wear(..))));
}

#[test]
fn a_small_volume_is_not_filled_and_a_tiny_one_is_refused() {
    // The simulated disk panics once it is full.
    let on = |free_bytes| Case::new(World { free_bytes, ..local_disk() }, None).with("--budget 2m");
    let (findings, answer) = surveyed(&on(3e9));
    assert!(findings.maximum(1).and_then(|own| own.range()).is_some(), "{}", answer.printed);
    assert!(matches!(on(0.5e9).run(), Err(SurveyError::Room(_))));
}

#[test]
fn only_selects_the_steps_and_the_maximum() {
    for (part, points) in
        [(Only::Throughput, 0), (Only::Light, 1), (Only::Half, 1), (Only::Heavy, 1)]
    {
        let case = Case::new(World::default(), None).with("--budget 1m").only(part);
        let (findings, Answer { printed, .. }) = surveyed(&case);
        assert!(findings.curves.iter().all(|curve| curve.points.len() == points), "{printed}");
        assert_eq!(findings.maximum(1).is_some(), part == Only::Throughput, "{printed}");
        assert_eq!(findings.curve(1, Acks::All).at(1e6).is_some(), part == Only::Light);
        assert!(findings.steady.is_none());
    }
}

#[test]
fn a_steady_state_run_fits_a_small_write_cap_and_says_that_it_was_shortened() {
    // At the disk's own speed, even the shortest run would write 20 GB.
    let world = World { bytes_per_s: 4e9, cpus: 4.0, ..World::default() };
    let case = Case::new(world, None).with("--budget 1m").only(Only::Steady);
    for flags in ["--max-write 12GB", "--max-write 2GB"] {
        let (findings, Answer { survey, printed, .. }) = surveyed(&case.with(flags));
        assert!(survey.results.len() == 1 && findings.experiment.rounds == 0, "{printed}");
        assert!(unwrapped(&printed).contains("--max-write shortened"), "{printed}");
    }
    let (findings, answer) = surveyed(&case.with("--max-write 500GB"));
    let megabytes = findings.steady.unwrap().megabytes_per_s.value;
    assert!((300.0..330.0).contains(&megabytes), "{megabytes}");
    assert!(!answer.printed.contains("--max-write"), "{}", answer.printed);
}

#[test]
fn an_interrupted_survey_keeps_only_its_finished_rounds() {
    let case = Case::new(World::default(), None);
    for (words, rounds) in [("a pilot", 0), ("fsync, 1 MB/s", 0), ("round 2 of", 1)] {
        let answer = Case { interrupted_at: Some(words), ..case.clone() }.run().unwrap();
        let Answer { survey, machine, printed, .. } = answer;
        let experiment = survey.record.experiment.as_ref().unwrap();
        assert_eq!((experiment.rounds, survey.is_empty()), (rounds, rounds == 0), "{words}");
        assert!(experiment.sides.iter().all(|side| side.maxima.len() == rounds), "{words}");
        let mut cells = survey.results.iter().flat_map(|result| &result.cells);
        assert!(cells.all(|cell| cell.repeats.len() == rounds), "{words}");
        assert!(machine.elapsed() < Duration::from_secs(150), "{words}");
        assert_eq!(unwrapped(&printed).contains("no interval after one round"), rounds == 1);
    }
}

#[test]
fn the_slowdown_of_a_disk_with_burst_credit_is_reported() {
    for burst_bytes in [0.0, 3e9] {
        let world = World { burst_bytes, cpus: 8.0, ..World::default() };
        let (_, Answer { survey, printed, .. }) = surveyed(&Case::new(world, None));
        let is_reported = unwrapped(&printed).contains("Burst the drive's speed fell from");
        assert_eq!(is_reported, burst_bytes > 0.0, "{:?}\n{printed}", survey.record.drive.probes);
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

#[test]
fn a_survey_of_a_named_preset_measures_no_other() {
    let case = Case::new(local_disk(), None).with("--budget 1m --set preset=fast");
    let sides = surveyed(&case).0.experiment.sides;
    assert!(sides.len() == 3 && sides.iter().all(|side| side.preset == "fast"), "{sides:?}");
}

#[test]
fn a_stored_survey_has_its_curves_and_gives_the_same_answers() {
    let out = tempfile::tempdir().unwrap();
    let (findings, Answer { mut survey, .. }) = surveyed(&Case::new(World::default(), None));
    survey.record.note(Warning::new(Severity::Distortion, "<script>"));
    let summary = questions::answer(&survey);
    let saved = survey.save(out.path(), "now", &summary, &[]).unwrap();
    let json = std::fs::read(saved.join("survey.json")).unwrap();
    let json: Value = serde_json::from_slice(&json).unwrap();
    assert_eq!(json["curves"].as_array().unwrap().len(), 8);
    let curve = &json["curves"][3];
    assert_eq!(
        [&curve["durability"], &curve["preset"], &curve["acks"]],
        ["fsync", "default", "all"]
    );
    let maximum = curve["maximum_bytes_per_s"]["value"].as_f64().unwrap();
    assert!((maximum / findings.maximum(1).unwrap().value - 1.0).abs() < 1e-9, "{curve}");
    let point = &curve["points"][0];
    assert_eq!(point["rate_bytes_per_s"], 1e6);
    assert!(point["p50_ms"]["low"].is_f64() && point["p99_ms"]["high"].is_f64(), "{point}");

    let loaded = Survey::load(&saved).unwrap();
    assert_eq!(printed_summary(&loaded), printed_summary(&survey));
    let page = page::render(&loaded, &questions::answer(&loaded));
    for title in ["p50 of acks=1", "p99 of acks=all", "Percentiles of acks=all", "fsync (maximum "]
    {
        assert!(page.contains(title), "{title}");
    }
    assert!(!page.contains("<script>"));
}

#[test]
fn two_surveys_are_compared_at_the_loads_that_they_share() {
    let [base, slow] = [1e-3, 4e-3].map(|sync_s| {
        let case = of_modes(World { sync_s, ..World::default() }, &[PageCache, Fsync]);
        surveyed(&case.with("--budget 2m")).1.survey
    });
    let comparison = compare(&base, &slow, 0.03);
    let text = comparison.text();
    let line = |start| text.lines().find(|line| line.starts_with(start)).expect(&text);
    assert!(text.starts_with("The new survey is slower in"), "{text}");
    assert!(line("fsync, acks=all, 1 MB/s: p50").ends_with("x HIGHER"), "{text}");
    assert!(line("page cache, acks=all, 1 MB/s: p50").ends_with("1.0x"), "{text}");
    assert!(comparison.page(&base, &slow).contains("p99 of acks=all"));
    assert!(compare(&slow, &base, 0.03).text().starts_with("The new survey is faster in"));
    assert!(compare(&base, &base, 0.03).text().starts_with("Neither"));
}

#[test]
fn a_comparison_names_the_difference_between_two_loads() {
    let [base, new] = [24, 6].map(|partitions| {
        let mut case = of_modes(World::default(), &[Fsync]).with("--budget 1m");
        case.wishes.partitions = Some(partitions);
        surveyed(&case).1.survey
    });
    let comparison = compare(&base, &new, 0.03);
    let text = unwrapped(&comparison.text());
    assert!(text.contains("loads differ: base has 24 partitions; new has 6 partitions"), "{text}");
    assert!(comparison.page(&base, &new).contains("fsync, 6 partitions"));
    assert!(!compare(&base, &base, 0.03).text().contains("loads differ"));
}

#[test]
fn the_summary_or_the_report_names_what_is_unusual_about_the_machine() {
    let (_, Answer { mut survey, .. }) =
        surveyed(&Case::new(local_disk(), None).with("--budget 2m"));
    for result in &mut survey.results {
        result.environment.cpu.hypervisor = true.into();
        result.environment.free_page_reporting = true.into();
        result.environment.filesystem.kind = "ext4".to_owned().into();
        result.environment.filesystem.has_journal = false.into();
    }
    survey.record.note(Warning::new(Severity::Distortion, "one line too many"));
    let summary = unwrapped(&printed_summary(&survey));
    assert!(summary.contains("takes free memory back"), "{summary}");
    let both = summary + &details_of(&survey);
    for words in ["% busy: brokers", "copies of the load", "hypervisor"] {
        assert!(both.contains(words), "{words}\n{both}");
    }
}

#[test]
fn the_longest_summary_keeps_to_its_lines_and_loses_no_kind_of_warning() {
    let mut survey = Case::new(local_disk(), None).run().unwrap().survey;
    let names = ["nvme0n1", "nvme1n1", "nvme2n1"];
    let facts = names.map(|name| {
        let disk =
            json!({ "device": name, "model": "a model with a long name", "mount_point": "/" });
        HostFacts { environment: json!({ "disk": disk }).into(), ..HostFacts::default() }
    });
    survey.results[0].environment.data_directories = environment_of(&facts).data_directories;
    survey.results[0].environment.cpu.hypervisor = true.into();
    let record = &mut survey.record;
    let probe = |index: u32| Sample {
        written_bytes: 1e9 * f64::from(index),
        bytes_per_s: if index < 8 { 3e8 } else { 3e7 },
    };
    record.drive.probes = (0..16).map(probe).collect();
    record.drive.devices.clear();
    // Each disk adds a warning of every kind, and `printed_summary` checks the length.
    for (index, name) in names.into_iter().enumerate() {
        let record = &mut survey.record;
        record.drive.devices.push(Device {
            name: Some(name.to_owned()),
            replicas: vec![index],
            bytes_per_s: vec![9e8],
            sync_ms: if index == 0 { 0.1 } else { 1.0 },
            ..Device::default()
        });
        record.drive.other_work.push(OtherWork {
            device: name.to_owned(),
            cause: Some("a RAID resync, 3 % done".to_owned()),
            read_bytes_per_s: 80e6,
            busy_fraction: 0.4,
            ..OtherWork::default()
        });
        for severity in [Severity::LessDurable, Severity::Distortion] {
            let text = format!("{name} has a flaw, {}", ["which takes two lines"; 4].join(", "));
            record.note(Warning::new(severity, text));
        }
        assert!(printed_summary(&survey).starts_with("Compared with page cache"));
    }
    let summary = printed_summary(&survey);
    for label in ["Tested", "Busy", "Syncs", "Slow", "Burst", "Warning", "Next"] {
        assert!(summary.lines().any(|line| line.starts_with(label)), "{label}\n{summary}");
    }
    let both = unwrapped(&summary) + &details_of(&survey);
    for words in ["broker-3: nvme2n1", "nvme2n1 (broker 3)", "nvme2n1 has a flaw"] {
        assert!(both.contains(words), "{words}\n{both}");
    }
}
