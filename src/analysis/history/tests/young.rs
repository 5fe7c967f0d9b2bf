//! Error rates of the regression gate on the second to the sixth run. `--nocapture` prints them.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, StandardNormal, StudentT};

use super::gate::{jobs, judged, run, steady};
use crate::analysis::compare::gate::Decision::{Inconclusive, Regression};
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::baseline::{Rules, Sample};
use crate::analysis::history::changes::median;
use crate::analysis::history::level::MetricGate;

const HISTORIES: usize = 300;
const RUNS: usize = 6;

type Draw = fn(&mut ChaCha8Rng) -> Sample<'static>;

fn sample(cost: f64, error: Option<f64>) -> Sample<'static> {
    Sample { cost, error, steal_percent: None, commit: "" }
}

fn normal(deviation: f64, random: &mut ChaCha8Rng) -> f64 {
    let unit: f64 = StandardNormal.sample(random);
    deviation * unit
}

/// Draws the median of five outages, whose costs scatter by 30 %, on a machine whose speed varies too.
fn outages(random: &mut ChaCha8Rng) -> Sample<'static> {
    let costs: Vec<f64> = (0..5).map(|_| normal(0.3, random)).collect();
    let squares: f64 = costs.iter().map(|cost| (cost - median(&costs)).powi(2)).sum();
    // A median of five has the standard error of a mean of about three.
    sample(median(&costs) + normal(0.08, random), Some((squares / 4.0 / 3.0).sqrt()))
}

/// Draws the median of three outages, each of which may be a stray one that is 3 to 20 times as slow.
fn outages_with_strays(random: &mut ChaCha8Rng) -> Sample<'static> {
    let mut costs: [f64; 3] = std::array::from_fn(|_| {
        let stray = if random.random_bool(0.06) { random.random_range(1.1..3.0) } else { 0.0 };
        stray + normal(0.15, random)
    });
    costs.sort_unstable_by(f64::total_cmp);
    // These are the probabilities with which the bootstrap takes each of the three as their median.
    let weighted = || [7.0 / 27.0, 13.0 / 27.0, 7.0 / 27.0].into_iter().zip(costs);
    let mean: f64 = weighted().map(|(weight, cost)| weight * cost).sum();
    let variance: f64 = weighted().map(|(weight, cost)| weight * (cost - mean).powi(2)).sum();
    sample(costs[1] + normal(0.08, random), Some((1.5 * variance).sqrt()))
}

/// Returns the regression gate of a median metric whose history consists of one run for each of
/// `values`.
fn after(values: &[f64]) -> MetricGate<'static> {
    let mut level = MetricGate::new(Rules {
        is_tail: false,
        allowed: 1.1_f64.ln(),
        assumed_noise: 0.05,
        significance: 0.001,
    });
    for value in values {
        level.add(sample(value.ln(), None), false);
    }
    level
}

fn fails(level: &MetricGate<'_>, sample: &Sample<'_>) -> bool {
    level.assess(sample).is_some_and(|assessment| assessment.decision == Regression)
}

