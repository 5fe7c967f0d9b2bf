//! Judges one figure's runs in order against its accepted level.
//!
//! A run is *slow* if it is worse than the level by more than the limit. It fails in two cases:
//!
//! 1. Chance does not explain it and the slow runs before it. Their evidence, the negative logarithm
//!    of [`Baseline::chance`], adds up as in Page's CUSUM test. They stay out of the baseline until
//!    the figure has recovered, so that a regression cannot become its own excuse.
//! 2. The slowdown lasts, whatever the noise. This is also measured from the best level since the
//!    last accepted change, which catches a creep.
//!
//! While the history is short, the rules of [`young`] decide the first case.
//!
//! A slow run that lost more CPU time to the hypervisor than the level's runs did is *disturbed*. It
//! counts only towards the second case and adds nothing to the noise, unless the figure is failing.
//!
//! An accepted run begins a new level only if this figure changed. A level of one run is as uncertain
//! as that run, so it would hide the next regression of every other figure.
//!
//! Thresholds marked as fitted were fitted on the generators of `tests/benchmark.rs`, which checks
//! them, and on public benchmark histories of hyper, congee and Mozilla's Talos.

use crate::analysis::compare::gate::Decision;
use crate::analysis::compare::steal::Rise;

use super::baseline::{Baseline, ERROR_MIN, Recorded, Rules, Sample, WINDOW};
use super::changes::SEGMENT_MIN;
use super::young;

/// A slowdown lasts if this many of the latest [`LASTING_WINDOW`] runs are slow. Both are fitted.
pub(super) const LASTING_RUNS: usize = 20;
const LASTING_WINDOW: usize = 25;
/// Each run takes this much off the evidence. Fitted; an unchanged run gives 1 on average.
const ALLOWANCE: f64 = 1.4;
/// The share of the evidence that outlives a run that is not slow. Fitted.
const KEPT_SHARE: f64 = 0.5;
/// The most evidence that is carried on, as a multiple of that which fails. Fitted: a fixed regression
/// is forgotten after a few runs.
const EVIDENCE_MAX: f64 = 3.0;
/// A better level needs this multiple of the evidence that fails, because a wrong one would fail
/// every later run. Derived: it takes [`SEGMENT_MIN`] clearly better runs.
const IMPROVEMENT_EVIDENCE: f64 = SEGMENT_MIN as f64 - 0.5;
/// Fast runs in a row replace a level of fewer runs, if there are at least so many. Derived: six runs
/// are the fewest that give their median a 95 % confidence interval.
const OUTNUMBERING_MIN: usize = 6;
/// An accepted run is a change if it is less likely than this. A plain choice: the conventional 1 %,
/// which is not shared among the figures because the user has announced a change.
const ACCEPTED_SIGNIFICANCE: f64 = 0.01;

/// A run against the level.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assessment<'a> {
    pub(super) decision: Decision,
    /// The level, on the scale of [`Sample::cost`].
    pub(super) level: f64,
    /// Runs at that level.
    pub(super) runs: usize,
    /// Standard deviation between runs; `None` with one run.
    pub(super) noise: Option<f64>,
    /// The first commit of the slow runs that this one continues or, after a creep, of the level.
    pub(super) since: Option<&'a str>,
    /// Whether it fails only against the best level, which `level` then describes.
    pub(super) has_crept: bool,
    /// The stolen CPU time, if the run is disturbed.
    pub(super) steal: Option<Rise>,
}

/// Where a run lies, relative to the level plus and minus the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Fast,
    Within,
    Slow,
}

/// The level with the lowest [`Baseline::upper_bound`] since a change was accepted.
#[derive(Clone, Copy)]
struct Best<'a> {
    bound: f64,
    level: f64,
    runs: usize,
    commit: &'a str,
}

pub(super) struct Level<'a> {
    rules: Rules,
    baseline: Baseline<'a>,
    best: Option<Best<'a>>,
    /// The cost of every run since the level began.
    costs: Vec<f64>,
    /// The latest runs, which stay out of the baseline while they may be a change.
    pending: Vec<Recorded<'a>>,
    /// The evidence of a regression that they carry over to the next run.
    evidence: f64,
}

