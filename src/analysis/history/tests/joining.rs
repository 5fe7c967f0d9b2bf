//! Tests the differences between runs across which `trend` continues a series.

use super::mismatch::{described, move_to_machine, move_to_port, set};
use super::series_of;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::series::{Joining, Series};
use crate::analysis::history::trend;
use crate::analysis::history::{page, text};

const AS_DRAWN: Joining =
    Joining { any_environment: false, any_settings: false, replaced_settings: true };

/// Returns 24 runs that are twice as slow from the index 16 on, each changed by `edit`.
fn history(edit: impl Fn(usize, &mut Entry)) -> Vec<Entry> {
    let run = |index: usize| {
        let mut run = described(index, if index < 16 { 100.0 } else { 200.0 } + (index % 3) as f64);
        edit(index, &mut run);
        run
    };
    (0..24).map(run).collect()
}

fn lingering(lingers: impl Fn(usize) -> bool) -> Vec<Entry> {
    history(|index, run| set(run, "load.linger", if lingers(index) { "5ms" } else { "0s" }))
}

fn steps(trends: &[Series]) -> Vec<usize> {
    trends[0].steps.iter().map(|step| step.at).collect()
}

#[test]
fn clusters_and_machines_form_one_series_only_if_the_environment_is_allowed() {
    let runs = history(|index, run| {
        move_to_port(run, index);
        move_to_machine(run, ["A", "B"][index % 2]);
    });
    assert_eq!(trend::of(&runs, 0.03, Joining::allowing(&[Kind::Workload])).len(), 3 * 24);
    let trends = trend::of(&runs, 0.03, Joining::allowing(&[Kind::Environment]));
    assert_eq!((trends.len(), steps(&trends)), (3, vec![16]));
    assert!(trends[0].environment_changes.is_empty());
}

#[test]
fn a_changed_setting_is_a_marker_in_the_same_chart_and_a_step_only_if_it_is_allowed() {
    let runs = lingering(|index| index >= 16);
    let trends = trend::of(&runs, 0.03, AS_DRAWN);
    assert_eq!((trends.len(), steps(&trends)), (3, vec![]));
    let text = text::render("nightly", &trends);
    assert!(text.contains("1. change of settings (load.linger 0s -> 5ms) at c16"), "{text}");
    let page = page::render("nightly", &runs[runs.len() - 1], &trends);
    assert_eq!(page.matches("href=\"#change-1\"").count(), 3);
    assert_eq!(series_of(&runs).len(), 6);
    assert_eq!(steps(&trend::of(&runs, 0.03, Joining::allowing(&[Kind::Workload]))), [16]);
}

#[test]
fn a_setting_that_was_tried_and_reverted_hides_no_step() {
    let trends = trend::of(&lingering(|index| index == 16), 0.03, AS_DRAWN);
    assert_eq!((steps(&trends), trends[0].setting_changes.len()), (vec![17], 2));
}

#[test]
fn settings_that_keep_alternating_stay_in_separate_charts() {
    let trends = trend::of(&lingering(|index| index % 2 == 1), 0.03, AS_DRAWN);
    assert_eq!(trends.len(), 6);
    assert!(trends.iter().all(|trend| trend.setting_changes.is_empty()));
}
