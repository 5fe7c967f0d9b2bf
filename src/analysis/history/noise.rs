//! Estimates the noise of a series of logarithms: its standard deviation at each run, and whether
//! the series is bimodal.
//!
//! Both are found from the differences between consecutive runs, of which a step changes only one.
//! The empirically tuned constants were tuned on the generators of `tests/benchmark.rs`, which
//! checks them.

use std::f64::consts::{FRAC_PI_2, SQRT_2};
use std::ops::Range;

use super::changes::{SEGMENT_MIN, median};

/// The ratio of a normal distribution's standard deviation to its median absolute deviation. It is
/// the reciprocal of the standard normal's upper quartile.
pub(super) const NORMAL_PER_MEDIAN_DEVIATION: f64 = 1.4826;
/// The lower limit of the noise's standard deviation, as the logarithm of a ratio. It follows from
/// the histograms' resolution.
pub(super) const NOISE_MIN: f64 = 0.001;
/// The number of candidate standard deviations of the noise. Each is the square root of two times
/// the previous one. The value was tuned empirically.
const CANDIDATE_DEVIATIONS: usize = 21;
/// The cap on the penalty for an outlying difference between consecutive runs, such as a step or a
/// spike, in squared standard deviations. The value was tuned empirically.
const OUTLIER_COST: f64 = 9.0;
/// The penalty for a change of the noise's standard deviation, in squared standard deviations. The
/// value was tuned empirically.
const CHANGE_COST: f64 = 22.0;
/// The minimum number of switches between two modes for a series to count as bimodal. Fewer
/// switches may be regressions and their fixes. The value was tuned empirically.
const SWITCHES_MIN: usize = 8;
/// The minimum gap between two modes, in standard deviations of the difference between two runs of
/// one mode. The value was tuned empirically.
const GAP_DEVIATIONS: f64 = 4.0;
/// A *stay* (consecutive runs in one mode) in the rarer mode counts as a real step if it is more
/// than this many times as long as the median stay. The value was tuned empirically.
const STAY_FACTOR: f64 = 10.0;
/// The maximum number of runs on each side that a *stay* (consecutive runs in one mode of a bimodal
/// series) is compared with.
const NEIGHBOURS_MAX: usize = 12;
/// In a series that switches between two modes, consecutive runs in the rarer mode count as a real
/// step if there are enough of them and, after the gap between the modes is taken off, their median
/// still differs from the neighbouring runs by more than this many standard errors.
const MISS_DEVIATIONS: f64 = 3.0;

/// Returns the noise's standard deviation at each run. `logs` must have at least two values.
pub(super) fn deviations(logs: &[f64]) -> Vec<f64> {
    let distances = distances(logs);
    let misfits: Vec<_> = distances.iter().map(|distance| misfits(*distance)).collect();
    let path = cheapest_path(distances.len(), CANDIDATE_DEVIATIONS, &|at, from, to| {
        misfits[at][to] + if from == to { 0.0 } else { CHANGE_COST }
    });
    let mut between = Vec::new();
    for period in path[1..].chunk_by(|a, b| a == b) {
        let (start, end) = (between.len(), between.len() + period.len());
        between.resize(end, typical(&logs[start..=end]).max(NOISE_MIN));
    }
    let of_run =
        |run: usize| f64::max(between[run.saturating_sub(1)], between[run.min(between.len() - 1)]);
    (0..logs.len()).map(of_run).collect()
}

/// Returns twice the negative log-likelihood of the difference `distance` under each candidate
/// standard deviation.
fn misfits(distance: f64) -> [f64; CANDIDATE_DEVIATIONS] {
    // Equal values come from rounding as often as from a quiet machine, so they favour no
    // candidate.
    if distance == 0.0 {
        return [0.0; CANDIDATE_DEVIATIONS];
    }
    std::array::from_fn(|index| {
        let size = NOISE_MIN * SQRT_2.powi(index as i32);
        let as_outlier = OUTLIER_COST + 2.0 * distance.max(size).ln();
        as_outlier.min((distance / size).powi(2) + 2.0 * size.ln())
    })
}

/// Estimates one standard deviation for all of `logs`, in a way that is robust to steps and spikes.
fn typical(logs: &[f64]) -> f64 {
    deviation(&distances(logs)) / SQRT_2
}

