//! Tests the maxima of a default survey, and the summary that they lead to.

use serde_json::json;

use super::Case;
use super::examples::case;
use super::model::World;
use crate::harness::machine::host_facts::HostFacts;
use crate::kafka::types::DurabilityMode::{self, Fsync, PageCache};
use crate::runtime::measure::environment::OtherWork;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::disk_probes::{Device, Sample};
use crate::studies::shared::disks::environment_of;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::maxima::Scenario;
use crate::studies::shared::need::Outcome;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::Part;
use crate::studies::tests::{assert_says, details_of, printed_summary, unwrapped};

/// A machine whose syncs are short, and whose writes stay within the default write cap.
fn local_disk() -> World {
    World { bytes_per_s: 900e6, sync_s: 200e-6, cpus: 8.0, ..World::default() }
}

fn default_survey(world: World) -> Survey {
    Case::new(world, None).run().unwrap().survey
}

/// Multiplies the throughput of the runs of `part` by `factors`, in turn.
fn scale(survey: &mut Survey, part: Part, factors: &[f64]) {
    let result = survey.results.iter_mut().find(|result| result.workload.name == part.name());
    for cell in &mut result.unwrap().cells {
        for (run, factor) in cell.repeats.iter_mut().zip(factors.iter().cycle()) {
            run.achieved_per_s *= factor;
            run.counts.acknowledged_records =
                (factor * run.counts.acknowledged_records as f64) as u64;
        }
    }
}

fn maximum(survey: &Survey, mode: DurabilityMode) -> f64 {
    Findings::of(survey).usual_maximum(mode).unwrap().value()
}

#[test]
fn a_default_survey_repeats_the_maxima_of_tuned_brokers_and_of_keyed_records() {
    let survey = default_survey(local_disk());
    let maxima = Findings::of(&survey).maxima;
    let modes = |scenario| maxima.iter().filter(|maximum| maximum.scenario == scenario).count();
    assert_eq!(Scenario::ALL.map(modes), [3, 2, 3, 2]);
    for maximum in &maxima {
        assert!(maximum.runs >= 3 && !maximum.megabytes_per_s.is_uncertain(), "{maximum:?}");
    }
    for part in [Part::KeyedCached, Part::KeyedSynced, Part::KeyedFast] {
        let result = survey.result(part).unwrap();
        let (load, factors) = (&result.workload.load, &result.cells[0].factors);
        assert_eq!((factors.partitions, &load["partitioner"]), (200, &"key-random".into()));
        assert_eq!((&load["batch_bytes"], &load["linger"]), (&16_384.into(), &"5ms".into()));
        assert_eq!(result.workload.cluster["segment_bytes"], 64 << 20);
        assert_eq!(factors.preset.is_some(), part == Part::KeyedFast);
    }
    assert_eq!(survey.cells(Part::PeakFast)[0].factors.preset.as_deref(), Some("fast"));
    let keyed_runs = survey.cells(Part::KeyedCached)[0].repeats.len();
    assert_eq!(survey.record.keyed_write_back_s.len(), keyed_runs);
}

/// A large machine, whose disks limit its throughput.
fn server(bytes_per_s: f64) -> World {
    World {
        bytes_per_s,
        sync_s: 50e-6,
        cpus: 64.0,
        memory_bytes: 512e9,
        free_bytes: 3.8e12,
        ..local_disk()
    }
}

#[test]
fn up_to_three_gigabytes_a_second_the_write_cap_takes_runs_away_but_shortens_none() {
    for (bytes_per_s, further_runs_min) in [(0.3e9, 2), (1e9, 2), (3e9, 1)] {
        let survey = default_survey(server(bytes_per_s));
        let findings = Findings::of(&survey);
        let runs = Scenario::ALL
            .map(|scenario| findings.maximum(scenario, Fsync).map_or(0, |maximum| maximum.runs));
        assert!(runs[0] >= 2, "{bytes_per_s}: {runs:?}");
        assert!(runs.iter().all(|runs| *runs >= further_runs_min), "{bytes_per_s}: {runs:?}");
        for maximum in &findings.maxima {
            let has_range = maximum.megabytes_per_s.estimate.range.is_some();
            assert!(maximum.run_s > 1.99 && has_range, "{bytes_per_s}: {maximum:?}");
        }
        assert!(!details_of(&survey).contains("left no room for throughput"), "{bytes_per_s}");
    }
}

