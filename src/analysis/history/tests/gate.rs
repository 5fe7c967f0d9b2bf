use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::benchmark::noise;
use super::entry;
use super::model::rules;
use crate::analysis::compare::gate::Decision::{self, Inconclusive, Pass, Regression};
use crate::analysis::compare::gate::Limits;
use crate::analysis::compare::summary::Detail::{EveryMetric, FailedMetrics};
use crate::analysis::history::baseline::{Rules, Sample};
use crate::analysis::history::entry::Entry;
use crate::analysis::history::gate::{Judgement, Options, Outcome, judge};
use crate::analysis::history::level::MetricGate;
use crate::analysis::history::model::MetricKind;
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

fn options() -> Options<'static> {
    const JUDGED: &[&Percentile] = &[&PERCENTILES[0], &PERCENTILES[3]];
    let limits = Limits { max_regression: 0.1, max_tail_regression: 0.25 };
    Options { limits, percentiles: JUDGED, allow: &[], gates: 1 }
}

pub(super) fn judged(history: &[Entry], run: &Entry) -> Judgement {
    judge(history, run, &options())
}

pub(super) fn run(index: usize, p50_us: f64) -> Entry {
    let mut entry = entry(index, p50_us);
    entry.cells[0].figures.iter_mut().for_each(|figure| figure.interval = None);
    entry
}

pub(super) fn steady(runs: usize) -> Vec<Entry> {
    (0..runs).map(|index| run(index, 100.0 + (index % 3) as f64)).collect()
}

/// Judges and records one run for each p50 in `levels`, in order, and returns the decisions.
pub(super) fn jobs(history: &mut Vec<Entry>, levels: &[f64]) -> Vec<Decision> {
    let judge = |level: &f64| {
        let run = run(history.len(), *level);
        job(history, run)
    };
    levels.iter().map(judge).collect()
}

/// Judges `run` against `history`, and then records it.
pub(super) fn job(history: &mut Vec<Entry>, run: Entry) -> Decision {
    let Outcome::Judged(decision) = judged(history, &run).decision else {
        panic!("run {} was not judged", history.len())
    };
    history.push(run);
    decision
}

#[test]
fn a_regression_fails_until_it_is_fixed() {
    let mut history = steady(10);
    assert_eq!(jobs(&mut history, &[125.0; 40]), [Regression; 40]);
    assert_eq!(jobs(&mut history, &[101.0, 125.0, 100.0]), [Pass, Regression, Pass]);
    assert_eq!(jobs(&mut steady(1), &[200.0; 5]), [Regression; 5]);
}

#[test]
fn an_accepted_regression_is_the_new_level() {
    let mut history = steady(10);
    jobs(&mut history, &[150.0, 151.0]);
    let accepted = Entry { accepted: true, ..run(12, 150.0) };
    assert_eq!(judged(&history, &accepted).decision, Outcome::Accepted);
    history.push(accepted);
    assert_eq!(jobs(&mut history, &[151.0, 200.0, 150.0]), [Pass, Regression, Pass]);
}

#[test]
fn a_lasting_improvement_moves_the_level_and_one_fast_run_does_not() {
    assert_eq!(jobs(&mut steady(20), &[50.0; 4]), [Pass; 4]);
    assert_eq!(jobs(&mut steady(20), &[50.0, 50.0, 50.0, 50.0, 100.0])[4], Regression);
    assert_ne!(jobs(&mut steady(20), &[50.0, 100.0])[1], Regression);
}

#[test]
fn a_change_within_the_noise_of_the_history_is_inconclusive() {
    let mut history: Vec<_> = (0..20).map(|at| run(at, [100.0, 125.0, 80.0][at % 3])).collect();
    assert_eq!(
        jobs(&mut history, &[125.0, 100.0, 300.0]),
        [Inconclusive, Inconclusive, Regression]
    );
}

