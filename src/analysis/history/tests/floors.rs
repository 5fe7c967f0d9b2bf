//! Tests of what the floors say about a regression against a history.

use serde_json::{Value, json};

use super::gate::{judged, run, steady};
use super::mismatch::allowing;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::floors::Floor;
use crate::analysis::compare::summary::Detail::FailedMetrics;
use crate::analysis::history::entry::Entry;
use crate::analysis::results::folder;

/// A run's p50 and its floor, both in microseconds.
type Night = (f64, u64);

const USUAL: Night = (100.0, 50);
const SLOW_MACHINE: Night = (200.0, 100);
const SLOW_COMMIT: Night = (200.0, 55);

fn night(index: usize, (p50_us, floor_us): Night) -> Entry {
    let mut run = run(index, p50_us);
    run.cells[0].floor = Some(Floor { ns: 1_000 * floor_us, batch_bytes: 1_024, is_cached: false });
    run
}

fn nights(nights: &[&[Night]]) -> Vec<Entry> {
    nights.concat().into_iter().enumerate().map(|(index, own)| night(index, own)).collect()
}

/// Returns the suspect for the last of `runs`, which must fail.
fn suspect(runs: &[Entry]) -> Value {
    let (run, history) = runs.split_last().unwrap();
    let judgement = json!(judged(history, run));
    assert_eq!(judgement["decision"], "regression");
    judgement["floors"]["suspect"].clone()
}

#[test]
fn a_slower_machine_is_named_once_and_still_fails() {
    let text = judged(&nights(&[&[USUAL; 10]]), &night(10, SLOW_MACHINE)).text(FailedMetrics);
    assert_eq!(text.matches("without brokers").count(), 1, "{text}");
    assert!(text.contains("became slower too (+100 %). Look at the machine first.\n"), "{text}");
    assert!(text.ends_with("gate: REGRESSION\n"), "{text}");
    assert_eq!(suspect(&nights(&[&[USUAL; 10], &[(150.0, 70)]])), "machine");
}

#[test]
fn a_steady_machine_is_not_blamed() {
    assert_eq!(suspect(&nights(&[&[USUAL; 10], &[SLOW_COMMIT]])), "commit");
    assert_eq!(suspect(&nights(&[&[USUAL; 9], &[(100.0, 25), SLOW_COMMIT]])), "commit");
    assert_eq!(suspect(&nights(&[&[(100.0, 36), SLOW_COMMIT]])), "unknown");
}

#[test]
fn the_floors_are_compared_with_those_of_the_baseline_s_runs() {
    assert_eq!(suspect(&nights(&[&[USUAL; 10], &[SLOW_MACHINE; 25]])), "machine");
    let mut runs = nights(&[&[USUAL; 20], &[SLOW_MACHINE; 5], &[(400.0, 100)]]);
    runs[20].accepted = true;
    assert_eq!(suspect(&runs), "commit");
}

#[test]
fn steady_floors_do_not_clear_a_machine_that_was_disturbed() {
    let mut runs = nights(&[&[USUAL; 10], &[SLOW_COMMIT]]);
    runs[10].disturbances.push("vda was busy (fio)".to_owned());
    assert_eq!(suspect(&runs), "unknown");
}

#[test]
fn nothing_is_said_without_a_failure_or_without_comparable_floors() {
    let usual = nights(&[&[USUAL; 10]]);
    let mut changed = night(10, SLOW_MACHINE);
    changed.cells[0].settings = "other".to_owned();
    for (judgement, last_line) in [
        (judged(&usual, &night(10, (100.0, 100))), "gate: PASS\n"),
        (judged(&usual, &Entry { accepted: true, ..night(10, SLOW_MACHINE) }), "new level\n"),
        (judged(&steady(10), &night(10, SLOW_MACHINE)), "gate: REGRESSION\n"),
        (judged(&usual, &run(10, 200.0)), "gate: REGRESSION\n"),
        (allowing(&usual, &changed, &[Kind::Workload]), "gate: REGRESSION\n"),
    ] {
        let text = judgement.text(FailedMetrics);
        assert!(text.ends_with(last_line) && !text.contains("without brokers"), "{text}");
    }
}

#[test]
fn a_line_keeps_the_floors_of_its_result() {
    let result = folder::load("fixtures/results/v1/paced.json".as_ref()).unwrap();
    let line = json!(Entry::new(&result, "c").unwrap());
    let entry: Entry = serde_json::from_value(line).unwrap();
    assert_eq!(entry.cells[0].floor.unwrap().ns, 54_000);
}
