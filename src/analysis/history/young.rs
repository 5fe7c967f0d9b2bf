//! The regression gate's rules for a *young* history: one that is too short to show its metric's
//! noise.
//!
//! Student's t errs both ways on a few runs. If they happen to agree, it fails the first spike, and
//! if they scatter, its few degrees of freedom excuse a tenfold slowdown. A young history therefore
//! fails every gross slowdown ([`gross_cost`]), and uses the t-test only if its runs agree closely
//! ([`knows_enough`]).
//!
//! The empirically tuned thresholds were tuned on the public histories that [`level`](super::level)
//! names, and on generated noise. `tests/young.rs` checks them on other generated noise.

use std::f64::consts::LN_2;

use super::baseline::{Baseline, Recorded, Rules, Sample, WINDOW};
use super::changes::RUNS_MIN;

/// The slowdown factor that the regression gate is designed to catch in nine of ten cases while the
/// history is too short to show the metric's noise.
const GROSS_FACTOR: f64 = 3.0;
/// The standard normal distribution's 90 % quantile, with which a slowdown by `GROSS_FACTOR` is
/// detected in nine of ten cases.
const POWER_QUANTILE: f64 = 1.28;
/// The prior for the standard deviation between runs, and its weight in degrees of freedom. Both
/// were tuned empirically. The weight is small, so that the second run already outweighs the prior.
const PRIOR_NOISE: f64 = 0.26;
const PRIOR_FREEDOM: f64 = 0.3;
/// The lowest multiple of the baseline's median that can count as a gross slowdown, which fails
/// even in a short history. The value was tuned: a lower threshold fails over 3 % of the unchanged
/// runs, and a higher one passes over 10 % of the tripled ones.
const FACTOR_MIN: f64 = 1.9;
/// The upper limit of the failure threshold that is derived from `GROSS_FACTOR` for a short
/// history, as a multiple of the baseline. Without it, a very steady metric would have a threshold
/// of nearly 3. The value was tuned so that few noise spikes exceed it.
const FACTOR_MAX: f64 = 2.6;
/// A gross slowdown, which fails even in a short history, must exceed this many within-run standard
/// errors. The value was tuned empirically.
const ERRORS_MIN: f64 = 1.5;
/// A gross slowdown (one that fails even in a short history) of a tail percentile must exceed this
/// many of the run's own standard errors. The 95 % interval of five repeats then excludes the
/// baseline, so one stalled repeat does not explain it.
const TAIL_ERRORS_MIN: f64 = 2.78;
/// A gross slowdown, which fails even in a short history, must be at least this multiple of the
/// slowest earlier run that counts as noise (see `slowest_ordinary_cost`). The value was tuned
/// empirically.
const SLOWEST_FACTOR_MIN: f64 = 1.2;
/// To fail without the t-test, a run must exceed the slowest earlier run that counts as noise by
/// some factor. That factor is 1 up to [`FIRST_RUNS`] runs and then doubles every [`DOUBLING_RUNS`]
/// runs, so that the t-test takes over gradually. `SLOWEST_FACTOR_MIN` is its lower limit.
const FIRST_RUNS: usize = 5;
const DOUBLING_RUNS: f64 = 10.0;
/// A short history counts as quiet enough for the t-test if the range of its values, as logarithms,
/// is below this multiple of [`Rules::assumed_noise`] for each run after the second. The value was
/// tuned empirically.
const QUIET_RANGE_PER_RUN: f64 = 0.45;