#[test]
fn a_missing_cell_or_figure_is_named_and_prevents_a_pass() {
    let mut history = steady(10);
    let mut without_p99 = run(10, 100.0);
    without_p99.cells[0].figures.remove(1);
    let judgement = judged(&history, &without_p99);
    assert_eq!(judgement.decision, Outcome::Judged(Inconclusive));
    assert_eq!(judgement.figures[1].judged.decision, Decision::NotJudged);

    let mut cell = history[9].cells[0].clone();
    cell.name = "second".to_owned();
    history[9].cells.push(cell);
    let text = judged(&history, &run(10, 100.0)).text(EveryMetric);
    assert!(text.contains("not judged   second") && text.contains("INCONCLUSIVE"), "{text}");
}

#[test]
fn another_machine_or_setting_is_not_compared() {
    let (mut elsewhere, mut changed) = (run(10, 200.0), run(10, 200.0));
    elsewhere.machine = "other".to_owned();
    changed.cells[0].settings = "other".to_owned();
    for run in [elsewhere, changed] {
        assert_eq!(judged(&steady(10), &run).decision, Outcome::NotCompared);
    }
}

/// Each of 100 histories has 30 unchanged runs, followed by a slowed run and its rerun.
#[test]
fn noise_rarely_fails_a_job_and_a_slowdown_of_a_quarter_fails_twice() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let commits: Vec<_> = (0..32).map(|job: usize| job.to_string()).collect();
    for (deviation, false_max, caught_min) in [(0.03, 5, 97), (0.15, 100, 0)] {
        let (mut false_alarms, mut caught) = (0, 0);
        for _ in 0..100 {
            let mut noise = noise(deviation, 0.0, &mut random);
            let mut level = MetricGate::new(Rules { metrics: 4, ..rules(MetricKind::Median) });
            let failed: Vec<_> = commits
                .iter()
                .enumerate()
                .map(|(job, commit)| {
                    let cost = noise() + if job < 30 { 0.0 } else { 1.25_f64.ln() };
                    let sample = Sample {
                        cost,
                        error: Some(deviation / 3.0),
                        steal_percent: None,
                        floor: None,
                        commit,
                    };
                    let decision = level.assess(&sample).map(|assessment| assessment.decision);
                    level.add(sample, false);
                    decision == Some(Regression)
                })
                .collect();
            false_alarms += failed[..30].iter().filter(|failed| **failed).count();
            caught += usize::from(failed[30] && failed[31]);
        }
        assert!(false_alarms <= false_max && caught >= caught_min, "{false_alarms}, {caught}");
    }
}

#[test]
fn an_accepted_run_is_the_level_also_if_it_is_better_or_within_the_limit() {
    for (accepted, next, fails) in [(50.0, 100.0, true), (109.0, 117.0, false)] {
        let mut history = steady(30);
        history.push(Entry { accepted: true, ..run(30, accepted) });
        assert_eq!(jobs(&mut history, &[next]) == [Regression], fails, "{accepted}");
    }
}

#[test]
fn a_creep_fails_until_it_is_fixed_or_accepted() {
    let mut history = steady(10);
    history.extend((10..90).map(|at| run(at, 95.0 + 0.5 * at as f64)));
    let text = judged(&history, &run(90, 140.0)).text(EveryMetric);
    assert!(text.contains("101 us -> 140 us") && text.contains("worsened gradually"), "{text}");
    assert_eq!(jobs(&mut history.clone(), &[101.0]), [Pass]);
    history.push(Entry { accepted: true, ..run(90, 140.0) });
    assert!(!jobs(&mut history, &[140.0; 12]).contains(&Regression));
}

