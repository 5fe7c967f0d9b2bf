//! The regression gate, which judges a comparison report against limits.
//!
//! A metric fails if it is significantly worse and its estimate exceeds the limit. It passes if its
//! confidence interval excludes such a regression, and is inconclusive otherwise. The overall
//! decision is also inconclusive if a metric of the baseline was not judged.

use serde::{Deserialize, Serialize};

use crate::analysis::results::schema::{CellWarning, RunResult, Status};

use super::comparable::Kind;
use super::floors::{Compared, FloorChange};
use super::reason::Reason;
use super::report::Report;
use super::row::{Metric, Row};
use super::verdict::Verdict;
use super::{outages, percent};

/// The relative error of the rate that one saturation search finds. The value is an assumption, not
/// a measurement.
const SEARCH_ERROR: f64 = 0.15;

/// The largest allowed regressions, as fractions of the baseline: 0.1 is 10 %.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Limits {
    /// The limit for a median, a p90 or a rate.
    pub max_regression: f64,
    /// The limit for p95 and higher percentiles.
    pub max_tail_regression: f64,
}

impl Limits {
    pub(crate) fn of(&self, metric: Metric) -> f64 {
        if metric.is_tail() { self.max_tail_regression } else { self.max_regression }
    }

    /// Lowers `same_within`, the largest change that counts as no change, to the smaller limit. A
    /// regression beyond a limit could otherwise never fail.
    pub(crate) fn cap(&self, same_within: f64) -> f64 {
        same_within.min(self.max_regression).min(self.max_tail_regression)
    }
}

/// Converts a regression, as a fraction of the baseline, to the fraction by which the *cost* rises.
/// The cost of a rate is the time per record, so a rate that falls by 50 % costs 100 % more.
pub(crate) fn cost_rise(regression: f64, is_rate: bool) -> f64 {
    // No rate falls by more than 100 %, so such a limit becomes a finite cost that none reaches.
    if is_rate { regression / (1.0 - regression).max(f64::EPSILON) } else { regression }
}

/// Converts a rise of the cost back to a fraction of the baseline; see [`cost_rise`].
pub(crate) fn regression(cost_rise: f64, is_rate: bool) -> f64 {
    if is_rate { 1.0 - (1.0 + cost_rise).recip() } else { cost_rise }
}

/// The regression gate's decision on one metric, or on all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// No regression beyond the limit.
    Pass,
    /// A regression beyond the limit.
    Regression,
    /// A regression is neither shown nor ruled out: the data are too noisy, or stolen CPU time
    /// may explain the slowdown.
    Inconclusive,
    /// The metric could not be judged, because it is missing or has too few samples.
    NotJudged,
}

impl Decision {
    pub(crate) fn overall(figures: impl Iterator<Item = Decision> + Clone) -> Decision {
        let some = |decision| figures.clone().any(|figure| figure == decision);
        if some(Decision::Regression) {
            Decision::Regression
        } else if !some(Decision::Pass) && !some(Decision::Inconclusive) {
            Decision::NotJudged
        } else if some(Decision::Inconclusive) || some(Decision::NotJudged) {
            Decision::Inconclusive
        } else {
            Decision::Pass
        }
    }
}

