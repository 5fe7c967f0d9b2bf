//! Tests the plans of `isr-cost`, and its complete output for simulated results.

use std::path::Path;
use std::time::Duration;

use super::compare::Comparison;
use super::long_outage::incident::Incident;
use super::long_outage::stored::LongOutage;
use super::long_outage::tests::simulated;
use super::plan::{Choices, Kind, Plan, Situation, SyncTimes};
use super::stored::{Commit, Findings, IsrCost, Record, VERSION};
use super::{cautions, headline, page, short_findings, summary};
use crate::analysis::results::folder;
use crate::analysis::results::rule_costs::tests::Model;
use crate::analysis::results::rule_costs::{Added, Client, Rule, Statistic, Variant};
use crate::config::workload::Workload;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::ALL_MODES;

const MS: Duration = Duration::from_millis(1);

pub(super) fn choices(replication_factor: u32, min_isr: u32, settings: &[(&str, &str)]) -> Choices {
    Choices {
        mode: None,
        outage: None,
        controller_delays: None,
        replication_factor,
        min_isr,
        has_kafka_controller: false,
        is_null_test: false,
        settings: settings
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()))
            .collect(),
    }
}

fn with_slower_controllers() -> Choices {
    let controller_delays = Some([5, 25, 100].map(|ms| MS * ms).to_vec());
    Choices { controller_delays, ..choices(3, 2, &[]) }
}

fn planned(choices: &Choices, syncs: SyncTimes) -> Result<Plan, String> {
    Plan::new(choices, syncs, choices.controller_delays.as_deref().unwrap_or_default())
}

/// Returns a record that has only `incidents`.
pub(super) fn record_of(choices: &Choices, incidents: &[LongOutage]) -> Record {
    let record = Record {
        isr_cost_version: VERSION,
        started_at: "2027-01-01T00:00:00Z".to_owned(),
        findings: Findings::default(),
        modes: Vec::new(),
        long_outage: None,
        incidents: Vec::new(),
        plan: Plan::of_cluster(choices).unwrap(),
        disks: Vec::new(),
        warnings: Vec::new(),
        notes: Vec::new(),
        results: Vec::new(),
    };
    record.with_incidents(incidents.to_vec())
}

/// Simulates the short measurement. With several `modes`, the answer is that of an earlier release.
fn answer(choices: &Choices, modes: &[&str], commit_ms: f64, events: usize, seed: u64) -> IsrCost {
    let plan = planned(choices, SyncTimes::default()).unwrap();
    let mut model = Model::new(plan.outage_ms as f64, commit_ms, seed);
    let template = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
    let (mut record, mut results) = (record_of(choices, &[]), Vec::new());
    for mode in modes {
        for kind in [Kind::Healthy].into_iter().chain(plan.outage_kinds()) {
            let mut result = template.clone();
            result.workload.name = kind.workload_name(mode);
            result.cells.clear();
            for (variant, acks) in Variant::ALL.into_iter().flat_map(|v| [(v, "1"), (v, "all")]) {
                result.cells.push(match kind {
                    Kind::Healthy => model.healthy_cell(variant, acks, events, 0.0),
                    Kind::Outages => model.outage_cell(variant, acks, events),
                    Kind::Slower(slower) if variant == Variant::Kip966 => {
                        let commit_ms = commit_ms + slower.delay_ms as f64;
                        Model::new(slower.outage_ms as f64, commit_ms, seed + slower.delay_ms)
                            .outage_cell(variant, acks, events)
                    }
                    Kind::Slower(_) => continue,
                });
            }
            results.push(result);
        }
        let found = short_findings::of(&plan, Some(*mode), &results, Some(MS / 4));
        if record.modes.is_empty() {
            record.findings = found;
        } else {
            record.findings.costs.extend(found.costs);
        }
        record.modes.push((*mode).to_owned());
    }
    IsrCost { record: Record { plan, ..record }, results }
}

/// Returns an answer with the default incidents, after which the followers copy `speed` times as
/// fast as the load, and with the short measurement in `modes`.
fn with_long_outage(modes: &[&str], outage_s: u64, speed: f64, system: System) -> IsrCost {
    with_incidents(&Incident::DEFAULT, modes, outage_s, speed, system)
}

