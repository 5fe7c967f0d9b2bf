//! The project's own performance targets, read from `targets.toml`, and the rule that judges them:
//! an estimate meets a target only if its whole confidence interval does.

use std::sync::LazyLock;

use serde::Deserialize;

use super::bars::Bar;
use super::claims;
use crate::analysis::statistics::mean_interval;

pub(crate) static TARGETS: LazyLock<Targets> =
    LazyLock::new(|| toml::from_str(include_str!("targets.toml")).expect("valid targets.toml"));

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Targets {
    pub(crate) scale: ScaleTargets,
    pub(crate) remote_wal: RemoteWalTargets,
    pub(crate) group: GroupTargets,
    pub(crate) kafka: Vec<KafkaTarget>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScaleTargets {
    pub(crate) p50: Target,
    pub(crate) idle_cpu: Target,
    pub(crate) idle_memory: Target,
    pub(crate) start: Target,
    pub(crate) elections: Target,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RemoteWalTargets {
    pub(crate) stages: Target,
    pub(crate) floor: Target,
    pub(crate) acks_1: Target,
    pub(crate) cross_zone: Target,
    pub(crate) cost: Target,
    pub(crate) lost: Target,
    pub(crate) outage: Target,
    pub(crate) bucket_down: Target,
    pub(crate) sustained: Target,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GroupTargets {
    pub(crate) untouched: Target,
    pub(crate) untouched_vs_eager: Target,
    pub(crate) transferred: Target,
    pub(crate) rolling_moves: Target,
    pub(crate) rolling_pause: Target,
    pub(crate) rolling_vs_eager: Target,
    pub(crate) coordinator: Target,
    pub(crate) lost: Target,
    pub(crate) fenced: Target,
    pub(crate) unfenced: Target,
}

#[derive(Deserialize)]
pub(crate) struct KafkaTarget {
    pub(crate) workload: String,
    #[serde(default)]
    pub(crate) cell: String,
    pub(crate) figures: Vec<String>,
    #[serde(flatten)]
    pub(crate) target: Target,
}

#[derive(Deserialize)]
pub(crate) struct Target {
    claim: String,
    limit: Limit,
    #[serde(default)]
    pub(crate) applies_from: f64,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Limit {
    AtMost(f64),
    AtLeast(f64),
    Within(f64),
}

/// A measured value with what is known of its uncertainty.
#[derive(Clone, Copy)]
pub(crate) enum Measured<'a> {
    /// A fact about this run, not an estimate: a count, a sum or the worst case.
    Exact(f64),
    /// An estimate, and the same quantity as measured in each repeat.
    Repeats(f64, &'a [f64]),
    /// An estimate and its interval, if it has one.
    Interval(f64, Option<(f64, f64)>),
    /// The run should have produced a value and did not.
    Missing,
}

impl Target {
    pub(crate) fn limit(&self) -> f64 {
        let (Limit::AtMost(limit) | Limit::AtLeast(limit) | Limit::Within(limit)) = self.limit;
        limit
    }

    /// Judges `measured` against this target for the cell or event named `of`. `shown` is the text
    /// that describes the measurement.
    pub(crate) fn judge(&self, of: &str, measured: Measured<'_>, shown: String) -> Bar {
        let (is_allowed, doubt) = match measured {
            Measured::Missing => (false, None),
            Measured::Exact(value) => (self.allows(value), None),
            Measured::Interval(value, ends) => (self.allows(value), self.doubt(ends, &[])),
            Measured::Repeats(value, repeats) => {
                (self.allows(value), self.doubt(mean_interval(repeats), repeats))
            }
        };
        let claim = self.claim.replace("{limit}", &self.limit().to_string());
        Bar {
            of: of.to_owned(),
            expected: claim.replace("{percent}", &claims::share(self.limit())),
            is_met: is_allowed && doubt.is_none(),
            measured: match doubt {
                Some(doubt) if is_allowed => format!("{shown}; not shown: {doubt}"),
                _ => shown,
            },
        }
    }

    fn allows(&self, value: f64) -> bool {
        match self.limit {
            Limit::AtMost(limit) => value <= limit,
            Limit::AtLeast(limit) => value >= limit,
            Limit::Within(limit) => (value - 1.0).abs() <= limit,
        }
    }

    /// Returns the reason why `interval` does not show that the target is met, or `None` if it
    /// does.
    fn doubt(&self, interval: Option<(f64, f64)>, repeats: &[f64]) -> Option<String> {
        match interval {
            Some((low, high)) if self.allows(low) && self.allows(high) => None,
            Some((low, high)) if claims::is_informative((low, high)) => {
                Some(format!("the interval is {low:.2} to {high:.2}"))
            }
            _ if repeats.len() < 2 => Some("too few repeats".to_owned()),
            _ => Some(format!("too few repeats ({})", claims::listed(repeats))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(limit: Limit, measured: Measured<'_>) -> (bool, String) {
        let target = Target { claim: String::new(), limit, applies_from: 0.0 };
        let bar = target.judge("", measured, "m".to_owned());
        (bar.is_met, bar.measured)
    }

    #[test]
    fn a_claim_does_not_hold_if_its_interval_crosses_the_limit() {
        let of = |repeats: &[f64]| judged(Limit::AtMost(1.5), Measured::Repeats(1.2, repeats));
        let doubted = |why: &str| (false, format!("m; not shown: {why}"));
        assert_eq!(of(&[1.19, 1.2, 1.21]), (true, "m".to_owned()));
        assert_eq!(of(&[1.0, 1.2, 1.44]), doubted("the interval is 0.76 to 1.89"));
        assert_eq!(of(&[1.0, 1.44]), doubted("too few repeats (1.00, 1.44)"));
        assert_eq!(of(&[1.2]), doubted("too few repeats"));
        assert!(!of(&[1.2, 1.2, -1.0]).0, "a value without a logarithm still counts");
        assert!(!judged(Limit::AtLeast(1.0), Measured::Repeats(1.2, &[1.0, 1.2, 1.44])).0);
        assert!(!judged(Limit::Within(0.05), Measured::Interval(1.0, Some((0.9, 1.01)))).0);
    }

    #[test]
    fn a_count_needs_no_interval_and_a_missing_value_fails() {
        assert!(judged(Limit::AtMost(0.0), Measured::Exact(0.0)).0);
        for measured in [Measured::Exact(1.0), Measured::Exact(f64::NAN), Measured::Missing] {
            assert_eq!(judged(Limit::AtMost(0.0), measured), (false, "m".to_owned()));
        }
    }
}
