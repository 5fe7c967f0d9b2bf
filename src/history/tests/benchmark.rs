//! Detection rates on generated histories. `--nocapture` prints the manual's table.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, StandardNormal};

use crate::history::changes::analyse;

const RUNS: usize = 120;
const HISTORIES: usize = 40;
/// A step counts as found within this many runs of its true position.
const TOLERANCE: usize = 2;

/// Logarithmic noise with a standard deviation and a lag-one correlation.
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

#[derive(Clone, Copy)]
enum Shape {
    Flat,
    /// A factor for so many runs.
    Episode(f64, usize),
    Step(f64),
    /// A factor for the last five runs.
    Recent(f64),
    Drift(f64),
    DriftAndStep(f64, f64),
    /// A drift that begins at some run.
    LateDrift(f64),
}

impl Shape {
    /// The true levels and steps.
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
        ("2x for seven runs", Shape::Episode(2.0, 7), 0.05, 0.0, 36),
        ("+30 % for twelve runs", Shape::Episode(1.3, 12), 0.05, 0.0, 36),
        ("2.5x five runs ago", Shape::Recent(2.5), 0.05, 0.0, 38),
        ("+12 % step", Shape::Step(1.12), 0.03, 0.0, 36),
        ("25 % drift", Shape::Drift(0.25), 0.03, 0.0, 34),
        ("25 % drift that begins midway", Shape::LateDrift(0.25), 0.03, 0.0, 34),
        ("25 % drift and +30 % step", Shape::DriftAndStep(0.25, 1.3), 0.03, 0.0, 34),
        ("correlated noise", Shape::Flat, 0.05, 0.7, 36),
        ("independent noise", Shape::Flat, 0.05, 0.0, 38),
        ("one 3x spike", Shape::Episode(3.0, 1), 0.05, 0.0, 38),
    ];
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut missed = Vec::new();
    for (name, shape, deviation, correlation, target) in kinds {
        let is_right = |_: &usize| {
            let (levels, steps) = shape.draw(&mut random);
            let mut noise = noise(deviation, correlation, &mut random);
            let values = Vec::from_iter(levels.iter().map(|level| 1e6 * level * noise().exp()));
            let found = analyse(&values, 0.03);
            let positions = found.steps.iter().map(|(change, _)| change.at);
            found.steps.len() == steps.len()
                && positions.zip(steps).all(|(found, at)| found.abs_diff(at) <= TOLERANCE)
                && (!shape.drifts() || found.stretches.iter().any(|stretch| stretch.is_drift))
        };
        let right = (0..HISTORIES).filter(is_right).count();
        println!("| {name} | {:.0} % | {right} |", 100.0 * deviation);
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
            analyse(&Vec::from_iter((0..RUNS).map(value)), 0.03).steps[..]
        {
            covered += usize::from((earliest..=latest).contains(&60));
            wide += usize::from(earliest < latest);
        }
    }
    assert!(covered >= 34 && wide >= 20, "{covered} cover it, {wide} are ranges");
}

#[test]
fn an_episode_is_found_in_a_long_history() {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let mut noise = noise(0.03, 0.0, &mut random);
    let value = |run| noise().exp() * if (1_201..1_208).contains(&run) { 2.0 } else { 1.0 };
    let found = analyse(&Vec::from_iter((0..2_000).map(value)), 0.03);
    assert_eq!(Vec::from_iter(found.steps.iter().map(|(change, _)| change.at)), [1_201, 1_208]);
}
