use super::gate::{judged, run};
use super::series_of;
use crate::analysis::compare::gate::Decision::{self, Inconclusive, Pass, Regression};
use crate::analysis::compare::summary::Detail::EveryMetric;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::text;

/// A run's p50 in microseconds, and its CPU steal in percent.
type Job = (f64, f64);

const QUIET: Job = (100.0, 1.0);
const DISTURBED: Job = (1_200.0, 30.0);
const REGRESSED: Job = (200.0, 1.0);

fn runs(jobs: &[&[Job]]) -> Vec<Entry> {
    let each = |(index, (p50_us, stolen)): (usize, Job)| Entry {
        steal_percents: vec![Some(stolen)],
        ..run(index, p50_us + (index % 3) as f64)
    };
    jobs.concat().into_iter().enumerate().map(each).collect()
}

/// Returns the decision on the p50 of the last run, and the regression gate's output.
fn last(jobs: &[&[Job]]) -> (Decision, String) {
    let runs = runs(jobs);
    let (run, history) = runs.split_last().unwrap();
    let judgement = judged(history, run);
    (judgement.figures[0].judged.decision, judgement.text(EveryMetric))
}

#[test]
fn a_run_that_is_slow_while_cpu_time_is_stolen_neither_fails_nor_passes() {
    let (decision, text) = last(&[&[QUIET; 5], &[DISTURBED]]);
    assert_eq!(decision, Inconclusive);
    assert!(text.contains("slow while CPU time was stolen") && text.contains("30 %"), "{text}");
    assert!(!text.contains("too noisy"), "{text}");
    assert_eq!(last(&[&[QUIET; 5], &[(100.0, 30.0)]]).0, Pass);
}

#[test]
fn disturbed_runs_do_not_hide_the_next_regression() {
    let between: &[&[Job]] = &[&[QUIET; 2], &[DISTURBED; 5], &[QUIET; 2], &[DISTURBED]];
    let first: &[&[Job]] = &[&[DISTURBED; 3], &[QUIET; 4]];
    for history in [between, first] {
        let (decision, text) = last(&[&history.concat(), &[REGRESSED]]);
        assert_eq!(decision, Regression, "{text}");
        assert!(text.contains("baseline of 4 runs"), "{text}");
    }
}

#[test]
fn only_a_rise_of_the_stolen_share_excuses_a_run() {
    for (usual, now, expected) in [
        (1.0, 6.0, Regression),
        (1.0, 6.1, Inconclusive),
        (20.0, 22.0, Regression),
        (20.0, 0.0, Regression),
    ] {
        assert_eq!(last(&[&[(100.0, usual); 3], &[(200.0, now); 8]]).0, expected, "{usual} {now}");
    }
    let unknown: Vec<_> = (0..5).map(|index| run(index, 100.0)).collect();
    assert_eq!(judged(&unknown, &runs(&[&[DISTURBED]])[0]).figures[0].judged.decision, Regression);
}

#[test]
fn a_slowdown_that_lasts_or_has_failed_is_not_excused() {
    assert_eq!(last(&[&[QUIET; 5], &[DISTURBED; 19]]).0, Inconclusive);
    let (decision, text) = last(&[&[QUIET; 5], &[DISTURBED; 20]]);
    assert_eq!(decision, Regression);
    assert!(text.contains("stole 30 % of the CPU time, up from 1 %"), "{text}");
    let (decision, text) = last(&[&[QUIET; 5], &[REGRESSED, (200.0, 30.0)]]);
    assert!(decision == Regression && text.contains("slow since"), "{text}");
}

#[test]
fn a_disturbed_run_can_be_accepted() {
    let mut runs = runs(&[&[QUIET; 5], &[DISTURBED; 2]]);
    runs[5].accepted = true;
    assert_eq!(judged(&runs[..6], &runs[6]).figures[0].judged.decision, Pass);
}

#[test]
fn a_trend_names_stolen_time_beside_a_step_that_began_with_it() {
    for (after, is_named) in [(DISTURBED, true), (REGRESSED, false)] {
        let trends = series_of(&runs(&[&[QUIET; 10], &[after; 10]]));
        let text = text::render("nightly", &trends);
        assert!(text.contains("worse by"), "{text}");
        assert_eq!(text.contains("stole 30 %"), is_named, "{text}");
    }
}
