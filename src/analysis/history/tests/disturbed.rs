//! Tests that a run beside other work on the machine is judged, but stays out of baselines.

use serde_json::json;

use super::gate::{job, judged, run, steady};
use crate::analysis::compare::gate::Decision::Regression;
use crate::analysis::compare::summary::Detail::FailedMetrics;
use crate::analysis::history::entry::Entry;

fn disturbed(index: usize, p50_us: f64) -> Entry {
    Entry { disturbances: vec!["vda was busy (fio)".to_owned()], ..run(index, p50_us) }
}

fn baseline_runs(history: &[Entry]) -> u64 {
    json!(judged(history, &run(history.len(), 100.0)))["figures"][0]["runs"].as_u64().unwrap()
}

#[test]
fn a_failure_begins_with_the_disturbance_and_offers_no_acceptance() {
    let text = judged(&steady(5), &disturbed(5, 300.0)).text(FailedMetrics);
    assert!(text.starts_with("Disturbed: vda was busy (fio).\nResult: REGRESSION"), "{text}");
    assert!(!text.contains("--accept") && text.ends_with("gate: REGRESSION\n"), "{text}");
    assert!(judged(&steady(5), &run(5, 300.0)).text(FailedMetrics).contains("--accept"));
    assert!(judged(&steady(5), &disturbed(5, 100.0)).text(FailedMetrics).starts_with("Result: "));
}

#[test]
fn disturbed_runs_neither_hide_nor_date_a_later_regression() {
    let mut history = steady(12);
    for index in 12..20 {
        history.push(if index % 2 == 0 { disturbed(index, 300.0) } else { run(index, 100.0) });
    }
    history.push(disturbed(20, 300.0));
    let text = judged(&history, &run(21, 300.0)).text(FailedMetrics);
    assert!(text.ends_with("gate: REGRESSION\n") && !text.contains("slow since"), "{text}");
}

#[test]
fn a_disturbed_first_run_is_the_baseline_only_until_there_is_another() {
    let mut history = vec![disturbed(0, 300.0)];
    assert_ne!(job(&mut history, run(1, 100.0)), Regression);
    assert_eq!(job(&mut history, run(2, 300.0)), Regression);
}

#[test]
fn a_disturbed_run_counts_if_it_is_accepted_or_the_disturbance_lasts() {
    let mut history = steady(3);
    history.extend((3..12).map(|index| disturbed(index, 100.0)));
    assert_eq!(baseline_runs(&history), 3);
    let mut accepted = history.clone();
    accepted[3].accepted = true;
    assert_eq!(baseline_runs(&accepted), 4);
    history.push(disturbed(12, 100.0));
    assert_eq!(baseline_runs(&history), 13);
}
