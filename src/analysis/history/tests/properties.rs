//! Tests the guarantees that the regression gate gives after any history.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::model::rules;
use crate::analysis::compare::gate::Decision::{Inconclusive, Pass, Regression};
use crate::analysis::history::baseline::{Rules, Sample};
use crate::analysis::history::level::{LASTING_RUNS, MetricGate};
use crate::analysis::history::model::MetricKind;

const HISTORIES: u64 = 300;

fn sample(cost: f64, random: &mut ChaCha8Rng) -> Sample<'static> {
    let error = random.random_bool(0.3).then(|| random.random_range(0.0..0.1));
    Sample { cost, error, steal_percent: None, floor: None, commit: "" }
}

/// Feeds a regression gate a random history, whose periods differ in their mean, drift, noise and
/// bimodality, and in which a few runs are accepted as intended changes. Returns the gate, its
/// baseline's level and its allowed regression, the last two as logarithms.
fn after_any_history(random: &mut ChaCha8Rng) -> (MetricGate<'static>, f64, f64) {
    let allowed: f64 = random.random_range(0.03..0.3);
    let metrics = random.random_range(1..40);
    let limit = allowed.exp_m1();
    let mut gate = MetricGate::new(Rules { limit, metrics, ..rules(MetricKind::Median) });
    for _ in 0..random.random_range(1..6) {
        let [level, drift, noise, gap] = [0.7, 0.01, 0.4, 1.5].map(|most: f64| {
            if random.random_bool(0.5) { random.random_range(-most..most) } else { 0.0 }
        });
        let share = random.random_range(0.0..0.5);
        for run in 0..random.random_range(1..40) {
            let mode = if random.random_bool(share) { gap } else { 0.0 };
            let scatter = noise * random.random_range(-1.0..1.0);
            let cost = level + drift * f64::from(run) + mode + scatter;
            gate.add(sample(cost, random), random.random_bool(0.01));
        }
    }
    let level = gate.assess(&sample(-10.0, random)).unwrap().level;
    (gate, level, allowed)
}

#[test]
fn enough_runs_in_a_row_beyond_the_limit_fail_and_keep_failing() {
    for seed in 0..HISTORIES {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let (mut gate, level, allowed) = after_any_history(random);
        let spread = 0.1_f64.powf(random.random_range(0.0..3.0));
        for run in 1..=3 * LASTING_RUNS {
            let slow = sample(level + allowed + random.random_range(1e-9..spread), random);
            let decision = gate.assess(&slow).unwrap().decision;
            let may_wait = run < LASTING_RUNS && decision == Inconclusive;
            assert!(decision == Regression || may_wait, "seed {seed}, run {run}: {decision:?}");
            gate.add(slow, false);
        }
    }
}

#[test]
fn a_slower_run_never_gets_a_better_outcome() {
    for seed in 0..HISTORIES {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let (gate, level, _) = after_any_history(random);
        let run = sample(level, random);
        let mut outcomes: Vec<_> = (-50..250)
            .map(|step| {
                gate.assess(&Sample { cost: level + 0.01 * f64::from(step), ..run })
                    .unwrap()
                    .decision
            })
            .collect();
        outcomes.dedup();
        let mut in_order = vec![Pass, Inconclusive, Regression];
        in_order.retain(|decision| outcomes.contains(decision));
        assert_eq!(outcomes, in_order, "seed {seed}");
    }
}

#[test]
fn better_runs_replace_a_short_and_noisy_level() {
    let mut level = MetricGate::new(Rules { metrics: 3, ..rules(MetricKind::Median) });
    let failed = [477, 650, 449, 350, 374, 313, 311, 321, 308, 310, 620].into_iter().filter(|us| {
        let sample = Sample {
            cost: f64::from(*us).ln(),
            error: None,
            steal_percent: None,
            floor: None,
            commit: "",
        };
        let decision = level.assess(&sample).map(|assessment| assessment.decision);
        level.add(sample, false);
        decision == Some(Regression)
    });
    assert_eq!(failed.into_iter().collect::<Vec<_>>(), [620]);
}
