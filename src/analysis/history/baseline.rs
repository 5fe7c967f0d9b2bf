//! The baseline of one metric: the runs that a new run is compared with, their median, their
//! run-to-run noise, and the probability that a run lies a given distance from them by chance.
//!
//! [`level`](super::level) names the data on which the empirically tuned thresholds were tuned.

use crate::analysis::compare::floors::{BaselineFloor, Floor};
use crate::analysis::compare::outages;
use crate::analysis::statistics;
use crate::analysis::statistics::bootstrap::{CONFIDENCE, Estimate};

use super::changes::{RUNS_MIN, median};
use super::model::{MetricKind, Variance};
use super::noise::NORMAL_PER_MEDIAN_DEVIATION;

/// The number of recent runs from which the baseline and its noise are estimated. Thirty runs
/// estimate the standard deviation of normal noise with a standard error of 13 %.
pub(super) const WINDOW: usize = 30;
/// The number of recent runs among which a new run is ranked, to see how often the metric was as
/// extreme before. The value was tuned empirically: with fewer runs, the regression gate forgets
/// that a metric has occasional spikes.
const RANKED_RUNS: usize = 90;
/// Sets when an earlier run counts as being as extreme as a new run. On the scale from the largest
/// allowed regression (0) to the new run's slowdown (1), the earlier run must reach this point.
/// Spikes differ in height, so an exact tie is not required. The value was tuned empirically.
const TIE_FRACTION: f64 = 0.4;
/// The cap on a run's distance from the baseline, in standard deviations, so that a spike does not
/// inflate the noise estimate. Normal noise exceeds it once in 16,000 runs. The cap is never below
/// twice the allowed regression.
const RESIDUAL_DEVIATIONS_MAX: f64 = 4.0;
/// The number of latest runs whose variance replaces the whole window's if it is more than
/// [`NOISE_RISE`] times as high. Both values were tuned empirically.
const LATEST_RUNS: usize = 5;
const NOISE_RISE: f64 = 3.0;
/// The degrees of freedom given to a run's own standard error. A run of five repeats has four.
const ERROR_FREEDOM: f64 = 4.0;
/// In a short history, a median latency or a rate must lie this many of its own standard errors from
/// the baseline. The 95 % confidence interval of five repeats then excludes the baseline.
const OWN_ERRORS_MIN: f64 = 2.78;
/// The fraction of an outage cost's standard error that counts in a short history. The median of a
/// few outages has a very uncertain standard error, which would otherwise hide a tripled cost. The
/// value was tuned empirically.
const OUTAGE_ERROR_FRACTION: f64 = 0.5;
/// The lower limit of a standard error, as the logarithm of a ratio. It follows from the
/// histograms' resolution.
pub(super) const ERROR_MIN: f64 = 0.0005;

/// The thresholds by which one metric is judged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) kind: MetricKind,
    /// The largest rise of the latency, or of a rate's time per record, that passes, as a fraction.
    pub(super) limit: f64,
    /// Whether one step of the retry backoff is allowed in addition to `limit`.
    pub(super) includes_backoff: bool,
    /// The number of metrics among which the job's significance level is divided.
    pub(super) metrics: usize,
}

impl Rules {
    /// Returns the largest regression from the cost `level` that passes, as the logarithm of a
    /// ratio.
    pub(super) fn allowed(&self, level: f64) -> f64 {
        if self.includes_backoff {
            outages::limit_with_backoff(self.limit, level.exp()).ln_1p()
        } else {
            self.limit.ln_1p()
        }
    }
}

/// One run's value of a metric.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'a> {
    /// The logarithm of the value, negated for a rate, so that a higher cost is always worse.
    pub(super) cost: f64,
    /// The standard error of `cost`, estimated from the run's repeats.
    pub(super) error: Option<f64>,
    /// The CPU steal during the run, in percent.
    pub(super) steal_percent: Option<f64>,
    pub(super) floor: Option<Floor>,
    pub(super) commit: &'a str,
}

/// A run's sample, and whether the run was significantly slower than its baseline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recorded<'a> {
    pub(super) sample: Sample<'a>,
    pub(super) has_failed: bool,
}

#[derive(Clone, Default)]
pub(super) struct Baseline<'a> {
    /// The latest runs of the current baseline that did not fail.
    pub(super) runs: Vec<Sample<'a>>,
    /// The median of the `cost` (the logarithm of the value, negated for a rate) of `runs`.
    pub(super) level: f64,
    /// The residuals of the runs of earlier baselines, each from its own baseline's median. They
    /// are used only to estimate the noise.
    earlier_residuals: Vec<f64>,
    /// The `Sample::cost` of the latest runs, including failed ones, among which a new run is
    /// ranked. Values from earlier baselines are shifted to the current one.
    ranked: Vec<f64>,
    /// The variance that the runs show, without the prior.
    observed: Variance,
}

