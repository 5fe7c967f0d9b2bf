//! The noise model by which the regression gate judges a run against a history of any length.
//!
//! The logarithm of a metric varies normally between runs, with an unknown variance. The prior for
//! that variance is the square of a floor for the kind of metric, plus the square of the standard
//! error that a typical run's repeats give. The prior is pooled with the variance of the history's
//! `n` runs, in which it has `PRIOR_FREEDOM / n` degrees of freedom against their `n - 1`. A new
//! run is tested against the baseline by Student's t, one-sided, with the sum of these degrees of
//! freedom. The job's significance level is divided among its metrics (Bonferroni).
//! [`Baseline::chance`](super::baseline::Baseline::chance) applies the model, and chooses the
//! standard errors differently in a short history.
//!
//! The floors and the prior's weight were tuned on real runs of `ci-replication` and on the public
//! histories that [`level`](super::level) names. `tests/model.rs` checks them on generated noise,
//! and the calibration's part `nights` on real runs.

/// The significance level for a whole job, which is the conventional 1 %.
const JOB_SIGNIFICANCE: f64 = 0.01;
/// The fewest metrics among which [`JOB_SIGNIFICANCE`] is divided in a short history. Real noise
/// has heavier tails than the model, and a short history cannot show them, so a job with few
/// metrics must not test each of them more loosely than `ci-replication`, which has about 70.
const METRICS_MIN: usize = 100;
/// The prior's degrees of freedom in a history of one run. The history outweighs the prior from
/// its tenth run on.
const PRIOR_FREEDOM: f64 = 90.0;
/// The lowest standard deviation of the prior in a history of one run. That run may have been fast
/// by chance, and would then fail every later one. This value fails a median from about 1.8 times.
const SINGLE_RUN_DEVIATION: f64 = 0.11;

/// The kinds of metric that differ in how much they vary between runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetricKind {
    /// A rate, or a latency percentile below the p95.
    Median,
    /// The median cost of several outages.
    Outage,
    /// A value that a few events decide: a tail percentile, or the cost of a single outage.
    FewEvents,
    /// A tail percentile of the median repeat, or the rate of a burst. A stall hardly moves it, but
    /// a busy host can, so it takes two runs in a row to show a regression.
    Volatile,
}

impl MetricKind {
    /// Returns the standard deviation of the metric's logarithm between runs that is assumed even
    /// if the repeats of each run agree.
    fn noise_floor(self) -> f64 {
        match self {
            MetricKind::Median => 0.068,
            MetricKind::Outage => 0.12,
            MetricKind::FewEvents => 0.18,
            MetricKind::Volatile => 0.2,
        }
    }
}

/// The variance of a metric's logarithm between runs, and its degrees of freedom.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Variance {
    pub(super) value: f64,
    pub(super) freedom: f64,
}

impl Variance {
    /// Returns the degrees of freedom of the prior that this observed variance is pooled with.
    pub(super) fn prior_freedom(self) -> f64 {
        PRIOR_FREEDOM / (self.freedom + 1.0)
    }

    /// Pools this observed variance with the prior for a metric of `kind`, whose repeats typically
    /// give a run the standard error `error`.
    pub(super) fn with_prior(self, kind: MetricKind, error: f64) -> Variance {
        let lowest = if self.freedom > 0.0 { 0.0 } else { SINGLE_RUN_DEVIATION };
        let prior = (kind.noise_floor().powi(2) + error.powi(2)).max(lowest.powi(2));
        let freedom = self.freedom + self.prior_freedom();
        let value = (self.freedom * self.value + self.prior_freedom() * prior) / freedom;
        Variance { value, freedom }
    }
}

/// Returns the significance level of each metric in a job that has `metrics` metrics.
pub(super) fn significance(metrics: usize, is_history_short: bool) -> f64 {
    let fewest = if is_history_short { METRICS_MIN } else { 1 };
    JOB_SIGNIFICANCE / metrics.max(fewest) as f64
}