/// The regression gate's decision on one metric, with the limit that was applied.
#[derive(Clone, Debug, Serialize)]
pub struct Judged {
    /// The cell's name.
    pub cell: String,
    /// The metric's name.
    pub figure: String,
    /// The largest allowed regression, as a fraction.
    pub limit: f64,
    /// The decision on this metric.
    pub decision: Decision,
    /// The reason for an undecided metric, or a caveat about a regression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

impl Judged {
    /// Returns the "not judged" entry for a cell that only the baseline has.
    pub(crate) fn missing(cell: &str, limits: &Limits) -> Judged {
        Judged {
            cell: cell.to_owned(),
            figure: "all figures".to_owned(),
            limit: limits.max_regression,
            decision: Decision::NotJudged,
            reason: Some(Reason::note("the new result has no cell with the same settings")),
        }
    }
}

/// The regression gate's result: the overall decision, and the decision on each metric.
#[derive(Clone, Debug, Serialize)]
pub struct Judgement {
    /// The overall decision.
    pub decision: Decision,
    /// The limits that were applied.
    pub limits: Limits,
    /// One decision for each row of the report, followed by one for each cell that only the
    /// baseline has.
    pub figures: Vec<Judged>,
    /// What the floors say about the cause of a regression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) floors: Option<FloorChange>,
    /// The comparison on which the decisions rest.
    pub report: Report,
}

/// Judges `report` against `limits`.
pub fn judge(report: Report, limits: Limits) -> Judgement {
    let rows = report.cells.iter().flat_map(|cell| cell.rows.iter().map(move |row| (cell, row)));
    let judged = rows.map(|(cell, row)| judge_row(&cell.name, row, &limits, report.paired));
    let missing = report.only_in_base.iter().map(|cell| Judged::missing(cell, &limits));
    let figures: Vec<Judged> = judged.chain(missing).collect();
    let decision = Decision::overall(figures.iter().map(|figure| figure.decision));
    let floors = floor_change(&report, &figures);
    Judgement { decision, limits, figures, floors, report }
}

/// Compares the floors, unless the workloads differ. `figures` begins with the decisions on the rows
/// of `report`.
fn floor_change(report: &Report, figures: &[Judged]) -> Option<FloorChange> {
    if report.allowed.iter().any(|obstacle| obstacle.kind == Kind::Workload) {
        return None;
    }
    let rows = report.cells.iter().flat_map(|cell| cell.rows.iter().map(move |row| (cell, row)));
    let (mut metrics, mut has_steal) = (Vec::new(), false);
    for ((cell, row), judged) in rows.zip(figures) {
        let failure = row.estimate.filter(|_| judged.decision == Decision::Regression);
        has_steal |= failure.is_some() && row.doubt().is_some();
        let failed_by = failure.map(|estimate| estimate.log.exp());
        metrics.push(Compared { cell: &cell.name, floors: cell.floors, failed_by });
    }
    FloorChange::of(&metrics, has_steal)
}

fn judge_row(cell: &str, row: &Row, limits: &Limits, paired: bool) -> Judged {
    let limit = outages::limit(&row.name, row.base, limits.of(row.metric));
    let (decision, reason) = decide(row, limit, paired);
    Judged { cell: cell.to_owned(), figure: row.name.clone(), limit, decision, reason }
}

fn decide(row: &Row, limit: f64, paired: bool) -> (Decision, Option<Reason>) {
    let Some(estimate) = row.estimate else {
        let reason = row.reason.clone().unwrap_or_else(|| Reason::note("no samples"));
        return (Decision::NotJudged, Some(reason));
    };
    let allowed = cost_rise(limit, row.bigger_is_better).ln_1p();
    let (_, high) = estimate.interval();
    if row.verdict == Verdict::Worse && estimate.log > allowed {
        return match &row.reason {
            Some(reason @ Reason::OneSearch) if estimate.log <= allowed + SEARCH_ERROR.ln_1p() => {
                let advice = format!("{reason}; try --against or --history");
                (Decision::Inconclusive, Some(Reason::Note(advice)))
            }
            Some(Reason::OneSearch | Reason::Note(_)) | None => {
                (Decision::Regression, row.doubt().cloned())
            }
        };
    }
    if high <= allowed {
        return (Decision::Pass, None);
    }
    if row.is_too_wide() {
        return (Decision::Inconclusive, row.reason.clone());
    }
    let needed = estimate.blocks_needed(row.blocks.0.min(row.blocks.1), allowed);
    let reason = format!(
        "too noisy to exclude a regression of up to {} %; try about {needed} {}",
        percent::regression(regression(high.exp_m1(), row.bigger_is_better), limit),
        if paired { "rounds" } else { "repeats on each side" }
    );
    (Decision::Inconclusive, Some(Reason::Note(reason)))
}

/// Returns the reason why nothing may be concluded from `result`, or `None` if it is sound.
///
/// A sound result is complete, differs from its workload only in what was waived, and has no failed
/// records and samples in every cell, except cells with `acks=0`.
/// `NOT_ENOUGH_REPLICAS` errors are accepted in a cell with injected outages.
pub fn unsound(result: &RunResult) -> Option<String> {
    let reason = |text: Option<&str>| text.unwrap_or("no reason given").to_owned();
    if result.status == Status::Partial {
        return Some(format!("it is partial ({})", reason(result.status_reason.as_deref())));
    }
    if let Some(open) = result.differences.rule().unwaived() {
        return Some(format!("it is inconclusive ({})", open.causes()));
    }
    result.cells.iter().find_map(|cell| {
        if cell.status == Status::Partial {
            let why = reason(cell.status_reason.as_deref());
            return Some(format!("{} is partial ({why})", cell.name));
        }
        let is_expected =
            |name: &str| name.starts_with("NOT_ENOUGH_REPLICAS") && !cell.outages().is_empty();
        if let Some((name, count)) = cell.errors.iter().find(|(name, _)| !is_expected(name)) {
            let failed = CellWarning::Failed { error: name.clone(), batches: count.batches };
            return Some(format!("{}: {failed}", cell.name));
        }
        let is_empty = cell.factors.acks != "0" && cell.latency.acknowledged.count == 0;
        is_empty.then(|| format!("{} has no samples", cell.name))
    })
}