impl<'a> Baseline<'a> {
    pub(super) fn extend(&mut self, runs: &[Recorded<'a>], rules: &Rules) {
        self.ranked.extend(runs.iter().map(|run| run.sample.cost));
        self.runs.extend(runs.iter().filter(|run| !run.has_failed).map(|run| run.sample));
        keep_latest(&mut self.ranked, RANKED_RUNS);
        keep_latest(&mut self.runs, WINDOW);
        keep_latest(&mut self.earlier_residuals, WINDOW - self.runs.len());
        self.level = median(&self.runs.iter().map(|run| run.cost).collect::<Vec<_>>());

        let residuals = self.residuals().chain(self.earlier_residuals.iter().copied());
        let distances: Vec<_> = residuals.map(f64::abs).collect();
        let deviation = NORMAL_PER_MEDIAN_DEVIATION * median(&distances);
        let cap = (RESIDUAL_DEVIATIONS_MAX * deviation).max(2.0 * rules.allowed(self.level));
        let squares: f64 = distances.iter().map(|distance| distance.min(cap).powi(2)).sum();
        let freedom = distances.len() as f64 - 1.0;
        let of_window = squares / freedom.max(1.0);
        let latest = self.residuals().rev().take(LATEST_RUNS);
        let squares: f64 = latest.map(|residual| residual.abs().min(cap).powi(2)).sum();
        let of_latest = squares / LATEST_RUNS as f64;
        let value = if of_latest > NOISE_RISE * of_window { of_latest } else { of_window };
        self.observed = Variance { value, freedom };
    }

    /// Starts a new baseline from `runs`, which must not be empty, and keeps the residuals of the
    /// old one for the noise estimate.
    pub(super) fn restart(&mut self, runs: &[Recorded<'a>], rules: &Rules) {
        let level = median(&runs.iter().map(|run| run.sample.cost).collect::<Vec<_>>());
        self.ranked.iter_mut().for_each(|cost| *cost += level - self.level);
        // The old baseline's median used up one degree of freedom, so its smallest residual is
        // dropped.
        let mut residuals: Vec<_> = self.residuals().collect();
        let distance = |at: &usize| residuals[*at].abs();
        if let Some(at) = (0..residuals.len()).min_by(|a, b| distance(a).total_cmp(&distance(b))) {
            residuals.remove(at);
        }
        self.earlier_residuals.append(&mut residuals);
        self.runs.clear();
        let accepted = runs.iter().map(|run| Recorded { has_failed: false, ..*run });
        self.extend(&accepted.into_iter().collect::<Vec<_>>(), rules);
    }

    /// Forgets the runs of the current baseline, so that they do not enter the noise estimate of
    /// the next.
    pub(super) fn discard_level(&mut self) {
        self.ranked.truncate(self.ranked.len().saturating_sub(self.runs.len()));
        self.runs.clear();
    }

    /// Returns the median CPU steal, in percent, of the baseline's runs that recorded it.
    pub(super) fn steal_percent(&self) -> Option<f64> {
        statistics::median::median(self.runs.iter().filter_map(|run| run.steal_percent))
    }

    /// Returns the median floor of the baseline's runs that recorded one.
    pub(super) fn floor(&self) -> Option<BaselineFloor> {
        BaselineFloor::of(self.runs.iter().filter_map(|run| run.floor))
    }

    fn residuals(&self) -> impl DoubleEndedIterator<Item = f64> {
        self.runs.iter().map(|run| run.cost - self.level)
    }

    /// Returns the standard deviation of the metric's logarithm between runs, or `None` with only
    /// one run.
    pub(super) fn noise(&self) -> Option<f64> {
        (self.observed.freedom > 0.0).then(|| self.observed.value.sqrt())
    }

    /// Returns whether the observed noise has at least as many degrees of freedom as the prior.
    pub(super) fn knows_noise(&self) -> bool {
        self.observed.freedom >= self.observed.prior_freedom()
    }

    /// Returns whether the history has too few runs to show how often the metric has spikes.
    pub(super) fn is_short(&self) -> bool {
        self.ranked.len() < RUNS_MIN
    }

    /// Returns the upper end of the 95 % confidence interval of the baseline's median, from order
    /// statistics, or `None` if there are too few runs.
    pub(super) fn upper_bound(&self) -> Option<f64> {
        let mut costs: Vec<_> = self.runs.iter().map(|run| run.cost).collect();
        costs.sort_unstable_by(f64::total_cmp);
        let count = costs.len() as f64;
        costs.get((count / 2.0 + count.sqrt()).round() as usize).copied()
    }

    /// Returns the one-sided probability that an unchanged run lies at least as far from the
    /// baseline as `sample`.
    ///
    /// The probability is computed by Student's t and by rank, and the higher is returned. It never
    /// rises with the distance.
    pub(super) fn chance(&self, sample: &Sample<'_>, rules: &Rules) -> f64 {
        let excess = sample.cost - self.level;
        let (typical, own) = self.errors(sample);
        // One disturbed repeat inflates the standard error of a median, but hardly moves the
        // median. A few runs have no typical error that is safe from that.
        let all = self.runs.iter().chain([sample]).filter_map(|run| run.error);
        let smallest = all.reduce(f64::min).unwrap_or(0.0);
        let [typical, own] = match (self.is_short(), rules.kind) {
            (true, MetricKind::Median) if excess.abs() < OWN_ERRORS_MIN * own => return 0.5,
            (true, MetricKind::Median) | (_, MetricKind::Volatile) => [smallest; 2],
            (true, MetricKind::Outage) => [OUTAGE_ERROR_FRACTION * smallest; 2],
            (true, MetricKind::FewEvents) | (false, _) => [typical, own],
        };
        let Variance { value, freedom } = self.observed.with_prior(rules.kind, typical);
        let standard_error = self.standard_error(value, (typical, own));
        let estimate = Estimate { log: excess.abs(), standard_error, freedom };
        estimate.probability_above(0.0).max(self.fraction_reaching(excess, rules))
    }

    /// Returns the values in `ranked`, with the longest streak of runs beyond the regression limit
    /// reduced to its first run. That streak may have been a regression that was fixed, rather than
    /// noise.
    fn ordinary_costs(&self, rules: &Rules) -> Vec<f64> {
        let is_slow = |cost: &f64| cost - self.level > rules.allowed(self.level);
        let mut series: Vec<_> = self.ranked.chunk_by(|a, b| is_slow(a) && is_slow(b)).collect();
        if let Some(longest) = series.iter_mut().max_by_key(|series| series.len()) {
            *longest = &longest[..1];
        }
        series.concat()
    }

    /// Returns the fraction of the recent runs in `ranked` that lay about as far from the baseline
    /// as `excess` or further, on the same side, with a continuity correction.
    ///
    /// In a short history, a single such run is disregarded. A volatile metric fails only in two
    /// runs in a row, so only such pairs count for it.
    fn fraction_reaching(&self, excess: f64, rules: &Rules) -> f64 {
        let allowed = rules.allowed(self.level);
        let reach = allowed + TIE_FRACTION * (excess.abs() - allowed);
        let reaches = |cost: &f64| (cost - self.level) * excess.signum() >= reach;
        let in_a_row = if rules.kind == MetricKind::Volatile { 2 } else { 1 };
        let costs = self.ordinary_costs(rules);
        let count = costs.windows(in_a_row).filter(|runs| runs.iter().all(reaches)).count();
        let correction = if self.is_short() { 1.0 } else { 0.5 };
        (count as f64 - correction).max(0.0) / self.ranked.len() as f64
    }

    /// Returns the effective sample size per run (0 to 1), given the lag-1 autocorrelation of the
    /// runs.
    pub(super) fn independence(&self, rules: &Rules) -> f64 {
        let costs = self.ordinary_costs(rules);
        let count = costs.len() as f64;
        let mean = costs.iter().sum::<f64>() / count;
        let squares: f64 = costs.iter().map(|cost| (cost - mean).powi(2)).sum();
        let products: f64 = costs.windows(2).map(|pair| (pair[0] - mean) * (pair[1] - mean)).sum();
        let correlation = (products / squares).max(0.0);
        (1.0 - correlation) / (1.0 + correlation)
    }

    /// Returns whether `sample` excludes a regression beyond the limit, with 95 % confidence.
    pub(super) fn rules_out_regression(&self, sample: &Sample<'_>, rules: &Rules) -> bool {
        let freedom = self.observed.freedom + sample.error.map_or(0.0, |_| ERROR_FREEDOM);
        let standard_error = self.standard_error(self.observed.value, self.errors(sample));
        let estimate = Estimate { log: sample.cost - self.level, standard_error, freedom };
        freedom > 0.0 && estimate.probability_above(rules.allowed(self.level)) > CONFIDENCE
    }

    /// Returns the standard error of the difference between a run and the baseline, given the
    /// `variance` between runs. A run whose repeats scatter more than that has its own variance.
    fn standard_error(&self, variance: f64, (typical, own): (f64, f64)) -> f64 {
        let runs = self.runs.len();
        let of_median = if runs > 2 { std::f64::consts::FRAC_PI_2 } else { 1.0 };
        let of_level = variance.max(typical.powi(2)) * of_median / runs as f64;
        let of_run = variance.max(own.powi(2));
        (of_run + of_level).sqrt().max(ERROR_MIN)
    }

    /// Returns the standard errors that the repeats give a typical run of the baseline, and `sample`.
    fn errors(&self, sample: &Sample<'_>) -> (f64, f64) {
        let earlier: Vec<f64> = self.runs.iter().map(|run| run.error.unwrap_or(0.0)).collect();
        (median(&earlier), sample.error.unwrap_or(0.0))
    }
}

fn keep_latest<T>(all: &mut Vec<T>, count: usize) {
    all.drain(..all.len().saturating_sub(count));
}