#[test]
fn a_fast_server_measures_the_tuned_and_the_keyed_maxima_within_the_default_write_cap() {
    for (bytes_per_s, copies) in [(5e9, 3.0), (7e9, 3.0), (10e9, 3.0), (5e9, 1.0), (7e9, 1.0)] {
        // `Case::run` asserts that the survey kept to its write cap.
        let survey = default_survey(World { copies, ..server(bytes_per_s) });
        let (maxima, summary) = (Findings::of(&survey).maxima, printed_summary(&survey));
        let modes = |scenario| maxima.iter().filter(|maximum| maximum.scenario == scenario).count();
        let [usual, tuned, keyed, keyed_tuned] = Scenario::ALL.map(modes);
        assert_eq!([usual, tuned, keyed], [3, 2, 3], "{bytes_per_s}\n{summary}");
        assert!(maxima.iter().all(|maximum| maximum.run_s > 0.45), "{bytes_per_s}\n{summary}");
        assert!(summary.contains("maximum MB/s, 200 partitions"), "{summary}");
        let is_noted = details_of(&survey).contains("--max-write left no room for throughput");
        assert_eq!(is_noted, keyed_tuned == 0, "{bytes_per_s}\n{summary}");
    }
}

#[test]
fn the_summary_states_only_the_differences_that_exceed_the_noise() {
    let mut survey = default_survey(local_disk());
    let says = |survey: &Survey, words: &str| {
        let summary = unwrapped(&printed_summary(survey));
        assert!(summary.contains(words), "{words}\n{summary}");
    };
    says(&survey, "fsync costs acks=all ");
    says(&survey, "and at most ");
    says(&survey, "as durable, and not measurably cheaper.");

    let cost = |survey: &Survey| {
        let findings = Findings::of(survey);
        let rate = |mode| findings.maximum(Scenario::Keyed, mode).unwrap().megabytes_per_s.value();
        100.0 * (1.0 - rate(Fsync) / rate(PageCache))
    };
    let keyed = Part::KeyedSynced.name();
    let keyed = survey.results.iter_mut().find(|result| result.workload.name == keyed).unwrap();
    keyed.cells[0].repeats.iter_mut().for_each(|run| run.achieved_per_s /= 2.0);
    says(&survey, &format!("and {:.0} % with 200 keyed partitions.", cost(&survey)));
    says(&survey, "as durable and cheaper: it sustains 100 % more with 200 partitions.");

    scale(&mut survey, Part::KeyedSynced, &[0.3, 2.5, 2.0]);
    says(&survey, "as durable, and not measurably cheaper.");
    assert_says(&survey, &["A maximum with ? is uncertain"]);
}

#[test]
fn a_maximum_is_never_below_a_load_that_held() {
    let mut survey = default_survey(local_disk());
    let held = survey.record.megabytes(survey.record.plan.half_rate().into());
    assert!(maximum(&survey, Fsync) > 1.5 * held && !details_of(&survey).contains("averaged only"));
    for part in [Part::PeakCached, Part::PeakSynced] {
        scale(&mut survey, part, &[0.4]);
    }
    assert_eq!([Fsync, PageCache].map(|mode| maximum(&survey, mode)), [held; 2]);
    assert_says(&survey, &["With fsync, the runs at maximum throughput averaged only"]);

    // Only the page cache keeps up, and nothing shows that the disk stored its records.
    let tails = Part::HalfTails.name();
    let tails = survey.results.iter_mut().find(|result| result.workload.name == tails).unwrap();
    for cell in tails.cells.iter_mut().filter(|cell| cell.factors.durability != PageCache.name()) {
        cell.repeats[0].achieved_per_s *= 0.8;
    }
    assert!([Fsync, PageCache].iter().all(|mode| maximum(&survey, *mode) < held));
}

