//! Judges the runs of one metric, in order, against its accepted baseline.
//!
//! A run is *slow* if it is worse than the baseline by more than the limit. It fails in two cases:
//!
//! 1. Chance does not explain it and the slow runs before it. Their *evidence*, the negative
//!    logarithm of [`Baseline::chance`], adds up as in Page's CUSUM test. They stay out of the
//!    baseline until the metric has recovered, so that a regression cannot inflate the noise that
//!    would excuse it.
//! 2. The slowdown lasts, whatever the noise. This is also measured from the best baseline since
//!    the last accepted change, which catches a gradual slowdown (a *creep*).
//!
//! A slow run that had more CPU steal than the baseline's runs is *disturbed*. It counts only
//! towards the second case and does not enter the noise estimate, unless the metric is already
//! failing.
//!
//! An accepted run starts a new baseline only if this metric changed. A baseline of one run is as
//! uncertain as that run, so restarting all metrics would hide the next regression of the others.
//!
//! The empirically tuned thresholds were tuned on the generators of `tests/benchmark.rs`, which
//! checks them, and on public benchmark histories of hyper, congee and Mozilla's Talos.

use std::borrow::Cow;

use crate::analysis::compare::floors::BaselineFloor;
use crate::analysis::compare::gate::Decision;
use crate::analysis::compare::steal::Rise;

use super::baseline::{Baseline, ERROR_MIN, Recorded, Rules, Sample, WINDOW};
use super::changes::SEGMENT_MIN;
use super::model::{self, MetricKind};

/// A slowdown counts as lasting, and fails whatever the noise, if this many of the latest
/// [`LASTING_WINDOW`] runs are worse than the baseline by more than the limit. Both values were
/// tuned empirically.
pub(super) const LASTING_RUNS: usize = 20;
const LASTING_WINDOW: usize = 25;
/// The CUSUM allowance, which each run subtracts from the accumulated evidence of a regression. A
/// run's evidence is the negative logarithm of its p-value, which is 1 on average for an unchanged
/// run. The value was tuned empirically.
const CUSUM_ALLOWANCE: f64 = 1.4;
/// The fraction of the accumulated evidence of a regression (the CUSUM statistic) that is kept
/// after a run that is not beyond the regression limit. A baseline of very few runs keeps none. The
/// value was tuned empirically.
const EVIDENCE_KEPT_FRACTION: f64 = 0.5;
/// The cap on the accumulated evidence of a regression (the CUSUM statistic), as a multiple of the
/// threshold at which a run fails. It was tuned so that a fixed regression is forgotten after a few
/// runs.
const EVIDENCE_MAX: f64 = 3.0;
/// The evidence needed to adopt a better baseline, as a multiple of the threshold at which a run
/// fails. A wrongly adopted baseline would fail every later run, so this takes [`SEGMENT_MIN`]
/// clearly better runs.
const IMPROVEMENT_EVIDENCE: f64 = SEGMENT_MIN as f64 - 0.5;
/// The minimum number of consecutive fast runs that replace a baseline of fewer runs. Six runs are
/// the fewest that give their median a 95 % confidence interval.
const OUTNUMBERING_MIN: usize = 6;
/// The p-value below which a run that the user accepted counts as a change of this metric, and
/// starts a new baseline. It is the conventional 1 %, and is not divided among the metrics because
/// the user has announced a change.
const ACCEPTED_SIGNIFICANCE: f64 = 0.01;

/// The judgement of one run against the baseline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assessment<'a> {
    pub(super) decision: Decision,
    /// The baseline's median, on the scale of [`Sample::cost`].
    pub(super) level: f64,
    /// The number of runs in the baseline.
    pub(super) runs: usize,
    /// The standard deviation of the metric's logarithm between runs; `None` with only one run.
    pub(super) noise: Option<f64>,
    /// The first commit of the streak of slow runs that this run continues. After a gradual
    /// slowdown (`has_crept`), it is the first commit of the best earlier baseline.
    pub(super) since: Option<&'a str>,
    /// Whether the run fails only against the best earlier baseline, which `level` and `runs` then
    /// describe.
    pub(super) has_crept: bool,
    /// Whether the run is significantly slower than the baseline, even if it does not fail yet.
    has_stepped: bool,
    /// The rise in CPU steal over the baseline's, if the run is slow and the rise can explain it.
    pub(super) steal: Option<Rise>,
}

/// Whether a run is better than the baseline by more than the limit, within the limit, or worse by
/// more than the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Fast,
    Within,
    Slow,
}

/// The baseline with the lowest [`Baseline::upper_bound`] since a change was last accepted.
#[derive(Clone, Copy)]
struct Best<'a> {
    bound: f64,
    level: f64,
    runs: usize,
    floor: Option<BaselineFloor>,
    commit: &'a str,
}

