//! The accepted level of one figure and its run-to-run noise, found by replaying its history.
//!
//! Runs that are worse than the limit stay out of the level while they follow each other, so that
//! repeating a regression does not make it the baseline. The level moves when a run is accepted, or
//! after [`SEGMENT_MIN`] clearly better runs. It also follows changes within the limit, so the latest
//! runs are held against the first runs of the level too.
//!
//! Noise need not be normal. A value that the figure has often reached and left again, such as a
//! second mode, fails only once it lasts much longer than it did before.

use crate::compare::gate::Decision;
use crate::compare::interval::{CONFIDENCE, Estimate};

use super::changes::{SEGMENT_MIN, median};
use super::noise::{self, NORMAL_PER_MEDIAN_DEVIATION};

/// The most recent runs that give level and noise.
pub(super) const WINDOW: usize = 30;
/// The latest runs give the noise instead if their variance is [`NOISE_RISE`] times the window's.
const LATEST_RUNS: usize = 5;
const NOISE_RISE: f64 = 3.0;
/// A lower correlation between consecutive runs of a window may be chance.
const CORRELATION_MIN: f64 = 0.35;
/// Most consecutive slow runs that are tested together.
const POOLED_RUNS_MAX: usize = 4;
/// The first and the latest runs whose medians show a creep.
const CREEP_RUNS: usize = 10;
/// So many excursions within so many runs are noise; fewer may be regressions that were fixed.
const PRECEDENTS: [(usize, usize); 2] = [(2, 40), (3, 200)];
/// The share of an excess that an excursion must have reached to be a precedent: for a single run,
/// and for several.
const PRECEDENT_SHARE: (f64, f64) = (0.55, 0.75);
/// An excursion may last about this many times as long as its precedents.
const STAY_FACTOR: usize = 4;
/// An excursion ends below this share of the excess.
const RETURN_SHARE: f64 = 0.3;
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
    /// The first commit of the slow runs that this one continues or, after a creep, of the level.
    pub(super) since: Option<&'a str>,
    /// Whether it fails only against the first runs of the level, which `level` then describes.
    pub(super) has_crept: bool,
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
    /// The first runs of the best level since one was accepted.
    anchor: Vec<Sample<'a>>,
    /// The cost of every run, failed or not.
    costs: Vec<f64>,
    /// The latest runs, all on `side` of the limit.
    streak: Vec<Sample<'a>>,
    side: Side,
    /// Whether a run of the streak failed.
    has_failed: bool,
}

