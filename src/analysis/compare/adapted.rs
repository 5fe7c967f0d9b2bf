//! Keeps results of `isr-cost` comparable although that command lengthens its own workloads when
//! syncs are slow. Otherwise a much slower disk would escape the regression gate.

use crate::analysis::results::rule_costs::{HEALTHY_WORKLOADS, OUTAGE_WORKLOADS};
use crate::analysis::results::schema::RunResult;

use super::comparable::{Kind, Obstacle, differing, settings};
use super::outages;
use super::reason::Reason;
use super::report::Report;
use super::verdict::Verdict;

/// The settings that `isr-cost` adapts.
pub(crate) const SETTINGS: [&str; 5] = [
    "cluster.replica_fetch_backoff",
    "cluster.replica_fetch_wait_max",
    "cluster.replica_lag_time_max",
    "load.duration",
    "load.warmup",
];
/// The reason why a metric that depends on [`SETTINGS`] is not judged.
pub(crate) const REASON: &str =
    "the outages have other lengths than in the baseline; isr-cost lengthens them for slow syncs";

/// Returns whether `metric` belongs to `isr-cost` and does not depend on [`SETTINGS`]. `origin` is
/// the name of the metric's workload, or a cell name that begins with it.
pub(crate) fn is_unaffected(origin: &str, metric: &str) -> bool {
    let is_commit = outages::split_name(metric).is_some_and(|(cost, _)| cost == "controller wait");
    origin.starts_with(HEALTHY_WORKLOADS) || origin.starts_with(OUTAGE_WORKLOADS) && is_commit
}

/// Returns a copy of `base` whose [`SETTINGS`] have the values of `new`, and a description of each
/// one that differed.
pub(crate) fn aligned(base: &RunResult, new: &RunResult) -> (RunResult, Vec<Obstacle>) {
    let mut aligned = base.clone();
    let mut adapted = Vec::new();
    for (key, before, after) in differing(&settings(base), &settings(new)) {
        let Some((table, name)) = key.split_once('.').filter(|_| SETTINGS.contains(&key.as_str()))
        else {
            continue;
        };
        let (own, other) = match table {
            "cluster" => (&mut aligned.workload.cluster, &new.workload.cluster),
            _ => (&mut aligned.workload.load, &new.workload.load),
        };
        own.extend(other.get(name).map(|value| (name.to_owned(), value.clone())));
        let what = format!("{}: {key} is {before} in BASE and {after} in NEW", new.workload.name);
        adapted.push(Obstacle { kind: Kind::Workload, what });
    }
    (aligned, adapted)
}

/// Withdraws the verdicts on the rows of `report` that depend on [`SETTINGS`].
pub(crate) fn withhold_affected(report: &mut Report) {
    let rows = report.cells.iter_mut().flat_map(|cell| &mut cell.rows);
    for row in rows.filter(|row| !is_unaffected(&report.new.workload, &row.name)) {
        (row.estimate, row.probability, row.verdict) = (None, None, Verdict::TooNoisy);
        row.reason = Some(Reason::note(REASON));
    }
}
