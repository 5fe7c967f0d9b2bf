//! Measures the error rates of change detection and of the regression gate on generated histories.
//! `--nocapture` prints them.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, StandardNormal, StudentT};

use super::model::rules;
use crate::analysis::compare::gate::Decision;
use crate::analysis::history::baseline::Sample;
use crate::analysis::history::changes::find;
use crate::analysis::history::level::MetricGate;
use crate::analysis::history::model::MetricKind;

const RUNS: usize = 120;
const HISTORIES: usize = 40;
/// A step counts as found within this many runs of its true position.
const TOLERANCE: usize = 2;

/// Returns a generator of AR(1) noise in the logarithm, with the standard deviation `deviation` and
/// the lag-one `correlation`.
pub(super) fn noise(
    deviation: f64,
    correlation: f64,
    random: &mut ChaCha8Rng,
) -> impl FnMut() -> f64 {
    let mut state: f64 = StandardNormal.sample(random);
    move || {
        let innovation: f64 = StandardNormal.sample(random);
        state = correlation * state + (1.0 - correlation * correlation).sqrt() * innovation;
        deviation * state
    }
}

/// A kind of run-to-run noise. The first field of each variant is the standard deviation.
#[derive(Clone, Copy, Debug)]
enum Noise {
    /// Normal noise. The second field is its lag-one correlation.
    Normal(f64, f64),
    /// Noise whose standard deviation changes to the second field at some run in the second quarter
    /// of the history.
    Changing(f64, f64),
    /// Noise with a second mode that is 40 % slower. The last two fields are the probabilities of
    /// entering that mode and of staying in it.
    TwoModes(f64, f64, f64),
    /// Student's distribution with three degrees of freedom.
    HeavyTails(f64),
}