pub(super) struct MetricGate<'a> {
    rules: Rules,
    baseline: Baseline<'a>,
    best: Option<Best<'a>>,
    /// The `Sample::cost` (the logarithm of the value) of every run since the current baseline
    /// began.
    costs: Vec<f64>,
    /// The latest runs, which stay out of the baseline while they may be a change.
    pending: Vec<Recorded<'a>>,
    /// The evidence of a regression (the CUSUM statistic) that the runs in `pending` have
    /// accumulated.
    evidence: f64,
}

impl<'a> MetricGate<'a> {
    pub(super) fn new(rules: Rules) -> MetricGate<'a> {
        MetricGate {
            rules,
            baseline: Baseline::default(),
            best: None,
            costs: Vec::new(),
            pending: Vec::new(),
            evidence: 0.0,
        }
    }

    /// Judges `sample` against the baseline without recording it. Returns `None` if there is no
    /// baseline yet.
    pub(super) fn assess(&self, sample: &Sample<'_>) -> Option<Assessment<'a>> {
        let MetricGate { baseline, rules, .. } = self;
        baseline.runs.first()?;
        let is_slow = self.side(sample) == Side::Slow;
        let steal =
            Rise::between(baseline.steal_percent(), sample.steal_percent).filter(|_| is_slow);
        let is_significant = || self.is_significant(&self.reference(), sample, self.evidence);
        let has_stepped = is_slow
            && ((steal.is_none() || self.is_failing()) && is_significant()
                || self.lasts(sample, baseline.level));
        let crept_from = self.best.filter(|best| !has_stepped && self.lasts(sample, best.bound));
        let has_crept = crept_from.is_some();
        // A few stalls multiply a value that a few events decide, and a short history cannot show
        // how often that happens. Such a value fails only from its second slow run on.
        let needs_two_runs = match rules.kind {
            MetricKind::FewEvents => baseline.is_short(),
            MetricKind::Volatile => true,
            MetricKind::Median | MetricKind::Outage => false,
        };
        let decision = if has_stepped && (!needs_two_runs || self.is_failing()) || has_crept {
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
        let noise = baseline.noise();
        Some(Assessment { decision, level, runs, noise, since, has_crept, has_stepped, steal })
    }

    /// Returns the floor of the baseline that `assessment` describes.
    pub(super) fn floor(&self, assessment: &Assessment<'_>) -> Option<BaselineFloor> {
        match assessment.has_crept {
            true => self.best?.floor,
            false => self.baseline.floor(),
        }
    }

    /// Returns whether the latest run was significantly slower than the baseline.
    fn is_failing(&self) -> bool {
        self.pending.last().is_some_and(|run| run.has_failed)
    }

    /// Returns the runs that a new run is tested against. In a short history they include the
    /// pending runs, unless one of those failed. Otherwise a first run that was fast or slow by
    /// chance would stay the whole history.
    fn reference(&self) -> Cow<'_, Baseline<'a>> {
        if self.baseline.is_short() && self.pending.iter().all(|run| !run.has_failed) {
            let mut all = self.baseline.clone();
            all.extend(&self.pending, &self.rules);
            if all.is_short() {
                return Cow::Owned(all);
            }
        }
        Cow::Borrowed(&self.baseline)
    }

    /// Returns whether the slow `sample`, together with the evidence `carried` over from earlier
    /// runs, is more than chance explains.
    fn is_significant(&self, reference: &Baseline<'_>, sample: &Sample<'_>, carried: f64) -> bool {
        let own = -reference.chance(sample, &self.rules).ln();
        let evidence = match self.rules.kind {
            // Each of the two runs that fail such a metric must supply half of the evidence, so
            // that one spike cannot make up for an ordinary run.
            MetricKind::Volatile => 2.0 * own,
            MetricKind::Median | MetricKind::Outage | MetricKind::FewEvents => carried + own,
        };
        sample.cost > reference.level && evidence > self.threshold()
    }

    /// Returns the smallest slowdown, as the logarithm of a ratio, that would fail a single run
    /// with the same standard error as `sample`.
    pub(super) fn detectable(&self, sample: &Sample<'_>) -> f64 {
        let reference = self.reference();
        let fails = |excess: &f64| {
            let sample = Sample { cost: self.baseline.level + excess, ..*sample };
            self.is_significant(&reference, &sample, 0.0)
        };
        let least = self.allowed().max(ERROR_MIN);
        (0..1_000).map(|step| least * 1.01_f64.powi(step)).find(fails).unwrap_or(f64::INFINITY)
    }

    /// Returns whether accepting `sample` starts a new baseline, because it fails or because
    /// neither noise nor spikes explain it.
    pub(super) fn is_change(&self, sample: &Sample<'_>) -> bool {
        let side = self.side(sample);
        let carried = if side == Side::Slow { self.evidence } else { 0.0 };
        self.assess(sample).is_none_or(|assessment| assessment.decision == Decision::Regression)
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
            let kept = if self.is_established() { EVIDENCE_KEPT_FRACTION } else { 0.0 };
            self.evidence = (kept * self.evidence - CUSUM_ALLOWANCE).max(0.0);
            self.settle();
        } else if self.streak(side).is_empty() {
            self.settle();
        }
        if side == Side::Slow {
            let evidence = self.evidence + self.gain(&sample);
            self.evidence = evidence.clamp(0.0, EVIDENCE_MAX * self.threshold());
        }
        self.costs.push(sample.cost);
        self.pending.push(Recorded { sample, has_failed: assessment.has_stepped });
        match side {
            Side::Within => self.settle(),
            Side::Fast if self.has_improved() => {
                self.pending = self.streak(Side::Fast).to_vec();
                self.begin_level();
            }
            Side::Fast | Side::Slow => {}
        }
    }

    /// Returns whether the baseline has enough runs to be trusted. A baseline of very few runs may
    /// have been luck, so a single run that is not slow then discards the accumulated evidence of a
    /// regression.
    fn is_established(&self) -> bool {
        self.baseline.runs.len() >= SEGMENT_MIN
    }

    /// Returns whether `sample` shows that the baseline's few runs were slowed by CPU steal: it is
    /// faster and had less steal.
    fn has_begun_disturbed(&self, sample: &Sample<'_>) -> bool {
        !self.is_established()
            && self.side(sample) == Side::Fast
            && Rise::between(sample.steal_percent, self.baseline.steal_percent()).is_some()
    }

    fn allowed(&self) -> f64 {
        self.rules.allowed(self.baseline.level)
    }

    fn side(&self, sample: &Sample<'_>) -> Side {
        match sample.cost - self.baseline.level {
            excess if excess > self.allowed() => Side::Slow,
            excess if excess < -self.allowed() => Side::Fast,
            _ => Side::Within,
        }
    }

    /// Returns the latest consecutive runs that are not yet in the baseline and all lie on `side`
    /// of it (faster, level or slower).
    fn streak(&self, side: Side) -> &[Recorded<'a>] {
        self.pending.rsplit(|run| self.side(&run.sample) != side).next().unwrap_or_default()
    }

    /// Returns the amount of evidence (the negative logarithm of a p-value) above which a run
    /// fails.
    fn threshold(&self) -> f64 {
        -model::significance(self.rules.metrics, self.baseline.is_short()).ln()
    }

    fn evidence_of(&self, sample: &Sample<'_>) -> f64 {
        -self.baseline.chance(sample, &self.rules).ln()
    }

    /// Returns the evidence of a regression that `sample` adds to the CUSUM statistic for later
    /// runs. It is capped, because one spike says little about the next run, and reduced if the
    /// baseline has few runs, because all later runs share the baseline's error.
    fn gain(&self, sample: &Sample<'_>) -> f64 {
        let weight = self.baseline.runs.len() as f64 / WINDOW as f64;
        let capped = self.evidence_of(sample).min(self.threshold());
        weight * self.baseline.independence(&self.rules) * (capped - CUSUM_ALLOWANCE)
    }

    /// Returns whether `sample` and nearly all the latest runs are slower than the cost `level` by
    /// more than the limit.
    fn lasts(&self, sample: &Sample<'_>, level: f64) -> bool {
        let is_slow = |cost: f64| cost - level > self.rules.allowed(level);
        let before = self.costs.iter().rev().take(LASTING_WINDOW - 1);
        is_slow(sample.cost) && 1 + before.filter(|cost| is_slow(**cost)).count() >= LASTING_RUNS
    }

    fn has_improved(&self) -> bool {
        let fast = self.streak(Side::Fast);
        let gains = fast.iter().map(|run| self.evidence_of(&run.sample) - CUSUM_ALLOWANCE);
        let evidence: f64 = gains.map(|gain| gain.min(self.threshold())).sum();
        // Enough consecutive fast runs replace the baseline even without statistical evidence.
        // Otherwise noisy first runs would keep every better run out of the baseline, and the
        // regression gate would stay insensitive.
        let outnumbering = (self.baseline.runs.len() + 1).clamp(OUTNUMBERING_MIN, LASTING_RUNS);
        fast.len() >= outnumbering || evidence > IMPROVEMENT_EVIDENCE * self.threshold()
    }

    /// Returns the commit of the first pending run (one not yet in the baseline) that is worse than
    /// the midpoint between the baseline and `sample`.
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
        // If `LASTING_RUNS` or more of the pending runs failed, they were a real regression, so the
        // slow ones must not enter the noise estimate.
        let failures = runs.iter().filter(|run| run.has_failed).count();
        if self.is_established() && failures >= LASTING_RUNS {
            runs.retain(|run| self.side(&run.sample) != Side::Slow);
        }
        self.baseline.extend(&runs, &self.rules);
        if let Some(bound) = self.baseline.upper_bound()
            && self.best.is_none_or(|best| bound < best.bound)
        {
            let Baseline { level, ref runs, .. } = self.baseline;
            let (floor, commit) = (self.baseline.floor(), runs[0].commit);
            self.best = Some(Best { bound, level, runs: runs.len(), floor, commit });
        }
    }

    /// Starts a new baseline from `sample` and the pending runs that are within half the limit of
    /// it.
    fn accept(&mut self, sample: Sample<'a>) {
        let reach = self.allowed() / 2.0;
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
