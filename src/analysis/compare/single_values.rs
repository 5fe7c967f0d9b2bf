//! The regression gate for values that two results each measured once.
//!
//! One value on each side says nothing about noise, so a fixed and generous limit takes the place
//! of a confidence interval.

use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};
use crate::runtime::measure::histogram::PERCENTILES;

use super::blocks::Endpoint;
use super::comparable::{Kind, Obstacle, differing};
use super::gate::{Decision, Judged, Judgement};
use super::outages::RETRY_BACKOFF_NS;
use super::reason::Reason;
use super::report::CellReport;
use super::row::{Metric, Row};
use super::verdict::Verdict;

/// The factor by which a single value may get worse. It is a judgement, not derived from
/// measurements.
const FACTOR_MAX: f64 = 2.0;

/// Returns an obstacle to the comparison for each setting in which the measurements differ.
pub(crate) fn obstacles(base: &SingleValues, new: &SingleValues) -> Vec<Obstacle> {
    let obstacle = |(key, before, after)| Obstacle {
        kind: Kind::Workload,
        what: format!("{}: {key} is {before} in BASE and {after} in NEW", new.name),
    };
    differing(&base.settings, &new.settings).into_iter().map(obstacle).collect()
}

/// Adds a cell with the judged values of `base` to `judgement`, and updates the overall decision.
pub(crate) fn judge(judgement: &mut Judgement, base: &SingleValues, new: &SingleValues) {
    let usual = judgement.limits.max_regression;
    // The decisions on cells that only the baseline has must stay after those that have a row.
    let row_count = judgement.report.cells.iter().map(|cell| cell.rows.len()).sum();
    let missing = judgement.figures.split_off(row_count);
    let mut rows = Vec::new();
    for before in base.values.iter().filter(|value| value.is_judged && value.value > 0.0) {
        let after = new.values.iter().find(|value| value.name == before.name);
        let after = after.map(|after| after.value);
        let limit = limit(before, usual);
        let decision = decide(before, after, limit);
        let reason = after.is_none().then(|| Reason::note("the new result lacks this value"));
        judgement.figures.push(Judged {
            cell: new.name.clone(),
            figure: before.name.clone(),
            limit,
            decision,
            reason,
        });
        rows.push(row(before, after, decision));
    }
    judgement.figures.extend(missing);
    judgement.report.cells.push(CellReport { name: new.name.clone(), rows, floors: None });
    judgement.decision = Decision::overall(judgement.figures.iter().map(|figure| figure.decision));
}

/// Returns the largest allowed regression from `base` as a fraction, which is at least `usual`.
///
/// One slow sync or one wait for a CPU can multiply a time of a few milliseconds, so a time gets the
/// same absolute allowance as an outage cost that includes the retry backoff.
fn limit(base: &SingleValue, usual: f64) -> f64 {
    usual.max(match base.unit {
        Unit::Nanoseconds => FACTOR_MAX - 1.0 + RETRY_BACKOFF_NS / base.value,
        Unit::RecordsPerSecond => 1.0 - FACTOR_MAX.recip(),
    })
}

fn decide(base: &SingleValue, new: Option<f64>, limit: f64) -> Decision {
    let Some(new) = new else { return Decision::NotJudged };
    let has_regressed = match base.unit {
        Unit::Nanoseconds => new / base.value > 1.0 + limit,
        Unit::RecordsPerSecond => new / base.value < 1.0 - limit,
    };
    if has_regressed { Decision::Regression } else { Decision::Pass }
}

fn row(base: &SingleValue, new: Option<f64>, decision: Decision) -> Row {
    let metric = match base.unit {
        Unit::Nanoseconds => Metric::Latency(Endpoint::Committed, &PERCENTILES[0]),
        Unit::RecordsPerSecond => Metric::Rate,
    };
    Row {
        name: base.name.clone(),
        base: Some(base.value),
        new,
        ratio: new.map(|new| new / base.value),
        verdict: if decision == Decision::Regression { Verdict::Worse } else { Verdict::TooNoisy },
        ..Row::new(metric, (1, usize::from(new.is_some())))
    }
}