impl Noise {
    /// Draws the noise in the logarithm of each run's value.
    fn draw(self, random: &mut ChaCha8Rng) -> Vec<f64> {
        match self {
            Noise::Normal(deviation, correlation) => {
                std::iter::repeat_with(noise(deviation, correlation, random)).take(RUNS).collect()
            }
            Noise::Changing(before, after) => {
                let at = random.random_range(RUNS / 4..RUNS / 2);
                let mut unit = noise(1.0, 0.0, random);
                (0..RUNS).map(|run| unit() * if run < at { before } else { after }).collect()
            }
            Noise::TwoModes(deviation, enter, stay) => {
                let (mut logs, mut is_slow) = (Noise::Normal(deviation, 0.0).draw(random), false);
                for log in &mut logs {
                    is_slow = random.random_bool(if is_slow { stay } else { enter });
                    *log += if is_slow { 1.4_f64.ln() } else { 0.0 };
                }
                logs
            }
            Noise::HeavyTails(deviation) => {
                let student = StudentT::new(3.0_f64).unwrap();
                (0..RUNS).map(|_| deviation / 3_f64.sqrt() * student.sample(random)).collect()
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Shape {
    Flat,
    /// A temporary change: its factor and its length in runs.
    Episode(f64, usize),
    Step(f64),
    /// A step by this factor that affects only the last five runs.
    Recent(f64),
    Drift(f64),
    DriftAndStep(f64, f64),
    /// A drift that begins at some run.
    LateDrift(f64),
    /// A staircase with a step by the factor at each of the listed runs.
    Stairs(f64, &'static [usize]),
}

impl Shape {
    /// Draws the noise-free value of each run, and returns these values and the positions of the
    /// true steps.
    fn draw(self, random: &mut ChaCha8Rng) -> (Vec<f64>, Vec<usize>) {
        let at = random.random_range(20..RUNS - 30);
        let (drift, factor, runs) = match self {
            Shape::Flat => (0.0, 1.0, 0..0),
            Shape::Episode(factor, length) => (0.0, factor, at..at + length),
            Shape::Step(factor) => (0.0, factor, at..RUNS),
            Shape::Recent(factor) => (0.0, factor, RUNS - 5..RUNS),
            Shape::Drift(drift) => (drift, 1.0, 0..0),
            Shape::LateDrift(drift) => {
                let level =
                    |run: usize| 1.0 + drift * run.saturating_sub(at) as f64 / (RUNS - at) as f64;
                return ((0..RUNS).map(level).collect(), Vec::new());
            }
            Shape::Stairs(factor, steps) => {
                let level = |run: usize| factor.powi(steps.partition_point(|at| *at <= run) as i32);
                return ((0..RUNS).map(level).collect(), steps.to_vec());
            }
            Shape::DriftAndStep(drift, factor) => (drift, factor, at..RUNS),
        };
        let level = |run: usize| {
            (1.0 + drift * run as f64 / RUNS as f64)
                * if runs.contains(&run) { factor } else { 1.0 }
        };
        let steps = [runs.start, runs.end].into_iter().filter(|at| runs.len() > 1 && *at < RUNS);
        ((0..RUNS).map(level).collect(), steps.collect())
    }

    fn drifts(self) -> bool {
        matches!(self, Shape::Drift(_) | Shape::LateDrift(_) | Shape::DriftAndStep(..))
    }
}

#[test]
fn each_kind_of_history_gets_exactly_its_steps() {
    let kinds = [
        ("2x for seven runs", Shape::Episode(2.0, 7), Noise::Normal(0.05, 0.0), 36),
        ("+30 % for twelve runs", Shape::Episode(1.3, 12), Noise::Normal(0.05, 0.0), 36),
        ("2.5x five runs ago", Shape::Recent(2.5), Noise::Normal(0.05, 0.0), 38),
        ("+12 % step", Shape::Step(1.12), Noise::Normal(0.03, 0.0), 36),
        ("25 % drift", Shape::Drift(0.25), Noise::Normal(0.03, 0.0), 34),
        ("25 % drift that begins midway", Shape::LateDrift(0.25), Noise::Normal(0.03, 0.0), 34),
        ("25 % drift and +30 % step", Shape::DriftAndStep(0.25, 1.3), Noise::Normal(0.03, 0.0), 34),
        ("correlated noise", Shape::Flat, Noise::Normal(0.05, 0.7), 36),
        ("independent noise", Shape::Flat, Noise::Normal(0.05, 0.0), 38),
        ("one 3x spike", Shape::Episode(3.0, 1), Noise::Normal(0.05, 0.0), 38),
        ("falling noise", Shape::Flat, Noise::Changing(0.12, 0.015), 34),
        ("rising noise", Shape::Flat, Noise::Changing(0.015, 0.12), 34),
        ("+12 % once quiet", Shape::Stairs(1.12, &[100]), Noise::Changing(0.12, 0.015), 34),
        ("+20 % twice once quiet", Shape::Stairs(1.2, &[75, 100]), Noise::Changing(0.12, 0.02), 34),
        ("two modes", Shape::Flat, Noise::TwoModes(0.02, 0.35, 0.35), 34),
        ("two modes that persist", Shape::Flat, Noise::TwoModes(0.03, 0.15, 0.7), 34),
        ("two modes and +20 %", Shape::Step(1.2), Noise::TwoModes(0.02, 0.35, 0.35), 34),
        ("heavy tails", Shape::Flat, Noise::HeavyTails(0.08), 34),
        ("heavy tails and +25 %", Shape::Step(1.25), Noise::HeavyTails(0.08), 34),
        ("four of +10 %", Shape::Stairs(1.1, &[24, 48, 72, 96]), Noise::Normal(0.03, 0.0), 34),
        ("three of +15 %", Shape::Stairs(1.15, &[50, 60, 70]), Noise::Normal(0.03, 0.0), 34),
    ];
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut missed = Vec::new();
    for (name, shape, noise, target) in kinds {
        let is_right = |_: &usize| {
            let (levels, steps) = shape.draw(&mut random);
            let runs = levels.iter().zip(noise.draw(&mut random));
            let values: Vec<_> = runs.map(|(level, noise)| 1e6 * level * noise.exp()).collect();
            let found = find(&values, 0.03);
            let positions = found.steps.iter().map(|(change, _)| change.at);
            found.steps.len() == steps.len()
                && positions.zip(steps).all(|(found, at)| found.abs_diff(at) <= TOLERANCE)
                && shape.drifts() == found.stretches.iter().any(|stretch| stretch.is_drift)
        };
        let right = (0..HISTORIES).filter(is_right).count();
        println!("| {name} | {noise:?} | {right} |");
        missed.extend((right < target).then_some((name, right, target)));
    }
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn the_range_of_a_faint_step_contains_its_position() {
    let mut random = ChaCha8Rng::seed_from_u64(2);
    let (mut covered, mut wide) = (0, 0);
    for _ in 0..HISTORIES {
        let mut noise = noise(0.05, 0.0, &mut random);
        let value = |run: usize| noise().exp() * if run < 60 { 1.0 } else { 1.1 };
        if let [(_, (earliest, latest))] =
            find(&(0..RUNS).map(value).collect::<Vec<_>>(), 0.03).steps[..]
        {
            covered += usize::from((earliest..=latest).contains(&60));
            wide += usize::from(earliest < latest);
        }
    }
    assert!(covered >= 34 && wide >= 20, "{covered} cover it, {wide} are ranges");
}

#[test]
fn a_step_from_quiet_wandering_into_noise_is_found() {
    let mut random = ChaCha8Rng::seed_from_u64(6);
    let is_found = |_: &usize| {
        let mut logs = Noise::Normal(0.01, 0.8).draw(&mut random);
        let noisy = Noise::Normal(0.2, 0.0).draw(&mut random);
        logs.extend(noisy[..30].iter().map(|log| log + 1.8_f64.ln()));
        let found = find(&logs.into_iter().map(f64::exp).collect::<Vec<_>>(), 0.03);
        found.steps.iter().any(|(change, _)| change.at.abs_diff(RUNS) <= TOLERANCE)
    };
    let found = (0..HISTORIES).filter(is_found).count();
    assert!(found >= 36, "{found}");
}

#[test]
fn an_episode_is_found_in_a_long_history() {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let mut noise = noise(0.03, 0.0, &mut random);
    let value = |run| noise().exp() * if (1_201..1_208).contains(&run) { 2.0 } else { 1.0 };
    let found = find(&(0..2_000).map(value).collect::<Vec<_>>(), 0.03);
    assert_eq!(found.steps.iter().map(|(change, _)| change.at).collect::<Vec<_>>(), [1_201, 1_208]);
}

/// Returns whether each run fails a regression gate that judges this metric as one of ten.
fn failures(costs: &[f64]) -> Vec<bool> {
    let commits: Vec<_> = (0..costs.len()).map(|run| run.to_string()).collect();
    let mut level = MetricGate::new(rules(MetricKind::Median));
    let mut failed = Vec::new();
    for (&cost, commit) in costs.iter().zip(&commits) {
        let sample = Sample { cost, error: None, steal_percent: None, floor: None, commit };
        failed.push(
            level
                .assess(&sample)
                .is_some_and(|assessment| assessment.decision == Decision::Regression),
        );
        level.add(sample, false);
    }
    failed
}

#[test]
fn no_kind_of_noise_fails_more_than_one_run_in_fifty() {
    let kinds = [
        Noise::Normal(0.05, 0.0),
        Noise::Normal(0.15, 0.0),
        Noise::Normal(0.05, 0.7),
        Noise::Changing(0.12, 0.015),
        Noise::Changing(0.015, 0.12),
        Noise::TwoModes(0.02, 0.1, 0.1),
        Noise::TwoModes(0.02, 0.35, 0.35),
        Noise::TwoModes(0.02, 0.7, 0.7),
        Noise::TwoModes(0.03, 0.15, 0.7),
        Noise::HeavyTails(0.08),
    ];
    let mut random = ChaCha8Rng::seed_from_u64(4);
    let percents = kinds.map(|noise| {
        let runs = (0..HISTORIES).flat_map(|_| failures(&noise.draw(&mut random)).split_off(30));
        let failed = runs.filter(|failed| *failed).count();
        let percent = 100.0 * failed as f64 / (HISTORIES * (RUNS - 30)) as f64;
        println!("| {noise:?} | {percent:.1} % fail |");
        percent
    });
    assert!(percents.iter().all(|percent| *percent <= 2.0), "{percents:?}");
}

#[test]
fn a_step_of_a_quarter_fails_within_two_runs_and_a_creep_before_it_is_a_third() {
    let mut random = ChaCha8Rng::seed_from_u64(5);
    for (name, step, creep, within) in [("step", 1.25_f64.ln(), 0.0, 2), ("creep", 0.0, 0.005, 57)]
    {
        let is_caught = |_: &usize| {
            let at = random.random_range(30..50);
            let mut costs = Noise::Normal(0.05, 0.0).draw(&mut random);
            for (since, cost) in costs[at..].iter_mut().enumerate() {
                *cost += step + creep * since as f64;
            }
            let failed = failures(&costs);
            failed[at..at + within].contains(&true) && failed[RUNS - 2..].contains(&true)
        };
        let caught = (0..HISTORIES).filter(is_caught).count();
        println!("| {name} | {caught} fail within {within} runs, and still at the end |");
        assert!(caught >= 38, "{name}: {caught}");
    }
}

#[test]
fn neither_spikes_nor_a_slow_past_excuse_a_lasting_step() {
    let spiky = (0..RUNS).map(|run| match run {
        12 | 20 | 21 | 31 | 37 => 2.0,
        // One of the first slow runs is fast by chance.
        ..44 | 48 => 1.0,
        _ => 1.42,
    });
    let lost_speed_up = (0..RUNS).map(|run| match run {
        14 | 30 => 1.15,
        45..105 => 1.0,
        _ => 2.0,
    });
    let mut random = ChaCha8Rng::seed_from_u64(7);
    for (levels, from) in [
        (spiky.into_iter().collect::<Vec<_>>(), 60),
        (lost_speed_up.into_iter().collect::<Vec<_>>(), 106),
    ] {
        for _ in 0..10 {
            let runs = levels.iter().zip(Noise::Normal(0.04, 0.0).draw(&mut random));
            let costs: Vec<_> = runs.map(|(level, noise)| f64::ln(*level) + noise).collect();
            assert!(!failures(&costs)[from..].contains(&false), "{costs:?}");
        }
    }
}
