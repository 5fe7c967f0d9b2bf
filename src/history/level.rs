//! The accepted level of one figure and its run-to-run noise, found by replaying its history.
//!
//! Runs that are worse than the limit stay out of the level while they follow each other, so that
//! repeating a regression does not make it the baseline. The level moves when a run is accepted, or
//! after [`SEGMENT_MIN`] clearly better runs. It also follows changes within the limit, slowly.

use crate::compare::gate::Decision;
use crate::compare::interval::{CONFIDENCE, Estimate};

use super::changes::{SEGMENT_MIN, median};
use super::segments::NORMAL_PER_MEDIAN_DEVIATION;

/// The most recent runs that give level and noise.
const WINDOW: usize = 30;
/// Degrees of freedom of [`Rules::assumed_noise`], and of a run's own error.
const ASSUMED_FREEDOM: f64 = 4.0;
/// The noise between runs is assumed to be at least this multiple of the error within one.
const ASSUMED_NOISE_PER_ERROR: f64 = 2.0;
/// The histograms' resolution.
const ERROR_MIN: f64 = 0.0005;

/// Sizes are logarithms of ratios.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// The largest regression that passes.
    pub(super) allowed: f64,
    /// Weighs in before a run fails, so that a few runs that happen to agree do not fail the next.
    pub(super) assumed_noise: f64,
    /// Probability of failing an unchanged figure.
    pub(super) significance: f64,
}

/// One run's figure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'a> {
    /// Its logarithm, negated for a rate: more is worse.
    pub(super) cost: f64,
    /// Standard error of `cost` from the run's repeats.
    pub(super) error: Option<f64>,
    pub(super) commit: &'a str,
}

/// A run against the level.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assessment<'a> {
    pub(super) decision: Decision,
    /// As a [`Sample::cost`].
    pub(super) level: f64,
    /// Runs at that level.
    pub(super) runs: usize,
    /// Standard deviation between runs; `None` with one run.
    pub(super) noise: Option<f64>,
    /// The first commit of the slow runs that this one continues.
    pub(super) slow_since: Option<&'a str>,
    side: Side,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Better,
    Within,
    Worse,
}

pub(super) struct Level<'a> {
    rules: Rules,
    /// The runs of each level; the last is current, and the others only add to the noise estimate.
    levels: Vec<Vec<Sample<'a>>>,
    /// The latest runs, all on `side` of the limit.
    streak: Vec<Sample<'a>>,
    side: Side,
    /// Whether a run of the streak failed.
    has_failed: bool,
}