impl<'a> Level<'a> {
    pub(super) fn new(rules: Rules) -> Level<'a> {
        Level {
            rules,
            baseline: Baseline::default(),
            best: None,
            costs: Vec::new(),
            pending: Vec::new(),
            evidence: 0.0,
        }
    }

    /// `None` before the first run.
    pub(super) fn assess(&self, sample: &Sample<'_>) -> Option<Assessment<'a>> {
        let Level { baseline, rules, .. } = self;
        baseline.runs.first()?;
        let is_slow = self.side(sample) == Side::Slow;
        let steal =
            Rise::between(baseline.steal_percent(), sample.steal_percent).filter(|_| is_slow);
        let is_significant = || self.is_significant(sample, self.evidence);
        let has_stepped = is_slow
            && ((steal.is_none() || self.is_failing()) && is_significant()
                || self.lasts(sample, baseline.level));
        let crept_from = self.best.filter(|best| !has_stepped && self.lasts(sample, best.bound));
        let decision = if has_stepped || crept_from.is_some() {
            Decision::Regression
        } else if baseline.rules_out_regression(sample, rules) {
            Decision::Pass
        } else {
            Decision::Inconclusive
        };
        let (level, runs, since) = match crept_from {
            Some(best) => (best.level, best.runs, Some(best.commit)),
            None => (baseline.level, baseline.runs.len(), self.slow_since(sample)),
        };
        let (noise, has_crept) = (baseline.noise(), crept_from.is_some());
        Some(Assessment { decision, level, runs, noise, since, has_crept, steal })
    }

    /// Returns whether the latest run failed.
    pub(super) fn is_failing(&self) -> bool {
        self.pending.last().is_some_and(|run| run.has_failed)
    }

    /// Returns whether chance does not explain the slow `sample` and the `carried` evidence.
    fn is_significant(&self, sample: &Sample<'_>, carried: f64) -> bool {
        let may_test =
            self.is_failing() || young::knows_enough(&self.baseline, &self.pending, &self.rules);
        sample.cost > young::gross_cost(&self.baseline, &self.pending, &self.rules, sample)
            || (may_test && carried + self.evidence_of(sample) > self.threshold())
    }

    /// Returns whether `sample` is slower than the limit and the noise seen so far explain, however
    /// short the history is.
    pub(super) fn exceeds_noise(&self, sample: &Sample<'_>) -> bool {
        self.side(sample) == Side::Slow && self.evidence_of(sample) > self.threshold()
    }

    /// The smallest excess that would fail a single run as precise as `sample`.
    pub(super) fn detectable(&self, sample: &Sample<'_>) -> f64 {
        let fails = |excess: &f64| {
            let sample = Sample { cost: self.baseline.level + excess, ..*sample };
            self.is_significant(&sample, 0.0)
        };
        let least = self.rules.allowed.max(ERROR_MIN);
        (0..1_000).map(|step| least * 1.01_f64.powi(step)).find(fails).unwrap_or(f64::INFINITY)
    }

    /// Whether accepting `sample` begins a new level: it fails, or neither noise nor spikes explain it.
    pub(super) fn is_change(&self, sample: &Sample<'_>) -> bool {
        let side = self.side(sample);
        let carried = if side == Side::Slow { self.evidence } else { 0.0 };
        self.assess(sample).is_none_or(|it| it.decision == Decision::Regression)
            || (side != Side::Within && !self.baseline.knows_noise())
            || carried + self.evidence_of(sample) > -ACCEPTED_SIGNIFICANCE.ln()
    }

    pub(super) fn add(&mut self, sample: Sample<'a>, is_accepted: bool) {
        let Some(assessment) = self.assess(&sample) else { return self.accept(sample) };
        if is_accepted && self.is_change(&sample) {
            return self.accept(sample);
        }
        if assessment.steal.is_some() && assessment.decision != Decision::Regression {
            return self.costs.push(sample.cost);
        }
        if self.has_begun_disturbed(&sample) {
            self.baseline.discard_level();
            self.pending = vec![Recorded { sample, has_failed: false }];
            return self.begin_level();
        }
        let side = self.side(&sample);
        if side != Side::Slow && self.evidence > 0.0 {
            let kept = if self.is_established() { KEPT_SHARE } else { 0.0 };
            self.evidence = (kept * self.evidence - ALLOWANCE).max(0.0);
            self.settle();
        } else if self.streak(side).is_empty() {
            self.settle();
        }
        if side == Side::Slow {
            let evidence = self.evidence + self.gain(&sample);
            self.evidence = evidence.clamp(0.0, EVIDENCE_MAX * self.threshold());
        }
        self.costs.push(sample.cost);
        let has_failed = assessment.decision == Decision::Regression && !assessment.has_crept;
        self.pending.push(Recorded { sample, has_failed });
        match side {
            Side::Within => self.settle(),
            Side::Fast if self.has_improved() => {
                self.pending = self.streak(Side::Fast).to_vec();
                self.begin_level();
            }
            Side::Fast | Side::Slow => {}
        }
    }

    /// A level of very few runs may have been luck, so one return to it makes the slow runs noise.
    fn is_established(&self) -> bool {
        self.baseline.runs.len() >= SEGMENT_MIN
    }

    /// Whether `sample` shows that the few runs of the level were slow for stolen CPU time.
    fn has_begun_disturbed(&self, sample: &Sample<'_>) -> bool {
        !self.is_established()
            && self.side(sample) == Side::Fast
            && Rise::between(sample.steal_percent, self.baseline.steal_percent()).is_some()
    }

    fn side(&self, sample: &Sample<'_>) -> Side {
        match sample.cost - self.baseline.level {
            excess if excess > self.rules.allowed => Side::Slow,
            excess if excess < -self.rules.allowed => Side::Fast,
            _ => Side::Within,
        }
    }

    /// The latest pending runs that are all on `side`.
    fn streak(&self, side: Side) -> &[Recorded<'a>] {
        self.pending.rsplit(|run| self.side(&run.sample) != side).next().unwrap_or_default()
    }

    /// The evidence that fails a run.
    fn threshold(&self) -> f64 {
        -self.rules.significance.ln()
    }

    fn evidence_of(&self, sample: &Sample<'_>) -> f64 {
        -self.baseline.chance(sample, &self.rules).ln()
    }

    /// The evidence that `sample` carries over. It is capped, because one spike says little about the
    /// next run, and discounted against a short level, whose error all later runs share.
    fn gain(&self, sample: &Sample<'_>) -> f64 {
        let weight = self.baseline.runs.len() as f64 / WINDOW as f64;
        let capped = self.evidence_of(sample).min(self.threshold());
        weight * self.baseline.independence(&self.rules) * (capped - ALLOWANCE)
    }

    /// Whether `sample` and nearly all the latest runs are beyond the limit from `level`.
    fn lasts(&self, sample: &Sample<'_>, level: f64) -> bool {
        let is_slow = |cost: f64| cost - level > self.rules.allowed;
        let before = self.costs.iter().rev().take(LASTING_WINDOW - 1);
        is_slow(sample.cost) && 1 + before.filter(|cost| is_slow(**cost)).count() >= LASTING_RUNS
    }

    fn has_improved(&self) -> bool {
        let fast = self.streak(Side::Fast);
        let gains = fast.iter().map(|run| self.evidence_of(&run.sample) - ALLOWANCE);
        let evidence: f64 = gains.map(|gain| gain.min(self.threshold())).sum();
        // Noisy first runs would otherwise keep every better one out, and the gate as blind as they are.
        let outnumbering = (self.baseline.runs.len() + 1).clamp(OUTNUMBERING_MIN, LASTING_RUNS);
        fast.len() >= outnumbering || evidence > IMPROVEMENT_EVIDENCE * self.threshold()
    }

    /// The commit of the first pending run that is nearer to `sample` than to the level.
    fn slow_since(&self, sample: &Sample<'_>) -> Option<&'a str> {
        let middle = f64::midpoint(self.baseline.level, sample.cost);
        self.pending.iter().find(|run| run.sample.cost > middle).map(|run| run.sample.commit)
    }

    /// Moves the pending runs into the baseline, unless evidence of a regression remains.
    fn settle(&mut self) {
        if self.evidence > 0.0 || self.pending.is_empty() {
            return;
        }
        let mut runs = std::mem::take(&mut self.pending);
        // That many failures were a regression, which says nothing about the noise.
        let failures = runs.iter().filter(|run| run.has_failed).count();
        if self.is_established() && failures >= LASTING_RUNS {
            runs.retain(|run| self.side(&run.sample) != Side::Slow);
        }
        self.baseline.extend(&runs, &self.rules);
        if let Some(bound) = self.baseline.upper_bound()
            && self.best.is_none_or(|best| bound < best.bound)
        {
            let Baseline { level, ref runs, .. } = self.baseline;
            self.best = Some(Best { bound, level, runs: runs.len(), commit: runs[0].commit });
        }
    }

    /// Begins a level with `sample` and the pending runs near it.
    pub(super) fn accept(&mut self, sample: Sample<'a>) {
        let reach = self.rules.allowed / 2.0;
        self.pending.retain(|run| (run.sample.cost - sample.cost).abs() <= reach);
        self.pending.push(Recorded { sample, has_failed: false });
        self.best = None;
        self.begin_level();
    }

    fn begin_level(&mut self) {
        self.baseline.restart(&std::mem::take(&mut self.pending), &self.rules);
        self.costs.clear();
        self.evidence = 0.0;
    }
}