#[test]
fn a_familiar_slow_mode_fails_only_if_it_lasts() {
    let mut history = steady(10);
    let early = jobs(&mut history, &[140.0, 100.0, 101.0].repeat(2));
    // After the second spike has passed, it counts as noise. That makes even a normal run
    // inconclusive, until a few more runs have lowered the noise estimate.
    assert_eq!(early, [Regression, Pass, Pass, Inconclusive, Pass, Inconclusive]);
    assert_eq!(jobs(&mut history.clone(), &[100.0; 10])[5..], [Pass; 5]);
    assert_eq!(jobs(&mut history.clone(), &[300.0]), [Regression]);
    let lasting = jobs(&mut history, &[140.0; 8]);
    assert_eq!((lasting[0], lasting[7]), (Inconclusive, Regression));
}

#[test]
fn a_fixed_regression_that_comes_back_fails_from_its_second_run() {
    for length in [1, 3, 10, 30] {
        let mut history = steady(30);
        jobs(&mut history, &[vec![140.0; length], [100.0, 101.0].repeat(5)].concat());
        assert_eq!(jobs(&mut history, &[140.0; 6])[1..], [Regression; 5], "{length}");
    }
}

#[test]
fn a_run_is_judged_across_a_kernel_update_which_is_named() {
    let mut history = steady(10);
    history.extend([run(10, 200.0), run(11, 200.0)]);
    for (at, run) in history.iter_mut().enumerate() {
        run.machine = if at < 10 { "6.1" } else { "6.2" }.to_owned();
        run.machine_facts.insert("kernel.release".to_owned(), run.machine.clone());
    }
    for at in [10, 11] {
        let text = judged(&history[..at], &history[at]).text(EveryMetric);
        assert!(text.contains("kernel.release 6.1 -> 6.2, on 2026-01-11"), "{text}");
        assert!(text.ends_with("gate: REGRESSION\n"), "{text}");
    }
}

#[test]
fn a_noisy_figure_is_listed_with_the_change_that_would_fail_it() {
    let with_p99 = |at: usize, factor: f64| {
        let mut run = run(at, 100.0);
        run.cells[0].figures[1].value *= factor;
        run
    };
    let history: Vec<_> = (0..21).map(|at| with_p99(at, [1.4, 0.7, 1.0][at % 3])).collect();
    let judgement = judged(&history, &run(21, 100.0));
    let text = judgement.text(EveryMetric);
    assert!(
        text.contains("too noisy to judge") && text.contains("1 of 3 figures; 2 passed"),
        "{text}"
    );
    let detectable = serde_json::json!(judgement)["figures"][1]["detectable"].as_f64().unwrap();
    for (share, decision) in [(0.95, Inconclusive), (1.01, Regression)] {
        let run = with_p99(21, 1.0 + share * detectable);
        assert_eq!(judged(&history, &run).decision, Outcome::Judged(decision));
    }
}

#[test]
fn the_gates_of_one_job_share_its_false_alarms() {
    let history: Vec<_> = (0..30).map(|at| run(at, [100.0, 110.0, 91.0][at % 3])).collect();
    let decision = |gates: usize, p50_us: f64| {
        judge(&history, &run(30, p50_us), &Options { gates, ..options() }).figures[0]
            .judged
            .decision
    };
    let decisions = [(1, 129.0), (4, 129.0), (4, 140.0)].map(|(gates, us)| decision(gates, us));
    assert_eq!(decisions, [Regression, Inconclusive, Regression]);
}

#[test]
fn the_text_has_the_result_and_the_failed_metrics_first_and_one_line_for_the_undecided() {
    let with_p99 = |at: usize, p50_us: f64, p99_us: f64| {
        let mut run = run(at, p50_us);
        run.cells[0].figures[1].value = 1e3 * p99_us;
        run
    };
    let history: Vec<Entry> =
        (0..21).map(|at| with_p99(at, 100.0, [560.0, 280.0, 400.0][at % 3])).collect();
    let text = judged(&history, &with_p99(21, 150.0, 560.0)).text(FailedMetrics);
    let expected = [
        "Result: REGRESSION. 1 of 3 metrics failed against 21 runs in the history of nightly.",
        "REGRESSION   acks=all \"fsync\": acknowledged p50 ",
        "If the change is intended",
        "Undecided: 1 too noisy; 1 beyond the limit, the worst at +40 %. --details lists them.",
        "gate: REGRESSION",
    ];
    assert_eq!(text.lines().count(), expected.len(), "{text}");
    assert!(text.lines().zip(expected).all(|(line, start)| line.starts_with(start)), "{text}");
}