#[test]
fn a_tripled_metric_fails_from_the_second_run_and_an_unchanged_one_rarely_does() {
    let kinds: [(&str, f64, Draw); 6] = [
        ("normal, 3 %", 0.05, |random| sample(normal(0.03, random), None)),
        ("normal, 15 %", 0.05, |random| sample(normal(0.15, random), None)),
        ("heavy tails", 0.05, |random| {
            sample(0.08 * StudentT::new(3.0_f64).unwrap().sample(random), None)
        }),
        ("a mode that is 50 % slower", 0.05, |random| {
            let mode = if random.random_bool(0.2) { 1.5_f64.ln() } else { 0.0 };
            sample(mode + normal(0.05, random), None)
        }),
        ("five outages", 0.15, outages),
        ("three outages with strays", 0.15, outages_with_strays),
    ];
    let mut random = ChaCha8Rng::seed_from_u64(8);
    for (name, assumed_noise, draw) in kinds {
        let (mut caught, mut false_alarms) = ([0; RUNS], 0);
        for _ in 0..HISTORIES {
            let mut level = MetricGate::new(Rules {
                is_tail: false,
                allowed: 1.1_f64.ln(),
                assumed_noise,
                significance: 0.001,
            });
            for caught in &mut caught {
                let run = draw(&mut random);
                *caught +=
                    usize::from(fails(&level, &Sample { cost: run.cost + 3_f64.ln(), ..run }));
                false_alarms += usize::from(fails(&level, &run));
                level.add(run, false);
            }
        }
        println!("| {name} | {:?} of {HISTORIES} | {false_alarms} in all |", &caught[1..]);
        assert!(
            caught[1..].iter().all(|caught| 10 * caught >= 9 * HISTORIES),
            "{name}: {caught:?}"
        );
        assert!(100 * false_alarms <= 3 * HISTORIES * (RUNS - 1), "{name}: {false_alarms}");
    }
}

#[test]
fn a_quiet_history_fails_a_smaller_slowdown_from_its_fourth_run() {
    assert_eq!(jobs(&mut steady(1), &[150.0; 3]), [Inconclusive, Inconclusive, Regression]);
    assert_eq!(jobs(&mut steady(3), &[130.0]), [Regression]);
    assert_eq!(jobs(&mut steady(5), &[120.0]), [Regression]);
}

#[test]
fn a_slow_run_that_only_the_short_history_spares_is_not_called_noisy() {
    let judgement = judged(&steady(2), &run(2, 200.0));
    let text = judgement.text(Detail::FailedMetrics);
    assert!(text.contains(" slow in a history too short to decide"), "{text}");
    let details = judgement.text(Detail::EveryMetric);
    assert!(details.contains("inconclusive acks=all \"fsync\": acknowledged p50"), "{details}");
}

#[test]
fn a_tripled_tail_fails_unless_one_stalled_repeat_explains_it() {
    let rules =
        Rules { allowed: 1.25_f64.ln(), assumed_noise: 0.15, significance: 0.0005, is_tail: true };
    let mut level = MetricGate::new(rules);
    level.add(sample(0.0, Some(0.02)), false);
    for (factor, error, expected) in [(2.5, 0.38, false), (4.1, 0.77, false), (3.0, 0.3, true)] {
        assert_eq!(fails(&level, &sample(f64::ln(factor), Some(error))), expected, "{factor}");
    }
}

#[test]
fn a_fixed_regression_does_not_hide_the_next_one_but_a_spike_that_recurs_is_noise() {
    let tripled = sample(3_f64.ln(), None);
    assert!(fails(&after(&[1.0, 5.0, 1.0]), &tripled));
    assert!(fails(&after(&[1.0, 5.0, 5.0, 1.0]), &tripled));
    assert!(!fails(&after(&[1.0, 3.0, 1.0, 3.0, 1.0]), &tripled));
}

#[test]
fn a_first_run_that_was_fast_by_chance_does_not_stay_the_whole_history() {
    let level = after(&[0.6, 1.0, 0.9, 1.1]);
    assert!(!fails(&level, &sample(1.2_f64.ln(), None)));
    assert!(fails(&level, &sample(3_f64.ln(), None)));
}

#[test]
fn a_gross_slowdown_of_a_noisy_metric_keeps_failing() {
    for runs in 1..12 {
        let mut level = MetricGate::new(Rules {
            is_tail: false,
            allowed: 1.1_f64.ln(),
            assumed_noise: 0.15,
            significance: 0.0002,
        });
        for run in 0..runs {
            level.add(sample([0.0, 0.3, -0.3][run % 3], Some(0.5)), false);
        }
        for _ in 0..25 {
            let slow = sample(4_f64.ln(), Some(0.5));
            assert!(fails(&level, &slow), "{runs}");
            level.add(slow, false);
        }
    }
}