#[test]
fn the_maximum_beside_a_verdict_is_at_least_the_load_that_holds() {
    let answer = case(World::default(), System::Ackmark, "fsync", 20.0, None).run().unwrap();
    assert_eq!(answer.mode.outcome, Outcome::Holds);
    let mut survey = answer.survey;
    scale(&mut survey, Part::PeakSynced, &[0.2]);
    assert!((maximum(&survey, Fsync) - 20.0).abs() < 0.01);
}

#[test]
fn a_survey_of_fast_measures_it_once_and_describes_its_followers() {
    let default = Case::new(local_disk(), None);
    for (flags, has_tuned, is_pipelined) in [
        ("--set preset=fast", false, true),
        ("--set preset=fast --set fetch_pipeline=classic", false, false),
        ("--set fetch_pipeline=pipelined", true, true),
    ] {
        let survey = default.with(flags).run().unwrap().survey;
        let is_measured = [Part::PeakFast, Part::KeyedFast, Part::KeyedSynced]
            .map(|part| survey.result(part).is_some());
        assert_eq!(is_measured, [has_tuned, has_tuned, true], "{flags}");
        let details = details_of(&survey);
        assert_eq!(details.contains("before it fetches again"), !is_pipelined, "{flags}");
    }
}

#[test]
fn a_small_volume_goes_without_the_keyed_records_and_says_so() {
    let survey = default_survey(World { free_bytes: 6e9, ..World::default() });
    assert!(survey.result(Part::KeyedSynced).is_none() && survey.result(Part::PeakFast).is_some());
    assert_says(&survey, &["no room for throughput with keyed records"]);
}

#[test]
fn keyed_runs_that_the_free_space_cuts_off_do_not_blame_the_write_cap() {
    let world = World { bytes_per_s: 1.5e9, free_bytes: 28e9, ..local_disk() };
    let mut survey = Case::new(world, None).with("--max-write 5000GB").run().unwrap().survey;
    let run_s = survey.cells(Part::KeyedSynced)[0].repeats[0].measured_s;
    assert!(run_s < 1.8, "{run_s}");
    // The summary names a limit only for an uncertain value.
    scale(&mut survey, Part::KeyedSynced, &[0.3, 2.5, 2.0]);
    let summary = unwrapped(&printed_summary(&survey));
    assert!(summary.contains("the free space limited its runs"), "{summary}");
    assert!(!summary.contains("--max-write"), "{summary}");
}

#[test]
fn what_does_not_fit_the_summary_is_in_the_report() {
    let mut survey = default_survey(local_disk());
    for result in &mut survey.results {
        result.environment.cpu.hypervisor = true.into();
    }
    let (summary, details) = (unwrapped(&printed_summary(&survey)), details_of(&survey));
    for words in ["% busy: brokers", "To plain file writes", "copies of the load", "hypervisor"] {
        assert_ne!(summary.contains(words), details.contains(words), "{words}\n{summary}");
    }
}

#[test]
fn a_full_summary_still_names_what_slowed_the_page_cache() {
    let mut survey = default_survey(local_disk());
    for result in &mut survey.results {
        result.environment.cpu.hypervisor = true.into();
        result.environment.free_page_reporting = true.into();
        result.environment.filesystem.kind = "ext4".to_owned().into();
        result.environment.filesystem.has_journal = false.into();
    }
    survey.record.note(Warning::new(Severity::Distortion, "one line too many".to_owned()));
    for part in [Part::PeakSynced, Part::KeyedSynced] {
        scale(&mut survey, part, &[0.3, 2.5, 2.0]);
    }
    let summary = unwrapped(&printed_summary(&survey));
    assert!(summary.contains("fsync's cost in throughput is undecided."), "{summary}");
    assert!(summary.contains("takes free memory back"), "{summary}");
    assert!(!summary.contains("copies of the load"), "{summary}");
}

#[test]
fn the_longest_summary_keeps_to_its_lines_and_loses_no_kind_of_warning() {
    let mut survey = Case::new(local_disk(), None).with("--budget 10m").run().unwrap().survey;
    scale(&mut survey, Part::PeakSynced, &[0.3, 0.9, 0.6]);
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
        assert!(printed_summary(&survey).starts_with("fsync adds "));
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
