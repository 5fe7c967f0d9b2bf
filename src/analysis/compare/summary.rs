//! Renders the summary lines that all forms of the regression gate share.

use std::collections::BTreeMap;

use super::gate::{Decision, Judged, cost_rise};
use super::percent;

/// Which metrics the regression gate lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    FailedMetrics,
    EveryMetric,
}

/// Why a metric neither passed nor failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    StolenCpu,
    Noise,
    NotJudged,
}

impl Doubt {
    fn words(self) -> &'static str {
        match self {
            Doubt::StolenCpu => "slow while CPU time was stolen",
            Doubt::Noise => "too noisy",
            Doubt::NotJudged => "not judged",
        }
    }
}

/// How an undecided metric changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    /// The new value divided by the baseline.
    pub(crate) ratio: f64,
    pub(crate) is_rate: bool,
    /// The largest allowed regression, as a fraction.
    pub(crate) limit: f64,
}

impl Change {
    /// Returns the factor by which the metric got worse.
    fn worsening(&self) -> f64 {
        if self.is_rate { self.ratio.recip() } else { self.ratio }
    }

    fn is_beyond_limit(&self) -> bool {
        self.worsening() > 1.0 + cost_rise(self.limit, self.is_rate)
    }
}

/// Renders the first line of the regression gate's output, with the overall decision and how many
/// metrics passed or failed. `baseline` names what the metrics were compared with.
pub(crate) fn headline<'a>(
    metrics: impl Iterator<Item = &'a Judged> + Clone,
    baseline: &str,
) -> String {
    let decisions = metrics.clone().map(|metric| metric.decision);
    let count = |wanted| decisions.clone().filter(|decision| *decision == wanted).count();
    let all = decisions.clone().count();
    let of_all = format!("of {all} metric{}", if all == 1 { "" } else { "s" });
    let (passed, failed) = (count(Decision::Pass), count(Decision::Regression));
    match Decision::overall(decisions.clone()) {
        Decision::Pass => format!("Result: PASS. {passed} {of_all} passed against {baseline}.\n"),
        Decision::Regression => {
            format!("Result: REGRESSION. {failed} {of_all} failed against {baseline}.\n")
        }
        Decision::Inconclusive => format!(
            "Result: INCONCLUSIVE. {passed} {of_all} passed against {baseline}, and none failed.\n"
        ),
        Decision::NotJudged => {
            let reason = metrics.filter_map(|metric| metric.reason.as_ref()).next();
            let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
            format!("Result: NOTHING could be judged against {baseline}{reason}.\n")
        }
    }
}

/// Renders one line about all undecided metrics, if there are any.
pub(crate) fn undecided(
    metrics: impl Iterator<Item = (Doubt, Option<Change>)>,
    detail: Detail,
) -> Option<String> {
    let mut counts: BTreeMap<Doubt, usize> = BTreeMap::new();
    let mut beyond_limit = Vec::new();
    for (doubt, change) in metrics {
        *counts.entry(doubt).or_default() += 1;
        beyond_limit.extend(change.filter(Change::is_beyond_limit));
    }
    let counts: Vec<String> =
        counts.iter().map(|(doubt, count)| format!("{count} {}", doubt.words())).collect();
    counts.first()?;
    let worst =
        beyond_limit.iter().max_by(|one, other| one.worsening().total_cmp(&other.worsening()));
    let worst = worst.map(|worst| {
        let percent = percent::change(worst.ratio, worst.limit);
        format!("; {} beyond the limit, the worst at {percent} %", beyond_limit.len())
    });
    let hint = if detail == Detail::FailedMetrics { " --details lists them." } else { "" };
    Some(format!("Undecided: {}{}.{hint}\n", counts.join(", "), worst.unwrap_or_default()))
}
