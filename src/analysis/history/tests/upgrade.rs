//! Tests how much of a slowdown against a history the regression gate tolerates when an upgrade of
//! ackmark changed the load.

use super::gate::{job, jobs, judged, run, steady};
use crate::analysis::compare::gate::Decision::{self, Inconclusive, Pass, Regression};
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::entry::Entry;
use crate::analysis::results::sent_load::SentLoad;

/// Returns a history with a p50 of about 101 us, from a release that recorded its single thread in
/// the settings but not the load that was sent.
fn with_one_thread(runs: usize) -> Vec<Entry> {
    let workload_settings = || [("load.threads".to_owned(), "1".to_owned())].into();
    steady(runs)
        .into_iter()
        .map(|run| Entry { workload_settings: workload_settings(), ..run })
        .collect()
}

fn sized(index: usize, threads: u64, p50_us: f64) -> Entry {
    let mut run = run(index, p50_us);
    run.cells[0].method = Some("segments, threads sized to the load".into());
    run.sent_loads = vec![SentLoad {
        threads: Some(threads),
        linger_ns: Some(0),
        partitions: Some(1),
        ..SentLoad::default()
    }];
    run
}

/// Judges and records one run for each of `p50s_us`, and returns the decisions. Each run is marked
/// as having derived its number of load generator threads, `threads`, from its load.
fn sized_jobs(history: &mut Vec<Entry>, threads: u64, p50s_us: &[f64]) -> Vec<Decision> {
    let judge = |p50_us: &f64| {
        let run = sized(history.len(), threads, *p50_us);
        job(history, run)
    };
    p50s_us.iter().map(judge).collect()
}

#[test]
fn an_excused_run_is_inconclusive_and_starts_a_new_baseline() {
    let decisions = sized_jobs(&mut with_one_thread(12), 2, &[195.0, 196.0, 300.0]);
    assert_eq!(decisions, [Inconclusive, Pass, Regression]);
}

#[test]
fn the_same_load_under_another_method_is_judged_as_usual() {
    assert_eq!(sized_jobs(&mut with_one_thread(12), 1, &[101.0]), [Pass]);
    assert_eq!(sized_jobs(&mut with_one_thread(12), 1, &[130.0; 3]), [Regression; 3]);
}

#[test]
fn a_run_beyond_the_bound_fails_until_one_is_within_it_or_accepted() {
    for runs in [1, 2, 5, 30] {
        let mut history = with_one_thread(runs);
        assert_eq!(sized_jobs(&mut history, 2, &[210.0; 3]), [Regression; 3], "{runs}");
        let text = judged(&history, &sized(runs + 3, 2, 210.0)).text(Detail::FailedMetrics);
        assert!(
            text.contains("(another number of threads), but that excuses a value of no more"),
            "{text}"
        );
        assert!(!sized_jobs(&mut history.clone(), 2, &[150.0; 12]).contains(&Regression), "{runs}");
        history.push(Entry { accepted: true, ..sized(runs + 3, 2, 210.0) });
        assert!(!sized_jobs(&mut history, 2, &[210.0; 12]).contains(&Regression), "{runs}");
    }
}

#[test]
fn a_regression_that_preceded_the_change_is_not_excused() {
    let mut history = with_one_thread(12);
    assert_eq!(jobs(&mut history, &[150.0; 2]), [Regression; 2]);
    assert_eq!(sized_jobs(&mut history, 2, &[150.0; 3]), [Regression; 3]);
}

#[test]
fn a_baseline_that_an_earlier_release_started_stays() {
    let mut history = with_one_thread(12);
    history.push(Entry { sent_loads: Vec::new(), ..sized(12, 2, 500.0) });
    assert_eq!(sized_jobs(&mut history, 2, &[500.0]), [Pass]);
}