impl<'a> Level<'a> {
    pub(super) fn new(rules: Rules) -> Level<'a> {
        Level {
            rules,
            levels: Vec::new(),
            anchor: Vec::new(),
            costs: Vec::new(),
            streak: Vec::new(),
            side: Side::Within,
            has_failed: false,
        }
    }

    /// `None` before the first run.
    pub(super) fn assess(&self, sample: &Sample<'_>) -> Option<Assessment<'a>> {
        let allowed = self.rules.allowed;
        let current = self.levels.last()?;
        let level = median_cost(current);
        let excess = sample.cost - level;
        let noise = self.noise(sample);
        let side = if excess > allowed {
            Side::Worse
        } else if -excess > allowed && noise.is_significant(-excess, 1) {
            Side::Better
        } else {
            Side::Within
        };
        // Nearer to the last slow run than to the level.
        let continues = (self.side, side) == (Side::Worse, Side::Worse)
            && self.streak.last().is_some_and(|last| excess > (last.cost - level) / 2.0);
        let slow = if continues { &self.streak[..] } else { &[] };
        let fails_with = |earlier: usize| {
            let sum: f64 = latest(slow, earlier).iter().map(|run| run.cost - level).sum();
            let mean = (sum + excess) / (earlier + 1) as f64;
            noise.is_significant(mean, earlier + 1)
                && !self.has_precedents(level, mean, self.runs_above(level, mean))
        };
        // A level of few runs may have been luck, so a failure against it is tested again.
        let is_open = continues && self.has_failed && current.len() >= SEGMENT_MIN;
        let has_stepped = side == Side::Worse
            && (is_open || (0..POOLED_RUNS_MAX.min(slow.len() + 1)).any(fails_with));
        let has_crept = !has_stepped && self.has_crept(sample, &noise);
        let decision = if has_stepped || has_crept {
            Decision::Regression
        } else if side != Side::Worse && noise.rules_out(excess) {
            Decision::Pass
        } else {
            Decision::Inconclusive
        };
        let (base, since) =
            if has_crept { (&self.anchor, self.anchor.first()) } else { (current, slow.first()) };
        Some(Assessment {
            decision,
            level: median_cost(base),
            runs: base.len(),
            noise: (noise.freedom > 0.0).then(|| noise.variance.sqrt()),
            since: since.map(|run| run.commit),
            has_crept,
            side,
        })
    }

    /// The smallest excess that would fail a single run as precise as `sample`.
    pub(super) fn detectable(&self, sample: &Sample<'_>) -> f64 {
        let (level, noise) = (median_cost(self.current()), self.noise(sample));
        let sizes = (0..1_000).map(|step| self.rules.allowed.max(ERROR_MIN) * 1.01_f64.powi(step));
        let mut significant = sizes.filter(|size| noise.is_significant(*size, 1));
        significant.find(|size| !self.has_precedents(level, *size, 1)).unwrap_or(f64::INFINITY)
    }

    fn current(&self) -> &[Sample<'a>] {
        self.levels.last().map_or(&[], Vec::as_slice)
    }

    /// The latest runs count as one observation, because noise may wander as slowly as they do.
    fn has_crept(&self, sample: &Sample<'_>, noise: &Noise) -> bool {
        let anchor = median_cost(&self.anchor);
        let creep = median(latest(&self.costs, CREEP_RUNS)) - anchor;
        // The machine may have been noisier then.
        let squares: f64 = self.anchor.iter().map(|run| (run.cost - anchor).powi(2)).sum();
        let variance = noise.variance.max(squares / CREEP_RUNS as f64);
        // The creep itself correlates the runs.
        let noise = Noise { variance, correlation: 0.0, ..*noise };
        self.anchor.len() == CREEP_RUNS
            && creep > self.rules.allowed
            && sample.cost - anchor > self.rules.allowed.max(creep / 2.0)
            && noise.is_significant(creep, 1)
            && !self.has_precedents(anchor, creep, self.runs_above(anchor, creep))
    }

    /// The length of the excursion to `excess` that the run under assessment belongs to.
    fn runs_above(&self, level: f64, excess: f64) -> usize {
        1 + self
            .costs
            .iter()
            .rev()
            .take_while(|cost| **cost - level > RETURN_SHARE * excess)
            .count()
    }

    /// Whether earlier excursions that ended explain one to `excess` that has lasted for `runs`.
    fn has_precedents(&self, level: f64, excess: f64, runs: usize) -> bool {
        let share = if runs == 1 { PRECEDENT_SHARE.0 } else { PRECEDENT_SHARE.1 };
        let before = &self.costs[..self.costs.len() + 1 - self.runs_above(level, excess)];
        PRECEDENTS.into_iter().any(|(count, within)| {
            let excursions =
                latest(before, within).split(|cost| cost - level <= RETURN_SHARE * excess);
            let high = excursions.filter(|it| it.iter().any(|cost| cost - level >= share * excess));
            let lengths = Vec::from_iter(high.map(<[f64]>::len));
            // One that long was a level.
            let brief = lengths.iter().filter(|length| **length < WINDOW);
            // Single spikes excuse two runs.
            lengths.len() >= count
                && brief
                    .max()
                    .is_some_and(|longest| runs <= WINDOW.min(2 + STAY_FACTOR * (longest - 1)))
        })
    }

    pub(super) fn add(&mut self, sample: Sample<'a>, is_accepted: bool) {
        let assessment = self.assess(&sample).filter(|_| !is_accepted);
        self.costs.push(sample.cost);
        let Some(Assessment { decision, side, has_crept, .. }) = assessment else {
            self.streak.retain(|run| (run.cost - sample.cost).abs() <= self.rules.allowed / 2.0);
            self.streak.push(sample);
            self.anchor.clear();
            return self.begin_level();
        };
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
        self.has_failed |= decision == Decision::Regression && !has_crept;
        match side {
            Side::Within => self.join_level(),
            Side::Better if self.streak.len() >= SEGMENT_MIN => self.begin_level(),
            Side::Better | Side::Worse => {}
        }
    }

    fn begin_level(&mut self) {
        if median_cost(&self.streak) < median_cost(&self.anchor) {
            self.anchor.clear();
        }
        self.levels.push(Vec::new());
        self.join_level();
    }

    /// Moves the streak into the current level, and drops runs beyond the window.
    fn join_level(&mut self) {
        let missing = CREEP_RUNS - self.anchor.len();
        self.anchor.extend(self.streak.iter().take(missing));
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

    /// Residuals are capped, so that one outlier does not hide regressions for a whole window.
    fn noise(&self, sample: &Sample<'_>) -> Noise {
        let mut residuals = Vec::from_iter(self.levels.iter().flat_map(|runs| {
            let level = median_cost(runs);
            runs.iter().map(move |run| run.cost - level)
        }));
        let distance = median(&Vec::from_iter(residuals.iter().map(|it| it.abs())));
        let cap = (4.0 * NORMAL_PER_MEDIAN_DEVIATION * distance).max(2.0 * self.rules.allowed);
        residuals.iter_mut().for_each(|it| *it = it.clamp(-cap, cap));
        let squares = |residuals: &[f64]| residuals.iter().map(|it| it * it).sum::<f64>();
        let products: f64 = residuals.windows(2).map(|pair| pair[0] * pair[1]).sum();
        let correlation = products / squares(&residuals);
        let mut freedom = (residuals.len() - self.levels.len()) as f64;
        let mut variance = squares(&residuals) / freedom.max(1.0);
        let of_latest = squares(latest(&residuals, LATEST_RUNS)) / LATEST_RUNS as f64;
        if of_latest > NOISE_RISE * variance {
            variance = of_latest;
        }
        // Slow runs are not in the level, but their scatter shows noise too.
        let all = latest(&self.costs, WINDOW);
        let of_all = noise::typical(all).powi(2);
        if all.len() > LATEST_RUNS && of_all > NOISE_RISE * variance {
            (variance, freedom) = (of_all, freedom.max(all.len() as f64 / 3.0));
        }
        let errors = Vec::from_iter(self.current().iter().map(|run| run.error.unwrap_or(0.0)));
        Noise {
            rules: self.rules,
            variance,
            freedom,
            // A window underestimates a correlation.
            correlation: if correlation > CORRELATION_MIN { correlation.sqrt() } else { 0.0 },
            level_runs: errors.len(),
            level_error: median(&errors),
            own_error: sample.error,
        }
    }
}

/// How far one run may lie from the level by chance.
struct Noise {
    rules: Rules,
    /// Between runs, with its degrees of freedom.
    variance: f64,
    freedom: f64,
    /// Between consecutive runs.
    correlation: f64,
    level_runs: usize,
    /// The [`Sample::error`] of a typical run of the level, and of the run under assessment.
    level_error: f64,
    own_error: Option<f64>,
}

impl Noise {
    /// Whether chance cannot explain a mean `excess` of so many consecutive `runs`.
    fn is_significant(&self, excess: f64, runs: usize) -> bool {
        let within = self.level_error.max(self.own_error.unwrap_or(0.0));
        let assumed = self.rules.assumed_noise.max(ASSUMED_NOISE_PER_ERROR * within);
        let freedom = self.freedom + ASSUMED_FREEDOM;
        let variance = (self.freedom * self.variance + ASSUMED_FREEDOM * assumed.powi(2)) / freedom;
        let estimate =
            Estimate { log: excess, standard_error: self.error(variance, runs), freedom };
        estimate.probability_above(0.0) < self.rules.significance
    }

    /// Whether a run at `excess` excludes a regression beyond the limit.
    fn rules_out(&self, excess: f64) -> bool {
        let freedom = self.freedom + self.own_error.map_or(0.0, |_| ASSUMED_FREEDOM);
        let estimate =
            Estimate { log: excess, standard_error: self.error(self.variance, 1), freedom };
        freedom > 0.0 && estimate.probability_above(self.rules.allowed) > CONFIDENCE
    }

    /// The standard error of the mean excess of `runs`, given the variance between runs.
    fn error(&self, variance: f64, runs: usize) -> f64 {
        let of_median = if self.level_runs > 2 { std::f64::consts::FRAC_PI_2 } else { 1.0 };
        let independent =
            self.level_runs as f64 * (1.0 - self.correlation) / (1.0 + self.correlation);
        let of_level = variance.max(self.level_error.powi(2)) * (of_median / independent).min(1.0);
        // A short history cannot show that runs are independent.
        let correlation = self.correlation.max(1.0 - self.freedom / (WINDOW - 1) as f64);
        let of_mean = correlation + (1.0 - correlation) / runs as f64;
        let of_runs = variance.max(self.own_error.unwrap_or(0.0).powi(2)) * of_mean;
        (of_runs + of_level).sqrt().max(ERROR_MIN)
    }
}

fn latest<T>(all: &[T], count: usize) -> &[T] {
    &all[all.len().saturating_sub(count)..]
}

fn median_cost(runs: &[Sample<'_>]) -> f64 {
    median(&Vec::from_iter(runs.iter().map(|run| run.cost)))
}
