//! Tests the noise model in short histories. `--nocapture` prints its error rates.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, StandardNormal, StudentT};

use super::gate::{job, jobs, judged, run, steady};
use crate::analysis::compare::gate::Decision::{Inconclusive, Pass, Regression};
use crate::analysis::history::baseline::{Rules, Sample};
use crate::analysis::history::changes::{RUNS_MIN, median};
use crate::analysis::history::entry::{Entry, Figure};
use crate::analysis::history::level::MetricGate;
use crate::analysis::history::model::MetricKind::{self, FewEvents, Median, Outage};
use crate::analysis::history::model::{Variance, significance};

const HISTORIES: usize = 500;
const RUNS: usize = 6;

type Draw = fn(&mut ChaCha8Rng) -> Sample<'static>;

/// Returns the rules for one of ten metrics, with a limit of 10 %.
pub(super) fn rules(kind: MetricKind) -> Rules {
    Rules { kind, limit: 0.1, includes_backoff: false, metrics: 10 }
}

fn sample(cost: f64, error: Option<f64>) -> Sample<'static> {
    Sample { cost, error, steal_percent: None, floor: None, commit: "" }
}

fn normal(deviation: f64, random: &mut ChaCha8Rng) -> f64 {
    let unit: f64 = StandardNormal.sample(random);
    deviation * unit
}

/// Draws a run of five repeats. The run as a whole deviates by `between`, and each repeat by
/// `within` more.
fn repeats(between: f64, within: f64, random: &mut ChaCha8Rng) -> Sample<'static> {
    let costs: [f64; 5] = std::array::from_fn(|_| normal(within, random));
    let mean = costs.iter().sum::<f64>() / 5.0;
    let squares: f64 = costs.iter().map(|cost| (cost - mean).powi(2)).sum();
    sample(mean + normal(between, random), Some((squares / 4.0 / 5.0).sqrt()))
}

fn single(cost: f64) -> Sample<'static> {
    sample(cost, None)
}

fn heavy_noise(random: &mut ChaCha8Rng) -> f64 {
    0.08 * StudentT::new(3.0_f64).unwrap().sample(random)
}

fn heavy_tails(random: &mut ChaCha8Rng) -> Sample<'static> {
    let run = repeats(0.0, 0.14, random);
    Sample { cost: run.cost + heavy_noise(random), ..run }
}

fn two_modes(random: &mut ChaCha8Rng) -> Sample<'static> {
    let mode = if random.random_bool(0.2) { 1.5_f64.ln() } else { 0.0 };
    single(mode + normal(0.05, random))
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

/// Returns the regression gate of a median whose history has one run for each of `values`, each with
/// the standard error `error`.
fn after(values: &[f64], error: Option<f64>) -> MetricGate<'static> {
    let mut gate = MetricGate::new(rules(Median));
    for value in values {
        gate.add(sample(value.ln(), error), false);
    }
    gate
}

fn fails(gate: &MetricGate<'_>, sample: &Sample<'_>) -> bool {
    gate.assess(sample).is_some_and(|assessment| assessment.decision == Regression)
}

/// Returns the percentage of unchanged runs that fail, and the lowest percentage of the runs slowed
/// by `factor` that fail in any of the third to sixth runs. A value that a few events decide never
/// fails at once in such a history, so it stays slow and must fail by the eleventh run.
fn error_rates(kind: MetricKind, draw: Draw, factor: f64) -> (f64, f64) {
    let mut random = ChaCha8Rng::seed_from_u64(8);
    let (mut caught, mut false_alarms) = ([0; RUNS], 0);
    for _ in 0..HISTORIES {
        let (mut gate, mut earlier) = (MetricGate::new(rules(kind)), Vec::new());
        for caught in &mut caught {
            let run = draw(&mut random);
            let slowed = |run: Sample<'static>| Sample { cost: run.cost + factor.ln(), ..run };
            *caught += usize::from(if kind == FewEvents {
                let mut gate = MetricGate::new(rules(kind));
                earlier.iter().for_each(|run| gate.add(*run, false));
                (earlier.len()..=RUNS_MIN).any(|_| {
                    let run = slowed(draw(&mut random));
                    let has_failed = fails(&gate, &run);
                    gate.add(run, false);
                    has_failed
                })
            } else {
                fails(&gate, &slowed(run))
            });
            false_alarms += usize::from(fails(&gate, &run));
            gate.add(run, false);
            earlier.push(run);
        }
    }
    let percent = |count: usize| 100.0 * count as f64 / HISTORIES as f64;
    let fewest = caught[2..].iter().copied().min().unwrap();
    (percent(false_alarms) / (RUNS - 1) as f64, percent(fewest))
}

