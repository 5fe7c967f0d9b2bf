//! Collects the differences between the load that the user described and the run that is judged.

use std::time::Duration;

use super::queues::Run;
use crate::config::difference::{Difference, Differences};
use crate::studies::shared::summary::number;

/// Returns the differences that were known before `run`, and those that it showed.
pub(super) fn of(run: Run<'_>) -> Differences {
    let Run { need, result, repeat, .. } = run;
    let count = |key: &str| result.workload.load.get(key)?.as_u64().filter(|count| *count > 0);
    let records_per_s = need.records_per_s() as f64 / count("producers").unwrap_or(1) as f64;
    let worst = Duration::from_nanos(repeat.acknowledged.max_ns.unwrap_or(0));
    let limits = need.setup.limits.iter();
    let reached = limits.filter(|limit| limit.is_reached(worst, records_per_s, need.record_bytes));
    let mut differences = need.setup.differences.with(reached.map(|limit| {
        let cause = format!(
            "a record waited {} ms, so your producers would have reached {}={}, which the test's \
             producers do not have",
            number(1e3 * worst.as_secs_f64()),
            limit.key,
            limit.value
        );
        Difference::new(&limit.key, cause, "raise that limit")
    }));
    differences.merge(&result.differences);
    differences
}
