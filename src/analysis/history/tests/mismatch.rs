//! Tests what the regression gate says about a run that no earlier run is comparable with.

use serde_json::json;

use super::gate::{judged, run};
use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::gate::Decision::{Pass, Regression};
use crate::analysis::compare::gate::Limits;
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::entry::{Entry, EntryCell};
use crate::analysis::history::gate::{Judgement, Options, Outcome, judge};
use crate::analysis::history::names;
use crate::runtime::measure::histogram::PERCENTILES;

pub(super) fn allowing(history: &[Entry], run: &Entry, allow: &[Kind]) -> Judgement {
    let limits = Limits { max_regression: 0.1, max_tail_regression: 0.25 };
    let percentiles = &[&PERCENTILES[0]];
    judge(history, run, &Options { limits, percentiles, allow, gates: 1 })
}

/// Returns a run that has recorded its settings, its machine and its cluster.
pub(super) fn described(index: usize, p50_us: f64) -> Entry {
    let mut run = run(index, p50_us);
    run.commit = format!("c{index}");
    run.workload_settings.insert("load.linger".to_owned(), "0s".to_owned());
    run.machine_facts.insert("cpu.model".to_owned(), "A".to_owned());
    run.cluster = serde_json::from_value(json!({"bootstrap": "localhost:1"})).unwrap();
    run
}

pub(super) fn set(run: &mut Entry, key: &str, value: &str) {
    run.workload_settings.insert(key.to_owned(), value.to_owned());
    run.cells.iter_mut().for_each(|cell| cell.settings.push_str(value));
}

pub(super) fn move_to_machine(run: &mut Entry, model: &str) {
    run.machine_facts.insert("cpu.model".to_owned(), model.to_owned());
    run.machine.push_str(model);
}

pub(super) fn move_to_port(run: &mut Entry, port: usize) {
    let bootstrap = format!("localhost:{port}");
    run.cluster = serde_json::from_value(json!({ "bootstrap": bootstrap })).unwrap();
    run.machine.push_str(&bootstrap);
}

fn history() -> Vec<Entry> {
    (0..10).map(|index| described(index, 100.0)).collect()
}

type Edit = fn(&mut Entry);
const LINGER: Edit = |run| set(run, "load.linger", "5ms");
const PORT: Edit = |run| move_to_port(run, 2);
const MACHINE: Edit = |run| move_to_machine(run, "B");
const ADDED_KEY: Edit = |run| set(run, "load.of_a_later_release", "1");
const VERSION: Edit = |run| run.version = "0.2.0".to_owned();
const BUILD: Edit = |run| run.build_digest = Some("later".to_owned());
const DIGEST: Edit = |run| run.cells[0].settings.push('0');

fn edited(edits: &[Edit]) -> Entry {
    let mut run = described(10, 800.0);
    edits.iter().for_each(|edit| edit(&mut run));
    run
}

