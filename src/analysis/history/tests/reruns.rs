//! Tests that reruns of older commits are judged and drawn, but move no baseline and make no step.

use super::gate::judged;
use super::mismatch::{described, move_to_machine};
use super::{page_of, series_of};
use crate::analysis::compare::gate::Decision::Regression;
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::gate::Outcome;
use crate::analysis::history::matching::preceding_commits;
use crate::analysis::history::text;
use crate::analysis::results::revision::Revision;

fn p50_us(index: usize, is_slow: bool) -> f64 {
    (index % 3) as f64 + if is_slow { 200.0 } else { 100.0 }
}

/// Returns a history whose runs are slow from the index 12 on, except for five runs of older
/// commits from the index `first_rerun` on.
fn bisected(first_rerun: usize, is_marked: bool) -> Vec<Entry> {
    let run = |index: usize| {
        let is_rerun = (first_rerun..first_rerun + 5).contains(&index);
        let ancestor_of = (is_rerun && is_marked).then(|| "later".to_owned());
        Entry { ancestor_of, ..described(index, p50_us(index, index >= 12 && !is_rerun)) }
    };
    (0..27).map(run).collect()
}

#[test]
fn reruns_neither_end_a_regression_nor_show_as_an_improvement() {
    let runs = bisected(17, true);
    let judgement = judged(&runs[..22], &runs[22]);
    assert_eq!(judgement.decision, Outcome::Judged(Regression));
    assert!(judgement.text(Detail::FailedMetrics).contains("slow since c12"));
    let trends = series_of(&runs);
    let steps: Vec<_> = trends[0].steps.iter().map(|step| step.at).collect();
    assert_eq!((steps, trends[0].points.len()), (vec![12], 27));
    assert_eq!(trends[0].reruns, [17, 18, 19, 20, 21]);
    assert!(text::render("nightly", &trends).contains("5 reruns of older commits"));
    assert!(page_of(&runs).contains("c17 (rerun)"));

    let real_fix = series_of(&bisected(17, false));
    assert!(real_fix[0].steps.iter().any(|step| !step.is_worse));
}

#[test]
fn a_step_across_reruns_names_the_commits_on_either_side_of_them() {
    let mut runs = bisected(12, true);
    runs[13].revision = runs[13].revision.map(|revision| Revision { number: 1, ..revision });
    let text = text::render("nightly", &series_of(&runs));
    assert!(text.contains("1 change in") && text.contains("between c11 and c17 on"), "{text}");
}

#[test]
fn a_rerun_is_judged_and_says_that_it_stays_out_unless_it_is_accepted() {
    let history = &bisected(17, true)[..12];
    let mut rerun = Entry { ancestor_of: Some("c11".to_owned()), ..described(12, 300.0) };
    let judgement = judged(history, &rerun);
    assert_eq!(judgement.decision, Outcome::Judged(Regression));
    assert!(judgement.text(Detail::FailedMetrics).contains("c12 is an ancestor of c11"));
    rerun.accepted = true;
    assert!(!rerun.is_rerun() && rerun.rerun_note().is_none());
}

#[test]
fn only_earlier_runs_of_the_series_since_the_latest_acceptance_can_mark_a_run() {
    let mut history: Vec<Entry> = (0..7).map(|index| described(index, 100.0)).collect();
    history[1].accepted = true;
    move_to_machine(&mut history[2], "B");
    history[3].ancestor_of = Some("c1".to_owned());
    assert_eq!(preceding_commits(&history, &described(5, 100.0), &[]), ["c1", "c4", "c5"]);
}
