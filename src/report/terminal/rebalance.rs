//! What rebalances cost, a row for each kind of event and cell.

use comfy_table::Row;

use crate::report::rebalance::{self, COLUMNS, EventRow};
use crate::report::table::laid_out;
use crate::results::schema::RunResult;

use super::varying_factors;

const LEGEND: &str = "\
Longest pause per partition (records available but not consumed). untouched: never revoked. returned: revoked, then
reassigned to the same member. transferred: moved to another. lost: its member left. quiet: the same without an
event. lost part-s: pauses above 10 ms, summed over partitions. world stood: every partition paused. Means of events
";

/// Nothing without a consumer group.
pub(super) fn section(result: &RunResult) -> String {
    let rows = rebalance::rows(&result.cells);
    if rows.is_empty() {
        return String::new();
    }
    let varying = varying_factors(&result.cells);
    let names = ["event"].into_iter().chain(varying.iter().filter_map(|factor| factor.heading));
    let header = Row::from(names.chain(COLUMNS).collect::<Vec<_>>());
    let row = |row: &EventRow<'_>| {
        let factors = varying.iter().map(|factor| (factor.value)(&row.cell.factors));
        let names = [row.kind.to_owned()].into_iter().chain(factors);
        Row::from(names.chain(row.figures()).collect::<Vec<_>>())
    };
    let table = laid_out(header, rows.iter().map(row), |column| column > varying.len());
    let delivery = rebalance::delivery(&result.cells).join("\n");
    format!("Rebalances: pauses of partitions\n{table}{LEGEND}\n{delivery}\n")
}