impl<'a> Level<'a> {
    pub(super) fn new(rules: Rules) -> Level<'a> {
        let (levels, streak) = (Vec::new(), Vec::new());
        Level { rules, levels, streak, side: Side::Within, has_failed: false }
    }

    /// `None` before the first run.
    pub(super) fn assess(&self, sample: &Sample<'_>) -> Option<Assessment<'a>> {
        let Rules { allowed, assumed_noise, significance } = self.rules;
        let current = self.levels.last()?;
        let level = median_cost(current);
        let excess = sample.cost - level;
        let (squares, freedom) = self.deviations();
        let own = |run: &Sample<'_>| run.error.unwrap_or(0.0);
        let typical = median(&Vec::from_iter(current.iter().map(own)));
        // The standard error of `excess`, given the variance between runs.
        let error = |variance: f64| {
            let of_median = if current.len() > 2 { std::f64::consts::FRAC_PI_2 } else { 1.0 };
            let of_level = variance.max(typical.powi(2)) * of_median / current.len() as f64;
            (variance.max(own(sample).powi(2)) + of_level).sqrt().max(ERROR_MIN)
        };
        let is_significant = |log: f64| {
            let assumed = assumed_noise.max(ASSUMED_NOISE_PER_ERROR * typical.max(own(sample)));
            let freedom = freedom + ASSUMED_FREEDOM;
            let variance = (squares + ASSUMED_FREEDOM * assumed.powi(2)) / freedom;
            let estimate = Estimate { log, standard_error: error(variance), freedom };
            estimate.probability_above(0.0) < significance
        };
        let side = if excess > allowed {
            Side::Worse
        } else if -excess > allowed && is_significant(-excess) {
            Side::Better
        } else {
            Side::Within
        };
        let slow = if self.side == Side::Worse { &self.streak[..] } else { &[] };
        // Nearer to the last slow run than to the level.
        let continues = side == Side::Worse
            && slow.last().is_some_and(|last| excess > (last.cost - level) / 2.0);
        let is_ruled_out = || {
            let standard_error = error(squares / freedom.max(1.0));
            let freedom = freedom + sample.error.map_or(0.0, |_| ASSUMED_FREEDOM);
            let estimate = Estimate { log: excess, standard_error, freedom };
            freedom > 0.0 && estimate.probability_above(allowed) > CONFIDENCE
        };
        let decision = match side {
            Side::Worse if is_significant(excess) || (continues && self.has_failed) => {
                Decision::Regression
            }
            Side::Within | Side::Better if is_ruled_out() => Decision::Pass,
            _ => Decision::Inconclusive,
        };
        Some(Assessment {
            decision,
            level,
            runs: current.len(),
            noise: (freedom > 0.0).then(|| (squares / freedom).sqrt()),
            slow_since: slow.first().filter(|_| continues).map(|run| run.commit),
            side,
        })
    }

    pub(super) fn add(&mut self, sample: Sample<'a>, is_accepted: bool) {
        let Some(Assessment { decision, side, .. }) = self.assess(&sample) else {
            return self.levels.push(vec![sample]);
        };
        if is_accepted && (side == Side::Worse || self.has_failed) {
            self.streak.retain(|run| (run.cost - sample.cost).abs() <= self.rules.allowed);
            self.streak.push(sample);
            return self.begin_level();
        }
        if side != self.side {
            // A failure that a rerun of the same commit does not repeat was noise.
            let is_refuted = matches!(self.streak[..], [run] if run.commit == sample.commit);
            if self.has_failed && !is_refuted {
                self.streak.clear();
            }
            self.join_level();
        }
        self.streak.push(sample);
        self.side = side;
        self.has_failed |= decision == Decision::Regression;
        match side {
            Side::Within => self.join_level(),
            Side::Better if self.streak.len() >= SEGMENT_MIN => self.begin_level(),
            Side::Better | Side::Worse => {}
        }
    }

    fn begin_level(&mut self) {
        self.levels.push(Vec::new());
        self.join_level();
    }

    /// Moves the streak into the current level, and drops runs beyond the window.
    fn join_level(&mut self) {
        if let Some(current) = self.levels.last_mut() {
            current.append(&mut self.streak);
        }
        (self.side, self.has_failed) = (Side::Within, false);
        let mut kept = 0;
        for runs in self.levels.iter_mut().rev() {
            runs.drain(..runs.len().saturating_sub(WINDOW - kept));
            kept += runs.len();
        }
        self.levels.retain(|runs| !runs.is_empty());
    }

    /// Sum of the squared distances of runs from their levels, and its degrees of freedom. Distances
    /// are capped, so that one outlier does not hide regressions for a whole window.
    fn deviations(&self) -> (f64, f64) {
        let distances = Vec::from_iter(self.levels.iter().flat_map(|runs| {
            let level = median_cost(runs);
            runs.iter().map(move |run| (run.cost - level).abs())
        }));
        let cap = 4.0 * NORMAL_PER_MEDIAN_DEVIATION * median(&distances);
        let cap = cap.max(2.0 * self.rules.allowed);
        let squares = distances.iter().map(|distance| distance.min(cap).powi(2)).sum();
        (squares, (distances.len() - self.levels.len()) as f64)
    }
}

fn median_cost(runs: &[Sample<'_>]) -> f64 {
    median(&Vec::from_iter(runs.iter().map(|run| run.cost)))
}