/// Returns `logs` with the brief visits to the rarer of two modes shifted onto the other mode, or
/// `None` if the series does not keep switching between two modes.
pub(super) fn in_one_mode(logs: &[f64]) -> Option<Vec<f64>> {
    let (gap, within) = gap_between_modes(logs)?;
    let modes = cheapest_path(logs.len() - 1, 2, &|at, from, to| {
        let unexplained = logs[at + 1] - logs[at] - gap * (to as f64 - from as f64);
        (unexplained / within).powi(2).min(2.0 * OUTLIER_COST) + from.abs_diff(to) as f64
    });
    let stays: Vec<_> = modes.chunk_by(|a, b| a == b).collect();
    let brief = stays.iter().filter(|stay| stay.len() < SEGMENT_MIN).count();
    if stays.len() <= SWITCHES_MIN || brief < 2 {
        return None;
    }
    let [low, high] = [0, 1].map(|mode| {
        let own = stays.iter().filter(|stay| stay[0] == mode);
        median(&own.map(|stay| stay.len() as f64).collect::<Vec<_>>())
    });
    let (rarer, shift) = if high <= low { (1, -gap) } else { (0, gap) };
    let mut moved = logs.to_vec();
    let mut start = 0;
    for (index, stay) in stays.iter().enumerate() {
        let end = start + stay.len();
        let reach = |stay: Option<&&[usize]>| stay.map_or(0, |stay| stay.len().min(NEIGHBOURS_MAX));
        let sides =
            [start - reach(stays[..index].last())..start, end..end + reach(stays.get(index + 1))];
        let is_brief = stay[0] == rarer && stay.len() as f64 <= STAY_FACTOR * low.min(high);
        if is_brief && !misses_mode(logs, start..end, sides, shift, within) {
            moved[start..end].iter_mut().for_each(|log| *log += shift);
        }
        start = end;
    }
    Some(moved)
}

/// Returns whether the runs of `stay`, which are consecutive runs in one mode, would still lie
/// clearly above or below the runs on all `sides` after being shifted by `shift`.
///
/// Such runs are a real step, and shifting them could turn a regression into an improvement.
/// `within` is the standard deviation of the difference between two runs of one mode.
fn misses_mode(
    logs: &[f64],
    stay: Range<usize>,
    sides: [Range<usize>; 2],
    shift: f64,
    within: f64,
) -> bool {
    let runs = stay.len();
    let moved = median(&logs[stay]) + shift;
    let miss = |side: Range<usize>| {
        // A median has pi/2 times the variance of a mean.
        let variance = FRAC_PI_2 * (1.0 / runs as f64 + 1.0 / side.len() as f64);
        (moved - median(&logs[side])) / (within / SQRT_2 * variance.sqrt())
    };
    let misses: Vec<f64> = sides.into_iter().filter(|side| !side.is_empty()).map(miss).collect();
    runs >= SEGMENT_MIN
        && [1.0, -1.0].iter().any(|sign| misses.iter().all(|miss| sign * miss > MISS_DEVIATIONS))
}

/// Returns the gap between two modes and the standard deviation of the differences within a mode.
/// Returns `None` unless the large differences between consecutive runs all have about the same
/// size.
fn gap_between_modes(logs: &[f64]) -> Option<(f64, f64)> {
    let in_order = distances(logs);
    let mut distances = in_order.clone();
    distances.sort_unstable_by(f64::total_cmp);
    let split =
        |gap: f64| distances.split_at(distances.partition_point(|distance| *distance < gap / 2.0));
    let first_guess = *distances.iter().rev().nth(SWITCHES_MIN - 1)?;
    let gap = (0..3).fold(first_guess, |gap, _| median(split(gap).1));
    let (small, large) = split(gap);
    // The noise within a mode is also estimated from the differences right beside the large ones.
    // If those are not small, the large ones come from a noisy period and not from switches between
    // modes.
    let mixed = in_order.windows(2).filter(|pair| (pair[0] < gap / 2.0) != (pair[1] < gap / 2.0));
    let beside: Vec<_> = mixed.map(|pair| pair[0].min(pair[1])).collect();
    let within = deviation(small).max(deviation(&beside)).max(NOISE_MIN);
    let spread =
        deviation(&large.iter().map(|distance| (distance - gap).abs()).collect::<Vec<_>>());
    (gap > GAP_DEVIATIONS * within.max(spread) && spread < 3.0 * within).then_some((gap, within))
}

fn distances(logs: &[f64]) -> Vec<f64> {
    logs.windows(2).map(|pair| (pair[1] - pair[0]).abs()).collect()
}

fn deviation(distances: &[f64]) -> f64 {
    NORMAL_PER_MEDIAN_DEVIATION * median(distances)
}

/// Returns the `moves + 1` states with the lowest sum of `cost(move, from, to)`, by Viterbi's
/// algorithm.
fn cheapest_path(
    moves: usize,
    states: usize,
    cost: &dyn Fn(usize, usize, usize) -> f64,
) -> Vec<usize> {
    let cheapest = |total: &dyn Fn(usize) -> f64| {
        let totals = (0..states).map(|state| (total(state), state));
        totals.min_by(|a, b| a.0.total_cmp(&b.0)).unwrap_or_default()
    };
    // After each move and for each state: the lowest total, and the state before.
    let mut best = vec![vec![(0.0, 0); states]];
    for at in 0..moves {
        let next: Vec<_> =
            (0..states).map(|to| cheapest(&|from| best[at][from].0 + cost(at, from, to))).collect();
        best.push(next);
    }
    let mut path = vec![cheapest(&|state| best[moves][state].0).1; moves + 1];
    for at in (0..moves).rev() {
        path[at] = best[at + 1][path[at + 1]].1;
    }
    path
}