#[test]
fn a_short_history_fails_slowed_runs_and_passes_unchanged_ones() {
    // Each case ends with the slowdown, the highest percentage of unchanged runs that may fail, and
    // the lowest percentage of slowed runs that must fail.
    let cases: [(&str, MetricKind, Draw, f64, f64, f64); 11] = [
        ("2 % of noise", Median, |random| repeats(0.02, 0.02, random), 1.5, 0.0, 90.0),
        ("7 % of noise", Median, |random| repeats(0.06, 0.08, random), 2.0, 0.2, 90.0),
        ("15 % of noise", Median, |random| repeats(0.13, 0.15, random), 3.0, 3.0, 90.0),
        // Without repeats, nothing tells the first runs of this machine from those of a quiet one.
        ("15 %, no repeats", Median, |random| single(normal(0.15, random)), 3.0, 5.0, 90.0),
        ("heavy tails", Median, heavy_tails, 3.0, 3.0, 90.0),
        ("heavy tails, no repeats", Median, |random| single(heavy_noise(random)), 3.0, 3.0, 90.0),
        // A fifth of these runs are slower by half, which must fail on a quiet machine. They are
        // told from a regression only once they have recurred.
        ("a mode that is 50 % slower", Median, two_modes, 3.0, 15.0, 90.0),
        ("a tail, 22 % of noise", FewEvents, |random| repeats(0.15, 0.35, random), 5.0, 0.2, 90.0),
        ("outages, 10 % of noise", Outage, |random| repeats(0.05, 0.2, random), 3.0, 0.2, 90.0),
        ("five scattered outages", Outage, outages, 3.0, 0.2, 90.0),
        ("three outages with strays", Outage, outages_with_strays, 3.0, 3.0, 90.0),
    ];
    let mut missed = Vec::new();
    for (name, kind, draw, factor, false_max, caught_min) in cases {
        let (false_alarms, caught) = error_rates(kind, draw, factor);
        let (_, tripled) = error_rates(kind, draw, 3.0);
        println!(
            "| {name} | unchanged {false_alarms:.1} % | {factor}x {caught:.0} % | 3x {tripled:.0} % |"
        );
        missed.extend((false_alarms > false_max || caught < caught_min).then_some(name));
    }
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn the_pooled_variance_is_the_documented_one() {
    // Five runs have 4 degrees of freedom, and the prior then has 90 / 5.
    let pooled = Variance { value: 0.04, freedom: 4.0 }.with_prior(Outage, 0.05);
    assert!((pooled.freedom - 22.0).abs() < 1e-12, "{pooled:?}");
    assert!((pooled.value - (4.0 * 0.04 + 18.0 * 0.0169) / 22.0).abs() < 1e-12, "{pooled:?}");
}

#[test]
fn a_short_history_tests_few_metrics_no_more_loosely_than_100() {
    for (metrics, is_short, expected) in
        [(1, true, 0.0001), (200, true, 0.00005), (0, false, 0.01), (4, false, 0.0025)]
    {
        assert!((significance(metrics, is_short) - expected).abs() < 1e-12, "{metrics}");
    }
}

#[test]
fn a_quiet_history_fails_ever_smaller_slowdowns() {
    for (runs, spared, failed) in
        [(1, 175.0, 190.0), (2, 135.0, 145.0), (9, 126.0, 135.0), (10, 115.0, 120.0)]
    {
        assert_eq!(jobs(&mut steady(runs), &[spared]), [Inconclusive], "{runs}");
        assert_eq!(jobs(&mut steady(runs), &[failed]), [Regression], "{runs}");
    }
}

#[test]
fn a_lasting_slowdown_that_is_too_small_to_fail_at_once_fails_later() {
    let decisions = jobs(&mut steady(4), &[125.0; 10]);
    assert_eq!((decisions[0], decisions[9]), (Inconclusive, Regression), "{decisions:?}");
}

#[test]
fn scattered_repeats_and_scattered_runs_both_raise_the_threshold() {
    let slow = sample(1.6_f64.ln(), None);
    assert!(fails(&after(&[1.0; 5], Some(0.01)), &slow));
    assert!(!fails(&after(&[1.0; 5], Some(0.15)), &slow));
    let scattered = after(&[1.0, 1.25, 1.0, 0.8, 1.0, 1.25, 0.8, 1.0], Some(0.01));
    assert!(!fails(&scattered, &slow));
    assert!(fails(&scattered, &sample(3_f64.ln(), None)));
}

#[test]
fn a_slow_tail_fails_unless_a_stalled_repeat_explains_it() {
    for (factor, error, expected) in [
        (2.5, 0.38, false),
        (4.1, 0.77, false),
        (30.0, 1.8, false),
        (3.0, 0.1, true),
        (30.0, 0.5, true),
    ] {
        let mut gate = MetricGate::new(rules(FewEvents));
        let (usual, slow) = (sample(0.0, Some(0.02)), sample(f64::ln(factor), Some(error)));
        [usual, slow].into_iter().for_each(|run| gate.add(run, false));
        assert_eq!(fails(&gate, &slow), expected, "{factor}");
    }
}

#[test]
fn a_single_night_of_stalls_fails_a_tail_only_in_a_long_history() {
    let (usual, stalled) = (sample(0.0, Some(0.01)), sample(3_f64.ln(), Some(0.17)));
    for (runs, fails_at_once) in [(1, false), (2, false), (9, false), (10, true)] {
        let mut gate = MetricGate::new(rules(FewEvents));
        (0..runs).for_each(|_| gate.add(usual, false));
        assert_eq!(fails(&gate, &stalled), fails_at_once, "{runs}");
        gate.add(stalled, false);
        assert!(fails(&gate, &stalled) && !fails(&gate, &usual), "{runs}");
    }
}

#[test]
fn a_stray_outage_excuses_a_slow_run_only_in_a_long_history() {
    for (runs, expected) in [(2, true), (9, true), (10, false)] {
        let mut gate = MetricGate::new(rules(Outage));
        (0..runs).for_each(|_| gate.add(sample(0.0, Some(0.1)), false));
        assert_eq!(fails(&gate, &sample(3_f64.ln(), Some(0.8))), expected, "{runs}");
        assert!(!fails(&gate, &sample(1.4_f64.ln(), Some(0.8))), "{runs}");
    }
}

#[test]
fn a_disturbed_repeat_excuses_a_median_only_within_its_own_interval() {
    let mut gate = after(&[1.0], Some(0.04));
    gate.add(sample(0.0, Some(0.9)), false);
    for (error, expected) in [(0.04, true), (0.24, true), (0.26, false)] {
        assert_eq!(fails(&gate, &sample(2_f64.ln(), Some(error))), expected, "{error}");
    }
}

#[test]
fn a_fixed_regression_does_not_hide_the_next_one_but_a_spike_that_recurs_is_noise() {
    let tripled = sample(3_f64.ln(), None);
    assert!(fails(&after(&[1.0, 5.0, 1.0], None), &tripled));
    assert!(fails(&after(&[1.0, 5.0, 5.0, 1.0], None), &tripled));
    assert!(!fails(&after(&[1.0, 3.0, 1.0, 3.0, 1.0], None), &tripled));
}

#[test]
fn a_first_run_that_was_fast_by_chance_fails_no_ordinary_run() {
    let gate = after(&[0.6, 1.0, 0.9, 1.1], Some(0.1));
    assert!(!fails(&gate, &single(1.2_f64.ln())));
    assert!(fails(&gate, &single(3_f64.ln())));

    let gate = after(&[0.82, 1.0, 0.97, 1.03], Some(0.03));
    assert!(!fails(&gate, &sample(1.05_f64.ln(), Some(0.03))));
    assert!(fails(&gate, &sample(2_f64.ln(), Some(0.03))));

    let mut gate = after(&[0.62], Some(0.02));
    for value in [1.05_f64, 1.0, 0.9, 1.05, 0.95, 1.0] {
        let ordinary = sample(value.ln(), Some(0.02));
        assert!(!fails(&gate, &ordinary), "{value}");
        assert!(fails(&gate, &sample((2.0 * value).ln(), Some(0.02))), "{value}");
        gate.add(ordinary, false);
    }
}

#[test]
fn a_large_slowdown_of_a_noisy_metric_keeps_failing() {
    for runs in 1..12 {
        let mut gate = MetricGate::new(rules(Outage));
        for run in 0..runs {
            gate.add(sample([0.0, 0.3, -0.3][run % 3], Some(0.2)), false);
        }
        for _ in 0..25 {
            let slow = sample(4_f64.ln(), Some(0.2));
            assert!(fails(&gate, &slow), "{runs}");
            gate.add(slow, false);
        }
    }
}

/// Returns a run with an outage metric named `cost`, whose repeats agree.
fn with_outage(index: usize, cost: &str, value_ms: f64) -> Entry {
    let mut run = run(index, 100.0);
    let value = 1e6 * value_ms;
    run.cells[0].figures.push(Figure {
        name: format!("{cost} when two followers stop"),
        unit: "ns".to_owned(),
        bigger_is_better: false,
        value,
        interval: Some((0.99 * value, 1.01 * value)),
    });
    run
}

fn steady_outages(runs: usize, cost: &str, value_ms: f64) -> Vec<Entry> {
    (0..runs).map(|index| with_outage(index, cost, value_ms)).collect()
}

#[test]
fn one_step_of_the_backoff_never_fails_however_long_it_lasts() {
    for (cost, base_ms) in [("recovery", 8.7), ("reads held", 108.0), ("writes held", 60.0)] {
        for runs in [1, 30] {
            let mut history = steady_outages(runs, cost, base_ms);
            for index in runs..runs + 22 {
                let decision = job(&mut history, with_outage(index, cost, base_ms + 20.0));
                assert_ne!(decision, Regression, "{cost}, run {index}");
            }
        }
    }
}

#[test]
fn the_backoff_excuses_neither_two_steps_nor_a_slower_controller() {
    for (cost, base_ms, new_ms, expected) in [
        ("recovery", 8.7, 31.0, Pass),
        ("recovery", 8.7, 33.0, Regression),
        ("reads held", 108.0, 148.0, Regression),
        ("controller wait", 1.0, 1.3, Regression),
    ] {
        let judgement = judged(&steady_outages(30, cost, base_ms), &with_outage(30, cost, new_ms));
        let metric = &judgement.figures.last().unwrap().judged;
        assert_eq!(metric.decision, expected, "{cost} {new_ms}");
        assert_eq!(new_ms / base_ms > 1.0 + metric.limit, expected == Regression, "{metric:?}");
    }
}

#[test]
fn the_cost_of_a_single_outage_needs_a_larger_slowdown_than_a_median_cost() {
    let once = |index: usize, value_ms: f64| {
        let mut run = with_outage(index, "controller wait", value_ms);
        run.cells[0].figures.last_mut().unwrap().interval = None;
        run
    };
    let mut medians = steady_outages(1, "controller wait", 1.0);
    assert_eq!(job(&mut medians, with_outage(1, "controller wait", 2.0)), Regression);
    for (value_ms, second) in [(2.0, Inconclusive), (3.0, Regression)] {
        let mut history = vec![once(0, 1.0)];
        let decisions = [1, 2].map(|index| job(&mut history, once(index, value_ms)));
        assert_eq!(decisions, [Inconclusive, second], "{value_ms}");
    }
}