fn with_incidents(
    incidents: &[Incident],
    modes: &[&str],
    outage_s: u64,
    speed: f64,
    system: System,
) -> IsrCost {
    let IsrCost { record, results } = answer(&with_slower_controllers(), modes, 1.1, 14, 1);
    let simulate = |incident: &Incident| simulated(*incident, outage_s, speed, system);
    let (found, more): (Vec<_>, Vec<_>) = incidents.iter().map(simulate).unzip();
    IsrCost { record: record.with_incidents(found), results: [results, more.concat()].concat() }
}

pub(super) fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn assert_fits(text: &str) {
    assert!(text.lines().count() <= 29, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn every_plan_gives_valid_workloads_that_pause_enough_followers() {
    for (replicas, min_isr, expected) in [
        (3, 2, &[(Situation::OneFollowerOut, 1), (Situation::BelowMinIsr, 2)][..]),
        (5, 2, &[(Situation::OneFollowerOut, 1), (Situation::BelowMinIsr, 4)]),
        (3, 3, &[(Situation::BelowMinIsr, 1)]),
        (2, 1, &[(Situation::OneFollowerOut, 1)]),
        (1, 1, &[]),
    ] {
        let choices = Choices { has_kafka_controller: true, ..choices(replicas, min_isr, &[]) };
        let plan = planned(&choices, SyncTimes::default()).unwrap();
        assert_eq!(plan.outages(), expected);
        assert_eq!(plan.impossible().len(), usize::from(expected.len() < 2));
        let kinds = [Kind::Healthy, Kind::Outages];
        for (mode, kind) in ALL_MODES.into_iter().flat_map(|m| kinds.map(|kind| (m, kind))) {
            let text = plan.workload(kind, mode.name(), 1);
            let workload = Workload::from_text(Path::new("isr-cost"), &text).unwrap();
            let paused = expected.last().filter(|_| kind == Kind::Outages).map_or(0, |last| last.1);
            assert_eq!((workload.faults.len(), workload.cluster.controllers), (paused as usize, 3));
            let method = plan.method(kind);
            assert_eq!(workload.cells().iter().filter(|cell| method.measures(cell)).count(), 6);
        }
    }
}

#[test]
fn slow_disks_and_slow_controllers_lengthen_the_outage() {
    let times = |settings: &[(&str, &str)], brokers: u32, controller: u32| {
        let syncs = SyncTimes { brokers: Some(MS * brokers), controller: Some(MS * controller) };
        let plan = planned(&choices(3, 2, settings), syncs).unwrap();
        (plan.lag_limit_ms, plan.outage_ms)
    };
    assert_eq!([times(&[], 0, 0), times(&[], 10, 10)], [(80, 200); 2]);
    assert_eq!(times(&[], 11, 1), (160, 400));
    assert_eq!(times(&[], 1, 35), (80, 280));
    assert_eq!(times(&[("commit_delay", "100ms")], 1, 1), (80, 360));
}

#[test]
fn the_short_outages_derive_their_timeouts_from_the_outage_alone() {
    let timeouts = [("replica_lag_time_max", "10s"), ("session_timeout", "3s")];
    for (outage_ms, lag_ms) in [(200, 80), (799, 80), (800, 320), (5_000, 1_280)] {
        let choices = Choices { outage: Some(MS * outage_ms), ..choices(3, 2, &timeouts) };
        let plan = planned(&choices, SyncTimes::default()).unwrap();
        let text = plan.workload(Kind::Outages, "fsync", 1);
        let cluster = Workload::from_text(Path::new("isr-cost"), &text).unwrap().cluster;
        assert_eq!(
            [cluster.replica_lag_time_max, cluster.session_timeout],
            [MS * lag_ms, MS * 9_000]
        );
    }
}

#[test]
fn a_slower_controller_adds_its_delay_to_the_user_s_and_gets_an_outage_that_outlasts_it() {
    let settings = choices(3, 2, &[("commit_delay", "2ms")]).settings;
    let choices = Choices { settings, ..with_slower_controllers() };
    let plan = planned(&choices, SyncTimes::default()).unwrap();
    let summed = |kind: Kind| {
        let text = plan.workload(kind, "page-cache", 1);
        let workload = Workload::from_text(Path::new("isr-cost"), &text).unwrap();
        let cells = workload.cells();
        let measured = cells.iter().filter(|cell| plan.method(kind).measures(cell)).count();
        (cells[0].cluster.commit_delay.as_millis(), measured)
    };
    let found: Vec<_> = plan.outage_kinds().into_iter().map(summed).collect();
    assert_eq!(found, [(2, 6), (7, 2), (27, 2), (102, 2)]);
    let outages_ms: Vec<_> = plan.slower_controllers.iter().map(|one| one.outage_ms).collect();
    assert_eq!(outages_ms, [200, 214, 364]);
}

#[test]
fn contradictory_choices_are_refused_and_their_neighbours_are_not() {
    let refusal = |min_isr, outage_ms: Option<u32>, settings: &[(&str, &str)]| {
        let outage = outage_ms.map(|ms| MS * ms);
        planned(&Choices { outage, ..choices(3, min_isr, settings) }, SyncTimes::default()).err()
    };
    let delayed = |outage_ms: Option<u32>, delay_ms: u32| {
        let choices = Choices { outage: outage_ms.map(|ms| MS * ms), ..choices(3, 2, &[]) };
        Plan::new(&choices, SyncTimes::default(), &[MS * delay_ms]).err()
    };
    for (refused, allowed, phrase) in [
        (refusal(4, None, &[]), refusal(3, None, &[]), "--min-isr 4: must be at most"),
        (
            refusal(2, Some(219), &[("commit_delay", "100ms")]),
            refusal(2, Some(220), &[("commit_delay", "100ms")]),
            "must be at least 220ms",
        ),
        (
            refusal(2, None, &[("commit_delay", "3s")]),
            refusal(2, None, &[("commit_delay", "2s")]),
            "lower commit_delay",
        ),
        (delayed(Some(219), 100), delayed(Some(220), 100), "must be at least 220ms"),
        (delayed(None, 2_421), delayed(None, 2_420), "lower --controller-delay"),
    ] {
        assert!(refused.as_ref().is_some_and(|message| message.contains(phrase)), "{refused:?}");
        assert_eq!(allowed, None);
    }
}

#[test]
fn each_client_waits_for_the_commits_of_the_model_even_if_some_outages_are_disturbed() {
    let IsrCost { record, mut results } =
        answer(&with_slower_controllers(), &["page-cache"], 1.1, 12, 1);
    // Two outages of each kind end 50 ms late under the slowest controller.
    for cell in &mut results.last_mut().unwrap().cells {
        for outage in &mut cell.steady_state.as_mut().unwrap().windows[0].outages[..4] {
            *outage.timing.as_mut().unwrap().reads_resumed_ns.as_mut().unwrap() += 50_000_000;
        }
    }
    let found = short_findings::of(&record.plan, Some("page-cache"), &results, None);
    assert_eq!(found.controller_curves.len(), 2 * 4);
    for curve in &found.controller_curves {
        let truth = if curve.client == Client::Acks1Writes { 0.0 } else { 1.0 };
        assert!((curve.commits - truth).abs() < 0.02, "{curve:?}");
        assert!(curve.commits_low < curve.commits && curve.commits_high < truth + 0.2, "{curve:?}");
        let commits_ms: Vec<f64> = curve.points.iter().map(|one| one.commit_ms.round()).collect();
        assert_eq!(commits_ms, [1.0, 6.0, 26.0, 101.0]);
    }
    let text = headline::of(&record);
    assert!(text.contains("acks=all writes and all reads wait for 1.0 (±0.01) of the"), "{text}");
    assert!(text.ends_with("acks=1 writes for 0.0 (±0.01); a commit takes 1.1 ms here."), "{text}");
    assert!(page::render(&IsrCost { record, results }).contains("acks=1 reads: 1.0 commits"));
}

#[test]
fn one_controller_or_too_few_outages_give_no_number_of_commits() {
    for (choices, events) in [(choices(3, 2, &[]), 14), (with_slower_controllers(), 5)] {
        let answer = answer(&choices, &["page-cache"], 1.1, events, 1);
        assert!(answer.record.findings.controller_curves.is_empty());
        assert!(!page::render(&answer).contains("against commit time"));
    }
}

#[test]
fn the_summary_answers_first() {
    let answer = answer(&with_slower_controllers(), &["page-cache"], 1.1, 14, 1);
    assert_eq!(answer.record.findings.costs.len(), 4 * 2 * 4);
    let text = summary::render(&answer.record);
    assert_fits(&text);
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/golden/survey/isr-cost.txt");
    expect_test::expect_file![golden].assert_eq(&text);
}

#[test]
fn a_commit_is_split_only_if_the_probed_sync_is_shorter() {
    let mut record = answer(&choices(3, 2, &[]), &["page-cache"], 1.1, 14, 1).record;
    for (sync_ms, parts) in [
        (1.8, "took 1.9 ms: sync 1.8 ms, round trips 0.10 ms,"),
        (2.0, "took 1.9 ms: sync and round trips 1.9 ms,"),
    ] {
        let sync_ms = Some(sync_ms);
        record.findings.commit =
            Some(Commit { total_ms: 1.9, sync_ms, linger_ms: 0.0, delay_ms: 0.0 });
        let text = summary::render(&record);
        assert!(words(&text).contains(parts), "{text}");
    }
}

#[test]
fn the_summary_fits_whatever_was_measured() {
    let all_modes = ALL_MODES.map(|mode| mode.name());
    let slow = [("commit_delay", "25ms"), ("metadata_append_linger", "25ms"), ("controllers", "3")];
    for (choices, modes, events, phrase) in [
        (choices(3, 2, &slow), &all_modes[..], 10, "commit_delay=25ms, controllers=3"),
        (choices(3, 2, &[]), &all_modes[3..], 7, "A finding needs 10 events"),
        (choices(3, 2, &[]), &all_modes[..1], 0, "not measured"),
        (choices(3, 1, &[]), &all_modes[..2], 10, "With min ISR 1, the leader alone"),
        (choices(1, 1, &[]), &all_modes[..1], 10, "A single replica has no follower"),
    ] {
        let mut record = answer(&choices, modes, 51.0, events, 2).record;
        record.findings.left_out.paused_events = 120;
        record.findings.left_out.irregular_events = 30;
        record.notes.push("The run was interrupted, so only its finished rounds count.".to_owned());
        let text = summary::render(&record);
        assert_fits(&text);
        assert!(words(&text).contains(phrase), "{phrase}\n{text}");
    }
}

#[test]
fn too_few_events_are_never_called_no_cost() {
    let record = answer(&choices(3, 2, &[]), &["page-cache"], 25.0, 9, 1).record;
    let text = words(&summary::render(&record));
    assert!(text.starts_with("Too few events were usable to tell what the min-ISR gate"), "{text}");
    for claim in ["nothing", "Neither", "No cost", "none ("] {
        assert!(!text.contains(claim), "{text}");
    }
}

#[test]
fn the_headline_claims_only_the_costs_that_were_found() {
    let mut record = answer(&choices(3, 2, &[]), &["page-cache"], 2.0, 14, 1).record;
    for cost in record.findings.costs.iter_mut().filter(|cost| cost.rule == Rule::ControllerWait) {
        match (cost.situation, cost.client, cost.statistic) {
            (_, Client::Acks1Writes, Statistic::P99) => {
                cost.added = Added::new(Statistic::P99, Some(1.6), Some((1.0, 2.0)), 14);
            }
            (Situation::BelowMinIsr, Client::Acks1Reads, _) => {
                cost.added = Added::new(Statistic::Held, Some(2.0), Some((-1.0, 5.0)), 14);
            }
            _ => {}
        }
    }
    let text = words(&summary::render(&record));
    let in_sync = "in sync, the wait for the controller adds 1.6 ms to the p99 of acks=1 writes.";
    assert!(text.contains("ms to acks=all writes and all reads; a commit takes"), "{text}");
    assert!(text.contains(in_sync) && !text.contains("neither"), "{text}");
}

#[test]
fn paused_and_irregular_events_are_counted_apart() {
    let IsrCost { record, mut results } = answer(&choices(3, 2, &[]), &["page-cache"], 1.0, 12, 1);
    let outages = &mut results[1].cells[0].steady_state.as_mut().unwrap().windows[0].outages;
    outages[0].machine_paused = true;
    outages[2].recovered = false;
    // The other follower fell behind too, although only one was paused.
    outages[1].timing.as_mut().unwrap().restored_ns = Some(1);
    let found = short_findings::of(&record.plan, Some("page-cache"), &results, None);
    assert_eq!((found.left_out.paused_events, found.left_out.irregular_events), (1, 2));
    assert_eq!(found.costs.iter().map(|cost| cost.added.events).min(), Some(10));
}

#[test]
fn an_answer_is_stored_whole_and_its_page_opens_with_the_picture() {
    let out = tempfile::tempdir().unwrap();
    let mut answer = answer(&choices(3, 2, &[]), &["page-cache"], 1.0, 10, 1);
    let folder = answer.save(out.path(), "now").unwrap();
    let loaded = Record::load(&folder).unwrap().with_results(&folder).unwrap();
    assert_eq!(summary::render(&loaded.record), summary::render(&answer.record));
    assert!(folder.join("isr-cost-outages-page-cache.toml").exists());
    let page = page::render(&loaded);
    let [headline, picture, table] =
        ["the min-ISR gate adds", "role=\"img\"", "<table"].map(|text| page.find(text).unwrap());
    assert!(headline < picture && picture < table);
    for mark in ["pause", "shrink", "commit", "return"] {
        assert!(page.contains(&format!("\">{mark}</span>")), "{mark}");
    }

    std::fs::write(folder.join("isr-cost.json"), r#"{"isr_cost_version": 2}"#).unwrap();
    let error = Record::load(&folder).unwrap_err().to_string();
    assert!(error.ends_with("isr_cost_version = 2: must be 1"), "{error}");
}

#[test]
fn a_run_that_ended_before_its_healthy_rounds_keeps_its_stored_warnings() {
    let out = tempfile::tempdir().unwrap();
    let mut answer = answer(&choices(3, 2, &[]), &["page-cache"], 1.0, 10, 1);
    answer.record.findings.healthy.clear();
    answer.record.warnings = vec!["md0 was busy with other work".to_owned()];
    let folder = answer.save(out.path(), "now").unwrap();
    let loaded = Record::load(&folder).unwrap().with_results(&folder).unwrap();
    assert_eq!(loaded.record.warnings, answer.record.warnings);
}

#[test]
fn a_comparison_finds_a_slower_controller_and_no_change_in_a_repeated_run() {
    let record = |settings: &[(&str, &str)], commit_ms, seed| {
        answer(&choices(3, 2, settings), &["page-cache"], commit_ms, 14, seed).record
    };
    let base = record(&[], 1.0, 1);
    let text = |new: &Record| {
        words(&Comparison::new(["one", "other"].map(Path::new), [&base, new], 0.03).text())
    };
    let same = text(&record(&[], 1.0, 2));
    assert!(same.starts_with("None of the 32 values differs"), "{same}");
    let slower = text(&record(&[("commit_delay", "2ms")], 3.0, 2));
    assert!(slower.starts_with("6 of the 32 values changed. BASE one NEW other"), "{slower}");
    assert!(slower.contains("commit_delay: default in BASE, 2ms in NEW"), "{slower}");
}

#[test]
fn the_long_outage_gives_the_headline_and_the_report_keeps_the_short_outages() {
    let answer = with_long_outage(&["page-cache"], 20, 3.0, System::Ackmark);
    assert_eq!(headline::of(&answer.record).split(". ").count(), 2);
    let text = summary::render(&answer.record);
    assert_fits(&text);
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/golden/survey/isr-cost-long.txt");
    expect_test::expect_file![golden].assert_eq(&text);

    let report = summary::with_every_value(&answer.record);
    for moved in ["One follower out", "A commit took", "Every value", "controller, ms"] {
        assert!(report.contains(moved) && !text.contains(moved), "{moved}\n{report}");
    }
    let page = page::render(&answer);
    let [long, short] = ["The long outage with and without", "One short outage"]
        .map(|title| page.find(title).unwrap());
    assert!(long < page.find("<table").unwrap() && long < short);
    assert!(page.contains("s since the fault"));
}

#[test]
fn a_summary_with_a_long_outage_fits_and_keeps_every_warning() {
    for (modes, outage_s, speed, system, phrase) in [
        (&["fsync"][..], 60, 3.0, System::Ackmark, "22 s to acks=all writes to other partitions"),
        (&["fsync"], 20, 0.5, System::Ackmark, "adds at least 12 s"),
        (&[], 20, 3.0, System::Ackmark, "delays an ISR change by 26.2 to 53 ms."),
        (&[], 300, 9.0, System::Kafka, "Min ISR 1 stood in"),
    ] {
        let mut record = with_long_outage(modes, outage_s, speed, system).record;
        for count in 0..6 {
            record.warnings =
                vec!["a warning that is long enough for two lines; ".repeat(2); count];
            let text = summary::render(&record);
            assert_fits(&text);
            assert_eq!(text.matches("Warning").count(), count);
            assert!(words(&text).contains(phrase), "{phrase}\n{text}");
        }
    }
}

#[test]
fn every_incident_has_a_row_in_the_summary_and_a_series_of_its_own() {
    for (outage_s, speed) in [(20, 3.0), (300, 0.5)] {
        let answer = with_incidents(&Incident::ALL, &["fsync"], outage_s, speed, System::Ackmark);
        let text = summary::render(&answer.record);
        assert_fits(&text);
        for name in Incident::ALL.map(Incident::name) {
            let is_row = |line: &&str| line.starts_with(&format!("{name}  "));
            assert_eq!(text.lines().filter(is_row).count(), 1, "{text}");
        }
        let values = answer.record.incident_values();
        let names: Vec<&str> = values.iter().map(|values| values.name.as_str()).collect();
        assert_eq!(names[..2], ["long outage", "long outage (restart)"]);
        assert!(page::render(&answer).contains("The slow disk with the min-ISR gate"));
    }
}

#[test]
fn the_long_outage_of_an_earlier_release_opens_as_a_freeze() {
    let record = Record::load("results/published/experiments/isr-cost".as_ref()).unwrap();
    let mut stored = serde_json::to_value(&record).unwrap();
    stored.as_object_mut().unwrap().remove("incidents");
    let long = stored["long_outage"].as_object_mut().unwrap();
    long.retain(|key, _| !["incident", "below_min_isr"].contains(&key.as_str()));
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("isr-cost.json"), stored.to_string()).unwrap();
    let loaded = Record::load(folder.path()).unwrap();
    assert!(loaded.incident(Incident::Freeze).unwrap().below_min_isr);
    assert!(summary::render(&loaded).starts_with("When two followers freeze for 20 s"));
}

#[test]
fn the_report_of_an_earlier_release_has_the_values_of_all_its_modes() {
    let record = answer(&choices(3, 2, &[]), &["page-cache", "fsync"], 1.1, 14, 1).record;
    let mut stored = serde_json::to_value(&record).unwrap();
    stored.as_object_mut().unwrap().remove("controller_curves");
    stored["plan"].as_object_mut().unwrap().remove("slower_controllers");
    let report = summary::with_every_value(&serde_json::from_value(stored).unwrap());
    assert_eq!(report.lines().filter(|line| line.starts_with("fsync ")).count(), 16, "{report}");
    assert!(words(&report).contains("the wait for the controller adds "), "{report}");
}

#[test]
fn four_busy_disks_do_not_overflow_the_summary_or_displace_the_warning_about_syncs() {
    let disk = "broker-1: nvme1n1 (SAMSUNG MZQL23T8HCLS-00A07, 3841 GB) is mounted at /mnt/nvme1";
    let busy = |index: usize| {
        let text = format!(
            "md{index} was busy with other work before the load (a RAID resync, 3 % done): \
             200 MB/s were read and 200 MB/s written, which took 95 % of the disk's time"
        );
        Warning::new(Severity::Distortion, text)
    };
    let mut warnings: Vec<Warning> = (0..10).map(busy).collect();
    warnings.push(Warning::new(Severity::LessDurable, "mounted with nobarrier"));
    let warnings = cautions::ranked(warnings, &[]);

    let mut long = with_long_outage(&["page-cache", "fsync"], 20, 3.0, System::Ackmark).record;
    long.disks = vec![disk.to_owned(); 4];
    long.warnings = warnings[..2].to_vec();
    let text = words(&summary::render(&long));
    for kept in ["Each second of outage adds", "Worst wait in s", "4 disks", "md0 was busy"] {
        assert!(text.contains(kept), "{kept}\n{text}");
    }

    let short = long.clone().with_incidents(Vec::new());
    for mut record in [long, short] {
        for count in 1..=warnings.len() {
            record.warnings = warnings[..count].to_vec();
            let text = summary::render(&record);
            assert_fits(&text);
            assert!(text.contains("nobarrier"), "{text}");
        }
        assert!(summary::render(&record).contains("more warnings"));
        let report = summary::with_every_value(&record);
        assert!(report.contains("md9") && report.matches("SAMSUNG").count() == 4, "{report}");
    }
}

#[test]
fn a_comparison_shows_the_long_outages_that_the_runs_have() {
    let [slow, fast] =
        [2.0, 5.0].map(|speed| with_long_outage(&[], 20, speed, System::Ackmark).record);
    let short = answer(&choices(3, 2, &[]), &["fsync"], 1.0, 14, 1).record;
    let text =
        |records| words(&Comparison::new(["one", "other"].map(Path::new), records, 0.03).text());
    let both = text([&slow, &fast]);
    assert!(both.contains("copy 100 MB/s in BASE and 250 MB/s in NEW"), "{both}");
    assert!(both.contains("catching up 20 s 5.1 s"), "{both}");
    let one = text([&short, &fast]);
    assert!(
        one.contains("no measurement in common") && one.contains("catching up - 5.1 s"),
        "{one}"
    );
}

#[test]
fn dropped_flushes_and_a_busy_machine_are_warned_of_and_a_quiet_machine_is_not() {
    let mut results = answer(&choices(3, 2, &[]), &["fsync"], 1.0, 20, 1).results;
    let warnings = |results: &[_]| cautions::of(results).join("; ");
    let mut disturb = |slices: usize| {
        for cell in &mut results[0].cells {
            for (index, repeat) in cell.repeats.iter_mut().enumerate() {
                let percent = if index < slices { 50.0 } else { 1.0 };
                repeat.contamination = serde_json::json!({ "other_cpu_percent": percent });
            }
        }
        warnings(&results[..1])
    };
    assert!(!disturb(2).contains("busy"));
    assert!(disturb(3).contains("the machine was busy: other processes used the CPUs"));

    assert!(!warnings(&results).contains("nobarrier"));
    results[1].add_warnings([Warning::new(Severity::LessDurable, "mounted with nobarrier")]);
    assert_eq!(warnings(&results).matches("nobarrier").count(), 1);
}

#[test]
fn a_slice_has_enough_batches_for_a_p50_whatever_delays_them() {
    let slice_ms = |settings: &[(&str, &str)]| {
        let plan = planned(&choices(3, 2, settings), SyncTimes::default())?;
        let text = plan.workload(Kind::Healthy, "fsync", 1);
        let workload = Workload::from_text(Path::new("isr-cost"), &text).unwrap();
        Ok::<_, String>(workload.load.duration.as_millis())
    };
    assert_eq!([slice_ms(&[]), slice_ms(&[("linger", "5ms")])], [Ok(150), Ok(150)]);
    assert_eq!(slice_ms(&[("linger", "6ms")]), Ok(24 * 8));
    assert_eq!(slice_ms(&[("zone_rtt", "10ms")]), Ok(150));
    assert_eq!(slice_ms(&[("zone_rtt", "10ms"), ("in_flight_max", "1")]), Ok(24 * 22));
    assert_eq!(slice_ms(&[("linger", "320ms")]), Ok(24 * 322));
    assert!(slice_ms(&[("linger", "321ms")]).unwrap_err().contains("must be at most 320ms"));
}

#[test]
fn a_value_that_no_round_gave_is_not_blamed_on_the_budget() {
    let advice = |events: usize| {
        let mut record = answer(&choices(3, 2, &[]), &["page-cache"], 1.0, 14, 1).record;
        record.findings.costs[0].added.events = events;
        words(&summary::render(&record))
    };
    assert!(advice(1).contains("raise --budget"));
    assert!(advice(0).contains("whatever the --budget") && !advice(0).contains("raise --budget"));
}