/// The p99 is accepted at three times its baseline, while the p50 of that run is ordinary, fast or
/// a spike.
#[test]
fn an_acceptance_changes_no_later_decision_on_another_figure() {
    let p50_us = |at: usize| match at % 10 {
        3 => 74.0,
        7 => 130.0,
        _ => 100.0 + (at % 3) as f64,
    };
    for accepted_at in [43, 47, 49] {
        let plain: Vec<_> = (0..accepted_at + 30)
            .map(|at| {
                let mut run = run(at, p50_us(at) * if at > accepted_at { 1.4 } else { 1.0 });
                run.cells[0].figures[1].value = if at < accepted_at { 1e6 } else { 3e6 };
                run
            })
            .collect();
        let mut accepted = plain.clone();
        accepted[accepted_at].accepted = true;
        let text = judged(&accepted[..accepted_at], &accepted[accepted_at]).text(EveryMetric);
        let moved: Vec<_> = text.lines().filter(|line| line.starts_with("new baseline")).collect();
        assert!(moved.len() == 1 && moved[0].ends_with("p99"), "{text}");
        let later = |runs: &[Entry], figure: usize| {
            let decision =
                |at: usize| judged(&runs[..at], &runs[at]).figures[figure].judged.decision;
            (accepted_at + 1..runs.len()).map(decision).collect::<Vec<_>>()
        };
        assert_eq!(later(&accepted, 0), later(&plain, 0), "{accepted_at}");
        assert_eq!(later(&accepted, 0).last(), Some(&Regression), "{accepted_at}");
        assert_eq!(later(&accepted, 1), [Pass; 29], "{accepted_at}");
    }
}

#[test]
fn the_limit_of_a_rate_is_a_fraction_of_its_baseline() {
    for (limit, rate, fails) in [(0.5, 1_020.0, false), (0.5, 980.0, true), (1.0, 1.0, false)] {
        let mut run = run(20, 100.0);
        run.cells[0].figures[3].value = rate;
        let limits = Limits { max_regression: limit, max_tail_regression: 0.25 };
        let judgement = judge(&steady(20), &run, &Options { limits, ..options() });
        assert_eq!(judgement.decision, Outcome::Judged(if fails { Regression } else { Pass }));
    }
}

#[test]
fn a_small_limit_is_applied_and_printed_as_it_was_given() {
    let limits = Limits { max_regression: 0.005, max_tail_regression: 0.25 };
    let night = |index: usize, rate: f64| {
        let mut run = run(index, 100.0);
        run.cells[0].figures[3].value = rate;
        run
    };
    let rate_line = |history: &[Entry], rate: f64| {
        let run = night(history.len(), rate);
        let text = judge(history, &run, &Options { limits, ..options() }).text(EveryMetric);
        text.lines().find(|line| line.contains(": rate ")).unwrap().to_owned()
    };
    let mut history: Vec<_> = (0..30).map(|at| night(at, 1_999.0 + (at % 3) as f64)).collect();
    let line = rate_line(&history, 1_996.0);
    assert!(line.starts_with("pass") && line.contains("-0.2 %"), "{line}");
    assert!(line.ends_with("limit 0.5 %"), "{line}");
    for at in 30..55 {
        let line = rate_line(&history, 1_950.0);
        assert!(!line.starts_with("pass") && line.contains("-2.5 %"), "{line}");
        history.push(night(at, 1_950.0));
    }
    assert!(rate_line(&history, 1_950.0).starts_with("REGRESSION"));
}