/// Returns the cost (the logarithm of the value, negated for a rate) above which a slow run with
/// the standard error of `sample` fails, whatever the t-test says. The cost is infinite once the
/// history has [`WINDOW`] runs.
pub(super) fn gross_cost<'a>(
    baseline: &Baseline<'a>,
    pending: &[Recorded<'a>],
    rules: &Rules,
    sample: &Sample<'_>,
) -> f64 {
    if baseline.ranked.len() >= WINDOW {
        return f64::INFINITY;
    }
    // The runs that are not yet in the baseline are included unless one of them failed. Otherwise a
    // first run that was fast by chance would remain the only run in the baseline.
    let mut known = baseline.clone();
    if !pending.iter().any(|run| run.has_failed) {
        known.extend(pending, rules);
    }
    let variance = known.variance_with_prior(PRIOR_NOISE, PRIOR_FREEDOM);
    let variance = variance.max(known.typical_error().powi(2));
    let error = known.standard_error(variance, &Sample { error: None, ..*sample });
    // One unusually long outage inflates its run's standard error, but hardly moves the run's
    // median. So the smaller of this run's error and the earlier runs' typical error is used.
    let shared_error = known.typical_error().min(sample.error.unwrap_or(0.0));
    let excess = (GROSS_FACTOR.ln() - POWER_QUANTILE * error)
        .min(FACTOR_MAX.ln())
        .max(ERRORS_MIN * shared_error);
    let tail_error = sample.error.filter(|_| rules.is_tail).unwrap_or(0.0);
    let margin = LN_2 * known.ranked.len().saturating_sub(FIRST_RUNS) as f64 / DOUBLING_RUNS;
    (undisturbed_level(&known) + excess)
        .max(known.level + FACTOR_MIN.ln().max(TAIL_ERRORS_MIN * tail_error))
        .max(slowest_ordinary_cost(&known, rules) + margin.max(SLOWEST_FACTOR_MIN.ln()))
}

/// Returns whether the history is long enough, or steady enough, for the t-test to fail a run.
///
/// The `pending` runs (recent runs that are not yet in the baseline) count towards the history's
/// length, so a slowdown that lasts is tested sooner than a single spike. In a short history they
/// must also agree with each other, or a first run that was fast by chance would pass for a steady
/// history.
pub(super) fn knows_enough(
    baseline: &Baseline<'_>,
    pending: &[Recorded<'_>],
    rules: &Rules,
) -> bool {
    let runs = baseline.ranked.len() + pending.len();
    let quiet_range = QUIET_RANGE_PER_RUN * rules.assumed_noise * runs.saturating_sub(2) as f64;
    let is_quiet = |(fastest, slowest): (f64, f64)| slowest - fastest < quiet_range;
    runs >= RUNS_MIN
        || (is_quiet(extremes(baseline.ranked.iter().copied()))
            && is_quiet(extremes(pending.iter().map(|run| run.sample.cost))))
}

/// Returns the `Sample::cost` of the baseline's run that ranks a third of the way from the fastest
/// to the slowest. Spikes are mostly slow, and one or two of them already move the median of a few
/// runs.
fn undisturbed_level(baseline: &Baseline<'_>) -> f64 {
    let mut costs: Vec<f64> = baseline.runs.iter().map(|run| run.cost).collect();
    costs.sort_unstable_by(f64::total_cmp);
    costs.get(costs.len().saturating_sub(1) / 3).copied().unwrap_or(baseline.level)
}

/// Returns the highest `Sample::cost` of a run that did not fail, or that two separate streaks of
/// slow runs have reached. A failure that happened once may have been a regression that was fixed.
fn slowest_ordinary_cost(baseline: &Baseline<'_>, rules: &Rules) -> f64 {
    let is_slow = |cost: &f64| cost - baseline.level > rules.allowed;
    let series = baseline.ranked.chunk_by(|one, next| is_slow(one) && is_slow(next));
    let mut peaks: Vec<f64> = series.map(|costs| extremes(costs.iter().copied()).1).collect();
    peaks.sort_unstable_by(f64::total_cmp);
    let repeated = peaks.into_iter().nth_back(1);
    extremes(baseline.runs.iter().map(|run| run.cost).chain(repeated)).1
}

/// Returns the lowest and the highest of `costs`. If there are none, the lowest is infinity and the
/// highest is negative infinity.
fn extremes(costs: impl Iterator<Item = f64>) -> (f64, f64) {
    let widen = |(low, high): (f64, f64), cost: f64| (low.min(cost), high.max(cost));
    costs.fold((f64::INFINITY, f64::NEG_INFINITY), widen)
}