#[test]
fn the_change_is_shown_with_what_differs_and_the_named_allow_judges_it() {
    let cases: [(&[Edit], &str, &[Kind]); 4] = [
        (&[LINGER], "load.linger was 0s and is 5ms", &[Kind::Workload]),
        (&[PORT], "was localhost:1 (plaintext) and is localhost:2", &[Kind::Environment]),
        (&[MACHINE], "cpu.model was A and is B", &[Kind::Environment]),
        (&[LINGER, PORT], "(plaintext); load.linger", &[Kind::Environment, Kind::Workload]),
    ];
    for (edits, difference, allow) in cases {
        let run = edited(edits);
        let text = judged(&history(), &run).text(Detail::FailedMetrics);
        let names: Vec<_> = allow.iter().map(|kind| kind.name()).collect();
        for expected in [
            "since the run of c9 on 2026-01-10",
            difference,
            "acknowledged p50 100 us -> 800 us, +700 %",
            &format!("add --allow {}.\ngate: NOT COMPARED", names.join(",")),
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert_eq!(allowing(&history(), &run, allow).decision, Outcome::Judged(Regression));
    }
}

#[test]
fn only_a_changed_workload_or_cluster_loses_the_baseline() {
    let topic: Edit = |run| set(run, "topic", "orders");
    let cases: [(&[Edit], bool); 15] = [
        (&[MACHINE], false),
        (&[BUILD, ADDED_KEY], false),
        (&[BUILD, DIGEST], false),
        (&[VERSION, DIGEST], false),
        (&[MACHINE, BUILD, ADDED_KEY], false),
        (&[ADDED_KEY], true),
        (&[BUILD, topic], true),
        (&[LINGER], true),
        (&[PORT], true),
        (&[DIGEST], true),
        (&[topic], true),
        (&[MACHINE, LINGER], true),
        (&[MACHINE, PORT], true),
        (&[BUILD, ADDED_KEY, LINGER], true),
        (&[VERSION, LINGER], true),
    ];
    for (index, (edits, is_lost)) in cases.into_iter().enumerate() {
        let judgement = judged(&history(), &edited(edits));
        assert_eq!(judgement.decision, Outcome::NotCompared, "{index}");
        assert_eq!(judgement.has_lost_baseline(), is_lost, "{index}");
    }
    let first = judged(&[], &edited(&[]));
    assert!(!first.has_lost_baseline() && first.warning().is_none());
}

#[test]
fn a_new_machine_is_expected_although_the_latest_run_is_of_another_job() {
    let mut history = history();
    LINGER(&mut history[9]);
    assert!(!judged(&history, &edited(&[MACHINE])).has_lost_baseline());
}

#[test]
fn a_line_without_settings_passes_for_an_upgrade_only_until_a_later_line_has_them() {
    let mut history = history();
    history[0].workload_settings.clear();
    assert!(!judged(&history[..1], &edited(&[BUILD, LINGER])).has_lost_baseline());
    assert!(judged(&history, &edited(&[BUILD, LINGER])).has_lost_baseline());
}

#[test]
fn a_setting_that_returns_to_its_default_is_no_upgrade() {
    let flag: Edit = |run| set(run, "--end-to-end-p99", "20");
    for (edit, difference) in [
        (LINGER, "load.linger was 5ms and is 0s"),
        (flag, "--end-to-end-p99 was 20 and is not set"),
    ] {
        let mut history = history();
        history.iter_mut().for_each(edit);
        for run in [edited(&[]), edited(&[BUILD])] {
            let judgement = judged(&history, &run);
            assert!(judgement.has_lost_baseline());
            assert!(judgement.warning().unwrap().ends_with(difference));
        }
    }
}

/// Judges and records a run with a p50 of 800 us. Returns the outcome, and whether a changed
/// workload or cluster prevented the comparison.
fn slow_job(history: &mut Vec<Entry>, edits: &[Edit], allow: &[Kind]) -> (Outcome, bool) {
    let mut run = described(history.len(), 800.0);
    edits.iter().for_each(|edit| edit(&mut run));
    let judgement = allowing(history, &run, allow);
    history.push(judgement.noted_in(run));
    (judgement.decision, judgement.has_lost_baseline())
}

#[test]
fn a_run_that_lost_its_baseline_starts_none_until_it_is_accepted() {
    let accept: Edit = |run| run.accepted = true;
    for (edit, kind) in [(LINGER, Kind::Workload), (PORT, Kind::Environment)] {
        let (history, lost) = (&mut history(), (Outcome::NotCompared, true));
        assert_eq!(slow_job(history, &[edit], &[]), lost);
        assert_eq!(slow_job(history, &[edit], &[]), lost);
        assert_eq!(slow_job(history, &[edit, BUILD], &[]), lost);
        assert_eq!(slow_job(history, &[edit, MACHINE], &[]), lost);
        assert_eq!(slow_job(history, &[edit], &[kind]).0, Outcome::Judged(Regression));
        assert_eq!(slow_job(history, &[edit], &[]), lost);
        assert_eq!(slow_job(history, &[edit, accept], &[]).0, Outcome::Accepted);
        assert!(
            matches!(slow_job(history, &[edit], &[]).0, Outcome::Judged(now) if now != Regression)
        );
    }
}

#[test]
fn a_run_starts_a_baseline_if_its_difference_is_expected_or_it_passed_under_allow() {
    let usual: Edit = |run| run.cells[0].figures[0].value = 1e5;
    let cases: [(&[Edit], &[Kind]); 3] =
        [(&[MACHINE], &[]), (&[BUILD, ADDED_KEY], &[]), (&[LINGER, usual], &[Kind::Workload])];
    for (edits, allow) in cases {
        let history = &mut history();
        assert!(!slow_job(history, edits, allow).1);
        assert!(matches!(slow_job(history, edits, &[]).0, Outcome::Judged(_)));
    }
}

#[test]
fn a_setting_that_the_user_adds_to_a_capacity_search_is_no_upgrade() {
    let capacity: Edit = |run| run.workload = "capacity".to_owned();
    let added: Edit = |run| set(run, "--end-to-end-p99", "20");
    let mut history = history();
    history.iter_mut().for_each(capacity);
    let search = edited(&[capacity, added]);
    let judgement = judged(&history, &search);
    assert!(judgement.has_lost_baseline());
    assert!(judgement.warning().unwrap().ends_with("--end-to-end-p99 was not set and is 20"));
    history[0].workload_settings.clear();
    BUILD(&mut history[0]);
    assert!(!judged(&history[..1], &search).has_lost_baseline());
}

#[test]
fn cells_with_other_names_are_shown_but_no_allow_is_promised() {
    let direct: Edit = |run| run.cells[0].name = "acks=all direct".to_owned();
    let judgement = judged(&history(), &edited(&[direct, DIGEST]));
    let text = judgement.text(Detail::FailedMetrics);
    assert!(judgement.has_lost_baseline() && text.contains("and are acks=all direct"), "{text}");
    assert!(text.contains("+700 %") && text.contains("No --allow can judge"), "{text}");
}

#[test]
fn an_unrecorded_change_of_the_rate_is_named() {
    let slower: Edit = |run| run.cells[0].figures[3].value = 500.0;
    let warning = judged(&history(), &edited(&[DIGEST, slower])).warning().unwrap();
    assert!(warning.contains("was 2000/s and is 500/s"), "{warning}");
}

#[test]
fn a_workload_that_gains_a_value_of_a_setting_keeps_the_baselines_of_its_cells() {
    for (p50_us, expected) in [(100.0, Pass), (800.0, Regression)] {
        let mut gained = described(10, p50_us);
        let cell = gained.cells.remove(0);
        let settings = "small".to_owned();
        gained.cells = vec![
            EntryCell { name: format!("{} 100B", cell.name), settings, ..cell.clone() },
            EntryCell { name: format!("{} 1KiB", cell.name), ..cell },
        ];
        let mut runs = history();
        runs.push(gained);
        names::unify(&mut runs);
        let judgement = judged(&runs[..10], &runs[10]);
        assert_eq!(judgement.decision, Outcome::Judged(expected));
        assert!(judgement.figures.iter().all(|row| row.judged.cell.ends_with("1KiB")));
    }
}

#[test]
fn cells_that_once_ran_together_never_get_the_same_name() {
    let with_cells = |cells: &[(&str, &str)]| {
        let mut run = described(0, 100.0);
        let cell = |&(size, settings): &(&str, &str)| EntryCell {
            name: format!("acks=all fsync{size}"),
            settings: settings.to_owned(),
            ..run.cells[0].clone()
        };
        run.cells = cells.iter().map(cell).collect();
        run
    };
    let both = with_cells(&[(" 100B", "small"), (" 1KiB", "large")]);
    let mut runs = [both, with_cells(&[("", "small")]), with_cells(&[("", "large")])];
    names::unify(&mut runs);
    assert_ne!(runs[0].cells[0].name, runs[0].cells[1].name);
}
