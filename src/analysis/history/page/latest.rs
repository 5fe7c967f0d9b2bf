//! The top of the HTML report: what the regression gate decided about the latest run.

use crate::analysis::compare::gate::Decision;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::gate::Outcome;
use crate::analysis::history::text;
use crate::analysis::report::document::Block;
use crate::analysis::report::words::counted;

/// The number of failed metrics that are named. The charts show the others.
const METRICS_NAMED_MAX: usize = 6;

/// Returns the headline about `run`, followed by what disturbed it and which of its metrics failed.
pub(super) fn blocks(run: &Entry) -> [Block; 2] {
    let (commit, date) = (text::commit(&run.commit), text::date(&run.started_at));
    let headline = format!("The latest run, {commit} on {date}, {}", outcome(run));
    let mut lines: Vec<String> =
        run.disturbances.iter().map(|what| format!("Disturbed: {what}")).collect();
    let failed = if run.accepted { &[] } else { &run.failed_metrics[..] };
    let named = failed.iter().take(METRICS_NAMED_MAX).filter_map(|(index, metric)| {
        Some(format!("Failed: {}: {metric}", run.cells.get(*index)?.name))
    });
    lines.extend(named);
    if failed.len() > METRICS_NAMED_MAX {
        lines.push(format!("Failed: {}", counted(failed.len() - METRICS_NAMED_MAX, "more metric")));
    }
    [Block::Headline(headline), Block::Warnings(lines)]
}

fn outcome(run: &Entry) -> String {
    let outcome = if run.accepted { Some(Outcome::Accepted) } else { run.outcome };
    let words = match outcome {
        Some(Outcome::Judged(Decision::Regression)) => {
            let metrics = counted(run.failed_metrics.len(), "metric");
            return format!("failed with a REGRESSION in {metrics}");
        }
        Some(Outcome::Judged(Decision::Pass)) => "passed",
        Some(Outcome::Judged(Decision::Inconclusive)) => {
            "showed no regression, but was inconclusive in some metrics"
        }
        Some(Outcome::Judged(Decision::NotJudged)) => "failed, because no metric could be judged",
        Some(Outcome::Accepted) => "was accepted as a new baseline",
        Some(Outcome::NotCompared) if run.needs_acceptance => {
            "failed as NOT COMPARED, because its workload or its cluster has changed"
        }
        Some(Outcome::NotCompared) => "was not compared, because it is the first of its series",
        None => "has no recorded outcome of the regression gate",
    };
    words.to_owned()
}
